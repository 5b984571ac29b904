//! The next single step from the members a group has to the members it should have.
//!
//! A replica takes the place of another in one change, for which the group goes through a joint
//! configuration (Raft thesis, section 4.3). So it never has more voters than it should, nor fewer: of
//! three voters, one of them dead, two must live before, meanwhile and after. What only adds or removes
//! is one voter at a time, of which any two majorities share a replica (section 4.1).

use alloc::vec::Vec;

use kotoba_consensus::raft::{Configuration, ConfigurationChange, ReplicaId};

/// The step to take now in a group that should have these voters, no learners and no witnesses, or `None` where nothing
/// is left to do or a learner must catch up first. Asked again after each committed step it arrives at
/// exactly `desired`, whatever it began with.
#[must_use]
pub fn next_step(
    current: &Configuration,
    desired: &[ReplicaId],
    caught_up: impl Fn(ReplicaId) -> bool,
) -> Option<ConfigurationChange> {
    let desired = Configuration { voters: desired.to_vec(), ..Configuration::default() };
    next_step_towards(current, &desired, caught_up, |_| true)
}

/// The same where a group should have learners, too, and where it is known which members answer: those that
/// do not lose their votes first.
#[must_use]
pub fn next_step_towards(
    current: &Configuration,
    desired: &Configuration,
    caught_up: impl Fn(ReplicaId) -> bool,
    answers: impl Fn(ReplicaId) -> bool,
) -> Option<ConfigurationChange> {
    if current.is_joint() || desired.voters.is_empty() {
        return None;
    }
    if let Some(&stray) = current
        .learners
        .iter()
        .find(|learner| !desired.is_member(**learner))
        .filter(|_| !mutant!(UnwantedLearnerKept))
    {
        return Some(ConfigurationChange::Remove(stray));
    }
    let missing = desired.voters.iter().copied().filter(|&replica| !current.is_voter(replica));
    let (learners, absent): (Vec<_>, Vec<_>) =
        missing.partition(|replica| current.learners.contains(replica));
    let ready: Vec<_> = learners.iter().copied().filter(|&learner| caught_up(learner)).collect();
    let surplus = current.voters.iter().copied().filter(|voter| !desired.voters.contains(voter));
    let mut surplus: Vec<_> = surplus.collect();
    surplus.sort_by_key(|&voter| answers(voter));

    let (entering, leaving) = replacements(current, &ready, &surplus);
    if !entering.is_empty() {
        return Some(replacement(current, desired, &entering, &leaving));
    }
    let promoted = ready.iter().copied().find(|&learner| holds(current, &[learner], &[]));
    let removed = surplus.iter().copied().find(|&voter| holds(current, &[], &[voter]));
    let remove = |voter| replacement(current, desired, &[], &[voter]);
    if surplus.is_empty() && promoted.is_some() {
        return promoted.map(ConfigurationChange::Promote);
    }
    if learners.is_empty() && absent.is_empty() && removed.is_some() {
        return removed.map(remove);
    }
    let new = desired.learners.iter().copied().filter(|&learner| !current.is_member(learner));
    let add = |replica| match desired.is_witness(replica) {
        true => ConfigurationChange::AddWitness(replica),
        false => ConfigurationChange::AddLearner(replica),
    };
    if let Some(new) = absent.into_iter().chain(new).next() {
        return Some(add(new));
    }
    // Nobody can take the place of another, because witnesses would be too many: first one, then the other.
    let stuck = !ready.is_empty() && !surplus.is_empty();
    promoted.map(ConfigurationChange::Promote).or(removed.map(remove)).filter(|_| stuck)
}

/// The same for a group of the map, which accepts a lone copy before a tie-breaker comes, and until it has gone.
#[cfg(any(feature = "node", test))]
pub fn next_step_by_map(
    current: &Configuration,
    desired: &Configuration,
    caught_up: impl Fn(ReplicaId) -> bool,
    answers: impl Fn(ReplicaId) -> bool,
) -> Option<ConfigurationChange> {
    if current.lone_copy != desired.lone_copy && current.witnesses.is_empty() && !current.is_joint() {
        return Some(ConfigurationChange::AcceptLoneCopy(desired.lone_copy));
    }
    next_step_towards(current, desired, caught_up, answers)
}

/// As many newcomers as there are places for, and who leaves them: one of the same kind where there is one, so that
/// witnesses stay as many.
fn replacements(
    current: &Configuration,
    ready: &[ReplicaId],
    surplus: &[ReplicaId],
) -> (Vec<ReplicaId>, Vec<ReplicaId>) {
    let (mut entering, mut leaving) = (Vec::new(), Vec::new());
    for &new in ready {
        let free = || surplus.iter().copied().filter(|old| !leaving.contains(old));
        let alike = |old: &ReplicaId| current.is_witness(*old) == current.is_witness(new);
        let Some(old) = free().find(alike).or_else(|| free().next()) else { break };
        entering.push(new);
        leaving.push(old);
        if !holds(current, &entering, &leaving) {
            entering.pop();
            leaving.pop();
        }
    }
    (entering, leaving)
}

/// Whether these learners may get a vote while these voters lose theirs.
fn holds(current: &Configuration, entering: &[ReplicaId], leaving: &[ReplicaId]) -> bool {
    if current.witnesses.is_empty() {
        return true;
    }
    let mut after = current.clone();
    after.voters.retain(|voter| !leaving.contains(voter));
    after.voters.extend(entering);
    after.voters.sort_unstable();
    after.learners.retain(|learner| !entering.contains(learner));
    after.witnesses.retain(|witness| !leaving.contains(witness));
    after.check().is_ok()
}

/// Some get a vote and others lose theirs; of these, those that should learn stay as learners.
fn replacement(
    current: &Configuration,
    desired: &Configuration,
    entering: &[ReplicaId],
    leaving: &[ReplicaId],
) -> ConfigurationChange {
    let learning = leaving.iter().filter(|&voter| desired.learners.contains(voter));
    if let ([], &[voter], None) = (entering, leaving, learning.clone().next()) {
        return ConfigurationChange::Remove(voter);
    }
    let stay = current.voters.iter().filter(|voter| !leaving.contains(voter));
    let learn_on = current.learners.iter().filter(|learner| !entering.contains(learner));
    ConfigurationChange::SetMembers {
        voters: stay.chain(entering).copied().collect(),
        learners: learn_on.chain(learning).copied().collect(),
    }
}

#[cfg(test)]
pub(crate) mod tests;
