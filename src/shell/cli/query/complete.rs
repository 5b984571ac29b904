//! Tab completion of keywords, functions and the graph's names.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};

use kotoba_client::{Client, Part};
use kotoba_query::{Map, Procedures, Value, functions};
use kotoba_rpc::error::ClusterError;
use kotoba_runtime::MutexExt as _;
use rustyline::{
    Context, Helper,
    completion::{Completer, FilenameCompleter},
    highlight::Highlighter,
    hint::Hinter,
    validate::Validator,
};

/// Keywords, and function-like forms that are not in the function registry.
const WORDS: &str = "AND AS ASC BY CALL CASE CONSTRAINT CONSTRAINTS CONTAINS CREATE DATABASES DELETE DESC DETACH DISTINCT DROP \
    ELSE END ENDS EXISTS EXPLAIN FALSE FOR FOREACH IN INDEX INDEXES IS LIMIT MATCH MERGE NOT NULL ON OPTIONAL OR ORDER PROFILE \
    REMOVE REQUIRE RETURN SET SHOW SKIP STARTS THEN TRUE UNION UNIQUE UNWIND WHEN WHERE WITH XOR YIELD all( any( avg( collect( \
    count( date( datetime( duration( max( min( none( reduce( shortestPath( sum(";

const COMMANDS: [&str; 8] = ["begin", "commit", "exit", "help", "history", "param", "rollback", "source"];

/// The statements that list names, each with the character that precedes those names.
const NAMES: [(char, &str); 3] =
    [(':', "CALL db.labels()"), (':', "CALL db.relationshipTypes()"), ('.', "CALL db.propertyKeys()")];

/// The candidates, each with its preceding character: a colon, a dot, a dollar sign, or else a blank. Clones share the set.
#[derive(Clone, Debug)]
pub(super) struct Words(Arc<Mutex<BTreeSet<(char, String)>>>);

impl Words {
    pub(super) fn new(parameters: &Map) -> Self {
        let language = WORDS
            .split(' ')
            .map(str::to_owned)
            .chain(functions().map(|function| format!("{}(", function.name)));
        let words = Self(Arc::new(Mutex::new(language.map(|word| (' ', word)).collect())));
        words.learn_parameters(parameters);
        words
    }

    pub(super) fn learn_parameters(&self, parameters: &Map) {
        parameters.keys().for_each(|name| self.add('$', name));
    }

    /// Fetches the graph's names.
    pub(super) async fn fetch_names(self, client: Client) -> Result<(), ClusterError> {
        let mut node = client.statements().await?;
        for (mark, statement) in NAMES {
            node.run(statement, &Map::new()).await?;
            node.next().await?;
            while let Part::Rows(rows) = node.next().await? {
                for value in rows.iter().flatten() {
                    if let Value::String(name) = value {
                        self.add(mark, name);
                    }
                }
            }
        }
        Ok(())
    }

    /// Adds the names in a successful statement, which is cheaper than fetching all again.
    pub(super) fn learn(&self, statement: &str) {
        for (at, mark) in statement.char_indices().filter(|(_, mark)| matches!(mark, ':' | '.')) {
            let (before, behind) = (&statement[..at], &statement[at + 1..]);
            match behind.split(ends_word).next().filter(|name| name.starts_with(char::is_alphabetic)) {
                Some(name) => self.add(mark, name),
                // A key in a map.
                None if mark == ':' => self.add('.', before.rsplit(ends_word).next().unwrap_or_default()),
                None => {}
            }
        }
    }

    fn add(&self, mark: char, name: &str) {
        // Data must not control the terminal.
        if !name.is_empty() && !name.contains(char::is_control) {
            let name = if name.contains(ends_word) {
                format!("`{}`", name.replace('`', "``"))
            } else {
                name.to_owned()
            };
            self.0.locked().insert((mark, name));
        }
    }

    /// The start of the last word, and its completions.
    fn offer(&self, typed: &str) -> (usize, Vec<String>) {
        let before = typed.trim_end_matches(|character| !ends_word(character));
        let begun = typed[before.len()..].to_lowercase();
        if before.trim_start() == ":" {
            let commands = COMMANDS.into_iter().filter(|command| command.starts_with(&begun));
            return (before.len(), commands.map(str::to_owned).collect());
        }
        let called = typed.trim_end_matches(|character| !ends_word(character) || character == '.');
        if called.split_whitespace().next_back().is_some_and(|word| word.eq_ignore_ascii_case("call")) {
            let begun = typed[called.len()..].to_lowercase();
            let names = Procedures::built_in().names().filter(|name| name.to_lowercase().starts_with(&begun));
            return (called.len(), names.map(|name| format!("{name}(")).collect());
        }
        let mark = match before.chars().next_back() {
            Some(':' | '|') => ':',
            Some('.' | '{') => '.',
            Some('$') => '$',
            _ => ' ',
        };
        let words = self.0.locked();
        let fitting = words.iter().filter(|(of, word)| {
            *of == mark && word.trim_start_matches('`').to_lowercase().starts_with(&begun)
        });
        (before.len(), fitting.map(|(_, word)| word.clone()).collect())
    }
}

fn ends_word(character: char) -> bool {
    !character.is_alphanumeric() && character != '_'
}

impl Completer for Words {
    type Candidate = String;

    fn complete(&self, line: &str, at: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<String>)> {
        if line[..at].trim_start().starts_with(":source ") {
            let (start, paths) = FilenameCompleter::new().complete_path(line, at)?;
            return Ok((start, paths.into_iter().map(|path| path.replacement).collect()));
        }
        Ok(self.offer(&line[..at]))
    }
}

impl Hinter for Words {
    type Hint = String;
}
impl Highlighter for Words {}
impl Validator for Words {}
impl Helper for Words {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn completions_depend_on_the_preceding_character() {
        let words = Words::new(&Map::from([("rows".into(), Value::Null)]));
        words.learn("CREATE (n:Material {matter: 1.5})");
        words.add('.', "été prochain");
        for (typed, at, offered) in [
            ("mat", 0, "MATCH"),
            (":ro", 1, "rollback"),
            ("(n:mat", 3, "Material"),
            ("n.mat", 2, "matter"),
            ("é.É", 3, "`été prochain`"),
            ("UNWIND $", 8, "rows"),
            ("call db.lab", 5, "db.labels("),
            ("RETURN toup", 7, "toUpper("),
        ] {
            assert_eq!(words.offer(typed), (at, vec![offered.to_owned()]), "{typed}");
        }
    }
}
