//! The `=~` operator: regular expressions with the syntax and semantics of Java's `String.matches`.
//!
//! A pattern runs on the lazy DFA of `regex-automata`, in linear time. Patterns that no DFA can express (lookaround,
//! backreferences and the like), or whose automaton is too large, run on a backtracking interpreter with a step limit. Both
//! report their work to a [`Meter`], so a match can be cancelled at any point.
//!
//! The interpreter is our own because `fancy-regex` cannot be interrupted, and limits only the number of backtracks: a
//! lookahead in a loop takes quadratic time without any.

mod ast;
mod automaton;
mod backtrack;
mod cache;
mod classes;
mod meter;
mod parser;
mod program;
#[cfg(test)]
mod tests;

use std::{
    cell::RefCell,
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use regex_automata::hybrid::dfa;

use self::{automaton::Automaton, cache::Cache, meter::Meter, program::Program};
use crate::{Error, Monitor, model::excerpt::excerpt};

/// Memory for compiled patterns that all statements of the process share.
const SHARED_BYTES_MAX: usize = 16 << 20;

/// Memory for one statement's patterns and their DFA states.
const STATEMENT_BYTES_MAX: usize = 4 << 20;

static SHARED: Mutex<Cache<Arc<Regex>>> = Mutex::new(Cache::new(SHARED_BYTES_MAX));

/// The patterns that one statement has used. Matching one of them again takes no lock.
#[derive(Debug, Default)]
pub(crate) struct Patterns(RefCell<Matchers>);

#[derive(Debug, Default)]
struct Matchers {
    by_pattern: BTreeMap<Arc<str>, Matcher>,
    bytes: usize,
}

#[derive(Debug)]
struct Matcher {
    regex: Arc<Regex>,
    /// The DFA states computed so far.
    states: Option<Box<dfa::Cache>>,
}

/// A compiled pattern.
#[derive(Debug)]
enum Regex {
    Automaton(Box<Automaton>),
    Backtracking(Program),
}

impl Patterns {
    /// Whether the pattern matches the whole text. Calls the monitor before compiling, and throughout a long match.
    pub(crate) fn matches(
        &self,
        pattern: &Arc<str>,
        text: &str,
        monitor: Option<&dyn Monitor>,
    ) -> Result<bool, Error> {
        let Matchers { by_pattern, bytes } = &mut *self.0.borrow_mut();
        let matcher = match by_pattern.get_mut(pattern) {
            Some(matcher) => matcher,
            None => {
                let regex = Regex::cached(pattern, monitor)?;
                *bytes += regex.bytes() + pattern.len();
                by_pattern.entry(Arc::clone(pattern)).or_insert(Matcher { regex, states: None })
            }
        };
        let mut meter = Meter::new(monitor);
        let result = match &*matcher.regex {
            Regex::Backtracking(program) => backtrack::matches(program, text, &mut meter),
            Regex::Automaton(automaton) => {
                *bytes -= matcher.states.as_ref().map_or(0, |states| states.memory_usage());
                let states = matcher.states.get_or_insert_with(|| Box::new(automaton.states()));
                let result = automaton.matches(states, text, &mut meter);
                *bytes += states.memory_usage();
                result
            }
        };
        if *bytes > STATEMENT_BYTES_MAX && by_pattern.len() > 1 {
            by_pattern.clear();
            *bytes = 0;
        }
        result
    }
}

impl Regex {
    fn cached(pattern: &Arc<str>, monitor: Option<&dyn Monitor>) -> Result<Arc<Self>, Error> {
        let shared = || SHARED.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(regex) = shared().get(pattern) {
            return Ok(regex);
        }
        let check = || monitor.map_or(Ok(()), Monitor::check_before_long_step);
        check()?;
        let tree = parser::parse(pattern).map_err(|reason| {
            argument_error(format!("Invalid regular expression {:?}: {reason}", excerpt(pattern)))
        })?;
        check()?;
        let regex = Arc::new(match Automaton::compile(&tree.root) {
            Some(automaton) => Self::Automaton(Box::new(automaton)),
            None => Self::Backtracking(Program::compile(&tree)),
        });
        shared().insert(Arc::clone(pattern), Arc::clone(&regex), regex.bytes() + pattern.len());
        Ok(regex)
    }

    fn bytes(&self) -> usize {
        const ENTRY_BYTES: usize = 512;
        ENTRY_BYTES
            + match self {
                Self::Automaton(automaton) => automaton.bytes(),
                Self::Backtracking(program) => program.bytes(),
            }
    }
}

fn argument_error(message: String) -> Error {
    Error::run(Error::ARGUMENT, "InvalidArgumentValue", message)
}
