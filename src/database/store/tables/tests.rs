use std::{cell::RefCell, fs, ops::ControlFlow, sync::mpsc};

use super::*;

thread_local! {
    /// The tables that a reader finds damaged during the next merge.
    static FOUND_DAMAGED: RefCell<Option<Arc<Generation>>> = const { RefCell::new(None) };
}

#[test]
fn damage_that_a_reader_notices_during_a_merge_does_not_stop_the_store() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let tables = Tables::open(directory.path(), &TablesOptions::default()).expect("a new directory");
    let change = Row { key: &[0, 0, 0, 1, 1], value: Some(Value::Small(b"x")), fresh: true };
    tables.commit(once(change)).expect("the store is healthy");
    tables.persist().expect("there is room");
    FOUND_DAMAGED.set(Some(Arc::clone(&tables.store.open_tree().generation)));
    tables.store.merge(|_| match FOUND_DAMAGED.take() {
        Some(generation) => {
            generation.damaged.store(true, Relaxed);
            Err(Error::Damaged { action: "merge", cause: "a bit was flipped".to_owned() })
        }
        None => Ok(false),
    });
    assert!(tables.progress().is_ok(), "it copied what can be read, and goes on");
    let view = tables.store.open_tree().version();
    assert!(view.range(vec![0, 0, 0, 1], None).next().is_some_and(|row| row.is_ok()), "the row is there");
}

/// The key of one of many rows of four groups. Neighbours in number lie far apart.
fn scattered(number: u64) -> Vec<u8> {
    let hash = xxhash_rust::xxh3::xxh3_128(&number.to_le_bytes());
    [&[0, 0, 0, number as u8 % 4][..], &hash.to_be_bytes()].concat()
}

type Map = BTreeMap<Vec<u8>, Vec<u8>>;
type Found = Vec<(Vec<u8>, Vec<u8>)>;

/// Rows of which a block holds eight.
fn numbered(numbers: impl Iterator<Item = u64>) -> Map {
    numbers.map(|number| (scattered(number), number.to_le_bytes().repeat(64))).collect()
}

/// Puts rows into a table of their own, and removes others there.
fn flush(tables: &Tables, rows: &Map, removed: &Map) {
    let rows = rows.iter().map(|(key, value)| (key, Some(Bytes::copy_from_slice(value))));
    let changes: Vec<_> = rows.chain(removed.keys().map(|key| (key, None))).collect();
    let changes =
        changes.iter().map(|(key, value)| Row { key, value: value.as_ref().map(Value::of), fresh: false });
    tables.commit(changes).expect("the store is healthy");
    tables.persist().expect("there is room");
}

fn scan(tables: &Tables, range: &ScanRange<'_>) -> Result<Found, Error> {
    let mut rows = Vec::new();
    tables.view().scan(range, &mut |key, value| {
        rows.push((key.to_vec(), value.to_vec()));
        ControlFlow::Continue(())
    })?;
    Ok(rows)
}

#[cfg(target_os = "linux")]
#[test]
fn a_look_up_reads_a_few_blocks_however_large_the_tables_are() {
    const ROWS: u64 = 40_000;
    const LOOK_UPS: u64 = 500;
    let bytes_read = || {
        let counters = fs::read_to_string("/proc/thread-self/io").expect("Linux counts");
        let read = counters.lines().find_map(|line| line.strip_prefix("rchar: ")?.parse::<u64>().ok());
        read.expect("it says what was read")
    };
    let directory = tempfile::tempdir().expect("a temporary directory");
    let options = TablesOptions { cache_bytes: 32 << 10, ..TablesOptions::default() };
    let tables = Tables::open(directory.path(), &options).expect("a new directory");
    let look_up = |which: &str| {
        for (first, is_there) in [(0, true), (10 * ROWS, false)] {
            let before = bytes_read();
            for number in first..first + LOOK_UPS {
                assert_eq!(tables.get(&scattered(number)).expect("the store is healthy").is_some(), is_there);
            }
            let bytes = (bytes_read() - before) / LOOK_UPS;
            assert!(bytes <= 20 << 10, "{bytes} bytes a look-up in {which} tables; found: {is_there}");
        }
    };
    flush(&tables, &numbered(0..ROWS), &Map::new());
    look_up("flushed");
    // This moves the first table out of level 0.
    tables.wait_for_merges();
    for first in [ROWS, 2 * ROWS] {
        flush(&tables, &numbered(first..first + ROWS / 4), &Map::new());
    }
    tables.wait_for_merges();
    tables.merge_now();
    assert_eq!(tables.newest_runs(), 0);
    look_up("merged");
}

/// An index partition covers about 400 of these rows, and a filter partition about 3,000.
#[test]
fn reads_find_rows_across_index_and_filter_partitions() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let tables = Tables::open(directory.path(), &TablesOptions::default()).expect("a new directory");
    let (mut all, later, removed) =
        (numbered(0..7_000), numbered(7_000..8_000), numbered((0..7_000).step_by(7)));
    flush(&tables, &all, &Map::new());
    flush(&tables, &later, &removed);
    all.extend(later);
    let keys: Vec<_> = all.keys().cloned().collect();
    all.retain(|key, _| !removed.contains_key(key));
    for three in keys.windows(3) {
        let (start, end) = (&three[0], &three[2]);
        assert_eq!(
            tables.get(start).expect("the store is healthy").as_deref(),
            all.get(start).map(Vec::as_slice)
        );
        for descending in [false, true] {
            let range = ScanRange { start, end: Some(end), descending };
            let mut found = scan(&tables, &range).expect("the store is healthy");
            if descending {
                found.reverse();
            }
            assert!(found.iter().map(|(key, value)| (key, value)).eq(all.range(start.clone()..end.clone())));
        }
    }
    let everything = ScanRange { start: &[], end: None, descending: true };
    assert!(scan(&tables, &everything).expect("the store is healthy").into_iter().eq(all.into_iter().rev()));
}

/// Rewrites a store's tables with unpartitioned indexes and filters, as earlier versions wrote them.
fn rewrite_unpartitioned(directory: &Path) {
    use lsm_tree::{AbstractTree, Config, SeqNo, SequenceNumberCounter, config::PartitioningPolicy};
    let sequence = SequenceNumberCounter::new(100);
    let tree = Config::new(directory.join("1"), sequence.clone(), sequence)
        .filter_block_partitioning_policy(PartitioningPolicy::all(false))
        .index_block_partitioning_policy(PartitioningPolicy::all(false))
        .data_block_compression_policy(lsm_tree::config::CompressionPolicy::all(
            lsm_tree::CompressionType::Lz4,
        ));
    tree.open().and_then(|tree| tree.major_compact(u64::MAX, SeqNo::MAX)).expect("the store is healthy");
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("there is room");
    for entry in fs::read_dir(from).expect("it is there").map(|entry| entry.expect("it can be read")) {
        match entry.path().is_dir() {
            true => copy(&entry.path(), &to.join(entry.file_name())),
            false => drop(fs::copy(entry.path(), to.join(entry.file_name())).expect("there is room")),
        }
    }
}

/// Reads a damaged store. Each group must be intact or report damage, and the store must keep working. Returns the number of
/// intact groups.
fn intact_groups(tables: &Tables, all: &Map) -> usize {
    let whole = || {
        let is_whole = |group: &u8| {
            let (start, end) = (vec![0, 0, 0, *group], vec![0, 0, 0, *group + 1]);
            let rows = all.range(start.clone()..end.clone());
            let read = rows.clone().step_by(40).try_for_each(|(key, value)| {
                tables.get(key).map(|found| assert_eq!(found.as_deref(), Some(&value[..])))
            });
            let range = ScanRange { start: &start, end: Some(&end), descending: false };
            match read.and(scan(tables, &range)) {
                Ok(found) => assert!(found.iter().map(|(key, value)| (key, value)).eq(rows)),
                Err(Error::Damaged { .. }) => return false,
                Err(other) => panic!("{other}"),
            }
            true
        };
        (0..4).filter(is_whole).count()
    };
    let before = whole();
    tables.progress().expect("it goes on");
    tables.wait_for_merges();
    let new = Map::from([(vec![0, 0, 0, 9], vec![1])]);
    flush(tables, &new, &Map::new());
    let after = whole();
    assert!(after >= before, "the rebuild lost a readable group");
    after
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a store that hangs must not take the test with it")]
fn damage_anywhere_in_a_table_is_never_a_wrong_row_and_never_stops_the_store() {
    let all = numbered(0..600);
    for is_partitioned in [true, false] {
        let sound = tempfile::tempdir().expect("a temporary directory");
        let tables = Tables::open(sound.path(), &TablesOptions::default()).expect("a new directory");
        flush(&tables, &all, &Map::new());
        tables.wait_for_merges();
        drop(tables);
        if !is_partitioned {
            rewrite_unpartitioned(sound.path());
        }
        let names = fs::read_dir(sound.path().join("1/tables")).expect("there are tables");
        let names: Vec<_> = names.map(|entry| entry.expect("it can be read").file_name()).collect();
        let [name] = &names[..] else { panic!("{names:?}") };
        let name = Path::new("1/tables").join(name);
        let bytes = fs::read(sound.path().join(&name)).expect("it can be read");
        // The index, the filter and the metadata follow the rows.
        let tail = bytes.len() - 5_000;
        let places = (0..tail)
            .step_by(tail / 8)
            .chain((tail..bytes.len()).step_by(131))
            .chain((bytes.len() - 40..bytes.len()).step_by(3));
        let flipped = places.map(|place| {
            let mut bytes = bytes.clone();
            bytes[place] ^= 4;
            (format!("byte {place} of {}", bytes.len()), bytes)
        });
        let cut = [0, tail].map(|length| (format!("cut to {length} bytes"), bytes[..length].to_vec()));
        let mut outcomes = BTreeSet::new();
        for (what, bytes) in flipped.chain(cut) {
            // A store that is opened before the damage has read only its metadata.
            for is_open in [false, true] {
                let directory = tempfile::tempdir().expect("a temporary directory");
                copy(sound.path(), directory.path());
                let (all, name, bytes) = (all.clone(), name.clone(), bytes.clone());
                let (tell, told) = mpsc::channel();
                std::thread::spawn(move || {
                    let damage = || fs::write(directory.path().join(&name), &bytes).expect("there is room");
                    // A cache would hide it.
                    let options = TablesOptions { cache_bytes: 0, ..TablesOptions::default() };
                    (!is_open).then(damage);
                    let whole = match Tables::open(directory.path(), &options) {
                        Ok(tables) => {
                            is_open.then(damage);
                            Some(intact_groups(&tables, &all))
                        }
                        Err(Error::Damaged { .. }) => None,
                        Err(other) => panic!("{other}"),
                    };
                    tell.send(whole)
                });
                let outcome = told.recv_timeout(Duration::from_secs(60));
                let case = format!("{what}; in pieces: {is_partitioned}, open: {is_open}");
                outcomes.insert(outcome.unwrap_or_else(|error| panic!("{case}: {error}")));
            }
        }
        let expected = [None, Some(0), Some(3), Some(4)];
        assert!(expected.iter().all(|outcome| outcomes.contains(outcome)), "{outcomes:?}");
    }
}

/// A tree with three tables that are worth compacting, and no compaction thread.
fn unmerged(directory: &Path) -> (Tree, Arc<Generation>) {
    let generation = Generations::lock(directory).and_then(|all| all.latest()).expect("a new directory");
    let tree = Tree::open(&generation.path, &TablesOptions::default()).expect("a new directory");
    tree.keep_only((0..4).map(Space).collect());
    for first in 0..3 {
        let rows = numbered((first..300).step_by(3)).into_iter();
        tree.write(rows.map(|(key, value)| (key, Some(value)))).expect("there is room");
    }
    (tree, Arc::new(generation))
}

fn files(generation: &Generation) -> usize {
    fs::read_dir(generation.path.join("tables")).expect("there are tables").count()
}

#[test]
fn a_store_that_closes_does_not_wait_for_a_merge() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (tree, generation) = unmerged(directory.path());
    tree.stop_merging();
    assert_eq!(tree.compact(true), Ok(false));
    assert_eq!(tree.newest_runs(), 3);
    assert_eq!(tree.version(&generation).range(Vec::new(), None).flatten().count(), 300);
}

#[test]
fn a_store_that_closes_does_not_wait_for_a_rebuild() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let open = || Tables::open(directory.path(), &TablesOptions::default()).expect("the store is healthy");
    let (tables, all) = (open(), numbered(0..300));
    flush(&tables, &all, &Map::new());
    tables.store.open_tree().tree.stop_merging();
    assert_eq!(tables.store.rebuild(), Err(Error::Busy { action: "go on" }));
    drop(tables);
    assert!(!directory.path().join("2").exists() && !directory.path().join("2.new").exists());
    assert_eq!(intact_groups(&open(), &all), 4);
}

#[test]
fn only_orphaned_tables_are_removed() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (tree, generation) = unmerged(directory.path());
    let (reader, current) = (tree.version(&generation), generation.path.join("current"));
    let earlier = fs::read(&current).expect("it names the manifest");
    assert_eq!(tree.compact(true), Ok(true));
    fs::write(generation.path.join("tables/99"), b"half a table").expect("there is room");

    // As after a change of the manifest that failed at its end.
    let later = fs::read(&current).expect("it names the manifest");
    fs::write(&current, earlier).expect("there is room");
    tree.remove_leftovers();
    assert_eq!(fs::read(&current).ok(), Some(later), "the disk must not name tables that are removed");
    assert_eq!(files(&generation), 4, "the merged table, and those of the reader");
    assert_eq!(reader.range(Vec::new(), None).flatten().count(), 300);
    drop(reader);
    assert_eq!(files(&generation), 1);
}

#[test]
fn no_damage_to_the_list_of_tables_goes_unnoticed() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = unmerged(directory.path()).1.path.clone();
    let open = || Tree::open(&path, &TablesOptions::default()).map(|tree| tree.newest_runs());
    for file in ["current", "v3"].map(|name| path.join(name)) {
        let sound = fs::read(&file).expect("it is there");
        let flipped = (0..sound.len()).map(|place| {
            let mut bytes = sound.clone();
            bytes[place] ^= 1;
            bytes
        });
        for (case, bytes) in flipped.chain([Vec::new()]).enumerate() {
            fs::write(&file, bytes).expect("there is room");
            assert!(matches!(open(), Err(Error::Damaged { .. })), "{}: {case}", file.display());
        }
        fs::remove_file(&file).expect("it is there");
        assert!(matches!(open(), Err(Error::Damaged { .. })), "without {}", file.display());
        fs::write(&file, sound).expect("there is room");
    }
    assert_eq!(open(), Ok(3), "the attempts have removed nothing");
}

/// A count or length that is used before its checksum is verified must not exhaust memory.
#[test]
fn no_flipped_bit_at_the_end_of_a_table_ends_the_process() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = unmerged(directory.path()).1.path.clone();
    let table = fs::read_dir(path.join("tables")).expect("there are tables").next();
    let table = table.expect("there are three").expect("it can be read").path();
    let sound = fs::read(&table).expect("it is there");
    let list = sound.windows(4).rposition(|magic| magic == b"TOC!").expect("it has a list of sections");
    // The last eight bytes are never read.
    for (place, bit) in (list..sound.len() - 8).flat_map(|place| [(place, 1), (place, 128)]) {
        let mut bytes = sound.clone();
        bytes[place] ^= bit;
        fs::write(&table, bytes).expect("there is room");
        let opened = Tree::open(&path, &TablesOptions::default());
        assert!(matches!(opened, Err(Error::Damaged { .. })), "{}, {bit}: {opened:?}", place - list);
    }
    fs::write(&table, sound).expect("there is room");
    // The library ignores such names.
    fs::create_dir(path.join("tables/._1")).expect("there is room");
    assert_eq!(Tree::open(&path, &TablesOptions::default()).map(|tree| tree.newest_runs()), Ok(3));
}

#[test]
fn a_recreated_group_is_not_lost_with_its_old_rows() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let tables = Tables::open(directory.path(), &TablesOptions::default()).expect("a new directory");
    flush(&tables, &numbered(0..2), &Map::new());
    tables.drop_group(&[0, 0, 0, 0]);
    let change = Row { key: &scattered(4), value: Some(Value::Small(b"x")), fresh: true };
    tables.commit(once(change)).expect("the store is healthy");
    tables.store.write().lose(&[0, 1].map(|number| GroupKey::of(&scattered(number))).into());
    assert_eq!(tables.get(change.key), Ok(change.value.map(Value::to_bytes)));
    assert_eq!(tables.get(&scattered(1)), Err(Error::lost()));
}
