//! Files as text, in whichever encoding they were saved.

use std::{io, path::Path};

use encoding_rs::Encoding;

use crate::error::{ClusterError, ErrorCode};

/// The encoding of this name.
pub(super) fn encoding(name: &str) -> Result<&'static Encoding, ClusterError> {
    Encoding::for_label(name.as_bytes()).ok_or_else(|| {
        ClusterError::new(
            ErrorCode::Usage,
            format!("--encoding {name:?} is not known: utf-8 and windows-1252 are, for example"),
        )
    })
}

/// Reads a file, or without one standard input. A byte order mark overrides the encoding. None is guessed: wrong letters
/// would be in the graph before anybody saw them.
pub(super) fn read(path: Option<&Path>, encoding: &'static Encoding) -> Result<String, ClusterError> {
    let name = path.map_or("standard input".into(), Path::to_string_lossy);
    let mut bytes = Vec::new();
    let copied = match path {
        Some(path) => std::fs::File::open(path).and_then(|mut file| io::copy(&mut file, &mut bytes)),
        None => io::copy(&mut io::stdin(), &mut bytes),
    };
    copied.map_err(|error| ClusterError::new(ErrorCode::File, format!("cannot read {name}: {error}")))?;
    let (text, encoding, is_malformed) = encoding.decode(&bytes);
    let wrong = if is_malformed { text.find(char::REPLACEMENT_CHARACTER) } else { text.find('\0') };
    let Some(wrong) = wrong else { return Ok(text.into_owned()) };
    let what = format!(
        "line {} of {name} is no text in {}: save it as UTF-8, or name its encoding, such as --encoding windows-1252",
        text[..wrong].split('\n').count(),
        encoding.name()
    );
    Err(ClusterError::new(ErrorCode::Usage, what))
}
