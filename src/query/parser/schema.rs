//! Commands about indexes and constraints.

use std::sync::Arc;

use super::{
    super::{EntityKind, error::Error},
    ast::{Clause, ClauseKind, ProcedureCall, Query, SchemaCommand, Yields},
    cursor::Cursor,
    lexer::Token,
};

/// Kinds of indexes that Neo4j tells apart. Here one kind serves equality, ranges and prefixes.
const INDEX_KINDS: [&str; 2] = ["RANGE", "BTREE"];

impl Cursor<'_> {
    /// A command, if the statement is one.
    pub(super) fn schema_command(&mut self) -> Result<Option<SchemaCommand>, Error> {
        for kind in INDEX_KINDS {
            if self.is_word("CREATE") && self.is_word_at(1, kind) && self.is_word_at(2, "INDEX") {
                self.at += 3;
                return self.create_index().map(Some);
            }
        }
        for kind in ["TEXT", "POINT", "FULLTEXT", "LOOKUP", "VECTOR"] {
            if self.is_word("CREATE") && self.is_word_at(1, kind) && self.is_word_at(2, "INDEX") {
                let message = format!("There are no {kind} indexes: write CREATE INDEX");
                return Err(Error::syntax("UnexpectedSyntax", self.offset(), message));
            }
        }
        Ok(match () {
            () if self.eat_words(&["CREATE", "INDEX"]) => Some(self.create_index()?),
            () if self.eat_words(&["CREATE", "CONSTRAINT"]) => Some(self.create_constraint()?),
            () if self.eat_words(&["DROP", "INDEX"]) => Some(self.drop(false)?),
            () if self.eat_words(&["DROP", "CONSTRAINT"]) => Some(self.drop(true)?),
            () => None,
        })
    }

    /// `SHOW INDEXES YIELD name WHERE name STARTS WITH 'a' RETURN name`: the call of a procedure in other words.
    pub(super) fn show(&mut self) -> Result<Query, Error> {
        let at = self.offset();
        self.expect_word("SHOW")?;
        let _ = self.eat_word("ALL") || INDEX_KINDS.iter().any(|kind| self.eat_word(kind));
        let name = match () {
            () if self.eat_word("INDEXES") || self.eat_word("INDEX") => "db.indexes",
            () if self.eat_word("CONSTRAINTS") || self.eat_word("CONSTRAINT") => "db.constraints",
            () if self.eat_word("DATABASES") => "dbms.databases",
            () => return Err(self.unexpected("INDEXES, CONSTRAINTS, DATABASES or TRANSACTIONS")),
        };
        let yields = if self.eat_word("YIELD") { self.yields()? } else { Yields::All };
        let call = ProcedureCall {
            name: name.into(),
            arguments: Some(Vec::new()),
            yields,
            condition: self.condition()?,
        };
        let mut clauses = vec![Clause { at, kind: ClauseKind::Call(call) }];
        if self.is_word("RETURN") {
            clauses.push(self.clause()?);
        }
        Ok(Query { parts: vec![clauses], keeps_duplicates: false, at })
    }

    fn drop(&mut self, is_constraint: bool) -> Result<SchemaCommand, Error> {
        let name = self.name("its name")?.text;
        Ok(SchemaCommand::Drop { name, is_constraint, if_there: self.eat_words(&["IF", "EXISTS"]) })
    }

    /// `name IF NOT EXISTS FOR (n:Label) ON (n.a, n.b)`
    fn create_index(&mut self) -> Result<SchemaCommand, Error> {
        if self.is_word("ON") && *self.peek_at(1) == Token::Symbol(":") {
            self.at += 2;
            return self.create_index_as_before();
        }
        let name = self.name_unless(&["IF", "FOR"]).map(|name| name.text);
        let if_missing = self.eat_words(&["IF", "NOT", "EXISTS"]);
        self.expect_word("FOR")?;
        let (variable, kind, label) = self.schema_pattern()?;
        self.expect_word("ON")?;
        let properties = self.properties_of(&variable)?;
        self.skip_options()?;
        Ok(SchemaCommand::CreateIndex { name, kind, label, properties, if_missing })
    }

    /// `CREATE INDEX ON :Label(a, b)`, as Neo4j 3 had it and tutorials still do.
    fn create_index_as_before(&mut self) -> Result<SchemaCommand, Error> {
        let label = self.name("a label")?.text;
        self.expect("(")?;
        let properties = self.list(|cursor| Ok(cursor.name("a property")?.text))?;
        self.expect(")")?;
        Ok(SchemaCommand::CreateIndex {
            name: None,
            kind: EntityKind::Node,
            label,
            properties,
            if_missing: false,
        })
    }

    /// `name IF NOT EXISTS FOR (n:Label) REQUIRE n.a IS UNIQUE`
    fn create_constraint(&mut self) -> Result<SchemaCommand, Error> {
        let name = self.name_unless(&["IF", "FOR", "ON"]).map(|name| name.text);
        let if_missing = self.eat_words(&["IF", "NOT", "EXISTS"]);
        if !self.eat_word("FOR") {
            self.expect_word("ON")?;
        }
        let (variable, kind, label) = self.schema_pattern()?;
        if !self.eat_word("REQUIRE") {
            self.expect_word("ASSERT")?;
        }
        let properties = self.properties_of(&variable)?;
        self.expect_word("IS")?;
        let _ = match kind {
            EntityKind::Node => self.eat_word("NODE"),
            EntityKind::Relationship => self.eat_word("RELATIONSHIP") || self.eat_word("REL"),
        };
        let (is_unique, is_required) = match () {
            () if self.eat_word("UNIQUE") => (true, false),
            () if self.eat_word("KEY") => (true, true),
            () if self.eat_words(&["NOT", "NULL"]) => (false, true),
            () if kind == EntityKind::Node => return Err(self.unexpected("UNIQUE, NODE KEY or NOT NULL")),
            () => return Err(self.unexpected("UNIQUE, RELATIONSHIP KEY or NOT NULL")),
        };
        self.skip_options()?;
        Ok(SchemaCommand::CreateConstraint {
            name,
            kind,
            label,
            properties,
            is_unique,
            is_required,
            if_missing,
        })
    }

    /// `(n:Label)` or `()-[r:TYPE]-()`, whose direction does not matter.
    fn schema_pattern(&mut self) -> Result<(Arc<str>, EntityKind, Arc<str>), Error> {
        self.expect("(")?;
        let kind = if self.eat(")") { EntityKind::Relationship } else { EntityKind::Node };
        if kind == EntityKind::Relationship {
            self.eat("<");
            ["-", "["].into_iter().try_for_each(|symbol| self.expect(symbol))?;
        }
        let variable = self.name("a variable")?.text;
        self.expect(":")?;
        let label = self.name(if kind == EntityKind::Node { "a label" } else { "a type" })?.text;
        if kind == EntityKind::Relationship {
            ["]", "-"].into_iter().try_for_each(|symbol| self.expect(symbol))?;
            self.eat(">");
            self.expect("(")?;
        }
        self.expect(")")?;
        Ok((variable, kind, label))
    }

    /// `n.a` or `(n.a, n.b)`
    fn properties_of(&mut self, variable: &str) -> Result<Vec<Arc<str>>, Error> {
        let property = |cursor: &mut Self| {
            if *cursor.name("a property")?.text != *variable {
                cursor.at -= 1;
                return Err(cursor.unexpected(variable));
            }
            cursor.expect(".")?;
            Ok(cursor.name("a property")?.text)
        };
        if !self.eat("(") {
            return Ok(vec![property(self)?]);
        }
        let properties = self.list(property)?;
        self.expect(")")?;
        Ok(properties)
    }

    /// Settings of Neo4j's storage, which mean nothing here.
    fn skip_options(&mut self) -> Result<(), Error> {
        if self.eat_word("OPTIONS") {
            self.map()?;
        }
        Ok(())
    }
}
