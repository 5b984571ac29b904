use std::{collections::BTreeMap, ops::ControlFlow};

use super::*;
use crate::graph_store::{KeyRange, Order, ReadView as _, StoreError, TablesStore};

type Map = BTreeMap<Vec<u8>, Vec<u8>>;

fn value(group: u8, number: u8) -> Vec<u8> {
    (0..10).flat_map(|part| *blake3::hash(&[group, number, part]).as_bytes()).collect()
}

fn expected(groups: &[u8]) -> Map {
    let rows = groups.iter().flat_map(|&group| (1..100).map(move |number| (group, number)));
    rows.map(|(group, number)| (vec![0, 0, 0, group, number], value(group, number))).collect()
}

/// Writes the groups 1 and 2 in the spaces 3 and 1, a dropped group in space 2, and a tombstone for each row 0.
fn write_old(folder: &Path) {
    let sequence = SequenceNumberCounter::default();
    let tree = Config::new(folder, sequence.clone(), sequence).open().unwrap();
    let mut rows = tree.ingestion().unwrap();
    rows.write([0, 0, 0, 0, 0], [1, 4, 0, 0, 0]).unwrap();
    for (group, space) in [(1, 3), (2, 1)] {
        rows.write([0, 0, 0, 0, 1, 0, 0, 0, group], [space, 0, 0, 0]).unwrap();
    }
    for (space, group) in [(1, 2), (2, 9), (3, 1)] {
        (0..100).for_each(|number| rows.write([0, 0, 0, space, number], value(group, number)).unwrap());
    }
    rows.finish().unwrap();
    let mut rows = tree.ingestion().unwrap();
    (1..=3).for_each(|space| rows.write_tombstone([0, 0, 0, space, 0]).unwrap());
    rows.finish().unwrap();
}

fn read(directory: &Path) -> Result<Map, StoreError> {
    let (store, mut rows) = (TablesStore::open(directory, &TablesOptions::default())?, Map::new());
    store.scan(&KeyRange::prefix(&[]), Order::Ascending, &mut |key, value| {
        rows.insert(key.to_vec(), value.to_vec());
        ControlFlow::Continue(())
    })?;
    Ok(rows)
}

fn first_table(folder: &Path) -> PathBuf {
    let tables = fs::read_dir(folder.join(TABLES_FOLDER)).unwrap().map(|entry| entry.unwrap().path());
    tables.max_by_key(|path| path.metadata().unwrap().len()).unwrap()
}

#[test]
fn an_interrupted_conversion_starts_over() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    write_old(&path.join("10"));
    ["9", "11.new"].into_iter().for_each(|stale| fs::create_dir(path.join(stale)).unwrap());
    assert_eq!(TablesStore::exists(path), Ok(true));
    let crash = || Err(StoreError::Full { action: "mark" });
    assert!(TablesStore::open_converting(path, &TablesOptions::default(), crash).is_err());
    assert!(path.join("10").exists());
    for _ in 0..2 {
        assert_eq!(read(path), Ok(expected(&[1, 2])));
        assert!(fs::read_dir(path).unwrap().all(|entry| entry.unwrap().path().is_file()));
    }
}

#[test]
fn a_damaged_block_costs_its_group_and_the_old_tables_are_kept() {
    let directory = tempfile::tempdir().unwrap();
    write_old(&directory.path().join("1"));
    let table = first_table(&directory.path().join("1"));
    let mut bytes = fs::read(&table).unwrap();
    bytes[80_000] ^= 1;
    fs::write(table, bytes).unwrap();
    for _ in 0..2 {
        assert_eq!(read(directory.path()), Ok(expected(&[2])));
        assert!(directory.path().join(DAMAGED).exists());
    }
}

#[test]
fn damaged_metadata_is_reported_and_changes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let folder = directory.path().join("1");
    write_old(&folder);
    let table = first_table(&folder);
    let sections = fs::read(&table).unwrap().windows(4).rposition(|magic| magic == b"TOC!").unwrap() + 7;
    for (path, offset) in [(folder.join("current"), 9), (folder.join("v2"), 20), (table, sections)] {
        let sound = fs::read(&path).unwrap();
        let mut bytes = sound.clone();
        bytes[offset] ^= 128;
        for bytes in [bytes, Vec::new()] {
            fs::write(&path, bytes).unwrap();
            assert!(matches!(read(directory.path()), Err(StoreError::Damaged(_))), "{}", path.display());
        }
        fs::write(path, sound).unwrap();
    }
    assert_eq!(read(directory.path()), Ok(expected(&[1, 2])));
}
