//! Membership changes (thesis, sections 4.1 to 4.3).
//!
//! A configuration takes effect when it is appended. Adding or removing one voter is a single-server change. Anything larger uses
//! joint consensus, in which decisions need majorities of both the old and the new voters. Once the joint configuration is
//! committed, the current leader appends the new configuration alone.

use alloc::{boxed::Box, vec::Vec};

use super::{
    configuration::{Configuration, ConfigurationChange, ConfigurationEntry},
    contract::{BusyReason, EntrySource, Output, ReconfigurationRefusal, Refusal},
    progress::Progress,
    quorum,
    replica::Replica,
    role::{Leader, Role},
    types::{Now, PayloadId, Position, ReplicaId},
};

impl Replica {
    /// Appends and replicates a membership change, or refuses it.
    pub(super) fn reconfigure(&mut self, now: Now, change: ConfigurationChange, payload: PayloadId) {
        // In a hibernating group even healthy followers have not responded for a long time.
        self.wake(now);
        match self.check_change(now, change) {
            Ok(configuration) => {
                let last = self.append_configuration(now, configuration);
                self.outputs.push_back(Output::Proposed { payload, first: last.index, last });
                self.replicate_to_all(now);
            }
            Err(reason) => self.outputs.push_back(Output::ProposalRefused { payload, reason }),
        }
    }

    fn append_configuration(&mut self, now: Now, configuration: Configuration) -> Position {
        assert!(
            self.configuration_index() <= self.commit || mutant!(OverlappingConfigChanges),
            "a membership change starts only after the previous one is committed"
        );
        let last =
            self.append_as_leader(now, 1, 0, EntrySource::Configuration(Box::new(configuration.clone())));
        self.enter_configuration(ConfigurationEntry { index: last.index, configuration });
        self.adjust_followers(now);
        // The smaller quorum may already have confirmed a round, and no further reply may come to trigger the check.
        if !mutant!(QuorumShrinkStrandsReads) {
            self.confirm_reads(now);
        }
        last
    }

    /// The configuration to append, if the change may be made now.
    fn check_change(&self, now: Now, change: ConfigurationChange) -> Result<Configuration, Refusal> {
        let Role::Leader(leader) = &self.role else { return Err(self.not_leader()) };
        if leader.transfer.is_some() {
            return Err(Refusal::Busy(BusyReason::LeadershipTransfer));
        }
        let refuse = |reason| Err(Refusal::Reconfiguration(reason));
        if self.commit < leader.first_of_term && !mutant!(ReconfigureBeforeTermCommit) {
            // Without an entry of its own term a leader may not know of a change its predecessor
            // committed (Ongaro, raft-dev, 10 July 2015).
            return refuse(ReconfigurationRefusal::NoCommitInTerm);
        }
        let is_uncommitted = self.configuration_index() > self.commit && !mutant!(OverlappingConfigChanges);
        if is_uncommitted || self.configuration().is_joint() {
            return refuse(ReconfigurationRefusal::InProgress);
        }
        let target = self.target_configuration(change).map_err(Refusal::Reconfiguration)?;
        self.check_target(now, leader, &target).map_err(Refusal::Reconfiguration)?;
        let next = self.next_configuration(target);
        // Old and new members together may be more than a group can have.
        next.check().map_err(|error| Refusal::Reconfiguration(ReconfigurationRefusal::Invalid(error)))?;
        Ok(next)
    }

    /// The configuration that results from the change.
    fn target_configuration(
        &self,
        change: ConfigurationChange,
    ) -> Result<Configuration, ReconfigurationRefusal> {
        let mut target = self.configuration().clone();
        let done = match change {
            ConfigurationChange::AddLearner(replica) => {
                !target.is_member(replica) && insert(&mut target.learners, replica)
            }
            ConfigurationChange::AddWitness(replica) => {
                !target.is_member(replica)
                    && insert(&mut target.learners, replica)
                    && insert(&mut target.witnesses, replica)
            }
            ConfigurationChange::AcceptLoneCopy(accept) => {
                core::mem::replace(&mut target.lone_copy, accept) != accept
            }
            ConfigurationChange::Promote(replica) => {
                remove(&mut target.learners, replica) && insert(&mut target.voters, replica)
            }
            ConfigurationChange::Remove(replica) => {
                remove(&mut target.voters, replica)
                    || !mutant!(LearnerCannotBeRemoved) && remove(&mut target.learners, replica)
            }
            ConfigurationChange::SetMembers { mut voters, mut learners } => {
                voters.sort_unstable();
                learners.sort_unstable();
                (target.voters, target.learners) = (voters, learners);
                target != *self.configuration()
            }
        };
        prune_witnesses(&mut target);
        if done { Ok(target) } else { Err(ReconfigurationRefusal::NoEffect) }
    }

    /// Checks that the group stays available: every new voter has caught up (thesis, section 4.2.1), and majorities of the old and
    /// the new voters are responsive.
    fn check_target(
        &self,
        now: Now,
        leader: &Leader,
        target: &Configuration,
    ) -> Result<(), ReconfigurationRefusal> {
        target.check().map_err(ReconfigurationRefusal::Invalid)?;
        let Configuration { voters: current, lone_copy, .. } = self.configuration();
        if target.voters == *current && target.lone_copy == *lone_copy {
            return Ok(());
        }
        for &voter in target.voters.iter().filter(|voter| !current.contains(voter)) {
            let ready = leader.progress(voter).is_some_and(|progress| self.is_caught_up(progress));
            if !ready && !mutant!(LaggingLearnerPromoted) {
                return Err(ReconfigurationRefusal::NotCaughtUp(voter));
            }
        }
        let responds = |voter: &&ReplicaId| {
            **voter == self.settings.id
                || leader.progress(**voter).is_some_and(|progress| self.is_responsive(now, progress))
        };
        for half in [&target.voters, current] {
            let (voters, needed) = (half.len(), quorum::majority(half.len()));
            let answering = half.iter().filter(responds).count();
            if answering < needed && !mutant!(ReconfigureWithoutLiveQuorum) {
                return Err(ReconfigurationRefusal::LosesQuorum { voters, needed, answering });
            }
            let full = || half.iter().filter(|voter| !self.configuration().is_witness(**voter));
            let (full, answering) = (full().count(), full().filter(responds).count());
            let needed = target.copies_needed();
            if full < voters && answering < needed {
                return Err(ReconfigurationRefusal::TooFewCopies { full, needed, answering });
            }
        }
        // A remaining full voter must hold every entry that witnesses were sent, or they would vote for no candidate.
        let mut full = target.voters.iter().filter(|voter| !self.configuration().is_witness(**voter));
        let witness_limit = leader.witness_limit();
        if full.clone().any(|voter| self.match_index(leader, *voter) >= witness_limit) {
            return Ok(());
        }
        full.next().map_or(Ok(()), |voter| Err(ReconfigurationRefusal::NotCaughtUp(*voter)))
    }

    /// The next configuration on the way to `target`. Majorities overlap if the voters differ by one, and any larger change needs a
    /// joint configuration.
    fn next_configuration(&self, target: Configuration) -> Configuration {
        let current = &self.configuration().voters;
        let added = target.voters.iter().filter(|voter| !current.contains(voter)).count();
        let removed = current.iter().filter(|voter| !target.voters.contains(voter)).count();
        if added + removed <= 1 || mutant!(JointConsensusSkipped) {
            return target;
        }
        let mut joint = Configuration { outgoing: current.clone(), auto_leave: true, ..target };
        joint.witnesses = self.configuration().witnesses.clone();
        prune_witnesses(&mut joint);
        joint
    }

    /// Once the newest configuration is committed, the leader leaves it if it is joint, or transfers leadership if it is no voter in it.
    pub(super) fn finish_reconfiguration(&mut self, now: Now) {
        if self.configuration_index() > self.commit {
            return;
        }
        let configuration = self.configuration();
        if mutant!(InheritedJointConfigNotLeft)
            && self.log.term_at(self.configuration_index()) != Some(self.term())
        {
            return;
        }
        if configuration.is_joint() && configuration.auto_leave && !mutant!(JointConfigNeverLeft) {
            let mut new = Configuration { outgoing: Vec::new(), auto_leave: false, ..configuration.clone() };
            prune_witnesses(&mut new);
            self.append_configuration(now, new);
            self.replicate_to_all(now);
        } else if self.is_removed() && !mutant!(RemovedLeaderKeepsLeading) {
            self.transfer_after_removal(now);
        }
    }

    /// Whether the newest configuration is committed and does not have this replica as a voter.
    pub(super) fn is_removed(&self) -> bool {
        self.configuration_index() <= self.commit && !self.configuration().is_voter(self.settings.id)
    }

    /// A removed leader transfers leadership to the best voter, or steps down if there is none (thesis, section 4.2.2).
    fn transfer_after_removal(&mut self, now: Now) {
        let Role::Leader(leader) = &self.role else { return };
        if leader.transfer.is_some() {
            return;
        }
        match self.best_successor(now) {
            Some(successor) => self.begin_transfer(now, successor),
            None => self.step_down(now),
        }
    }

    /// Brings the list of followers in line with the configuration in force.
    fn adjust_followers(&mut self, now: Now) {
        let newest = self.configurations.last().expect("the base configuration is never removed");
        let members = newest.configuration.members();
        let witnesses = newest.configuration.witnesses.clone();
        let next = self.log.last().index;
        let own = self.settings.id;
        let Some(leader) = self.leader_mut() else { return };
        leader.followers.retain(|(id, _)| members.contains(id));
        for member in members.into_iter().filter(|&member| member != own) {
            if let Err(at) = leader.followers.binary_search_by_key(&member, |(id, _)| *id) {
                let unknown = Progress::unknown(witnesses.contains(&member), next, now.monotonic);
                leader.followers.insert(at, (member, unknown));
            }
        }
    }
}

/// Drops former members from the list of witnesses.
fn prune_witnesses(configuration: &mut Configuration) {
    let members = configuration.members();
    configuration.witnesses.retain(|witness| members.binary_search(witness).is_ok());
}

/// Adds a replica to a sorted list. Returns whether it was not there.
fn insert(list: &mut Vec<ReplicaId>, replica: ReplicaId) -> bool {
    list.binary_search(&replica).map_err(|at| list.insert(at, replica)).is_err()
}

/// Takes a replica out of a sorted list. Returns whether it was there.
fn remove(list: &mut Vec<ReplicaId>, replica: ReplicaId) -> bool {
    list.binary_search(&replica).map(|at| list.remove(at)).is_ok()
}
