//! Checks that a restart finds every acknowledged write, or reports damage.
//!
//! The writes acknowledged before a crash are compared with the recovered log. Each group must be as the last acknowledged batch left it,
//! or as the batch in flight would have.

use std::collections::BTreeMap;

use kotoba_base::InsertAll as _;
use kotoba_db_cluster::{
    raft::{BootEpoch, GroupId, HardState, Index, Position, SnapshotMeta, Term},
    storage::wal::{Disk, EntryIndex, GroupWrite, Place, RecoveredGroup, Recovery, WalWriter},
};

use super::{Check, Verdict, Violation};

/// One group's durable state.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Durable {
    hard_state: HardState,
    start: SnapshotMeta,
    entries: EntryIndex,
}

impl Default for Durable {
    fn default() -> Self {
        let entries = EntryIndex::new(Position::ZERO);
        Self { hard_state: HardState::default(), start: SnapshotMeta::default(), entries }
    }
}

impl Durable {
    fn begin_at(&mut self, meta: &SnapshotMeta) {
        if meta.position.index >= self.start.position.index {
            self.start = meta.clone();
            self.entries.purge(meta.position);
        }
    }

    fn carry_out(&mut self, write: &GroupWrite) {
        self.hard_state = write.hard_state.unwrap_or(self.hard_state);
        if let Some(meta) = &write.install {
            self.begin_at(meta);
        }
        if let Some(from) = write.truncate_from {
            self.entries.truncate(from);
        }
        let place = Place { segment: None, offset: 0, length: 0 };
        for entry in &write.entries {
            // A repaired entry keeps its position.
            if entry.index > self.entries.last().index {
                self.entries.push(entry.term, place);
            } else {
                self.entries.locate(entry.position(), place);
            }
        }
        if let Some(meta) = &write.purge {
            self.begin_at(meta);
        }
    }
}

/// What a log holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Kept {
    groups: BTreeMap<GroupId, Durable>,
}

impl Kept {
    /// What a writer has acknowledged of these groups.
    pub fn of<D: Disk>(writer: &WalWriter<D>, groups: impl IntoIterator<Item = GroupId>) -> Self {
        let durable = groups.into_iter().filter_map(|group| {
            let (hard_state, start, index) = writer.durable(group)?;
            Some((group, Durable { hard_state, start: start.clone(), entries: index.clone() }))
        });
        Self { groups: durable.insert_all() }
    }

    /// Adopts the recovered state. Damaged groups keep their previous state.
    pub fn read_back(&mut self, recovery: &Recovery) {
        self.groups.retain(|group, _| recovery.groups.contains_key(group));
        for (&group, found) in recovery.groups.iter().filter(|(_, found)| found.damage.is_none()) {
            let (start, entries) = (found.start.clone(), found.index.clone());
            self.groups.insert(group, Durable { hard_state: found.hard_state, start, entries });
        }
    }

    /// The groups that are held.
    #[cfg(madsim)]
    pub(crate) fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.groups.keys().copied()
    }

    /// Applies these writes.
    pub fn carry_out(&mut self, writes: &[GroupWrite]) {
        for write in writes {
            if write.remove {
                self.groups.remove(&write.group);
                if *write == (GroupWrite { remove: true, ..GroupWrite::of(write.group) }) {
                    continue;
                }
            }
            self.groups.entry(write.group).or_default().carry_out(write);
        }
    }

    /// The contents after these writes too.
    #[must_use]
    pub fn with(mut self, writes: &[GroupWrite]) -> Self {
        self.carry_out(writes);
        self
    }

    /// A group's term and vote, the start of its log, and its entries.
    #[must_use]
    pub fn durable(&self, group: GroupId) -> Option<(HardState, &SnapshotMeta, &EntryIndex)> {
        self.groups.get(&group).map(|durable| (durable.hard_state, &durable.start, &durable.entries))
    }

    /// Whether a position is held, as an entry or in a state that includes it.
    #[must_use]
    pub fn holds(&self, group: GroupId, position: Position) -> bool {
        self.groups.get(&group).is_some_and(|durable| {
            durable.start.position.index >= position.index || durable.entries.holds(position)
        })
    }
}

fn positions(index: &EntryIndex) -> impl Iterator<Item = Position> {
    index.range(index.base().index.next(), index.last().index).map(|(position, _)| position)
}

fn matches(kept: Option<&Durable>, found: Option<&RecoveredGroup>) -> bool {
    match (kept, found) {
        (None, None) => true,
        (Some(kept), Some(found)) => {
            kept.start == found.start && positions(&kept.entries).eq(positions(&found.index))
        }
        (None, Some(_)) | (Some(_), None) => false,
    }
}

/// Whether a hard state is the one before, the one after, or one on the way: a torn batch may leave
/// a newer one in its second copy, which is kept (`docs/internals/wal-format.md`).
fn lies_between(found: HardState, before: Option<&Durable>, after: Option<&Durable>) -> bool {
    let rank = |state: HardState| (state.term, state.vote.is_some(), state.promise);
    let state = |kept: Option<&Durable>| kept.map(|kept| kept.hard_state).unwrap_or_default();
    let (before, after) = (state(before), state(after));
    if rank(found) == rank(before) || rank(found) == rank(after) {
        return found == before || found == after;
    }
    rank(before) < rank(found) && rank(found) < rank(after)
}

/// Checks the epoch `boot` of a log that was last opened with the epoch `before`.
///
/// # Errors
/// If the epoch did not grow, so that messages to an earlier incarnation could be mistaken for current ones.
pub fn opened(host: u32, before: BootEpoch, boot: BootEpoch) -> Verdict {
    if boot > before {
        return Ok(());
    }
    let message = format!("host {host}: life {} follows life {}", boot.0, before.0);
    Err(Violation::new(Check::Recovery, message))
}

/// Checks a purge of the log up to `purged`, while the durable state includes everything up to `state`.
///
/// # Errors
/// If entries are purged that the durable state does not include.
pub fn purged(group: GroupId, host: u32, purged: Index, state: Index) -> Verdict {
    if purged <= state {
        return Ok(());
    }
    let message =
        format!("{group}: host {host} forgets entries up to {purged}, its state on disk is at {state}");
    Err(Violation::new(Check::Recovery, message))
}

/// Checks a snapshot that replaces a log's prefix. `held` is the term of the log's own entry at the snapshot's position.
///
/// # Errors
/// If later entries are discarded although the log holds the snapshot's last entry (Raft paper, figure 13, rule 6). They may have been
/// acknowledged.
pub fn installed(group: GroupId, write: &GroupWrite, held: Option<Term>) -> Verdict {
    let Some(meta) = &write.install else { return Ok(()) };
    match write.truncate_from {
        Some(from) if held == Some(meta.position.term) => {
            let message = format!("{group}: the snapshot at {} drops the log from {from} on", meta.position);
            Err(Violation::new(Check::Recovery, message))
        }
        Some(_) | None => Ok(()),
    }
}

/// Checks a recovered log. `before` is the acknowledged state, and `after` also includes the batch in flight.
///
/// # Errors
/// If a group matches neither, and is not reported as damaged.
pub fn recovered(host: u32, before: &Kept, after: &Kept, recovery: &Recovery) -> Verdict {
    let groups = before.groups.keys().chain(after.groups.keys()).chain(recovery.groups.keys());
    for group in groups {
        let found = recovery.groups.get(group);
        let (kept, would_be) = (before.groups.get(group), after.groups.get(group));
        let sound = matches(kept, found) || matches(would_be, found);
        if found.is_some_and(|found| found.damage.is_some())
            || sound && found.is_none_or(|found| lies_between(found.hard_state, kept, would_be))
        {
            continue;
        }
        let message = format!(
            "host {host} {group}: the disk kept {:?}, the restart found {:?}",
            before.groups.get(group).map(summary),
            found.map(|found| (found.hard_state, found.start.position, found.last(), found.index.len()))
        );
        return Err(Violation::new(Check::Recovery, message));
    }
    Ok(())
}

fn summary(durable: &Durable) -> (HardState, Position, Position, usize) {
    (durable.hard_state, durable.start.position, durable.entries.last(), durable.entries.len())
}
