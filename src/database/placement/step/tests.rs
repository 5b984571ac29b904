use alloc::{format, vec};

use proptest::prelude::*;

use super::*;

fn ids(numbers: &[u64]) -> Vec<ReplicaId> {
    numbers.iter().copied().map(ReplicaId).collect()
}

fn configuration(voters: &[u64], learners: &[u64]) -> Configuration {
    Configuration { voters: ids(voters), learners: ids(learners), ..Configuration::default() }
}

/// Applies a committed step as the core would.
pub(crate) fn take(configuration: &mut Configuration, change: ConfigurationChange) {
    let insert = |list: &mut Vec<ReplicaId>, replica| {
        assert!(!list.contains(&replica), "{replica} is there already");
        list.push(replica);
        list.sort_unstable();
    };
    match change {
        ConfigurationChange::AddLearner(replica) => insert(&mut configuration.learners, replica),
        ConfigurationChange::AddWitness(replica) => {
            insert(&mut configuration.learners, replica);
            insert(&mut configuration.witnesses, replica);
        }
        ConfigurationChange::AcceptLoneCopy(accept) => configuration.lone_copy = accept,
        ConfigurationChange::Promote(replica) => {
            assert!(configuration.learners.contains(&replica), "{replica} must be a learner");
            configuration.learners.retain(|&learner| learner != replica);
            insert(&mut configuration.voters, replica);
        }
        ConfigurationChange::Remove(replica) => {
            assert!(configuration.is_member(replica), "{replica} must be a member");
            configuration.learners.retain(|&learner| learner != replica);
            configuration.voters.retain(|&voter| voter != replica);
        }
        ConfigurationChange::SetMembers { mut voters, mut learners } => {
            let known = |replica: &ReplicaId| configuration.is_member(*replica);
            assert!(voters.iter().chain(&learners).all(known), "a new voter was a learner first");
            voters.sort_unstable();
            learners.sort_unstable();
            (configuration.voters, configuration.learners) = (voters, learners);
        }
    }
    let members = configuration.members();
    configuration.witnesses.retain(|witness| members.contains(witness));
}

#[test]
fn each_situation_has_its_step() {
    use ConfigurationChange::{AddLearner, Promote, Remove};
    type Numbers = &'static [u64];
    type Case = (&'static str, Numbers, Numbers, Numbers, Numbers, Option<ConfigurationChange>);
    let replica = ReplicaId;
    let members =
        |voters, learners| ConfigurationChange::SetMembers { voters: ids(voters), learners: ids(learners) };
    #[rustfmt::skip]
    let cases: [Case; 13] = [
        // name, voters, learners, desired, caught up, step
        ("nothing to do", &[1, 2, 3], &[], &[1, 2, 3], &[], None),
        ("newcomer is unknown", &[1, 2, 3], &[], &[2, 3, 4], &[], Some(AddLearner(replica(4)))),
        ("newcomer lags", &[1, 2, 3], &[4], &[2, 3, 4], &[], None),
        ("newcomer caught up: it takes the place of the dead one", &[1, 2, 3], &[4], &[2, 3, 4], &[4], Some(members(&[2, 3, 4], &[]))),
        ("there is a free place", &[2, 3], &[4], &[2, 3, 4], &[4], Some(Promote(replica(4)))),
        ("there is a free place, newcomer fell behind", &[2, 3], &[4], &[2, 3, 4], &[], None),
        ("wiped twice: the first newcomer goes", &[1, 2, 3], &[4], &[2, 3, 5], &[4], Some(Remove(replica(4)))),
        ("two newcomers, one ready", &[1, 2, 3], &[4, 5], &[3, 4, 5], &[5], Some(members(&[2, 3, 5], &[4]))),
        ("two newcomers, both ready", &[1, 2, 3], &[4, 5], &[3, 4, 5], &[4, 5], Some(members(&[3, 4, 5], &[]))),
        ("a lone voter is replaced", &[1], &[2], &[2], &[2], Some(members(&[2], &[]))),
        ("shrinking", &[1, 2], &[], &[2], &[], Some(Remove(replica(1)))),
        ("growing", &[1], &[2], &[1, 2, 3], &[2], Some(Promote(replica(2)))),
        ("nothing is desired: no step could be right", &[1], &[], &[], &[], None),
    ];
    for (name, voters, learners, desired, caught_up, step) in cases {
        let current = configuration(voters, learners);
        let found = next_step(&current, &ids(desired), |replica| caught_up.contains(&replica.0));
        assert_eq!(found, step, "{name}");
    }
}

#[test]
fn a_joint_configuration_is_left_to_the_core() {
    let mut current = configuration(&[1, 2, 3], &[]);
    current.outgoing = ids(&[1, 2, 4]);
    assert_eq!(next_step(&current, &ids(&[1, 2, 5]), |_| true), None);
}

#[test]
fn a_replacement_never_has_more_or_fewer_voters_than_the_group_should() {
    let mut current = configuration(&[1, 2, 3], &[]);
    let mut history = vec![current.voters.clone()];
    while let Some(step) = next_step(&current, &ids(&[2, 3, 4]), |_| true) {
        take(&mut current, step);
        history.push(current.voters.clone());
    }
    assert_eq!(history, [ids(&[1, 2, 3]), ids(&[1, 2, 3]), ids(&[2, 3, 4])]);
}

#[test]
fn votes_move_in_one_step_and_the_dead_lose_theirs_first() {
    let history = |desired: &Configuration, ready: &[u64], dead: u64| {
        let mut current = configuration(&[1, 2, 3], &[]);
        let mut history = vec![];
        let caught_up = |member: ReplicaId| ready.contains(&member.0);
        while let Some(step) = next_step_towards(&current, desired, caught_up, |member| member.0 != dead) {
            take(&mut current, step);
            history.push(format!("{current:?}"));
        }
        history
    };
    let moved = ["[r1, r2, r3] learners [r4]", "[r2, r3, r4]"];
    assert_eq!(history(&configuration(&[2, 3, 4], &[]), &[4], 0), moved);
    let demoted =
        ["[r1, r2, r3] learners [r4]", "[r2, r3, r4] learners [r1]", "[r2, r3, r4] learners [r1, r5]"];
    assert_eq!(history(&configuration(&[2, 3, 4], &[1, 5]), &[4], 0), demoted);
    let fewer = ["[r1, r3] learners [r2]", "[r3] learners [r1, r2]"];
    assert_eq!(history(&configuration(&[3], &[1, 2]), &[], 2), fewer);
    let one_is_ready = ["[r1, r2, r3] learners [r4]", "[r1, r3, r4]", "[r1, r3, r4] learners [r5]"];
    assert_eq!(history(&configuration(&[3, 4, 5], &[]), &[4], 2), one_is_ready);
}

proptest! {
    #[test]
    fn steps_always_converge(
        voters in prop::collection::btree_set(0_u64..12, 1..6),
        learners in prop::collection::btree_set(12_u64..20, 0..4),
        desired in prop::collection::btree_set(0_u64..24, 1..6),
        learning in prop::collection::btree_set(0_u64..24, 0..4),
        witnesses in prop::collection::btree_set(0_u64..24, 0..8),
        lone_copy: bool,
    ) {
        let list = |set: &alloc::collections::BTreeSet<u64>| set.iter().copied().collect::<Vec<_>>();
        let mut current = configuration(&list(&voters), &list(&learners));
        let learning: Vec<_> = learning.difference(&desired).copied().collect();
        let mut desired = configuration(&list(&desired), &learning);
        // A replica never changes between witness and full replica.
        for members in [&mut current, &mut desired] {
            members.lone_copy = lone_copy;
            members.witnesses = members.members().into_iter().filter(|id| witnesses.contains(&id.0)).collect();
        }
        prop_assume!(current.check().is_ok() && desired.check().is_ok());
        let most = current.voters.len().max(desired.voters.len());
        for _ in 0..40 {
            let Some(step) = next_step_towards(&current, &desired, |_| true, |_| true) else { break };
            let before = current.voters.len();
            take(&mut current, step);
            prop_assert!(current.check().is_ok(), "{:?}", current);
            prop_assert!(current.voters.len().abs_diff(before) <= 1);
            prop_assert!(current.voters.len() <= most + usize::from(!witnesses.is_empty()), "{:?}", current);
        }
        prop_assert_eq!(current, desired);
    }
}
