//! Random numbers for the simulated network, disks and threads. Each has its own stream, so a new draw in one leaves the others,
//! and madsim's order of tasks, as they were.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use madsim::rand::{Error, RngCore};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// One process runs one seed.
static SEED: AtomicU64 = AtomicU64::new(0);

/// Clones share their position.
#[derive(Clone, Debug)]
pub(super) struct Stream {
    key: u64,
    position: Arc<AtomicU64>,
}

impl Stream {
    /// Must be called before the first stream is made.
    pub(super) fn seed_all(seed: u64) {
        SEED.store(seed, Relaxed);
    }

    pub(super) fn named(name: &str) -> Self {
        Self { key: xxh3_64_with_seed(name.as_bytes(), SEED.load(Relaxed)), position: Arc::default() }
    }
}

impl RngCore for Stream {
    fn next_u32(&mut self) -> u32 {
        self.next_u64() as u32
    }

    fn next_u64(&mut self) -> u64 {
        xxh3_64_with_seed(&self.position.fetch_add(1, Relaxed).to_le_bytes(), self.key)
    }

    fn fill_bytes(&mut self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(size_of::<u64>()) {
            chunk.copy_from_slice(&self.next_u64().to_le_bytes()[..chunk.len()]);
        }
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Error> {
        self.fill_bytes(bytes);
        Ok(())
    }
}
