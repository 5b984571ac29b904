use std::{
    sync::{
        atomic::{AtomicBool, Ordering::Relaxed},
        mpsc,
    },
    time::Duration,
};

use bytes::Bytes;
use kotoba_consensus::raft::PeerId;
use kotoba_graph::{
    self as graph, Command, GraphMachine, RequestId,
    testing::{Failing, create_node},
};
use kotoba_placement::MetaCommand;
use kotoba_storage::wal::EntryKind;
use kotoba_store::graph_store::{self, KeyRange, MemoryStore, MemoryView, Order, ReadView, Visitor};

use super::*;
use crate::{
    data_dir::disk_space::DiskSpaceMonitor,
    state::{first_state::GENESIS, snapshots::write_snapshot},
    writes::tests::shared,
};

const POLL: Duration = Duration::from_millis(10);

fn applier<S: GraphStore>(
    store: S,
    report: impl Fn(ApplyEvent) + Clone + Send + 'static,
) -> (Applier<S>, Arc<DiskSpaceMonitor>) {
    let disk_space = Arc::new(DiskSpaceMonitor::new(".".into(), 0, POLL));
    let (watched, on_event) = (store.clone(), report.clone());
    let guard = DiskSpaceGuard::new(
        Arc::clone(&disk_space),
        move || watched.is_full(),
        move |full| on_event(ApplyEvent::Full(full)),
    );
    let (living, map_file) = (SharedLiveNodes::new(1 << 20), MapFile::new("unused".as_ref()));
    (
        Applier::new(store, living, map_file, Arc::default(), shared(&["a"]), guard, Box::new(report)),
        disk_space,
    )
}

#[tokio::test]
async fn entries_behind_those_that_failed_are_not_applied() {
    let (store, group) = (MemoryStore::new(), GroupId(1));
    let (mut applier, _) = applier(store.clone(), drop);
    let apply = |index| {
        let entry = Entry { index, term: GENESIS.term, kind: EntryKind::Empty, payload: Bytes::new() };
        Job::Apply(vec![GroupEntries { group, entries: vec![entry], waiters: Vec::new() }])
    };
    let reached = || graph::applied(&store, group).unwrap().unwrap().position.index;
    // A transient failure: the state cannot be opened for the first entry, but can for the second.
    applier.run(apply(Index(2))).await;
    GraphMachine::create(&store, group, GENESIS).unwrap();
    applier.run(apply(Index(3))).await;
    assert_eq!(reached(), GENESIS.index);
    // The group's next replica works.
    applier.run(Job::Forget { group }).await;
    GraphMachine::create(&store, group, GENESIS).unwrap();
    applier.run(apply(Index(2))).await;
    assert_eq!(reached(), Index(2));
    // A machine also refuses to skip entries that were lost without a failure.
    applier.run(apply(Index(4))).await;
    assert_eq!(reached(), Index(2));
}

#[tokio::test]
async fn outcomes_are_unknown_where_the_store_refuses_their_batch() {
    let (store, group) = (MemoryStore::new(), GroupId(1));
    GraphMachine::create(&store, group, GENESIS).unwrap();
    let (mut applier, _) = applier(Failing::after(&store, 1), |event| {
        if let ApplyEvent::Applied(done) = event {
            done.answer();
        }
    });
    let (to, mut answers) = tokio::sync::mpsc::unbounded_channel();
    let entry = |index: u64| {
        let command =
            Command::execute("client", RequestId(index), RequestId(0), create_node(&index.to_string()));
        let payload = command.unwrap().encode();
        Entry { index: Index(index), term: GENESIS.term, kind: EntryKind::Normal, payload }
    };
    let group_entries = |indexes: [u64; 2]| GroupEntries {
        group,
        entries: indexes.map(entry).into(),
        waiters: indexes.map(|index| (Index(index), Responder::Many(index, to.clone()))).into(),
    };
    // The store takes the first and refuses the second.
    applier.run(Job::Apply([[2, 3], [4, 5], [6, 7]].map(group_entries).into())).await;
    let (mut applied, mut unknown) = (BTreeSet::new(), BTreeSet::new());
    while let Ok((index, result)) = answers.try_recv() {
        match result {
            Ok(_) => applied.insert(index),
            Err(RequestError::OutcomeUnknown) => unknown.insert(index),
            Err(error) => panic!("{error:?}"),
        };
    }
    assert_eq!((applied, unknown), ([2, 3].into(), [4, 5, 6, 7].into()));
}

/// A store that keeps its rows in memory until the disk has room, like the default one.
#[derive(Clone)]
struct FullDisk {
    store: MemoryStore,
    has_space: Arc<AtomicBool>,
}

impl ReadView for FullDisk {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.store.get(key)
    }

    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
        self.store.scan(range, order, visit)
    }
}

impl GraphStore for FullDisk {
    type View = MemoryView;

    fn view(&self) -> MemoryView {
        self.store.view()
    }

    fn commit(&self, batch: graph_store::Batch) -> Result<(), StoreError> {
        self.store.commit(batch)
    }

    fn persist(&self) -> Result<(), StoreError> {
        if self.is_full() { Err(StoreError::Full { action: "write" }) } else { Ok(()) }
    }

    fn try_persist(&self) -> Result<bool, StoreError> {
        Ok(!self.is_full())
    }

    fn is_full(&self) -> bool {
        !self.has_space.load(Relaxed)
    }
}

const GROUP: GroupId = GroupId(1);

/// Runs a job on a full disk, and then lets `end` free space or stop the node. Returns the events before and after that.
#[expect(clippy::disallowed_methods, reason = "the applier blocks its thread while it waits")]
async fn on_a_full_disk(
    job: impl FnOnce(mpsc::Sender<Job<MemoryView>>) -> Job<MemoryView>,
    end: fn(&FullDisk, &DiskSpaceMonitor),
) -> [Vec<String>; 2] {
    let store = FullDisk { store: MemoryStore::new(), has_space: Arc::default() };
    let meta = MetaGroup::new((*shared(&["a"]).meta()).clone(), FeatureLevel::FIRST);
    machine::create_meta(&store, &meta, GENESIS).unwrap();
    GraphMachine::create(&store, GROUP, GENESIS).unwrap();
    let (to, events) = mpsc::channel();
    let (mut applier, disk_space) = applier(store.clone(), move |event| {
        let name = match event {
            ApplyEvent::Applied(done) => {
                format!("Applied {:?}", Vec::from_iter(done.reached.iter().map(|reached| reached.group.0)))
            }
            ApplyEvent::Full(full) => format!("Full {full}"),
            event => format!("{event:?}").chars().take_while(char::is_ascii_alphabetic).collect(),
        };
        to.send(name).unwrap();
    });
    let operator = std::thread::spawn(move || {
        let mut before = Vec::new();
        while before.last().is_none_or(|event| event != "Full true") {
            before.push(events.recv().expect("the job waits for room"));
        }
        std::thread::sleep(3 * POLL);
        before.extend(events.try_iter());
        end(&store, &disk_space);
        [before, events.iter().collect()]
    });
    let (outbox, inbox) = mpsc::channel();
    applier.run(job(outbox)).await;
    if !applier.installs.is_empty() {
        applier.run(inbox.recv().unwrap()).await;
    }
    drop(applier);
    operator.join().unwrap()
}

fn free_space(store: &FullDisk, _: &DiskSpaceMonitor) {
    store.has_space.store(true, Relaxed);
}

#[tokio::test]
async fn a_change_of_the_map_waits_for_room_and_earlier_entries_do_not() {
    let group_entries = |group, kind, payload| GroupEntries {
        group,
        entries: vec![Entry { index: Index(2), term: GENESIS.term, kind, payload }],
        waiters: Vec::new(),
    };
    let command = MetaCommand::UpdateAddress { peer: PeerId(1), address: "127.0.0.1:9".into() };
    let job = Job::Apply(vec![
        group_entries(GROUP, EntryKind::Empty, Bytes::new()),
        group_entries(GroupId::META, EntryKind::Normal, command.encode().into()),
    ]);
    assert_eq!(
        on_a_full_disk(|_| job, free_space).await,
        [vec!["Applied [1]", "Full true"], vec!["Full false", "Meta", "Applied [0]"]]
    );
}

#[tokio::test]
async fn replicas_begin_and_end_once_there_is_room() {
    for (job, event) in
        [(Job::Found(vec![(GroupId(2), GENESIS)]), "Founded"), (Job::Forget { group: GROUP }, "Forgotten")]
    {
        assert_eq!(on_a_full_disk(|_| job, free_space).await, [vec!["Full true"], vec!["Full false", event]]);
    }
}

#[tokio::test]
async fn a_snapshot_is_kept_until_there_is_room_for_its_state() {
    let (directory, source) = (tempfile::tempdir().unwrap(), MemoryStore::new());
    let file = directory.path().join("snapshot");
    GraphMachine::create(&source, GROUP, GENESIS).unwrap();
    write_snapshot(source.view(), GROUP, &file).unwrap();
    let job =
        |applier| Job::Install(Install { group: GROUP, position: GENESIS, file: file.clone(), applier });

    let stopped = on_a_full_disk(job, |_, disk_space| disk_space.give_up()).await;
    assert_eq!(stopped, [vec!["Full true"], vec!["Full false", "Failed"]]);
    assert!(file.exists());

    assert_eq!(
        on_a_full_disk(job, free_space).await,
        [vec!["Full true"], vec!["Full false", "Level", "Installed"]]
    );
    assert!(!file.exists());
}

#[tokio::test]
async fn other_groups_go_on_while_a_snapshot_is_installed() {
    let (directory, store, other) = (tempfile::tempdir().unwrap(), MemoryStore::new(), GroupId(2));
    let file = directory.path().join("snapshot");
    [GROUP, other].into_iter().for_each(|group| drop(GraphMachine::create(&store, group, GENESIS).unwrap()));
    write_snapshot(store.view(), GROUP, &file).unwrap();
    let ((to, events), (outbox, inbox)) = (mpsc::channel(), mpsc::channel());
    let (mut applier, _) = applier(store, move |event| match event {
        ApplyEvent::Applied(done) => {
            done.reached.iter().for_each(|reached| to.send(("applied", reached.group)).unwrap());
        }
        ApplyEvent::Installed(reached) => to.send(("installed", reached.group)).unwrap(),
        ApplyEvent::Forgotten(group) => to.send(("forgotten", group)).unwrap(),
        _ => {}
    });
    let entry = Entry { index: Index(2), term: GENESIS.term, kind: EntryKind::Empty, payload: Bytes::new() };
    let entries = |group| GroupEntries { group, entries: vec![entry.clone()], waiters: Vec::new() };
    applier.run(Job::Install(Install { group: GROUP, position: GENESIS, file, applier: outbox })).await;
    applier.run(Job::Apply(vec![entries(GROUP), entries(other)])).await;
    applier.run(Job::Forget { group: GROUP }).await;
    assert_eq!(Vec::from_iter(events.try_iter()), [("applied", other)]);
    applier.run(inbox.recv().unwrap()).await;
    assert_eq!(
        Vec::from_iter(events.try_iter()),
        ["installed", "applied", "forgotten"].map(|event| (event, GROUP))
    );
}
