//! Decodes a file as a stream: by its byte order mark, by the encoding that is named or declared, or as UTF-8. It never guesses.

use std::io::{self, BufRead, Read};

use encoding_rs::{DecoderResult, Encoding, UTF_8};
use kotoba_rpc::error::{ClusterError, ErrorCode};

use super::{gzip, wrong};

/// Bytes that are read to detect a format.
pub const HEAD_BYTES: u64 = 64 << 10;
const TAR_MAGIC_AT: usize = 257;
/// The signatures of binary formats and archives.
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
const NEO4J_DUMP: &str = "a dump of Neo4j: load it there, and export it as docs/start/from-neo4j.md shows";

/// Refuses a file that begins like a known format that is not text.
fn check_is_text(head: &[u8]) -> Result<(), ClusterError> {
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

/// The encoding that an XML declaration names.
fn declared(head: &[u8]) -> Option<&'static Encoding> {
    let declaration = head.strip_prefix(b"<?xml")?.split(|byte| *byte == b'>').next()?;
    let (_, name) = std::str::from_utf8(declaration).ok()?.split_once("encoding")?;
    // The declaration was readable as ASCII, so one that names UTF-16 is left over from before a conversion.
    Encoding::for_label(name.split(['"', '\'']).nth(1)?.as_bytes()).filter(|it| it.is_ascii_compatible())
}

/// Reads a text as UTF-8 without a byte order mark. Malformed input is an error that names its line, after all text before it.
pub struct Decoder<R> {
    from: R,
    decoder: encoding_rs::Decoder,
    /// Lines end with a lone carriage return.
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
    /// `head` are the first bytes of `from`. `label` is the encoding that the user has named, and `advice` says how to name one.
    pub fn new(
        from: R,
        head: &[u8],
        label: Option<&str>,
        advice: &'static str,
    ) -> Result<Self, ClusterError> {
        check_is_text(head)?;
        let named = label.map(|label| {
            let unknown =
                || ClusterError::new(ErrorCode::Usage, format!("there is no encoding {label:?}: {advice}"));
            Encoding::for_label_no_replacement(label.as_bytes()).ok_or_else(unknown)
        });
        let marked = Encoding::for_bom(head).map(|(marked, _)| marked);
        let encoding = marked.or(named.transpose()?).or_else(|| declared(head)).unwrap_or(UTF_8);
        let (start, _) = encoding.decode_without_bom_handling(head);
        // ASCII that is saved as UTF-16 is also well-formed UTF-8, with a NUL beside each character.
        if label.is_none() && start.lines().next().is_some_and(|line| line.contains('\0')) {
            return Err(wrong(format!("line 1: the text has NUL bytes, as UTF-16 and UTF-32 do: {advice}")));
        }
        Ok(Self {
            from,
            decoder: encoding.new_decoder_with_bom_removal(),
            only_returns: start.contains('\r') && !start.contains('\n'),
            advice,
            decoded: vec![0; 1 << 16],
            unread: 0..0,
            line: 1,
            state: State::Open,
        })
    }

    /// Whether the text is its bytes, apart from a byte order mark.
    pub fn is_verbatim(&self) -> bool {
        self.decoder.encoding() == UTF_8 && !self.only_returns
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
