//! The loss or damage of each object of an archive with gaps, idle ranges and several full backups.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::{Cid, NodeBlock, archive::Selection, copy::Page};
use kotoba_jobs::erasure::{ErasureLog, PendingErasure};
use kotoba_placement::{PartitionId, Register, TimeAnchors, database::DatabaseId};
use kotoba_txn::Timestamp;

use crate::{
    Archiver, Base, Catalog, Cutoff, Folder, Metadata, Pending, Segment, Source, Store, Sweeper, Tick,
    format::{Part, PartCount},
};

type Objects = BTreeMap<String, Vec<u8>>;

#[derive(Debug, Default)]
struct MemoryStore(Mutex<Objects>);

fn ready<'a, T: Send + 'a>(value: T) -> Pending<'a, T> {
    Box::pin(std::future::ready(Ok(value)))
}

impl Store for MemoryStore {
    fn put<'a>(&'a self, key: &'a str, bytes: Vec<u8>) -> Pending<'a, ()> {
        self.0.lock().unwrap().insert(key.to_owned(), bytes);
        ready(())
    }

    fn get<'a>(&'a self, key: &'a str) -> Pending<'a, Option<Vec<u8>>> {
        ready(self.0.lock().unwrap().get(key).cloned())
    }

    fn list<'a>(
        &'a self,
        folder: &'a str,
        after: &'a str,
        visit: &'a mut (dyn FnMut(&str, u64) + Send),
    ) -> Pending<'a, ()> {
        for (key, object) in &*self.0.lock().unwrap() {
            if let Some(name) = key.strip_prefix(&format!("{folder}/")).filter(|name| *name > after) {
                visit(name, object.len() as u64);
            }
        }
        ready(())
    }

    fn folders<'a>(&'a self, _: &'a str) -> Pending<'a, Vec<String>> {
        let objects = self.0.lock().unwrap();
        ready(Vec::from_iter(BTreeSet::from_iter(
            objects.keys().filter_map(|key| Some(key.split('/').nth(1)?.to_owned())),
        )))
    }

    fn delete<'a>(&'a self, key: &'a str) -> Pending<'a, ()> {
        self.0.lock().unwrap().remove(key);
        ready(())
    }
}

/// An empty graph, by default. Its replication factor stands for its state.
#[derive(Default)]
struct Database {
    /// What a full backup reads.
    records: Mutex<Vec<u8>>,
    erasures: Mutex<ErasureLog>,
    clock: AtomicU32,
    horizon: AtomicU32,
    changes: AtomicU32,
}

impl Source for Database {
    fn partitions(&self) -> u32 {
        1
    }

    fn close(&self) -> Pending<'_, Tick> {
        let now = self.clock.fetch_add(1, Relaxed) + 1;
        ready(Tick { timestamp: Timestamp(now.into()), unix_seconds: now * 60 })
    }

    fn page(&self, _: PartitionId, selection: Selection, _: Vec<u8>) -> Pending<'_, Page> {
        let archived = match selection {
            Selection::Full(_) => self.records.lock().unwrap().clone(),
            _ => Vec::new(),
        };
        ready(Page { archived, horizon: Timestamp(self.horizon.load(Relaxed).into()), ..Page::default() })
    }

    fn metadata(&self) -> Pending<'_, Metadata> {
        let replication_factor = 1 + self.changes.load(Relaxed);
        let mut metadata = Metadata { partitions: 1, replication_factor, ..Metadata::default() };
        metadata.registers.set(Register::Erasures, self.erasures.lock().unwrap().encode());
        ready(metadata)
    }

    fn forget(&self, _: Vec<PendingErasure>) -> Pending<'_, ()> {
        ready(())
    }
}

/// Three periods. The first ends with a change, and the others idle.
async fn archive() -> Objects {
    let (store, database) = (Arc::new(MemoryStore::default()), Database::default());
    let folder = Folder::new(store.clone(), "cluster", DatabaseId::DEFAULT);
    let archiver = Archiver::resume(folder, "neo4j".to_owned()).await.unwrap();
    for step in "idle full change change gap full change idle gap full change full change idle".split(' ') {
        match step {
            "full" => _ = archiver.take_full_backup(&database).await.unwrap(),
            "change" => _ = database.changes.fetch_add(1, Relaxed),
            "gap" => database.horizon.store(database.clock.load(Relaxed), Relaxed),
            _ => {}
        }
        archiver.archive_changes(&database).await.unwrap();
    }
    store.0.lock().unwrap().clone()
}

async fn catalog(objects: Objects) -> Catalog {
    let store = Arc::new(MemoryStore(Mutex::new(objects)));
    Catalog::read(Folder::new(store, "cluster", DatabaseId::DEFAULT)).await.unwrap()
}

fn cutoff_at(full: Segment) -> Cutoff {
    Cutoff { timestamp: full.end, unix_seconds: full.unix_seconds.into() }
}

async fn restore(catalog: &Catalog, timestamp: u64) -> Result<Metadata, ClusterError> {
    let directory = tempfile::tempdir().unwrap();
    let merged = catalog.merge(Some(Timestamp(timestamp)), directory.path(), &|| ()).await?;
    merged.merger.finish(&mut |_| Ok(()), &|| ()).map(|_| merged.metadata)
}

#[tokio::test]
async fn every_missing_or_damaged_object_is_named() {
    let objects = archive().await;
    let whole = catalog(objects.clone()).await;
    assert_eq!((whole.periods().len(), whole.idle.len()), (3, 1));
    assert_eq!(whole.verify(&|| ()).await.unwrap(), BTreeSet::new());
    let mut states = Vec::new();
    for timestamp in whole.periods().into_iter().flat_map(|(first, last)| first.end.0..=last.end.0) {
        states.push((timestamp, restore(&whole, timestamp).await.unwrap()));
    }

    let mut failures = Vec::new();
    for (key, is_lost) in objects.keys().flat_map(|key| [(key, true), (key, false)]) {
        let mut objects = objects.clone();
        if is_lost {
            objects.remove(key);
        } else {
            objects.get_mut(key).unwrap().pop();
        }
        let catalog = catalog(objects).await;
        let problems = catalog.verify(&|| ()).await.unwrap();
        if problems.is_empty() || !problems.iter().all(|problem| problem.contains(key)) {
            failures.push(format!("{key}, lost: {is_lost}, verify: {problems:?}"));
        }
        for (timestamp, state) in &states {
            match restore(&catalog, *timestamp).await {
                Ok(restored) if restored == *state => {}
                Err(error) if error.what().contains(key) => {}
                other => failures.push(format!("{key}, lost: {is_lost}, at {timestamp}: {other:?}")),
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[tokio::test]
async fn expired_objects_and_gaps_are_not_reported_as_missing() {
    let objects = archive().await;
    let whole = catalog(objects.clone()).await;
    let periods = whole.periods();
    for kept in whole.full_backups() {
        let before = catalog(objects.clone()).await;
        before.expiry(cutoff_at(kept)).run(&|| ()).await.unwrap();
        let after = Catalog::read(before.folder).await.unwrap();
        assert_eq!(after.verify(&|| ()).await.unwrap(), BTreeSet::new());
        for timestamp in 1..periods[2].1.end.0 + 2 {
            let is_kept = timestamp >= kept.end.0
                && periods.iter().any(|(first, last)| (first.end.0..=last.end.0).contains(&timestamp));
            let refusal = restore(&after, timestamp).await.err().map(|error| error.code());
            assert_eq!(
                refusal,
                (!is_kept).then_some(ErrorCode::Usage),
                "{timestamp} after expiry up to {kept}"
            );
        }
    }
}

#[tokio::test]
async fn an_interrupted_expiry_looks_complete_and_the_next_one_completes_it() {
    let objects = archive().await;
    let whole = catalog(objects.clone()).await;
    let (kept, end) = (whole.full_backups().last().unwrap(), whole.periods()[2].1.end);
    let store = Arc::new(MemoryStore(Mutex::new(objects.clone())));
    for full in whole.full_backups() {
        let catalog =
            Catalog::read(Folder::new(store.clone(), "cluster", DatabaseId::DEFAULT)).await.unwrap();
        catalog.expiry(cutoff_at(full)).run(&|| ()).await.unwrap();
    }
    let left = store.0.lock().unwrap().clone();
    assert_eq!(left.keys().filter(|key| !objects.contains_key(*key)).count(), 1, "one marker stays");

    // Any one object is not deleted yet, or arrives late.
    for (key, object) in objects.iter().filter(|(key, _)| !left.contains_key(*key)) {
        let store = Arc::new(MemoryStore(Mutex::new(left.clone())));
        store.put(key, object.clone()).await.unwrap();
        let interrupted =
            Catalog::read(Folder::new(store.clone(), "cluster", DatabaseId::DEFAULT)).await.unwrap();
        assert_eq!(interrupted.verify(&|| ()).await.unwrap(), BTreeSet::new(), "with {key}");
        for timestamp in 1..=end.0 {
            let expected = match timestamp >= kept.end.0 {
                true => Ok(restore(&whole, timestamp).await.unwrap()),
                false => Err(ErrorCode::Usage),
            };
            assert_eq!(
                restore(&interrupted, timestamp).await.map_err(|error| error.code()),
                expected,
                "with {key}"
            );
        }
        interrupted.expiry(Cutoff { timestamp: Timestamp::ZERO, unix_seconds: 0 }).run(&|| ()).await.unwrap();
        assert_eq!(*store.0.lock().unwrap(), left, "with {key}");
    }
}

#[tokio::test]
async fn the_loss_of_the_oldest_objects_is_not_taken_for_an_expiry() {
    let mut objects = archive().await;
    let whole = catalog(objects.clone()).await;
    let [.., lost, kept] = Vec::from_iter(whole.full_backups())[..] else { panic!("too few backups") };
    objects.retain(|key, _| *key >= whole.folder.key(kept));
    let problems = catalog(objects).await.verify(&|| ()).await.unwrap();
    assert!(problems.iter().any(|problem| problem.contains(&lost.to_string())), "{problems:?}");
}

#[tokio::test]
async fn the_loss_of_a_full_backup_that_no_checkpoint_has_named_is_noticed() {
    let (store, database) = (Arc::new(MemoryStore::default()), Database::default());
    // Each archiver stops after its full backup, and the second one begins with a gap.
    for _ in 0..2 {
        let folder = Folder::new(store.clone(), "cluster", DatabaseId::DEFAULT);
        let archiver = Archiver::resume(folder, "neo4j".to_owned()).await.unwrap();
        archiver.archive_changes(&database).await.unwrap();
        archiver.audit().await.unwrap();
        archiver.take_full_backup(&database).await.unwrap();
        database.horizon.store(database.clock.load(Relaxed), Relaxed);
    }
    let mut objects = store.0.lock().unwrap().clone();
    let (lost, _) = objects.extract_if(.., |key, _| key.contains(".full")).next().unwrap();
    let problems = catalog(objects).await.verify(&|| ()).await.unwrap();
    assert!(problems.iter().any(|problem| problem.contains(&lost)), "{problems:?}");
}

#[tokio::test]
async fn a_restore_honours_an_erasure_that_only_a_later_full_backup_has() {
    let (store, database) = (Arc::new(MemoryStore::default()), Database::default());
    let folder = Folder::new(store, "cluster", DatabaseId::DEFAULT);
    let archiver = Archiver::resume(folder.clone(), "neo4j".to_owned()).await.unwrap();
    let block = NodeBlock::default().encode().unwrap().to_vec();
    let node = *Cid::of(&block).digest();
    // A `Record::Version` of a node's first block, at index and timestamp 1. Some of its fields are private.
    let version = (0_u8, [&[0x18], &node[..]].concat(), 1_u64, 1_u64, [0_u8; 4], block);
    *database.records.lock().unwrap() = postcard::to_vec(&version).unwrap();
    archiver.archive_changes(&database).await.unwrap();
    archiver.take_full_backup(&database).await.unwrap();
    let before = Timestamp(database.clock.load(Relaxed).into());
    archiver.archive_changes(&database).await.unwrap();
    let erased = async || {
        let (catalog, directory) =
            (Catalog::read(folder.clone()).await.unwrap(), tempfile::tempdir().unwrap());
        let merged = catalog.merge(Some(before), directory.path(), &|| ()).await.unwrap();
        merged.merger.finish(&mut |_| Ok(()), &|| ()).unwrap().erased
    };
    assert_eq!(erased().await, 0);

    database.records.lock().unwrap().clear();
    let id = database.close().await.unwrap().timestamp;
    database.erasures.lock().unwrap().record(&PendingErasure { id, is_complete: true, entities: vec![node] });
    archiver.take_full_backup(&database).await.unwrap();
    assert_eq!(erased().await, 1, "before the next round");
    archiver.archive_changes(&database).await.unwrap();
    assert_eq!(erased().await, 1, "after the next round");
}

#[tokio::test]
async fn nothing_expires_unless_both_clocks_agree() {
    let whole = catalog(archive().await).await;
    let expired = |keep_micros, unix_seconds| {
        let keep = Duration::from_micros(keep_micros);
        whole.expiry(Cutoff::new(keep, whole.newest(), &TimeAnchors::default(), unix_seconds)).count()
    };
    assert!(expired(0, u64::MAX) > 0);
    assert_eq!(expired(whole.newest().0, u64::MAX), 0, "the wall clock is ahead");
    assert_eq!(expired(0, 0), 0, "the timestamps are ahead");
}

#[tokio::test]
async fn an_expiry_keeps_what_precedes_a_full_backup_without_its_parts() {
    let mut objects = archive().await;
    let whole = catalog(objects.clone()).await;
    let [.., earlier, newest] = Vec::from_iter(whole.full_backups())[..] else { panic!("too few backups") };
    objects.insert(whole.folder.key(PartCount(newest.end, 1)), Vec::new());
    assert_eq!(
        catalog(objects).await.expiry(cutoff_at(newest)).count(),
        whole.expiry(cutoff_at(earlier)).count()
    );
}

#[tokio::test]
async fn an_audit_finds_every_loss_that_breaks_a_restore_and_a_flush_repairs_it() {
    let mut objects = archive().await;
    let whole = catalog(objects.clone()).await;
    let base = whole.full_backups().next_back().unwrap();
    let part = whole.folder.key(Part(base.end, 0));
    objects.extend([part.clone(), whole.folder.key(PartCount(base.end, 1))].map(|key| (key, Vec::new())));
    let mut losses = 0;
    for key in objects.keys().filter(|key| !key.ends_with(".json")) {
        let store = Arc::new(MemoryStore(Mutex::new(objects.clone())));
        store.delete(key).await.unwrap();
        let folder = Folder::new(store, "cluster", DatabaseId::DEFAULT);
        let archiver = Archiver::resume(folder.clone(), "neo4j".to_owned()).await.unwrap();
        let is_needed = *key == part
            || *key >= whole.folder.key(format!("{:020}", base.end.0)) && !key.ends_with(".count");
        assert_eq!(archiver.audit().await.unwrap().is_some(), is_needed, "{key}");
        assert_eq!(archiver.base(Duration::ZERO, Duration::MAX) == Base::Missing, is_needed, "{key}");
        assert!(archiver.audit().await.unwrap().is_none(), "the loss of {key} is reported once");
        if is_needed {
            losses += 1;
            let database = Database { clock: (whole.newest().0 as u32 + 1).into(), ..Database::default() };
            archiver.flush(&database, &|loss| panic!("{loss}")).await.unwrap();
            let repaired = Catalog::read(folder).await.unwrap();
            assert!(repaired.full_backups().any(|full| full.end > whole.newest()), "{key}");
            restore(&repaired, repaired.newest().0).await.unwrap();
        }
    }
    assert_eq!(losses, 3, "a full backup, its part and a change");
}

#[tokio::test]
async fn a_destroyed_database_passes_verification_and_expires_with_the_period() {
    let (store, database) = (Arc::new(MemoryStore::default()), Database::default());
    let folder = |id| Folder::new(store.clone(), "cluster", DatabaseId(id));
    // The first never gets a full backup, and the last is not destroyed.
    for id in 1..=3 {
        let archiver = Archiver::resume(folder(id), format!("tenant{id}")).await.unwrap();
        archiver.archive_changes(&database).await.unwrap();
        if id > 1 {
            archiver.flush(&database, &|loss| panic!("{loss}")).await.unwrap();
        }
    }
    let cutoff = async || {
        let tick = database.close().await.unwrap();
        Some(Cutoff { timestamp: tick.timestamp, unix_seconds: tick.unix_seconds.into() })
    };
    let (mut sweeper, before) = (Sweeper::new(folder(0)), cutoff().await);
    for cutoff in [None, before] {
        sweeper.sweep(&database, &|id| id.0 < 3, cutoff).await.unwrap();
        assert_eq!(store.folders("cluster").await.unwrap(), ["1", "2", "3"]);
    }
    let short_lived = Catalog::read(folder(1)).await.unwrap();
    assert_eq!(short_lived.verify(&|| ()).await.unwrap(), BTreeSet::new());
    sweeper.sweep(&database, &|id| id.0 < 3, cutoff().await).await.unwrap();
    assert_eq!(store.folders("cluster").await.unwrap(), ["3"]);
}

#[tokio::test]
async fn a_verification_does_not_report_what_an_expiry_deletes_meanwhile() {
    let whole = catalog(archive().await).await;
    whole.expiry(cutoff_at(whole.full_backups().next_back().unwrap())).run(&|| ()).await.unwrap();
    assert_eq!(whole.verify(&|| ()).await.unwrap(), BTreeSet::new());
}

#[tokio::test]
async fn a_head_with_impossible_counts_is_refused() {
    for (parts, partitions) in [(u32::MAX, 1), (0, 0), (0, u32::MAX)] {
        let catalog = catalog(archive().await).await;
        let full = catalog.full_backups().next_back().unwrap();
        let mut head = catalog.folder.head(full).await.unwrap();
        (head.parts, head.metadata.partitions) = (parts, partitions);
        catalog.folder.write_head(full, &head).await.unwrap();
        assert_eq!(catalog.verify(&|| ()).await.unwrap().len(), usize::from(parts > 0));
        assert_eq!(restore(&catalog, full.end.0).await.unwrap_err().code(), ErrorCode::Backup);
    }
}
