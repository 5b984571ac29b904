//! The prompt's history, which all prompts of a user share through one file.

use std::{env, io, path::PathBuf};

use kotoba_query::before_password;
use kotoba_rpc::error::ClusterError;
use rustyline::{error::ReadlineError, history::History as _};

use super::{
    prompt::Editor,
    script::{Command, Item},
};
use crate::output;

/// Entries that are kept.
pub(super) const ENTRIES_MAX: usize = 1000;

/// `None` if there is no home directory, or once the file has failed.
pub(super) struct HistoryFile(Option<PathBuf>);

impl HistoryFile {
    pub(super) fn load(editor: &mut Editor) -> Self {
        let mut file = Self(env::var_os("HOME").map(|home| PathBuf::from(home).join(".kotoba_history")));
        match file.0.as_ref().map(|path| editor.load_history(path)) {
            Some(Err(ReadlineError::Io(error))) if error.kind() == io::ErrorKind::NotFound => {}
            Some(Err(error)) => file.give_up(&error),
            Some(Ok(())) | None => {}
        }
        file
    }

    pub(super) fn add(&mut self, editor: &mut Editor, entry: &str) {
        let added = editor.add_history_entry(entry);
        if let Err(error) =
            added.and_then(|_| self.0.as_ref().map_or(Ok(()), |path| editor.append_history(path)))
        {
            self.give_up(&error);
        }
    }

    fn give_up(&mut self, error: &ReadlineError) {
        if let Some(path) = self.0.take() {
            output::message(&format!("The history is not saved to {}: {error}", path.display()));
        }
    }
}

/// What the history keeps of an item: nothing that may hold a password, as a parameter may.
pub(super) fn entry(item: &Item) -> Option<String> {
    match item {
        Item::Statement(statement) => before_password(statement).is_none().then(|| format!("{statement};")),
        Item::Command(Command::Source(path)) => Some(format!(":source {path}")),
        Item::Command(_) => None,
    }
}

pub(super) fn print(editor: &Editor) -> Result<(), ClusterError> {
    let width = editor.history().len().to_string().len();
    (1..).zip(editor.history()).try_for_each(|(number, entry): (usize, _)| {
        let lines = Vec::from_iter(entry.lines().map(output::visible));
        output::line(&format!("{number:>width$}  {}", lines.join(&format!("\n{:width$}  ", ""))))
    })
}
