//! The bytes of an input as a file that can be read several times, even if they come from a pipe or gzip.

use std::{
    fs::File,
    io::{self, Read, Seek as _, Write as _},
    path::Path,
};

use kotoba_files::{
    gzip::{self, ExpansionLimit, Unpacker},
    read_error,
};
use kotoba_rpc::error::ClusterError;

use super::{no_room, unreadable};
use crate::progress::Count;

/// `-` is standard input.
pub(crate) fn open(path: &Path, limit: ExpansionLimit) -> Result<File, ClusterError> {
    let file = if path == Path::new("-") {
        copy(&mut io::stdin().lock())?
    } else {
        let mut file = File::open(path).map_err(unreadable)?;
        // A pipe or a device is read once.
        if file.metadata().map_err(unreadable)?.is_file() { file } else { copy(&mut file)? }
    };
    if starts_with(&file, gzip::MAGIC)? { copy(&mut Unpacker::new(file, limit)) } else { Ok(file) }
}

/// Leaves the file at its beginning.
pub(crate) fn starts_with(mut file: &File, magic: &[u8]) -> Result<bool, ClusterError> {
    let mut head = Vec::new();
    let read = file.rewind().and_then(|()| file.take(magic.len() as u64).read_to_end(&mut head));
    read.and_then(|_| file.rewind()).map_err(unreadable)?;
    Ok(head == magic)
}

/// Copies into a temporary file.
pub(super) fn copy(from: &mut dyn Read) -> Result<File, ClusterError> {
    let (mut file, mut buffer) = (tempfile::tempfile().map_err(no_room)?, vec![0; 1 << 16]);
    let mut progress = Count::new("bytes read");
    loop {
        match from.read(&mut buffer) {
            Ok(0) => return Ok(file),
            Ok(read) => {
                file.write_all(&buffer[..read]).map_err(no_room)?;
                progress.add(read);
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(read_error(error)),
        }
    }
}

/// The extension in lower case, without `.gz`.
pub(crate) fn extension(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let name = name.strip_suffix(".gz").unwrap_or(&name);
    name.rsplit_once('.').map(|(_, extension)| extension.to_owned()).unwrap_or_default()
}
