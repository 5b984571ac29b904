//! Unpacks gzip as a stream, and refuses a decompression bomb.

use std::io::{self, Read};

use flate2::read::MultiGzDecoder;
use kotoba_base::limits::{UNPACKED_BYTES_FREE, UNPACKED_RATIO_MAX};
use kotoba_rpc::error::{ClusterError, ErrorCode};

use super::wrong;

pub const MAGIC: &[u8] = b"\x1f\x8b";

/// How far a compressed file may expand.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExpansionLimit {
    /// The user's limit, which replaces the default.
    pub bytes: Option<u64>,
    /// The flag that sets it, if the command has one.
    pub flag: Option<&'static str>,
}

impl ExpansionLimit {
    pub fn for_size(self, packed: u64) -> u64 {
        self.bytes.unwrap_or_else(|| packed.saturating_mul(UNPACKED_RATIO_MAX).max(UNPACKED_BYTES_FREE))
    }

    pub fn check(self, packed: u64, unpacked: u64) -> Result<(), ClusterError> {
        let limit = self.for_size(packed);
        if unpacked <= limit {
            return Ok(());
        }
        let next = self.flag.map_or_else(|| "unpack it first".to_owned(), |flag| format!("raise {flag}"));
        let what =
            format!("{packed} bytes expand beyond the limit of {limit}: if you trust the file, {next}");
        Err(ClusterError::new(ErrorCode::TooLarge, what))
    }
}

pub struct Unpacker<R> {
    decoder: MultiGzDecoder<io::Take<R>>,
    limit: ExpansionLimit,
    unpacked: u64,
}

impl<R: Read> Unpacker<R> {
    pub fn new(from: R, limit: ExpansionLimit) -> Self {
        // `Take` counts the bytes.
        Self { decoder: MultiGzDecoder::new(from.take(u64::MAX)), limit, unpacked: 0 }
    }
}

impl<R: Read> Read for Unpacker<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.decoder.read(buffer).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidInput | io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
                io::Error::other(wrong(format!(
                    "the gzip data is damaged or cut off ({error}): copy the file again"
                )))
            }
            _ => error,
        })?;
        self.unpacked += read as u64;
        let packed = u64::MAX - self.decoder.get_ref().limit();
        self.limit.check(packed, self.unpacked).map_err(io::Error::other)?;
        Ok(read)
    }
}
