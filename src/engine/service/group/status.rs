//! The status that each replica gossips to the other members of its group.

use alloc::vec::Vec;
use core::mem;

use kotoba_consensus::raft::{Instant, Replica};
use kotoba_host::{Event, GroupId, Index, ReplicaId};
use serde::{Deserialize, Serialize};

use crate::{Service, application::Application, state::checksum::CheckResult, wire::Message};

/// A changed status is sent in this many gossip rounds, since packets may be lost. It counts as recent for as long.
const ACTIVE_ROUNDS: u32 = 4;
/// An unchanged status is sent once in this many rounds.
const QUIET_ROUNDS: u32 = 32;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Status {
    pub(super) applied: Index,
    /// A committed entry has waited an election timeout for the state machine.
    pub(super) is_lagging: bool,
    pub(super) is_suspended: bool,
    /// The lowest and the highest version of its program.
    pub(super) versions: (u32, u32),
    configuration: Index,
    /// It has no status of the recipient yet.
    wants_reply: bool,
    /// Its latest checksums.
    pub(super) checks: Vec<CheckResult>,
}

#[derive(Debug)]
pub(super) struct Report {
    pub(super) status: Status,
    at: Instant,
}

impl<M: Application, T> Service<M, T> {
    pub(super) fn is_recent(&self, report: &Report) -> bool {
        self.clock.since(report.at) < self.settings.host.timing.election * ACTIVE_ROUNDS
    }

    /// Whether a replica has a leader, and applies its entries in time.
    pub(crate) fn is_current(&self, id: GroupId) -> bool {
        let (Some(group), Some(own)) = (self.groups.get(&id), self.host.replica(id).map(Replica::status))
        else {
            return false;
        };
        let is_behind = |(index, since): (Index, Instant)| {
            index > own.applied && self.clock.since(since) >= self.settings.host.timing.election
        };
        own.role.leader.is_some() && !group.overtaken.is_some_and(is_behind)
    }

    /// A gossip round of one group.
    pub(crate) fn send_status(&mut self, id: GroupId) {
        let (Some(group), Some(own)) = (self.groups.get_mut(&id), self.host.replica(id).map(Replica::status))
        else {
            return;
        };
        group.reports.retain(|member, _| own.configuration.is_member(*member));
        group
            .removed_at
            .take_if(|index| own.configuration_index > *index && own.configuration.is_member(own.id));
        if own.applied < own.commit {
            group.commits.record(self.clock, own.commit, own.applied);
        }
        let is_active = mem::replace(&mut group.reported, own.applied) < own.commit
            || own.role.leader.is_none() && !group.is_removed()
            || group.header.version < *M::VERSIONS.end();
        group.quiet_rounds = if is_active { 0 } else { group.quiet_rounds.wrapping_add(1) };
        if group.quiet_rounds >= ACTIVE_ROUNDS && !group.quiet_rounds.is_multiple_of(QUIET_ROUNDS) {
            return;
        }
        for member in own.configuration.members().into_iter().filter(|member| *member != own.id) {
            self.send_status_to(id, member, true);
        }
        self.compare_checksums(id, true);
        self.supervise(id);
    }

    fn send_status_to(&mut self, id: GroupId, member: ReplicaId, may_ask: bool) {
        let (Some(group), Some(own)) = (self.groups.get(&id), self.host.replica(id).map(Replica::status))
        else {
            return;
        };
        let status = Status {
            applied: own.applied,
            is_lagging: group.commits.lag(self.clock, own.applied) >= self.settings.host.timing.election,
            is_suspended: group.suspension().is_some(),
            versions: M::VERSIONS.into_inner(),
            configuration: own.configuration_index,
            wants_reply: may_ask && !group.reports.contains_key(&member),
            checks: group.checks.iter().copied().collect(),
        };
        self.codec.push(member, &Message::Status(id, status), &[]);
    }

    pub(crate) fn on_status(&mut self, from: ReplicaId, id: GroupId, status: Status) {
        let (Some(group), Some(own)) = (self.groups.get_mut(&id), self.host.replica(id).map(Replica::status))
        else {
            return;
        };
        if !own.configuration.is_member(from) {
            let is_certain = own.role.leader == Some(own.id) && own.configuration_committed;
            if is_certain && status.configuration <= own.configuration_index {
                self.codec.push(from, &Message::Removed(id, own.configuration_index), &[]);
            }
            return;
        }
        group.overtaken.take_if(|(index, _)| *index <= own.applied);
        if status.applied > own.applied && !status.is_suspended && own.configuration.is_voter(from) {
            group.overtaken.get_or_insert((status.applied, self.clock));
        }
        let wants_reply = status.wants_reply;
        group.reports.insert(from, Report { status, at: self.clock });
        if wants_reply {
            self.send_status_to(id, from, false);
        }
        self.compare_checksums(id, false);
        self.supervise(id);
    }

    /// Handles the leader's word that the configuration at `index` lacks this member.
    pub(crate) fn on_removed(&mut self, id: GroupId, index: Index) {
        let (Some(group), Some(own)) = (self.groups.get_mut(&id), self.host.replica(id).map(Replica::status))
        else {
            return;
        };
        if own.configuration_index <= index && group.removed_at.replace(index).is_none() {
            self.emit(Event::Removed(id));
            self.requests.due = self.requests.due.map(|_| self.clock);
        }
    }
}
