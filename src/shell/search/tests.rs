//! Index files over restarts and damage, and the recall of the HNSW graph. `tests/cypher/search.rs` compares results with scans.

use std::{path::Path, sync::Arc};

use kotoba_query::{EntityKind, Similarity, Value};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::*;

const DIMENSIONS: u16 = 12;

fn definition(kind: SearchKind) -> SearchIndex {
    SearchIndex::new(kind, EntityKind::Node, vec!["L".into()], vec!["p".into()])
}

fn vector_index(similarity: Similarity, is_approximate: bool) -> SearchIndex {
    definition(SearchKind::Vector { dimensions: Some(DIMENSIONS), similarity, is_approximate })
}

fn directory(path: &Path) -> Option<IndexDirectory> {
    Some(IndexDirectory { path: path.join("search/index"), reserve_bytes: 0 })
}

fn key(entity: u32) -> EntityKey {
    EntityKey::of_node(*blake3::hash(&entity.to_le_bytes()).as_bytes())
}

fn vector(seed: u32) -> Value {
    let coordinate = |at: u16| f64::from(xxh3_64_with_seed(&at.to_le_bytes(), seed.into()) as i16);
    Value::List(Arc::new((0..DIMENSIONS).map(coordinate).map(Value::Float).collect()))
}

fn put(writer: &mut dyn IndexWriter, entity: u32, value: Value) -> bool {
    writer.put(key(entity), &[("p".into(), value)].into()).unwrap()
}

fn save(writer: &mut dyn IndexWriter, checkpoint: Checkpoint) {
    writer.save(checkpoint).unwrap().into_iter().for_each(|job| job().unwrap());
}

/// An index, and a value for it from a seed.
type Kind = (SearchIndex, fn(u32) -> Value);

fn kinds() -> Vec<Kind> {
    let text = definition(SearchKind::FullText(kotoba_query::Analyzer::Standard));
    let mut kinds: Vec<Kind> = vec![
        (vector_index(Similarity::Cosine, true), vector),
        (text, |seed| Value::String(format!("otter number {seed}").into())),
    ];
    kinds.retain(|(index, _)| is_supported(index.kind));
    kinds
}

#[test]
fn an_index_opens_as_it_was_saved() {
    for (index, value) in kinds() {
        let temporary = tempfile::tempdir().unwrap();
        let (mut writer, checkpoint) = open(&index, directory(temporary.path())).unwrap();
        assert_eq!(checkpoint, None);
        assert!((0..300).all(|entity| put(&mut *writer, entity, value(entity))));
        assert!(put(&mut *writer, 7, Value::Null) && !put(&mut *writer, 8, value(8)));
        save(&mut *writer, 41);
        assert!(put(&mut *writer, 9, value(1000)));
        drop(writer);
        let (mut writer, checkpoint) = open(&index, directory(temporary.path())).unwrap();
        assert_eq!(checkpoint, Some(41));
        let missing = Vec::from_iter((0..300).filter(|entity| put(&mut *writer, *entity, value(*entity))));
        assert_eq!(missing, [7], "{:?}", index.kind);
    }
}

/// Tantivy's JSON files have no checksums, so not all damage is noticed.
#[test]
fn a_damaged_file_is_refused_or_changes_nothing() {
    for (index, value) in kinds() {
        let temporary = tempfile::tempdir().unwrap();
        let (mut writer, _) = open(&index, directory(temporary.path())).unwrap();
        for round in 0..2 {
            (0..20).for_each(|entity| {
                put(&mut *writer, entity + 18 * round, value(entity + 18 * round + round));
            });
            save(&mut *writer, 5);
        }
        drop(writer);
        let read = |entry: io::Result<std::fs::DirEntry>| {
            let path = entry.unwrap().path();
            (path.file_name().unwrap().to_owned(), std::fs::read(path).unwrap())
        };
        let files = Vec::from_iter(directory(temporary.path()).unwrap().path.read_dir().unwrap().map(read));
        let mut refused = 0;
        for (victim, intact) in files.iter().filter(|(_, bytes)| !bytes.is_empty()) {
            let flipped = (0..intact.len()).step_by(intact.len().div_ceil(6)).map(|at| {
                let mut bytes = intact.clone();
                bytes[at] ^= 1;
                bytes
            });
            for damaged in flipped.chain([intact[..intact.len() / 2].to_vec()]) {
                let copy = tempfile::tempdir().unwrap();
                let path = directory(copy.path()).unwrap().path;
                std::fs::create_dir_all(&path).unwrap();
                for (name, bytes) in &files {
                    std::fs::write(path.join(name), if name == victim { &damaged } else { bytes }).unwrap();
                }
                let Ok((mut writer, checkpoint)) = open(&index, directory(copy.path())) else {
                    refused += 1;
                    continue;
                };
                let is_same = |entity| !put(&mut *writer, entity, value(entity + u32::from(entity >= 18)));
                assert!(checkpoint == Some(5) && (0..38).all(is_same), "{victim:?}");
            }
        }
        assert!(refused >= 7, "{:?}", index.kind);
    }
}

#[test]
fn nothing_is_saved_into_the_reserve_of_the_disk() {
    for (index, value) in kinds() {
        let temporary = tempfile::tempdir().unwrap();
        let full = directory(temporary.path())
            .map(|directory| IndexDirectory { reserve_bytes: u64::MAX, ..directory });
        let (mut writer, _) = open(&index, full).unwrap();
        put(&mut *writer, 1, value(1));
        let saved = writer.save(1).and_then(|job| job.unwrap()());
        assert_eq!(saved.unwrap_err().kind(), io::ErrorKind::StorageFull);
    }
}

#[cfg(feature = "fulltext")]
#[test]
fn small_commits_leave_few_segments_and_a_directory_has_one_writer() {
    let (temporary, (index, value)) = (tempfile::tempdir().unwrap(), kinds().pop().unwrap());
    let (mut writer, _) = open(&index, directory(temporary.path())).unwrap();
    for round in 0..20 {
        assert!(put(&mut *writer, round, value(round)) && put(&mut *writer, 100, value(100 + round)));
        writer.commit(round.into()).unwrap();
        assert!(writer.segments() <= 3 && writer.buffered_bytes() == 0);
    }
    assert_eq!(open(&index, directory(temporary.path())).err().unwrap().kind(), io::ErrorKind::ResourceBusy);
    drop(writer);
    let (mut writer, _) = open(&index, directory(temporary.path())).unwrap();
    assert!((0..20).all(|entity| !put(&mut *writer, entity, value(entity))));
    assert!(!put(&mut *writer, 100, value(119)));
}

#[cfg(feature = "fulltext")]
#[test]
#[ignore = "slow: .ci/full slow-tests"]
fn a_large_merge_waits_for_a_permit_keeps_concurrent_changes_and_returns_the_permit() {
    let (temporary, (index, _)) = (tempfile::tempdir().unwrap(), kinds().pop().unwrap());
    let text = |seed: u32| {
        let word =
            |at: u32| blake3::hash(&[seed.to_le_bytes(), at.to_le_bytes()].concat()).to_hex().to_string();
        Value::String(Vec::from_iter((0..100).map(word)).join(" ").into())
    };
    let (mut writer, _) = open(&index, directory(temporary.path())).unwrap();
    for round in 0..8 {
        assert_eq!(writer.merge_state(), MergeState::Idle);
        assert!((150 * round..150 * (round + 1)).all(|entity| put(&mut *writer, entity, text(entity))));
        writer.commit(1).unwrap();
    }
    assert_eq!((writer.merge_state(), writer.segments()), (MergeState::Due, 8));
    let (permit, returned) = std::sync::mpsc::channel::<()>();
    writer.begin_merge(Box::new(permit)).unwrap();
    assert!(put(&mut *writer, 0, Value::Null) && put(&mut *writer, 1, text(5000)));
    writer.commit(2).unwrap();
    while writer.merge_state() == MergeState::Running {
        std::thread::yield_now();
        writer.poll_merge().unwrap();
    }
    assert!(returned.recv().is_err());
    drop(writer);
    let (mut writer, checkpoint) = open(&index, directory(temporary.path())).unwrap();
    assert_eq!((checkpoint, writer.segments()), (Some(2), 2));
    assert_eq!(Vec::from_iter((0..1200).filter(|entity| put(&mut *writer, *entity, text(*entity)))), [0, 1]);
}

#[cfg(feature = "hnsw")]
#[test]
fn the_graph_finds_most_neighbours_and_nothing_that_is_gone() {
    const ENTITIES: u32 = 3000;
    for similarity in [Similarity::Cosine, Similarity::Euclidean] {
        let (temporary, index) = (tempfile::tempdir().unwrap(), vector_index(similarity, true));
        let (mut exact, _) = open(&vector_index(similarity, false), None).unwrap();
        let (mut approximate, _) = open(&index, directory(temporary.path())).unwrap();
        // All are linked; then a third is deleted and a third replaced, of which some are linked again.
        for writer in [&mut exact, &mut approximate] {
            (0..ENTITIES).for_each(|entity| _ = put(&mut **writer, entity, vector(entity)));
            while writer.unlinked() > 0 {
                writer.link().unwrap();
            }
            (0..ENTITIES / 3).for_each(|entity| _ = put(&mut **writer, 3 * entity, Value::Null));
            (0..ENTITIES / 3)
                .for_each(|entity| _ = put(&mut **writer, 3 * entity + 1, vector(ENTITIES + entity)));
            (0..20).for_each(|_| writer.link().unwrap());
        }
        let unlinked = approximate.unlinked();
        save(&mut *approximate, 1);
        let (mut approximate, _) = open(&index, directory(temporary.path())).unwrap();
        assert!(unlinked > 0 && approximate.unlinked() == unlinked);
        approximate.link().unwrap();
        let mut excluded = Vec::from_iter((0..100).map(key));
        excluded.sort();
        let (exact, approximate, mut found) = (exact.commit(1).unwrap(), approximate.commit(1).unwrap(), 0);
        let gone = Vec::from_iter((0..ENTITIES / 3).map(|entity| key(3 * entity)));
        for query in (0..50).map(|seed| similarity.vector(&vector(2 * ENTITIES + seed)).unwrap()) {
            let [wanted, got] = [&exact, &approximate]
                .map(|reader| reader.nearest(&query, 10, &excluded, &|_| Ok(())).unwrap().unwrap());
            assert!(got.iter().all(|hit| !excluded.contains(&hit.key) && !gone.contains(&hit.key)));
            found += wanted[..10].iter().filter(|hit| got.contains(hit)).count();
        }
        assert!(found >= 480, "{similarity:?}: {found} of 500");
    }
}
