//! The meta group during a rolling upgrade. Nodes run either the first release or this program, and switch while others join, lose their
//! disks and raise the feature level.
//!
//! The real state does not record which program a node runs. The model does, to check two things: while any member runs the release, it
//! interprets the log the same way; and the level is raised only when no member can run the release any more.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use kotoba_base::InsertAll as _;
use kotoba_db_cluster::{
    FeatureLevel,
    placement::{
        GenesisMember, Incarnation, LevelCommand, MetaCommand, MetaGroup, MetaOutcome, MetaState, NodeId,
    },
    raft::{GroupId, PeerId},
};
use serde::{Deserialize, Serialize};

use super::Machine;
use crate::choice::{Chooser, Topic};

/// The number of clusters, each with its own history.
const CLUSTERS: u64 = 6;
/// The initial number of nodes in a cluster, followed by the maximum.
const FIRST_NODES: u8 = 3;
const NODES: u64 = 6;

static GENESIS: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let member = |number| GenesisMember {
        node_id: NodeId(format!("first-{number}")),
        address: format!("first-{number}:1"),
        incarnation: Incarnation([number; 16]),
    };
    let members: Vec<_> = (1..=FIRST_NODES).map(member).collect();
    MetaState::genesis(&members, 1, 3).expect("a plain cluster").encode()
});

/// Several clusters.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Upgrades(BTreeMap<u64, Cluster>);

/// One cluster, as both programs see it.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Cluster {
    /// The meta group's state, encoded.
    group: Vec<u8>,
    /// The release's state after the same log.
    released: Vec<u8>,
    /// Data directories by their numbers in the cluster.
    directories: BTreeMap<u64, Directory>,
    /// The leader's last observation, which may be stale.
    seen: Seen,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Directory {
    /// This program runs on it, not the released one.
    is_new: bool,
    /// The release can no longer open it.
    is_marked: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Seen {
    /// All members, if all were ready for the next level.
    able: Vec<u64>,
    /// Whether the level was above the first.
    is_raised: bool,
}

/// What happens to a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeOperation {
    cluster: u64,
    event: Event,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Event {
    /// A client reads the level.
    ReadLevel,
    /// A node is started with a program.
    Start { node: u64, is_new: bool },
    /// A node that runs this program marks its directory.
    Mark { node: u64 },
    /// The leader checks which members are ready.
    CheckMembers,
    /// The leader raises the level, if all were ready at that check.
    Raise,
    /// A node joins, or rejoins without its disk.
    Join { node: u64, is_new: bool, serial: u64 },
    /// The meta group removes the replaced peers.
    Settle,
}

/// The result of an upgrade operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeAnswer {
    /// Whether anything was done.
    done: bool,
    level: u32,
    /// Data directories that ever were members.
    directories: usize,
}

impl Default for Cluster {
    fn default() -> Self {
        let directories = (1..=u64::from(FIRST_NODES)).map(|peer| (peer, Directory::default())).insert_all();
        Self { group: GENESIS.clone(), released: GENESIS.clone(), directories, seen: Seen::default() }
    }
}

impl Cluster {
    fn group(&self) -> MetaGroup {
        MetaGroup::decode(&self.group).expect("it was encoded here")
    }

    /// A member that counts.
    fn member(&self, node: u64) -> (u64, NodeId) {
        let group = self.group();
        let count = group.state().active().count();
        let (peer, member) =
            group.state().active().nth(node as usize % count).expect("a cluster has members");
        (peer.0, member.node.clone())
    }

    /// Puts an entry into the log, which both programs apply.
    fn enter(&mut self, entry: &[u8]) -> Option<MetaOutcome> {
        let mut group = self.group();
        let outcome = group.apply(entry).and_then(Result::ok);
        self.group = group.encode();
        if let Ok(command) = MetaCommand::decode(entry) {
            let mut released = MetaState::decode(&self.released).expect("it was encoded here");
            released.apply(command);
            self.released = released.encode();
        }
        outcome
    }

    fn happen(&mut self, event: &Event) -> bool {
        match *event {
            Event::ReadLevel => false,
            Event::Start { node, is_new } => {
                let directory = self.directories.get_mut(&self.member(node).0).expect("it is a member");
                let opens = is_new || !directory.is_marked;
                directory.is_new = if opens { is_new } else { directory.is_new };
                opens
            }
            Event::Mark { node } => {
                let directory = self.directories.get_mut(&self.member(node).0).expect("it is a member");
                directory.is_marked |= directory.is_new;
                directory.is_marked
            }
            Event::CheckMembers => {
                let group = self.group();
                let followers: Vec<u64> = group.state().followers().map(|peer| peer.0).collect();
                let all = followers.iter().all(|peer| self.directories[peer].is_marked);
                let is_raised = group.level() > FeatureLevel::FIRST;
                self.seen = Seen { able: if all { followers } else { Vec::new() }, is_raised };
                all
            }
            Event::Raise if self.seen.able.is_empty() => false,
            Event::Raise => {
                let able = self.seen.able.iter().copied().map(PeerId).collect();
                let raise = LevelCommand::Raise { level: FeatureLevel::CURRENT, able };
                self.enter(&raise.encode()).is_some()
            }
            Event::Join { node, is_new, serial } => self.join(node, is_new, serial),
            Event::Settle => {
                let members = self.group().state().desired(GroupId::META).expect("there is a meta group");
                let (voters, learners) = (members.voters, members.learners);
                let settled = MetaCommand::Settled { group: GroupId::META, voters, learners };
                self.enter(&settled.encode()).is_some()
            }
        }
    }

    fn join(&mut self, node: u64, is_new: bool, serial: u64) -> bool {
        let incarnation = Incarnation((u128::from(serial) << 64).to_be_bytes());
        let address = format!("{serial}:1");
        let command = if node < self.group().state().active().count() as u64 {
            MetaCommand::ReplaceNode { node_id: self.member(node).1, address, incarnation }
        } else {
            MetaCommand::AddNode { node_id: NodeId(format!("node-{serial}")), address, incarnation }
        };
        let entry = match (self.seen.is_raised, is_new) {
            // The leader refuses it.
            (true, false) => return false,
            (true, true) => LevelCommand::Admit { level: FeatureLevel::CURRENT, command }.encode(),
            (false, _) => command.encode(),
        };
        let Some(MetaOutcome::Member(peer)) = self.enter(&entry) else { return false };
        self.directories.insert(peer.0, Directory { is_new, is_marked: is_new && self.seen.is_raised });
        true
    }

    fn answer(&self, done: bool) -> UpgradeAnswer {
        UpgradeAnswer { done, level: self.group().level().number(), directories: self.directories.len() }
    }

    fn check(&self) -> Result<(), String> {
        let group = self.group();
        check_numbers(group.state())?;
        if group.level() == FeatureLevel::FIRST {
            let agree = self.group == self.released;
            return if agree { Ok(()) } else { Err("the released program has another state".to_owned()) };
        }
        match group.state().followers().find(|peer| !self.directories[&peer.0].is_marked) {
            None => Ok(()),
            Some(peer) => {
                Err(format!("the level is raised, and the released program may run as peer {peer}"))
            }
        }
    }
}

/// Each node counts once, and each replica of a group has a number of its own.
fn check_numbers(state: &MetaState) -> Result<(), String> {
    let mut nodes = BTreeSet::new();
    if let Some((peer, member)) = state.active().find(|(_, member)| !nodes.insert(&member.node)) {
        return Err(format!("node {} is a member twice, the second time as peer {peer}", member.node));
    }
    state.map.groups.iter().try_for_each(|group| {
        let mut replicas = BTreeSet::new();
        match group.places().find(|place| !replicas.insert(place.replica)) {
            None => Ok(()),
            Some(place) => Err(format!("{}: {} is the number of two replicas", group.group, place.replica)),
        }
    })
}

impl Machine for Upgrades {
    type Operation = UpgradeOperation;
    type Answer = UpgradeAnswer;

    fn draw(choices: &mut Chooser, client: u32, serial: u64) -> UpgradeOperation {
        let mut below = |bound| choices.below(Topic::Client, client, bound);
        let cluster = below(CLUSTERS);
        let event = match below(16) {
            0..3 => Event::ReadLevel,
            // Sooner or later all run the new one.
            3..7 => Event::Start { node: below(NODES), is_new: below(8) > 0 },
            7..11 => Event::Mark { node: below(NODES) },
            11 | 12 => Event::CheckMembers,
            13 => Event::Raise,
            14 => Event::Join { node: below(NODES), is_new: below(2) > 0, serial },
            _ => Event::Settle,
        };
        UpgradeOperation { cluster, event }
    }

    fn is_read(operation: &UpgradeOperation) -> bool {
        operation.event == Event::ReadLevel
    }

    fn apply(&mut self, operation: &UpgradeOperation) -> UpgradeAnswer {
        let cluster = self.0.entry(operation.cluster).or_default();
        let done = cluster.happen(&operation.event);
        cluster.answer(done)
    }

    fn read(&self, operation: &UpgradeOperation) -> UpgradeAnswer {
        match self.0.get(&operation.cluster) {
            Some(cluster) => cluster.answer(false),
            None => Cluster::default().answer(false),
        }
    }

    fn invariant(&self) -> Result<(), String> {
        self.0.values().try_for_each(Cluster::check)
    }

    fn key(operation: &UpgradeOperation) -> u64 {
        operation.cluster
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies events to one cluster.
    fn after(events: &[Event]) -> (Upgrades, UpgradeAnswer) {
        let mut machine = Upgrades::default();
        let mut answer = machine.read(&UpgradeOperation { cluster: 0, event: Event::ReadLevel });
        for event in events {
            answer = machine.apply(&UpgradeOperation { cluster: 0, event: event.clone() });
            assert_eq!(machine.invariant(), Ok(()), "after {event:?}");
        }
        (machine, answer)
    }

    fn ready() -> Vec<Event> {
        let nodes = 0..u64::from(FIRST_NODES);
        let ready = nodes.flat_map(|node| [Event::Start { node, is_new: true }, Event::Mark { node }]);
        ready.chain([Event::CheckMembers]).collect()
    }

    #[test]
    fn the_level_is_raised_when_all_are_ready() {
        let raised = [ready(), vec![Event::Raise]].concat();
        assert_eq!(after(&raised).1.level, FeatureLevel::CURRENT.number());
        assert_eq!(after(&raised[2..]).1.level, FeatureLevel::FIRST.number());
    }

    #[test]
    fn who_joined_meanwhile_with_the_released_program_is_no_worse_off() {
        let join = Event::Join { node: NODES, is_new: false, serial: 9 };
        let (machine, answer) = after(&[ready(), vec![join, Event::Raise]].concat());
        assert_eq!((answer.done, answer.level), (false, FeatureLevel::FIRST.number()));
        assert_eq!(machine.0[&0].group, machine.0[&0].released);
    }
}
