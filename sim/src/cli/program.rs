//! The identity of the running program: `kotoba-sim`, or an embedder's program for one state machine.

use std::{any::type_name, env, sync::OnceLock};

use super::{
    CommandError,
    machines::{Simulated, machine, service},
};
use crate::{machine::StateMachine, services::ServiceWorkload};

static OWN: OnceLock<Own> = OnceLock::new();

/// The state machine of an embedder's program.
#[derive(Clone, Copy)]
pub(super) struct Own {
    pub(super) machine: &'static dyn Simulated,
    pub(super) name: &'static str,
    pub(super) is_service: bool,
}

/// Registers the program's state machine.
pub(super) fn be_about<M: StateMachine + 'static>() {
    // The first registration wins, since there is only one `main`.
    let _first = OWN.set(Own {
        machine: machine::<M>(),
        name: short_name(type_name::<M::Model>()),
        is_service: false,
    });
}

pub(super) fn be_about_service<W: ServiceWorkload + 'static>() {
    let _first = OWN.set(Own {
        machine: service::<W>(),
        name: short_name(type_name::<W::Machine>()),
        is_service: true,
    });
}

/// The registered machine, in an embedder's program.
pub(super) fn own() -> Option<Own> {
    OWN.get().copied()
}

/// The name of that machine.
pub(super) fn name() -> &'static str {
    own().map_or("a state machine", |own| own.name)
}

/// `bank::Bank<alloc::string::String>` is called `Bank`.
fn short_name(path: &'static str) -> &'static str {
    let plain = path.split('<').next().unwrap_or(path);
    plain.rsplit("::").next().unwrap_or(plain)
}

/// Rejects options that only `kotoba-sim` supports. `options` pairs each with whether it was given.
pub(super) fn allows(options: &[(&str, bool)]) -> Result<(), CommandError> {
    match options.iter().find(|(_, is_given)| *is_given && own().is_some()) {
        None => Ok(()),
        Some((option, _)) => {
            let program = called();
            Err(CommandError::Usage(format!("{program} has no {option}; next: leave that out")))
        }
    }
}

/// The program's name as invoked, quoted for the replay commands that it prints.
pub(super) fn called() -> String {
    let name =
        env::args_os().next().map_or_else(|| "kotoba-sim".into(), |name| name.to_string_lossy().into_owned());
    quoted(&name)
}

/// The whole command line of this process, for a shell.
pub(super) fn command_line() -> String {
    env::args_os().map(|word| quoted(&word.to_string_lossy())).collect::<Vec<_>>().join(" ")
}

/// Quotes a word for a shell.
pub(super) fn quoted(word: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "/._-+=:,@%\\".contains(letter);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', "'\\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_quoted_where_a_shell_needs_it() {
        for (word, expected) in [
            ("target/release/kotoba-sim", "target/release/kotoba-sim"),
            ("my sims/bank", "'my sims/bank'"),
            ("it's", r"'it'\''s'"),
        ] {
            assert_eq!(quoted(word), expected);
        }
    }

    #[test]
    fn a_machine_is_called_by_the_end_of_its_path() {
        assert_eq!(short_name("bank::Bank"), "Bank");
        assert_eq!(short_name("bank::Bank<alloc::string::String>"), "Bank");
    }
}
