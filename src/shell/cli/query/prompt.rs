//! The interactive prompt.

use std::time::Duration;

use kotoba_client::Client;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::tasks;
use rustyline::{CompletionType, Config, error::ReadlineError, history::FileHistory};
use tokio::{signal::ctrl_c, time::timeout};

use super::{
    super::output,
    complete::Words,
    history::{self, HistoryFile},
    script::{Command, Item, Splitter},
    shell::Shell,
};

const GREETING: &str = "Statements end with a semicolon. :help lists the commands, and :exit ends.";
/// How long a large graph is searched for names to complete.
const SEARCH: Duration = Duration::from_secs(5);

pub(super) type Editor = rustyline::Editor<Words, FileHistory>;

/// Reads statements and runs them until the input ends.
pub(super) async fn run(client: &Client, mut shell: Shell<'_>) -> Result<(), ClusterError> {
    let broken =
        |error: ReadlineError| ClusterError::new(ErrorCode::File, format!("the prompt failed: {error}"));
    let config =
        Config::builder().completion_type(CompletionType::List).max_history_size(history::ENTRIES_MAX);
    let config = config.map_err(broken)?.build();
    let (mut editor, words) = (Editor::with_config(config).map_err(broken)?, Words::new(&shell.parameters));
    editor.set_helper(Some(words.clone()));
    kotoba_runtime::spawn(timeout(SEARCH, words.clone().fetch_names(client.clone())));
    let mut history = HistoryFile::load(&mut editor);
    output::message(GREETING);
    let mut splitter = Splitter::default();
    'input: loop {
        let prompt = match (splitter.is_between_items(), shell.is_in_transaction()) {
            (true, false) => "kotoba> ",
            (true, true) => "kotoba# ",
            (false, _) => "      > ",
        };
        let (back, typed) = read(editor, prompt).await?;
        editor = back;
        let typed = match typed {
            Ok(typed) => typed + "\n",
            Err(ReadlineError::Interrupted) => {
                splitter = Splitter::default();
                continue;
            }
            Err(ReadlineError::Eof) => break,
            Err(error) => return Err(broken(error)),
        };
        // A paste may bring several lines.
        let items = Vec::from_iter(typed.split_inclusive('\n').flat_map(|line| splitter.push(line)));
        for (_, item) in items {
            if item == Item::Command(Command::History) {
                history::print(&editor)?;
                continue;
            }
            let entry = history::entry(&item);
            if let Some(entry) = &entry {
                history.add(&mut editor, entry);
            }
            // A mistyped command must not cost the open transaction.
            let runs_statements = matches!(item, Item::Statement(_) | Item::Command(Command::Source(_)));
            let stopped = match item {
                Item::Command(Command::Source(_)) => "Stopped. What the file has committed stays.",
                _ => "Stopped. It has changed nothing, unless its commit had begun.",
            };
            let failure = tokio::select! {
                biased;
                Ok(()) = ctrl_c() => stopped.to_owned(),
                done = shell.run(item) => match done {
                    Ok(flow) if flow.is_break() => break 'input,
                    Ok(_) => {
                        words.learn(entry.as_deref().filter(|entry| !entry.starts_with(':')).unwrap_or_default());
                        continue;
                    }
                    // A usage error's advice names `--help`, which the prompt does not have.
                    Err(error) if error.code() == ErrorCode::Usage => output::visible(&format!("error[{}]: {}", error.code(), error.what())),
                    Err(error) => output::visible(&error.report()),
                },
            };
            output::message(&failure);
            if runs_statements {
                shell.abort();
                if shell.is_in_transaction() {
                    output::message("The transaction is aborted: end it with :rollback.");
                }
            }
            // The rest of a paste may depend on what has failed.
            splitter = Splitter::default();
            break;
        }
        words.learn_parameters(&shell.parameters);
    }
    if shell.is_in_transaction() {
        output::message("The open transaction is rolled back.");
    }
    Ok(())
}

/// Reads a line on another thread, so that waiting does not block the connection.
async fn read(
    mut editor: Editor,
    prompt: &'static str,
) -> Result<(Editor, Result<String, ReadlineError>), ClusterError> {
    let reading = tasks::blocking(move || {
        let line = editor.readline(prompt);
        (editor, line)
    });
    reading.await.map_err(|panicked| ClusterError::new(ErrorCode::Internal, panicked.to_string()))
}
