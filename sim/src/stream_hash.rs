//! Buffered XXH3 for the many small writes of derived `Hash` implementations, where the cost of a call exceeds that of its bytes.

use std::{fmt, hash::Hasher};

use xxhash_rust::xxh3::Xxh3;

/// The buffer size in bytes.
const ROOM: usize = 1024;

/// A hasher whose result depends on the bytes alone, not on how they were cut into pieces.
#[derive(Clone)]
pub(crate) struct StreamHash {
    hasher: Xxh3,
    gathered: [u8; ROOM],
    length: usize,
}

impl Default for StreamHash {
    fn default() -> Self {
        Self { hasher: Xxh3::new(), gathered: [0; ROOM], length: 0 }
    }
}

impl fmt::Debug for StreamHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("StreamHash").field(&self.finish()).finish()
    }
}

impl Hasher for StreamHash {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        if bytes.len() > ROOM - self.length {
            self.hasher.update(&self.gathered[..self.length]);
            self.length = 0;
            if bytes.len() > ROOM {
                return self.hasher.update(bytes);
            }
        }
        self.gathered[self.length..][..bytes.len()].copy_from_slice(bytes);
        self.length += bytes.len();
    }

    fn finish(&self) -> u64 {
        let mut hasher = self.hasher.clone();
        hasher.update(&self.gathered[..self.length]);
        hasher.digest()
    }
}

#[cfg(test)]
mod tests {
    use xxhash_rust::xxh3::xxh3_64;

    use super::*;

    #[test]
    fn pieces_hash_as_the_whole_does() {
        let whole: Vec<u8> = (0..10_000_u32).map(|at| (at * 31 % 251) as u8).collect();
        for piece in [1, 7, 1023, 1024, 1025, 5000] {
            let mut stream = StreamHash::default();
            whole.chunks(piece).for_each(|bytes| stream.write(bytes));
            assert_eq!(stream.finish(), xxh3_64(&whole), "in pieces of {piece}");
        }
    }
}
