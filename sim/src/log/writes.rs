//! Draws writes: those that Raft would make, and those that the log must refuse.

use kotoba_db_cluster::{
    raft::{
        Configuration, EntryRange, GroupId, HardState, Index, Position, ReplicaId, SnapshotMeta, Term,
        TermRuns,
    },
    storage::wal::{Entry, EntryKind, GroupWrite, WriteError, codec::SEGMENT_BYTES_MIN},
};

use super::world::{World, violation};
use crate::{
    check::{Check, Verdict},
    choice::Topic,
    situations::Situation,
};

impl World<'_> {
    fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    fn new_term(&mut self) -> HardState {
        let vote = Some(ReplicaId(self.below(Topic::Client, 3))).filter(|vote| vote.0 > 0);
        HardState { term: Term(self.next_serial()), vote, promise: None }
    }

    fn configuration(&mut self) -> Configuration {
        Configuration::of_voters([ReplicaId(self.next_serial())]).expect("one voter is enough")
    }

    fn snapshot(&mut self, position: Position) -> SnapshotMeta {
        SnapshotMeta { position, configuration: self.configuration() }
    }

    /// A normal entry's payload begins with its serial.
    fn entry(&mut self, index: Index, term: Term) -> Entry {
        let (kind, length) = match self.below(Topic::Client, 200) {
            1..20 => (EntryKind::Empty, 0),
            20..50 => (EntryKind::Configuration, 0),
            50 => (EntryKind::Normal, SEGMENT_BYTES_MIN),
            _ => (EntryKind::Normal, 8 + self.below(Topic::Client, self.profile.payload_bytes_max)),
        };
        let payload = match kind {
            EntryKind::Configuration => self.configuration().encode(),
            _ => self.next_serial().to_le_bytes().into_iter().cycle().take(length as usize).collect(),
        };
        Entry { index, term, kind, payload: payload.into() }
    }

    fn entries(&mut self, after: Index, term: Term, least: u64) -> Vec<Entry> {
        let count = least + self.below(Topic::Client, 4);
        (1..=count).map(|step| self.entry(Index(after.0 + step), term)).collect()
    }

    /// A write that continues the submitted log of a group.
    pub(super) fn draw_write(&mut self, group: GroupId) -> GroupWrite {
        let (mut write, kind) = (GroupWrite::of(group), self.below(Topic::Client, 40));
        let Some(log) = self.submitted.0.get(&group).filter(|log| !log.is_damaged && kind != 39).cloned()
        else {
            write.remove = self.submitted.0.contains_key(&group);
            if !write.remove || self.below(Topic::Client, 2) == 0 {
                let hard_state = self.new_term();
                let is_founder = self.below(Topic::Client, 2) == 0;
                write.install = is_founder.then(|| self.snapshot(Position::new(Index(1), hard_state.term)));
                write.hard_state = Some(hard_state);
            }
            return write;
        };
        let (last, applied) = (log.last().index, self.applied(group));
        let unapplied = Index(applied.0 + self.below(Topic::Client, last.0 - applied.0 + 1));
        match kind {
            0..18 => write.entries = self.entries(last, log.hard_state.term, 1),
            18..23 => {
                let hard_state = self.new_term();
                (write.hard_state, write.truncate_from) = (Some(hard_state), Some(unapplied.next()));
                write.entries = self.entries(unapplied, hard_state.term, 0);
            }
            23..27 => write.hard_state = Some(self.new_term()),
            27..30 => {
                // A snapshot that the log continues, or one that replaces it.
                let held = log.entry(unapplied).map(Entry::position).filter(|_| kind == 27);
                let position = held.unwrap_or_else(|| {
                    let hard_state = self.new_term();
                    let index = Index(unapplied.0 + 1 + self.below(Topic::Client, 3));
                    (write.hard_state, write.truncate_from) = (Some(hard_state), Some(index.next()));
                    Position::new(index, hard_state.term)
                });
                write.install = Some(self.snapshot(position));
            }
            _ => {
                let index = Index(applied.0.saturating_sub(self.below(Topic::Client, 3)));
                write.purge = log.entry(index).map(|entry| self.snapshot(entry.position()));
                if write.purge.is_none() || kind > 36 {
                    write.entries = self.entries(last, log.hard_state.term, 1);
                }
            }
        }
        write
    }

    /// A write that does not continue the durable log is refused. The other checks see that it changes nothing.
    pub(super) fn check_refusal(&mut self, group: GroupId) -> Verdict {
        let Some(log) = self.durable.0.get(&group).cloned() else { return Ok(()) };
        let (start, last, mut write) = (log.start.position, log.last(), GroupWrite::of(group));
        match self.below(Topic::Client, 5) {
            _ if log.is_damaged => write.hard_state = Some(self.new_term()),
            0 => write.truncate_from = Some(start.index),
            1 => write.purge = Some(self.snapshot(Position::new(last.index.next(), last.term))),
            2 if start.index > Index(1) => {
                write.install = Some(self.snapshot(Position::new(start.index.previous(), start.term)));
            }
            3 => {
                let mut other = self.entry(log.lost.last().copied().unwrap_or(last.index), last.term);
                other.term = log.entry(other.index).map_or(other.term, |entry| entry.term);
                write.entries = vec![other];
            }
            _ => write.entries = self.entries(last.index.next(), last.term, 1),
        }
        match self.writer.write(std::slice::from_ref(&write)) {
            Err(WriteError::Damaged(_)) if log.is_damaged => Ok(()),
            Err(WriteError::OutOfOrder { .. }) if !log.is_damaged => Ok(()),
            other => Err(violation(
                Check::Recovery,
                format!("{group} has {start} to {last}, and {write:?} ends with {other:?}"),
            )),
        }
    }

    /// Another replica returns the last entry whose payload is lost.
    pub(super) fn repair(&mut self, group: GroupId) -> Verdict {
        let log = self.submitted.0.get(&group).filter(|log| !log.is_damaged);
        let Some(entry) = log.and_then(|log| log.entry(*log.lost.last()?)).cloned() else { return Ok(()) };
        let range = |term| {
            let runs = TermRuns::one(Position::new(entry.index, term));
            EntryRange { first: entry.index, bytes: 0, runs }
        };
        let (own, later, wrong) = (range(entry.term), range(entry.term.next()), entry.payload.slice(1..));
        let fits = [(&own, &entry.payload), (&own, &wrong), (&later, &wrong)]
            .map(|(range, payload)| self.index.fits(group, range, [payload]));
        if fits != [true, false, true] {
            let what =
                format!("{group}: the lost {}, another payload and another term fit {fits:?}", entry.index);
            return Err(violation(Check::Recovery, what));
        }
        self.situations.count(Situation::Mended);
        self.submit(GroupWrite { entries: vec![entry], ..GroupWrite::of(group) });
        if self.below(Topic::Client, 3) == 1 {
            let write = self.draw_write(group);
            self.submit(write);
        }
        self.flush(self.pending.len())
    }
}
