//! The prompt: statements typed one after the other, with those of earlier times at hand.

use std::{env, path::PathBuf, time::Duration};

use rustyline::{CompletionType, Config, error::ReadlineError, history::FileHistory};
use tokio::{signal::ctrl_c, time::timeout};

use super::{super::output, Settings, complete::Words, one, split};
use crate::{
    client::Client,
    error::{ClusterError, ErrorCode},
    query::{Map, before_password},
    runtime::tasks,
};

const HELP: &str = "Statements end with a semicolon. Tab completes, the arrow keys bring back earlier ones, ctrl-c stops one, ctrl-d ends.";
/// How long a large graph is searched for names to complete.
const SEARCH: Duration = Duration::from_secs(5);

type Editor = rustyline::Editor<Words, FileHistory>;

/// Reads statements and runs them until the input ends.
pub(super) async fn run(client: &Client, parameters: &Map, settings: Settings) -> Result<(), ClusterError> {
    let broken =
        |error: ReadlineError| ClusterError::new(ErrorCode::File, format!("the prompt failed: {error}"));
    let config = Config::builder().completion_type(CompletionType::List).build();
    let (mut editor, words) = (Editor::with_config(config).map_err(broken)?, Words::new(parameters));
    editor.set_helper(Some(words.clone()));
    tokio::spawn(timeout(SEARCH, words.clone().ask(client.clone())));
    let history = history();
    if let Some(history) = &history {
        // There is none at the first time.
        let _ = editor.load_history(history);
    }
    output::message(HELP);
    let mut text = String::new();
    loop {
        let prompt = if text.is_empty() { "kotoba> " } else { "      > " };
        let (back, line) = read(editor, prompt).await?;
        editor = back;
        match line {
            Ok(line) => {
                text.push_str(&line);
                text.push('\n');
            }
            Err(ReadlineError::Interrupted) => text.clear(),
            Err(ReadlineError::Eof) => break,
            Err(error) => return Err(broken(error)),
        }
        let (statements, rest) = split::statements(&text);
        for statement in statements {
            if before_password(statement).is_none() {
                // Without a history it runs all the same.
                let _ = editor.add_history_entry(format!("{statement};"));
            }
            let done = one(client, statement, parameters, settings);
            tokio::select! {
                biased;
                Ok(()) = ctrl_c() => {
                    output::message("Stopped. It has changed nothing, unless its commit had begun.");
                    break;
                }
                done = done => match done {
                    Ok(()) => words.learn(statement),
                    Err(error) => output::message(&output::visible(&error.report())),
                },
            }
        }
        text = if split::is_blank(rest) { String::new() } else { rest.trim_start().to_owned() };
        if let Some(history) = &history {
            let _ = editor.save_history(history);
        }
    }
    Ok(())
}

/// Reads a line where waiting does not hold up the connection.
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

fn history() -> Option<PathBuf> {
    env::var_os("HOME").map(|home| PathBuf::from(home).join(".kotoba_history"))
}
