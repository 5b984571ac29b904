//! A transactionally consistent recovery, from replicas that lag by different amounts.
//!
//! Only committed entries count: the end of a log may hold a decision that a later leader has replaced. The backup records the timestamp
//! below which all partitions are complete, and `restore` leaves out the rest.

use std::{fs::File, io::BufReader, path::Path};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::Index;
use kotoba_graph::{cut::Cut, read::closed::complete_below, snapshot::ImportError};
use kotoba_isolation::constraints::schema_history::renew_constraints;
use kotoba_placement::PartitionId;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::Timestamp;

use super::{Plan, PlannedPartition, ScratchStore, Source, Survivor, Survivors, save};
use crate::backup::{MANIFEST, Manifest, Unfinished, file_name};

/// What the directories hold and the new cluster will not.
#[derive(Clone, Copy, Debug, Default)]
pub struct LeftOut {
    /// Versions of nodes and edges.
    pub versions: u64,
    /// Log entries that are not known to be committed.
    pub entries: u64,
}

impl Plan {
    /// Like [`Plan::carry_out`], but the backup is a consistent snapshot of the cluster.
    ///
    /// # Errors
    /// Also if a partition is lost.
    pub fn carry_out_consistent(&self, backup: &Path, progress: impl Fn()) -> Result<LeftOut, ClusterError> {
        let survivors = self.survivors()?;
        let source =
            |planned: &PlannedPartition| survivors.furthest_committed(PartitionId(planned.partition));
        let sources = self.partitions.iter().map(source).collect::<Result<Vec<_>, _>>()?;
        let unfinished = Unfinished::begin(backup)?;
        let scratch = ScratchStore::open(unfinished.path())?;
        let (mut saved, mut below) = (Vec::new(), Timestamp(u64::MAX));
        for (planned, (survivor, committed)) in self.partitions.iter().zip(sources) {
            let partition = PartitionId(planned.partition);
            let source = Source::Log(survivor, committed);
            let (file, store) =
                save(survivors.layout(), partition, source, &scratch.store, unfinished.path())?;
            below = below.min(complete_below(store, survivors.group(partition))?);
            saved.push(file);
            progress();
        }
        scratch.remove()?;
        let mut left_out = LeftOut::default();
        for (planned, file) in self.partitions.iter().zip(&saved) {
            left_out.entries += planned.index.saturating_sub(file.index);
            if file.level >= FeatureLevel::TRANSACTIONS {
                let partition = PartitionId(planned.partition);
                let path = unfinished.path().join(file_name(partition));
                let failed =
                    |error| ClusterError::new(ErrorCode::File, format!("{}: {error}", path.display()));
                left_out.versions += versions_from(below, partition, &path).map_err(failed)?;
            }
        }
        let mut registers = survivors.registers()?;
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
    fn furthest_committed(&self, partition: PartitionId) -> Result<(&Survivor, Index), ClusterError> {
        let mut sound = Vec::new();
        for survivor in &self.0 {
            sound.extend(survivor.committed(self.group(partition))?.map(|committed| (survivor, committed)));
        }
        sound.into_iter().max_by_key(|(_, committed)| *committed).ok_or_else(|| {
            let what = format!(
                "partition {} is lost with its parts of transactions: plan with more directories, or leave out --consistent",
                partition.0
            );
            ClusterError::new(ErrorCode::Usage, what)
        })
    }
}

fn versions_from(timestamp: Timestamp, partition: PartitionId, path: &Path) -> Result<u64, ImportError> {
    let (group, open) = (partition.group(), || File::open(path).map(BufReader::new));
    Cut::survey(group, &mut open()?, Some(timestamp))?.versions_left_out(group, &mut open()?)
}
