//! A partition's replicated state machine.
//!
//! Applying is a pure function of the group's rows and the entry: no clock, no randomness, and no iteration order that differs between
//! nodes. A batch of entries commits its effects, the applied position and the digest atomically, so a restart can replay entries but never
//! applies one twice. An entry sees the effects of earlier ones in its batch.

mod commit;
mod copy;
mod entry;
mod erasure;
mod guard;
mod history;
mod ids;
#[doc(hidden)]
pub mod import;
mod operate;
mod participant;
mod seal;
mod truncation;
mod validation;

use std::{
    collections::{BTreeMap, BTreeSet},
    num::Wrapping,
};

use bytes::Bytes;
pub use entry::{is_client_write, is_coordinated};
pub use kotoba_base::limits::ENTITY_BYTES_MAX;
use kotoba_base::{hashed::HashSet, level::FeatureLevel};
use kotoba_consensus::raft::{GroupId, Index, Position, Term};
use kotoba_placement::GroupIdExt as _;
use kotoba_store::graph_store::{Batch, GraphStore, StoreError};
use kotoba_txn::{self as txn, Attempt, Timestamp};

use crate::{
    Cid, Kind,
    apply::{commit::Author, entry::Entry},
    history::HistoryEntry,
    migrate,
    model::{
        command::{KIND_ADVANCE, VerifyId, split_prefix},
        outcome::{GraphError, Outcome},
    },
    state::{
        changes::{Activation, ChangeRow},
        commit::Preamble,
        digest::{counts, row_sum},
        guard::{CommitHeader, Defined},
        horizon::{Horizon, Sweep},
        layout, level,
        live_nodes::LiveNodeCache,
        numeric_id,
        overlay::Overlay,
        rows::{self, Applied, When},
        seal::Seal,
        session::{Admission, Request, Sessions},
        single::Report,
        transaction::{self, Answer},
    },
};

/// What an applied entry did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The outcome of an operation.
    Operation(Outcome),
    /// A verify marker: the current state is the one to compare. No later entry has been applied yet.
    Verify(VerifyId),
    /// The entry had no payload, or raised the feature level.
    Nothing,
}

/// Rows that a typical entry touches: those of an edge and its id, its outcome, and an evicted outcome.
pub(crate) const ROWS_PER_ENTRY: usize = 8;
/// The most entries for which a batch preallocates rows.
const ENTRIES_EXPECTED_MAX: usize = 256;

/// An [`Effect`], with the details for its proposer.
#[derive(Debug)]
#[doc(hidden)]
pub enum ApplyResult {
    Operation(Outcome, Report),
    Transaction(Answer),
    Verify(VerifyId),
    Nothing,
}

/// The state machine of one group.
#[derive(Clone, Debug)]
pub struct GraphMachine {
    group: GroupId,
    applied: Applied,
    level: FeatureLevel,
    activation: Option<Activation>,
    horizon: Horizon,
    seal: Seal,
    /// See [`txn`](kotoba_txn).
    clock: Timestamp,
    /// A copy of the row with the next [numeric id](crate::state::numeric_id), which spares each creation a lookup.
    next_id: Option<u64>,
    /// The number of locked rows. It is usually zero, and then writes skip the lock lookup.
    locked: u64,
    /// The key at which each transaction's next page of intents begins. It only spares a scan the tombstones of earlier pages.
    resolved: BTreeMap<Attempt, Vec<u8>>,
    /// A copy of the rows of table `held`, complete if it has `locked` of them.
    held: BTreeMap<Vec<u8>, Bytes>,
    /// The hashes of the keys of intents, complete if there are `locked` of them. They spare each write a lookup.
    intents: HashSet<u64>,
    /// Users whose rows were written since the machine was opened.
    users: BTreeSet<u64>,
    sessions: Sessions,
    live_nodes: LiveNodeCache,
    defined: Defined,
    reports: Vec<Report>,
    answers: Vec<(Index, Answer)>,
}

impl GraphMachine {
    /// Gives a group its first, empty state at `position`.
    ///
    /// # Errors
    /// If the store fails. Whether the state was created is then unknown.
    pub fn create<S: GraphStore>(store: &S, group: GroupId, position: Position) -> Result<Self, StoreError> {
        Self::create_at_level(store, group, position, FeatureLevel::CURRENT)
    }

    /// Like [`GraphMachine::create`], at a feature level that every replica supports.
    ///
    /// # Errors
    /// Like [`GraphMachine::create`].
    pub fn create_at_level<S: GraphStore>(
        store: &S,
        group: GroupId,
        position: Position,
        level: FeatureLevel,
    ) -> Result<Self, StoreError> {
        Self::create_with_next_id(store, group, position, level, None)
    }

    /// Like [`GraphMachine::create_at_level`], for a partition that must not assign serial numbers below `next_id`.
    #[doc(hidden)]
    pub fn create_with_next_id<S: GraphStore>(
        store: &S,
        group: GroupId,
        position: Position,
        level: FeatureLevel,
        next_id: Option<u64>,
    ) -> Result<Self, StoreError> {
        let (mut batch, mut digest) = (Batch::new(), Wrapping(0));
        if let Some(serial) = next_id {
            let (key, row) = (numeric_id::next_key(group).to_vec(), serial.to_le_bytes().to_vec());
            digest += row_sum(&key, &row);
            batch.put(key, row);
        }
        if level > FeatureLevel::FIRST {
            let activation = Activation { index: position.index, floor: Timestamp::ZERO };
            let activation = (level >= FeatureLevel::CHANGE_ROWS).then_some(activation);
            let (key, row) = (level::key(group), level::row_with(level, activation));
            digest += row_sum(&key, &row);
            batch.put(key, row);
        }
        batch.put(layout::key(group), layout::ROW);
        batch.put(Applied::key(group), Applied { position, digest: digest.0 }.encode());
        store.commit(batch)?;
        Self::open(store, group)
    }

    /// Opens a group's stored state, and migrates that of an earlier release.
    ///
    /// # Errors
    /// [`StoreError::NoState`] if the store has no complete state of the group.
    pub fn open<S: GraphStore>(store: &S, group: GroupId) -> Result<Self, StoreError> {
        migrate::run(store, group)?;
        // Only below that level can a released program have written to the store.
        if rows::applied(store, group)?.is_some()
            && level::level_of(store, group)? < FeatureLevel::NUMERIC_IDS
        {
            numeric_id::backfill(store, group)?;
        }
        Self::open_imported(store, group)
    }

    /// Like [`GraphMachine::open`], for a state that this program has just imported, which needs no migration.
    #[doc(hidden)]
    pub fn open_imported<S: GraphStore>(store: &S, group: GroupId) -> Result<Self, StoreError> {
        let (defined, reports) = (Defined::of(store, group)?, Vec::new());
        let applied = rows::applied(store, group)?.ok_or(StoreError::NoState(group.0))?;
        let level = level::level_of(store, group)?;
        let (clock, sessions) = (transaction::clock_of(store, group)?, Sessions::load(store, group)?);
        let (live_nodes, answers) = (LiveNodeCache::default(), Vec::new());
        let locked = transaction::count_locked(store, group)?;
        Ok(Self {
            group,
            applied,
            level,
            activation: level::activation_of(store, group)?,
            horizon: Horizon::of(store, group)?,
            seal: Seal::of(store, group)?,
            clock,
            next_id: numeric_id::next_of(store, group)?,
            locked,
            resolved: BTreeMap::new(),
            held: BTreeMap::new(),
            intents: HashSet::default(),
            users: BTreeSet::new(),
            sessions,
            live_nodes,
            defined,
            reports,
            answers,
        })
    }

    /// Shares a live-node cache with other machines.
    #[cfg(feature = "node")]
    #[doc(hidden)]
    pub fn share_live_nodes(&mut self, nodes: std::sync::Arc<super::SharedLiveNodes>) {
        self.live_nodes = LiveNodeCache::new(nodes);
    }

    /// The group.
    #[must_use]
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// The last entry whose effects are in the store.
    #[must_use]
    pub fn applied(&self) -> Position {
        self.applied.position
    }

    /// The [digest](crate::state::digest) of the applied state.
    #[must_use]
    pub fn digest(&self) -> u128 {
        self.applied.digest
    }

    /// The feature level of the applied state. Formats of later levels count as malformed, and are never proposed.
    #[must_use]
    pub fn level(&self) -> FeatureLevel {
        self.level
    }

    /// The timestamp of the next version: see [`txn`](kotoba_txn).
    #[doc(hidden)]
    #[must_use]
    pub fn clock(&self) -> Timestamp {
        self.clock
    }

    #[doc(hidden)]
    #[must_use]
    pub fn seal(&self) -> Seal {
        self.seal
    }

    /// The results of the transaction entries that were applied since the last call.
    #[doc(hidden)]
    pub fn take_transaction_results(&mut self) -> Vec<(Index, Answer)> {
        std::mem::take(&mut self.answers)
    }

    /// One for each [`Effect::Operation`] of the last batch.
    #[doc(hidden)]
    pub fn take_reports(&mut self) -> impl Iterator<Item = Report> {
        self.reports.drain(..)
    }

    /// Applies entries in order and commits their effects in one batch. Entries without a payload (of kind Empty or Configuration) only
    /// advance the applied position. Stops after a verify marker: if the result is shorter than `entries`, call again with the rest.
    ///
    /// # Errors
    /// If the store fails. Its views then show nothing of the batch, the state on disk is unknown, and the machine must be reopened.
    ///
    /// # Panics
    /// If the entries do not ascend from the applied position, which violates the log's invariant.
    pub fn apply_batch<S: GraphStore>(
        &mut self,
        store: &S,
        entries: &[(Index, Term, &[u8])],
    ) -> Result<Vec<(Index, Effect)>, StoreError> {
        let (mut effects, mut reports, mut answers) =
            (Vec::with_capacity(entries.len()), Vec::new(), Vec::new());
        self.reports.clear();
        self.apply_each(store, entries.iter().copied(), usize::MAX, |index, result| {
            let effect = match result {
                ApplyResult::Operation(outcome, report) => {
                    reports.push(report);
                    Effect::Operation(outcome)
                }
                ApplyResult::Transaction(answer) => {
                    answers.push((index, answer));
                    Effect::Nothing
                }
                ApplyResult::Verify(id) => Effect::Verify(id),
                ApplyResult::Nothing => Effect::Nothing,
            };
            effects.push((index, effect));
        })?;
        self.reports = reports;
        self.answers.extend(answers);
        Ok(effects)
    }

    /// Like [`Self::apply_batch`], but passes each result to `on_result`. The results are invalid if the store fails. The batch also ends
    /// once it has touched `rows_max` rows.
    #[doc(hidden)]
    pub fn apply_each<'e, S: GraphStore>(
        &mut self,
        store: &S,
        entries: impl ExactSizeIterator<Item = (Index, Term, &'e [u8])>,
        rows_max: usize,
        mut on_result: impl FnMut(Index, ApplyResult),
    ) -> Result<(), StoreError> {
        if entries.len() == 0 {
            return Ok(());
        }
        let mut position = self.applied.position;
        let capacity = 1 + ROWS_PER_ENTRY * entries.len().min(ENTRIES_EXPECTED_MAX);
        let mut applying = Applying {
            defined: &mut self.defined,
            group: self.group,
            level: self.level,
            activation: self.activation,
            horizon: &mut self.horizon,
            seal: self.seal,
            clock: self.clock,
            next_id: self.next_id,
            locked: &mut self.locked,
            resolved: &mut self.resolved,
            held: &mut self.held,
            intents: &mut self.intents,
            users: &mut self.users,
            author: Author::default(),
            index: position.index,
            live_nodes: &self.live_nodes,
            overlay: Overlay::new(store, |key| counts(key) && !rows::is_of_graph(key), capacity),
            digest: Wrapping(self.applied.digest),
        };
        for (index, term, payload) in entries {
            // State Machine Safety: each index is applied once, in order.
            assert!(index > position.index, "entry {index} does not follow the applied {position}");
            position = Position::new(index, term);
            let result = applying.entry(&mut self.sessions, index, payload)?;
            let verify = matches!(result, ApplyResult::Verify(_));
            on_result(index, result);
            if verify || applying.overlay.touched_rows() >= rows_max {
                break;
            }
        }
        self.sessions.save(&mut applying.overlay);
        let (level, clock) = (applying.level, applying.clock);
        let (activation, seal, next_id) = (applying.activation, applying.seal, applying.next_id);
        let (mut batch, plain) = applying.overlay.finish();
        let applied = Applied { position, digest: applying.digest.0.wrapping_add(plain) };
        let stored = if mutant!(AppliedIndexStoredLate) { &self.applied } else { &applied };
        stored.write(self.group, &mut batch);
        store.commit(batch)?;
        (self.applied, self.level, self.clock) = (applied, level, clock);
        (self.activation, self.seal, self.next_id) = (activation, seal, next_id);
        self.sessions.trim();
        Ok(())
    }
}

/// A batch that is being applied.
pub(super) struct Applying<'s> {
    pub(super) group: GroupId,
    pub(super) level: FeatureLevel,
    pub(super) activation: Option<Activation>,
    pub(super) horizon: &'s mut Horizon,
    pub(super) seal: Seal,
    pub(super) defined: &'s mut Defined,
    pub(super) clock: Timestamp,
    pub(super) next_id: Option<u64>,
    pub(super) locked: &'s mut u64,
    pub(super) resolved: &'s mut BTreeMap<Attempt, Vec<u8>>,
    pub(super) held: &'s mut BTreeMap<Vec<u8>, Bytes>,
    pub(super) intents: &'s mut HashSet<u64>,
    pub(super) users: &'s mut BTreeSet<u64>,
    pub(super) author: Author,
    /// The log index of the current entry.
    pub(super) index: Index,
    pub(super) live_nodes: &'s LiveNodeCache,
    pub(super) overlay: Overlay<'s>,
    /// The digest with the changed entities. The overlay sums the other rows.
    pub(super) digest: Wrapping<u128>,
}

impl Applying<'_> {
    fn entry(
        &mut self,
        sessions: &mut Sessions,
        index: Index,
        payload: &[u8],
    ) -> Result<ApplyResult, StoreError> {
        if payload.is_empty() {
            return Ok(ApplyResult::Nothing);
        }
        self.index = index;
        let advance = split_prefix(KIND_ADVANCE, payload).filter(|_| self.activation.is_some());
        let (floor, payload) = advance.unwrap_or((Timestamp::ZERO, payload));
        self.raise_clock(floor)?;
        let (preamble, payload) = Preamble::split(payload);
        self.begin_entry(preamble)?;
        let result = self.command(sessions, payload)?;
        sessions.sweep(&mut self.overlay, index)?;
        Ok(result)
    }

    fn command(&mut self, sessions: &mut Sessions, payload: &[u8]) -> Result<ApplyResult, StoreError> {
        let Some(entry) = Entry::decode(self.group, self.level, payload) else {
            return Ok(ApplyResult::Operation(Err(GraphError::Malformed), Report::default()));
        };
        let is_sealed = self.is_sealed();
        match entry {
            Entry::Verify(id) => Ok(ApplyResult::Verify(id)),
            Entry::Execute(..) | Entry::Define(_) if is_sealed => Ok(ApplyResult::Nothing),
            Entry::Execute(execute, extras) => {
                let (outcome, report) = self.operate(sessions, execute, &extras)?;
                Ok(ApplyResult::Operation(outcome, report))
            }
            Entry::Level(level) => self.raise(level),
            Entry::Copy(entry) => Ok(ApplyResult::Transaction(Ok(self.copy(sessions, entry)?))),
            Entry::Seal(seal) => {
                self.raise_seal(seal).map(|()| ApplyResult::Transaction(Ok(txn::Outcome::Done)))
            }
            Entry::Define(constraints) => Ok(ApplyResult::Transaction(Ok(self.define(constraints)?))),
            Entry::History(request, entry) => {
                if is_sealed && !(self.is_dropped() && matches!(entry, HistoryEntry::Erase { .. })) {
                    return Ok(ApplyResult::Nothing);
                }
                // Every outcome is final: a late duplicate must not erase an entity that was created again.
                self.in_session(sessions, &request, |_| true, |this, _| this.change_history(entry))
            }
            Entry::Import(request, entry) => {
                self.in_session(sessions, &request, txn::Outcome::is_final, |this, _| this.import(&entry))
            }
            Entry::Transaction(request, header, entry) => {
                self.transaction(sessions, request.as_ref(), &header, entry)
            }
        }
    }

    /// Levels never decrease, and leaders may propose the same one twice.
    fn raise(&mut self, level: FeatureLevel) -> Result<ApplyResult, StoreError> {
        if level > self.level {
            self.level = level;
            if level >= FeatureLevel::CHANGE_ROWS && self.activation.is_none() {
                self.activation = Some(Activation { index: self.index, floor: self.clock });
                // A restored partition has lost the change rows of its retained versions.
                if std::mem::take(&mut self.horizon.sweep) != Sweep::Pending {
                    self.save_horizon()?;
                }
            }
            self.overlay.replace(&level::key(self.group), &level::row_with(level, self.activation))?;
        }
        Ok(ApplyResult::Nothing)
    }

    /// The place in history of a version that this entry writes at a timestamp. Before the activation, one at the clock has
    /// its timestamp from the clock table.
    pub(super) fn when(&self, at: Timestamp) -> When {
        let timestamp = (self.activation.is_some() || at < self.clock).then_some(at);
        When { index: self.index, timestamp, stamp: self.entry_stamp() }
    }

    /// Adds the change row of a new version.
    pub(super) fn log_change(&mut self, identity: Cid, kind: Kind, when: When, predecessor: Option<Index>) {
        let change = ChangeRow { identity, kind, when, predecessor };
        if let Some(key) = change.key(self.group, self.activation) {
            change.write(&key, &mut self.overlay);
        }
    }

    fn transaction(
        &mut self,
        sessions: &mut Sessions,
        request: Option<&Request<'_>>,
        header: &CommitHeader,
        entry: transaction::Entry,
    ) -> Result<ApplyResult, StoreError> {
        txn::journal::record(|| txn::journal::Event::Entry(self.group.local(), self.index));
        let Some(request) = request else {
            return txn::apply(self, self.group.local(), entry).map(|_| ApplyResult::Nothing);
        };
        self.in_session(sessions, request, txn::Outcome::is_final, |this, sessions| {
            if this.is_sealed() {
                this.apply_sealed(entry)
            } else {
                this.apply_with_header(sessions, header, entry)
            }
        })
    }

    /// Executes a request, unless its session has an outcome for it.
    fn in_session(
        &mut self,
        sessions: &mut Sessions,
        request: &Request<'_>,
        is_final: fn(&txn::Outcome) -> bool,
        execute: impl FnOnce(&mut Self, &mut Sessions) -> Result<txn::Outcome, StoreError>,
    ) -> Result<ApplyResult, StoreError> {
        let index = self.index;
        let answer = match sessions.admit(&mut self.overlay, request, index, self.level)? {
            Admission::Answer(Ok(outcome)) => {
                Ok(transaction::parse_outcome(&outcome).ok_or(StoreError::Damaged("an outcome"))?)
            }
            Admission::Answer(Err(refusal)) => Err(refusal),
            Admission::New => {
                let outcome = execute(self, sessions)?;
                if is_final(&outcome) {
                    let encode = |out: &mut Vec<u8>| transaction::encode_outcome(&outcome, out);
                    sessions.remember(&mut self.overlay, request, index, encode);
                }
                Ok(outcome)
            }
        };
        Ok(ApplyResult::Transaction(answer))
    }
}
