//! `USE`, and the commands about databases.

use super::{ast::Name, cursor::Cursor, lexer::Token};
use crate::{
    Error, IfExists,
    databases::{DatabaseCommand, Wait},
    users::Operand,
};

type Command = DatabaseCommand<Operand>;

/// What Neo4j waits for after a bare `WAIT`.
const WAIT_SECONDS: u64 = 300;

impl Cursor<'_> {
    /// The name after `USE`. All of a statement's must be equal.
    pub(super) fn used_database(&mut self) -> Result<(), Error> {
        let (at, text) = (self.offset(), self.dotted_name()?.to_ascii_lowercase());
        if *self.database.get_or_insert_with(|| Name { text: text.as_str().into(), at }).text == text {
            return Ok(());
        }
        Err(Error::syntax("", at, "A statement can use only one database: send one statement for each"))
    }

    pub(super) fn dotted_name(&mut self) -> Result<String, Error> {
        let mut name = self.name("a database")?.text.to_string();
        while self.eat(".") {
            name = format!("{name}.{}", self.name("the rest of a database's name")?.text);
        }
        if *self.peek() == Token::Symbol("-") {
            return Err(Error::syntax(
                "UnexpectedSyntax",
                self.offset(),
                "A name with a dash needs backticks: `my-database`",
            ));
        }
        Ok(name)
    }

    /// A command, if the statement is one.
    pub(super) fn database_command(&mut self) -> Result<Option<Command>, Error> {
        // In `CREATE database = (a)` it names a path.
        if *self.peek_at(2) == Token::Symbol("=") {
            return Ok(None);
        }
        let command = match () {
            () if self.eat_words(&["CREATE", "OR", "REPLACE", "DATABASE"]) => {
                self.create_database(IfExists::Replace)?
            }
            () if self.eat_words(&["CREATE", "DATABASE"]) => self.create_database(IfExists::Fail)?,
            () if self.eat_words(&["DROP", "DATABASE"]) => self.drop_database()?,
            () if self.eat_words(&["UNDROP", "DATABASE"]) => {
                Command::Undrop { name: self.database_operand()? }
            }
            () if self.eat_words(&["PURGE", "DATABASE"]) => Command::Purge {
                name: self.database_operand()?,
                if_exists: self.eat_words(&["IF", "EXISTS"]),
            },
            () if self.is_any_at(0, &["GRANT", "REVOKE"]) => return self.database_roles(),
            () if self.is_any_at(0, &["CREATE", "ALTER", "DROP", "START", "STOP"])
                && self.is_any_at(1, &["DATABASE", "COMPOSITE", "ALIAS"]) =>
            {
                return Err(self.unsupported("Databases cannot be altered, stopped, composed or aliased: use CREATE, DROP or UNDROP DATABASE"));
            }
            () => return Ok(None),
        };
        self.end_of_command(command)
    }

    fn create_database(&mut self, mut if_exists: IfExists) -> Result<Command, Error> {
        let name = self.database_operand()?;
        if if_exists == IfExists::Fail && self.eat_words(&["IF", "NOT", "EXISTS"]) {
            if_exists = IfExists::Keep;
        }
        let (mut primaries, mut partitions) = (None, None);
        if self.eat_word("TOPOLOGY") {
            while let Some(count) = self.eat_count() {
                if primaries.is_none() && self.eat_any(&["PRIMARY", "PRIMARIES"]) {
                    primaries = Some(count);
                } else if count > 0 || !self.eat_any(&["SECONDARY", "SECONDARIES"]) {
                    return Err(self.unsupported(
                        "TOPOLOGY takes PRIMARIES and 0 SECONDARIES: a read replica holds all databases",
                    ));
                }
            }
        }
        if self.eat_word("OPTIONS") {
            let is_open = self.eat("{");
            if self.eat_word("partitions") {
                partitions = Some(
                    self.eat(":")
                        .then(|| self.eat_count())
                        .flatten()
                        .ok_or_else(|| self.unexpected("a number of partitions"))?,
                );
            }
            if !(is_open && self.eat("}")) {
                return Err(self.unsupported("A database has one option: write OPTIONS {partitions: 4}"));
            }
        }
        Ok(Command::Create { name, if_exists, partitions, primaries, wait: self.wait() })
    }

    fn drop_database(&mut self) -> Result<Command, Error> {
        let (name, if_exists) = (self.database_operand()?, self.eat_words(&["IF", "EXISTS"]));
        // No database has aliases, so both hold.
        _ = self.eat_word("RESTRICT")
            || self.eat_words(&["CASCADE", "ALIAS"])
            || self.eat_words(&["CASCADE", "ALIASES"]);
        if self.is_word("DUMP") {
            return Err(
                self.unsupported("A drop writes no dump: run `kotoba-cluster backup --database` first")
            );
        }
        Ok(Command::Drop {
            name,
            if_exists,
            destroys: self.eat_words(&["DESTROY", "DATA"]),
            wait: self.wait(),
        })
    }

    /// `None`: the roles are for all databases.
    fn database_roles(&mut self) -> Result<Option<Command>, Error> {
        let (start, is_granted) = (self.at, self.is_word("GRANT"));
        self.at += 1;
        let roles = self.eat_any(&["ROLE", "ROLES"]).then(|| self.list(Self::user_or_role)).transpose()?;
        let Some(roles) = roles.filter(|_| self.eat_word("ON") && self.eat_any(&["DATABASE", "DATABASES"]))
        else {
            self.at = start;
            return Ok(None);
        };
        let databases = self.list(Self::database_operand)?;
        self.keywords(&[if is_granted { "TO" } else { "FROM" }])?;
        let users = self.list(Self::user_or_role)?;
        self.end_of_command(Command::Roles { is_granted, roles, databases, users })
    }

    fn database_operand(&mut self) -> Result<Operand, Error> {
        if matches!(self.peek(), Token::Parameter(_)) {
            self.user_or_role()
        } else {
            self.dotted_name().map(Operand::Literal)
        }
    }

    fn wait(&mut self) -> Wait {
        if self.eat_word("WAIT") {
            let seconds = self.eat_count().inspect(|_| _ = self.eat_any(&["SEC", "SECOND", "SECONDS"]));
            return Wait::Seconds(seconds.unwrap_or(WAIT_SECONDS));
        }
        if self.eat_word("NOWAIT") { Wait::No } else { Wait::Default }
    }

    fn eat_count(&mut self) -> Option<u64> {
        let Token::Integer(count) = *self.peek() else { return None };
        self.at += 1;
        Some(count)
    }

    fn unsupported(&self, message: &str) -> Error {
        Error::compile(Error::UNSUPPORTED_ADMINISTRATION, "", self.offset(), message)
    }
}
