use alloc::{collections::BTreeSet, format, vec};

use proptest::prelude::*;

use super::*;
use crate::{MEMBERS_REMEMBERED_MAX, MOVES_PER_NODE_MAX, NODES_MAX, genesis::tests::members};

fn cluster(nodes: u8) -> MetaState {
    MetaState::genesis(&members(nodes), 8, 3).expect("a plain cluster")
}

fn replace(node: u8, incarnation: u8) -> MetaCommand {
    MetaCommand::ReplaceNode {
        node_id: NodeId(format!("node-{node}")),
        address: format!("127.0.0.1:90{node:02}"),
        incarnation: Incarnation([incarnation; 16]),
    }
}

#[test]
fn a_wiped_node_becomes_a_new_peer_with_new_replicas_in_the_old_places() {
    let before = cluster(3);
    let mut after = before.clone();
    assert_eq!(after.apply(replace(2, 20)), MetaOutcome::Member(PeerId(4)));
    assert_eq!(after.map.epoch, before.map.epoch + 1);
    assert_eq!(after.members[&PeerId(2)].status, MemberStatus::Replaced);
    assert_eq!(after.active_peer(&"node-2".into()), Some(PeerId(4)));
    assert_eq!(after.members[&PeerId(4)].address, "127.0.0.1:9002");
    for (old, new) in before.map.groups.iter().zip(&after.map.groups) {
        let gone =
            old.replicas.iter().find(|place| place.peer == PeerId(2)).expect("three nodes hold everything");
        assert_eq!(new.retired, [*gone]);
        assert_eq!(new.peer_of(gone.replica), Some(PeerId(2)), "a retired replica can still be found");
        for (was, is) in old.replicas.iter().zip(&new.replicas) {
            if was.peer == PeerId(2) {
                assert_eq!(is.peer, PeerId(4));
                assert!(is.replica.0 >= before.next_replica, "replica ids are never reused");
            } else {
                assert_eq!(was, is);
            }
        }
        let desired = after.desired(old.group).expect("the group exists");
        assert_eq!(desired.check(), Ok(()));
        assert!(!desired.is_voter(gone.replica));
    }
    assert_eq!(after.check(), Ok(()));
}

#[test]
fn a_replica_out_of_service_gets_a_successor_on_its_node() {
    let before = cluster(3);
    let (group, gone) = (GroupId(4), before.map.groups[4].replicas[1]);
    let mut after = before.clone();
    let command = MetaCommand::ReplaceReplica { group, replica: gone.replica };
    assert_eq!(after.apply(command.clone()), MetaOutcome::Done);
    let (new, state) = (after.map.groups[4].replicas[1], after.clone());
    assert_eq!((new.peer, new.replica.0), (gone.peer, before.next_replica));
    assert_eq!(
        after.map.groups[4].hosted_at(gone.peer),
        Some(new.replica),
        "the node is to begin the new one"
    );
    assert_eq!(
        after.map.groups[4].retired,
        [gone],
        "the group counts on the old one until it has removed it"
    );
    assert_eq!(after.check(), Ok(()));
    assert_eq!(after.apply(command), MetaOutcome::Done);
    assert_eq!(after, state, "a repeat finds it gone");
    let desired = after.desired(group).expect("the group exists");
    let settled = MetaCommand::Settled { group, voters: desired.voters, learners: Vec::new() };
    assert_eq!(after.apply(settled), MetaOutcome::Done);
    assert!(after.map.groups[4].is_settled());
}

#[test]
fn replacing_again_with_the_same_directory_gives_the_first_answer() {
    let mut state = cluster(3);
    let first = state.apply(replace(2, 20));
    let after_first = state.clone();
    assert_eq!(state.apply(replace(2, 20)), first);
    assert_eq!(state.apply(replace(1, 1)), MetaOutcome::Member(PeerId(1)), "nothing was wiped");
    assert_eq!(state, after_first);
}

#[test]
fn a_node_wiped_twice_leaves_both_predecessors_behind() {
    let mut state = cluster(3);
    state.apply(replace(2, 20));
    assert_eq!(state.apply(replace(2, 21)), MetaOutcome::Member(PeerId(5)));
    assert!(state.map.groups.iter().all(|group| group.retired.len() == 2 && group.replicas.len() == 3));
    assert_eq!(state.check(), Ok(()));
}

#[test]
fn a_refused_command_changes_nothing() {
    let mut state = cluster(3);
    state.apply(replace(2, 20));
    let before = state.clone();
    let long = "x".repeat(ADDRESS_BYTES_MAX + 1);
    let address =
        |peer, address: &str| MetaCommand::UpdateAddress { peer: PeerId(peer), address: address.into() };
    let with_address = |address: &str| MetaCommand::ReplaceNode {
        node_id: "node-1".into(),
        address: address.into(),
        incarnation: Incarnation([77; 16]),
    };
    let cases = vec![
        (replace(9, 9), MetaRefusal::UnknownNode),
        (replace(2, 2), MetaRefusal::Superseded),
        (replace(1, 20), MetaRefusal::OtherNodesDirectory),
        (replace(1, 2), MetaRefusal::OtherNodesDirectory),
        (with_address(""), MetaRefusal::InvalidAddress),
        (with_address(&long), MetaRefusal::InvalidAddress),
        (address(2, "a:1"), MetaRefusal::UnknownPeer),
        (address(99, "a:1"), MetaRefusal::UnknownPeer),
        (address(1, ""), MetaRefusal::InvalidAddress),
        (MetaCommand::GroupChanged { group: GroupId(9), members: vec![] }, MetaRefusal::UnknownGroup),
        (MetaCommand::GroupChanged { group: GroupId(u32::MAX), members: vec![] }, MetaRefusal::UnknownGroup),
    ];
    for (command, refusal) in cases {
        assert_eq!(state.apply(command.clone()), MetaOutcome::Refused(refusal), "{command:?}");
        assert_eq!(state, before, "{command:?}");
    }
}

#[test]
fn the_number_of_remembered_directories_is_bounded() {
    let mut state = MetaState::genesis(&members(1), 1, 1).expect("a plain cluster");
    for number in 2..=MEMBERS_REMEMBERED_MAX as u64 {
        let member = Member {
            node: "node-1".into(),
            address: "a:1".into(),
            incarnation: Incarnation((u128::from(number) << 64).to_be_bytes()),
            status: MemberStatus::Replaced,
            role: MemberRole::Voter,
        };
        state.members.insert(PeerId(number), member);
    }
    state.next_peer = MEMBERS_REMEMBERED_MAX as u64 + 1;
    assert_eq!(state.apply(replace(1, 99)), MetaOutcome::Refused(MetaRefusal::TooManyMembers));
}

#[test]
fn a_new_address_is_a_new_epoch_and_the_same_one_is_not() {
    let mut state = cluster(3);
    let command = MetaCommand::UpdateAddress { peer: PeerId(1), address: "10.0.0.1:8080".into() };
    assert_eq!(state.apply(command.clone()), MetaOutcome::Done);
    assert_eq!(state.apply(command), MetaOutcome::Done);
    assert_eq!(state.map.epoch, 2);
    assert_eq!(state.members[&PeerId(1)].address, "10.0.0.1:8080");
}

#[test]
fn a_retired_replica_is_dropped_once_its_group_has_removed_it() {
    let mut state = cluster(3);
    state.apply(replace(2, 20));
    assert!(!state.map.groups[1].is_settled());
    settle(&mut state, 1);
    assert_eq!(state.map.groups[2].retired.len(), 1, "other groups keep theirs");
    assert_eq!(state.map.epoch, 3);

    // The equivalent command in old logs.
    let group = GroupId(2);
    let retired = state.map.groups[2].retired[0].replica;
    let mut members = state.desired(group).expect("it exists").voters;
    members.push(retired);
    state.apply(MetaCommand::GroupChanged { group, members: members.clone() });
    assert_eq!(state.map.groups[2].retired.len(), 1, "it is still a member");
    members.pop();
    state.apply(MetaCommand::GroupChanged { group, members });
    assert!(state.map.groups[2].retired.is_empty());
}

pub(crate) fn add(node: u8) -> MetaCommand {
    MetaCommand::AddNode {
        node_id: NodeId(format!("node-{node}")),
        address: format!("127.0.0.1:80{node:02}"),
        incarnation: Incarnation([node; 16]),
    }
}

pub(crate) fn assign(node: u8, role: MemberRole, copies_min: u32) -> MetaCommand {
    MetaCommand::AssignRole { node_id: NodeId(format!("node-{node}")), role, copies_min }
}

fn announce(node: u8, address: &str, role: MemberRole) -> MetaCommand {
    MetaCommand::AnnounceNode { node_id: NodeId(format!("node-{node}")), address: address.into(), role }
}

fn place(group: u32, voters: &[u64], learners: &[u64]) -> MetaCommand {
    let peers = |list: &[u64]| list.iter().copied().map(PeerId).collect();
    MetaCommand::Place { group: GroupId(group), voters: peers(voters), learners: peers(learners) }
}

/// Reports that the group has committed its desired configuration.
fn settle(state: &mut MetaState, group: u32) {
    let Configuration { voters, learners, .. } = state.desired(GroupId(group)).expect("it exists");
    let settled = MetaCommand::Settled { group: GroupId(group), voters, learners };
    assert_eq!(state.apply(settled), MetaOutcome::Done);
    assert!(state.map.groups[group as usize].is_settled());
}

#[test]
fn a_node_joins_as_a_learner_of_the_meta_group_and_nothing_else() {
    let mut state = cluster(3);
    assert_eq!(state.apply(add(4)), MetaOutcome::Member(PeerId(4)));
    assert_eq!(state.apply(add(4)), MetaOutcome::Member(PeerId(4)), "its answer may have been lost");
    assert_eq!(state.map.epoch, 2);
    let held: Vec<_> = state.map.replicas_of(PeerId(4)).map(|(group, _)| group).collect();
    assert_eq!(held, [GroupId::META]);
    assert_eq!(state.map.groups[0].learners.len(), 1);
    assert!(!state.map.groups[0].is_settled());
    assert_eq!(state.check(), Ok(()));
}

#[test]
fn an_announced_node_may_come_from_its_address_only() {
    let mut state = cluster(3);
    assert_eq!(state.apply(announce(4, "10.0.0.4:1", MemberRole::Learner)), MetaOutcome::Done);
    assert_eq!(state.apply(add(4)), MetaOutcome::Refused(MetaRefusal::AnnouncedElsewhere));
    assert_eq!(
        state.apply(announce(4, "127.0.0.1:8004", MemberRole::Learner)),
        MetaOutcome::Done,
        "it was mistyped"
    );
    assert_eq!(state.apply(add(4)), MetaOutcome::Member(PeerId(4)));
    assert_eq!((state.role_of(PeerId(4)), state.announced.len()), (Some(MemberRole::Learner), 0));
    assert_eq!(
        state.apply(announce(4, "127.0.0.1:8004", MemberRole::Voter)),
        MetaOutcome::Done,
        "it is there"
    );
    assert_eq!(
        state.apply(announce(4, "h:1", MemberRole::Voter)),
        MetaOutcome::Refused(MetaRefusal::NameTaken)
    );
    assert_eq!(state.apply(announce(5, "h:5", MemberRole::Voter)), MetaOutcome::Done);
    assert_eq!(
        state.apply(assign(5, MemberRole::Leaving, 3)),
        MetaOutcome::Done,
        "it is not expected any more"
    );
    assert!(state.announced.is_empty());
}

#[test]
fn a_voter_may_change_its_role_only_if_enough_nodes_remain() {
    use MetaRefusal::{LastNode, TooFewNodes, UnknownNode};
    // Node count, the node to change, `copies_min`, and the expected outcome.
    let cases = [
        (4, 1, 3, None),
        (3, 1, 3, Some(TooFewNodes { left: 2, copies: 3 })),
        (3, 1, 99, Some(TooFewNodes { left: 2, copies: 3 })),
        (3, 1, 2, None),
        (2, 1, 3, Some(TooFewNodes { left: 1, copies: 3 })),
        (2, 1, 1, None),
        (1, 1, 0, Some(LastNode)),
        (3, 9, 3, Some(UnknownNode)),
    ];
    for (nodes, node, copies_min, refusal) in cases {
        for role in [MemberRole::Learner, MemberRole::Drained, MemberRole::Leaving] {
            let mut state = cluster(nodes);
            let expected = refusal.map_or(MetaOutcome::Done, MetaOutcome::Refused);
            assert_eq!(state.apply(assign(node, role, copies_min)), expected, "{nodes} nodes, {role}");
            assert_eq!(state.check(), Ok(()));
        }
    }
    let mut state = cluster(4);
    state.apply(assign(1, MemberRole::Leaving, 3));
    assert_eq!(
        state.apply(assign(2, MemberRole::Leaving, 3)),
        MetaOutcome::Refused(TooFewNodes { left: 2, copies: 3 }),
        "one that is about to go does not count"
    );
    assert_eq!(state.apply(assign(1, MemberRole::Voter, 3)), MetaOutcome::Done, "it may stay after all");
    assert_eq!(state.apply(assign(2, MemberRole::Leaving, 3)), MetaOutcome::Done);
}

#[test]
fn a_vote_moves_to_a_new_replica_or_to_the_copy_that_is_there() {
    let mut state = cluster(3);
    state.apply(add(4));
    let before = state.map.groups[1].clone();
    assert_eq!(state.apply(place(1, &[4, 2, 3], &[1])), MetaOutcome::Done);
    let after = state.map.groups[1].clone();
    assert_eq!(after.learners, [before.replicas[0]], "it keeps its copy and loses its vote");
    assert_eq!(after.changing, [after.replicas[0].replica, before.replicas[0].replica]);
    assert!(after.retired.is_empty());
    assert_eq!(state.apply(place(1, &[4, 1, 3], &[])), MetaOutcome::Refused(MetaRefusal::GroupMoving));
    settle(&mut state, 1);
    assert_eq!(state.apply(place(1, &[1, 2, 3], &[])), MetaOutcome::Done);
    let back = state.map.groups[1].clone();
    assert_eq!(back.replicas, before.replicas, "nothing was copied twice");
    assert_eq!(back.retired, [after.replicas[0]]);
    assert_eq!(state.check(), Ok(()));
}

#[test]
fn a_late_report_settles_nothing() {
    let mut state = cluster(3);
    let old = state.desired(GroupId(1)).expect("it exists");
    state.apply(add(4));
    state.apply(place(1, &[4, 2, 3], &[]));
    let moving = state.clone();
    let report = MetaCommand::Settled { group: GroupId(1), voters: old.voters, learners: old.learners };
    assert_eq!(state.apply(report), MetaOutcome::Done);
    assert_eq!(state, moving);
}

#[test]
fn an_unsafe_step_is_refused() {
    use MetaRefusal::{Misplaced, NodeBusy, NotOneStep, TooFewVoters, UnknownGroup};
    let mut state = cluster(3);
    for node in 4..=6 {
        state.apply(add(node));
    }
    settle(&mut state, 0);
    state.apply(assign(6, MemberRole::Learner, 3));
    let few = |voters| TooFewVoters { voters, possible: 3 };
    let cases = [
        ("two votes move", place(1, &[4, 5, 3], &[]), NotOneStep),
        ("two come", place(1, &[1, 2, 3, 4, 5], &[]), NotOneStep),
        ("fewer voters for no reason", place(1, &[2, 3], &[]), few(2)),
        ("no voter", place(1, &[], &[]), NotOneStep),
        ("one that learns shall vote", place(1, &[1, 2, 6], &[]), Misplaced),
        ("twice", place(1, &[1, 2, 3, 3], &[]), Misplaced),
        ("voter and learner", place(1, &[1, 2, 3], &[3]), Misplaced),
        ("nobody", place(1, &[1, 2, 9], &[]), Misplaced),
        ("one forgets the meta group", place(0, &[1, 2, 3], &[4, 5]), Misplaced),
        ("no such group", place(9, &[1, 2, 3], &[]), UnknownGroup),
    ];
    let before = state.clone();
    for (name, command, refusal) in cases {
        assert_eq!(state.apply(command), MetaOutcome::Refused(refusal), "{name}");
        assert_eq!(state, before, "{name}");
    }
    for group in 1..=MOVES_PER_NODE_MAX as u32 {
        let voters: Vec<u64> =
            state.map.groups[group as usize].replicas[1..].iter().map(|p| p.peer.0).collect();
        assert_eq!(state.apply(place(group, &[4, voters[0], voters[1]], &[])), MetaOutcome::Done);
    }
    let last = &state.map.groups[MOVES_PER_NODE_MAX + 1];
    let voters: Vec<u64> = last.replicas[1..].iter().map(|place| place.peer.0).collect();
    let one_more = place(last.group.0, &[4, voters[0], voters[1]], &[]);
    assert_eq!(state.apply(one_more), MetaOutcome::Refused(NodeBusy));
}

#[test]
fn a_node_is_removed_when_no_group_needs_it_and_never_returns() {
    let mut state = MetaState::genesis(&members(4), 1, 3).expect("a plain cluster");
    let outsider = (1..=4).find(|peer| state.map.groups[1].hosted_at(PeerId(*peer)).is_none());
    let leaver = outsider.expect("three of four hold it");
    let remove = || MetaCommand::RemoveNode { peer: PeerId(leaver) };
    let needed = |groups| MetaOutcome::Refused(MetaRefusal::StillNeeded { groups });
    state.apply(assign(leaver as u8, MemberRole::Drained, 3));
    assert_eq!(state.apply(remove()), needed(1), "it votes in the meta group");
    let others: Vec<u64> = (1..=4).filter(|peer| *peer != leaver).collect();
    assert_eq!(state.apply(place(0, &others, &[leaver])), MetaOutcome::Done);
    assert_eq!(state.apply(remove()), needed(1), "the meta group may still count on it");
    settle(&mut state, 0);
    assert_eq!(state.apply(remove()), needed(0), "the node is not leaving");
    state.apply(assign(leaver as u8, MemberRole::Leaving, 3));
    assert_eq!(state.apply(remove()), MetaOutcome::Done);
    assert_eq!(state.apply(remove()), MetaOutcome::Done, "the answer may have been lost");
    assert_eq!(state.map.groups[0].retired.len(), 1);
    assert_eq!(state.check(), Ok(()));
    assert_eq!(state.apply(add(leaver as u8)), MetaOutcome::Refused(MetaRefusal::Removed));
    assert_eq!(state.apply(replace(leaver as u8, 77)), MetaOutcome::Refused(MetaRefusal::UnknownNode));
    let again = MetaCommand::AddNode {
        node_id: NodeId(format!("node-{leaver}")),
        address: "h:1".into(),
        incarnation: Incarnation([77; 16]),
    };
    assert_eq!(state.apply(again), MetaOutcome::Member(PeerId(5)), "its name is free");
}

#[test]
fn the_number_of_nodes_is_bounded() {
    let mut state = cluster(3);
    for node in 4..=NODES_MAX as u8 {
        assert!(matches!(state.apply(add(node)), MetaOutcome::Member(_)), "{node}");
    }
    let one_more = NODES_MAX as u8 + 1;
    let refused = MetaOutcome::Refused(MetaRefusal::TooManyNodes);
    assert_eq!(state.apply(add(one_more)), refused);
    assert_eq!(state.apply(announce(one_more, "h:1", MemberRole::Voter)), refused);
    assert_eq!(state.check(), Ok(()));
}

fn roles() -> impl Strategy<Value = MemberRole> {
    prop_oneof![
        Just(MemberRole::Voter),
        Just(MemberRole::Learner),
        Just(MemberRole::Drained),
        Just(MemberRole::Leaving)
    ]
}

pub(crate) fn commands() -> impl Strategy<Value = MetaCommand> {
    let peers = || prop::collection::vec((1_u64..10).prop_map(PeerId), 0..5);
    let replicas = || prop::collection::vec((0_u64..60).prop_map(ReplicaId), 0..5);
    let groups = || (0_u32..10).prop_map(GroupId);
    prop_oneof![
        (1_u8..7, any::<u8>()).prop_map(|(node, incarnation)| replace(node, incarnation)),
        (0_u64..12, "[a-z]{0,3}")
            .prop_map(|(peer, address)| MetaCommand::UpdateAddress { peer: PeerId(peer), address }),
        (groups(), replicas()).prop_map(|(group, members)| MetaCommand::GroupChanged { group, members }),
        (1_u8..9, "[a-z]{0,3}", roles()).prop_map(|(node, address, role)| announce(node, &address, role)),
        (1_u8..9).prop_map(add),
        (1_u8..9, roles(), 0_u32..5).prop_map(|(node, role, copies_min)| assign(node, role, copies_min)),
        (groups(), peers(), peers()).prop_map(|(group, voters, learners)| MetaCommand::Place {
            group,
            voters,
            learners
        }),
        (groups(), replicas(), replicas()).prop_map(|(group, voters, learners)| MetaCommand::Settled {
            group,
            voters,
            learners
        }),
        (0_u64..12).prop_map(|peer| MetaCommand::RemoveNode { peer: PeerId(peer) }),
        (1_u8..9, "[a-c]?").prop_map(|(node, zone)| MetaCommand::AssignZone {
            node_id: NodeId(format!("node-{node}")),
            zone
        }),
        (groups(), 0_u64..60)
            .prop_map(|(group, replica)| MetaCommand::ReplaceReplica { group, replica: ReplicaId(replica) }),
    ]
}

proptest! {
    #[test]
    fn any_commands_preserve_the_invariants(list in prop::collection::vec(commands(), 0..60)) {
        let mut state = cluster(5);
        let mut ever: BTreeSet<(GroupId, ReplicaId, PeerId)> = BTreeSet::new();
        for command in list {
            let before = state.clone();
            let outcome = state.apply(command.clone());
            prop_assert_eq!(state.check(), Ok(()), "{:?}", command);
            prop_assert!(state.map.epoch >= before.map.epoch);
            if matches!(outcome, MetaOutcome::Refused(_)) {
                prop_assert_eq!(&state, &before);
            }
            let again = state.clone();
            let answer = state.apply(command);
            let taken_back = before.announced.len() > again.announced.len() && answer != outcome;
            prop_assert!(answer == outcome || taken_back, "a command repeated at once gives the same answer");
            prop_assert_eq!(&state, &again);
            for group in &state.map.groups {
                ever.extend(group.places().map(|place| (group.group, place.replica, place.peer)));
            }
        }
        let numbers: BTreeSet<ReplicaId> = ever.iter().map(|entry| entry.1).collect();
        prop_assert_eq!(numbers.len(), ever.len(), "a replica id means one replica for ever");
    }
}
