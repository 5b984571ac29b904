//! One edit of valid bytes, which reaches deeper into a decoder than arbitrary bytes do.

use crate::choices::Choices;

/// The largest number as a varint.
const HUGE: [u8; 10] = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];

pub(crate) struct Edit {
    offset: usize,
    removed: usize,
    inserted: Vec<u8>,
}

impl Edit {
    /// An edit that begins within this many bytes.
    pub(crate) fn new(choices: &mut Choices<'_>, length: usize) -> Self {
        let offset = choices.place(length);
        let (removed, inserted) = match choices.below(4) {
            0 => (1, vec![choices.below(256) as u8]),
            1 => (1, HUGE.to_vec()),
            2 => (choices.place(8), choices.bytes(8).to_vec()),
            _ => (usize::MAX, choices.bytes(64).to_vec()),
        };
        Self { offset, removed, inserted }
    }

    pub(crate) fn apply(&self, bytes: &mut Vec<u8>) {
        let from = self.offset % (bytes.len() + 1);
        bytes.splice(from..from.saturating_add(self.removed).min(bytes.len()), self.inserted.iter().copied());
    }
}

/// The bytes after up to four edits.
#[cfg(any(feature = "backup_decode", feature = "node_decode"))]
pub(crate) fn edited(mut bytes: Vec<u8>, choices: &mut Choices<'_>) -> Vec<u8> {
    for _ in 0..=choices.place(4) {
        Edit::new(choices, bytes.len() + 1).apply(&mut bytes);
    }
    bytes
}
