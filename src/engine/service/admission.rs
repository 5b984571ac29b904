//! Admission: a replica with a new log may be one that has lost its disk, so it stays silent until that is known to be harmless.
//!
//! - A founder takes part once all other founders have told it that their logs are untouched. Its predecessor can then have neither
//!   voted nor acknowledged an entry.
//! - A *watermark* says that in advance, so that later groups can be founded while a member is down. It is the highest group id that
//!   another member had used when it first answered this directory. The predecessor was gone by then, and has no part in a higher group.
//! - Otherwise it asks the leader, which commits an entry without it. That entry is the replica's
//!   [floor](kotoba_consensus::raft::Replica::set_floor).
//!
//! The decision is stored before it takes effect. Answers name the asking incarnation, so a delayed one cannot admit a later one.

use alloc::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    format,
    vec::Vec,
};
use core::mem;

use kotoba_consensus::raft::{Instant, Replica, Status, Term};
use kotoba_host::{Event, GroupId, Position, ReplicaId, SnapshotStore, StartError};
use kotoba_storage::disk::{AppendDisk, DiskError};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    Service,
    application::Application,
    executor::HostTag,
    files::{self, Writer},
    serialized::to_vec,
    state::entry::RequestId,
    wire::{Message, Verdict},
};

pub(crate) const FILE: &str = "admissions";
/// A founder that cannot wait for all others first listens this many election timeouts for members of an existing group.
const LISTENING_ELECTIONS: u32 = 2;
/// A founder that may rely on watermarks first waits this many heartbeats for the other founders.
const ANSWER_HEARTBEATS: u32 = 2;
/// A longer wait, in election timeouts, is reported.
const REPORT_ELECTIONS: u32 = 5;

/// The contents of the file.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Stored {
    /// The decisions. A founder's floor is zero.
    floors: BTreeMap<GroupId, Position>,
    watermarks: BTreeMap<ReplicaId, Option<GroupId>>,
}

#[derive(Debug, Default)]
pub(crate) struct Admissions {
    stored: Stored,
    waiting: BTreeMap<GroupId, Waiting>,
    /// The decisions that are not stored yet, and those of the write in flight.
    decided: BTreeSet<GroupId>,
    storing: BTreeSet<GroupId>,
    pub(crate) writer: Writer,
    /// When the waiting replicas ask again.
    pub(crate) due: Option<Instant>,
    /// At a leader: the replicas whose entry is in flight.
    pub(crate) admitting: BTreeSet<(GroupId, ReplicaId)>,
}

#[derive(Debug)]
struct Waiting {
    since: Instant,
    /// The other founders whose logs are untouched; `None` if the group exists already.
    untouched: Option<BTreeSet<ReplicaId>>,
    /// The members that last reported other founders or another initial state.
    conflicts: BTreeSet<ReplicaId>,
    is_reported: bool,
}

/// The first election is that of term 2.
fn is_untouched(status: &Status) -> bool {
    status.role.term <= Term(1)
}

/// Identifies the founders and the initial state's position.
fn genesis(status: &Status) -> u64 {
    xxh3_64(&to_vec(&(status.start, &status.configuration.voters)))
}

impl Admissions {
    /// Reads the file. If a group's log is gone, its floor and all watermarks are deleted first, because they must not admit a new log.
    /// The log of a removed group is not lost: a crash may have come between its removal and the next write of the file.
    pub(crate) fn read<D: AppendDisk>(
        snapshots: &mut SnapshotStore<D>,
        groups: &[GroupId],
        removed: &BTreeSet<GroupId>,
    ) -> Result<Self, StartError> {
        let failed = |error| {
            StartError::Disk(DiskError::Failed(format!(
                "snapshots/{FILE}: {error}; next: check the disk, or empty the directory"
            )))
        };
        let mut stored: Stored = files::read(&snapshots.disk, FILE).map_err(failed)?.unwrap_or_default();
        stored.floors.retain(|group, _| !removed.contains(group) || mutant!(RemovalClearsWatermarks));
        let lost = stored.floors.extract_if(.., |group, _| groups.binary_search(group).is_err()).count();
        if lost > 0 || groups.is_empty() && !stored.watermarks.is_empty() {
            stored.watermarks.clear();
            snapshots.replace_file(FILE, &files::encode(&stored)).map_err(failed)?;
        }
        Ok(Self { stored, ..Self::default() })
    }

    /// The floor of a replica that takes part in its group; `None` while it is silent.
    pub(crate) fn floor(&self, group: GroupId) -> Option<Position> {
        let is_silent = self.waiting.contains_key(&group)
            || self.decided.contains(&group)
            || self.storing.contains(&group);
        (!is_silent).then(|| self.stored.floors.get(&group).copied().unwrap_or_default())
    }

    pub(crate) fn forget(&mut self, group: GroupId) {
        self.waiting.remove(&group);
        self.writer.is_dirty |= self.stored.floors.remove(&group).is_some();
    }

    /// The file's new contents, if a write must begin.
    pub(crate) fn begin_write(&mut self) -> Option<Vec<u8>> {
        self.writer.begin().then(|| {
            self.storing.append(&mut self.decided);
            files::encode(&self.stored)
        })
    }

    fn decide(&mut self, group: GroupId, floor: Position) {
        self.waiting.remove(&group);
        self.stored.floors.insert(group, floor);
        self.decided.insert(group);
        self.writer.is_dirty = true;
    }
}

impl<M: Application, T> Service<M, T> {
    /// Sets the floor of a replica that has just started, before its first input.
    pub(crate) fn begin_admission(&mut self, group: GroupId) {
        let Some(status) = self.host.replica(group).map(Replica::status) else { return };
        if let Some(&floor) = self.admissions.stored.floors.get(&group) {
            self.set_floor(group, floor);
        } else if is_untouched(&status) && !mutant!(EmptiedMemberVotes) {
            self.set_floor(group, Replica::SILENT);
            let untouched = status.configuration.is_voter(self.settings.id).then(BTreeSet::new);
            self.admissions.waiting.insert(
                group,
                Waiting { since: self.clock, untouched, conflicts: BTreeSet::new(), is_reported: false },
            );
            self.admissions.due = Some(self.clock);
        }
    }

    fn set_floor(&mut self, group: GroupId, floor: Position) {
        let now = self.clock.since(Instant(0)).into();
        self.host.engine().set_floor(now, group, floor);
    }

    pub(crate) fn admissions_stored(&mut self, result: &Result<(), DiskError>) {
        if let Some(error) = self.admissions.writer.end(result) {
            self.warn_of_file("write", FILE, &error);
        }
        if result.is_ok() {
            for group in mem::take(&mut self.admissions.storing) {
                self.set_floor(group, self.admissions.floor(group).unwrap_or(Replica::SILENT));
            }
        }
    }

    /// Asks every known member again. A silent replica does not learn who leads.
    pub(crate) fn ask_for_admission(&mut self) {
        if self.admissions.due.take_if(|due| *due <= self.clock).is_none() {
            return;
        }
        self.ask_for_watermarks();
        for group in Vec::from_iter(self.admissions.waiting.keys().copied()) {
            self.admissions.due = Some(self.clock + self.settings.host.timing.heartbeat);
            self.found_if_safe(group);
            let message = Message::Admit(group, self.incarnation);
            for member in self.addresses.members().filter(|id| *id != self.settings.id) {
                self.codec.push(member, &message, &[]);
            }
        }
    }

    pub(crate) fn ask_for_watermarks(&mut self) {
        let is_missing =
            |id: &ReplicaId| *id != self.settings.id && !self.admissions.stored.watermarks.contains_key(id);
        for member in self.addresses.members().filter(is_missing) {
            self.codec.push(member, &Message::AskWatermark(self.incarnation), &[]);
        }
    }

    pub(crate) fn on_ask_watermark(&mut self, from: ReplicaId, incarnation: u64) {
        let is_used =
            |group: &GroupId| self.host.replica(*group).is_none_or(|it| !is_untouched(&it.status()));
        let highest = self.host.groups().into_iter().rfind(is_used);
        let watermark = highest.max(self.host.engine().removed_groups().max());
        self.codec.push(from, &Message::Watermark(incarnation, watermark), &[]);
    }

    pub(crate) fn on_watermark(&mut self, from: ReplicaId, incarnation: u64, watermark: Option<GroupId>) {
        if incarnation == self.incarnation
            && let Entry::Vacant(entry) = self.admissions.stored.watermarks.entry(from)
        {
            entry.insert(watermark);
            self.admissions.writer.is_dirty = true;
        }
    }

    fn found_if_safe(&mut self, group: GroupId) {
        let (Some(waiting), Some(own)) = (self.admissions.waiting.get_mut(&group), self.host.replica(group))
        else {
            return;
        };
        let (founders, timing) = (&own.configuration().voters, self.settings.host.timing);
        let (watermarks, waited) = (&self.admissions.stored.watermarks, self.clock.since(waiting.since));
        let others = founders.iter().copied().filter(|id| *id != own.id());
        let silent = others.filter(|id| waiting.untouched.as_ref().is_none_or(|it| !it.contains(id)));
        let (vouching, missing): (Vec<_>, Vec<_>) =
            silent.partition(|id| watermarks.get(id).is_some_and(|highest| *highest < Some(group)));
        let has_majority = 2 * (vouching.len() + missing.len()) < founders.len();
        let has_listened = waited >= timing.election * LISTENING_ELECTIONS;
        let is_safe = match waiting.untouched {
            _ if !waiting.conflicts.is_empty() || !founders.contains(&own.id()) => false,
            None => missing.is_empty() && !vouching.is_empty(),
            Some(_) if founders.len() == 1 => has_listened,
            Some(_) if !missing.is_empty() => {
                self.settings.danger_found_with_majority && has_majority && has_listened
            }
            // A founder that is up gets the time to report a conflict.
            Some(_) => vouching.is_empty() || has_majority && waited >= timing.heartbeat * ANSWER_HEARTBEATS,
        };
        if is_safe {
            self.admissions.decide(group, Position::ZERO);
        } else if waited >= timing.election * REPORT_ELECTIONS
            && !mem::replace(&mut waiting.is_reported, true)
        {
            let awaited = waiting.untouched.as_ref().map(|_| [missing, vouching].concat());
            self.emit(Event::AwaitingAdmission(group, awaited.unwrap_or_default()));
        }
    }

    /// Answers a silent replica.
    pub(crate) fn on_admit(&mut self, from: ReplicaId, group: GroupId, incarnation: u64) {
        let Some(status) = self.host.replica(group).map(Replica::status) else { return };
        let is_founder = status.configuration.is_voter(self.settings.id);
        let verdict = match self.term_as_leader(group) {
            Some(term) if status.configuration.is_member(from) => {
                if self.admissions.admitting.insert((group, from)) {
                    let entry = self.command_entry(&RequestId::NO_OP.with_command(&[]));
                    self.host.propose(
                        group,
                        entry,
                        HostTag::Admission { group, member: from, incarnation, term },
                    );
                }
                Verdict::Exists
            }
            _ if !is_untouched(&status) => Verdict::Exists,
            _ if is_founder => Verdict::Untouched(genesis(&status)),
            _ => return,
        };
        self.codec.push(from, &Message::Verdict(group, incarnation, verdict), &[]);
    }

    pub(crate) fn on_verdict(&mut self, from: ReplicaId, group: GroupId, incarnation: u64, verdict: Verdict) {
        let waiting = self.admissions.waiting.get_mut(&group).filter(|_| incarnation == self.incarnation);
        let (Some(waiting), Some(own)) = (waiting, self.host.replica(group)) else { return };
        match verdict {
            Verdict::Untouched(theirs) if theirs == genesis(&own.status()) => {
                waiting.conflicts.remove(&from);
                waiting.untouched.iter_mut().for_each(|untouched| _ = untouched.insert(from));
                self.found_if_safe(group);
            }
            Verdict::Untouched(_)
                if waiting.untouched.is_some()
                    && own.configuration().is_voter(from)
                    && waiting.conflicts.insert(from) =>
            {
                waiting.is_reported = true;
                let reason = format!(
                    "member {} has other founders or another import; next: empty the directories, and start all alike",
                    from.0
                );
                self.emit(Event::Warning(group, reason));
            }
            Verdict::Untouched(_) => {}
            Verdict::Exists => waiting.untouched = None,
            Verdict::Admitted(floor) => {
                // The predecessor may have promised a lease, which this replica must not break.
                let promise = self.settings.host.timing.lease.map(|lease| lease.promise.duration());
                if promise.is_none_or(|promise| self.clock.since(waiting.since) >= promise) {
                    self.admissions.decide(group, floor);
                }
            }
        }
    }
}
