//! Splits a script into statements and shell commands, line by line.
//!
//! A statement ends at a semicolon that is in no string, name or comment. A command begins where a statement could, and ends with
//! its line; only `:param` goes on while a bracket is open.

use std::{
    collections::VecDeque,
    fs::File,
    io::{BufRead, BufReader},
};

use kotoba_rpc::error::ClusterError;

use crate::files::{text::Text, unreadable};

/// What cypher-shell does itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Command {
    Begin,
    Commit,
    Rollback,
    Param(String),
    Source(String),
    /// The name is in lower case.
    Use(String),
    /// There is one database, and indexes need no waiting.
    Nothing,
    Help,
    /// Only the prompt has one.
    History,
    Exit,
    Unknown(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Item {
    Statement(String),
    Command(Command),
}

/// An item and the line on which it begins.
pub(crate) type Located = (u64, Item);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Mode {
    #[default]
    Between,
    Statement,
    Param,
}

#[derive(Debug, Default)]
pub(super) struct Splitter {
    mode: Mode,
    text: String,
    first_line: u64,
    line: u64,
    quote: Option<u8>,
    is_in_comment: bool,
    /// The open comment between items has a semicolon.
    hides_statements: bool,
    depth: i64,
}

impl Splitter {
    /// Takes a line with its line end.
    pub(super) fn push(&mut self, mut rest: &str) -> Vec<Located> {
        let mut items = Vec::new();
        self.line += 1;
        while !rest.is_empty() {
            if self.mode == Mode::Between {
                rest = self.begin(rest, &mut items);
                continue;
            }
            let end = self.find_semicolon(rest);
            self.text.push_str(&rest[..end.unwrap_or(rest.len())]);
            rest = end.map_or("", |end| &rest[end + 1..]);
            let is_open = || self.depth > 0 || self.quote.is_some() || self.text.trim_end().ends_with("=>");
            if end.is_some() || (self.mode == Mode::Param && !is_open()) {
                items.extend(self.finish());
            }
        }
        items
    }

    /// The item that has begun and not ended.
    pub(super) fn finish(&mut self) -> Option<Located> {
        let Self { mode, text, first_line, hides_statements, .. } =
            std::mem::replace(self, Self { line: self.line, ..Self::default() });
        match mode {
            // The parser reports the comment that is not closed.
            Mode::Between => hides_statements.then(|| (first_line, Item::Statement("/*".to_owned()))),
            Mode::Statement => Some((first_line, Item::Statement(text.trim_end().to_owned()))),
            Mode::Param => Some((first_line, Item::Command(Command::Param(text.trim().to_owned())))),
        }
    }

    pub(super) fn is_between_items(&self) -> bool {
        self.mode == Mode::Between && !self.is_in_comment
    }

    /// Skips a blank, a comment or a command, or begins an item. Returns the rest.
    fn begin<'l>(&mut self, rest: &'l str, items: &mut Vec<Located>) -> &'l str {
        if self.is_in_comment {
            let behind = rest.split_once("*/").map(|(_, behind)| behind);
            self.is_in_comment = behind.is_none();
            self.hides_statements = self.is_in_comment && (self.hides_statements || rest.contains(';'));
            return behind.unwrap_or_default();
        }
        let rest = rest.trim_start_matches(|it: char| it.is_whitespace() || matches!(it, ';' | '\u{1a}'));
        if rest.is_empty() || rest.starts_with("//") {
            return "";
        }
        if let Some(behind) = rest.strip_prefix("/*") {
            (self.is_in_comment, self.first_line) = (true, self.line);
            return behind;
        }
        self.first_line = self.line;
        let name_end = rest
            .char_indices()
            .skip(1)
            .find(|(_, it)| !it.is_alphabetic())
            .map_or(rest.len(), |(end, _)| end);
        let (name, behind) = (rest[..name_end].to_lowercase(), &rest[name_end..]);
        let is_alone = behind.trim_start().is_empty()
            || behind.trim_start().starts_with(';')
            || behind.trim_start().starts_with("//");
        let argument =
            || behind.split(" //").next().unwrap_or_default().trim().trim_end_matches(';').trim_end();
        // neo4j-shell and Memgraph write these without the colon, and so do people.
        let (command, behind) = match name.strip_prefix(':').unwrap_or(&name) {
            "begin" if is_alone => (Command::Begin, behind),
            "commit" if is_alone => (Command::Commit, behind),
            "rollback" if is_alone => (Command::Rollback, behind),
            "exit" | "quit" if is_alone => (Command::Exit, behind),
            "help" if is_alone || name.starts_with(':') => (Command::Help, ""),
            "schema" if argument().eq_ignore_ascii_case("await") => (Command::Nothing, ""),
            _ if !name.starts_with(':') => {
                self.mode = Mode::Statement;
                return rest;
            }
            "history" if is_alone => (Command::History, behind),
            "auto" => return behind,
            "param" | "params" => {
                self.mode = Mode::Param;
                return behind;
            }
            "source" => (Command::Source(argument().trim_matches(['"', '\'']).to_owned()), ""),
            "use" => (Command::Use(argument().trim_matches('`').to_ascii_lowercase()), ""),
            _ => (Command::Unknown(rest.trim().chars().take(80).collect()), ""),
        };
        items.push((self.line, Item::Command(command)));
        behind
    }

    fn find_semicolon(&mut self, line: &str) -> Option<usize> {
        let (bytes, mut at) = (line.as_bytes(), 0);
        while at < bytes.len() {
            match (self.quote, &bytes[at..]) {
                (_, [b'*', b'/', ..]) if self.is_in_comment => (self.is_in_comment, at) = (false, at + 1),
                _ if self.is_in_comment => {}
                (Some(b'\'' | b'"'), [b'\\', ..]) => at += 1,
                (Some(quote), [byte, ..]) if *byte == quote => self.quote = None,
                (Some(_), _) => {}
                (None, [quote @ (b'\'' | b'"' | b'`'), ..]) => self.quote = Some(*quote),
                (None, [b'/', b'/', ..]) => return None,
                (None, [b'/', b'*', ..]) => (self.is_in_comment, at) = (true, at + 1),
                (None, [b'(' | b'[' | b'{', ..]) => self.depth += 1,
                (None, [b')' | b']' | b'}', ..]) => self.depth -= 1,
                (None, [b';', ..]) => return Some(at),
                (None, _) => {}
            }
            at += 1;
        }
        None
    }
}

/// The items of a file, one in memory at a time.
pub(crate) struct Script<'t> {
    reader: BufReader<&'t File>,
    splitter: Splitter,
    ready: VecDeque<Located>,
}

impl<'t> Script<'t> {
    pub(crate) fn new(text: &'t Text) -> Result<Self, ClusterError> {
        Ok(Self { reader: text.reader()?, splitter: Splitter::default(), ready: VecDeque::new() })
    }
}

impl Iterator for Script<'_> {
    type Item = Result<Located, ClusterError>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut line = String::new();
        while self.ready.is_empty() {
            line.clear();
            match self.reader.read_line(&mut line) {
                Ok(0) => return self.splitter.finish().map(Ok),
                Ok(_) => self.ready.extend(self.splitter.push(&line)),
                Err(error) => return Some(Err(unreadable(error))),
            }
        }
        self.ready.pop_front().map(Ok)
    }
}

/// All items of a text.
pub(super) fn items(text: &str) -> Vec<Located> {
    let mut splitter = Splitter::default();
    let mut items = Vec::from_iter(text.split_inclusive('\n').flat_map(|line| splitter.push(line)));
    items.extend(splitter.finish());
    items
}

/// Whether a text begins like a dump or a script that writes.
pub(crate) fn looks_like_cypher(head: &str) -> bool {
    match items(head).first() {
        Some((_, Item::Command(command))) => {
            matches!(command, Command::Begin | Command::Param(_) | Command::Use(_) | Command::Nothing)
        }
        Some((_, Item::Statement(statement))) => {
            let start = statement
                .chars()
                .take(60)
                .collect::<String>()
                .to_lowercase()
                .replace(char::is_whitespace, "");
            let verbs = ["create(", "merge(", "match(", "unwind[", "unwind$", "loadcsv", "calldb."];
            verbs.iter().any(|verb| start.starts_with(verb)) || super::dialects::is_schema_command(statement)
        }
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn statement(line: u64, text: &str) -> Located {
        (line, Item::Statement(text.to_owned()))
    }

    #[test]
    fn semicolons_end_statements_unless_they_are_text() {
        let text = "RETURN ';'; // one; two\nRETURN \"\\\";\n:exit\" /* ;\n */ AS `a;b`;\n ; /* ; */ RETURN 3 // end";
        let expected = [
            statement(1, "RETURN ';'"),
            statement(2, "RETURN \"\\\";\n:exit\" /* ;\n */ AS `a;b`"),
            statement(5, "RETURN 3 // end"),
        ];
        assert_eq!(items(text), expected);
        assert_eq!(items("RETURN 'open; and\\"), [statement(1, "RETURN 'open; and\\")]);
        assert_eq!(items(" // a\n/* b */ /* open"), []);
        assert_eq!(items("\n/* open\nCREATE ();"), [statement(2, "/*")]);
    }

    #[test]
    fn commands_end_with_their_line_and_never_begin_within_a_statement() {
        let text = ":begin\r\nMATCH (n\n:commit) RETURN n;\nCOMMIT;\nschema await\n:param a =>\n [1,\n ';']\n:auto RETURN 1; help\n:source 'a b.cypher';\n:x y";
        let command = |line, command| (line, Item::Command(command));
        let expected = [
            command(1, Command::Begin),
            statement(2, "MATCH (n\n:commit) RETURN n"),
            command(4, Command::Commit),
            command(5, Command::Nothing),
            command(6, Command::Param("a =>\n [1,\n ';']".into())),
            statement(9, "RETURN 1"),
            command(9, Command::Help),
            command(10, Command::Source("a b.cypher".into())),
            command(11, Command::Unknown(":x y".into())),
        ];
        assert_eq!(items(text), expected);
    }
}
