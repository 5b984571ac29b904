//! Fails the power while a graph store flushes its files. Whatever reached the disk, the store must reopen with all groups at the same
//! commit. The log then replays the rest.
//!
//! The same disk also tests stores that run out of space.

mod disk;
mod journaled;

use std::{
    collections::BTreeMap,
    ops::ControlFlow,
    path::Path,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::SeqCst},
        mpsc,
    },
    thread,
    time::Duration,
};

use kotoba_db_cluster::{
    raft::GroupId,
    storage::graph_store::{Batch, GraphStore, KeyRange, Order, StoreError, TablesOptions, TablesStore},
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

const GROUPS: u8 = 3;
const COMMITS: u64 = 400;

type Rows = BTreeMap<Vec<u8>, Vec<u8>>;
/// A group to remove, and new values of rows. `None` removes a row.
type Commit = (Option<GroupId>, Vec<(Vec<u8>, Option<Vec<u8>>)>);

/// The deterministic contents of commit `number`. It also stores its own number, as a state machine does.
fn commit(seed: u64, number: u64) -> Commit {
    let mut random = StdRng::seed_from_u64(seed ^ (number << 20));
    let mut changes = vec![(vec![0, 0, 0, 0, 0], Some(number.to_le_bytes().to_vec()))];
    if random.random_ratio(1, 40) {
        return (Some(GroupId(random.random_range(1..=GROUPS).into())), changes);
    }
    for _ in 0..random.random_range(1..5) {
        let key = vec![0, 0, 0, random.random_range(1..=GROUPS), random.random_range(0..60)];
        let length = random.random_range(0..3_000);
        let value = (0..length).map(|_| random.random()).collect();
        changes.push((key, random.random_ratio(4, 5).then_some(value)));
    }
    (None, changes)
}

fn end(rows: &mut Rows, group: GroupId) {
    rows.retain(|key, _| key[..4] != group.0.to_be_bytes());
}

fn apply(rows: &mut Rows, seed: u64, number: u64) {
    let (ended, changes) = commit(seed, number);
    if let Some(group) = ended {
        end(rows, group);
    }
    for (key, value) in changes {
        match value {
            Some(value) => rows.insert(key, value),
            None => rows.remove(&key),
        };
    }
}

fn write<S: GraphStore>(store: &S, seed: u64, number: u64) {
    let (ended, changes) = commit(seed, number);
    if let Some(group) = ended {
        store.drop_group(group).expect("the disk works");
    }
    let mut batch = Batch::new();
    for (key, value) in changes {
        match value {
            Some(value) => batch.put(key, value),
            None => batch.remove(key),
        }
    }
    store.commit(batch).expect("the disk works");
}

fn rows<S: GraphStore>(store: &S) -> Result<Rows, String> {
    let mut rows = Rows::new();
    let scanned = store.scan(&KeyRange::prefix(&[]), Order::Ascending, &mut |key, value| {
        rows.insert(key.to_vec(), value.to_vec());
        ControlFlow::Continue(())
    });
    scanned.map(|()| rows).map_err(|error| error.to_string())
}

/// What became of the stores that lost power.
#[derive(Debug, Default)]
struct Losses {
    /// The number of correct ones.
    sound: AtomicU64,
    /// What was wrong with the others.
    faults: Mutex<Vec<String>>,
}

/// Checks a store that lost power. Commit `least` was durable by then, and the log has those up to `acknowledged`.
fn check<S: GraphStore>(
    seed: u64,
    [least, acknowledged]: [u64; 2],
    opened: Result<S, StoreError>,
) -> Result<(), String> {
    let store = opened.map_err(|error| error.to_string())?;
    let found = rows(&store)?;
    let number =
        found.get(&vec![0; 5]).map_or(0, |row| u64::from_le_bytes(row[..].try_into().expect("a number")));
    if number < least {
        return Err(format!("commit {least} was durable, and the store is back at {number}"));
    }
    let mut expected = Rows::new();
    (1..=number).for_each(|number| apply(&mut expected, seed, number));
    let as_expected = found == expected;
    // The next one may have ended its group already, and that may have reached the disk alone.
    if let (Some(group), _) = commit(seed, number + 1) {
        end(&mut expected, group);
    }
    if !as_expected && found != expected {
        return Err(format!("the store is not as it was behind commit {number}"));
    }
    // Replay the rest, as from a log.
    for later in number + 1..=acknowledged.max(number + 1) {
        write(&store, seed, later);
        apply(&mut expected, seed, later);
    }
    let goes_on = rows(&store)? == expected;
    goes_on.then_some(()).ok_or_else(|| format!("the store does not go on behind commit {number}"))
}

/// Runs a store, and opens its crash image after each power loss. A fickle disk is briefly full now and then.
fn lose_power<S: GraphStore>(
    seed: u64,
    one_in: u32,
    is_fickle: bool,
    open: fn(&Path) -> Result<S, StoreError>,
) -> Losses {
    let losses = Arc::new(Losses::default());
    let (told, known) = (Arc::clone(&losses), Arc::new([0; 2].map(AtomicU64::new)));
    let [durable, acknowledged] = &*Arc::clone(&known);
    // This runs inside `fsync`, through which no panic may unwind.
    let look = move |left: &Path| match check(
        seed,
        known.each_ref().map(|commit| commit.load(SeqCst)),
        open(left),
    ) {
        Ok(()) => {
            told.sound.fetch_add(1, SeqCst);
        }
        Err(fault) => told.faults.lock().expect("nobody panics with it").push(fault),
    };
    let directory = tempfile::tempdir().expect("there is room");
    disk::watch(directory.path(), seed, one_in, look, || {
        let store = open(directory.path()).expect("the directory is usable");
        let mut random = StdRng::seed_from_u64(!seed);
        disk::refuse(move |_| is_fickle && random.random_ratio(1, 25));
        for number in 1..=COMMITS {
            acknowledged.store(number, SeqCst);
            write(&store, seed, number);
            if number % 64 == 0 {
                eventually("rows are durable", || store.persist().is_ok());
                durable.store(number, SeqCst);
            }
        }
        drop(store);
    });
    Arc::into_inner(losses).expect("nobody looks any more")
}

fn open_tables(directory: &Path) -> Result<TablesStore, StoreError> {
    let mut options = TablesOptions::default();
    options.write_buffer_bytes = 40_000;
    TablesStore::open(directory, &options)
}

fn open_default(directory: &Path) -> Result<TablesStore, StoreError> {
    TablesStore::open(directory, &TablesOptions::default())
}

/// How many of a few flushes blocked others. Concurrent reads and commits must finish before the flush does.
#[expect(
    clippy::disallowed_methods,
    reason = "somebody else has to use the store while a thread of its own flushes"
)]
fn flushes_waited_for<S: GraphStore>(open: fn(&Path) -> Result<S, StoreError>, patience: Duration) -> u32 {
    let directory = tempfile::tempdir().expect("there is room");
    let (opened, waited) = (Arc::new(OnceLock::<S>::new()), Arc::new(AtomicU32::new(0)));
    let (others, late) = (Arc::clone(&opened), Arc::clone(&waited));
    let while_flushing = move |_: &Path| {
        let Some(store) = others.get().cloned().filter(|_| late.load(SeqCst) == 0) else { return };
        let (done, is_done) = mpsc::channel();
        thread::spawn(move || {
            let mut batch = Batch::new();
            batch.put(vec![0, 0, 0, 9, 1], vec![1]);
            let committed = store.commit(batch);
            // The receiver may have stopped waiting.
            _ = done.send(committed.is_ok() && store.get(&[0, 0, 0, 9, 1]).is_ok() && rows(&store).is_ok());
        });
        if is_done.recv_timeout(patience) != Ok(true) {
            late.fetch_add(1, SeqCst);
        }
    };
    disk::watch(directory.path(), 1, 1, while_flushing, || {
        let store = open(directory.path()).expect("the directory is usable");
        assert!(opened.set(store.clone()).is_ok(), "it is opened once");
        for number in 1..=40 {
            write(&store, 1, number);
            if number % 20 == 0 {
                store.persist().expect("the disk works");
            }
        }
    });
    waited.load(SeqCst)
}

/// Bytes that reach the disk for each byte of a new row.
fn bytes_written<S: GraphStore>(open: fn(&Path) -> Result<S, StoreError>) -> f64 {
    const ROWS: u32 = 2_000;
    const ROW_BYTES: u32 = 1_000;
    let directory = tempfile::tempdir().expect("there is room");
    let mut random = StdRng::seed_from_u64(1);
    disk::watch(
        directory.path(),
        1,
        u32::MAX,
        |_| {},
        || {
            let store = open(directory.path()).expect("the directory is usable");
            let before = disk::written();
            for number in 0..ROWS {
                let mut batch = Batch::new();
                let row: Vec<u8> = (0..ROW_BYTES).map(|_| random.random()).collect();
                batch.insert([&[0, 0, 0, 1][..], &number.to_be_bytes()].concat(), row);
                store.commit(batch).expect("the disk works");
                if number % 500 == 499 {
                    store.persist().expect("the disk works");
                }
            }
            let written = u32::try_from(disk::written() - before).expect("a few megabytes");
            f64::from(written) / f64::from(ROWS * ROW_BYTES)
        },
    )
}

/// Waits for a store's background threads.
#[expect(clippy::disallowed_methods, reason = "they live in real time")]
#[track_caller]
fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let held = (0..6_000).any(|_| {
        let held = holds();
        if !held {
            thread::sleep(Duration::from_millis(10));
        }
        held
    });
    assert!(held, "not within a minute: {what}");
}

/// A merge needs room for a second copy of what it merges. Where there is none, there may be enough for new rows.
fn what_finds_no_room_takes_none() {
    /// Large enough that a file's parity adds less than a tenth.
    const TABLE_BYTES: u64 = 400_000;
    let directory = tempfile::tempdir().expect("there is room");
    let (mut random, mut expected) = (StdRng::seed_from_u64(1), Rows::new());
    let mut add = |store: &TablesStore, tables: u64| {
        let key = [&[0, 0, 0, 1][..], &expected.len().to_be_bytes()].concat();
        let mut row = vec![0; (tables * TABLE_BYTES) as usize];
        random.fill(&mut row[..]);
        let mut batch = Batch::new();
        batch.insert(key.clone(), row.clone());
        store.commit(batch).expect("memory has room");
        let last = add_last_row(store, expected.len() as u8);
        expected.extend([(key, row), (last, Vec::new())]);
    };
    let work = || {
        let store = open_default(directory.path()).expect("the directory is usable");
        disk::resize(55 * TABLE_BYTES);
        for table in 0..45 {
            add(&store, 1);
            eventually("a table that has room is written", || store.persist().is_ok());
            if table == 35 {
                eventually("a merge finds no room", || disk::refused() > 0);
            }
        }
        // A flush that is retried repeatedly must not use ever more space either.
        add(&store, 15);
        let before = disk::refused();
        eventually("a flush finds no room", || store.persist().is_err() && disk::refused() > before + 3);
        disk::resize(70 * TABLE_BYTES);
        eventually("it has room on a disk that is a little larger", || store.persist().is_ok());
        let merges = store.figures().merges;
        disk::resize(u64::MAX);
        eventually("tables are merged when there is room", || store.figures().merges > merges);
        eventually("nothing is left of the attempts", || disk::used(directory.path()) < 63 * TABLE_BYTES);
    };
    disk::watch(directory.path(), 1, u32::MAX, |_| {}, work);
    let store = open_default(directory.path()).expect("it opens again");
    assert!(rows(&store) == Ok(expected), "rows are lost");
}

/// Makes the next table of group 1 overlap all others, so that a merge has to rewrite it. Returns the row's key.
fn add_last_row(store: &TablesStore, number: u8) -> Vec<u8> {
    let (key, mut batch) = (vec![0, 0, 0, 1, 0, u8::MAX, number], Batch::new());
    batch.insert(key.clone(), Vec::new());
    store.commit(batch).expect("memory has room");
    key
}

/// A row of its own in a group, with this many bytes of noise.
fn add_noise(store: &TablesStore, group: u8, number: u8, bytes: usize) {
    let mut row = vec![0; bytes];
    StdRng::seed_from_u64(number.into()).fill(&mut row[..]);
    let mut batch = Batch::new();
    batch.insert(vec![0, 0, 0, group, 0, number], row);
    store.commit(batch).expect("memory has room");
}

/// Small merges go on while a large one has no room. Only when none succeeds do flushes wait, once a family has too many runs.
fn the_disk_is_full_when_only_a_merge_could_help_and_has_no_room() {
    let directory = tempfile::tempdir().expect("there is room");
    let work = || {
        let store = open_default(directory.path()).expect("the directory is usable");
        disk::resize(3_000_000);
        for table in 0..140 {
            add_noise(&store, 1, table, if table < 8 { 225_000 } else { 1 });
            add_last_row(&store, table);
            eventually("a table that has room is written", || store.persist().is_ok());
        }
        assert!(disk::refused() > 0, "the large merge has found no room");
        disk::refuse(|_| thread::current().name() == Some("store-merge"));
        let is_stuck = |table: &u8| {
            add_noise(&store, 2, *table, 1);
            store.persist().is_err()
                && (0..3).all(|_| {
                    thread::park_timeout(Duration::from_millis(300));
                    matches!(store.persist(), Err(StoreError::Full { .. }))
                })
        };
        let last = (0..140).find(is_stuck).expect("it says so, and keeps nobody waiting");
        disk::refuse(|_| false);
        disk::resize(u64::MAX);
        eventually("it goes on when there is room", || store.persist().is_ok());
        assert_eq!(rows(&store).map(|rows| rows.len()), Ok(2 * 140 + usize::from(last) + 1));
    };
    disk::watch(directory.path(), 1, u32::MAX, |_| {}, work);
}

/// Only one disk can be watched at a time.
fn alone() -> std::sync::MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}

#[test]
fn a_full_disk_loses_nothing() {
    let _alone = alone();
    what_finds_no_room_takes_none();
}

#[test]
#[ignore = "slow: .ci/full slow-tests"]
fn a_merge_without_room_is_reported() {
    let _alone = alone();
    the_disk_is_full_when_only_a_merge_could_help_and_has_no_room();
}

#[test]
fn a_row_is_written_once_and_nobody_waits_for_a_flush() {
    let _alone = alone();
    assert_eq!(flushes_waited_for(open_default, Duration::from_secs(60)), 0, "nobody waits for a flush");
    let written = bytes_written(open_default);
    assert!(written < 1.2, "a row is written once, not {written} times");
}

#[test]
fn the_store_opens_after_every_loss_of_power() {
    let _alone = alone();
    let wanted = std::env::var("KOTOBA_POWER_LOSSES").map_or(4, |count| count.parse().expect("a number"));
    let (mut seed, mut sound) = (0, 0);
    while sound < wanted {
        seed += 1;
        let losses = lose_power(seed, 16, seed % 2 == 1, open_tables);
        let faults = losses.faults.into_inner().expect("nobody panics with it");
        assert!(faults.is_empty(), "seed {seed}: {faults:?}");
        sound += losses.sound.into_inner();
    }
    println!("the store was sound after {sound} losses of power");
}

/// After the rename of a manifest, a failed flush of the directory leaves either manifest on disk. So both must keep their files.
#[test]
fn a_compaction_whose_manifest_may_be_on_disk_keeps_its_files() {
    let _alone = alone();
    let faults = Arc::new(Mutex::new(Vec::new()));
    for seed in 1..=4 {
        let directory = tempfile::tempdir().expect("there is room");
        let root = directory.path().canonicalize().expect("it exists");
        let (found, is_failing) = (Arc::clone(&faults), Arc::new(AtomicBool::new(false)));
        let is_checked = Arc::clone(&is_failing);
        let open_image = move |image: &Path| {
            if is_checked.load(SeqCst) {
                let rows =
                    open_default(image).map_err(|error| error.to_string()).and_then(|store| rows(&store));
                found.lock().expect("no thread panics with it").push(rows.map(|rows| rows.len()));
            }
        };
        disk::watch(&root, seed, 1, open_image, || {
            let store = open_default(&root).expect("the directory is usable");
            // Eight flushes start a compaction. Each manifest flushes the directory before and after its rename.
            let (directory, mut flushes) = (root.clone(), 1..);
            disk::refuse(move |path| {
                let is_refused = path == directory && flushes.next() == Some(18);
                is_failing.fetch_or(is_refused, SeqCst);
                is_refused
            });
            for table in 0..8 {
                add_noise(&store, 1, table, 1);
                store.persist().expect("the disk works");
            }
            eventually("the compaction is repeated", || store.figures().merges > 0);
            assert_eq!(disk::refused(), 1);
        });
    }
    let faults = faults.lock().expect("no thread panics with it");
    assert!(faults.len() > 4 && faults.iter().all(|rows| *rows == Ok(8)), "{faults:?}");
}

/// The control: the checks must catch a store whose own journal is flushed only now and then, as in release 0.1.
#[test]
#[ignore = "slow: .ci/full slow-tests"]
fn a_store_with_its_own_journal_fails_the_checks() {
    let _alone = alone();
    assert_ne!(flushes_waited_for(journaled::open, Duration::from_secs(2)), 0, "those who wait go unnoticed");
    let found = (1..=8).any(|seed| {
        let losses = lose_power(seed, 2, false, journaled::open);
        !losses.faults.into_inner().expect("nobody panics with it").is_empty()
    });
    assert!(found, "a journal with holes goes unnoticed");
}
