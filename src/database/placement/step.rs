//! Membership change planning: the next step from a group's current configuration to its desired one.
//!
//! One replica replaces another in a single change, through a joint configuration (Raft thesis, section 4.3). So the group never has
//! too many or too few voters: with three voters, one of them dead, two must be alive before, during and after the change. A plain
//! addition or removal changes one voter at a time, so that any two majorities overlap (section 4.1).

use alloc::vec::Vec;

use kotoba_consensus::raft::{Configuration, ConfigurationChange, ReplicaId};

/// The next change for a group that should have these voters, no learners and no witnesses. `None` if nothing is left to do or a
/// learner must catch up first. Calling it again after each committed step converges on exactly `desired`, from any configuration.
#[must_use]
pub fn next_step(
    current: &Configuration,
    desired: &[ReplicaId],
    caught_up: impl Fn(ReplicaId) -> bool,
) -> Option<ConfigurationChange> {
    let desired = Configuration { voters: desired.to_vec(), ..Configuration::default() };
    next_step_towards(current, &desired, caught_up, |_| true)
}

/// Like [`next_step`], for a desired configuration that may have learners. Unresponsive voters are removed first.
#[must_use]
pub fn next_step_towards(
    current: &Configuration,
    desired: &Configuration,
    caught_up: impl Fn(ReplicaId) -> bool,
    is_responsive: impl Fn(ReplicaId) -> bool,
) -> Option<ConfigurationChange> {
    if current.is_joint() || desired.voters.is_empty() {
        return None;
    }
    if let Some(&unwanted) = current
        .learners
        .iter()
        .find(|learner| !desired.is_member(**learner))
        .filter(|_| !mutant!(UnwantedLearnerKept))
    {
        return Some(ConfigurationChange::Remove(unwanted));
    }
    let missing = desired.voters.iter().copied().filter(|&replica| !current.is_voter(replica));
    let (learners, absent): (Vec<_>, Vec<_>) =
        missing.partition(|replica| current.learners.contains(replica));
    let ready: Vec<_> = learners.iter().copied().filter(|&learner| caught_up(learner)).collect();
    let surplus = current.voters.iter().copied().filter(|voter| !desired.voters.contains(voter));
    let mut surplus: Vec<_> = surplus.collect();
    surplus.sort_by_key(|&voter| is_responsive(voter));

    let (entering, leaving) = replacements(current, &ready, &surplus);
    if !entering.is_empty() {
        return Some(replacement(current, desired, &entering, &leaving));
    }
    let promoted = ready.iter().copied().find(|&learner| is_valid_change(current, &[learner], &[]));
    let removed = surplus.iter().copied().find(|&voter| is_valid_change(current, &[], &[voter]));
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
    // No replacement is possible without too many witnesses, so the promotion and the removal are separate steps.
    let stuck = !ready.is_empty() && !surplus.is_empty();
    promoted.map(ConfigurationChange::Promote).or(removed.map(remove)).filter(|_| stuck)
}

/// Like [`next_step_towards`] for a group of the map, which accepts a lone copy from before a tie-breaker is added until it is removed.
#[cfg(any(feature = "node", test))]
pub fn next_step_by_map(
    current: &Configuration,
    desired: &Configuration,
    caught_up: impl Fn(ReplicaId) -> bool,
    is_responsive: impl Fn(ReplicaId) -> bool,
) -> Option<ConfigurationChange> {
    if current.lone_copy != desired.lone_copy && current.witnesses.is_empty() && !current.is_joint() {
        return Some(ConfigurationChange::AcceptLoneCopy(desired.lone_copy));
    }
    next_step_towards(current, desired, caught_up, is_responsive)
}

/// Pairs as many ready learners as possible with surplus voters to replace. A voter of the same kind is preferred, so that the number
/// of witnesses stays the same.
fn replacements(
    current: &Configuration,
    ready: &[ReplicaId],
    surplus: &[ReplicaId],
) -> (Vec<ReplicaId>, Vec<ReplicaId>) {
    let (mut entering, mut leaving) = (Vec::new(), Vec::new());
    for &new in ready {
        let free = || surplus.iter().copied().filter(|old| !leaving.contains(old));
        let same_kind = |old: &ReplicaId| current.is_witness(*old) == current.is_witness(new);
        let Some(old) = free().find(same_kind).or_else(|| free().next()) else { break };
        entering.push(new);
        leaving.push(old);
        if !is_valid_change(current, &entering, &leaving) {
            entering.pop();
            leaving.pop();
        }
    }
    (entering, leaving)
}

/// Whether the configuration stays valid if these learners are promoted while these voters are removed.
fn is_valid_change(current: &Configuration, entering: &[ReplicaId], leaving: &[ReplicaId]) -> bool {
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

/// The change that promotes `entering` and removes `leaving`. Leaving voters that are desired learners are demoted instead.
fn replacement(
    current: &Configuration,
    desired: &Configuration,
    entering: &[ReplicaId],
    leaving: &[ReplicaId],
) -> ConfigurationChange {
    let demoted = leaving.iter().filter(|&voter| desired.learners.contains(voter));
    if let ([], &[voter], None) = (entering, leaving, demoted.clone().next()) {
        return ConfigurationChange::Remove(voter);
    }
    let stay = current.voters.iter().filter(|voter| !leaving.contains(voter));
    let remaining_learners = current.learners.iter().filter(|learner| !entering.contains(learner));
    ConfigurationChange::SetMembers {
        voters: stay.chain(entering).copied().collect(),
        learners: remaining_learners.chain(demoted).copied().collect(),
    }
}

#[cfg(test)]
pub(crate) mod tests;
