//! Automatic repartitioning: splits a large or busy database when more nodes can share it, or when its partitions are too large to move.
//!
//! The leader of a database's first partition decides, because it has a sample of the database: keys are hashed, so all partitions are
//! alike. The directory refuses the split if the count was stated meanwhile, or another copy has begun.

use std::{collections::BTreeMap, time::Duration};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::PeerId;
use kotoba_error::ClusterError;
use kotoba_placement::{
    MetaState, PartitionId,
    database::{CopySource, DatabaseCommand, Directory, LayoutId, oversize_count, split_count},
};

use crate::{Jobs, Layout, Node, SteadyNodes};

/// The additional wait after a cancelled copy, or when the disks have no room, in measuring windows.
const BACKOFF_WINDOWS: u32 = 60;
/// The free space that a node needs, as a multiple of its share of the copy. The rest is for compactions.
const ROOM_FACTOR: u64 = 2;
const SAMPLED: PartitionId = PartitionId(0);

/// When a database is split.
#[derive(Clone, Copy, Debug)]
pub struct SplitPolicy {
    /// How long the members must be unchanged and healthy. The write rate is the average over that time.
    pub window: Duration,
    pub bytes: u64,
    pub writes_per_second: u64,
}

/// A measuring window of one layout.
#[derive(Clone, Copy, Debug)]
struct Window {
    began: Duration,
    /// The sampled partition's applied index at that time.
    index: u64,
    length: Duration,
}

/// Watches the databases whose first partition a node leads.
#[derive(Debug, Default)]
pub struct Splitter {
    /// The data nodes during the present windows.
    peers: Vec<PeerId>,
    windows: BTreeMap<LayoutId, Window>,
}

impl Splitter {
    /// Begins the splits that are due. Call it every few seconds.
    pub async fn tick(&mut self, node: &dyn Node) {
        let (settings, directory) = (node.settings(), node.directory());
        let mut before = std::mem::take(&mut self.windows);
        let policy = settings.split.filter(|_| settings.level >= FeatureLevel::AUTOMATIC_PARTITIONS);
        let Some((policy, nodes)) = policy.zip(node.steady_nodes()) else { return };
        if std::mem::replace(&mut self.peers, nodes.peers.clone()) != nodes.peers {
            before.clear();
        }
        let candidates =
            directory.all().filter(|(_, it)| it.is_automatic && it.is_open() && it.copy.is_none());
        for (id, database) in candidates {
            let Some(layout) = node.layout(database.layout).filter(|layout| layout.leads(SAMPLED)) else {
                continue;
            };
            let Some(index) = layout.applied_index(SAMPLED) else { continue };
            let begin = |windows: u32| Window {
                began: node.elapsed(),
                index,
                length: policy.window.saturating_mul(windows),
            };
            let first = || begin(if database.failure.is_some() { BACKOFF_WINDOWS } else { 1 });
            let mut window = before.remove(&database.layout).unwrap_or_else(first);
            let elapsed = Jobs::on(node).since(window.began);
            if elapsed >= window.length {
                let sample = Sample {
                    partitions: layout.partition_count(),
                    bytes: layout.stored_bytes(SAMPLED),
                    writes: index.saturating_sub(window.index),
                    elapsed,
                };
                let name = directory.name(id);
                window = begin(1);
                match sample.wanted_count(policy, &nodes) {
                    None => {}
                    Some(count) if !sample.has_room(&nodes, count) => {
                        tracing::warn!(
                            "database {name} is not repartitioned, because a disk has no room for its share"
                        );
                        window = begin(BACKOFF_WINDOWS);
                    }
                    Some(count) => match Jobs::on(node).split(&*layout, count).await {
                        Ok(true) => tracing::info!(
                            "database {name} is being repartitioned automatically, into {count} partitions"
                        ),
                        Ok(false) => {}
                        Err(error) => {
                            tracing::warn!("repartitioning database {name} is postponed: {}", error.what());
                        }
                    },
                }
            }
            self.windows.insert(database.layout, window);
        }
    }
}

/// The size of one of a database's partitions, and its log entries during a window.
struct Sample {
    partitions: u32,
    bytes: u64,
    writes: u64,
    elapsed: Duration,
}

impl Sample {
    fn database_bytes(&self) -> u64 {
        self.bytes.saturating_mul(self.partitions.into())
    }

    fn wanted_count(&self, policy: SplitPolicy, nodes: &SteadyNodes) -> Option<u32> {
        let is_large = self.database_bytes() > policy.bytes;
        let is_busy = u128::from(self.writes) * u128::from(self.partitions) * 1000
            > u128::from(policy.writes_per_second) * self.elapsed.as_millis();
        let disks = nodes.peers.iter().filter_map(|peer| nodes.capacities.0.get(peer));
        let smallest_disk = disks.map(|disk| disk.stored_bytes.saturating_add(disk.spare_bytes)).min()?;
        let shared = split_count(self.partitions, nodes.peers.len() as u32, nodes.replication_factor)
            .filter(|_| is_large || is_busy);
        shared.max(oversize_count(self.partitions, self.bytes, smallest_disk).filter(|_| is_large))
    }

    /// Whether every node has room for its share of a new layout, beside the old one.
    fn has_room(&self, nodes: &SteadyNodes, count: u32) -> bool {
        let (count, all) = (u64::from(count), nodes.peers.len() as u64);
        let replicas = (count * all.min(nodes.replication_factor.into())).div_ceil(all);
        let needed = (self.database_bytes() / count).saturating_mul(replicas * ROOM_FACTOR);
        nodes.peers.iter().all(|peer| {
            nodes.capacities.0.get(peer).is_some_and(|disk| !disk.is_full && disk.spare_bytes > needed)
        })
    }
}

impl Jobs<'_> {
    /// Returns whether the directory has accepted the split.
    async fn split(self, current: &dyn Layout, partitions: u32) -> Result<bool, ClusterError> {
        let origin = (CopySource::Own(current.id()), current.last_index().await?);
        let split = |meta: &MetaState, _: &Directory| {
            DatabaseCommand::Split(current.database(), self.node.place(meta, partitions, Some(origin)))
        };
        Ok(self.node.change(&split).await?.is_ok())
    }
}

#[cfg(test)]
mod tests {
    use kotoba_placement::capacity::{Capacities, Capacity};

    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_split_needs_a_reason_and_room() {
        let policy =
            SplitPolicy { window: Duration::from_secs(30), bytes: 256 * MIB, writes_per_second: 5000 };
        // The nodes, their free MiB, the database's MiB and its writes a second, and the new count with whether it fits.
        for (nodes, free, mib, rate, expected) in [
            (3, 100_000, 1000, 9000, None),
            (9, 100_000, 200, 4000, None),
            (9, 100_000, 300, 0, Some((27, true))),
            (9, 100_000, 0, 6000, Some((27, true))),
            (9, 190, 300, 0, Some((27, false))),
            (3, 100_000, 11_000, 0, Some((12, true))),
            (1, 1000, 200, 0, None),
            (1, 1000, 300, 0, Some((12, true))),
        ] {
            let (peers, disk) = (
                Vec::from_iter((1..=nodes).map(PeerId)),
                Capacity { spare_bytes: free * MIB, ..Capacity::default() },
            );
            let capacities = Capacities(peers.iter().map(|peer| (*peer, disk)).collect());
            let nodes = SteadyNodes { peers, replication_factor: 3, capacities };
            let sample =
                Sample { partitions: 1, bytes: mib * MIB, writes: 30 * rate, elapsed: policy.window };
            let decided =
                sample.wanted_count(policy, &nodes).map(|count| (count, sample.has_room(&nodes, count)));
            assert_eq!(decided, expected, "{} nodes, {mib} MiB", nodes.peers.len());
        }
    }
}
