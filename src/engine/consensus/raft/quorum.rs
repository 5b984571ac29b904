//! Quorum arithmetic (Raft paper, section 5). A joint configuration has two *halves*, the new and the old voters, and a quorum is a
//! majority of each (thesis, section 4.3).

use alloc::vec::Vec;

use kotoba_base::limits::MEMBERS_MAX;

use super::{configuration::Configuration, role::Vote, types::ReplicaId};

/// Whether an election is decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Election {
    /// A majority of each half granted its vote.
    Won,
    /// Some half can no longer reach a majority.
    Lost,
    /// Not decided.
    Open,
}

/// The greatest value that a quorum has reached. For match indexes, that is the candidate for the commit index.
pub(super) fn agreed<T: Ord + Copy + Default>(
    configuration: &Configuration,
    value_of: impl Fn(ReplicaId) -> T,
) -> T {
    if mutant!(LearnersCountInQuorum) {
        let members = configuration.members();
        return reached_by::<MEMBERS_MAX, _>(
            members.into_iter(),
            majority(configuration.voters.len()),
            &value_of,
        );
    }
    let voters = reached_by_majority(&configuration.voters, &value_of);
    if configuration.is_joint() && !mutant!(JointCommitIgnoresOldVoters) {
        voters.min(reached_by_majority(&configuration.outgoing, &value_of))
    } else {
        voters
    }
}

#[inline(always)]
fn reached_by_majority<T: Ord + Copy + Default>(half: &[ReplicaId], value_of: impl Fn(ReplicaId) -> T) -> T {
    let (voters, needed) = (half.iter().copied(), majority(half.len()));
    if let (&[a, b, c], 2) = (half, needed) {
        let (a, b, c) = (value_of(a), value_of(b), value_of(c));
        return a.min(b).max(a.max(b).min(c));
    }
    if half.len() <= FEW {
        reached_by::<FEW, _>(voters, needed, value_of)
    } else {
        reached_by::<MEMBERS_MAX, _>(voters, needed, value_of)
    }
}

/// Nearly all groups have at most this many voters. Initializing a larger array would cost more than sorting them.
const FEW: usize = 8;

/// The greatest value that `copies` full replicas, or all if there are fewer, have reached in each half that has a witness. `None`
/// if no half has one.
pub(super) fn copied<T: Ord + Copy + Default>(
    configuration: &Configuration,
    copies: usize,
    value_of: impl Fn(ReplicaId) -> T,
) -> Option<T> {
    let is_witness = |voter: &ReplicaId| configuration.is_witness(*voter);
    let halves = [&configuration.voters, &configuration.outgoing].into_iter();
    let witnessed = halves.filter(|half| half.iter().any(is_witness));
    let reached = witnessed.map(|half| {
        let full =
            half.iter().copied().filter(|voter| !is_witness(voter) || mutant!(WitnessCountsAsDataCopy));
        reached_by::<MEMBERS_MAX, _>(full.clone(), copies.min(full.count()), &value_of)
    });
    reached.min()
}

/// The greatest value that `needed` of these replicas have reached. There are at most `MOST` replicas.
#[inline(never)]
fn reached_by<const MOST: usize, T: Ord + Copy + Default>(
    replicas: impl Iterator<Item = ReplicaId>,
    needed: usize,
    value_of: impl Fn(ReplicaId) -> T,
) -> T {
    let mut ascending = [T::default(); MOST];
    let mut count = 0;
    for replica in replicas {
        assert!(count < MOST, "1 to 64 voters decide");
        let value = value_of(replica);
        let mut at = count;
        while at > 0 && ascending[at - 1] > value {
            ascending[at] = ascending[at - 1];
            at -= 1;
        }
        ascending[at] = value;
        count += 1;
    }
    assert!(needed > 0 && needed <= count, "1 to 64 voters decide");
    ascending[count - needed]
}

/// The size of a majority of `voters`.
pub(super) fn majority(voters: usize) -> usize {
    if mutant!(HalfCountsAsMajority) { voters.div_ceil(2) } else { voters / 2 + 1 }
}

/// Tallies an election. `vote_of` returns a voter's reply, if it has replied.
pub(super) fn election(
    configuration: &Configuration,
    vote_of: impl Fn(ReplicaId) -> Option<Vote>,
) -> Election {
    let half = |voters: &[ReplicaId]| {
        let majority = majority(voters.len());
        let yes = voters.iter().filter(|&&voter| vote_of(voter) == Some(Vote::Granted)).count();
        let no = voters.iter().filter(|&&voter| vote_of(voter) == Some(Vote::Refused)).count();
        if yes >= majority {
            Election::Won
        } else if voters.len() - no < majority {
            Election::Lost
        } else {
            Election::Open
        }
    };
    if mutant!(JointElectionCountsUnion) && configuration.is_joint() {
        let union = Configuration { learners: Vec::new(), ..configuration.clone() }.members();
        return half(&union);
    }
    let voters = half(&configuration.voters);
    if !configuration.is_joint() {
        return voters;
    }
    match (voters, half(&configuration.outgoing)) {
        (Election::Won, Election::Won) => Election::Won,
        (Election::Lost, _) | (_, Election::Lost) => Election::Lost,
        (Election::Open, _) | (_, Election::Open) => Election::Open,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn ids(range: core::ops::RangeInclusive<u64>) -> Vec<ReplicaId> {
        range.map(ReplicaId).collect()
    }

    fn slow_majority(half: &[ReplicaId], said: impl Fn(ReplicaId) -> bool) -> bool {
        2 * half.iter().filter(|&&voter| said(voter)).count() > half.len()
    }

    proptest! {
        #[test]
        fn agreed_equals_counting(
            split in 1..7u64, size in 1..9u64, joint: bool, values in prop::collection::vec(0..20u64, 16)
        ) {
            let configuration = Configuration {
                voters: ids(1..=size),
                outgoing: if joint { ids(split..=split + 4) } else { Vec::new() },
                ..Configuration::default()
            };
            let value_of = |id: ReplicaId| values[id.0 as usize];
            let slow = (0..20).rev().find(|&candidate| {
                slow_majority(&configuration.voters, |id| value_of(id) >= candidate)
                    && (!joint || slow_majority(&configuration.outgoing, |id| value_of(id) >= candidate))
            });
            prop_assert_eq!(agreed(&configuration, value_of), slow.unwrap_or(0));
        }

        #[test]
        fn copies_equal_counting(
            size in 3..9u64, split in 1..5u64, joint: bool, witnesses in 0..3u64, copies in 1..3usize,
            values in prop::collection::vec(0..20u64, 16)
        ) {
            let configuration = Configuration {
                voters: ids(1..=size),
                outgoing: if joint { ids(split..=split + 3) } else { Vec::new() },
                witnesses: ids(1..=witnesses),
                ..Configuration::default()
            };
            let value_of = |id: ReplicaId| values[id.0 as usize];
            let halves = [&configuration.voters, &configuration.outgoing];
            let slow = halves.into_iter().filter(|half| half.iter().any(|id| id.0 <= witnesses)).map(|half| {
                let holds = |least: u64| {
                    let full = half.iter().filter(|id| id.0 > witnesses);
                    let enough = copies.min(full.clone().count());
                    full.filter(|id| value_of(**id) >= least).count() >= enough
                };
                (0..20).rev().find(|&least| holds(least)).unwrap_or(0)
            });
            prop_assert_eq!(copied(&configuration, copies, value_of), slow.min());
        }

        #[test]
        fn election_equals_counting(
            split in 1..7u64, size in 1..9u64, joint: bool, votes in prop::collection::vec(any::<Option<bool>>(), 16)
        ) {
            let configuration = Configuration {
                voters: ids(1..=size),
                outgoing: if joint { ids(split..=split + 3) } else { Vec::new() },
                ..Configuration::default()
            };
            let answer = |granted| if granted { Vote::Granted } else { Vote::Refused };
            let vote_of = |id: ReplicaId| votes[id.0 as usize].map(answer);
            let halves = || core::iter::once(&configuration.voters).chain(joint.then_some(&configuration.outgoing));
            let won = halves().all(|half| slow_majority(half, |id| vote_of(id) == Some(Vote::Granted)));
            let can_win = halves().all(|half| slow_majority(half, |id| vote_of(id) != Some(Vote::Refused)));
            let expected = if won { Election::Won } else if can_win { Election::Open } else { Election::Lost };
            prop_assert_eq!(election(&configuration, vote_of), expected);
        }
    }
}
