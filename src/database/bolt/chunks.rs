//! Message framing: a message is a sequence of length-prefixed chunks, ended by an empty one.

use bytes::{Bytes, BytesMut};
use kotoba_query::Failure;

/// The size of a chunk's length prefix.
const HEADER_BYTES: usize = 2;
/// A larger output buffer is not kept for reuse.
const KEPT_BYTES_MAX: usize = 1 << 20;
const CHUNK_BYTES_MAX: usize = u16::MAX as usize;

/// A received message, before decoding.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Received {
    Whole(Vec<u8>),
    /// The message exceeds the limit, and the rest will be skipped.
    TooLong,
    /// The embedder has refused it, and the rest will be skipped.
    Refused(Failure),
}

impl Received {
    /// The message's type.
    pub(super) fn tag(&self) -> Option<u8> {
        match self {
            Self::Whole(message) => message.get(1).copied(),
            Self::TooLong | Self::Refused(_) => None,
        }
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Self::Whole(message) => message.len(),
            Self::TooLong | Self::Refused(_) => 0,
        }
    }
}

/// Reassembles messages from chunks.
#[derive(Debug, Default)]
pub(super) struct Dechunker {
    /// The first byte of an incomplete length prefix.
    half_length: Option<u8>,
    /// The remaining bytes of the current chunk.
    chunk_left: usize,
    message: Vec<u8>,
    /// The rest of the current message is being skipped.
    is_skipping: bool,
}

impl Dechunker {
    /// Consumes bytes until a message is complete. `None`: more input is needed.
    pub(super) fn next(&mut self, bytes: &mut &[u8], message_bytes_max: usize) -> Option<Received> {
        while !bytes.is_empty() {
            if self.chunk_left > 0 {
                let (chunk, rest) = bytes.split_at(self.chunk_left.min(bytes.len()));
                *bytes = rest;
                self.chunk_left -= chunk.len();
                if self.is_skipping {
                    continue;
                }
                if chunk.len() > message_bytes_max.saturating_sub(self.message.len()) {
                    self.skip();
                    return Some(Received::TooLong);
                }
                self.message.extend_from_slice(chunk);
            } else if self.length_is_zero(bytes) {
                // An empty message is a keep-alive (NOOP).
                if !std::mem::take(&mut self.is_skipping) && !self.message.is_empty() {
                    return Some(Received::Whole(std::mem::take(&mut self.message)));
                }
            }
        }
        None
    }

    /// Bytes of the message that is arriving.
    pub(super) fn len(&self) -> usize {
        self.message.len()
    }

    /// Drops that message, and skips the rest of it.
    pub(super) fn skip(&mut self) {
        (self.is_skipping, self.message) = (true, Vec::new());
    }

    /// Whether a message has begun and not ended.
    pub(super) fn is_within_message(&self) -> bool {
        self.half_length.is_some() || self.chunk_left > 0 || !self.message.is_empty() || self.is_skipping
    }

    /// Consumes a byte of a length prefix. Returns whether the prefix is complete and zero.
    fn length_is_zero(&mut self, bytes: &mut &[u8]) -> bool {
        let Some((&byte, rest)) = bytes.split_first() else { return false };
        *bytes = rest;
        let Some(first) = self.half_length.take() else {
            self.half_length = Some(byte);
            return false;
        };
        self.chunk_left = usize::from(u16::from_be_bytes([first, byte]));
        self.chunk_left == 0
    }
}

/// The output buffer. Messages are chunked as they are written, so no bytes are moved.
#[derive(Debug, Default)]
pub(super) struct Chunker {
    buffer: BytesMut,
    /// The offset of the current chunk's length prefix.
    chunk: usize,
}

impl Chunker {
    pub(super) fn len(&self) -> usize {
        self.buffer.len()
    }

    /// Takes the output, and keeps the spare capacity for reuse.
    pub(super) fn take(&mut self) -> Bytes {
        if self.buffer.len() > KEPT_BYTES_MAX { self.take_all() } else { self.buffer.split().freeze() }
    }

    /// Takes the output and the whole buffer.
    pub(super) fn take_all(&mut self) -> Bytes {
        std::mem::take(&mut self.buffer).freeze()
    }

    /// Writes bytes outside any message.
    pub(super) fn put_raw(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    pub(super) fn begin_message(&mut self) {
        self.chunk = self.buffer.len();
        self.buffer.extend_from_slice(&[0; HEADER_BYTES]);
    }

    pub(super) fn end_message(&mut self) {
        self.end_chunk();
        self.buffer.extend_from_slice(&[0; HEADER_BYTES]);
    }

    #[inline]
    pub(super) fn put(&mut self, bytes: &[u8]) {
        if bytes.len() <= self.chunk_room() {
            self.buffer.extend_from_slice(bytes);
        } else {
            self.put_over_chunks(bytes);
        }
    }

    /// Writes a byte, and returns its offset for [`Self::set_byte`].
    pub(super) fn put_byte(&mut self, byte: u8) -> usize {
        self.put(&[byte]);
        self.buffer.len() - 1
    }

    pub(super) fn set_byte(&mut self, at: usize, byte: u8) {
        self.buffer[at] = byte;
    }

    #[cold]
    fn put_over_chunks(&mut self, mut bytes: &[u8]) {
        loop {
            let (now, later) = bytes.split_at(bytes.len().min(self.chunk_room()));
            self.buffer.extend_from_slice(now);
            if later.is_empty() {
                return;
            }
            bytes = later;
            self.end_chunk();
            self.begin_message();
        }
    }

    #[inline]
    fn chunk_room(&self) -> usize {
        self.chunk + HEADER_BYTES + CHUNK_BYTES_MAX - self.buffer.len()
    }

    fn end_chunk(&mut self) {
        let length = self.buffer.len() - self.chunk - HEADER_BYTES;
        let length = u16::try_from(length).expect("a chunk is ended before it is too long");
        self.buffer[self.chunk..self.chunk + HEADER_BYTES].copy_from_slice(&length.to_be_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All messages in `bytes`, which arrive `step` at a time.
    fn received(bytes: &[u8], step: usize, message_bytes_max: usize) -> Vec<Received> {
        let mut dechunker = Dechunker::default();
        let mut messages = Vec::new();
        for mut part in bytes.chunks(step) {
            while let Some(message) = dechunker.next(&mut part, message_bytes_max) {
                messages.push(message);
            }
            assert!(part.is_empty());
        }
        messages
    }

    #[test]
    fn messages_are_the_same_however_they_are_cut() {
        let bytes = [0, 0, 0, 2, 1, 2, 0, 1, 3, 0, 0, 0, 0, 0, 0, 0, 1, 4, 0, 0, 0, 1];
        for step in 1..=bytes.len() {
            let expected = [Received::Whole(vec![1, 2, 3]), Received::Whole(vec![4])];
            assert_eq!(received(&bytes, step, 3), expected);
            let expected = [Received::TooLong, Received::Whole(vec![4])];
            assert_eq!(received(&bytes, step, 2), expected);
        }
    }

    #[test]
    fn a_long_message_is_chunked_and_reassembled() {
        for length in [0, 1, 65_534, 65_535, 65_536, 131_070, 131_071, 200_000] {
            let message: Vec<u8> = (0..length).map(|at: u32| at.to_le_bytes()[0]).collect();
            for piece in [1_000, 65_535, 100_000] {
                let mut chunker = Chunker::default();
                chunker.begin_message();
                chunker.put(&[7]);
                for part in message.chunks(piece) {
                    chunker.put(part);
                }
                chunker.end_message();
                let sent = chunker.take();
                let expected = [&[7], message.as_slice()].concat();
                assert_eq!(received(&sent, 1_460, usize::MAX), [Received::Whole(expected)]);
            }
        }
    }
}
