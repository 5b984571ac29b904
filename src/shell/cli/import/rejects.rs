//! `--rejects`: the rows that an import leaves out, as JSON lines.

use std::{
    fs::File,
    io::{self, BufWriter, Write as _},
    path::{Path, PathBuf},
};

use kotoba_rpc::error::{ClusterError, ErrorCode};
use serde_json::json;

use super::load::{Files, Place};
use crate::files::input;

pub(super) struct Rejects {
    path: PathBuf,
    file: BufWriter<File>,
}

impl Rejects {
    pub(super) fn create(path: &Path, inputs: &[PathBuf]) -> Result<Self, ClusterError> {
        if path
            .canonicalize()
            .is_ok_and(|own| inputs.iter().any(|input| input.canonicalize().is_ok_and(|it| it == own)))
        {
            let what = format!("--rejects would overwrite the input {}: name another file", path.display());
            return Err(ClusterError::new(ErrorCode::Usage, what));
        }
        if is_other_data(path).map_err(|error| unwritable(path, &error))? {
            let what = format!(
                "--rejects would overwrite {}, which is no file of rejects: name another file",
                path.display()
            );
            return Err(ClusterError::new(ErrorCode::Usage, what));
        }
        let file = crate::files::private::create(path).map_err(|error| unwritable(path, &error))?;
        Ok(Self { path: path.to_owned(), file: BufWriter::new(file) })
    }

    pub(super) fn add(
        &mut self,
        files: &Files,
        place: Place,
        reason: &str,
        row: &str,
    ) -> Result<(), ClusterError> {
        let (file, line) = files.position(place);
        let line = json!({ "file": file, "line": line, "reason": reason, "row": row });
        writeln!(self.file, "{line}").map_err(|error| unwritable(&self.path, &error))
    }

    pub(super) fn flush(&mut self) -> Result<(), ClusterError> {
        self.file.flush().map_err(|error| unwritable(&self.path, &error))
    }
}

/// Whether the path has contents that no import has written. It is probably an input that took the place of the flag's value.
fn is_other_data(path: &Path) -> io::Result<bool> {
    let is_filled = path.metadata().is_ok_and(|file| file.is_file() && file.len() > 0);
    Ok(is_filled && !input::starts_with(&File::open(path)?, br#"{"file":"#).is_ok_and(|is_own| is_own))
}

fn unwritable(path: &Path, error: &io::Error) -> ClusterError {
    ClusterError::new(ErrorCode::File, format!("{} cannot be written: {error}", path.display()))
}
