//! The partition count that spreads a database evenly over the nodes, in parts that can be moved, for automatic
//! repartitioning. From feature level 11.

use kotoba_base::limits::DATABASE_PARTITIONS_MAX;

/// A split makes this many partitions for each node, so that the cluster can grow by four fifths before the next one is needed.
const PARTITIONS_PER_NODE: u32 = 3;
/// The fullest node may hold this percentage of an even share.
const SHARE_PERCENT_MAX: u64 = 120;
/// A partition is copied whole to a new replica, which needs several times its size. So it stays below this size, and this part of a disk.
const PARTITION_BYTES_MAX: u64 = 16 << 30;
const PARTITIONS_PER_DISK: u64 = 10;
/// The split of an oversized partition makes this many.
const OVERSIZE_FACTOR: u32 = 12;

/// The partition count of a new database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionCount {
    pub count: u32,
    /// The cluster may raise the count later.
    pub is_automatic: bool,
}

impl PartitionCount {
    pub const AUTOMATIC: Self = Self { count: 1, is_automatic: true };

    pub const fn stated(count: u32) -> Self {
        Self { count, is_automatic: false }
    }
}

/// The count that lets more of the nodes share a database. `None`: its present partitions are enough.
pub fn split_count(partitions: u32, nodes: u32, replication_factor: u32) -> Option<u32> {
    let (replicas, all) = (u64::from(partitions) * u64::from(replication_factor), u64::from(nodes));
    let is_even = || replicas.div_ceil(all) * all * 100 <= replicas * SHARE_PERCENT_MAX;
    let count = nodes.saturating_mul(bound!(PARTITIONS_PER_NODE)).min(DATABASE_PARTITIONS_MAX);
    // With fewer partitions than nodes, some node leads none.
    (nodes > replication_factor && count > partitions && (partitions < nodes || !is_even())).then_some(count)
}

/// The count that keeps a database's partitions small enough to be moved and repaired. `None`: they are.
pub fn oversize_count(partitions: u32, partition_bytes: u64, smallest_disk: u64) -> Option<u32> {
    let count = partitions.saturating_mul(OVERSIZE_FACTOR).min(DATABASE_PARTITIONS_MAX);
    (partition_bytes > PARTITION_BYTES_MAX.min(smallest_disk / PARTITIONS_PER_DISK) && count > partitions)
        .then_some(count)
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn a_growing_cluster_splits_seldom() {
        let (mut partitions, mut splits) = (1, Vec::new());
        for nodes in 0..=300 {
            if let Some(count) = split_count(partitions, nodes, 3) {
                partitions = count;
                splits.push((nodes, count));
            }
        }
        assert_eq!(splits, [(4, 12), (11, 33), (24, 72), (52, 156), (113, 256)]);
    }

    #[test]
    fn a_partition_is_split_long_before_an_empty_disk_could_not_take_it() {
        let counts = [(1, 9, 100), (1, 11, 100), (12, 17, 4000), (144, 17, 4000), (256, 17, 4000)]
            .map(|(partitions, gib, disk)| oversize_count(partitions, gib << 30, disk << 30));
        assert_eq!(counts, [None, Some(12), Some(144), Some(256), None]);
    }
}
