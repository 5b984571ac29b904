//! Admission: a replica with a new log may be one that has lost its disk, so it stays silent until that is known to be harmless.
//!
//! - A founder takes part once all other founders have told it that their logs are untouched. Its predecessor can then have neither
//!   voted nor acknowledged an entry.
//! - Otherwise it asks the leader, which commits an entry without it. That entry is the replica's
//!   [floor](kotoba_consensus::raft::Replica::set_floor).
//!
//! The decision is stored before it takes effect. Answers name the asking incarnation, so a delayed one cannot admit a later one.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::mem;

use kotoba_consensus::raft::{Instant, Replica, Status, Term};
use kotoba_host::{Event, GroupId, Position, ReplicaId};
use kotoba_storage::disk::DiskError;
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
/// A longer wait, in election timeouts, is reported.
const REPORT_ELECTIONS: u32 = 5;

#[derive(Debug, Default)]
pub(crate) struct Admissions {
    /// The decisions, as the file will have them. A founder's floor is zero.
    floors: BTreeMap<GroupId, Position>,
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
    pub(crate) fn new(floors: BTreeMap<GroupId, Position>) -> Self {
        Self { floors, ..Self::default() }
    }

    /// The floor of a replica that takes part in its group; `None` while it is silent.
    pub(crate) fn floor(&self, group: GroupId) -> Option<Position> {
        let is_silent = self.waiting.contains_key(&group)
            || self.decided.contains(&group)
            || self.storing.contains(&group);
        (!is_silent).then(|| self.floors.get(&group).copied().unwrap_or_default())
    }

    pub(crate) fn forget(&mut self, group: GroupId) {
        self.waiting.remove(&group);
        self.writer.is_dirty |= self.floors.remove(&group).is_some();
    }

    /// The file's new contents, if a write must begin.
    pub(crate) fn begin_write(&mut self) -> Option<Vec<u8>> {
        self.writer.begin().then(|| {
            self.storing.append(&mut self.decided);
            files::encode(&self.floors)
        })
    }

    fn decide(&mut self, group: GroupId, floor: Position) {
        self.waiting.remove(&group);
        self.floors.insert(group, floor);
        self.decided.insert(group);
        self.writer.is_dirty = true;
    }
}

impl<M: Application, T> Service<M, T> {
    /// Sets the floor of a replica that has just started, before its first input.
    pub(crate) fn begin_admission(&mut self, group: GroupId) {
        let Some(status) = self.host.replica(group).map(Replica::status) else { return };
        if let Some(&floor) = self.admissions.floors.get(&group) {
            self.set_floor(group, floor);
        } else if is_untouched(&status) && !mutant!(EmptiedMemberVotes) {
            self.set_floor(group, Replica::SILENT);
            let untouched = status.configuration.is_voter(self.settings.id).then(BTreeSet::new);
            self.admissions
                .waiting
                .insert(group, Waiting { since: self.clock, untouched, is_reported: false });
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
        for group in Vec::from_iter(self.admissions.waiting.keys().copied()) {
            self.admissions.due = Some(self.clock + self.settings.host.timing.heartbeat);
            self.found_if_safe(group);
            let message = Message::Admit(group, self.incarnation);
            for member in self.addresses.members().filter(|id| *id != self.settings.id) {
                self.codec.push(member, &message, &[]);
            }
        }
    }

    fn found_if_safe(&mut self, group: GroupId) {
        let (Some(waiting), Some(own)) = (self.admissions.waiting.get_mut(&group), self.host.replica(group))
        else {
            return;
        };
        let (founders, election) = (&own.configuration().voters, self.settings.host.timing.election);
        let waited = self.clock.since(waiting.since);
        let is_missing = |id: &&ReplicaId| {
            **id != own.id() && waiting.untouched.as_ref().is_some_and(|it| !it.contains(id))
        };
        let missing = Vec::from_iter(founders.iter().filter(is_missing).copied());
        let may_go_alone = missing.is_empty()
            || self.settings.danger_found_with_majority && 2 * missing.len() < founders.len();
        let has_all = missing.is_empty() && founders.len() > 1;
        if waiting.untouched.is_some()
            && (has_all || may_go_alone && waited >= election * LISTENING_ELECTIONS)
        {
            self.admissions.decide(group, Position::ZERO);
        } else if waited >= election * REPORT_ELECTIONS && !mem::replace(&mut waiting.is_reported, true) {
            self.emit(Event::AwaitingAdmission(group, missing));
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
                waiting.untouched.iter_mut().for_each(|untouched| _ = untouched.insert(from));
                self.found_if_safe(group);
            }
            Verdict::Untouched(_)
                if waiting.untouched.is_some() && !mem::replace(&mut waiting.is_reported, true) =>
            {
                let reason = alloc::format!(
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
