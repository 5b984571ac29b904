//! Changing the members (thesis, sections 4.1 to 4.3).
//!
//! A configuration is in force when it is appended. One voter more or less is a change of one step; more
//! than that goes through a joint configuration, in which the old voters and the new ones decide
//! together. Whoever leads when that is committed appends the new configuration alone.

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
    /// A client wants the members changed.
    pub(super) fn reconfigure(&mut self, now: Now, change: ConfigurationChange, payload: PayloadId) {
        // Of a hibernating group nobody was heard for long, though all may be well.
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
        let last = self.append_own(now, 1, 0, EntrySource::Configuration(Box::new(configuration.clone())));
        self.enter_configuration(ConfigurationEntry { index: last.index, configuration });
        self.adjust_followers(now);
        // A majority of fewer voters may have answered already, and nobody who is left may answer again.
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
        if self.configuration_index() > self.commit && !mutant!(OverlappingConfigChanges)
            || self.configuration().is_joint()
        {
            return refuse(ReconfigurationRefusal::InProgress);
        }
        let wanted = self.wanted(change).map_err(Refusal::Reconfiguration)?;
        self.check_wanted(now, leader, &wanted).map_err(Refusal::Reconfiguration)?;
        let next = self.on_the_way_to(wanted);
        // Old and new members together may be more than a group can have.
        next.check().map_err(|error| Refusal::Reconfiguration(ReconfigurationRefusal::Invalid(error)))?;
        Ok(next)
    }

    /// The members after the change.
    fn wanted(&self, change: ConfigurationChange) -> Result<Configuration, ReconfigurationRefusal> {
        let mut wanted = self.configuration().clone();
        let done = match change {
            ConfigurationChange::AddLearner(replica) => {
                !wanted.is_member(replica) && insert(&mut wanted.learners, replica)
            }
            ConfigurationChange::AddWitness(replica) => {
                !wanted.is_member(replica)
                    && insert(&mut wanted.learners, replica)
                    && insert(&mut wanted.witnesses, replica)
            }
            ConfigurationChange::AcceptLoneCopy(accept) => {
                core::mem::replace(&mut wanted.lone_copy, accept) != accept
            }
            ConfigurationChange::Promote(replica) => {
                remove(&mut wanted.learners, replica) && insert(&mut wanted.voters, replica)
            }
            ConfigurationChange::Remove(replica) => {
                remove(&mut wanted.voters, replica)
                    || !mutant!(LearnerCannotBeRemoved) && remove(&mut wanted.learners, replica)
            }
            ConfigurationChange::SetMembers { mut voters, mut learners } => {
                voters.sort_unstable();
                learners.sort_unstable();
                (wanted.voters, wanted.learners) = (voters, learners);
                wanted != *self.configuration()
            }
        };
        forget_witnesses(&mut wanted);
        if done { Ok(wanted) } else { Err(ReconfigurationRefusal::NoEffect) }
    }

    /// Whether the group can go on with these members: whoever is new among the voters has caught up,
    /// and majorities of the old and of the new voters answer.
    fn check_wanted(
        &self,
        now: Now,
        leader: &Leader,
        wanted: &Configuration,
    ) -> Result<(), ReconfigurationRefusal> {
        wanted.check().map_err(ReconfigurationRefusal::Invalid)?;
        let Configuration { voters: present, lone_copy, .. } = self.configuration();
        if wanted.voters == *present && wanted.lone_copy == *lone_copy {
            return Ok(());
        }
        for &voter in wanted.voters.iter().filter(|voter| !present.contains(voter)) {
            let ready = leader.progress(voter).is_some_and(|progress| self.is_caught_up(progress));
            if !ready && !mutant!(LaggingLearnerPromoted) {
                return Err(ReconfigurationRefusal::NotCaughtUp(voter));
            }
        }
        let answers = |voter: &&ReplicaId| {
            **voter == self.settings.id
                || leader.progress(**voter).is_some_and(|progress| self.answers(now, progress))
        };
        for half in [&wanted.voters, present] {
            let (voters, needed) = (half.len(), quorum::majority(half.len()));
            let answering = half.iter().filter(answers).count();
            if answering < needed && !mutant!(ReconfigureWithoutLiveQuorum) {
                return Err(ReconfigurationRefusal::LosesQuorum { voters, needed, answering });
            }
            let full = || half.iter().filter(|voter| !self.configuration().is_witness(**voter));
            let (full, answering) = (full().count(), full().filter(answers).count());
            let needed = wanted.copies_needed();
            if full < voters && answering < needed {
                return Err(ReconfigurationRefusal::TooFewCopies { full, needed, answering });
            }
        }
        // One who stays must hold all that witnesses were told of, or they would elect nobody.
        let mut full = wanted.voters.iter().filter(|voter| !self.configuration().is_witness(**voter));
        let told = leader.witnessed_to();
        if full.clone().any(|voter| self.held_by(leader, *voter) >= told) {
            return Ok(());
        }
        full.next().map_or(Ok(()), |voter| Err(ReconfigurationRefusal::NotCaughtUp(*voter)))
    }

    /// The next configuration on the way to the one that is wanted. Majorities that differ by one voter
    /// meet; any others are held together by a joint configuration.
    fn on_the_way_to(&self, wanted: Configuration) -> Configuration {
        let present = &self.configuration().voters;
        let added = wanted.voters.iter().filter(|voter| !present.contains(voter)).count();
        let removed = present.iter().filter(|voter| !wanted.voters.contains(voter)).count();
        if added + removed <= 1 || mutant!(JointConsensusSkipped) {
            return wanted;
        }
        let mut joint = Configuration { outgoing: present.clone(), auto_leave: true, ..wanted };
        joint.witnesses = self.configuration().witnesses.clone();
        forget_witnesses(&mut joint);
        joint
    }

    /// A configuration is committed: whoever leads leaves it where it is joint, and hands over where it is
    /// no part of it.
    pub(super) fn settle_members(&mut self, now: Now) {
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
            let mut left = Configuration { outgoing: Vec::new(), auto_leave: false, ..configuration.clone() };
            forget_witnesses(&mut left);
            self.append_configuration(now, left);
            self.replicate_to_all(now);
        } else if self.is_removed() && !mutant!(RemovedLeaderKeepsLeading) {
            self.hand_over_for_good(now);
        }
    }

    /// Whether it is certain that this replica does not decide any more.
    pub(super) fn is_removed(&self) -> bool {
        self.configuration_index() <= self.commit && !self.configuration().is_voter(self.settings.id)
    }

    /// A leader that was removed lets the best voter take over, and leads no longer than that takes.
    fn hand_over_for_good(&mut self, now: Now) {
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

/// Witnesses that are no members any more are nothing.
fn forget_witnesses(configuration: &mut Configuration) {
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
