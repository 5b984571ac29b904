//! `SHOW` and `TERMINATE`, read as calls of procedures.

use super::{
    ast::{
        Clause, ClauseKind, Expression, ExpressionKind, Name, ProcedureCall, Projection, ProjectionItem,
        Query, Yields,
    },
    cursor::Cursor,
    lexer::Token,
};
use crate::{Error, Value};

/// The columns of `SHOW DATABASES` without `YIELD`.
const DATABASE_COLUMNS: usize = 13;

/// What `SHOW` lists, and the procedure that does.
const LISTS: [(&[&str], &str); 10] = [
    (&["INDEXES", "INDEX"], "db.indexes"),
    (&["CONSTRAINTS", "CONSTRAINT"], "db.constraints"),
    (&["DATABASES", "DATABASE"], "dbms.databases"),
    (&["PROCEDURES", "PROCEDURE"], "dbms.procedures"),
    (&["FUNCTIONS", "FUNCTION"], "dbms.functions"),
    (&["USER"], "dbms.currentUser"),
    (&["USERS"], "dbms.users"),
    (&["ROLES", "ROLE"], "dbms.roles"),
    (&["STATEMENTS"], "dbms.statements"),
    (&["TRANSACTIONS", "TRANSACTION"], SHOW),
];

/// The words that narrow a list, and the types that remain. None: all remain.
const FILTERS: [(&[&str], &[&str]); 12] = [
    (&["ALL", "BUILT", "IN", "CURRENT", "DEFAULT", "HOME", "PROPERTY"], &[]),
    (&["RANGE", "BTREE"], &["RANGE"]),
    (&["FULLTEXT"], &["FULLTEXT"]),
    (&["VECTOR"], &["VECTOR"]),
    (&["TEXT"], &["TEXT"]),
    (&["POINT"], &["POINT"]),
    (&["LOOKUP"], &["LOOKUP"]),
    (&["UNIQUE", "UNIQUENESS"], &["UNIQUENESS", "RELATIONSHIP_UNIQUENESS"]),
    (&["KEY"], &["NODE_KEY", "RELATIONSHIP_KEY"]),
    (&["EXISTENCE", "EXIST"], &["NODE_PROPERTY_EXISTENCE", "RELATIONSHIP_PROPERTY_EXISTENCE"]),
    (&["NODE"], &["UNIQUENESS", "NODE_KEY", "NODE_PROPERTY_EXISTENCE"]),
    (
        &["RELATIONSHIP", "REL"],
        &["RELATIONSHIP_UNIQUENESS", "RELATIONSHIP_KEY", "RELATIONSHIP_PROPERTY_EXISTENCE"],
    ),
];

impl Cursor<'_> {
    pub(super) fn is_command(&self) -> bool {
        self.is_word("SHOW")
            || self.is_word("TERMINATE") && self.is_any_at(1, &["TRANSACTIONS", "TRANSACTION"])
    }

    /// One or more commands, each of which sees what those before it yield, and an optional `RETURN`.
    pub(super) fn commands(&mut self) -> Result<Query, Error> {
        let (at, mut clauses, mut columns) = (self.offset(), Vec::new(), Vec::new());
        while self.is_command() {
            columns = self.command(&mut clauses)?;
        }
        if self.is_word("RETURN") {
            clauses.push(self.clause()?);
        } else {
            let item = |name: Name| ProjectionItem {
                expression: name.variable(),
                name: name.text,
                has_alias: false,
            };
            let items = columns.into_iter().map(item).collect();
            clauses
                .push(Clause { at, kind: ClauseKind::Return(Projection { items, ..Projection::default() }) });
        }
        Ok(Query::of(at, clauses))
    }

    /// Appends `CALL .. YIELD .. WITH * ORDER BY .. WHERE ..`, and returns the names it yields.
    fn command(&mut self, clauses: &mut Vec<Clause>) -> Result<Vec<Name>, Error> {
        let at = self.offset();
        let (procedure, arguments) = self.command_call()?;
        let known = (self.columns)(procedure)
            .into_iter()
            .map(|text| Name { text, at })
            .map(|name| (name.clone(), name));
        let (mut columns, mut tail) = (Vec::new(), Projection::default());
        if self.eat_word("YIELD") {
            tail = self.projection()?;
            columns.extend(known.filter(|_| tail.has_star));
            for ProjectionItem { expression, name, .. } in std::mem::take(&mut tail.items) {
                let at = expression.at;
                let ExpressionKind::Variable(column) = &expression.kind else {
                    let message = "YIELD takes the names of columns: compute other values in RETURN";
                    return Err(Error::syntax("UnexpectedSyntax", at, message));
                };
                columns.push((Name { text: column.clone(), at }, Name { text: name, at }));
            }
        } else if procedure != TERMINATE || !self.is_word("WHERE") {
            columns.extend(known.take(match procedure {
                SHOW => DEFAULT_COLUMNS,
                "dbms.databases" => DATABASE_COLUMNS,
                _ => usize::MAX,
            }));
        } else {
            // It would look like a choice of what to terminate, and only filter the report.
            return Err(self.unexpected("YIELD"));
        }
        let names = columns.iter().map(|(_, alias)| alias.clone()).collect();
        let call = ProcedureCall {
            name: procedure.into(),
            arguments: Some(arguments),
            yields: Yields::These(columns),
            condition: None,
        };
        let tail = Projection { has_star: true, condition: self.condition()?, ..tail };
        clauses.extend([ClauseKind::Call(call), ClauseKind::With(tail)].map(|kind| Clause { at, kind }));
        Ok(names)
    }

    /// The procedure that a command calls, and its arguments.
    fn command_call(&mut self) -> Result<(&'static str, Vec<Expression>), Error> {
        let (at, is_show) = (self.offset(), self.is_word("SHOW"));
        self.at += 1;
        if self.eat_words(&["DROPPED", "DATABASES"]) {
            return Ok(("dbms.droppedDatabases", Vec::new()));
        }
        if self.is_word("USER") && (1..=2).any(|ahead| self.is_any_at(ahead, &["PRIVILEGES", "PRIVILEGE"])) {
            return self.privileges_call(at);
        }
        let is_default = self.is_any_at(0, &["DEFAULT", "HOME"]);
        let types = self.types_shown();
        let Some((_, procedure)) = LISTS.into_iter().find(|(words, _)| self.eat_any(words)) else {
            if self.is_any_at(
                0,
                &["ALIAS", "ALIASES", "PRIVILEGE", "PRIVILEGES", "SERVER", "SERVERS", "SETTING", "SETTINGS"],
            ) {
                return Err(
                    self.unsupported("Showing aliases, all privileges, servers or settings is not supported")
                );
            }
            return Err(self.unexpected(
                "INDEXES, CONSTRAINTS, DATABASES, PROCEDURES, FUNCTIONS, CURRENT USER, USERS, ROLES or TRANSACTIONS",
            ));
        };
        if procedure == "dbms.roles"
            && (self.eat_words(&["WITH", "USERS"]) || self.eat_words(&["WITH", "USER"]))
        {
            return Ok(("dbms.roleMembers", Vec::new()));
        }
        if self.eat_word("EXECUTABLE") {
            self.eat_words(&["BY", "CURRENT", "USER"]);
        }
        let is_end = matches!(self.peek(), Token::End | Token::Symbol(";"))
            || self.is_any_at(0, &["YIELD", "WHERE", "RETURN"]);
        let text = |text: &str| Value::String(text.into());
        let argument = match (procedure, types) {
            (SHOW, _) if is_end && !is_show => return Err(self.unexpected("a transaction id")),
            (SHOW, _) => ExpressionKind::List(if is_end { Vec::new() } else { self.list(Self::expression)? }),
            ("dbms.databases", _) if matches!(self.peek(), Token::Parameter(_)) => self.postfix()?.kind,
            ("dbms.databases", _) if !is_end => ExpressionKind::Literal(text(&self.dotted_name()?)),
            ("dbms.databases", _) if is_default => ExpressionKind::Literal(text("")),
            (_, Some(types)) => {
                ExpressionKind::Literal(Value::List(Vec::from_iter(types.into_iter().map(text)).into()))
            }
            (_, None) => return Ok((procedure, Vec::new())),
        };
        Ok((if is_show { procedure } else { TERMINATE }, vec![self.node(at, argument)?]))
    }

    /// `USER [name] PRIVILEGES`.
    fn privileges_call(&mut self, at: usize) -> Result<(&'static str, Vec<Expression>), Error> {
        self.at += 1;
        let user = match self.peek() {
            _ if !self.is_any_at(1, &["PRIVILEGES", "PRIVILEGE"]) => ExpressionKind::Literal(Value::Null),
            Token::Parameter(_) => self.postfix()?.kind,
            _ => ExpressionKind::Literal(Value::String(self.name("a user")?.text)),
        };
        self.at += 1;
        Ok(("dbms.userPrivileges", vec![self.node(at, user)?]))
    }

    /// The types of indexes or constraints that the words after `SHOW` leave. `None`: all.
    fn types_shown(&mut self) -> Option<Vec<&'static str>> {
        let mut types: Option<Vec<&str>> = None;
        loop {
            match FILTERS.into_iter().find(|(words, _)| self.eat_any(words)) {
                None => return types,
                Some((_, [])) => {}
                Some((_, left)) => {
                    types.get_or_insert_with(|| left.to_vec()).retain(|kind| left.contains(kind));
                }
            }
        }
    }
}

/// The procedures behind the two commands.
pub(crate) const SHOW: &str = "dbms.transactions.show";

pub(crate) const TERMINATE: &str = "dbms.transactions.terminate";

/// `SHOW TRANSACTIONS` without `YIELD` returns this many of its columns.
pub(crate) const DEFAULT_COLUMNS: usize = 10;
