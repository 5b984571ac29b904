//! The log in a backend, against the built-in write-ahead log as its twin.

use alloc::{string::ToString as _, vec, vec::Vec};

use bytes::Bytes;
use kotoba_consensus::raft::{
    Configuration, GroupId, HardState, Index, PeerId, Position, Promise, ReplicaId, SnapshotMeta, Term,
    WriteFault,
};
use kotoba_storage::wal::{
    DiskError, Entry, EntryIndex, EntryKind, GatherError, GroupWrite, LogIndex, LogReader, MemDisk, Place,
    ReadError, ReadPlan, Recovery, WalOptions, WalWriter, WriteError, WriteReceipt,
};

use super::{BackendLogStore, LogBackend as _, LogChange, LogKey, MemLogBackend, conformance::Random};
use crate::{ClusterId, StartError, engine::log_id};

const CLUSTER: ClusterId = ClusterId(7);
const PEER: PeerId = PeerId(1);
const GROUP: GroupId = GroupId(1);

type Store = BackendLogStore<MemLogBackend>;

fn open(backend: MemLogBackend) -> Result<(Store, Recovery), StartError> {
    Store::open(backend, CLUSTER, PEER)
}

fn members(random: &mut Random) -> Configuration {
    Configuration::of_voters((0..=random.below(4)).map(ReplicaId)).unwrap()
}

/// A write with any combination of parts that continues the group's log.
fn random_write(random: &mut Random, group: GroupId, log: &mut EntryIndex) -> GroupWrite {
    let mut write = GroupWrite { remove: random.below(12) == 0, ..GroupWrite::of(group) };
    if write.remove {
        *log = EntryIndex::new(Position::ZERO);
    }
    write.hard_state = (random.below(3) == 0).then(|| HardState {
        term: Term(random.below(9)),
        vote: (random.below(2) == 0).then(|| ReplicaId(random.below(3))),
        promise: Promise::from_millis(random.below(3) as u32),
    });
    if random.below(6) == 0 {
        let index = Index(log.base().index.0 + random.below(log.len() as u64 + 3));
        let position = Position::new(index, log.term_at(index).unwrap_or(log.last().term));
        log.purge(write.install.insert(SnapshotMeta { position, configuration: members(random) }).position);
    }
    if random.below(4) == 0 {
        let from = Index(log.base().index.0 + 1 + random.below(log.len() as u64 + 2));
        log.truncate(*write.truncate_from.insert(from));
    }
    for _ in 0..random.below(5) {
        let (kind, payload) = match random.below(6) {
            0 => (EntryKind::Empty, Vec::new()),
            1 => (EntryKind::Configuration, members(random).encode()),
            _ => (EntryKind::Normal, vec![random.below(256) as u8; random.below(300) as usize]),
        };
        let term = Term(log.last().term.0 + random.below(4) / 3);
        log.push(term, Place { segment: None, offset: 0, length: 0 });
        write.entries.push(Entry { index: log.last().index, term, kind, payload: payload.into() });
    }
    if random.below(6) == 0 {
        // A purge may arrive after a snapshot has moved the start past it.
        let index = Index((log.base().index.0 + random.below(log.len() as u64 + 2)).saturating_sub(1));
        let position = Position::new(index, log.term_at(index).unwrap_or_default());
        log.purge(write.purge.insert(SnapshotMeta { position, configuration: members(random) }).position);
    }
    write
}

/// The plan that reads all of a group's entries.
fn plan(recovery: &Recovery, group: GroupId) -> Option<ReadPlan> {
    let (log, index) = (&recovery.groups[&group].index, LogIndex::of_recovery(recovery, 0));
    match index.entries(group, log.base().index.next(), log.last().index, u64::MAX) {
        Err(GatherError::OnDisk(plan)) => Some(plan),
        Err(GatherError::Gone) if log.is_empty() => None,
        other => panic!("{other:?}"),
    }
}

fn durable_entries(receipt: WriteReceipt) -> Vec<(GroupId, Position, u32)> {
    assert!(receipt.places.iter().all(|(.., place)| place.segment.is_some()));
    receipt.places.into_iter().map(|(group, position, place)| (group, position, place.length)).collect()
}

#[test]
fn random_writes_recover_as_from_the_write_ahead_log() {
    // One segment holds a run, so that no receipt has moved entries.
    let options = WalOptions { segment_bytes: 256 << 10, ..WalOptions::new(log_id(CLUSTER, PEER)) };
    let groups = [GroupId(0), GroupId(1), GroupId(u32::MAX)];
    for seed in 0..40 {
        let (mut random, mut logs) = (Random(seed), groups.map(|_| EntryIndex::new(Position::ZERO)));
        let (mut disk, mut backend) = (MemDisk::new(), MemLogBackend::new());
        for _ in 0..8 {
            let (mut wal, expected) = WalWriter::open(disk, options).unwrap();
            let (mut store, found) = open(backend).unwrap();
            let summary = |log: &Recovery| {
                let groups = log.groups.iter().map(|(id, it)| (*id, it.restored(Index::ZERO), it.last()));
                (log.log_id, log.created, log.boot, groups.collect::<Vec<_>>())
            };
            assert_eq!(summary(&found), summary(&expected), "seed {seed}");
            for &group in expected.groups.keys() {
                let reader = LogReader::new(wal.disk(), wal.log_id());
                let entries = plan(&expected, group).map(|plan| reader.read(&plan).unwrap());
                assert_eq!(
                    plan(&found, group).map(|plan| store.read(&plan).unwrap()),
                    entries,
                    "seed {seed}"
                );
            }
            for _ in 0..random.below(8) {
                let batch = (0..=random.below(4)).map(|_| {
                    let at = random.below(3) as usize;
                    random_write(&mut random, groups[at], &mut logs[at])
                });
                let batch: Vec<_> = batch.collect();
                if random.below(4) == 0 {
                    store.backend.fail_writes(Some(DiskError::Full));
                    assert!(store.write(&batch).err().is_none_or(|error| error == WriteError::Full));
                    store.backend.fail_writes(None);
                }
                let (expected, found) = (wal.write(&batch).unwrap(), store.write(&batch).unwrap());
                assert_eq!(durable_entries(found), durable_entries(expected), "seed {seed}");
            }
            (disk, backend) = (wal.close().unwrap(), store.backend);
        }
    }
}

fn append(indexes: impl IntoIterator<Item = u64>, term: Term) -> GroupWrite {
    let entry =
        |index| Entry { index: Index(index), term, kind: EntryKind::Normal, payload: "command".into() };
    GroupWrite { entries: indexes.into_iter().map(entry).collect(), ..GroupWrite::of(GROUP) }
}

fn start(index: u64) -> Option<SnapshotMeta> {
    Some(SnapshotMeta { position: Position::new(Index(index), Term(1)), ..SnapshotMeta::default() })
}

/// Group 1 with the entries 3 to 5, and group 2 with only a hard state.
fn history() -> [GroupWrite; 2] {
    let voter = GroupWrite { hard_state: Some(HardState::default()), ..GroupWrite::of(GroupId(2)) };
    [GroupWrite { purge: start(2), ..append(1..=5, Term(1)) }, voter]
}

fn filled() -> (Store, ReadPlan) {
    let (mut store, _) = open(MemLogBackend::new()).unwrap();
    store.write(&history()).unwrap();
    let (store, recovery) = open(store.backend).unwrap();
    (store, plan(&recovery, GROUP).unwrap())
}

#[test]
fn a_write_out_of_order_is_refused_as_by_the_write_ahead_log() {
    let (mut wal, _) = WalWriter::open(
        MemDisk::new(),
        WalOptions { segment_bytes: 64 << 10, ..WalOptions::new(log_id(CLUSTER, PEER)) },
    )
    .unwrap();
    wal.write(&history()).unwrap();
    for write in [
        append([7], Term(1)),
        append([5], Term(1)),
        append([6, 8], Term(1)),
        GroupWrite { install: start(1), ..GroupWrite::of(GROUP) },
        GroupWrite { truncate_from: Some(Index(2)), ..GroupWrite::of(GROUP) },
        GroupWrite { purge: start(6), ..GroupWrite::of(GROUP) },
    ] {
        let (mut store, writes) = (filled().0, [write]);
        let before = store.backend.clone();
        assert_eq!(store.write(&writes).unwrap_err(), wal.write(&writes).unwrap_err());
        assert_eq!(store.backend, before);
    }
}

#[test]
fn nothing_is_written_after_a_failed_write() {
    let (mut store, _) = filled();
    let fault = Err(WriteError::Fault(WriteFault::WriteFailed));
    store.backend.fail_writes(Some(DiskError::Failed("broken".into())));
    assert_eq!(store.write(&[append([6], Term(1))]), fault);
    store.backend.fail_writes(None);
    assert_eq!(store.write(&[append([6], Term(1))]), fault);
    assert_eq!(open(store.backend).unwrap().1.groups[&GROUP].last().index, Index(5));
}

#[test]
fn a_read_that_a_write_has_overtaken_finds_its_entries_gone() {
    for write in [
        GroupWrite { purge: start(3), ..GroupWrite::of(GROUP) },
        GroupWrite { truncate_from: Some(Index(5)), ..GroupWrite::of(GROUP) },
        GroupWrite { truncate_from: Some(Index(4)), ..append(4..=6, Term(2)) },
        GroupWrite { remove: true, ..GroupWrite::of(GROUP) },
    ] {
        let (mut store, plan) = filled();
        store.write(&[write]).unwrap();
        assert_eq!(store.read(&plan), Err(ReadError::Gone));
    }
}

#[test]
fn every_lost_altered_or_misplaced_value_is_noticed() {
    let ((store, plan), mut values) = (filled(), Vec::new());
    store.backend.read(LogKey::MIN..=LogKey::MAX, &mut |key, value| values.push((key, value))).unwrap();
    assert_eq!(values.len(), 6, "two groups, three entries and the header");
    for (key, value) in values.clone() {
        let flipped = (0..value.len()).map(|at| {
            let mut bytes = value.to_vec();
            bytes[at] ^= 1;
            Bytes::from(bytes)
        });
        let shortened = (0..value.len()).map(|length| value.slice(..length));
        let misplaced = values.iter().filter(|(other, _)| *other != key).map(|(_, value)| value.clone());
        let puts = flipped.chain(shortened).chain(misplaced).map(|value| LogChange::Put(key, value));
        for change in puts.chain([LogChange::DeleteRange(key..=key)]) {
            let mut store = store.clone();
            store.backend.write(core::slice::from_ref(&change)).unwrap();
            if key.group == GROUP && key.index > Index::ZERO {
                assert!(matches!(store.read(&plan), Err(ReadError::Disk(_))), "{change:?}");
            }
            let error = open(store.backend).unwrap_err().to_string();
            assert!(error.starts_with("the log cannot be opened: verifying"), "{change:?}: {error}");
        }
    }
}

#[test]
fn an_entry_that_outlives_its_deletion_is_noticed() {
    let ((mut store, _), mut puts) = (filled(), Vec::new());
    let key = LogKey::new(GROUP, Index(5));
    store.backend.read(key..=key, &mut |key, value| puts.push(LogChange::Put(key, value))).unwrap();
    store.write(&[GroupWrite { truncate_from: Some(key.index), ..GroupWrite::of(GROUP) }]).unwrap();
    store.backend.write(&puts).unwrap();
    assert!(open(store.backend).unwrap_err().to_string().contains("entry 5 of group 1 is still there"));
}
