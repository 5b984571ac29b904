//! Simulated operators, who choose new members and reconcile each group towards them.

use kotoba_db_cluster::{
    placement::next_step_towards,
    raft::{ConfigurationChange, GroupId, Input, Replica, ReplicaId},
};

use super::World;
use crate::{choice::Topic, machine::StateMachine, trace::Kind};

/// The interval between reconciliations.
pub(super) const EVERY_NANOS: u64 = 250_000_000;
/// The maximum number of desired voters.
const VOTERS_MAX: usize = 5;

impl<M: StateMachine> World<M> {
    /// Moves every group one step towards its desired members.
    pub(super) fn administer(&mut self) {
        self.replace_damaged();
        self.forget_needless();
        let groups: Vec<GroupId> = self.wanted.keys().copied().collect();
        for group in groups {
            let leaders: Vec<usize> = (0..self.hosts.len()).filter(|&at| self.leads(at, group)).collect();
            for at in leaders {
                self.take_step(at, group);
                self.maybe_think_again(at, group);
                self.maybe_transfer(at, group);
            }
        }
    }

    fn leads(&self, at: usize, group: GroupId) -> bool {
        let host = &self.hosts[at];
        host.is_running(self.now)
            && host
                .process
                .as_ref()
                .and_then(|process| process.node().replica(group))
                .is_some_and(|replica| replica.role().role == kotoba_db_cluster::raft::RoleKind::Leader)
    }

    fn take_step(&mut self, at: usize, group: GroupId) {
        let process = self.hosts[at].process.as_ref().expect("it leads");
        let replica = process.node().replica(group).expect("it leads");
        let desired = self.wanted[&group].clone();
        let mut change = self.next_step(replica, group, &desired);
        // An impatient operator promotes any learner.
        if self.profile.administration.resizes > 0
            && let Some(&learner) = replica.configuration().learners.first()
            && self.choices.chance(Topic::Operator, 0, 100)
        {
            change = Some(ConfigurationChange::Promote(learner));
        }
        // Another makes the whole change at once, promoting every replica that can vote.
        if change.is_some() && self.choices.chance(Topic::Operator, 1, 200) {
            let is_full = |replica| !self.is_witness(group, replica);
            change = Some(all_at_once(replica, &desired, is_full));
        }
        let Some(change) = change else { return };
        self.ask_for(at, group, change.clone());
        // A concurrent operator requests the same step, or the next one.
        if self.choices.chance(Topic::Operator, 0, 50) {
            self.ask_for(at, group, change);
        }
        if self.choices.chance(Topic::Operator, 0, self.profile.administration.impatience) {
            self.take_next_step(at, group, &desired);
        }
    }

    fn next_step(
        &self,
        leader: &Replica,
        group: GroupId,
        desired: &[ReplicaId],
    ) -> Option<ConfigurationChange> {
        let desired = self.members_of(group, desired);
        let caught_up = |member| leader.has_caught_up(member);
        next_step_towards(leader.configuration(), &desired, caught_up, |_| true)
    }

    /// Requests the next step without waiting for the previous one. The leader must refuse.
    fn take_next_step(&mut self, at: usize, group: GroupId, desired: &[ReplicaId]) {
        let Some(process) = &self.hosts[at].process else { return };
        let Some(replica) = process.node().replica(group) else { return };
        let change = self.next_step(replica, group, desired);
        if let Some(change) = change {
            self.ask_for(at, group, change);
        }
    }

    /// May transfer leadership, to the best follower or to a named one.
    fn maybe_transfer(&mut self, at: usize, group: GroupId) {
        if !self.choices.chance(Topic::Transfer, group.0, self.profile.administration.transfers)
            || !self.leads(at, group)
        {
            return;
        }
        let replica = self.hosts[at].process.as_ref().and_then(|process| process.node().replica(group));
        let members = replica.map(|replica| replica.configuration().members()).unwrap_or_default();
        let chosen = self.choices.below(Topic::Transfer, group.0, members.len() as u64 + 1);
        let to = usize::try_from(chosen).ok().and_then(|chosen| members.get(chosen.checked_sub(1)?)).copied();
        self.say(Kind::Members, Some(at), || format!("{group}: asked to let {to:?} lead"));
        self.owe(at, group, |answers| answers.transfer());
        self.group_input(at, group, Input::TransferLeadership(to));
        self.check_group(at, group);
    }

    /// Requests a change from a leader right after its election.
    pub(super) fn hasty(&mut self, at: usize, group: GroupId) {
        if self.operators && self.leads(at, group) {
            self.take_step(at, group);
            self.maybe_transfer(at, group);
        }
    }

    /// Damaged directories are wiped: what they held is lost already.
    fn replace_damaged(&mut self) {
        for at in 0..self.hosts.len() {
            if self.hosts[at].damage == super::host::Damage::Known {
                self.wipe(at);
            }
        }
    }

    /// Whether a group has exactly its desired members, and that configuration is final.
    pub(super) fn is_settled(&self, group: GroupId) -> bool {
        let Some(leader) = self.leader_of(group) else { return false };
        let process = self.hosts[leader].process.as_ref().expect("it leads");
        let status = process.node().replica(group).expect("it leads").status();
        status.configuration_committed
            && status.configuration == self.members_of(group, &self.wanted[&group])
            // A removed leader transfers leadership.
            && status.configuration.is_voter(status.id)
            // No later leader may have another configuration. A removed replica may be in any term.
            && self.knows_latest(group, leader)
    }

    fn knows_latest(&self, group: GroupId, leader: usize) -> bool {
        let term = |at: usize| {
            let replica = self.hosts[at].process.as_ref()?.node().replica(group)?;
            Some(replica.role().term)
        };
        let Some(leading) = self.hosts[leader].process.as_ref().and_then(|it| it.node().replica(group))
        else {
            return false;
        };
        let configuration = leading.configuration();
        let counts = |at: &usize| {
            let stored = self.hosts[*at].groups.get(&group);
            stored.is_some_and(|stored| {
                configuration.is_member(stored.replica) || self.wanted[&group].contains(&stored.replica)
            })
        };
        (0..self.hosts.len()).filter(counts).all(|at| term(at) <= term(leader))
    }

    /// Chooses new voters for a group.
    pub(super) fn resize(&mut self) {
        let groups = u64::from(self.profile.groups);
        let group = self.choices.below(Topic::Members, 0, groups) + 1;
        let group = GroupId(u32::try_from(group).expect("few groups"));
        // Sometimes several of them at once.
        for _ in 0..=self.choices.below(Topic::Members, 1, 3) {
            self.resize_by_one(group);
        }
    }

    fn resize_by_one(&mut self, group: GroupId) {
        let wanted = self.wanted[&group].clone();
        let outsiders: Vec<usize> = (0..self.hosts.len())
            .filter(|&at| {
                let stored = self.hosts[at].groups.get(&group);
                stored.is_none_or(|stored| !wanted.contains(&stored.replica))
            })
            .collect();
        let shrink = self.choices.below(Topic::Members, 0, 2) == 1;
        if shrink && wanted.len() > 2 {
            let gone =
                usize::try_from(self.choices.below(Topic::Members, 0, wanted.len() as u64)).expect("few");
            let replica: ReplicaId = wanted[gone];
            let left: Vec<_> = wanted.into_iter().filter(|known| *known != replica).collect();
            if self.can_consist_of(group, &left, None) && self.gets_by(group, &left, None) {
                self.say(Kind::Members, None, || format!("{group} shall lose {replica}"));
                self.wanted.insert(group, left);
            }
        } else if wanted.len() < VOTERS_MAX && !outsiders.is_empty() {
            let chosen =
                usize::try_from(self.choices.below(Topic::Members, 0, outsiders.len() as u64)).expect("few");
            self.grow(group, outsiders[chosen]);
        }
    }

    /// A host gets a new replica of a group: its process is stopped, told, and started again.
    fn grow(&mut self, group: GroupId, at: usize) {
        let stored = self.hosts[at].groups.get(&group).map(|stored| stored.replica);
        // A removed replica may not know it yet; its number is never used again.
        if let Some(old) = stored {
            let member = |host: &super::host::Host<M>| {
                let replica = host.process.as_ref().and_then(|process| process.node().replica(group));
                replica.is_some_and(|replica| replica.configuration().is_member(old))
            };
            if self.hosts.iter().any(member)
                && self.leader_of(group).is_some_and(|leader| member(&self.hosts[leader]))
            {
                return;
            }
        }
        if !self.can_consist_of(group, &self.wanted[&group], Some(at)) {
            return;
        }
        // The old replica is discarded, even if a configuration still lists it.
        if !self.gets_by(group, &self.wanted[&group], stored) {
            return;
        }
        self.crash(at);
        // The crash may have damaged its disk: it must be replaced before anything is added to it.
        if self.hosts[at].damage != super::host::Damage::None {
            return;
        }
        let replica = self.mint_replica(group, at);
        self.wanted.get_mut(&group).expect("known").push(replica);
        self.say(Kind::Members, Some(at), || format!("{group} shall have {replica} here"));
        self.spread_routes();
    }
}

/// The members that are wanted, as far as they have caught up, and the others as learners.
fn all_at_once(
    leader: &Replica,
    desired: &[ReplicaId],
    is_full: impl Fn(ReplicaId) -> bool,
) -> ConfigurationChange {
    let ready = |replica: &ReplicaId| {
        leader.configuration().voters.contains(replica) || leader.has_caught_up(*replica)
    };
    let (voters, mut learners): (_, Vec<ReplicaId>) = desired.iter().copied().partition(ready);
    // A new witness must be added as one.
    learners.retain(|&learner| is_full(learner) || leader.configuration().is_member(learner));
    ConfigurationChange::SetMembers { voters, learners }
}
