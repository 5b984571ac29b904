//! A file as UTF-8 that can be read several times, whatever it was saved as.

use std::{
    fs::File,
    io::{self, BufRead as _, BufReader, Read, Seek as _, Write},
    path::Path,
};

use encoding_rs::{Encoding, UTF_8, WINDOWS_1252};

use super::{at, no_room, unreadable};
use crate::{
    cli::output,
    error::{ClusterError, ErrorCode},
    files::{
        encoding::{Decoder, HEAD_BYTES, check_is_text, detect, has_only_returns, is_western},
        read_error, too_long,
    },
    limits::IMPORT_LINE_BYTES_MAX,
};

#[derive(Debug)]
pub(in crate::cli) struct Text(File);

impl Text {
    /// `-` is standard input.
    pub(in crate::cli) fn open(path: &Path, encoding: Option<&str>) -> Result<Self, ClusterError> {
        let saved = if path == Path::new("-") {
            Self::of(&mut io::stdin().lock())?
        } else {
            let mut file = File::open(path).map_err(unreadable)?;
            // A pipe or a device is read once.
            if file.metadata().map_err(unreadable)?.is_file() { Self(file) } else { Self::of(&mut file)? }
        };
        let head = saved.first_bytes()?;
        check_is_text(&head)?;
        let unknown = |name| ClusterError::new(ErrorCode::Usage, format!("there is no encoding {name:?}"));
        let named = encoding
            .map(|name| Encoding::for_label(name.as_bytes()).ok_or_else(|| unknown(name)))
            .transpose()?;
        let encoding = match detect(&head, named) {
            Some(encoding) => encoding,
            None => match saved.decode(&head, UTF_8, &mut io::sink()) {
                Ok(()) if has_only_returns(&head, UTF_8) => UTF_8,
                Ok(()) => return Ok(saved),
                Err(error) if !is_western(saved.reader()?)? => return Err(error),
                Err(_) => {
                    output::message(&format!(
                        "{} is read as windows-1252; --encoding names another one",
                        path.display()
                    ));
                    WINDOWS_1252
                }
            },
        };
        let mut file = tempfile::tempfile().map_err(no_room)?;
        saved.decode(&head, encoding, &mut file)?;
        Ok(Self(file))
    }

    pub(in crate::cli) fn of(from: &mut dyn Read) -> Result<Self, ClusterError> {
        let mut file = tempfile::tempfile().map_err(no_room)?;
        io::copy(from, &mut file).map_err(unreadable)?;
        Ok(Self(file))
    }

    /// Reads from the beginning. One reader at a time: they share the file's position.
    pub(in crate::cli) fn reader(&self) -> Result<BufReader<&File>, ClusterError> {
        (&self.0).rewind().map_err(unreadable)?;
        Ok(BufReader::with_capacity(1 << 16, &self.0))
    }

    /// How it begins.
    pub(in crate::cli) fn head(&self) -> Result<String, ClusterError> {
        Ok(String::from_utf8_lossy(&self.first_bytes()?).into_owned())
    }

    /// Shows the lines that are not blank, with their numbers.
    pub(in crate::cli) fn lines(
        &self,
        line: &mut dyn FnMut(u64, &str) -> Result<(), ClusterError>,
    ) -> Result<(), ClusterError> {
        let (mut reader, mut text) = (self.reader()?, String::new());
        for number in 1.. {
            text.clear();
            let read =
                match (&mut reader).take(IMPORT_LINE_BYTES_MAX).read_line(&mut text).map_err(unreadable)?
                    as u64
                {
                    0 => break,
                    IMPORT_LINE_BYTES_MAX => Err(too_long()),
                    _ if text.trim().is_empty() => continue,
                    _ => line(number, text.trim_end()),
                };
            read.map_err(at(format_args!("line {number}")))?;
        }
        Ok(())
    }

    fn first_bytes(&self) -> Result<Vec<u8>, ClusterError> {
        let mut head = Vec::new();
        self.reader()?.take(HEAD_BYTES).read_to_end(&mut head).map_err(unreadable)?;
        Ok(head)
    }

    fn decode(
        &self,
        head: &[u8],
        encoding: &'static Encoding,
        to: &mut dyn Write,
    ) -> Result<(), ClusterError> {
        let mut decoder =
            Decoder::new(self.reader()?, head, encoding, "name its encoding, like --encoding windows-1251");
        loop {
            let text = decoder.fill_buf().map_err(read_error)?;
            let length = text.len();
            if length == 0 {
                return Ok(());
            }
            to.write_all(text).map_err(no_room)?;
            decoder.consume(length);
        }
    }
}

/// What messages call a file.
pub(in crate::cli) fn name_of(path: &Path) -> String {
    if path == Path::new("-") { "standard input".to_owned() } else { path.display().to_string() }
}

/// All of a file.
pub(in crate::cli) fn read(path: &Path, encoding: Option<&str>) -> Result<String, ClusterError> {
    let text =
        Text::open(path, encoding).and_then(|text| io::read_to_string(text.reader()?).map_err(unreadable));
    text.map_err(at(name_of(path)))
}
