//! Tells a file's encoding from its first bytes, and decodes it as a stream.

use std::io::{self, BufRead, Read};

use encoding_rs::{DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};
use kotoba_rpc::error::ClusterError;

use super::{gzip, unreadable, wrong};

/// Bytes by which a format is told.
pub const HEAD_BYTES: u64 = 64 << 10;
const TAR_MAGIC_AT: usize = 257;
/// How files begin that are no text, or not only the data.
const OTHERS: [(&[u8], &str); 12] = [
    (gzip::MAGIC, "gzip within gzip: unpack it with gunzip"),
    (b"\xfd7zXZ", "xz: unpack it with unxz"),
    (b"\x28\xb5\x2f\xfd", "Zstandard: unpack it with unzstd"),
    (b"BZh91AY", "bzip2: unpack it with bunzip2"),
    (b"PK\x03\x04", "a ZIP archive or a workbook: unpack the first, and load the second with `import`"),
    (b"\xd0\xcf\x11\xe0", "an old or encrypted Excel workbook: save it as plain xlsx or CSV"),
    (b"PAR1", "Parquet: load it with `import`"),
    (b"SQLite format", "a database of SQLite: write its tables as CSV"),
    (b"DZV1", NEO4J_DUMP),
    (b"DGV1", NEO4J_DUMP),
    (b"KDBSNAP", "a part of a backup: `restore` reads its directory"),
    (b"```", "Markdown: remove the lines with the code fence (```)"),
];
const NEO4J_DUMP: &str = "a dump of Neo4j: load it there, and export it as docs/from-neo4j.md shows";

/// Refuses a file that begins like a known format that is not text.
pub fn check_is_text(head: &[u8]) -> Result<(), ClusterError> {
    if head.get(TAR_MAGIC_AT..).is_some_and(|rest| rest.starts_with(b"ustar"))
        && head[..TAR_MAGIC_AT].contains(&0)
    {
        return Err(wrong("this looks like a tar archive: unpack it with tar -xf"));
    }
    match OTHERS.iter().find(|(magic, _)| head.starts_with(magic)) {
        Some((_, what)) => Err(wrong(format!("this looks like {what}"))),
        None => Ok(()),
    }
}

/// The encoding of a byte order mark, else the one that the user has named, else what the first bytes imply.
pub fn detect(head: &[u8], named: Option<&'static Encoding>) -> Option<&'static Encoding> {
    Encoding::for_bom(head).map(|(marked, _)| marked).or(named).or_else(|| told_by(head))
}

/// Whether lines end with a lone carriage return.
pub fn has_only_returns(head: &[u8], encoding: &'static Encoding) -> bool {
    // In UTF-16 the bytes of line ends also occur in other characters.
    let (start, _) = encoding.decode_without_bom_handling(head);
    start.contains('\r') && !start.contains('\n')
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

/// Whether all that is not ASCII stands among ASCII like the accents and signs of western languages do. Other scripts have
/// longer runs, and eastern ones have letters where these have rare signs.
pub fn is_western(text: impl BufRead) -> Result<bool, ClusterError> {
    let (mut run, mut before) = (0, b' ');
    for byte in text.bytes() {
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

/// Reads a text as UTF-8 without a byte order mark. Malformed input is an error that names its line, after all text before it.
pub struct Decoder<R> {
    from: R,
    decoder: encoding_rs::Decoder,
    only_returns: bool,
    /// What the error for malformed input suggests.
    advice: &'static str,
    decoded: Vec<u8>,
    unread: std::ops::Range<usize>,
    line: usize,
    state: State,
}

enum State {
    Open,
    Malformed,
    Ended,
}

impl<R: BufRead> Decoder<R> {
    /// `head` are the first bytes of `from`.
    pub fn new(from: R, head: &[u8], encoding: &'static Encoding, advice: &'static str) -> Self {
        Self {
            from,
            decoder: encoding.new_decoder_with_bom_removal(),
            only_returns: has_only_returns(head, encoding),
            advice,
            decoded: vec![0; 1 << 16],
            unread: 0..0,
            line: 1,
            state: State::Open,
        }
    }

    fn decode(&mut self) -> io::Result<()> {
        let bytes = self.from.fill_buf()?;
        let is_last = bytes.is_empty();
        let (result, read, written) =
            self.decoder.decode_to_utf8_without_replacement(bytes, &mut self.decoded, is_last);
        self.from.consume(read);
        let text = &mut self.decoded[..written];
        if self.only_returns {
            text.iter_mut().filter(|byte| **byte == b'\r').for_each(|byte| *byte = b'\n');
        }
        self.line += memchr::memchr_iter(b'\n', text).count();
        self.unread = 0..written;
        self.state = match result {
            DecoderResult::Malformed(..) => State::Malformed,
            DecoderResult::InputEmpty if is_last => State::Ended,
            DecoderResult::InputEmpty | DecoderResult::OutputFull => State::Open,
        };
        Ok(())
    }
}

impl<R: BufRead> BufRead for Decoder<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.unread.is_empty() {
            match self.state {
                State::Open => self.decode()?,
                State::Ended => break,
                State::Malformed => {
                    let (line, name) = (self.line, self.decoder.encoding().name());
                    return Err(io::Error::other(wrong(format!(
                        "line {line}: the text is not {name}: {}",
                        self.advice
                    ))));
                }
            }
        }
        Ok(&self.decoded[self.unread.clone()])
    }

    fn consume(&mut self, bytes: usize) {
        self.unread.start += bytes;
    }
}

impl<R: BufRead> Read for Decoder<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.fill_buf()?.read(buffer)?;
        self.consume(read);
        Ok(read)
    }
}
