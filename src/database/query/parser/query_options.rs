//! `CYPHER 5 runtime=slotted`: Neo4j's choice of language, planner and runtime, which tools send along.

use super::{cursor::Cursor, lexer::Token};
use crate::{Error, model::excerpt::excerpt};

/// The options that change no result in Neo4j either, with their values beside `default`.
const OPTIONS: &[(&str, &[&str])] = &[
    ("runtime", &["slotted", "pipelined", "parallel", "interpreted", "legacy"]),
    ("planner", &["cost", "idp", "dp"]),
    ("connectComponentsPlanner", &["greedy", "idp"]),
    ("updateStrategy", &["eager"]),
    ("expressionEngine", &["interpreted", "compiled"]),
    ("operatorEngine", &["interpreted", "compiled"]),
    ("interpretedPipesFallback", &["disabled", "whitelisted_plans_only", "all"]),
    ("replan", &["force", "skip"]),
    ("inferSchemaParts", &["off", "most_selective_label"]),
    ("eagerAnalyzer", &["lp", "ir"]),
];

impl Cursor<'_> {
    /// What follows `CYPHER`.
    pub(super) fn query_options(&mut self) -> Result<(), Error> {
        let refusal = |at, message: String| Error::syntax("UnexpectedSyntax", at, message);
        match self.peek() {
            Token::Integer(5 | 25) => self.at += 1,
            Token::Integer(_) | Token::Float(_) => {
                let message =
                    "This version of Cypher is not supported: write CYPHER 5 or CYPHER 25, or leave it out";
                return Err(refusal(self.offset(), message.into()));
            }
            _ => {}
        }
        while matches!(self.peek(), Token::Word(_)) && *self.peek_at(1) == Token::Symbol("=") {
            let key = self.name("an option")?;
            let Some((name, values)) = OPTIONS.iter().find(|(name, _)| name.eq_ignore_ascii_case(&key.text))
            else {
                return Err(refusal(
                    key.at,
                    format!("CYPHER has no option {}: leave it out", excerpt(&key.text)),
                ));
            };
            self.expect("=")?;
            if !self.eat_word("default") && !self.eat_any(values) {
                return Err(
                    self.unexpected(&format!("{} or default for the option {name}", values.join(", ")))
                );
            }
        }
        Ok(())
    }
}
