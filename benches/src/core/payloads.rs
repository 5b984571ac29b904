//! What is committed.

use std::sync::Arc;

use bytes::Bytes;

/// Payloads that stand in one buffer, one behind the other.
#[derive(Debug)]
struct Buffer {
    bytes: Bytes,
    /// Where each payload ends.
    ends: Box<[u32]>,
}

/// Some payloads of a buffer; clones and parts share it.
#[derive(Clone, Debug)]
pub(crate) struct Payloads {
    buffer: Arc<Buffer>,
    first: u32,
    last: u32,
}

impl Payloads {
    /// So many payloads of so many bytes.
    pub(crate) fn new(bytes: usize, count: usize) -> Self {
        let place = |nth| u32::try_from(nth * bytes).expect("less than 4 GiB");
        let buffer = Buffer { bytes: vec![1; bytes * count].into(), ends: (1..=count).map(place).collect() };
        Self { buffer: Arc::new(buffer), first: 0, last: u32::try_from(count).expect("a modest depth") }
    }

    /// How many.
    pub(crate) fn len(&self) -> u32 {
        self.last - self.first
    }

    /// Bytes of all.
    pub(super) fn bytes(&self) -> u64 {
        u64::from(self.start_of(self.last) - self.start_of(self.first))
    }

    /// Some of them.
    pub(super) fn part(&self, from: u32, to: u32) -> Self {
        Self { buffer: Arc::clone(&self.buffer), first: self.first + from, last: self.first + to }
    }

    /// Each as a buffer of its own, that shares the bytes.
    pub(crate) fn each(&self) -> impl Iterator<Item = Bytes> {
        let place = |nth| self.start_of(nth) as usize;
        (self.first..self.last).map(move |nth| self.buffer.bytes.slice(place(nth)..place(nth + 1)))
    }

    /// What a state machine makes of them: it looks at each.
    pub(crate) fn sum(&self) -> u64 {
        let mut start = self.start_of(self.first) as usize;
        let mut sum = 0;
        for &end in &self.buffer.ends[self.first as usize..self.last as usize] {
            sum += look(&self.buffer.bytes[start..end as usize]);
            start = end as usize;
        }
        sum
    }

    /// Where a payload begins, or the last one ends.
    fn start_of(&self, nth: u32) -> u32 {
        nth.checked_sub(1).map_or(0, |before| self.buffer.ends[before as usize])
    }
}

/// What a state machine makes of one payload.
pub(crate) fn look(payload: &[u8]) -> u64 {
    payload.first().map_or(0, |&first| u64::from(first)) + payload.len() as u64
}
