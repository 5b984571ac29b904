//! The state machine of one group: the graph, or that of the meta group or a control group.

use std::{ops::ControlFlow, sync::Arc};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, Index, Position};
use kotoba_graph::{self as graph, Applied, ApplyResult, GraphMachine, SharedLiveNodes, seal::Seal};
use kotoba_placement::{GroupIdExt as _, LevelCommand, MetaGroup, MetaOutcome, database::ControlState};
use kotoba_storage::wal::{Entry, EntryKind};
use kotoba_store::graph_store::{Batch as StoreBatch, GraphStore, KeyRange, Order, ReadView, StoreError};
use kotoba_txn::{Outcome, Timestamp};

use super::{applier::Batch, first_state::GENESIS};
use crate::{
    handle::AppliedOutcome,
    probe::{self, Event},
};

/// The table byte of the one row that the meta group and each control group have.
const META_TABLE: u8 = 0x40;
/// The feature level at which a database's groups begin.
pub(crate) const FOUNDING_LEVEL: FeatureLevel = FeatureLevel::COMMIT_IDS;

fn row_key(group: GroupId) -> Vec<u8> {
    let mut key = graph::group_prefix(group).to_vec();
    key.push(META_TABLE);
    key
}

/// The meta group's stored state, or `None` before genesis.
///
/// # Errors
/// If the store fails or the row does not decode.
pub(crate) fn stored_meta(view: &impl ReadView) -> Result<Option<MetaGroup>, StoreError> {
    let Some(row) = view.get(&row_key(GroupId::META))? else { return Ok(None) };
    MetaGroup::decode(&row).map(Some).map_err(|_| StoreError::Damaged("the meta group's state"))
}

/// A control group's state as the store holds it.
pub(crate) fn stored_control(
    view: &impl ReadView,
    group: GroupId,
) -> Result<Option<ControlState>, StoreError> {
    let Some(row) = view.get(&row_key(group))? else { return Ok(None) };
    ControlState::decode(&row).map(Some).map_err(|_| StoreError::Damaged("a control group's state"))
}

/// Creates a new group's initial state, which is the same on all founders. Returns its digest and seal.
pub(crate) fn found<S: GraphStore>(
    store: &S,
    group: GroupId,
    position: Position,
) -> Result<(u128, Seal), StoreError> {
    store.drop_group(group)?;
    let digest = match position {
        _ if group.is_control() => commit_row(store, group, ControlState::EMPTY.encode(), position)?,
        GENESIS => GraphMachine::create_at_level(store, group, position, FOUNDING_LEVEL)?.digest(),
        _ => graph::copy::create_target(store, group, position)?,
    };
    Ok((digest, Seal::of(store, group)?))
}

/// Creates the meta group's initial state.
///
/// # Errors
/// If the store fails.
pub(crate) fn create_meta<S: GraphStore>(
    store: &S,
    state: &MetaGroup,
    position: Position,
) -> Result<(), StoreError> {
    commit_row(store, GroupId::META, state.encode(), position).map(|_| ())
}

fn commit_row<S: GraphStore>(
    store: &S,
    group: GroupId,
    value: Vec<u8>,
    position: Position,
) -> Result<u128, StoreError> {
    let key = row_key(group);
    let digest = graph::digest::row_sum(&key, &value);
    let mut batch = StoreBatch::new();
    batch.put(key, value);
    batch.put(Applied::key(group), Applied { position, digest }.encode());
    store.commit(batch)?;
    Ok(digest)
}

/// Removes everything the store holds of a group. A reader finds either all of it, or that there is no state.
///
/// Returns whether the store must be persisted: another replica of the group may begin here, and must not find this state
/// under its own log after a crash.
///
/// # Errors
/// If the store fails: some rows may be left.
pub(crate) fn remove<S: GraphStore>(store: &S, group: GroupId) -> Result<bool, StoreError> {
    let rows = KeyRange::prefix(&graph::group_prefix(group));
    let mut is_empty = true;
    let scanned = store.scan(&rows, Order::Ascending, &mut |_, _| {
        is_empty = false;
        ControlFlow::Break(())
    });
    // Unreadable rows must be deleted too.
    if is_empty && scanned.is_ok() {
        return Ok(false);
    }
    store.drop_group(group)?;
    Ok(!mutant!(ReplicaDeletionNotDurable))
}

/// Removes a group's state durably, while the node starts.
///
/// # Errors
/// If the store fails or the disk is full.
pub(crate) fn forget<S: GraphStore>(store: &S, group: GroupId) -> Result<(), StoreError> {
    if remove(store, group)? { store.persist() } else { Ok(()) }
}

/// The state machine of one group.
pub(crate) struct Machine<S> {
    store: S,
    kind: Kind,
}

enum Kind {
    Graph(Box<GraphMachine>),
    Meta { state: Box<MetaGroup>, applied: Position, digest: u128 },
    Control { group: GroupId, state: Box<ControlState>, applied: Position, digest: u128 },
}

impl<S: GraphStore> Machine<S> {
    /// Opens a group's state machine from the store.
    ///
    /// # Errors
    /// If the store fails or has no complete state of the group.
    pub(crate) fn open(group: GroupId, store: S) -> Result<Self, StoreError> {
        let kind = if group == GroupId::META {
            let applied = graph::applied(&store, group)?.ok_or(StoreError::NoState(group.0))?;
            let state = stored_meta(&store)?.ok_or(StoreError::NoState(group.0))?;
            Kind::Meta { state: Box::new(state), applied: applied.position, digest: applied.digest }
        } else if group.is_control() {
            let applied = graph::applied(&store, group)?.ok_or(StoreError::NoState(group.0))?;
            let state = stored_control(&store, group)?.ok_or(StoreError::NoState(group.0))?;
            Kind::Control { group, state: Box::new(state), applied: applied.position, digest: applied.digest }
        } else {
            Kind::Graph(Box::new(GraphMachine::open(&store, group)?))
        };
        Ok(Self { store, kind })
    }

    /// Shares the cache of live nodes with other machines.
    pub(crate) fn share_live_nodes(&mut self, nodes: &Arc<SharedLiveNodes>) {
        if let Kind::Graph(machine) = &mut self.kind {
            machine.share_live_nodes(Arc::clone(nodes));
        }
    }

    /// The state digest after the last applied entry.
    pub(crate) fn digest(&self) -> u128 {
        match &self.kind {
            Kind::Graph(machine) => machine.digest(),
            Kind::Meta { digest, .. } | Kind::Control { digest, .. } => *digest,
        }
    }

    /// The partition clock after the last applied entry.
    pub(crate) fn clock(&self) -> Timestamp {
        match &self.kind {
            Kind::Graph(machine) => machine.clock(),
            Kind::Meta { .. } | Kind::Control { .. } => Timestamp::ZERO,
        }
    }

    /// The meta state, if this is the meta group.
    pub(crate) fn meta(&self) -> Option<&MetaGroup> {
        match &self.kind {
            Kind::Graph(_) | Kind::Control { .. } => None,
            Kind::Meta { state, .. } => Some(state),
        }
    }

    pub(crate) fn control(&self) -> Option<&ControlState> {
        if let Kind::Control { state, .. } = &self.kind { Some(state) } else { None }
    }

    pub(crate) fn seal(&self) -> Seal {
        if let Kind::Graph(machine) = &self.kind { machine.seal() } else { Seal::default() }
    }

    /// The feature level of a partition's state. The meta group has that of the cluster.
    pub(crate) fn level(&self) -> FeatureLevel {
        match &self.kind {
            Kind::Graph(machine) => machine.level(),
            Kind::Meta { state, .. } => state.level(),
            Kind::Control { .. } => FOUNDING_LEVEL,
        }
    }

    /// Applies entries up to the first verification marker or the end. Returns their count and the batch's result. `on_outcome` receives
    /// the outcomes in order; they are void after an error.
    ///
    /// # Errors
    /// If the store fails, or there is a gap before the entries.
    pub(crate) fn apply(
        &mut self,
        entries: &[Entry],
        mut on_outcome: impl FnMut(Index, AppliedOutcome),
    ) -> Result<(usize, Batch), StoreError> {
        let applied = match &self.kind {
            Kind::Graph(machine) => machine.applied().index,
            Kind::Meta { applied, .. } | Kind::Control { applied, .. } => applied.index,
        };
        if entries.first().is_some_and(|first| first.index > applied.next()) {
            return Err(StoreError::Damaged("a state that lacks entries before those to be applied"));
        }
        match &mut self.kind {
            Kind::Graph(machine) => apply_graph(machine, &self.store, entries, on_outcome),
            Kind::Control { group, state, applied, digest } => {
                for entry in &entries[entries.partition_point(|entry| entry.index <= applied.index)..] {
                    *applied = entry.position();
                    if LevelCommand::decode(command_of(entry)).is_ok_and(|command| state.apply(command)) {
                        on_outcome(entry.index, AppliedOutcome::Meta(Ok(MetaOutcome::Done)));
                    }
                }
                *digest = commit_row(&self.store, *group, state.encode(), *applied)?;
                Ok((entries.len(), Batch { digest: *digest, ..Batch::default() }))
            }
            Kind::Meta { state, applied, digest } => {
                let (mut batch, mut has_outcome) = (Batch::default(), false);
                let (before, registers, level) =
                    (state.state().clone(), state.registers().version(), state.level());
                let skipped = entries.partition_point(|entry| entry.index <= applied.index);
                for entry in &entries[skipped..] {
                    *applied = entry.position();
                    if entry.kind == EntryKind::Normal
                        && let Some(outcome) = state.apply(&entry.payload)
                    {
                        on_outcome(entry.index, AppliedOutcome::Meta(outcome));
                        has_outcome = true;
                    }
                }
                *digest = commit_row(&self.store, GroupId::META, state.encode(), *applied)?;
                batch.digest = *digest;
                // The node's replicas must be durable before they vote. Users and rules must not be lost in a crash either.
                batch.must_persist = *state.state() != before
                    || state.registers().version() != registers
                    || state.level() != level;
                if has_outcome {
                    batch.meta = Some(state.clone());
                }
                Ok((entries.len(), batch))
            }
        }
    }
}

/// Rows after which a batch is committed. A short entry can resolve thousands of intents, and a follower may have hundreds to apply.
const BATCH_ROWS_MAX: usize = 8192;

fn apply_graph<S: GraphStore>(
    machine: &mut GraphMachine,
    store: &S,
    entries: &[Entry],
    mut on_outcome: impl FnMut(Index, AppliedOutcome),
) -> Result<(usize, Batch), StoreError> {
    let (group, from) = (machine.group(), machine.applied().index);
    let skipped = entries.partition_point(|entry| entry.index <= from);
    let commands = entries[skipped..].iter().map(|entry| (entry.index, entry.term, command_of(entry)));
    let (mut done, mut verify) = (skipped, None);
    machine.apply_each(store, commands, bound!(BATCH_ROWS_MAX, 16), |index, result| {
        if let (Some(commit_ts), Some(entry)) = (commit_timestamp(&result), entries.get(done)) {
            probe::trace(Event::Applied {
                group,
                index,
                entry: graph::transaction::without_advance(&entry.payload),
                commit_ts,
            });
        }
        done += 1;
        match result {
            ApplyResult::Operation(outcome, report) => {
                on_outcome(index, AppliedOutcome::Graph(outcome, report));
            }
            ApplyResult::Transaction(answer) => on_outcome(index, AppliedOutcome::Transaction(answer)),
            ApplyResult::Verify(id) => {
                on_outcome(index, AppliedOutcome::Verify);
                verify = Some((index, id));
            }
            ApplyResult::Nothing => {}
        }
    })?;
    Ok((
        done,
        Batch {
            verify,
            digest: machine.digest(),
            clock: machine.clock(),
            seal: machine.seal(),
            ..Batch::default()
        },
    ))
}

fn commit_timestamp(result: &ApplyResult) -> Option<Timestamp> {
    match result {
        ApplyResult::Operation(Ok(_), report) => Some(report.number),
        ApplyResult::Transaction(Ok(
            Outcome::Committed(at) | Outcome::Decided(Some(at)) | Outcome::Imported(_, at),
        )) => Some(*at),
        _ => None,
    }
}

/// Only normal entries carry commands; the others just move the applied position.
fn command_of(entry: &Entry) -> &[u8] {
    match entry.kind {
        EntryKind::Normal => &entry.payload,
        EntryKind::Empty | EntryKind::Configuration => &[],
    }
}

#[cfg(test)]
mod tests {
    use kotoba_consensus::raft::Term;
    use kotoba_store::graph_store::{TablesOptions, TablesStore};

    use super::*;

    #[test]
    fn a_state_that_was_forgotten_does_not_come_back_in_a_crash() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let open = || TablesStore::open(&directory.path().join("tables"), &TablesOptions::default()).unwrap();
        let store = open();
        let (group, position) = (GroupId(3), Position::new(Index(6), Term(2)));
        let mut batch = StoreBatch::new();
        batch.put(Applied::key(group), Applied { position, digest: 7 }.encode());
        store.commit(batch).unwrap();
        store.persist().unwrap();
        forget(&store, group).unwrap();
        // A store that is dropped loses what it has not persisted.
        drop(store);
        let store = open();
        assert!(graph::applied(&store, group).unwrap().is_none());
    }
}
