//! Messages in parts: each part has its length in front, and an empty one ends the message.

use bytes::{Bytes, BytesMut};
use kotoba_query::Failure;

/// Bytes of the length in front of a part.
const HEADER_BYTES: usize = 2;
/// A larger output buffer is not kept for reuse.
const KEPT_BYTES_MAX: usize = 1 << 20;
/// The longest part.
const CHUNK_BYTES_MAX: usize = u16::MAX as usize;

/// A message as it came.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Received {
    /// All of it.
    Whole(Vec<u8>),
    /// It is longer than allowed, and what is still to come of it will be skipped.
    TooLong,
    /// The embedder has refused it, and the rest will be skipped.
    Refused(Failure),
}

impl Received {
    /// What kind of message it is.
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

/// Puts the parts of messages together again.
#[derive(Debug, Default)]
pub(super) struct Dechunker {
    /// The first byte of a length whose second one is still to come.
    half_length: Option<u8>,
    /// What is still to come of the part that has begun.
    chunk_left: usize,
    message: Vec<u8>,
    /// The message is too long, and that has been told.
    is_skipping: bool,
}

impl Dechunker {
    /// Takes bytes off the front until a message is whole. `None`: all are taken, and it is not.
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
                // An end without a message keeps the connection alive, and says nothing.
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

    /// Takes a byte of the next part's length. Whether that is known now, and zero.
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

/// Messages on their way out, many in one buffer. They are written into it in parts from the start, so nothing is moved.
#[derive(Debug, Default)]
pub(super) struct Chunker {
    buffer: BytesMut,
    /// Where the length of the part that is being written stands.
    chunk: usize,
}

impl Chunker {
    /// Bytes that wait to be taken.
    pub(super) fn len(&self) -> usize {
        self.buffer.len()
    }

    /// Takes what was written, and keeps the memory behind it for what follows.
    pub(super) fn take(&mut self) -> Bytes {
        if self.buffer.len() > KEPT_BYTES_MAX { self.take_all() } else { self.buffer.split().freeze() }
    }

    /// Takes what was written, and keeps nothing.
    pub(super) fn take_all(&mut self) -> Bytes {
        std::mem::take(&mut self.buffer).freeze()
    }

    /// Writes bytes that are no part of a message.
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

    /// Writes a byte that [`Self::set_byte`] is given the place of.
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
        let length = u16::try_from(length).expect("a part is ended before it is too long");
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
    fn a_long_message_leaves_in_parts_and_arrives_whole() {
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
