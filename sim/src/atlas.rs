//! The fault atlas: limits permanent data loss to what every group can recover from.
//!
//! Any number of hosts may lose or corrupt their disks, at once and during membership changes, as long as every group can make progress and
//! replace what it lost. A quorum guarantees no more than that, so nothing else is spared.

use kotoba_db_cluster::{
    raft::{Configuration, ConfigurationEntry, Index, Position, ReplicaId},
    storage::wal::{Entry, EntryKind},
};

use crate::choice::{Chooser, Topic};

/// The configurations of a group that may be in effect.
#[derive(Clone, Debug)]
pub struct InForce {
    /// The latest committed configuration.
    committed: Configuration,
    /// Later configurations that were written to any log.
    written: Vec<(Position, Configuration)>,
    /// The last entry that is known to be committed.
    last: Index,
}

impl InForce {
    /// Starts with one committed configuration.
    #[must_use]
    pub fn new(ConfigurationEntry { index, configuration }: ConfigurationEntry) -> Self {
        Self { committed: configuration, written: Vec::new(), last: index }
    }

    /// Records entries written to any log. Their configurations count from now on, even if truncated later, since other disks may keep
    /// them.
    pub fn wrote(&mut self, entries: &[Entry]) {
        let changes = entries.iter().filter(|entry| entry.kind == EntryKind::Configuration);
        for entry in changes.filter(|entry| entry.index > self.last) {
            let known = self.written.iter().any(|(position, _)| *position == entry.position());
            if let Some(members) = Configuration::decode(&entry.payload).ok().filter(|_| !known) {
                self.written.push((entry.position(), members));
            }
        }
    }

    /// Records a committed entry, which voids all other configurations written at or before its index.
    pub fn committed(&mut self, entry: Position) {
        if entry.index <= self.last {
            return;
        }
        self.last = entry.index;
        if let Some(at) = self.written.iter().position(|(position, _)| *position == entry) {
            self.committed = self.written.swap_remove(at).1;
        }
        self.written.retain(|(position, _)| position.index > entry.index);
    }

    fn all(&self) -> impl Iterator<Item = &Configuration> {
        std::iter::once(&self.committed).chain(self.written.iter().map(|(_, members)| members))
    }

    /// The latest configuration that is known to be committed.
    #[must_use]
    pub fn committed_members(&self) -> &Configuration {
        &self.committed
    }

    /// Whether the predicate holds for every configuration that may be in effect.
    pub fn are(&self, fine: impl FnMut(&Configuration) -> bool) -> bool {
        self.all().all(fine)
    }

    /// Whether the live replicas are a quorum in every configuration that may be in effect.
    pub fn have_quorum(&self, is_alive: impl Fn(ReplicaId) -> bool) -> bool {
        self.all().flat_map(|members| [&members.voters, &members.outgoing]).all(|half| {
            half.is_empty() || 2 * half.iter().filter(|voter| is_alive(**voter)).count() > half.len()
        })
    }

    /// Whether the group can recover in every configuration that may be in effect: see [`gets_by`].
    pub fn get_by(&self, wanted: &[ReplicaId], is_sound: impl Fn(ReplicaId) -> bool) -> bool {
        self.all().all(|members| gets_by(members, wanted, &is_sound))
    }

    /// Whether the predicate holds for any voter of the committed configuration.
    pub fn any_voter(&self, is_so: impl FnMut(&ReplicaId) -> bool) -> bool {
        self.committed.voters.iter().any(is_so)
    }
}

/// Whether a group with witnesses has enough full replicas available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Copies {
    /// Every committed entry is on an available full replica, and new entries can commit.
    Enough,
    /// The only copies of a committed entry may be unavailable.
    Doubtful,
    /// Nothing can be committed.
    TooFew,
}

impl Copies {
    /// Classifies a configuration, given which replicas are available.
    pub fn of(members: &Configuration, is_there: impl Fn(ReplicaId) -> bool) -> Self {
        let mut copies = Self::Enough;
        for half in [&members.voters, &members.outgoing] {
            let full = half.iter().filter(|voter| !members.is_witness(**voter));
            let there = full.clone().filter(|voter| is_there(**voter)).count();
            let missing = full.count() - there;
            if there + missing == half.len() {
                continue;
            }
            // A committed entry is on at least this many full replicas.
            let copies_needed = members.copies_needed();
            if there < copies_needed {
                return Self::TooFew;
            }
            if missing >= copies_needed {
                copies = Self::Doubtful;
            }
        }
        copies
    }
}

/// Draws a *core*: a minimal set of hosts that satisfies `enough`. Returns `None` if not even all hosts do.
pub fn draw_core<H: Copy>(
    choices: &mut Chooser,
    mut core: Vec<H>,
    enough: impl Fn(&[H]) -> bool,
) -> Option<Vec<H>> {
    if !enough(&core) {
        return None;
    }
    // Shuffle. The calm order is by host number.
    for last in (1..core.len()).rev() {
        let drawn = choices.below(Topic::Core, 0, last as u64 + 1);
        core.swap(last, last - usize::try_from(drawn).expect("few hosts"));
    }
    let mut at = 0;
    while at < core.len() {
        let left_out = core.remove(at);
        if !enough(&core) {
            core.insert(at, left_out);
            at += 1;
        }
    }
    Some(core)
}

/// Whether a group keeps a healthy quorum in this configuration, and in each later one on the way to the `wanted` voters.
///
/// The healthy voters that are to stay must outnumber all unhealthy replicas that vote or may be promoted. Then a majority is healthy now,
/// and stays so: operators only add replicas that are healthy or already counted here, and only remove unwanted voters. That is stricter
/// than one operator needs, and also holds for concurrent ones. Outgoing voters leave all at once, so a majority of them is enough.
pub fn gets_by(members: &Configuration, wanted: &[ReplicaId], is_sound: impl Fn(ReplicaId) -> bool) -> bool {
    let Configuration { voters, outgoing, learners, .. } = members;
    let staying = voters.iter().filter(|voter| wanted.contains(voter) && is_sound(**voter)).count();
    let to_come = wanted.iter().filter(|replica| !voters.contains(replica) && !learners.contains(replica));
    let lost = voters.iter().chain(learners).chain(to_come).filter(|replica| !is_sound(**replica));
    // With witnesses, payloads are on few disks, and any full learner may soon be one of those.
    let full =
        lost.clone().chain(outgoing.iter().filter(|voter| !is_sound(**voter) && !voters.contains(voter)));
    let full = full.filter(|replica| !members.is_witness(**replica)).count();
    if !members.witnesses.is_empty() && full >= members.copies_needed() {
        return false;
    }
    let unsound = lost.count();
    let left = outgoing.iter().filter(|voter| is_sound(**voter)).count();
    staying > unsound && (outgoing.is_empty() || 2 * left > outgoing.len())
}

#[cfg(test)]
mod tests {
    use kotoba_db_cluster::raft::Term;

    use super::*;
    use crate::choice::Seeded;

    fn replicas(numbers: &[u64]) -> Vec<ReplicaId> {
        numbers.iter().copied().map(ReplicaId).collect()
    }

    fn gets_by_without(
        voters: &[u64],
        (outgoing, learners): (&[u64], &[u64]),
        wanted: &[u64],
        unsound: &[u64],
    ) -> bool {
        let [voters, outgoing, learners] = [voters, outgoing, learners].map(replicas);
        let members = Configuration { voters, outgoing, learners, ..Configuration::default() };
        gets_by(&members, &replicas(wanted), |replica| !unsound.contains(&replica.0))
    }

    #[test]
    fn members_count_from_their_first_write_until_something_else_is_committed() {
        let entry = |index, term, kind, members: &[u64]| {
            let members = Configuration::of_voters(replicas(members)).expect("voters");
            Entry { index: Index(index), term: Term(term), kind, payload: members.encode().into() }
        };
        let configuration = Configuration::of_voters(replicas(&[1, 2, 3])).expect("voters");
        let mut members = InForce::new(ConfigurationEntry { index: Index(1), configuration });
        let without = |members: &InForce, dead: u64| members.have_quorum(|replica| replica.0 != dead);
        members.wrote(&[entry(2, 1, EntryKind::Configuration, &[2, 3])]);
        assert!(without(&members, 1) && !without(&members, 2), "both may be in force");
        let other = entry(2, 2, EntryKind::Normal, &[1]);
        members.committed(other.position());
        assert!(without(&members, 1) && without(&members, 2), "it was overridden");
        members.wrote(&[entry(2, 1, EntryKind::Configuration, &[2, 3])]);
        assert!(without(&members, 2), "a late write of what is void");
        members.wrote(&[entry(3, 2, EntryKind::Configuration, &[1, 2])]);
        members.committed(Position::new(Index(3), Term(2)));
        assert!(!without(&members, 1) && without(&members, 3), "only the new ones are");
    }

    #[test]
    fn nobody_in_a_core_can_be_spared() {
        let enough = |core: &[u32]| core.iter().filter(|&&host| host < 3).count() >= 2;
        for seed in 0..20 {
            let mut choices = Chooser::new(Seeded::new(seed));
            let core = draw_core(&mut choices, (0..6).collect(), enough).expect("all are enough");
            assert!(core.len() == 2 && enough(&core), "{core:?}");
        }
        assert_eq!(draw_core(&mut Chooser::calm(), vec![2, 3, 4], enough), None);
    }

    #[test]
    fn a_minority_of_the_voters_may_be_lost() {
        for (voters, most) in [(1, 0), (2, 0), (3, 1), (4, 1), (5, 2), (7, 3)] {
            let all: Vec<u64> = (1..=voters).collect();
            for lost in 0..=all.len() {
                let gets_by = gets_by_without(&all, (&[], &[]), &all, &all[..lost]);
                assert_eq!(gets_by, lost <= most, "{lost} of {voters}");
            }
        }
    }

    #[test]
    fn a_voter_that_shall_go_does_not_make_up_for_a_lost_one() {
        // 3 is to be removed, and 4 and 5 were lost and have replacements. Without 3 the others are no majority.
        let five = [1, 2, 3, 4, 5];
        assert!(gets_by_without(&five, (&[], &[]), &[1, 2, 3, 6, 7], &[4, 5]));
        assert!(!gets_by_without(&five, (&[], &[]), &[1, 2, 6, 7], &[4, 5]));
    }

    #[test]
    fn whoever_may_be_promoted_counts_as_a_voter() {
        let three = [1, 2, 3];
        assert!(gets_by_without(&three, (&[], &[4]), &[1, 2, 3, 4], &[4]));
        assert!(!gets_by_without(&three, (&[], &[4]), &[1, 2, 3, 4], &[3, 4]));
        assert!(!gets_by_without(&three, (&[], &[]), &[1, 2, 3, 4], &[3, 4]), "it has not been added yet");
    }

    #[test]
    fn both_halves_of_a_joint_configuration_must_get_by() {
        let moved = |unsound: &[u64]| gets_by_without(&[1, 2, 4], (&[1, 2, 3], &[]), &[1, 2, 4], unsound);
        assert!(moved(&[]) && moved(&[3]) && moved(&[4]) && moved(&[3, 4]));
        assert!(!moved(&[1, 4]) && !moved(&[2, 3]));
    }
}
