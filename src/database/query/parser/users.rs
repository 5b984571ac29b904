//! Commands about users and roles. No error here quotes the statement, which may hold a password.

use super::{cursor::Cursor, lexer::Token};
use crate::{
    Error,
    model::users::{IfExists, Operand, UserCommand},
};

type Command = UserCommand<Operand>;

impl Cursor<'_> {
    /// A command, if the statement is one.
    pub(super) fn user_command(&mut self) -> Result<Option<Command>, Error> {
        // In `CREATE user = (a)` it names a path.
        let names_path = *self.peek_at(2) == Token::Symbol("=");
        let command = match () {
            () if self.eat_words(&["CREATE", "OR", "REPLACE", "USER"]) => {
                self.create_user(IfExists::Replace)?
            }
            () if !names_path && self.eat_words(&["CREATE", "USER"]) => self.create_user(IfExists::Fail)?,
            () if self.eat_words(&["ALTER", "CURRENT", "USER"]) => {
                self.keywords(&["SET", "PASSWORD", "FROM"])?;
                let from = self.password()?;
                self.keywords(&["TO"])?;
                Command::AlterCurrent { from, to: self.password()? }
            }
            () if self.eat_words(&["ALTER", "USER"]) => {
                let (name, if_exists) = (self.user_or_role()?, self.eat_words(&["IF", "EXISTS"]));
                Command::Alter { name, if_exists, password: self.user_settings()? }
            }
            () if self.eat_words(&["DROP", "USER"]) => {
                Command::Drop { name: self.user_or_role()?, if_exists: self.eat_words(&["IF", "EXISTS"]) }
            }
            () if self.eat_word("GRANT") => {
                Command::Grant { roles: self.roles("TO")?, users: self.list(Self::user_or_role)? }
            }
            () if self.eat_word("REVOKE") => {
                Command::Revoke { roles: self.roles("FROM")?, users: self.list(Self::user_or_role)? }
            }
            () if self.is_any_at(0, &["CREATE", "DROP"]) && self.is_word_at(1, "ROLE") && !names_path => {
                return Err(self.fixed_roles());
            }
            () if self.is_word("DENY") => return Err(self.fixed_roles()),
            () => return Ok(None),
        };
        self.end_of_command(command)
    }

    pub(super) fn end_of_command<T>(&mut self, command: T) -> Result<Option<T>, Error> {
        while self.eat(";") {}
        if *self.peek() == Token::End {
            Ok(Some(command))
        } else {
            Err(self.expected("the end of the command"))
        }
    }

    fn create_user(&mut self, mut if_exists: IfExists) -> Result<Command, Error> {
        let name = self.user_or_role()?;
        if if_exists == IfExists::Fail && self.eat_words(&["IF", "NOT", "EXISTS"]) {
            if_exists = IfExists::Keep;
        }
        let password = self.user_settings()?.ok_or_else(|| self.expected("SET PASSWORD and a password"))?;
        Ok(Command::Create { name, password, if_exists })
    }

    /// One or more `SET` clauses. Returns the password, if they have one.
    fn user_settings(&mut self) -> Result<Option<Operand>, Error> {
        let mut password = None;
        self.keywords(&["SET"])?;
        loop {
            if self.eat_words(&["PASSWORD", "CHANGE"]) {
                self.no_forced_change()?;
            } else if password.is_none()
                && (self.eat_word("PASSWORD") || self.eat_words(&["PLAINTEXT", "PASSWORD"]))
            {
                password = Some(self.password()?);
                if self.eat_word("CHANGE") {
                    self.no_forced_change()?;
                }
            } else if self.is_word("HOME") {
                return Err(self
                    .unsupported("SET HOME DATABASE is not supported: name the database when you connect"));
            } else if !self.eat_words(&["STATUS", "ACTIVE"]) {
                return Err(self
                    .expected("one PASSWORD in plain text, or STATUS ACTIVE: users have no other settings"));
            }
            if !self.eat_word("SET") {
                return Ok(password);
            }
        }
    }

    fn no_forced_change(&mut self) -> Result<(), Error> {
        if self.eat_words(&["NOT", "REQUIRED"]) {
            return Ok(());
        }
        Err(self.expected("NOT REQUIRED: a user cannot be forced to change a password"))
    }

    fn roles(&mut self, preposition: &str) -> Result<Vec<Operand>, Error> {
        if !self.eat_any(&["ROLE", "ROLES"]) {
            return Err(self.fixed_roles());
        }
        let roles = self.list(Self::user_or_role)?;
        self.keywords(&[preposition]).map(|()| roles)
    }

    pub(super) fn user_or_role(&mut self) -> Result<Operand, Error> {
        let operand = match self.peek() {
            Token::Word(name) | Token::Quoted(name) => Operand::Literal(name.to_string()),
            Token::Parameter(name) => Operand::Parameter(name.to_string()),
            _ => return Err(self.expected("a name or a parameter")),
        };
        self.at += 1;
        Ok(operand)
    }

    fn password(&mut self) -> Result<Operand, Error> {
        let operand = match self.peek() {
            Token::Text(password) => Operand::Literal(password.to_string()),
            Token::Parameter(name) => Operand::Parameter(name.to_string()),
            _ => return Err(self.expected("a password in quotes, or a parameter")),
        };
        self.at += 1;
        Ok(operand)
    }

    pub(super) fn keywords(&mut self, keywords: &[&str]) -> Result<(), Error> {
        if self.eat_words(keywords) { Ok(()) } else { Err(self.expected(&keywords.join(" "))) }
    }

    fn fixed_roles(&self) -> Error {
        let message =
            "Roles and their privileges are built in: see SHOW ROLES, and use GRANT ROLE or REVOKE ROLE";
        Error::syntax("UnexpectedSyntax", self.offset(), message)
    }

    fn expected(&self, wanted: &str) -> Error {
        Error::syntax("UnexpectedSyntax", self.offset(), format!("Expected {wanted}"))
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{ast::Body, lexer::before_password, parse},
        *,
    };
    use crate::{Map, Value};

    fn command(text: &str) -> Result<UserCommand, Error> {
        let Body::Users(command) = parse(text, |_| Vec::new())?.body else {
            panic!("{text} is no user command")
        };
        command.resolve(&Map::from([("p".into(), Value::String("given".into())), ("n".into(), Value::Null)]))
    }

    #[test]
    fn commands_are_read_with_their_options_and_parameters() {
        let create = |name: &str, password: &str, if_exists| UserCommand::Create {
            name: name.into(),
            password: password.into(),
            if_exists,
        };
        let alter = |password: Option<&str>, if_exists| UserCommand::Alter {
            name: "a".into(),
            password: password.map(Into::into),
            if_exists,
        };
        let (roles, users) = (vec!["reader".to_owned(), "given".into()], vec!["a".to_owned(), "b".into()]);
        for (text, expected) in [
            ("create user a set password 'x';", create("a", "x", IfExists::Fail)),
            (
                "CREATE USER $p IF NOT EXISTS SET PLAINTEXT PASSWORD $p",
                create("given", "given", IfExists::Keep),
            ),
            (
                "CREATE OR REPLACE USER `a.b` SET PASSWORD 'x' CHANGE NOT REQUIRED SET STATUS ACTIVE",
                create("a.b", "x", IfExists::Replace),
            ),
            ("ALTER USER a SET PASSWORD 'x' SET PASSWORD CHANGE NOT REQUIRED", alter(Some("x"), false)),
            ("ALTER USER a IF EXISTS SET PASSWORD CHANGE NOT REQUIRED", alter(None, true)),
            (
                "ALTER CURRENT USER SET PASSWORD FROM 'x' TO $p",
                UserCommand::AlterCurrent { from: "x".into(), to: "given".into() },
            ),
            ("DROP USER a IF EXISTS", UserCommand::Drop { name: "a".into(), if_exists: true }),
            (
                "GRANT ROLES reader, $p TO a, b",
                UserCommand::Grant { roles: roles.clone(), users: users.clone() },
            ),
            ("REVOKE ROLE reader, $p FROM a, b", UserCommand::Revoke { roles, users }),
        ] {
            assert_eq!(command(text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn errors_say_what_is_wrong_and_never_show_a_password() {
        for (text, part) in [
            ("CREATE USER a 'hunter22'", "Expected SET"),
            ("CREATE USER a SET PASSWORD hunter22", "in quotes"),
            ("CREATE USER a SET PASSWORD 'x' 'hunter22'", "the end"),
            ("CREATE USER a SET PASSWORD 'x'; 'hunter22'", "the end"),
            ("CREATE USER a SET PASSWORD 22222222222222222222222", "cannot be read"),
            ("CREATE USER a SET PASSWORD 'hunter22", "cannot be read"),
            ("CREATE USER a SET PASSWORD 'hunter22' CHANGE REQUIRED", "cannot be forced"),
            ("CREATE USER a SET PASSWORD 'hunter22' SET STATUS SUSPENDED", "no other settings"),
            ("CREATE USER a SET ENCRYPTED PASSWORD 'hunter22'", "plain text"),
            ("CREATE USER a SET STATUS ACTIVE", "SET PASSWORD"),
            ("CREATE OR REPLACE USER a IF NOT EXISTS SET PASSWORD 'hunter22'", "Expected SET"),
            ("ALTER CURRENT USER SET PASSWORD 'hunter22'", "SET PASSWORD FROM"),
            ("ALTER USER a SET PASSWORD $n", "as a string"),
            ("GRANT MATCH {*} ON GRAPH * TO a", "built in"),
            ("CREATE ROLE a", "built in"),
            ("ALTER USER a SET HOME DATABASE b", "not supported"),
        ] {
            let message = command(text).unwrap_err().message;
            assert!(message.contains(part) && !message.contains("22"), "{text}: {message}");
        }
    }

    #[test]
    fn only_user_commands_are_cut_before_their_password() {
        for (text, shown) in [
            ("EXPLAIN create user a set password 'x", Some("EXPLAIN create user a set password")),
            (
                "ALTER CURRENT /* */ USER SET PASSWORD FROM 'x' TO 'y'",
                Some("ALTER CURRENT /* */ USER SET PASSWORD"),
            ),
            ("CREATE OR REPLACE USER a SET PASSWORD x", Some("CREATE OR REPLACE USER a SET PASSWORD")),
            ("CREATE (user:User {password: 'x'})", None),
            ("DROP USER password", None),
        ] {
            assert_eq!(before_password(text), shown, "{text}");
        }
    }
}
