//! A file as UTF-8 that can be read several times, whatever it was saved as.

use std::{
    fs::File,
    io::{self, BufRead as _, BufReader, Read, Seek as _},
    ops::Range,
    os::unix::fs::FileExt as _,
    path::Path,
};

use kotoba_base::limits::IMPORT_LINE_BYTES_MAX;
use kotoba_files::{
    encoding::{Decoder, HEAD_BYTES},
    gzip::ExpansionLimit,
    read_error, too_long,
};
use kotoba_rpc::error::ClusterError;

use super::{at, input, unreadable};

const NAME_ENCODING: &str =
    "name its encoding, like --encoding windows-1252 or utf-16le, or save it as UTF-8";

#[derive(Debug)]
pub(crate) struct Text(File);

impl Text {
    /// `-` is standard input.
    pub(crate) fn open(path: &Path, encoding: Option<&str>) -> Result<Self, ClusterError> {
        Self::decoded(input::open(path, ExpansionLimit::default())?, encoding)
    }

    /// The text of a file that [`input::open`] has opened.
    pub(crate) fn decoded(file: File, encoding: Option<&str>) -> Result<Self, ClusterError> {
        let saved = Self(file);
        let head = saved.first_bytes()?;
        let mut decoder = Decoder::new(saved.reader()?, &head, encoding, NAME_ENCODING)?;
        if decoder.is_verbatim() && !head.starts_with("\u{feff}".as_bytes()) {
            io::copy(&mut decoder, &mut io::sink()).map_err(read_error)?;
            return Ok(saved);
        }
        Self::of(&mut decoder)
    }

    pub(crate) fn of(from: &mut dyn Read) -> Result<Self, ClusterError> {
        input::copy(from).map(Self)
    }

    /// A part of the text, without its line end. It does not disturb a reader.
    pub(crate) fn slice(&self, span: Range<u64>) -> Result<String, ClusterError> {
        let mut bytes = vec![0; (span.end - span.start) as usize];
        self.0.read_exact_at(&mut bytes, span.start).map_err(unreadable)?;
        Ok(String::from_utf8_lossy(&bytes).trim_end_matches(['\r', '\n']).to_owned())
    }

    /// Reads from the beginning. One reader at a time: they share the file's position.
    pub(crate) fn reader(&self) -> Result<BufReader<&File>, ClusterError> {
        (&self.0).rewind().map_err(unreadable)?;
        Ok(BufReader::with_capacity(1 << 16, &self.0))
    }

    /// The first bytes.
    pub(crate) fn head(&self) -> Result<String, ClusterError> {
        Ok(String::from_utf8_lossy(&self.first_bytes()?).into_owned())
    }

    /// Whether the last line has no line end, as in a file that is cut off.
    pub(crate) fn ends_within_line(&self) -> Result<bool, ClusterError> {
        let (length, mut last) = (self.0.metadata().map_err(unreadable)?.len(), *b"\n");
        self.0.read_at(&mut last, length.saturating_sub(1)).map_err(unreadable)?;
        Ok(!b"\r\n\x1a".contains(&last[0]))
    }

    /// Visits the lines that are not blank, with their numbers.
    pub(crate) fn lines(
        &self,
        line: &mut dyn FnMut(u64, &str) -> Result<(), ClusterError>,
    ) -> Result<(), ClusterError> {
        let (mut reader, mut text) = (self.reader()?, String::new());
        for number in 1.. {
            text.clear();
            match (&mut reader).take(IMPORT_LINE_BYTES_MAX).read_line(&mut text).map_err(unreadable)? as u64 {
                0 => break,
                IMPORT_LINE_BYTES_MAX => return Err(at(format_args!("line {number}"))(too_long())),
                _ if text.trim().is_empty() => {}
                _ => line(number, text.trim_end())?,
            }
        }
        Ok(())
    }

    fn first_bytes(&self) -> Result<Vec<u8>, ClusterError> {
        let mut head = Vec::new();
        self.reader()?.take(HEAD_BYTES).read_to_end(&mut head).map_err(unreadable)?;
        Ok(head)
    }
}

/// A file's name in messages.
pub(crate) fn name_of(path: &Path) -> String {
    if path == Path::new("-") { "standard input".to_owned() } else { path.display().to_string() }
}

/// All of a file.
pub(crate) fn read(path: &Path, encoding: Option<&str>) -> Result<String, ClusterError> {
    let text =
        Text::open(path, encoding).and_then(|text| io::read_to_string(text.reader()?).map_err(unreadable));
    text.map_err(at(name_of(path)))
}
