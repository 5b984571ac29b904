//! A cache of live nodes.
//!
//! A new edge needs only the generation of its source, which must be live. Most nodes are in their first generation, and those
//! are cached in a few bytes each. A miss reads the store.

use std::{
    fmt,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use crate::Cid;

/// Entries of a bucket: one cache line.
const BUCKET: usize = 4;
/// The size of a cache that is not shared.
const UNSHARED_BYTES: usize = 64 << 10;

/// The memory that the live-node caches of all state machines share.
pub struct SharedLiveNodes {
    buckets: Mutex<Buckets>,
    machines: AtomicU64,
}

impl fmt::Debug for SharedLiveNodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedLiveNodes").field("machines", &self.machines).finish_non_exhaustive()
    }
}

/// Zero marks an empty slot.
#[derive(Clone, Default)]
#[repr(align(64))]
struct Bucket([u128; BUCKET]);

struct Buckets {
    all: Vec<Bucket>,
    known: usize,
    most: usize,
}

impl SharedLiveNodes {
    /// A cache that grows on demand up to this size.
    pub fn new(bytes: usize) -> Self {
        let most = (bytes / size_of::<Bucket>()).max(1);
        let buckets = Buckets { all: vec![Bucket::default()], known: 0, most };
        Self { buckets: Mutex::new(buckets), machines: AtomicU64::new(0) }
    }

    fn lock(&self) -> MutexGuard<'_, Buckets> {
        // A panic can only lose entries, so a poisoned cache is still correct.
        self.buckets.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Buckets {
    fn bucket(&mut self, node: u128) -> &mut [u128; BUCKET] {
        let at = ((node & u128::from(u64::MAX)) * self.all.len() as u128) >> 64;
        &mut self.all[at as usize].0
    }

    fn add(&mut self, node: u128) {
        if self.known > self.all.len() * BUCKET / 2 && self.all.len() < self.most {
            let more = (self.all.len() * 2).min(self.most);
            let before = std::mem::replace(&mut self.all, vec![Bucket::default(); more]);
            self.known = 0;
            before
                .iter()
                .flat_map(|bucket| bucket.0)
                .filter(|&node| node != 0)
                .for_each(|node| self.put(node));
        }
        self.put(node);
    }

    fn put(&mut self, node: u128) {
        let bucket = self.bucket(node);
        if bucket.contains(&node) {
            return;
        }
        if let Some(free) = bucket.iter_mut().find(|slot| **slot == 0) {
            *free = node;
            self.known += 1;
        } else {
            bucket[(node >> 64) as usize % BUCKET] = node;
        }
    }
}

/// One state machine's cache of live nodes. A clone starts empty, because its state may diverge.
pub(crate) struct LiveNodeCache {
    shared: Arc<SharedLiveNodes>,
    /// Separates this machine's entries from all others, including those of an earlier machine of the same group.
    machine: u64,
}

impl LiveNodeCache {
    pub(crate) fn new(shared: Arc<SharedLiveNodes>) -> Self {
        let machine = shared.machines.fetch_add(1, Relaxed);
        Self { shared, machine }
    }

    /// The cache key. Clients choose the CIDs that are looked up, so it must be a cryptographic hash of the whole CID: a false hit
    /// would accept an edge that a replica with a cold cache refuses.
    fn name(&self, node: Cid) -> u128 {
        let mut input = [0; 40];
        input[..32].copy_from_slice(node.digest());
        input[32..].copy_from_slice(&self.machine.to_le_bytes());
        u128::from_le_bytes(*blake3::hash(&input).as_bytes().first_chunk().expect("a hash has 32 bytes"))
    }

    /// Whether a node is known to be in its first generation.
    pub(crate) fn holds(&self, node: Cid) -> bool {
        let name = self.name(node);
        self.shared.lock().bucket(name).contains(&name)
    }

    /// Records that a node is live in its first generation.
    pub(crate) fn add(&self, node: Cid) {
        self.shared.lock().add(self.name(node));
    }

    /// Records that a node's first generation has ended.
    pub(crate) fn remove(&self, node: Cid) {
        let name = self.name(node);
        let mut buckets = self.shared.lock();
        if let Some(slot) = buckets.bucket(name).iter_mut().find(|slot| **slot == name) {
            *slot = 0;
            buckets.known -= 1;
        }
    }
}

impl Default for LiveNodeCache {
    fn default() -> Self {
        Self::new(Arc::new(SharedLiveNodes::new(UNSHARED_BYTES)))
    }
}

impl Clone for LiveNodeCache {
    fn clone(&self) -> Self {
        Self::new(Arc::clone(&self.shared))
    }
}

impl fmt::Debug for LiveNodeCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LiveNodeCache")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(number: u32) -> Cid {
        Cid::of(&number.to_le_bytes())
    }

    #[test]
    fn nodes_are_cached_until_their_first_generation_ends() {
        let live_nodes = LiveNodeCache::new(Arc::new(SharedLiveNodes::new(1 << 20)));
        (0..10_000).map(node).for_each(|node| live_nodes.add(node));
        let remembered = (0..10_000).map(node).filter(|&node| live_nodes.holds(node)).count();
        assert!(remembered > 9_000, "{remembered}");
        (0..10_000).step_by(2).map(node).for_each(|node| live_nodes.remove(node));
        assert!(!(0..10_000).step_by(2).map(node).any(|node| live_nodes.holds(node)));
        assert!((1..10_000).step_by(2).map(node).any(|node| live_nodes.holds(node)));
    }

    #[test]
    fn a_full_cache_evicts_nodes() {
        let shared = Arc::new(SharedLiveNodes::new(64 << 10));
        let live_nodes = LiveNodeCache::new(Arc::clone(&shared));
        (0..100_000).map(node).for_each(|node| live_nodes.add(node));
        assert!(live_nodes.holds(node(99_999)));
        assert_eq!(shared.lock().all.len(), 1024);
    }

    #[test]
    fn state_machines_do_not_share_nodes() {
        let first = LiveNodeCache::default();
        first.add(node(1));
        let (second, clone) = (LiveNodeCache::new(Arc::clone(&first.shared)), first.clone());
        assert!(first.holds(node(1)) && !second.holds(node(1)) && !clone.holds(node(1)));
    }

    #[test]
    fn a_cid_that_differs_in_one_bit_is_not_found() {
        let first = LiveNodeCache::default();
        let second = first.clone();
        first.add(node(1));
        for bit in 0..256 {
            let mut digest = *node(1).digest();
            digest[bit / 8] ^= 1 << (bit % 8);
            let other = Cid::from_digest(digest);
            assert!(!first.holds(other) && !second.holds(other), "bit {bit}");
        }
    }
}
