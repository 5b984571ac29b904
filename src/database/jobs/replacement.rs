//! Drives `CREATE OR REPLACE DATABASE`. The directory has the rules and the order of the steps.

use std::{
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    time::Duration,
};

use kotoba_error::ClusterError;
use kotoba_graph::mvcc::{HistoryQuery, ReadOp};
use kotoba_isolation::{constraints::schema_history::SchemaHistory, reader::PartitionRead};
use kotoba_placement::{
    MetaState, Register,
    database::{
        CopySource, DatabaseCommand, DatabaseId, DatabaseOptions, DatabaseRefusal, Directory, PartitionCount,
        Replacement,
    },
};
use kotoba_txn::Timestamp;

use crate::{Jobs, Layout, Origin};

/// How long a target may refuse writes while its guard is checked.
const FREEZE_MAX: Duration = Duration::from_secs(4);
/// How often that is tried, and for how long the target serves between two attempts.
const FREEZE_ATTEMPTS: u32 = 5;
const FREEZE_INTERVAL: Duration = Duration::from_secs(5);
/// A seal with this timestamp stops the writes, and serves every snapshot.
const ALL_SNAPSHOTS: Timestamp = Timestamp(u64::MAX - 1);
/// The changes that one request of the check for later writes reads.
const CHANGES_PER_PAGE: u32 = 64;

/// A database that is to replace another.
pub struct Successor<'a> {
    pub partitions: PartitionCount,
    pub origin: Option<Origin>,
    /// Makes its options from the target's.
    pub options: &'a (dyn Fn(DatabaseOptions) -> DatabaseOptions + Sync),
    /// A branch replaces its ancestor even if that was written afterwards.
    pub discards_later_writes: bool,
}

#[derive(Debug)]
pub enum StageRefusal {
    Directory(DatabaseRefusal),
    /// Why the branch may lack something of the target.
    LaterWrites(String),
}

impl Jobs<'_> {
    /// Creates the successor of an open database.
    pub async fn stage(
        self,
        target: DatabaseId,
        Successor { partitions, origin, options, discards_later_writes }: Successor<'_>,
    ) -> Result<Result<DatabaseId, StageRefusal>, ClusterError> {
        let (node, directory) = (self.node, self.node.directory());
        let guard = match origin {
            Some((CopySource::Branch { layout, below, .. }, _)) if !discards_later_writes => {
                let source = directory.owner(layout);
                if source == target {
                    Some(below)
                } else {
                    directory.divergence(source, target).map(|fork| fork.min(below))
                }
            }
            _ => None,
        };
        // This early check only saves the copy. The authoritative one runs once writes have stopped.
        let source = origin.and_then(|(source, _)| node.layout(source.layout()?));
        if let (Some(since), Some(home), Some(source)) = (guard, node.layout(target.home()), source)
            && let Some(why) = self.later_writes(&*home.serving().await, Timestamp(since), &*source).await?
        {
            return Ok(Err(StageRefusal::LaterWrites(why)));
        }
        let id = AtomicU32::default();
        let stage = |meta: &MetaState, now: &Directory| {
            id.store(now.next_id().0, Relaxed);
            let options = options(now.get(target).map(|it| it.options).unwrap_or_default());
            let (layout, is_automatic) =
                (self.place(meta, partitions.count, origin), partitions.is_automatic);
            DatabaseCommand::Stage { target, layout, options, guard, is_automatic }
        };
        Ok(node.change(&stage).await?.map(|()| DatabaseId(id.load(Relaxed))).map_err(StageRefusal::Directory))
    }

    /// Drops the target of a complete successor, or abandons the successor.
    pub(crate) async fn replace(
        self,
        successor: DatabaseId,
        replacement: Replacement,
    ) -> Result<(), ClusterError> {
        let mut why =
            "checking it for later writes has failed repeatedly: try again when all nodes are up".to_owned();
        for _ in 0..FREEZE_ATTEMPTS {
            let outcome = self.attempt_replacement(successor, replacement).await;
            if self
                .node
                .directory()
                .get(successor)
                .is_none_or(|it| it.lineage.replacement != Some(replacement))
            {
                return outcome.map(drop);
            }
            self.end_pause(replacement.target).await?;
            self.finish(replacement.target).await?;
            match outcome {
                Ok(Some(refusal)) => {
                    why = refusal;
                    break;
                }
                Ok(None) => return Ok(()),
                Err(error) => {
                    tracing::warn!("the replacement by database {successor} is postponed: {}", error.what());
                }
            }
            self.node.sleep(FREEZE_INTERVAL).await;
        }
        self.propose(DatabaseCommand::Abandon(successor, why)).await.map(drop)
    }

    /// Returns why the guard refuses it, if it does. The target may be left frozen.
    async fn attempt_replacement(
        self,
        successor: DatabaseId,
        Replacement { target, guard, .. }: Replacement,
    ) -> Result<Option<String>, ClusterError> {
        let Some((layout, mut epoch)) = self.node.directory().get(target).map(|it| (it.layout, it.epoch))
        else {
            return Ok(None);
        };
        if let Some(since) = guard {
            if !self.propose(DatabaseCommand::Freeze(successor, epoch)).await? {
                return Err(ClusterError::Unavailable("the database is starting or switching".into()));
            }
            epoch = epoch.next(true);
            let checking = async {
                let (layout, copy) = (self.layout(layout)?, self.layout(successor.home())?);
                layout.seal(epoch, ALL_SNAPSHOTS).await?;
                if mutant!(ReplacementSkipsWriteCheck) {
                    return Ok(None);
                }
                self.later_writes(&*layout, Timestamp(since), &*copy).await
            };
            let late =
                || ClusterError::Unavailable("checking the database for later writes took too long".into());
            if let Some(refusal) = self.timeout(FREEZE_MAX, checking).await.ok_or_else(late)?? {
                return Ok(Some(refusal));
            }
        }
        let kept_until = self.kept_until();
        self.propose(DatabaseCommand::Supersede { successor, epoch, kept_until }).await.map(|_| None)
    }

    /// Why a branch that was taken at a timestamp may lack something of its ancestor. An erasure that has reached it does not count.
    async fn later_writes(
        self,
        ancestor: &(dyn Layout + 'static),
        since: Timestamp,
        branch: &dyn Layout,
    ) -> Result<Option<String>, ClusterError> {
        let refusal = |why: &str| {
            Ok(Some(format!("{why}; next: add OPTIONS {{discardLaterWrites: true}} to replace it anyway")))
        };
        let mut reader = ancestor.fresh_reader().await?;
        if since == Timestamp::ZERO || since < ancestor.retention()?.horizon() {
            return refusal("its history does not show whether it was written after the branch was taken");
        }
        if SchemaHistory::decode(ancestor.registers().get(Register::SchemaHistory))?.has_change_from(since) {
            return refusal("its indexes or constraints have changed after the branch was taken");
        }
        let changes =
            |of_edges| reader.everywhere(ReadOp::History(HistoryQuery::Changes { since, of_edges }));
        let mut requests = [false, true].map(changes).concat();
        requests
            .iter_mut()
            .for_each(|request: &mut PartitionRead| request.limit = bound!(CHANGES_PER_PAGE, 2));
        while !requests.is_empty() {
            let (mut erased, mut has_writes) = (Vec::new(), false);
            for mut entity in reader.next_pages(&mut requests).await? {
                has_writes |= !(entity.take_change()?.is_truncated && entity.deleted);
                erased.push(entity.identity);
            }
            if has_writes || !erased.is_empty() && self.holds_any(branch, &erased).await? {
                return refusal(&format!(
                    "it has writes that the branch lacks, which CALL db.changes({since}) lists"
                ));
            }
        }
        Ok(None)
    }
}
