//! Decides whether a cached read still holds.
//!
//! A read at R holds at S if R ≤ S and nothing that it depends on has a version from R up to S. So each [`Topic`] has a *stamp*
//! that none of its known versions is above, and a read holds while the stamps of its topics are below R. That is sound once the
//! reader is admitted to the partitions, so that nothing more is written below S, and their [`News`] are applied here. An intent
//! may yet commit at any timestamp below S, so it is stamped S: its readers go to the partition, and meet the lock there.

use super::{News, Topic};
use crate::{
    raft::{GroupId, GroupMap, Index},
    txn::Timestamp,
};

/// The latest known change of every topic.
#[derive(Debug)]
pub struct Invalidations {
    /// For each partition, the log index up to which its changes are in the stamps.
    positions: GroupMap<Index>,
    stamps: Vec<u64>,
    /// The stamp that applies to all topics.
    floor: Timestamp,
    /// The largest stamp.
    latest: Timestamp,
}

impl Invalidations {
    /// Topics share this many stamps, which must not be zero.
    #[must_use]
    pub fn new(stamps: usize) -> Self {
        Self {
            positions: GroupMap::default(),
            stamps: vec![0; stamps],
            floor: Timestamp::ZERO,
            latest: Timestamp::ZERO,
        }
    }

    /// The log index after which a partition has to report its changes.
    #[must_use]
    pub fn position(&self, partition: GroupId) -> Index {
        self.positions.get(&partition).copied().unwrap_or(Index::ZERO)
    }

    /// Applies the invalidations that a partition has reported to a reader.
    pub fn enter(&mut self, partition: GroupId, news: &News, reader: Timestamp) {
        if news.changed.is_none() && !mutant!(M338) {
            self.floor = self.floor.max(news.clock);
            self.latest = self.latest.max(news.clock);
        }
        let changed = news.changed.iter().flatten().map(|topic| (topic, news.clock));
        let locked = news.locked.iter().filter(|_| !mutant!(M339)).map(|topic| (topic, reader));
        for (topic, at) in changed.chain(locked) {
            let place = self.place(*topic);
            self.stamps[place] = at.0.max(self.stamps[place]);
            self.latest = self.latest.max(at);
        }
        let position = self.positions.get_or_insert_with(partition, || Index::ZERO);
        *position = Index(news.index).max(*position);
    }

    /// Whether a read at `read_at` that depends on these topics has the same result for the reader.
    #[must_use]
    pub fn holds(
        &self,
        read_at: Timestamp,
        reader: Timestamp,
        topics: impl IntoIterator<Item = Topic>,
    ) -> bool {
        let is_unchanged = || {
            self.latest < read_at
                || self.floor < read_at
                    && topics.into_iter().all(|topic| self.stamps[self.place(topic)] < read_at.0)
        };
        read_at == reader || read_at < reader && is_unchanged()
    }

    fn place(&self, topic: Topic) -> usize {
        topic.0 as usize % self.stamps.len()
    }
}
