use alloc::{collections::BTreeMap, format, vec::Vec};

use kotoba_base::level::FeatureLevel;
use proptest::prelude::*;

use super::*;
use crate::{
    LevelCommand, MemberRole, MetaCommand, MetaGroup, MetaOutcome, MetaState, Plan, Register,
    balance::preferred_leaders,
    genesis::tests::{member, members},
    meta::tests::{add, assign},
};
use kotoba_consensus::raft::{GroupId, PeerId};

mod lineage;

const fn at(time: u64) -> Now {
    Now { unix: time, uptime: Some(time) }
}

struct Cluster(MetaGroup);

impl Cluster {
    fn new(nodes: u8) -> Self {
        Self(MetaGroup::new(MetaState::genesis(&members(nodes), 2, 3).unwrap(), FeatureLevel::CURRENT))
    }

    fn plan(&self) -> Plan<'_> {
        Plan::with_absent(self.0.state(), self.0.absent())
    }

    fn prepare(&self, command: DatabaseCommand) -> DirectoryChange {
        DirectoryChange { read: self.0.directory().version(), writer: 7, command }
    }

    fn change(&mut self, command: DatabaseCommand) -> bool {
        let change = self.prepare(command);
        self.0.apply(&LevelCommand::Directory(change.clone()).encode());
        assert_eq!(MetaGroup::decode(&self.0.encode()).as_ref(), Ok(&self.0));
        self.0.directory().has(&change).unwrap()
    }

    fn creation(&self, name: &str, partitions: u32) -> DatabaseCommand {
        DatabaseCommand::Create {
            name: name.into(),
            layout: self.layout(partitions, None),
            options: DatabaseOptions::default(),
        }
    }

    fn layout(&self, partitions: u32, source: Option<CopySource>) -> NewLayout {
        NewLayout {
            voters: self.plan().place_database(partitions, |_| true),
            source: source.map(|source| (source, 9)),
        }
    }

    fn create(&mut self, name: &str, partitions: u32) -> bool {
        self.change(self.creation(name, partitions))
    }

    /// Proposes the plan's moves, and lets some groups settle. Returns how many of both there were.
    fn step(&mut self, settles: impl Fn(GroupId) -> bool) -> usize {
        let mut commands = self.plan().next_commands();
        for group in
            self.0.state().map.groups.iter().filter(|group| !group.is_settled() && settles(group.group))
        {
            commands.push(MetaCommand::Settled {
                group: group.group,
                voters: group.desired().voters,
                learners: group.desired().learners,
            });
        }
        for command in &commands {
            assert_eq!(self.0.apply(&command.encode()), Some(Ok(MetaOutcome::Done)), "{command:?}");
        }
        commands.len()
    }

    fn rest(&mut self) {
        assert!((0..500).any(|_| self.step(|_| true) == 0), "the plan does not converge");
    }

    fn voters(&self, group: GroupId) -> Vec<PeerId> {
        let mut peers =
            Vec::from_iter(self.0.state().map.group(group).unwrap().replicas.iter().map(|place| place.peer));
        peers.sort();
        peers
    }

    /// The minimum and maximum number of replicas per node, and of leaderships per node.
    fn shares(&self) -> [(usize, usize); 2] {
        let leaders = preferred_leaders(&self.0.state().map, &self.0.directory(), |_| true);
        let mut counts = BTreeMap::from_iter(self.0.state().voting().map(|(peer, _)| (peer, [0, 0])));
        for (id, _) in self.0.directory().iter() {
            let partition = id.home().group(GroupId(1));
            assert_eq!(
                (self.voters(id.control()), leaders[&id.control()]),
                (self.voters(partition), leaders[&partition])
            );
            self.voters(partition).iter().for_each(|peer| counts.get_mut(peer).unwrap()[0] += 1);
            counts.get_mut(&leaders[&partition]).unwrap()[1] += 1;
        }
        let of = |kind: usize| counts.values().map(move |count| count[kind]);
        [0, 1].map(|kind| (of(kind).min().unwrap(), of(kind).max().unwrap()))
    }
}

#[test]
fn a_name_is_free_only_after_the_seal_and_an_id_never() {
    let (mut cluster, id) = (Cluster::new(3), DatabaseId(1));
    let delayed = LevelCommand::Directory(cluster.prepare(cluster.creation("acme", 1))).encode();
    assert!(cluster.create("acme", 3));
    assert!(cluster.change(DatabaseCommand::Drop { id, kept_until: 100 }));
    assert!(!cluster.change(DatabaseCommand::Finish(id, SealEpoch(0))), "that was the job of the creation");
    assert!(!cluster.create("acme", 1));
    assert!(cluster.change(DatabaseCommand::Finish(id, SealEpoch(1))));
    cluster.0.apply(&delayed);
    assert_eq!(cluster.0.directory().next_step(id, at(500)), Some(JobStep::Schedule(SealEpoch(1))));
    assert!(cluster.change(DatabaseCommand::Expire(id, SealEpoch(1), 100)));
    let wrong_clock = Now { unix: u64::MAX, uptime: Some(99) };
    assert_eq!(cluster.0.directory().next_step(id, wrong_clock), None);
    assert_eq!(
        (cluster.0.directory().named("acme"), cluster.0.directory().next_step(id, at(99))),
        (None, None)
    );

    let Some(JobStep::Propose(purge)) = cluster.0.directory().next_step(id, at(100)) else {
        panic!("it has expired")
    };
    assert!(cluster.change(DatabaseCommand::Undrop(id)));
    assert!(cluster.change(DatabaseCommand::Drop { id, kept_until: 200 }));
    assert!(!cluster.change(purge), "that was for the first drop");
    assert!(cluster.change(DatabaseCommand::Finish(id, SealEpoch(3))) && cluster.create("acme", 1));
    assert!(!cluster.change(DatabaseCommand::Undrop(id)));
    assert!(cluster.change(DatabaseCommand::Purge(id, SealEpoch(3))));
    assert_eq!(cluster.0.directory().named("acme"), Some(DatabaseId(2)));
    assert!(id.home().groups(3).chain([id.control()]).all(|group| cluster.0.directory().has_ended(group)));
}

#[test]
fn a_leaving_node_waits_for_a_retired_layout_instead_of_moving_it() {
    use DatabaseCommand::{Finish, Pause, Repartition, Switch};
    let (mut cluster, id, target) = (Cluster::new(4), DatabaseId::DEFAULT, LayoutId(1));
    let repartition = Repartition(id, cluster.layout(5, Some(CopySource::Own(LayoutId::GENESIS))));
    let switch = Switch { target, epoch: SealEpoch(1), kept_until: 100, inheritance: None };
    for command in [repartition, Pause(target, SealEpoch(0)), switch, Finish(id, SealEpoch(2))] {
        assert!(cluster.change(command));
    }
    let leaving = cluster.voters(GroupId(1))[0];
    let node_id = cluster.0.state().members[&leaving].node.clone();
    cluster.0.apply(&MetaCommand::AssignRole { node_id, role: MemberRole::Leaving, copies_min: 1 }.encode());
    let plan = Plan::with_directory(cluster.0.state(), cluster.0.absent(), &cluster.0.directory());
    let moved = Vec::from_iter(plan.next_commands().into_iter().filter_map(|command| match command {
        MetaCommand::Place { group, .. } if group != GroupId::META => Some(LayoutId::of(group)),
        _ => None,
    }));
    assert!(moved.contains(&target) && !moved.contains(&LayoutId::GENESIS), "{moved:?}");
}

#[test]
fn a_resumed_database_is_not_switched_by_its_former_coordinator() {
    use DatabaseCommand::{Finish, Pause, Repartition, Resume, Switch};
    let (mut cluster, id, target) = (Cluster::new(3), DatabaseId::DEFAULT, LayoutId(1));
    let repartition = Repartition(id, cluster.layout(5, Some(CopySource::Own(LayoutId::GENESIS))));
    let switch = |epoch| Switch { target, epoch: SealEpoch(epoch), kept_until: 100, inheritance: None };
    assert!(cluster.change(repartition.clone()) && !cluster.change(repartition.clone()));
    assert!(!cluster.change(switch(0)), "it is not paused");
    assert!(cluster.change(Pause(target, SealEpoch(0))));
    for command in [Resume(id, SealEpoch(1)), Finish(id, SealEpoch(2)), Pause(target, SealEpoch(2))] {
        assert!(cluster.change(command) && !cluster.change(switch(1)));
    }
    assert!(cluster.change(switch(3)) && !cluster.change(Resume(id, SealEpoch(3))));
    assert_eq!(cluster.0.directory().next_step(id, at(0)), Some(JobStep::Seal(target, SealEpoch(4))));
    assert!(cluster.change(Finish(id, SealEpoch(4))) && !cluster.change(repartition));
    assert_eq!(cluster.0.directory().next_step(id, at(99)), None);
    let Some(JobStep::Propose(delete)) = cluster.0.directory().next_step(id, at(100)) else {
        panic!("it has expired")
    };
    assert!(cluster.change(delete));
    cluster.rest();
    assert!(cluster.0.state().map.partitions().map(|group| group.group).eq(target.groups(5)));
}

#[test]
fn a_branch_fails_with_its_source_and_a_drop_leaves_nothing() {
    let (mut cluster, source, branch) = (Cluster::new(3), DatabaseId(1), DatabaseId(2));
    assert!(cluster.create("acme", 1));
    let layout =
        cluster.layout(2, Some(CopySource::Branch { layout: source.home(), below: 5, is_past: false }));
    assert!(cluster.change(DatabaseCommand::Create {
        name: "trial".into(),
        layout,
        options: DatabaseOptions::default()
    }));
    assert!(!cluster.0.directory().is_open(branch));
    assert!(cluster.change(DatabaseCommand::Drop { id: source, kept_until: 0 }));
    assert!(cluster.change(DatabaseCommand::Purge(source, SealEpoch(1))));
    assert_eq!(cluster.0.directory().get(branch).unwrap().status, DatabaseStatus::Failed);
    cluster.rest();
    assert!(cluster.change(DatabaseCommand::Drop { id: branch, kept_until: 100 }));
    assert!(cluster.0.state().map.database_groups().is_empty());
}

#[test]
fn a_clone_needs_a_fit_majority_of_its_source_and_has_no_founders_once_it_is_complete() {
    let mut cluster = Cluster::new(5);
    let branch = |partitions, is_past| {
        cluster.layout(partitions, Some(CopySource::Branch { layout: LayoutId::GENESIS, below: 5, is_past }))
    };
    let state = cluster.0.state();
    let sources =
        Vec::from_iter(state.map.partitions().map(|group| Vec::from_iter(group.places().map(|it| it.peer))));
    for paged in [branch(3, false), branch(2, true)] {
        assert_eq!(paged.clone().prefer_clone(state, |_| true), paged);
    }
    let down =
        |count: usize| branch(2, false).prefer_clone(state, |peer| !sources[0][..count].contains(&peer));
    assert_eq!((&down(0).voters, down(2)), (&sources, branch(2, false)));
    assert_eq!(down(1).voters[0][2], sources[0][0]);

    let create = DatabaseCommand::Create {
        name: "trial".into(),
        layout: down(0),
        options: DatabaseOptions::default(),
    };
    assert_eq!(create.level(), FeatureLevel::CLONES);
    assert!(cluster.change(create));
    let (target, epoch) = (LayoutId(1), SealEpoch::LOADING);
    let group = target.group(GroupId(2));
    let replica = cluster.0.state().map.group(group).unwrap().replicas[0].replica;
    assert!(cluster.0.directory().founders(group, replica).is_some());
    let inheritance = Some(ControlState::EMPTY.into());
    assert!(cluster.change(DatabaseCommand::Switch { target, epoch, kept_until: 0, inheritance }));
    assert_eq!(cluster.0.directory().founders(group, replica), None);
}

#[test]
fn names_follow_the_rules_of_neo4j() {
    assert!(["abc", "1st", "a.b-c", &"a".repeat(63)].iter().all(|name| check_name(name).is_ok()));
    for name in ["ab", "a_b", "../x", "abc.", "-abc", "system2", "äbc", "a b", &"a".repeat(64)] {
        assert_eq!(check_name(name), Err(DatabaseRefusal::InvalidName), "{name}");
    }
}

#[test]
fn a_database_reaches_no_group_of_another() {
    for (id, local) in [(0, DatabaseId(5).control().0), (4, 512), (4, u32::MAX)] {
        assert!(LayoutId::of(LayoutId(id).group(GroupId(local))).is_genesis());
    }
    let group = LayoutId::MAX.group(GroupId(256));
    assert_eq!((LayoutId::of(group), group.local()), (LayoutId::MAX, GroupId(256)));
}

#[test]
fn a_replayed_upgrade_writes_the_settings_that_earlier_releases_wrote() {
    for (level, is_written) in [(1, false), (6, true), (9, true)] {
        let mut meta = MetaGroup::new(Cluster::new(1).0.into_state(), FeatureLevel::common(level));
        meta.apply(&LevelCommand::Raise { level: FeatureLevel::CURRENT, able: [PeerId(1)].into() }.encode());
        assert_eq!(
            meta.registers().get(Register::Settings).starts_with(b"allow_create_database=false"),
            is_written
        );
    }
}

#[test]
fn databases_and_their_leaders_are_spread_evenly_also_after_growth() {
    let [mut large, mut grown] = [9, 3].map(Cluster::new);
    for number in 0..36 {
        assert!(large.create(&format!("db{number}"), 1) && grown.create(&format!("db{number}"), 1));
        assert_eq!(large.step(|_| true), 0, "a new database moves nothing");
    }
    assert_eq!(large.shares(), [(12, 12), (4, 4)]);
    assert!(
        (4..=36)
            .all(|id| large.voters(DatabaseId(id).control()) == large.voters(DatabaseId(id - 3).control()))
    );
    (4..=9).for_each(|node| {
        _ = grown.0.apply(&LevelCommand::Admit { level: FeatureLevel::CURRENT, command: add(node) }.encode());
    });
    grown.rest();
    assert_eq!(grown.shares(), [(12, 12), (4, 4)]);
}

proptest! {
    #[test]
    fn placement_converges_with_all_copies(nodes in 1_u8..7, events in prop::collection::vec((0..9, 1_u8..8), 0..50)) {
        let mut cluster = Cluster::new(nodes);
        for (count, (kind, node)) in events.into_iter().enumerate() {
            let entry = match kind {
                0 | 1 => LevelCommand::Directory(cluster.prepare(cluster.creation(&format!("db{count}"), 1 + u32::from(node / 4)))).encode(),
                2 => LevelCommand::Admit { level: FeatureLevel::CURRENT, command: add(node) }.encode(),
                3 => assign(node, [MemberRole::Leaving, MemberRole::Learner, MemberRole::Voter][count % 3], 1).encode(),
                4 => LevelCommand::SetAbsent { peer: PeerId(node.into()), absent: count % 2 == 0 }.encode(),
                5 => MetaCommand::AssignZone { node_id: member(node).node_id, zone: format!("z{}", count % 3) }.encode(),
                _ => {
                    cluster.step(|group| !group.0.is_multiple_of(u32::from(node)));
                    continue;
                }
            };
            cluster.0.apply(&entry);
        }
        cluster.rest();
        (1..=8).for_each(|peer| _ = cluster.0.apply(&LevelCommand::SetAbsent { peer: PeerId(peer), absent: false }.encode()));
        cluster.rest();
        cluster.shares();
        let copies = cluster.0.state().voting().count().min(3);
        prop_assert!(cluster.0.state().map.database_groups().iter().all(|group| group.replicas.len() == copies));
    }
}

#[test]
fn only_an_automatic_database_is_split_and_only_one_at_a_time() {
    let mut cluster = Cluster::new(5);
    cluster.0 = cluster.0.with_directory(Directory::with_automatic_default().into());
    let (acme, options) = (DatabaseId(1), DatabaseOptions::default());
    let layout = cluster.layout(1, None);
    assert!(cluster.change(DatabaseCommand::CreateAutomatic { name: "acme".into(), layout, options }));
    assert!(cluster.change(DatabaseCommand::Finish(acme, SealEpoch::default())));
    let target = |cluster: &Cluster, id: DatabaseId| cluster.layout(15, Some(CopySource::Own(id.home())));
    let split = |cluster: &mut Cluster, id| cluster.change(DatabaseCommand::Split(id, target(cluster, id)));
    let cancel = |cluster: &mut Cluster, layout| {
        cluster.change(DatabaseCommand::Cancel(LayoutId(layout), "why".into()))
    };

    assert!(split(&mut cluster, DatabaseId::DEFAULT) && !split(&mut cluster, acme));
    assert!(cancel(&mut cluster, 2) && split(&mut cluster, acme) && cancel(&mut cluster, 3));
    assert!(
        cluster.change(DatabaseCommand::Repartition(acme, target(&cluster, acme))) && cancel(&mut cluster, 4)
    );
    assert!(!split(&mut cluster, acme), "its count is stated");
    assert!(cluster.change(DatabaseCommand::SetAutomatic(acme, true)) && split(&mut cluster, acme));
}

#[test]
fn the_only_partition_of_an_automatic_database_stays_where_it_is() {
    let state = MetaState::genesis(&members(3), 1, 3).unwrap();
    let mut meta = MetaGroup::new(state, FeatureLevel::CURRENT);
    for number in 4..=9 {
        let command = LevelCommand::Admit { level: FeatureLevel::CURRENT, command: add(number) };
        assert!(matches!(meta.apply(&command.encode()), Some(Ok(MetaOutcome::Member(_)))));
    }
    let moves = |directory: &Directory| {
        let commands = Plan::with_directory(meta.state(), meta.absent(), directory).next_commands();
        commands.iter().any(|command| matches!(command, MetaCommand::Place { group: GroupId(1), .. }))
    };
    assert_eq!(
        [Directory::default(), Directory::with_automatic_default()].map(|directory| moves(&directory)),
        [true, false]
    );
}
