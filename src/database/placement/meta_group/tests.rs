use alloc::{format, string::ToString as _, vec};

use super::*;
use crate::{Incarnation, genesis::tests::members};
use kotoba_consensus::raft::GroupId;

const SECOND: FeatureLevel = FeatureLevel::CURRENT;

fn cluster() -> MetaGroup {
    MetaGroup::new(MetaState::genesis(&members(3), 8, 3).expect("a plain cluster"), FeatureLevel::FIRST)
}

fn raise(able: impl IntoIterator<Item = u64>) -> Vec<u8> {
    LevelCommand::Raise { level: SECOND, able: able.into_iter().map(PeerId).collect() }.encode()
}

fn add(name: &str) -> MetaCommand {
    let incarnation = Incarnation([name.len() as u8 + 100; 16]);
    MetaCommand::AddNode { node_id: name.into(), address: format!("{name}:1"), incarnation }
}

fn replace(node: u8) -> MetaCommand {
    MetaCommand::ReplaceNode {
        node_id: format!("node-{node}").as_str().into(),
        address: "elsewhere:1".to_string(),
        incarnation: Incarnation([node + 200; 16]),
    }
}

fn admit(command: MetaCommand) -> Vec<u8> {
    LevelCommand::Admit { level: SECOND, command }.encode()
}

#[test]
fn the_first_level_has_the_bytes_of_the_released_program() {
    let group = cluster();
    assert_eq!(group.encode(), group.state().encode());
    assert_eq!(MetaGroup::decode(&group.encode()), Ok(group));
}

#[test]
fn a_released_program_reads_neither_a_raised_state_nor_the_entries_about_levels() {
    let mut group = cluster();
    assert_eq!(group.apply(&raise(1..=3)), Some(Ok(MetaOutcome::Done)));
    assert_eq!(MetaState::decode(&group.encode()), Err(DecodeError::Version(Some(STATE_VERSION))));
    assert_eq!(MetaGroup::decode(&group.encode()), Ok(group));
    for entry in [raise(1..=3), admit(add("new"))] {
        assert_eq!(MetaCommand::decode(&entry), Err(DecodeError::Version(Some(COMMAND_VERSION))));
    }
}

#[test]
fn the_level_is_raised_once_all_members_support_it() {
    let mut group = cluster();
    let before = group.clone();
    assert_eq!(group.apply(&raise([1, 3])), Some(Err(LevelRefusal::Member(PeerId(2)))));
    assert_eq!(group, before);
    assert_eq!(group.apply(&raise(1..=3)), Some(Ok(MetaOutcome::Done)));
    assert_eq!(group.level(), SECOND);
    assert_eq!(group.apply(&raise([])), Some(Ok(MetaOutcome::Done)), "an earlier entry has raised it");
}

#[test]
fn a_node_that_joined_meanwhile_holds_the_level_down() {
    let mut group = cluster();
    assert!(matches!(group.apply(&add("old").encode()), Some(Ok(MetaOutcome::Member(PeerId(4))))));
    let before = group.clone();
    assert_eq!(group.apply(&raise(1..=3)), Some(Err(LevelRefusal::Member(PeerId(4)))));
    assert_eq!(group, before);
}

#[test]
fn a_replaced_node_counts_until_the_group_has_removed_it() {
    let mut group = cluster();
    assert!(matches!(group.apply(&replace(2).encode()), Some(Ok(MetaOutcome::Member(PeerId(4))))));
    assert_eq!(group.apply(&raise([1, 3, 4])), Some(Err(LevelRefusal::Member(PeerId(2)))));
    let desired = group.state().desired(GroupId::META).expect("there is a meta group");
    let settled = MetaCommand::Settled {
        group: GroupId::META,
        voters: desired.voters.clone(),
        learners: desired.learners.clone(),
    };
    assert_eq!(group.apply(&settled.encode()), Some(Ok(MetaOutcome::Done)));
    assert_eq!(group.apply(&raise([1, 3, 4])), Some(Ok(MetaOutcome::Done)));
}

#[test]
fn no_node_is_admitted_below_the_level() {
    let mut group = cluster();
    assert_eq!(group.apply(&admit(add("early"))), None, "a member that knows the first level ignores it");
    assert!(group.apply(&raise(1..=3)).is_some_and(|answer| answer.is_ok()));
    let before = group.clone();
    for command in [add("old"), replace(1)] {
        let needed = SECOND;
        assert_eq!(group.apply(&command.encode()), Some(Err(LevelRefusal::Joiner { needed })));
        assert_eq!(group, before);
    }
    assert_eq!(group.apply(&admit(add("new"))), Some(Ok(MetaOutcome::Member(PeerId(4)))));
    assert_eq!(group.apply(&admit(replace(1))), Some(Ok(MetaOutcome::Member(PeerId(5)))));
}

#[test]
fn malformed_entries_are_rejected() {
    let mut group = cluster();
    let entry = raise(1..=3);
    for length in 0..entry.len() {
        assert_eq!(group.apply(&entry[..length]), None);
    }
    // The level follows the version byte and the variant index.
    let unknown = [&entry[..2], &[SECOND.number() as u8 + 1], &entry[3..]].concat();
    assert_eq!(group.apply(&unknown), None);
    assert_eq!(group.apply(&admit(MetaCommand::RemoveNode { peer: PeerId(1) })), None);
    let state = group.encode();
    let first = [&[STATE_VERSION, 1][..], &state].concat();
    assert!(MetaGroup::decode(&first).is_err(), "one state has one encoding");
    for bytes in [vec![STATE_VERSION], vec![STATE_VERSION, 2], vec![STATE_VERSION, 2, STATE_VERSION, 2]] {
        assert!(MetaGroup::decode(&bytes).is_err());
    }
}

#[test]
fn a_tie_breaker_waits_for_its_level_and_stays_one_without_its_disk() {
    let MetaCommand::AddNode { node_id, address, incarnation } = add("node-4") else { unreachable!() };
    let entry = LevelCommand::AdmitTieBreaker { level: SECOND, node_id, address, incarnation }.encode();
    let mut group = MetaGroup::new(cluster().into_state(), FeatureLevel::CATALOGUE);
    assert_eq!(group.apply(&entry), None);
    group.apply(&raise(1..=3));
    for (entry, number) in [(&entry, 0x8000_0000_0000_0004), (&admit(replace(4)), 0x8000_0000_0000_0005)] {
        assert_eq!(group.apply(entry), Some(Ok(MetaOutcome::Member(PeerId(number)))));
        assert_eq!(MetaGroup::decode(&group.encode()).as_ref(), Ok(&group));
    }
}

#[test]
fn an_absence_mark_waits_for_its_level_and_ends_with_its_member() {
    let mark = |absent| LevelCommand::SetAbsent { peer: PeerId(2), absent }.encode();
    assert_eq!(mark(true), [2, 5, 2, 1]);
    let mut group = MetaGroup::new(cluster().into_state(), FeatureLevel::NEW_NODES);
    assert_eq!(group.apply(&mark(true)), None);
    group.apply(&raise(1..=3));
    for (absent, epoch) in [(true, 2), (true, 2), (false, 3), (true, 4)] {
        assert_eq!(group.apply(&mark(absent)), Some(Ok(MetaOutcome::Done)));
        assert_eq!((group.absent().contains(&PeerId(2)), group.state().map.epoch), (absent, epoch));
        assert_eq!(MetaGroup::decode(&group.encode()).as_ref(), Ok(&group));
    }
    for (level, list, is_valid) in [
        (7, &[1, 2][..], true),
        (6, &[1, 2], false),
        (7, &[0], false),
        (7, &[1, 9], false),
        (7, &[2, 2, 1], false),
    ] {
        let bytes = [&[7, level, 0, 0, 0, 0], list, &group.state().encode()].concat();
        assert_eq!(MetaGroup::decode(&bytes).is_ok(), is_valid, "{level} {list:?}");
    }
    group.apply(&admit(replace(2)));
    assert_eq!(group.apply(&mark(true)), Some(Ok(MetaOutcome::Refused(MetaRefusal::UnknownPeer))));
    assert!(group.absent().is_empty());
}
