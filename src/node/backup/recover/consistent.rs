//! A recovery that has all of a transaction or nothing, from replicas that are behind each by its own amount.
//!
//! Only applied states count: the end of a log may hold a decision that a later leader has replaced. The backup names the number
//! below which all of them are complete, and `restore` leaves out the rest.

use std::{fmt::Display, fs::File, io::BufReader, path::Path};

use super::{Plan, Survivor, Survivors};
use crate::{
    error::{ClusterError, ErrorCode},
    graph::{
        self,
        cut::{Cut, complete_below},
        snapshot::ImportError,
    },
    level::FeatureLevel,
    node::{
        backup::{MANIFEST, Manifest, Unfinished, file_name, inspect, renew_constraints},
        state::snapshots::write_snapshot,
    },
    placement::PartitionId,
    storage::graph_store::GraphStore as _,
    txn::Timestamp,
};

/// What the directories hold and the new cluster will not.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LeftOut {
    /// Versions of nodes and edges.
    pub(crate) versions: u64,
    /// Log entries that were not applied.
    pub(crate) entries: u64,
}

impl Plan {
    /// Like [`Plan::carry_out`], but the backup is one state of the cluster.
    ///
    /// # Errors
    /// Also where a partition is lost.
    pub(crate) fn carry_out_consistent(
        &self,
        backup: &Path,
        progress: impl Fn(),
    ) -> Result<LeftOut, ClusterError> {
        let survivors = self.survivors()?;
        let (mut sources, mut below) = (Vec::new(), Timestamp(u64::MAX));
        for planned in &self.partitions {
            let partition = PartitionId(planned.partition);
            let source = survivors.furthest_applied(partition)?;
            below = below.min(complete_below(&source.store, partition.group())?);
            sources.push((partition, planned.index, source));
        }
        let unfinished = Unfinished::begin(backup)?;
        let (mut saved, mut left_out) = (Vec::new(), LeftOut::default());
        for (partition, last, source) in sources {
            let (group, path) = (partition.group(), unfinished.path().join(file_name(partition)));
            let failed = |problem: &dyn Display| {
                ClusterError::new(ErrorCode::File, format!("{}: {problem}", path.display()))
            };
            write_snapshot(source.store.group_view(group), group, &path).map_err(|error| failed(&error))?;
            File::open(&path).and_then(|file| file.sync_all()).map_err(|error| failed(&error))?;
            let file = inspect(unfinished.path(), partition)?;
            left_out.entries += last.saturating_sub(file.index);
            if file.level >= FeatureLevel::TRANSACTIONS {
                left_out.versions +=
                    versions_from(below, partition, &path).map_err(|error| failed(&error))?;
            }
            saved.push(file);
            progress();
        }
        let mut registers = survivors.registers();
        if left_out.versions > 0 && registers.version() > 0 {
            // A constraint may be younger than the state, and not hold in it.
            renew_constraints(&mut registers, 0)?;
        }
        Manifest::new(self.cluster_id.clone(), self.replication_factor, saved)
            .with(Some(below.0), &registers)
            .write(unfinished.path())?;
        unfinished.finish(None, MANIFEST)?;
        Ok(left_out)
    }
}

impl Survivors {
    fn furthest_applied(&self, partition: PartitionId) -> Result<&Survivor, ClusterError> {
        let mut sound = Vec::new();
        for survivor in &self.0 {
            if survivor.sound(partition.group())?.is_some() {
                let applied = graph::applied(&survivor.store, partition.group())?;
                sound.push((applied.map(|applied| applied.position.index), survivor));
            }
        }
        sound.into_iter().max_by_key(|(applied, _)| *applied).map(|(_, survivor)| survivor).ok_or_else(|| {
            let what = format!(
                "partition {} is lost with its parts of transactions: plan with more directories, or leave out --consistent",
                partition.0
            );
            ClusterError::new(ErrorCode::Usage, what)
        })
    }
}

fn versions_from(number: Timestamp, partition: PartitionId, path: &Path) -> Result<u64, ImportError> {
    let (group, open) = (partition.group(), || File::open(path).map(BufReader::new));
    Cut::survey(group, &mut open()?, Some(number))?.versions_left_out(group, &mut open()?)
}
