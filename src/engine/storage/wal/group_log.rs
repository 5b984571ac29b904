//! A blocking log store for a single Raft group, for programs that embed the consensus core.
//!
//! The core refers to entries and snapshot chunks but never holds their bytes. A [`GroupLog`] keeps the bytes while one input is
//! handled, writes them as a [`WritePlan`] directs, and attaches them to outgoing messages. Its calls block on the disk. A
//! program with many groups, or one that must not block, uses its parts directly: [`WalWriter`], [`LogIndex`] and [`Packet`].

use alloc::{collections::BTreeSet, format, string::ToString as _, vec, vec::Vec};
use core::mem::take;

use bytes::Bytes;
use kotoba_consensus::raft::{
    AppendPlan, Body, BootEpoch, EntrySource, GroupId, Index, Input, Message, MessageError, PayloadId,
    Position, Proposal, ReplicaId, Restored, SnapshotMeta, Term, WritePlan, WriteToken,
};

use super::{
    Disk, DiskError, Entry, EntryKind, GatherError, GroupWrite, LogIndex, LogReader, OpenError,
    RecoveredGroup, WalOptions, WalWriter, WriteError,
    packet::{Packet, Payload},
};

/// The only group of such a log.
const GROUP: GroupId = GroupId(1);
/// The id of the current input's payload. There is only one at a time.
const HELD: PayloadId = PayloadId(0);
/// The cache budget for entries that are durable and applied, in bytes.
const CACHE_BYTES: u64 = 4 << 20;

impl RecoveredGroup {
    /// The state from which the replica restarts, given a state machine that has applied the entries up to `applied`. Any damage
    /// marks it as damaged, until [`WalWriter::begin_repair`] confirms that only payloads are lost.
    #[must_use]
    pub fn restored(&self, applied: Index) -> Restored {
        Restored {
            hard_state: self.hard_state,
            start: self.start.clone(),
            runs: self.runs.iter().map(|run| (run.last, run.bytes)).collect(),
            configurations: self.configurations.clone(),
            applied,
            damaged: self.damage.is_some(),
        }
    }

    /// [`Restored::runs`] with these entries marked as damaged.
    fn runs_with_damage(&self, damaged: &BTreeSet<Index>) -> Vec<(Position, u64)> {
        let (mut runs, mut first) = (Vec::new(), self.index.base().index.next());
        for run in &self.runs {
            let mut left = run.bytes;
            for &index in damaged.range(first..=run.last.index) {
                let bytes: u64 =
                    self.index.range(first, index).map(|(_, place)| u64::from(place.length)).sum();
                let position = Position::new(index, run.last.term);
                runs.extend([(position, bytes), (position, 0)]);
                (first, left) = (index.next(), left - bytes);
            }
            runs.extend((first <= run.last.index).then_some((run.last, left)));
            first = run.last.index.next();
        }
        runs
    }
}

impl GroupWrite {
    /// The write that initializes the log of a new replica from `first`, for a [founder](Restored::founder) or a joining replica.
    /// It must be durable before the replica starts.
    #[must_use]
    pub fn beginning(group: GroupId, first: &Restored) -> Self {
        let install = Some(&first.start).filter(|start| start.position.index > Index::ZERO).cloned();
        Self { remove: true, hard_state: Some(first.hard_state), install, ..Self::of(group) }
    }

    /// The write for a plan of the core. `held` returns the entries of the input that the plan refers to.
    #[doc(hidden)]
    pub fn of_plan(group: GroupId, plan: WritePlan, held: impl FnOnce() -> Vec<(EntryKind, Bytes)>) -> Self {
        let WritePlan { hard_state, install, truncate_from, append, .. } = plan;
        let entries = append.map(|AppendPlan { range, source }| {
            let payloads = match source {
                EntrySource::Empty => vec![(EntryKind::Empty, Bytes::new())],
                EntrySource::Configuration(members) => {
                    vec![(EntryKind::Configuration, members.encode().into())]
                }
                EntrySource::Payload(_) => held(),
            };
            // A message may begin with entries that the log has already.
            let known =
                usize::try_from(range.count()).ok().and_then(|count| payloads.len().checked_sub(count));
            let new =
                payloads.into_iter().skip(known.expect("the core appends only entries that it was given"));
            let term =
                |index| range.runs.term_at(index).expect("a range names the term of each of its entries");
            let entry = |(index, (kind, payload))| Entry { index, term: term(index), kind, payload };
            (range.first.0..).map(Index).zip(new).map(entry).collect()
        });
        Self {
            hard_state: hard_state.map(|state| *state),
            install: install.map(|meta| *meta),
            truncate_from,
            entries: entries.unwrap_or_default(),
            ..Self::of(group)
        }
    }
}

/// A message cannot be sent because its payload cannot be read. [`Input::from`] reports this to the replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unreadable {
    /// The recipient.
    pub to: ReplicaId,
    /// The index of the message's first entry, or of the snapshot.
    pub index: Index,
}

impl From<Unreadable> for Input {
    fn from(Unreadable { to, index }: Unreadable) -> Self {
        Self::GatherFailed { to, index }
    }
}

/// A replica's log, and the payload of the input being handled.
#[derive(Debug)]
pub struct GroupLog<D: Disk> {
    wal: WalWriter<D>,
    index: LogIndex,
    boot: BootEpoch,
    lacking: BTreeSet<Index>,
    held: Payload,
    /// The last entry returned for applying.
    handed: Index,
}

impl<D: Disk> GroupLog<D> {
    /// Opens or creates the log, and returns the replica's initial state. For a new log that is `first`: [`Restored::founder`]
    /// for a group's initial members, or [`Restored::default`] for a joining replica.
    ///
    /// This assumes that the state machine is at the start of the log, which after a [purge](Self::purge) is not the empty state.
    /// Prefer [`open_at`](Self::open_at), which lets the core check that.
    ///
    /// # Errors
    /// If the disk fails, or does not hold a valid log.
    pub fn open(disk: D, options: WalOptions, first: Restored) -> Result<(Self, Restored), OpenError> {
        let (mut wal, recovery) = WalWriter::open(disk, options)?;
        let mut index = LogIndex::of_recovery(&recovery, CACHE_BYTES);
        let (mut lacking, mut restored) = (BTreeSet::new(), first);
        match recovery.groups.get(&GROUP) {
            Some(found) => {
                restored = found.restored(found.start.position.index);
                // If only payloads are lost, the log accepts writes again, because other replicas can supply them.
                if let Some(lost) = wal.begin_repair(GROUP) {
                    restored.runs = found.runs_with_damage(&lost);
                    (restored.damaged, lacking) = (false, lost);
                }
            }
            None => {
                let write = GroupWrite::beginning(GROUP, &restored);
                index.submitted(&write);
                let receipt = wal.write(&[write]).map_err(|error| OpenError::Disk {
                    action: "write the first state".to_string(),
                    error: match error {
                        WriteError::Full => DiskError::Full,
                        other => DiskError::Failed(format!("{other}")),
                    },
                })?;
                index.written(&receipt);
            }
        }
        let handed = restored.applied;
        Ok((Self { wal, index, boot: recovery.boot, lacking, held: Payload::None, handed }, restored))
    }

    /// Like [`open`](Self::open), for a state machine that has applied the entries up to `applied`; zero for an empty one.
    /// [`Replica::recover`](kotoba_consensus::raft::Replica::recover) then refuses a state that is behind the purged log or ahead
    /// of its end, and [`committed`](Self::committed) continues after `applied`.
    ///
    /// # Errors
    /// If the disk fails, or does not hold a valid log.
    pub fn open_at(
        disk: D,
        options: WalOptions,
        first: Restored,
        applied: Index,
    ) -> Result<(Self, Restored), OpenError> {
        let (mut log, mut restored) = Self::open(disk, options, first)?;
        restored.applied = restored.start.covering(applied);
        log.resume(restored.applied);
        Ok((log, restored))
    }

    /// The term of the entry at `index`, of whatever kind; `None` outside the log. A proposal took effect if its index is
    /// committed with the term that it was appended in. If a snapshot has replaced it, the outcome is unknown.
    #[must_use]
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.index.term_at(GROUP, index)
    }

    /// The boot epoch (the number of times the log was opened), for [`Settings`](kotoba_consensus::raft::Settings).
    #[must_use]
    pub const fn boot(&self) -> BootEpoch {
        self.boot
    }

    /// The entries whose payloads are lost, normally none. They are marked in the state that `open` returns, so the replica
    /// refetches them from its peers.
    #[must_use]
    pub const fn lacking(&self) -> &BTreeSet<Index> {
        &self.lacking
    }

    /// Records that the state machine has already applied the entries up to `applied`.
    pub fn resume(&mut self, applied: Index) {
        self.handed = applied;
        self.index.applied(GROUP, applied);
    }

    /// The input that proposes these commands, one entry each.
    pub fn propose(&mut self, commands: impl IntoIterator<Item = Bytes>) -> Input {
        let entries: Vec<_> = commands.into_iter().map(|command| (EntryKind::Normal, command)).collect();
        let bytes = entries.iter().map(|(_, command)| command.len() as u64).sum();
        let count = u32::try_from(entries.len()).unwrap_or(u32::MAX);
        self.held = Payload::Entries(entries);
        Input::Propose(Proposal { count, bytes, payload: HELD })
    }

    /// Decodes a packet from another replica into an input.
    ///
    /// # Errors
    /// If the packet is malformed. Drop it: the sender retransmits what is still needed.
    pub fn receive(&mut self, packet: impl Into<Bytes>) -> Result<Input, MessageError> {
        let Packet { message, payload } = Packet::decode(packet.into())?;
        if let (Body::Append(append), Payload::Entries(entries)) = (&message.body, &payload)
            && !self.index.fits(GROUP, &append.entries, entries.iter().map(|(_, bytes)| bytes))
        {
            // A refetched entry must match the checksum of the lost one.
            return Err(MessageError::Entries);
        }
        let named = (payload != Payload::None).then_some(HELD);
        self.held = payload;
        Ok(Input::Message { message, payload: named })
    }

    /// Encodes a message and its entries for the network. The code that builds a snapshot encodes its chunks with [`Packet`].
    ///
    /// # Errors
    /// If the entries cannot be read.
    pub fn pack(&self, message: &Message) -> Result<Vec<u8>, Unreadable> {
        let payload = match &message.body {
            Body::Append(append) if !append.entries.is_empty() => {
                let first = append.entries.first;
                let gathered = self.read(self.index.gather(GROUP, first, &append.entries.runs));
                let entries = gathered.map_err(|_| Unreadable { to: message.to, index: first })?;
                Payload::Entries(entries.into_iter().map(|entry| (entry.kind, entry.payload)).collect())
            }
            // The log has no snapshot data.
            Body::SnapshotChunk(chunk) => {
                return Err(Unreadable { to: message.to, index: chunk.snapshot.meta.position.index });
            }
            _ => Payload::None,
        };
        Ok(Packet { message: message.clone(), payload }.encode())
    }

    /// Takes the snapshot chunk that [`Output::StoreChunk`](kotoba_consensus::raft::Output::StoreChunk) refers to.
    pub fn chunk(&mut self) -> Bytes {
        match take(&mut self.held) {
            Payload::Chunk(bytes) => bytes,
            Payload::None | Payload::Entries(_) => Bytes::new(),
        }
    }

    /// Performs a write and returns once it is durable, so its token can be passed straight to
    /// [`Replica::written`](kotoba_consensus::raft::Replica::written). If the plan [installs](WritePlan::install) a snapshot, the
    /// state machine must load it between the two calls.
    ///
    /// # Errors
    /// If the disk fails or is full. Report the error with [`Input::Persisted`].
    pub fn write(&mut self, plan: WritePlan) -> Result<WriteToken, WriteError> {
        let token = plan.token;
        let write = GroupWrite::of_plan(GROUP, plan, || match take(&mut self.held) {
            Payload::Entries(entries) => entries,
            Payload::None | Payload::Chunk(_) => Vec::new(),
        });
        if let Some(meta) = &write.install {
            self.handed = meta.position.index;
        }
        self.write_durably(write)?;
        Ok(token)
    }

    /// Compacts the log as [`Output::Purge`](kotoba_consensus::raft::Output::Purge) directs.
    ///
    /// # Errors
    /// If the disk fails or is full.
    pub fn purge(&mut self, meta: SnapshotMeta) -> Result<(), WriteError> {
        self.write_durably(GroupWrite { purge: Some(meta), ..GroupWrite::of(GROUP) })
    }

    /// The commands up to [`Output::Commit`](kotoba_consensus::raft::Output::Commit) that were not handed out yet, in order.
    ///
    /// # Errors
    /// If the entries cannot be read.
    pub fn committed(&mut self, upto: Index) -> Result<Vec<Entry>, GatherError> {
        if upto <= self.handed {
            return Ok(Vec::new());
        }
        let mut entries = self.read(self.index.entries(GROUP, self.handed.next(), upto, u64::MAX))?;
        entries.retain(|entry| entry.kind == EntryKind::Normal);
        self.handed = upto;
        self.index.applied(GROUP, upto);
        Ok(entries)
    }

    /// Closes the log. Returns its disk.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn close(self) -> Result<D, WriteError> {
        self.wal.close()
    }

    fn write_durably(&mut self, write: GroupWrite) -> Result<(), WriteError> {
        self.index.submitted(&write);
        let receipt = self.wal.write(&[write])?;
        self.index.written(&receipt);
        Ok(())
    }

    fn read(&self, gathered: Result<Vec<Entry>, GatherError>) -> Result<Vec<Entry>, GatherError> {
        match gathered {
            Err(GatherError::OnDisk(plan)) => {
                let reader = LogReader::new(self.wal.disk(), self.wal.log_id());
                reader.read(&plan).map_err(|_| GatherError::Damaged)
            }
            other => other,
        }
    }
}
