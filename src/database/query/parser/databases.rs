//! `USE`, and the commands about databases.

use super::{
    ast::{Expression, Name},
    cursor::Cursor,
    lexer::Token,
};
use crate::{
    Error, IfExists,
    model::{
        databases::{DatabaseCommand, Options, Wait},
        users::Operand,
    },
};

type Command = DatabaseCommand<Operand>;

/// What Neo4j waits for after a bare `WAIT`.
const WAIT_SECONDS: u64 = 300;
const OPTIONS: &str =
    "A database has two options, each set once: write OPTIONS {partitions: 4, quotaMiB: 1024}";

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

    /// A command, if the statement is one. A branch may set `as_of`.
    pub(super) fn database_command(
        &mut self,
        as_of: &mut Option<Expression>,
    ) -> Result<Option<Command>, Error> {
        // In `CREATE database = (a)` it names a path.
        if *self.peek_at(2) == Token::Symbol("=") {
            return Ok(None);
        }
        let command = match () {
            () if self.eat_words(&["CREATE", "OR", "REPLACE", "DATABASE"]) => {
                self.create_database(IfExists::Replace, as_of)?
            }
            () if self.eat_words(&["CREATE", "DATABASE"]) => self.create_database(IfExists::Fail, as_of)?,
            () if self.eat_words(&["ALTER", "DATABASE"]) => self.alter_database()?,
            () if self.eat_words(&["DROP", "DATABASE"]) => self.drop_database()?,
            () if self.eat_words(&["UNDROP", "DATABASE"]) => {
                Command::Undrop { name: self.database_operand()?, id: self.database_id()? }
            }
            () if self.eat_words(&["PURGE", "DATABASE"]) => Command::Purge {
                name: self.database_operand()?,
                id: self.database_id()?,
                if_exists: self.eat_words(&["IF", "EXISTS"]),
            },
            () if self.is_any_at(0, &["GRANT", "REVOKE"]) => return self.database_roles(),
            () if self.is_any_at(0, &["CREATE", "ALTER", "DROP", "START", "STOP"])
                && self.is_any_at(1, &["DATABASE", "COMPOSITE", "ALIAS"]) =>
            {
                return Err(self.unsupported("Databases cannot be stopped, composed or aliased: use CREATE, ALTER, DROP or UNDROP DATABASE"));
            }
            () => return Ok(None),
        };
        self.end_of_command(command)
    }

    fn create_database(
        &mut self,
        mut if_exists: IfExists,
        as_of: &mut Option<Expression>,
    ) -> Result<Command, Error> {
        let name = self.database_operand()?;
        if if_exists == IfExists::Fail && self.eat_words(&["IF", "NOT", "EXISTS"]) {
            if_exists = IfExists::Keep;
        }
        let (source, mut options) =
            (self.eat_word("FROM").then(|| self.database_operand()).transpose()?, Options::default());
        if source.is_some() && as_of.is_none() && self.eat_words(&["AS", "OF"]) {
            *as_of = Some(self.expression()?);
        }
        if self.eat_word("TOPOLOGY") {
            self.topology(&mut options)?;
        }
        if self.eat_word("OPTIONS") {
            self.eat("{").then_some(()).ok_or_else(|| self.unsupported(OPTIONS))?;
            while !self.eat("}") {
                if if_exists == IfExists::Replace && self.eat_word("discardLaterWrites") {
                    self.eat(":");
                    options.discards_later_writes = self.eat_word("true");
                    if !options.discards_later_writes && !self.eat_word("false") {
                        return Err(self.unexpected("true or false"));
                    }
                } else {
                    self.database_option(&mut options)?;
                }
                self.eat(",");
            }
        }
        Ok(Command::Create { name, if_exists, source, as_of: None, options, wait: self.wait() })
    }

    fn alter_database(&mut self) -> Result<Command, Error> {
        let (name, if_exists, mut options) =
            (self.database_operand()?, self.eat_words(&["IF", "EXISTS"]), Options::default());
        while options == Options::default() || self.is_any_at(0, &["SET", "REMOVE"]) {
            match () {
                () if self.eat_words(&["SET", "TOPOLOGY"]) => self.topology(&mut options)?,
                () if self.eat_words(&["SET", "OPTION"]) => self.database_option(&mut options)?,
                () if options.quota_mib.is_none() && self.eat_words(&["REMOVE", "OPTION", "quotaMiB"]) => {
                    options.removes_quota = true;
                }
                () if options.partitions.is_none() && self.eat_words(&["REMOVE", "OPTION", "partitions"]) => {
                    options.removes_partitions = true;
                }
                () => {
                    return Err(self.unsupported(
                        "ALTER DATABASE takes SET TOPOLOGY, SET OPTION and REMOVE OPTION, of partitions or quotaMiB",
                    ));
                }
            }
        }
        Ok(Command::Alter { name, if_exists, options, wait: self.wait() })
    }

    fn topology(&mut self, options: &mut Options) -> Result<(), Error> {
        loop {
            match self.eat_count() {
                count @ Some(_) if options.primaries.is_none() && self.eat_any(&["PRIMARY", "PRIMARIES"]) => {
                    options.primaries = count;
                }
                count @ Some(_)
                    if options.secondaries.is_none() && self.eat_any(&["SECONDARY", "SECONDARIES"]) =>
                {
                    options.secondaries = count;
                }
                None if options.primaries.or(options.secondaries).is_some() => return Ok(()),
                _ => return Err(self.unexpected("a number of PRIMARIES or SECONDARIES")),
            }
        }
    }

    fn database_option(&mut self, options: &mut Options) -> Result<(), Error> {
        let option = match () {
            () if options.partitions.is_none()
                && !options.removes_partitions
                && self.eat_word("partitions") =>
            {
                &mut options.partitions
            }
            () if options.quota_mib.is_none() && !options.removes_quota && self.eat_word("quotaMiB") => {
                &mut options.quota_mib
            }
            () => return Err(self.unsupported(OPTIONS)),
        };
        self.eat(":");
        *option = Some(self.eat_count().ok_or_else(|| self.unexpected("a whole number"))?);
        Ok(())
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

    fn database_id(&mut self) -> Result<Option<u64>, Error> {
        let id = self.eat_word("ID").then(|| self.eat_count());
        id.map(|id| id.ok_or_else(|| self.unexpected("an id of SHOW DROPPED DATABASES"))).transpose()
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

    pub(super) fn unsupported(&self, message: &str) -> Error {
        Error::compile(Error::UNSUPPORTED_ADMINISTRATION, "", self.offset(), message)
    }
}
