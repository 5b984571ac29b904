use alloc::{format, string::ToString as _, vec};

use proptest::prelude::*;

use super::*;
use crate::{Announcement, Incarnation, MemberRole, genesis::tests::members, meta::tests::commands};
use kotoba_consensus::raft::{PeerId, ReplicaId};

fn cluster() -> MetaState {
    let mut state = MetaState::genesis(&members(3), 3, 3).expect("a plain cluster");
    state.apply(MetaCommand::ReplaceNode {
        node_id: "node-3".into(),
        address: "h:1".into(),
        incarnation: Incarnation([9; 16]),
    });
    state
}

#[test]
fn golden_bytes_of_a_command_never_change() {
    let command = MetaCommand::ReplaceNode {
        node_id: "n1".into(),
        address: "h:1".into(),
        incarnation: Incarnation([7; 16]),
    };
    assert_eq!(hex::encode(command.encode()), "0100026e3103683a3107070707070707070707070707070707");
    let command = MetaCommand::UpdateAddress { peer: PeerId(300), address: "h".into() };
    assert_eq!(hex::encode(command.encode()), "0101ac020168");
    let command = MetaCommand::GroupChanged { group: GroupId(1), members: vec![ReplicaId(5)] };
    assert_eq!(hex::encode(command.encode()), "0102010105");
    let command =
        MetaCommand::AnnounceNode { node_id: "n1".into(), address: "h:1".into(), role: MemberRole::Learner };
    assert_eq!(hex::encode(command.encode()), "0103026e3103683a3101");
    let (node_id, address, incarnation) = ("n1".into(), "h:1".into(), Incarnation([7; 16]));
    let command = MetaCommand::AddNode { node_id, address, incarnation };
    assert_eq!(hex::encode(command.encode()), "0104026e3103683a3107070707070707070707070707070707");
    let command = MetaCommand::AssignRole { node_id: "n1".into(), role: MemberRole::Leaving, copies_min: 3 };
    assert_eq!(hex::encode(command.encode()), "0105026e310303");
    let (voters, learners) = (vec![PeerId(1), PeerId(2)], vec![PeerId(3)]);
    let command = MetaCommand::Place { group: GroupId(4), voters, learners };
    assert_eq!(hex::encode(command.encode()), "0106040201020103");
    let (voters, learners) = (vec![ReplicaId(9)], vec![]);
    let command = MetaCommand::Settled { group: GroupId(4), voters, learners };
    assert_eq!(hex::encode(command.encode()), "010704010900");
    let command = MetaCommand::RemoveNode { peer: PeerId(5) };
    assert_eq!(hex::encode(command.encode()), "010805");
    let command = MetaCommand::AssignZone { node_id: "n1".into(), zone: "eu".into() };
    assert_eq!(hex::encode(command.encode()), "010a026e31026575");
    let command = MetaCommand::ReplaceReplica { group: GroupId(4), replica: ReplicaId(9) };
    assert_eq!(hex::encode(command.encode()), "01090409");
}

/// Two nodes, one of them wiped, as version 1 wrote them.
const VERSION_1: &str = "01b98c27da2095b0cec99c1120455b67ca0301066e6f64652d310e3132372e302e302e313a383030310101010101\
                         01010101010101010101010002066e6f64652d320e3132372e302e302e313a38303032020202020202020202020202\
                         020202020103066e6f64652d3203683a3109090909090909090909090909090909000201020002010104030102020101\
                         030100010504";

#[test]
fn a_state_of_version_1_is_read() {
    let old = MetaState::decode(&hex::decode(VERSION_1).expect("digits")).expect("it was written");
    let mut state = MetaState::genesis(&members(2), 1, 1).expect("a plain cluster");
    state.apply(MetaCommand::ReplaceNode {
        node_id: "node-2".into(),
        address: "h:1".into(),
        incarnation: Incarnation([9; 16]),
    });
    // Version 1 did not store pending changes.
    state.map.groups.iter_mut().for_each(|group| group.changing.clear());
    assert_eq!(old, state);
}

#[test]
fn a_state_round_trips() {
    let mut state = cluster();
    assert_eq!(MetaState::decode(&state.encode()), Ok(state.clone()));
    assert_eq!(state.encode()[0], STATE_VERSION, "without zones it is what programs before them read");
    state.apply(MetaCommand::AssignZone { node_id: "node-1".into(), zone: "eu".into() });
    assert_eq!(MetaState::decode(&state.encode()), Ok(state.clone()));
    assert_ne!(state.digest(), MetaState::genesis(&members(3), 3, 3).expect("a plain cluster").digest());
}

#[test]
fn malformed_bytes_are_rejected() {
    let bytes = cluster().encode();
    assert_eq!(MetaState::decode(&[]), Err(DecodeError::Version(None)));
    assert_eq!(MetaCommand::decode(&[]), Err(DecodeError::Version(None)));
    assert_eq!(MetaState::decode(&[4]), Err(DecodeError::Version(Some(4))));
    assert_eq!(MetaState::decode(&bytes[..bytes.len() - 1]), Err(DecodeError::Malformed));
    assert_eq!(MetaState::decode(&[&bytes[..], &[0]].concat()), Err(DecodeError::Malformed));
}

#[test]
fn a_state_that_violates_an_invariant_is_rejected() {
    type Break = fn(&mut MetaState);
    let broken: [(&str, Break); 19] = [
        ("no room for another peer number", |s| s.next_peer = u64::MAX),
        ("no room for another replica number", |s| s.next_replica = u64::MAX),
        ("no room for another epoch", |s| s.map.epoch = u64::MAX),
        ("no members", |s| s.members.clear()),
        ("unknown peer number", |s| s.next_peer = 2),
        ("unknown replica number", |s| s.next_replica = 1),
        ("one replica twice", |s| s.map.groups[1].replicas[1] = s.map.groups[1].replicas[0]),
        ("replica nowhere", |s| s.map.groups[1].replicas[1].peer = PeerId(0)),
        ("replica in a replaced member", |s| s.map.groups[1].replicas[1].peer = PeerId(3)),
        ("learner in a replaced member", |s| {
            s.map.groups[1].learners = s.map.groups[1].retired.clone();
            s.map.groups[1].retired.clear();
        }),
        ("two replicas in one member", |s| s.map.groups[1].retired[0].peer = PeerId(1)),
        ("unknown replica on its way", |s| s.map.groups[1].changing = vec![ReplicaId(1)]),
        ("a zone of nobody", |s| s.zones = [("node-9".into(), "eu".into())].into()),
        ("a zone without a name", |s| s.zones = [("node-1".into(), String::new())].into()),
        ("nobody votes", |s| s.members.values_mut().for_each(|member| member.role = MemberRole::Learner)),
        ("a member is announced", |s| {
            let announcement = Announcement { address: "h:1".into(), role: MemberRole::Voter };
            s.announced.insert("node-1".into(), announcement);
        }),
        ("groups out of order", |s| s.map.groups.swap(1, 2)),
        ("group without replicas", |s| s.map.groups[1].replicas.clear()),
        ("wrong number of groups", |s| s.map.partition_count = 9),
    ];
    for (name, breaks) in broken {
        let mut state = cluster();
        breaks(&mut state);
        let decoded = MetaState::decode(&state.encode());
        assert!(matches!(decoded, Err(DecodeError::Contradiction(_))), "{name}: {decoded:?}");
    }
}

#[test]
fn a_command_about_more_members_than_a_group_may_have_is_refused() {
    let members = (0..=MEMBERS_MAX as u64).map(ReplicaId).collect();
    let bytes = MetaCommand::GroupChanged { group: GroupId(1), members }.encode();
    let error = MetaCommand::decode(&bytes).expect_err("one too many");
    assert!(format!("{error}").contains("more members"), "{}", error.to_string());
}

proptest! {
    #[test]
    fn commands_round_trip(command in commands()) {
        prop_assert_eq!(MetaCommand::decode(&command.encode()), Ok(command));
    }

    #[test]
    fn arbitrary_bytes_give_an_error_or_a_valid_state(
        bytes in prop::collection::vec(any::<u8>(), 0..200),
        flips in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let mut versioned = vec![STATE_VERSION];
        versioned.extend(&bytes);
        let mut damaged = cluster().encode();
        for (place, mask) in flips {
            let place = place.index(damaged.len());
            damaged[place] ^= mask;
        }
        for bytes in [&bytes, &versioned, &damaged] {
            if let Ok(state) = MetaState::decode(bytes) {
                prop_assert_eq!(state.check(), Ok(()));
            }
            if let Ok(command) = MetaCommand::decode(bytes) {
                let mut state = cluster();
                state.apply(command);
                prop_assert_eq!(state.check(), Ok(()));
            }
        }
    }
}
