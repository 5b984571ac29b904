//! Reads passwords. They never come from the command line, which other users of the machine can read.

use std::{
    env, fs,
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
};

use console::Term;
use kotoba_client::Credentials;
use kotoba_rpc::error::{ClusterError, ErrorCode};

/// The caller's credentials, if a user is named.
pub(super) fn credentials(
    user: Option<String>,
    file: Option<PathBuf>,
) -> Result<Option<Credentials>, ClusterError> {
    let variable = |name| env::var(name).ok().filter(|value| !value.is_empty());
    let Some(user) = user.or_else(|| variable("KOTOBA_USER")) else {
        return if file.is_some() {
            Err(usage("--password-file is that of --user, which is missing"))
        } else {
            Ok(None)
        };
    };
    let password = match (
        file.or_else(|| variable("KOTOBA_PASSWORD_FILE").map(Into::into)),
        variable("KOTOBA_PASSWORD"),
    ) {
        (Some(file), _) => read(&file)?,
        (None, Some(password)) => password,
        (None, None) => prompt(&format!("Password of {user}: "), "--password-file or KOTOBA_PASSWORD")?,
    };
    Ok(Some(Credentials::new(user, password)))
}

/// Reads a user's new password.
pub(super) fn new(user: &str, file: Option<&Path>) -> Result<String, ClusterError> {
    if let Some(file) = file {
        return read(file);
    }
    if !io::stdin().is_terminal() {
        return first_line(io::stdin().lines().next().unwrap_or(Ok(String::new())), "standard input");
    }
    let password = prompt(&format!("New password of {user}: "), "--new-password-file")?;
    if password != prompt("Once more: ", "--new-password-file")? {
        return Err(usage("the two passwords differ"));
    }
    Ok(password)
}

fn read(file: &Path) -> Result<String, ClusterError> {
    first_line(fs::read_to_string(file), &file.display().to_string())
}

fn prompt(question: &str, instead: &str) -> Result<String, ClusterError> {
    let terminal = Term::stderr();
    if !terminal.is_term() {
        return Err(usage(&format!("there is no terminal to ask for a password: give it with {instead}")));
    }
    first_line(terminal.write_str(question).and_then(|()| terminal.read_secure_line()), "the terminal")
}

/// The first line, without what editors add around it.
fn first_line(text: io::Result<String>, source: &str) -> Result<String, ClusterError> {
    let text = text.map_err(|error| {
        ClusterError::new(ErrorCode::File, format!("cannot read a password from {source}: {error}"))
    })?;
    Ok(text.trim_start_matches('\u{feff}').lines().next().unwrap_or_default().to_owned())
}

fn usage(what: &str) -> ClusterError {
    ClusterError::new(ErrorCode::Usage, what)
}
