use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    ops::ControlFlow,
    path::{Path, PathBuf},
};

use proptest::{collection::vec, prelude::*};

use super::*;

impl Tables {
    /// Runs the idle compactions on the calling thread.
    pub(crate) fn merge_now(&self) {
        self.store.compact(true);
    }

    pub(crate) fn runs_max(&self) -> usize {
        self.store.read().runs_max()
    }
}

type Map = BTreeMap<Vec<u8>, Vec<u8>>;

/// A store without threads or a cache, which would hide damage.
fn try_open(directory: &Path) -> Result<Tables, Error> {
    Tables::open_stepped(
        Directory::lock(directory)?,
        &TablesOptions { cache_bytes: 0, ..TablesOptions::default() },
    )
}

fn open(directory: &Path) -> Tables {
    try_open(directory).expect("the store is healthy")
}

/// The key of one of many rows of four groups with two families each. Neighbours in number lie far apart.
fn scattered(number: u64) -> Vec<u8> {
    let hash = xxhash_rust::xxh3::xxh3_128(&number.to_le_bytes());
    [&[0, 0, 0, number as u8 % 4, number as u8 % 8][..], &hash.to_be_bytes()].concat()
}

/// Incompressible rows of which a block holds eight.
fn numbered(numbers: impl Iterator<Item = u64>) -> Map {
    let noise = |number: u64| {
        let mut value = vec![0; 500];
        blake3::Hasher::new().update(&number.to_le_bytes()).finalize_xof().fill(&mut value);
        value
    };
    numbers.map(|number| (scattered(number), noise(number))).collect()
}

fn of_group(rows: &Map, group: u8) -> Map {
    rows.clone().into_iter().filter(|(key, _)| key[3] == group).collect()
}

fn commit(tables: &Tables, rows: &Map, removed: &Map) -> Result<(), Error> {
    let rows = rows.iter().map(|(key, value)| (key, Some(Bytes::copy_from_slice(value))));
    let changes: Vec<_> = rows.chain(removed.keys().map(|key| (key, None))).collect();
    tables.commit(changes.iter().map(|(key, value)| Row {
        key,
        value: value.as_ref().map(Value::of),
        fresh: false,
    }))
}

/// Puts rows into runs of their own, and removes others there. It starts no compaction.
fn flush(tables: &Tables, rows: &Map, removed: &Map) {
    commit(tables, rows, removed).expect("the store is healthy");
    tables.store.flush();
}

fn scan(view: &TablesView, range: &ScanRange<'_>) -> Result<Map, Error> {
    let mut rows = Vec::new();
    view.scan(range, &mut |key, value| {
        rows.push((key.to_vec(), value.to_vec()));
        ControlFlow::Continue(())
    })?;
    assert!(rows.is_sorted_by(|one, next| one.0 != next.0 && (one.0 > next.0) == range.descending));
    Ok(Map::from_iter(rows))
}

fn scan_group(tables: &Tables, group: u8) -> Result<Map, Error> {
    scan(
        &tables.view(),
        &ScanRange { start: &[0, 0, 0, group], end: Some(&[0, 0, 0, group + 1]), descending: false },
    )
}

fn table_files(directory: &Path) -> BTreeSet<PathBuf> {
    files::list(directory).expect("it can be listed").into_iter().map(|(_, path)| path).collect()
}

fn is_in_a_file(directory: &Path, bytes: &[u8]) -> bool {
    table_files(directory)
        .iter()
        .any(|path| fs::read(path).unwrap().windows(bytes.len()).any(|window| window == bytes))
}

fn scrub(tables: &Tables, request: u64, group: u8) -> bool {
    (0..4).any(|_| {
        tables.store.wait_beyond(0);
        tables.scrub(request, &|key| key[3] == group).expect("the store is healthy")
    })
}

#[cfg(target_os = "linux")]
#[test]
fn a_lookup_reads_a_few_blocks_however_large_the_runs_are() {
    const ROWS: u64 = 80_000;
    const LOOKUPS: u64 = 500;
    let bytes_read = || {
        let counters = fs::read_to_string("/proc/thread-self/io").expect("Linux counts");
        let read = counters.lines().find_map(|line| line.strip_prefix("rchar: ")?.parse::<u64>().ok());
        read.expect("it says what was read")
    };
    let directory = tempfile::tempdir().unwrap();
    let tables = open(directory.path());
    let key = |number| scattered(8 * number);
    flush(&tables, &(0..ROWS).map(|number| (key(number), key(number).repeat(10))).collect(), &Map::new());
    for (first, is_there, bytes_max) in [(0, true, 24 << 10), (ROWS, false, 5 << 10)] {
        let before = bytes_read();
        assert!(
            (first..first + LOOKUPS).all(|number| tables.get(&key(number)).unwrap().is_some() == is_there)
        );
        let bytes = (bytes_read() - before) / LOOKUPS;
        assert!(bytes <= bytes_max, "{bytes} bytes a lookup; found: {is_there}");
    }
}

#[test]
fn reads_cross_blocks_tables_and_files() {
    let directory = tempfile::tempdir().unwrap();
    let tables = open(directory.path());
    // The keys differ only beyond the prefix that bounds a run.
    let key = |number: u64| [&[0, 0, 0, 1][..], &[7; 12], &number.to_be_bytes()].concat();
    let large = |(number, value): (u64, Vec<u8>)| (key(2 * number), value);
    let noise = numbered(0..140).into_values().flatten().collect::<Vec<_>>();
    let all = Map::from_iter((0..600).map(|number| (number, noise[number as usize..].to_vec())).map(large));
    flush(&tables, &all, &Map::new());
    assert_eq!(table_files(directory.path()).len(), 2);
    for number in (0..1200).step_by(3) {
        let (start, end) = (key(number), key(number + 5));
        assert_eq!(tables.get(&start).unwrap().as_deref(), all.get(&start).map(Vec::as_slice));
        for descending in [false, true] {
            let found =
                scan(&tables.view(), &ScanRange { start: &start, end: Some(&end), descending }).unwrap();
            assert!(found.iter().eq(all.range(start.clone()..end.clone())));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// Short keys over a small alphabet are often prefixes of each other, and of the bounds.
    #[test]
    fn reads_of_many_runs_match_an_ordered_map(
        flushes in vec((vec((vec(0_u8..3, 0..5), 0_usize..900), 0..150), any::<bool>()), 1..12),
        ranges in vec((vec(0_u8..3, 0..4), proptest::option::of(vec(0_u8..3, 0..4))), 8),
    ) {
        let directory = tempfile::tempdir().unwrap();
        let (tables, mut model) = (open(directory.path()), Map::new());
        let whole = |key: &[u8]| [&[0, 0, 0, 1], key].concat();
        for (changes, merges) in flushes {
            tables.store.flush();
            if merges {
                tables.merge_now();
            }
            let changes = changes.into_iter().map(|(key, bytes)| (whole(&key), vec![bytes as u8; bytes]));
            let (removed, rows): (Map, Map) = Map::from_iter(changes).into_iter().partition(|(_, value)| value.len() % 3 == 1);
            commit(&tables, &rows, &removed).unwrap();
            model.extend(rows);
            model.retain(|key, _| !removed.contains_key(key));
            for (start, end) in &ranges {
                let (start, end) = (whole(start), end.as_deref().map(whole));
                prop_assert_eq!(tables.get(&start).unwrap().map(Vec::from), model.get(&start).cloned());
                let expected = model.range(start.clone()..).take_while(|(key, _)| end.as_ref().is_none_or(|end| *key < end));
                for descending in [false, true] {
                    let found = scan(&tables.view(), &ScanRange { start: &start, end: end.as_deref(), descending }).unwrap();
                    prop_assert_eq!(found, Map::from_iter(expected.clone().map(|(key, value)| (key.clone(), value.clone()))));
                }
            }
        }
    }
}

/// Each group must be intact or report damage, and the store must keep working. Returns the number of intact groups.
fn intact_groups(tables: &Tables, all: &Map) -> usize {
    let is_intact = |group: &u8| {
        let rows = of_group(all, *group);
        let read = rows.iter().try_for_each(|(key, value)| {
            tables.get(key).map(|found| assert_eq!(found.as_deref(), Some(&value[..])))
        });
        match read.and_then(|()| scan_group(tables, *group)) {
            Ok(found) => assert_eq!(found, rows),
            Err(Error::Damaged { .. }) => return false,
            Err(other) => panic!("{other}"),
        }
        true
    };
    let intact = (0..4).filter(is_intact).count();
    flush(tables, &Map::from([(vec![0, 0, 0, 9], vec![1])]), &Map::new());
    assert!(tables.progress().is_ok_and(|(committed, durable)| committed == durable));
    intact
}

/// A file without its parity, so that no damage to it can be repaired.
fn tables_of(tables: &Tables, path: &Path) -> Vec<u8> {
    let id = files::list(&tables.store.files.directory)
        .unwrap()
        .into_iter()
        .find(|(_, own)| own == path)
        .unwrap()
        .0;
    fs::read(path).unwrap()[..tables.store.version().manifest.files[&id].bytes as usize].to_vec()
}

#[test]
fn any_bad_sector_of_a_file_is_repaired_by_a_read_a_merge_or_a_move() {
    let all = numbered(0..480);
    let uses: [fn(&Tables); 3] = [
        |_| {},
        |tables| {
            (0..2).for_each(|_| flush(tables, &numbered(0..480), &Map::new()));
            tables.merge_now();
        },
        |tables| {
            flush(tables, &numbered(0..1), &Map::new());
            assert!(scrub(tables, 1, 0));
        },
    ];
    for (case, first_use) in uses.into_iter().enumerate() {
        for sector in (case..).step_by(3) {
            let directory = tempfile::tempdir().unwrap();
            let tables = open(directory.path());
            flush(&tables, &all, &Map::new());
            let path = table_files(directory.path()).pop_first().unwrap();
            let mut bytes = fs::read(&path).unwrap();
            let Some(bad) = bytes.chunks_mut(parity::SECTOR_BYTES).nth(sector) else { break };
            bad.fill(0);
            fs::write(&path, bytes).unwrap();
            first_use(&tables);
            assert_eq!(path.exists(), case == 0);
            assert_eq!(intact_groups(&tables, &all), 4, "case {case}, sector {sector}");
        }
    }
}

#[test]
fn damage_beyond_repair_costs_one_group_and_is_never_a_wrong_row() {
    let (directory, all) = (tempfile::tempdir().unwrap(), numbered(0..80));
    let tables = open(directory.path());
    flush(&tables, &all, &Map::new());
    let path = table_files(directory.path()).pop_first().unwrap();
    let sound = tables_of(&tables, &path);
    drop(tables);
    let intact_with = |bytes: &[u8]| {
        fs::write(&path, bytes).unwrap();
        let tables = open(directory.path());
        tables.drop_group(&[0, 0, 0, 9]);
        intact_groups(&tables, &all)
    };
    // The index and the filter follow the rows.
    let tail = sound.len() - 200;
    for place in (0..tail).step_by(tail / 20).chain((tail..sound.len()).step_by(3)) {
        let mut bytes = sound.clone();
        bytes[place] ^= 4;
        assert_eq!(intact_with(&bytes), 3, "byte {place} of {}", sound.len());
    }
    assert_eq!([0, tail, sound.len()].map(|bytes| intact_with(&sound[..bytes])), [0, 3, 4]);
    fs::remove_file(&path).unwrap();
    assert_eq!(intact_groups(&open(directory.path()), &all), 0);
}

#[test]
fn a_group_that_a_merge_finds_damaged_is_refused_until_it_is_replaced() {
    let (directory, all) = (tempfile::tempdir().unwrap(), numbered(0..240));
    let tables = open(directory.path());
    flush(&tables, &numbered(0..80), &Map::new());
    let path = table_files(directory.path()).pop_first().unwrap();
    let mut bytes = tables_of(&tables, &path);
    bytes[0] ^= 1;
    fs::write(path, bytes).unwrap();
    [80..160, 160..240].into_iter().for_each(|rows| flush(&tables, &numbered(rows), &Map::new()));

    tables.merge_now();
    assert_eq!(tables.runs_max(), 1, "the other groups are merged");
    assert!(matches!(commit(&tables, &numbered(0..1), &Map::new()), Err(Error::Damaged { .. })));
    assert_eq!(intact_groups(&tables, &all), 3);

    // The intact blocks stay on disk, for a node that has no other copy.
    drop(tables);
    let tables = open(directory.path());
    assert!(tables.get(&scattered(4)).is_ok_and(|row| row.is_some()));
    assert!(scan_group(&tables, 0).is_err());
    tables.drop_group(&[0, 0, 0, 0]);
    flush(&tables, &of_group(&all, 0), &Map::new());
    assert_eq!(intact_groups(&tables, &all), 4);
}

#[test]
fn the_manifest_survives_damage_to_one_copy_and_reports_damage_to_both() {
    let (directory, all) = (tempfile::tempdir().unwrap(), numbered(0..8));
    flush(&open(directory.path()), &all, &Map::new());
    let path = directory.path().join(manifest::FILE);
    let sound = fs::read(&path).unwrap();
    let (half, flipped) = (sound.len() / 2, |places: &[usize]| {
        let mut bytes = sound.clone();
        places.iter().for_each(|place| bytes[*place] ^= 1);
        bytes
    });
    for place in [0, half - 1, half, 2 * half - 1] {
        fs::write(&path, flipped(&[place])).unwrap();
        assert_eq!(scan(&open(directory.path()).view(), &ScanRange::default()).as_ref(), Ok(&all));
    }
    let both = (0..half).step_by(7).map(|place| flipped(&[place, half + place]));
    for (case, bytes) in both.chain([Vec::new()]).enumerate() {
        fs::write(&path, bytes).unwrap();
        assert!(matches!(try_open(directory.path()), Err(Error::Damaged { .. })), "{case}");
    }
    fs::remove_file(&path).unwrap();
    assert!(matches!(try_open(directory.path()), Err(Error::Damaged { .. })));
    fs::write(&path, sound).unwrap();
    assert_eq!(intact_groups(&open(directory.path()), &all), 4, "the attempts have removed nothing");
}

#[test]
fn a_store_that_closes_does_not_wait_for_a_merge() {
    let directory = tempfile::tempdir().unwrap();
    let tables = open(directory.path());
    (0..3).for_each(|first| flush(&tables, &numbered((first..300).step_by(3)), &Map::new()));
    let (version, before) = (tables.store.version(), table_files(directory.path()));
    let tasks = lock(&tables.store.scheduler).begin(&version.manifest, true, u64::MAX);
    tables.store.is_closing.store(true, Relaxed);
    assert!(tables.store.run_tasks(&tasks).is_err());
    assert_eq!((tables.runs_max(), table_files(directory.path())), (3, before));
}

#[test]
fn a_file_is_deleted_after_its_last_reader_or_at_the_next_start() {
    let directory = tempfile::tempdir().unwrap();
    let (tables, files) = (open(directory.path()), || table_files(directory.path()).len());
    (0..3).for_each(|first| flush(&tables, &numbered((first..300).step_by(3)), &Map::new()));
    let reader = tables.view();
    tables.merge_now();
    assert_eq!((files(), scan(&reader, &ScanRange::default())), (4, Ok(numbered(0..300))));
    drop(reader);
    assert_eq!(files(), 1);
    fs::write(directory.path().join("999.sst"), b"half a table").unwrap();
    drop(tables);
    assert_eq!((intact_groups(&open(directory.path()), &numbered(0..300)), files()), (4, 2));
}

#[test]
fn a_group_that_is_replaced_during_its_merge_keeps_its_new_rows() {
    let directory = tempfile::tempdir().unwrap();
    let tables = open(directory.path());
    (0..3).for_each(|first| flush(&tables, &numbered((first..300).step_by(3)), &Map::new()));
    let version = tables.store.version();
    let tasks = lock(&tables.store.scheduler).begin(&version.manifest, true, u64::MAX);
    tables.drop_group(&[0, 0, 0, 0]);
    flush(&tables, &numbered(400..401), &Map::new());
    tables.store.run_tasks(&tasks).unwrap();
    lock(&tables.store.scheduler).end(&tasks);
    assert_eq!(scan_group(&tables, 0), Ok(numbered(400..401)));
    drop(version);
    let old = &numbered(0..1)[&scattered(0)];
    assert!(is_in_a_file(directory.path(), old), "the merge has written it");
    assert!(scrub(&tables, 1, 0) && !is_in_a_file(directory.path(), old));
}

#[test]
fn an_erasure_rewrites_only_files_that_its_group_has_used() {
    let directory = tempfile::tempdir().unwrap();
    let (tables, mut all) = (open(directory.path()), numbered(0..400));
    flush(&tables, &of_group(&all, 1), &Map::new());
    let other = table_files(directory.path());
    flush(&tables, &all, &Map::new());
    let (key, value) = all.remove_entry(&scattered(0)).unwrap();
    commit(&tables, &Map::new(), &numbered(0..1)).unwrap();

    let reader = tables.view();
    assert!(!scrub(&tables, 1, 0), "a reader has the old file");
    drop(reader);
    assert!(scrub(&tables, 1, 0));
    assert!(!is_in_a_file(directory.path(), &value) && !is_in_a_file(directory.path(), &key[7..]));
    assert!(table_files(directory.path()).is_superset(&other));
    assert_eq!(intact_groups(&tables, &all), 4);
}

#[test]
fn a_damaged_group_fails_only_its_own_erasure() {
    let (directory, all) = (tempfile::tempdir().unwrap(), numbered(0..80));
    let tables = open(directory.path());
    flush(&tables, &all, &Map::new());
    flush(&tables, &Map::new(), &numbered(0..4));
    // The last group's tables lose their end.
    let path = directory.path().join("2.sst");
    let bytes = tables_of(&tables, &path);
    fs::write(path, &bytes[..bytes.len() - 1000]).unwrap();
    assert!(scan_group(&tables, 3).is_err());

    assert!(matches!(tables.scrub(1, &|key| key[3] == 3), Err(Error::Damaged { .. })));
    assert!(scrub(&tables, 2, 0) && !is_in_a_file(directory.path(), &all[&scattered(0)]));
    assert!(is_in_a_file(directory.path(), &all[&scattered(11)]), "the damaged group keeps its intact rows");
}

#[test]
fn an_erasure_reaches_the_old_tables_of_a_group_that_returns_meanwhile() {
    let (directory, all) = (tempfile::tempdir().unwrap(), numbered(0..80));
    let tables = open(directory.path());
    flush(&tables, &numbered((0..80).filter(|number| number % 4 != 1)), &Map::new());
    tables.drop_group(&[0, 0, 0, 0]);
    // The merge of these runs keeps the scrub from going on at once.
    (0..2).for_each(|_| flush(&tables, &numbered(1..2), &Map::new()));
    assert_eq!(tables.scrub(1, &|key| key[3] < 2), Ok(false));
    flush(&tables, &numbered(4..5), &Map::new());
    assert!(scrub(&tables, 1, 0) && !is_in_a_file(directory.path(), &all[&scattered(0)]));
}

#[test]
fn a_file_that_is_mostly_garbage_is_replaced() {
    let (directory, all) = (tempfile::tempdir().unwrap(), numbered(0..800));
    let tables = open(directory.path());
    flush(&tables, &all, &Map::new());
    let before = tables.disk_bytes();
    (0..3).for_each(|group| tables.drop_group(&[0, 0, 0, group]));
    tables.persist().unwrap();
    assert!(tables.disk_bytes() < before / 3);
    drop(tables);
    assert_eq!(scan(&open(directory.path()).view(), &ScanRange::default()), Ok(of_group(&all, 3)));
}

/// Incompressible rows of one family, in the order of their numbers.
fn ascending(numbers: impl Iterator<Item = u64>) -> Map {
    let row = |number: u64| {
        let mut value = vec![0; 8000];
        blake3::Hasher::new().update(&number.to_le_bytes()).finalize_xof().fill(&mut value);
        ([&[0, 0, 0, 1, 7][..], &number.to_be_bytes()].concat(), value)
    };
    numbers.map(row).collect()
}

fn table_ids(tables: &Tables) -> BTreeSet<u64> {
    let version = tables.store.version();
    let runs = version.manifest.groups.values().flat_map(|group| group.runs());
    runs.flat_map(|run| &run.tables).map(|table| table.id).collect()
}

/// Flushes rows whose keys are new.
fn flush_fresh(tables: &Tables, rows: &Map) {
    let values = Vec::from_iter(rows.values().map(|value| Bytes::copy_from_slice(value)));
    let rows =
        rows.keys().zip(&values).map(|(key, value)| Row { key, value: Some(Value::of(value)), fresh: true });
    tables.commit(rows).expect("the store is healthy");
    tables.store.flush();
}

#[test]
fn sorted_rows_are_written_once_and_an_erasure_rewrites_only_their_table() {
    let (directory, mut all) = (tempfile::tempdir().unwrap(), ascending(0..120));
    let tables = open(directory.path());
    (0..6).for_each(|part| flush_fresh(&tables, &ascending(20 * part..20 * part + 20)));
    let flushed = table_ids(&tables);
    tables.merge_now();
    assert_eq!((tables.runs_max(), table_ids(&tables)), (1, flushed.clone()));

    let (key, value) = all.remove_entry(ascending(40..41).keys().next().unwrap()).unwrap();
    commit(&tables, &Map::new(), &ascending(40..41)).unwrap();
    assert!(scrub(&tables, 1, 1) && !is_in_a_file(directory.path(), &value[..32]));
    assert_eq!(table_ids(&tables).intersection(&flushed).count(), 5);
    let manifest = fs::read(directory.path().join(manifest::FILE)).unwrap();
    assert!(!manifest.windows(key.len() - 4).any(|window| window == &key[4..]));
    drop(tables);
    assert_eq!(scan_group(&open(directory.path()), 1), Ok(all));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// Ranges of keys touch, overlap and enclose each other, and some are too small to be kept.
    #[test]
    fn merges_that_keep_tables_match_an_ordered_map(
        flushes in vec((0_u64..12, 0_u64..2, 1_u64..30, 0_u8..4, any::<bool>()), 3..12),
    ) {
        let directory = tempfile::tempdir().unwrap();
        let (tables, mut model) = (open(directory.path()), Map::new());
        for (slot, shift, count, kind, merges) in flushes {
            let first = 20 * slot + shift;
            let mut rows = ascending(first..first + if kind == 1 { 20 } else { count });
            if kind == 0 {
                flush(&tables, &Map::new(), &rows);
                model.retain(|key, _| !rows.contains_key(key));
            } else {
                rows.retain(|key, _| !model.contains_key(key));
                flush_fresh(&tables, &rows);
                model.extend(rows);
            }
            if merges {
                tables.merge_now();
            }
        }
        prop_assert!(scrub(&tables, 1, 1));
        let version = tables.store.version();
        let rows = version.manifest.groups.values().flat_map(|group| group.runs()).map(|run| run.rows);
        prop_assert_eq!(rows.sum::<u64>(), model.len() as u64);
        for number in 0..260_u64 {
            let [start, end] = [number, number + 2].map(|number| [&[0, 0, 0, 1, 7][..], &number.to_be_bytes()].concat());
            prop_assert!(tables.get(&start).unwrap().as_deref() == model.get(&start).map(Vec::as_slice));
            for descending in [false, true] {
                let found = scan(&tables.view(), &ScanRange { start: &start, end: Some(&end), descending }).unwrap();
                prop_assert!(found.iter().eq(model.range(start.clone()..end.clone())));
            }
        }
    }
}

/// The rows of group 1 under the keys of another group.
fn moved_to(rows: &Map, group: u8) -> Map {
    of_group(rows, 1)
        .into_iter()
        .map(|(key, value)| ([&[0, 0, 0, group][..], &key[4..]].concat(), value))
        .collect()
}

fn clone_group(tables: &Tables, source: u8, clone: u8, prepare: impl FnOnce() -> Result<(), Error>) {
    let pair = [source, clone].map(|group| [0, 0, 0, group]);
    tables.clone_groups([pair].into_iter(), prepare).expect("the store is healthy");
}

#[test]
fn rows_that_a_new_clone_deletes_are_scrubbed_with_its_source() {
    for runs in [1, 9] {
        let (directory, erased) = (tempfile::tempdir().unwrap(), of_group(&numbered(0..8), 1));
        let tables = open(directory.path());
        (0..runs)
            .for_each(|run| flush(&tables, &of_group(&numbered(400 * run..400 * run + 400), 1), &Map::new()));
        clone_group(&tables, 1, 9, || {
            tables.merge_now();
            commit(&tables, &Map::new(), &moved_to(&erased, 9))
        });
        commit(&tables, &Map::new(), &erased).unwrap();
        assert!(scrub(&tables, 1, 1));
        assert!(erased.values().all(|value| !is_in_a_file(directory.path(), &value[100..132])), "{runs}");
        let version = tables.store.version();
        assert!(
            version.manifest.groups.values().flat_map(|group| group.runs()).all(|run| run.sources.is_empty())
        );
    }
}

#[test]
fn a_clone_takes_no_room_and_outlives_its_source() {
    let (directory, rows) = (tempfile::tempdir().unwrap(), of_group(&numbered(0..4000), 1));
    let tables = open(directory.path());
    flush(&tables, &rows.clone().into_iter().chain(moved_to(&rows, 2)).collect(), &Map::new());
    tables.merge_now();
    let before = tables.disk_bytes();
    clone_group(&tables, 1, 9, || Ok(()));
    assert_eq!(tables.disk_bytes(), before);
    // This evacuates the file that the shared tables are in.
    tables.drop_group(&[0, 0, 0, 2]);
    assert!(scrub(&tables, 2, 2) && tables.disk_bytes() < before * 2 / 3);
    tables.drop_group(&[0, 0, 0, 1]);
    assert!(scrub(&tables, 1, 1));
    drop(tables);
    let tables = open(directory.path());
    assert_eq!((scan_group(&tables, 1), scan_group(&tables, 9)), (Ok(Map::new()), Ok(moved_to(&rows, 9))));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Clones are taken of clones, amid flushes, merges and scrubs. An erasure that has begun must reach every copy of a deleted row.
    #[test]
    fn clones_are_independent_and_lose_the_rows_that_their_source_erases(
        steps in vec((0_u8..9, 1_u8..4, 1_u8..4, 0_u64..400), 1..25),
        drops_source: bool,
    ) {
        let (directory, first) = (tempfile::tempdir().unwrap(), numbered(1000..1400));
        let (tables, erased) = (open(directory.path()), of_group(&numbered(1000..1008), 1));
        let mut model = BTreeMap::from([(1, of_group(&first, 1)), (2, Map::new()), (3, Map::new())]);
        flush(&tables, &model[&1], &Map::new());
        commit(&tables, &Map::new(), &erased).unwrap();
        model.get_mut(&1).unwrap().retain(|key, _| !erased.contains_key(key));
        for (kind, group, other, first) in steps {
            let rows = numbered(first..first + 80);
            match kind {
                0 | 1 if other != 1 && other != group => {
                    clone_group(&tables, group, other, || Ok(()));
                    model.insert(other, model[&group].clone());
                }
                2 => {
                    commit(&tables, &moved_to(&rows, group), &Map::new()).unwrap();
                    model.get_mut(&group).unwrap().extend(of_group(&rows, 1));
                }
                3 => {
                    commit(&tables, &Map::new(), &moved_to(&rows, group)).unwrap();
                    model.get_mut(&group).unwrap().retain(|key, _| !rows.contains_key(key));
                }
                4 => tables.step(TablesStep::BeginFlush),
                5 => tables.step(TablesStep::FinishFlush),
                6 => tables.step(TablesStep::IdleMerge),
                _ => _ = tables.scrub(1, &|key| key[3] == 1).unwrap(),
            }
        }
        if drops_source {
            tables.drop_group(&[0, 0, 0, 1]);
            model.insert(1, Map::new());
        }
        prop_assert!(scrub(&tables, 1 + u64::from(drops_source), 1));
        prop_assert!(erased.values().all(|value| !is_in_a_file(directory.path(), &value[100..132])));
        tables.persist().unwrap();
        drop(tables);
        let tables = open(directory.path());
        for (group, rows) in model {
            prop_assert!(scan_group(&tables, group) == Ok(moved_to(&rows, group)), "group {group}");
        }
    }
}
