//! Commands about indexes and constraints.

use std::sync::Arc;

use super::{
    ast::{Expression, ExpressionKind},
    cursor::Cursor,
    lexer::Token,
};
use crate::{
    Analyzer, EntityKind, Error, Index, SearchIndex, SearchKind, Similarity, Value,
    model::schema_command::{SchemaAction, SchemaCommand},
};

/// The variable of a command's pattern, and its labels or types.
type Covered = (Arc<str>, EntityKind, Vec<Arc<str>>);
type Command = SchemaCommand<Expression>;

impl Cursor<'_> {
    /// A command, if the statement is one.
    pub(super) fn schema_command(&mut self) -> Result<Option<Command>, Error> {
        let kinds = [
            ("RANGE", None),
            ("BTREE", None),
            ("TEXT", Some(SearchKind::Text)),
            ("POINT", Some(SearchKind::Point)),
            ("FULLTEXT", Some(SearchKind::FullText(Analyzer::StandardNoStopWords))),
            (
                "VECTOR",
                Some(SearchKind::Vector {
                    dimensions: None,
                    similarity: Similarity::Cosine,
                    is_approximate: false,
                }),
            ),
        ];
        if let Some((_, kind)) =
            kinds.into_iter().find(|(word, _)| self.eat_words(&["CREATE", word, "INDEX"]))
        {
            return self.create_index(kind).map(Some);
        }
        Ok(match () {
            () if self.eat_words(&["CREATE", "LOOKUP", "INDEX"]) => {
                let message = "Labels and types are found without a LOOKUP index: leave this statement out";
                return Err(Error::syntax("UnexpectedSyntax", self.offset(), message));
            }
            () if self.eat_words(&["CREATE", "INDEX"]) => Some(self.create_index(None)?),
            () if self.eat_words(&["CREATE", "CONSTRAINT"]) => Some(self.create_constraint()?),
            () if self.eat_words(&["CREATE", "EDGE", "INDEX"]) => {
                Some(self.legacy_index(EntityKind::Relationship)?)
            }
            () if self.eat_words(&["DROP", "EDGE", "INDEX"]) => {
                let created = self.legacy_index(EntityKind::Relationship)?;
                Some(self.drop_of(&created)?)
            }
            () if self.eat_words(&["DROP", "INDEX"]) => Some(self.drop(false)?),
            () if self.eat_words(&["DROP", "CONSTRAINT"]) => Some(self.drop(true)?),
            () => None,
        })
    }

    /// A name or a parameter, unless one of the keywords comes.
    fn rule_name(&mut self, keywords: &[&str]) -> Result<Option<Expression>, Error> {
        if matches!(self.peek(), Token::Parameter(_)) {
            return self.postfix().map(Some);
        }
        let name = self.name_unless(keywords);
        name.map(|name| self.node(name.at, ExpressionKind::Literal(Value::String(name.text)))).transpose()
    }

    fn drop(&mut self, is_constraint: bool) -> Result<Command, Error> {
        if self.is_word("ON") && matches!(self.peek_at(1), Token::Symbol(":" | "(")) {
            let created =
                if is_constraint { self.create_constraint()? } else { self.legacy_index(EntityKind::Node)? };
            return self.drop_of(&created);
        }
        let name = Some(self.rule_name(&[])?.ok_or_else(|| self.unexpected("its name"))?);
        let is_conditional = self.eat_words(&["IF", "EXISTS"]);
        Ok(Command { name, is_conditional, options: None, action: SchemaAction::Drop { is_constraint } })
    }

    /// Neo4j 3 and Memgraph drop a rule by its definition. There it has no name, so here it has the default one.
    fn drop_of(&mut self, created: &Command) -> Result<Command, Error> {
        let name = self.node(
            self.offset(),
            ExpressionKind::Literal(Value::String(created.action.default_name().into())),
        )?;
        let action = SchemaAction::Drop { is_constraint: created.action.is_of_constraint() };
        Ok(Command { name: Some(name), is_conditional: false, options: None, action })
    }

    /// `name IF NOT EXISTS FOR (n:Label) ON (n.a, n.b)`
    fn create_index(&mut self, search: Option<SearchKind>) -> Result<Command, Error> {
        if search.is_none() && self.is_word("ON") && *self.peek_at(1) == Token::Symbol(":") {
            return self.legacy_index(EntityKind::Node);
        }
        let name = self.rule_name(&["IF", "FOR"])?;
        let is_conditional = self.eat_words(&["IF", "NOT", "EXISTS"]);
        self.expect_word("FOR")?;
        let is_full_text = matches!(search, Some(SearchKind::FullText(_)));
        let (variable, kind, mut labels) = self.schema_pattern(is_full_text)?;
        self.expect_word("ON")?;
        if is_full_text {
            self.expect_word("EACH")?;
        }
        let (at, brackets) = (self.offset(), if is_full_text { ["[", "]"] } else { ["(", ")"] });
        let properties = self.properties_of(&variable, brackets)?;
        let action = match search {
            None => SchemaAction::Create(kind, rule(labels.remove(0), properties, false, false)),
            Some(search) if is_full_text || properties.len() == 1 => {
                SchemaAction::CreateSearch(SearchIndex::new(search, kind, labels, properties))
            }
            Some(search) => {
                return Err(Error::syntax(
                    "UnexpectedSyntax",
                    at,
                    format!("A {} index has one property", search.name()),
                ));
            }
        };
        Ok(Command { name, is_conditional, options: self.options_map()?, action })
    }

    /// `ON :Label(a, b)`, as Neo4j 3 and Memgraph have it.
    fn legacy_index(&mut self, kind: EntityKind) -> Result<Command, Error> {
        self.expect_word("ON")?;
        self.expect(":")?;
        let label = self.name("a label")?.text;
        self.expect("(")?;
        let properties = self.list(|cursor| Ok(cursor.name("a property")?.text))?;
        self.expect(")")?;
        let action = SchemaAction::Create(kind, rule(label, properties, false, false));
        Ok(Command { name: None, is_conditional: false, options: None, action })
    }

    /// `name IF NOT EXISTS FOR (n:Label) REQUIRE n.a IS UNIQUE`
    fn create_constraint(&mut self) -> Result<Command, Error> {
        let name = self.rule_name(&["IF", "FOR", "ON"])?;
        let is_conditional = self.eat_words(&["IF", "NOT", "EXISTS"]);
        if !self.eat_word("FOR") {
            self.expect_word("ON")?;
        }
        let (variable, kind, mut labels) = self.schema_pattern(false)?;
        if !self.eat_word("REQUIRE") {
            self.expect_word("ASSERT")?;
        }
        // Neo4j 3 and Memgraph: `ASSERT EXISTS (n.a)`.
        if *self.peek_at(1) == Token::Symbol("(") && self.eat_word("EXISTS") {
            let properties = self.properties_of(&variable, ["(", ")"])?;
            let action = SchemaAction::Create(kind, rule(labels.remove(0), properties, false, true));
            return Ok(Command { name, is_conditional, options: None, action });
        }
        let mut properties = self.properties_of(&variable, ["(", ")"])?;
        // Memgraph: `ASSERT n.a, n.b IS UNIQUE`.
        while self.eat(",") {
            properties.extend(self.properties_of(&variable, ["(", ")"])?);
        }
        self.expect_word("IS")?;
        let _ = match kind {
            EntityKind::Node => self.eat_word("NODE"),
            EntityKind::Relationship => self.eat_word("RELATIONSHIP") || self.eat_word("REL"),
        };
        let (is_unique, is_required) = match () {
            () if self.eat_word("UNIQUE") => (true, false),
            () if self.eat_word("KEY") => (true, true),
            () if self.eat_words(&["NOT", "NULL"]) => (false, true),
            () if self.is_word("TYPED") || self.is(":") => {
                return Err(self.unsupported(
                    "Property type constraints are not supported: check values with IS :: instead",
                ));
            }
            () if kind == EntityKind::Node => return Err(self.unexpected("UNIQUE, NODE KEY or NOT NULL")),
            () => return Err(self.unexpected("UNIQUE, RELATIONSHIP KEY or NOT NULL")),
        };
        let action = SchemaAction::Create(kind, rule(labels.remove(0), properties, is_unique, is_required));
        Ok(Command { name, is_conditional, options: self.options_map()?, action })
    }

    /// `(n:Label)` or `()-[r:TYPE]-()`, whose direction does not matter.
    fn schema_pattern(&mut self, has_alternatives: bool) -> Result<Covered, Error> {
        self.expect("(")?;
        let kind = if self.eat(")") { EntityKind::Relationship } else { EntityKind::Node };
        if kind == EntityKind::Relationship {
            self.eat("<");
            ["-", "["].into_iter().try_for_each(|symbol| self.expect(symbol))?;
        }
        let variable = self.name("a variable")?.text;
        self.expect(":")?;
        let mut labels = Vec::new();
        while labels.is_empty() || has_alternatives && self.eat("|") {
            labels.push(self.name(if kind == EntityKind::Node { "a label" } else { "a type" })?.text);
        }
        if kind == EntityKind::Relationship {
            ["]", "-"].into_iter().try_for_each(|symbol| self.expect(symbol))?;
            self.eat(">");
            self.expect("(")?;
        }
        self.expect(")")?;
        Ok((variable, kind, labels))
    }

    /// `n.a` or `(n.a, n.b)`
    fn properties_of(&mut self, variable: &str, [open, close]: [&str; 2]) -> Result<Vec<Arc<str>>, Error> {
        let property = |cursor: &mut Self| {
            if *cursor.name("a property")?.text != *variable {
                cursor.at -= 1;
                return Err(cursor.unexpected(variable));
            }
            cursor.expect(".")?;
            Ok(cursor.name("a property")?.text)
        };
        if !self.eat(open) {
            return Ok(vec![property(self)?]);
        }
        let properties = self.list(property)?;
        self.expect(close)?;
        Ok(properties)
    }

    fn options_map(&mut self) -> Result<Option<Expression>, Error> {
        self.eat_word("OPTIONS").then(|| self.postfix()).transpose()
    }
}

/// An index or constraint, with the name that it gets unless the command has one.
fn rule(label: Arc<str>, properties: Vec<Arc<str>>, is_unique: bool, is_required: bool) -> Index {
    let kind = match (is_unique, is_required) {
        (false, false) => "index",
        (true, false) => "constraint",
        (false, true) => "required",
        (true, true) => "key",
    };
    let name = format!("{kind}_{label}_{}", properties.join("_")).into();
    Index { name, label, properties, is_unique, is_required, progress: 0.0 }
}
