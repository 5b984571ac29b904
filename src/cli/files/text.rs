//! A file as UTF-8 that can be read several times, whatever it was saved as.

use std::{
    fs::File,
    io::{self, BufRead as _, BufReader, Read, Seek as _, Write},
    path::Path,
};

use encoding_rs::{DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

use super::{at, no_room, unreadable, wrong};
use crate::{
    cli::output,
    error::{ClusterError, ErrorCode},
    limits::IMPORT_LINE_BYTES_MAX,
};

/// Bytes by which a format is told.
const HEAD: u64 = 64 << 10;
/// How files begin that are no text, or not only the data.
const OTHERS: [(&[u8], &str); 10] = [
    (b"\x1f\x8b", "gzip: unpack it with gunzip"),
    (b"\xfd7zXZ", "xz: unpack it with unxz"),
    (b"\x28\xb5\x2f\xfd", "Zstandard: unpack it with unzstd"),
    (b"BZh91AY", "bzip2: unpack it with bunzip2"),
    (b"PK\x03\x04", "a ZIP archive or a workbook: unpack it, or save each sheet as CSV"),
    (b"\xd0\xcf\x11\xe0", "a workbook of Excel: save each sheet as CSV"),
    (b"PAR1", "Parquet: convert it to CSV"),
    (b"SQLite format", "a database of SQLite: write its tables as CSV"),
    (b"KDBSNAP", "a part of a backup: `restore` reads its directory"),
    (b"```", "Markdown: remove the lines with the code fence (```)"),
];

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
        if let Some((_, what)) = OTHERS.iter().find(|(magic, _)| head.starts_with(magic)) {
            return Err(wrong(format!("this looks like {what}")));
        }
        let unknown = |name| ClusterError::new(ErrorCode::Usage, format!("there is no encoding {name:?}"));
        let named = encoding
            .map(|name| Encoding::for_label(name.as_bytes()).ok_or_else(|| unknown(name)))
            .transpose()?;
        let known = Encoding::for_bom(&head).map(|(marked, _)| marked).or(named).or_else(|| told_by(&head));
        // In UTF-16 the bytes of line ends also occur in other characters.
        let (start, _) = known.unwrap_or(UTF_8).decode_without_bom_handling(&head);
        let only_returns = start.contains('\r') && !start.contains('\n');
        let encoding = match known {
            Some(encoding) => encoding,
            None => match saved.decode(UTF_8, false, &mut io::sink()) {
                Ok(()) if only_returns => UTF_8,
                Ok(()) => return Ok(saved),
                Err(error) if !saved.is_western()? => return Err(error),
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
        saved.decode(encoding, only_returns, &mut file)?;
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
        self.reader()?.take(HEAD).read_to_end(&mut head).map_err(unreadable)?;
        Ok(head)
    }

    fn decode(
        &self,
        encoding: &'static Encoding,
        only_returns: bool,
        to: &mut dyn Write,
    ) -> Result<(), ClusterError> {
        let (mut reader, mut decoder) = (self.reader()?, encoding.new_decoder_with_bom_removal());
        let (mut room, mut line) = (vec![0; 1 << 17], 1);
        loop {
            let bytes = reader.fill_buf().map_err(unreadable)?;
            let is_last = bytes.is_empty();
            let (result, read, written) =
                decoder.decode_to_utf8_without_replacement(bytes, &mut room, is_last);
            reader.consume(read);
            let text = &mut room[..written];
            if only_returns {
                text.iter_mut().filter(|byte| **byte == b'\r').for_each(|byte| *byte = b'\n');
            }
            line += memchr::memchr_iter(b'\n', text).count();
            to.write_all(text).map_err(no_room)?;
            if let DecoderResult::Malformed(..) = result {
                let name = encoding.name();
                return Err(wrong(format!(
                    "line {line}: the text is not {name}: name its encoding, like --encoding windows-1251"
                )));
            }
            if is_last {
                return Ok(());
            }
        }
    }

    /// Whether all that is not ASCII stands among ASCII like the accents and signs of western languages do. Other scripts have
    /// longer runs, and eastern ones have letters where these have rare signs.
    fn is_western(&self) -> Result<bool, ClusterError> {
        let (mut run, mut before) = (0, b' ');
        for byte in self.reader()?.bytes() {
            match byte.map_err(unreadable)? {
                0x80 | 0x85 | 0x91..=0x94 | 0x96 | 0x97 | 0xa0 | 0xa7 | 0xb0 | 0xb5 | 0xc0.. if run < 2 => {
                    run += 1;
                }
                byte @ 1..0x80 if run < 2 || before.is_ascii_alphabetic() || byte.is_ascii_alphabetic() => {
                    (run, before) = (0, byte);
                }
                _ => return Ok(false),
            }
        }
        Ok(true)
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

/// UTF-16 without its mark, or what a declaration of XML names.
fn told_by(head: &[u8]) -> Option<&'static Encoding> {
    match head {
        [1..=255, 0, 1..=255, 0, ..] => Some(UTF_16LE),
        [0, 1..=255, 0, 1..=255, ..] => Some(UTF_16BE),
        _ => {
            let declaration = head.strip_prefix(b"<?xml")?.split(|byte| *byte == b'>').next()?;
            let (_, name) = std::str::from_utf8(declaration).ok()?.split_once("encoding")?;
            let named = Encoding::for_label(name.split(['"', '\'']).nth(1)?.as_bytes());
            named.filter(|named| named.is_ascii_compatible() && *named != UTF_8)
        }
    }
}

pub(super) fn too_long() -> ClusterError {
    ClusterError::new(ErrorCode::TooLarge, format!("longer than {IMPORT_LINE_BYTES_MAX} bytes"))
}
