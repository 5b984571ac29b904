//! Rewriting a backup for another number of partitions.
//!
//! - **Versions** keep their CIDs and log indexes. One without a timestamp of its own gets that of its old partition's clock: clock
//!   rows and versions are sorted together by log index.
//! - **Positions and clocks** of the new partitions begin above all old ones, so every new write follows all history.
//! - **Sessions** go wherever a repeated request can arrive. A key's partition is its hash modulo the count, so old partition p
//!   shares keys with new partition q only if p ≡ q modulo the counts' greatest common divisor. Sessions are merged within each such
//!   *residue class*, and copied to its new partitions.

use std::{collections::BTreeMap, path::Path};

use kotoba_base::{level::FeatureLevel, limits::CLIENTS_MAX};
use kotoba_consensus::raft::{Index, Position, Term};
use kotoba_graph::bulk::{HistoryDigest, Item, MergedSession, Role, SessionRecord};
use kotoba_placement::PartitionId;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_store::{
    graph_store::ReadView,
    sort::{Sorted, Sorter},
};
use kotoba_txn::Timestamp;

use super::{
    Backup, Manifest, SORT_LIMITS,
    items::ItemReader,
    unsortable,
    writer::{BackupWriter, Shape},
};

/// What a restore is to change.
#[derive(Clone, Copy, Debug)]
pub struct Repartitioning {
    pub partitions: u32,
    /// Without them, a request that is repeated in the new cluster executes again.
    pub keeps_sessions: bool,
}

/// A rewritten backup, and the history that a restore of it must have.
#[derive(Debug)]
pub(super) struct Rewritten {
    pub(super) manifest: Manifest,
    pub(super) history: HistoryDigest,
    shape: Shape,
}

impl Rewritten {
    /// Writes the partitions into `dir`.
    pub(super) fn write(
        backup: &Backup<'_>,
        wanted: Repartitioning,
        dir: &Path,
    ) -> Result<Self, ClusterError> {
        let last = |of: fn(&Position) -> u64| backup.positions.iter().map(of).fold(1, u64::max);
        let (index, term) = (last(|position| position.index.0), last(|position| position.term.0));
        let shape = Shape {
            partitions: wanted.partitions,
            position: Position::new(Index(index).next(), Term(term)),
            // Explicit timestamps came with transactions.
            level: backup.level.partition_format().max(FeatureLevel::TRANSACTIONS),
        };
        let mut rewrite = Rewrite {
            backup,
            dir,
            shape,
            writer: BackupWriter::new(dir, shape),
            history: HistoryDigest::default(),
            constraints: None,
            users: BTreeMap::new(),
            items: ItemReader::new(backup, dir),
        };
        let classes = greatest_common_divisor(backup.partition_count(), wanted.partitions);
        for class in 0..classes {
            let mut sessions = Sorter::new(dir, SORT_LIMITS);
            for partition in residue_class(class, classes, backup.partition_count()) {
                rewrite.move_partition(partition, wanted.keeps_sessions.then_some(&mut sessions))?;
                (backup.progress)();
            }
            let successors = Vec::from_iter(residue_class(class, classes, wanted.partitions));
            rewrite.copy_sessions(sessions.finish().map_err(unsortable)?, &successors)?;
        }
        rewrite.finish()
    }

    /// Reads the restored store back, and compares its history with the old backup's.
    pub(super) fn verify(&self, store: &impl ReadView, progress: &dyn Fn()) -> Result<(), ClusterError> {
        let mut found = HistoryDigest::default();
        for group in self.shape.groups() {
            found.add_stored(store, group, |node| self.shape.group_of(node))?;
            progress();
        }
        if found == self.history {
            return Ok(());
        }
        let [old, new] =
            [self.history, found].map(|it| format!("{} versions, digest {:032x}", it.versions, it.sum));
        let what = format!("the history of the new partitions ({new}) is not that of the backup ({old})");
        Err(ClusterError::new(ErrorCode::Internal, what))
    }
}

fn greatest_common_divisor(left: u32, right: u32) -> u32 {
    if right == 0 { left } else { greatest_common_divisor(right, left % right) }
}

fn residue_class(class: u32, classes: u32, partitions: u32) -> impl Iterator<Item = PartitionId> {
    (class..partitions).step_by(classes as usize).map(PartitionId)
}

/// At the same log index, a clock change sorts before a version.
const CLOCK_FIRST: [u8; 1] = [0];
const VERSION_SECOND: [u8; 1] = [1];
/// The length of the sort prefix before an item's key: the log index and one of those bytes.
const ORDER_BYTES: usize = 9;

struct Rewrite<'r> {
    backup: &'r Backup<'r>,
    dir: &'r Path,
    shape: Shape,
    writer: BackupWriter,
    history: HistoryDigest,
    /// The version and row of the latest constraints in any partition.
    constraints: Option<(u64, Vec<u8>)>,
    /// The names of the users who have written, by their keys in group 0.
    users: BTreeMap<Vec<u8>, Vec<u8>>,
    items: ItemReader<'r>,
}

impl Rewrite<'_> {
    fn move_partition(
        &mut self,
        partition: PartitionId,
        mut sessions: Option<&mut Sorter>,
    ) -> Result<(), ClusterError> {
        let gap = self.shape.position.index.0 - self.backup.positions[partition.0 as usize].index.0;
        let (mut log, mut constraints, mut has_intents) =
            (Sorter::new(self.dir, SORT_LIMITS), self.constraints.take(), false);
        let mut users = std::mem::take(&mut self.users);
        self.items.read(partition, &mut |key, value| {
            let pushed = match (Role::of(key, value)?, &mut sessions) {
                (Role::Version(index), _) => {
                    log.push(&[&index.0.to_be_bytes(), &VERSION_SECOND, key], &[value])
                }
                (Role::Clock(index, _), _) => {
                    log.push(&[&index.0.to_be_bytes(), &CLOCK_FIRST, key], &[value])
                }
                (Role::Session, Some(sessions)) => {
                    let record = SessionRecord::of((key, value), gap)?;
                    sessions.push(&[&record.key], &[&record.value])
                }
                (Role::Constraints(version), _) => {
                    constraints = constraints.take().max(Some((version, value.to_vec())));
                    Ok(())
                }
                (Role::User, _) => Ok(_ = users.insert([&[0; 4], &key[4..]].concat(), value.to_vec())),
                (Role::NextId(serial), _) => {
                    self.writer.raise_next_id(serial);
                    Ok(())
                }
                (Role::Intent, _) => {
                    has_intents = true;
                    Ok(())
                }
                (Role::Session, None) | (Role::Local, _) => Ok(()),
            };
            pushed.map_err(unsortable)
        })?;
        (self.constraints, self.users) = (constraints, users);
        if has_intents {
            let what = format!(
                "partition {} of the backup has unresolved transactions: restore it without --partitions, start the node, and repartition a backup of that",
                partition.0
            );
            return Err(ClusterError::new(ErrorCode::Configuration, what));
        }
        self.move_versions(log.finish().map_err(unsortable)?)
    }

    /// Replays a partition's clock and versions in the order of its log.
    fn move_versions(&mut self, mut log: Sorted) -> Result<(), ClusterError> {
        let mut clock = Timestamp::ZERO;
        while let Some((key, value)) = log.peek() {
            let key = &key[ORDER_BYTES..];
            if let Role::Clock(_, raised) = Role::of(key, value)? {
                clock = raised;
            } else {
                let version = Item::moved((key, value), clock, |node| self.shape.group_of(node))?;
                self.history.add(&version);
                self.writer.add(&version)?;
            }
            log.advance().map_err(unsortable)?;
        }
        Ok(())
    }

    fn copy_sessions(&mut self, mut records: Sorted, successors: &[PartitionId]) -> Result<(), ClusterError> {
        let mut clients = 0;
        while let Some(first) = records.peek() {
            let mut session = MergedSession::new(first)?;
            records.advance().map_err(unsortable)?;
            while records.peek().map_or(Ok(false), |record| session.merge(record))? {
                records.advance().map_err(unsortable)?;
            }
            clients += 1;
            if clients >= CLIENTS_MAX {
                let what = format!(
                    "a new partition would remember {CLIENTS_MAX} clients and refuse new ones: stop the old clients, and add --drop-sessions"
                );
                return Err(ClusterError::new(ErrorCode::Configuration, what));
            }
            let mut items = successors.iter().flat_map(|partition| session.items(partition.group()));
            items.try_for_each(|item| self.writer.add(&item))?;
        }
        successors
            .iter()
            .try_for_each(|partition| self.writer.add(&Item::session_count(partition.group(), clients)))
    }

    fn finish(self) -> Result<Rewritten, ClusterError> {
        let Self { backup, shape, mut writer, history, constraints, users, .. } = self;
        let latest =
            backup.cuts.iter().map(|cut| cut.clock.0).chain(backup.manifest.number).fold(0, u64::max);
        for group in shape.groups() {
            writer.add(&Item::clock(group, shape.position.index, Timestamp(latest.saturating_add(1))))?;
            Item::horizon(group, backup.cuts.iter()).iter().try_for_each(|horizon| writer.add(horizon))?;
            users.iter().try_for_each(|(key, name)| writer.add(&Item::user(group, key, name)))?;
            if let Some((_, row)) = &constraints {
                writer.add(&Item::constraints(group, row))?;
            }
        }
        let partitions = writer.finish(backup.progress)?.partitions;
        let Manifest { cluster_id, replication_factor, .. } = backup.manifest;
        // The manifest needs no timestamp, because the cut is already applied.
        let manifest =
            Manifest::new(cluster_id.clone(), *replication_factor, partitions).with(None, &backup.registers);
        Ok(Rewritten { manifest, history, shape })
    }
}
