//! Witness hosts, and the availability of groups in which they vote.

use kotoba_db_cluster::raft::{Configuration, ConfigurationChange, GroupId, Position, ReplicaId, RoleKind};

use super::{
    World,
    host::{Damage, Host},
};
use crate::{
    atlas::{self, Copies},
    choice::Topic,
    machine::StateMachine,
};

/// Chance that an operator's round toggles whether a group accepts lone copies.
const SECOND_THOUGHTS: u32 = 20;

impl<M: StateMachine> World<M> {
    /// Whether a host's replicas are witnesses. Only the last of the initial hosts can be.
    pub(super) fn is_witness_host(&self, at: usize) -> bool {
        let hosts = self.profile.hosts as usize;
        (hosts - self.profile.witnesses as usize..hosts).contains(&at)
    }

    /// Whether a replica is, or was, a witness.
    pub(super) fn is_witness(&self, group: GroupId, replica: ReplicaId) -> bool {
        let place = self.places[&group].iter().find(|(known, _)| *known == replica);
        place.is_some_and(|(_, peer)| self.is_witness_host(self.peers[peer]))
    }

    /// A group of these voters.
    pub(super) fn members_of(&self, group: GroupId, voters: &[ReplicaId]) -> Configuration {
        let mut voters = voters.to_vec();
        voters.sort_unstable();
        let witnesses = voters.iter().copied().filter(|voter| self.is_witness(group, *voter)).collect();
        let known = self.in_force.get(&group).map(|members| members.committed_members().lone_copy);
        let lone_copy = known.unwrap_or(self.profile.lone_copy);
        Configuration { voters, witnesses, lone_copy, ..Configuration::default() }
    }

    /// Whether these voters, plus optionally a new one on the host `more`, are valid under any lone-copy setting that may be in effect.
    pub(super) fn can_consist_of(&self, group: GroupId, voters: &[ReplicaId], more: Option<usize>) -> bool {
        let lone_copy = self.in_force[&group].are(|members| members.lone_copy);
        let mut members = Configuration { lone_copy, ..self.members_of(group, voters) };
        if more.is_some_and(|at| self.is_witness_host(at)) {
            // The new replica's id sorts after all others.
            let new = ReplicaId(u64::MAX);
            members.voters.push(new);
            members.witnesses.push(new);
        }
        members.check().is_ok()
    }

    /// Whether any group commits with a single full copy, so that losing a full replica may lose entries.
    pub(super) fn relies_on_lone_copies(&self) -> bool {
        let content = |members: &Configuration| members.lone_copy && !members.witnesses.is_empty();
        self.profile.witnesses > 0 && self.in_force.values().any(|members| !members.are(|it| !content(it)))
    }

    /// May toggle whether a group accepts lone copies, unless it could then not recover from existing disk damage.
    pub(super) fn maybe_think_again(&mut self, at: usize, group: GroupId) {
        if self.profile.witnesses == 0
            || self.calm
            || !self.choices.chance(Topic::Operator, 2, SECOND_THOUGHTS)
            || !self.is_settled(group)
        {
            return;
        }
        let wanted = &self.wanted[&group];
        let accept = !self.in_force[&group].committed_members().lone_copy;
        let is_sound = |replica| {
            self.host_of(group, replica).is_some_and(|host| self.hosts[host].damage == Damage::None)
        };
        let gets_by = self.in_force[&group].are(|members| {
            let members = Configuration { lone_copy: accept, ..members.clone() };
            members.check().is_ok() && atlas::gets_by(&members, wanted, is_sound)
        });
        if gets_by {
            self.ask_for(at, group, ConfigurationChange::AcceptLoneCopy(accept));
        }
    }
}

/// Whether hosts with a quorum of a group can make progress, given what its witnesses have recorded.
pub(super) fn can_go_on<M: StateMachine>(
    hosts: &[Host<M>],
    core: &[usize],
    group: GroupId,
    members: &Configuration,
) -> bool {
    let voters = core.iter().filter_map(|&at| {
        let replica = hosts[at].groups.get(&group)?.replica;
        members.is_voter(replica).then_some((at, replica))
    });
    let full = voters.clone().filter(|(_, replica)| !members.is_witness(*replica));
    match Copies::of(members, |voter| full.clone().any(|(_, replica)| replica == voter)) {
        Copies::Enough => true,
        Copies::TooFew => false,
        // The missing replicas may tell witnesses of later entries.
        Copies::Doubtful if !members.lone_copy => false,
        // The full replica with the longest log must be electable by a majority.
        Copies::Doubtful => {
            let most = full.map(|(at, _)| last_of(&hosts[at], group, false)).max_by_key(order);
            let lets = |voter: &ReplicaId| {
                let mut voters = voters.clone();
                let place = voters.find(|(_, replica)| replica == voter);
                place.is_some_and(|(at, _)| {
                    let witness = members.is_witness(*voter);
                    let last = last_of(&hosts[at], group, witness);
                    !witness || most.is_some_and(|most| most.is_up_to_date_with(last))
                })
            };
            [&members.voters, &members.outgoing].into_iter().all(|half| {
                half.is_empty() || 2 * half.iter().filter(|voter| lets(voter)).count() > half.len()
            })
        }
    }
}

fn order(position: &Position) -> (u64, u64) {
    (position.term.0, position.index.0)
}

/// The last position in a host's log. `most` selects whether entries that a crash may have torn count.
fn last_of<M: StateMachine>(host: &Host<M>, group: GroupId, most: bool) -> Position {
    if let Some(process) = &host.process
        && let Some(replica) = process.node().replica(group)
    {
        // Entries may be lost if their flush has failed, or will once a full disk has space.
        let loses_batch = process.flush_fails && process.writing.is_some();
        let sure = most || (replica.role().role != RoleKind::Faulted && !loses_batch);
        return if sure { replica.last() } else { Position::ZERO };
    }
    let kept = host.kept.as_ref().map(|(before, after)| if most { after } else { before });
    kept.and_then(|kept| kept.durable(group)).map_or(Position::ZERO, |(_, _, entries)| entries.last())
}
