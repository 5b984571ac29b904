//! One group's log, for whoever embeds the core in a program of its own.
//!
//! The core names entries and chunks of snapshots; their bytes are with the embedder. A [`GroupLog`] keeps them for the time
//! of one input, writes them where a [`WritePlan`] wants them, and packs them beside the messages that are about them.
//! Everything here waits for the disk. A program with many groups, or one that must not wait, uses the parts that this is
//! made of: [`WalWriter`], [`LogIndex`], [`Packet`].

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
/// What an input names its payload by: there is one at a time.
const HELD: PayloadId = PayloadId(0);
/// Bytes of entries that stay in memory when they are written and applied.
const CACHE_BYTES: u64 = 4 << 20;

impl RecoveredGroup {
    /// What the group's replica restarts from, with a state machine that holds the effect of the entries up to `applied`. It
    /// is damaged where the log is, until [`WalWriter::mend`] says that only entries are lost.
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
    fn runs_marking(&self, damaged: &BTreeSet<Index>) -> Vec<(Position, u64)> {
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
    /// What the log has to hold before a replica starts that begins with `first` and not with a log of its own: a
    /// [founder](Restored::founder), or one that joins.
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

/// Bytes that a message is about and that cannot be read: it is not sent. [`Input::from`] says so to the replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unreadable {
    /// Whom the message is for.
    pub to: ReplicaId,
    /// The first entry of it, or the index of the snapshot.
    pub index: Index,
}

impl From<Unreadable> for Input {
    fn from(Unreadable { to, index }: Unreadable) -> Self {
        Self::GatherFailed { to, index }
    }
}

/// The log of a replica, and the bytes of the input that it handles.
#[derive(Debug)]
pub struct GroupLog<D: Disk> {
    wal: WalWriter<D>,
    index: LogIndex,
    boot: BootEpoch,
    lacking: BTreeSet<Index>,
    held: Payload,
    /// The last entry that was handed out to be applied.
    handed: Index,
}

impl<D: Disk> GroupLog<D> {
    /// Opens the log on a disk, or begins it, and says what its replica starts from. On a new disk that is `first`:
    /// [`Restored::founder`] for the first members of a group, [`Restored::default`] for one that joins.
    ///
    /// This call takes the state machine to be where the log begins, which after a [purge](Self::purge) is not the empty
    /// state. Prefer [`open_at`](Self::open_at), which lets that be checked.
    ///
    /// # Errors
    /// Where the disk fails, or holds something else.
    pub fn open(disk: D, options: WalOptions, first: Restored) -> Result<(Self, Restored), OpenError> {
        let (mut wal, recovery) = WalWriter::open(disk, options)?;
        let mut index = LogIndex::of_recovery(&recovery, CACHE_BYTES);
        let (mut lacking, mut restored) = (BTreeSet::new(), first);
        match recovery.groups.get(&GROUP) {
            Some(found) => {
                restored = found.restored(found.start.position.index);
                // Where only entries are lost, the log takes writes again: others have them.
                if let Some(lost) = wal.mend(GROUP) {
                    restored.runs = found.runs_marking(&lost);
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

    /// [`open`](Self::open) beside a state machine that has applied the entries up to `applied`; zero for an empty one.
    /// [`Replica::recover`](kotoba_consensus::raft::Replica::recover) then refuses a state that is behind the purged log or ahead of
    /// its end, and [`committed`](Self::committed) continues after `applied`.
    ///
    /// # Errors
    /// Where the disk fails, or holds something else.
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
    /// committed with the term that it was appended in. If a snapshot has taken its place, the outcome is unknown.
    #[must_use]
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.index.term_at(GROUP, index)
    }

    /// How often this log was opened, for [`Settings`](kotoba_consensus::raft::Settings).
    #[must_use]
    pub const fn boot(&self) -> BootEpoch {
        self.boot
    }

    /// Entries whose bytes the disk has lost; nearly always none. They are marked in what `open` returns, so the replica
    /// fetches them from others.
    #[must_use]
    pub const fn lacking(&self) -> &BTreeSet<Index> {
        &self.lacking
    }

    /// The state machine holds the effect of every entry up to this one already.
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

    /// The input that a packet of another replica stands for.
    ///
    /// # Errors
    /// Where it is not well formed. Drop it: the sender repeats what still matters.
    pub fn receive(&mut self, packet: impl Into<Bytes>) -> Result<Input, MessageError> {
        let Packet { message, payload } = Packet::decode(packet.into())?;
        if let (Body::Append(append), Payload::Entries(entries)) = (&message.body, &payload)
            && !self.index.fits(GROUP, &append.entries, entries.iter().map(|(_, bytes)| bytes))
        {
            // What takes the place of lost entries must be those.
            return Err(MessageError::Entries);
        }
        let named = (payload != Payload::None).then_some(HELD);
        self.held = payload;
        Ok(Input::Message { message, payload: named })
    }

    /// A message with the entries that it is about, as bytes for the network. A chunk of a snapshot is packed by whoever has
    /// built it: [`Packet`].
    ///
    /// # Errors
    /// Where they cannot be read.
    pub fn pack(&self, message: &Message) -> Result<Vec<u8>, Unreadable> {
        let payload = match &message.body {
            Body::Append(append) if !append.entries.is_empty() => {
                let first = append.entries.first;
                let gathered = self.read(self.index.gather(GROUP, first, &append.entries.runs));
                let entries = gathered.map_err(|_| Unreadable { to: message.to, index: first })?;
                Payload::Entries(entries.into_iter().map(|entry| (entry.kind, entry.payload)).collect())
            }
            // Whoever builds snapshots packs their parts: this knows the log only.
            Body::SnapshotChunk(chunk) => {
                return Err(Unreadable { to: message.to, index: chunk.snapshot.meta.position.index });
            }
            _ => Payload::None,
        };
        Ok(Packet { message: message.clone(), payload }.encode())
    }

    /// The bytes of the chunk of a snapshot that [`Output::StoreChunk`](kotoba_consensus::raft::Output::StoreChunk) is about.
    pub fn chunk(&mut self) -> Bytes {
        match take(&mut self.held) {
            Payload::Chunk(bytes) => bytes,
            Payload::None | Payload::Entries(_) => Bytes::new(),
        }
    }

    /// Carries out a write. When it returns, the write is durable:
    /// [`Replica::written`](kotoba_consensus::raft::Replica::written) may be told its token at once. Where the plan
    /// [installs](WritePlan::install) a snapshot, the state machine takes it between the two.
    ///
    /// # Errors
    /// Where the disk fails or is full: what [`Input::Persisted`] is to say.
    pub fn write(&mut self, plan: WritePlan) -> Result<WriteToken, WriteError> {
        let token = plan.token;
        let write = GroupWrite::of_plan(GROUP, plan, || match take(&mut self.held) {
            Payload::Entries(entries) => entries,
            Payload::None | Payload::Chunk(_) => Vec::new(),
        });
        if let Some(meta) = &write.install {
            self.handed = meta.position.index;
        }
        self.carry_out(write)?;
        Ok(token)
    }

    /// Forgets the log up to where [`Output::Purge`](kotoba_consensus::raft::Output::Purge) says.
    ///
    /// # Errors
    /// Where the disk fails or is full.
    pub fn purge(&mut self, meta: SnapshotMeta) -> Result<(), WriteError> {
        self.carry_out(GroupWrite { purge: Some(meta), ..GroupWrite::of(GROUP) })
    }

    /// The commands up to [`Output::Commit`](kotoba_consensus::raft::Output::Commit) that were not handed out yet, in order.
    ///
    /// # Errors
    /// Where they cannot be read.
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
    /// Where the disk fails.
    pub fn close(self) -> Result<D, WriteError> {
        self.wal.close()
    }

    fn carry_out(&mut self, write: GroupWrite) -> Result<(), WriteError> {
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
