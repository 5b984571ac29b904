//! Restores of backups that real state machines wrote, compared with those machines.

use std::collections::BTreeMap;

use bytes::Bytes;
use kotoba_base::{level::FeatureLevel, limits::SESSION_OUTCOMES_MAX};
use kotoba_consensus::raft::{GroupId, Index, Term};
use kotoba_graph::{
    Cid, Effect, GraphError, GraphMachine, GraphOperation, Outcome, RequestId,
    bulk::Item,
    cache::CachingStore,
    digest::full_digest,
    mvcc::reader::MvccReader,
    read::Entity,
    testing::{create_edge, create_node, node_cid, request, rows_of, update_edge, update_node},
    transaction::{Entry, RowKey, Write, advance_bytes, entry_bytes},
};
use kotoba_placement::{NodeId, Registers, partition_of};
use kotoba_rpc::types::config::Tuning;
use kotoba_store::graph_store::{GraphStore, MemoryStore, TablesStore};
use kotoba_txn::{Attempt, Holder};
use tempfile::TempDir;

use super::{repartition::Rewritten, restore::REWRITTEN, *};
use crate::state::{first_state, graph_dir};

const ROUNDS: u64 = 6;

/// Partitions in one store, fed without a cluster.
struct Graph<S> {
    store: S,
    machines: Vec<GraphMachine>,
}

/// A request that was executed: the node that routes it, its entry and its outcome.
type Executed = (Cid, Bytes, Outcome);

impl Graph<MemoryStore> {
    fn new(partitions: u32, level: FeatureLevel) -> Self {
        let store = MemoryStore::new();
        let create = |partition| {
            GraphMachine::create_at_level(&store, PartitionId(partition).group(), first_state::GENESIS, level)
        };
        Self { machines: (0..partitions).map(create).map(Result::unwrap).collect(), store }
    }

    /// Rounds of creations, updates and deletions. Between them the clocks rise, each by its own amount.
    fn with_history(partitions: u32, level: FeatureLevel) -> (Self, Vec<Executed>) {
        let (mut graph, mut executed) = (Self::new(partitions, level), Vec::new());
        let mut execute = |graph: &mut Self, node, operation| {
            let id = executed.len() as u64 + 1;
            executed.push(graph.execute(node, &format!("client {}", id % 3), id, operation));
            executed[executed.len() - 1].2.unwrap().cid
        };
        for round in 0..ROUNDS {
            for number in 0..12 {
                let (name, value) = (format!("{number}"), round.cast_signed());
                let node = execute(&mut graph, node_cid(&name), create_node(&name));
                let edge = execute(&mut graph, node, create_edge(node, "to", node_cid("0"), 1));
                execute(&mut graph, node, update_edge(edge, "round", value, 1));
                execute(&mut graph, node, update_node(node, "round", value));
                if (number + round) % 5 == 4 {
                    execute(&mut graph, node, GraphOperation::DeleteNode { cid: node });
                }
            }
            for partition in (0..partitions).filter(|_| level >= FeatureLevel::TRANSACTIONS) {
                graph.apply(partition, &advance_bytes(Timestamp(10 * (round + 1) + u64::from(partition))));
            }
        }
        (graph, executed)
    }

    /// Locks a new node, and commits it if a timestamp is given.
    fn transact(&mut self, name: &str, at: Option<Timestamp>) -> Cid {
        let (node, GraphOperation::CreateNode { block }) = (node_cid(name), create_node(name)) else {
            unreachable!("it creates a node")
        };
        let partition = self.partition_of(node);
        let attempt = Attempt { age: Timestamp(1), coordinator: 1, number: 1 };
        let writes = vec![Write { place: RowKey::node(node), block: block.into(), then: None }];
        let lock = Entry::Lock { holder: Holder { attempt, primary: GroupId(99) }, writes };
        let finish = at.map(|at| Entry::Finish { attempt, decision: Some(at) });
        for (id, entry) in (1..).zip([lock].into_iter().chain(finish)) {
            self.apply(partition.0, &entry_bytes(name, RequestId(id), RequestId(0), &entry));
        }
        node
    }

    fn save(&self, number: Option<u64>) -> TempDir {
        let dir = tempfile::tempdir().unwrap();
        let save = |partition: PartitionId| {
            std::fs::write(dir.path().join(file_name(partition)), self.export(partition)).unwrap();
            inspect(dir.path(), partition).unwrap()
        };
        let saved = (0..self.machines.len() as u32).map(PartitionId).map(save).collect();
        Manifest::new("saved".into(), 1, saved)
            .with(number, &Registers::default())
            .write(dir.path())
            .unwrap();
        dir
    }
}

impl<S: GraphStore> Graph<S> {
    fn partition_of(&self, node: Cid) -> PartitionId {
        partition_of(&node.to_bytes(), self.machines.len() as u32)
    }

    fn apply(&mut self, partition: u32, entry: &[u8]) -> Effect {
        let machine = &mut self.machines[partition as usize];
        let entries = [(machine.applied().index.next(), Term(2), entry)];
        machine.apply_batch(&self.store, &entries).unwrap().remove(0).1
    }

    fn outcome(&mut self, node: Cid, entry: &[u8]) -> Outcome {
        match self.apply(self.partition_of(node).0, entry) {
            Effect::Operation(outcome) => outcome,
            other => panic!("an outcome expected, not {other:?}"),
        }
    }

    fn execute(&mut self, node: Cid, client: &str, id: u64, operation: GraphOperation) -> Executed {
        let entry = request(client, id, operation).encode();
        (node, entry.clone(), self.outcome(node, &entry))
    }

    /// An entity of this node's partition, as a reader at a timestamp sees it.
    fn read(&self, node: Cid, entity: Cid, at: u64) -> Option<Entity> {
        MvccReader::new(&self.store, self.partition_of(node).group(), Timestamp(at))
            .unwrap()
            .entity(entity)
            .unwrap()
    }

    fn export(&self, partition: PartitionId) -> Vec<u8> {
        snapshot::export(self.store.view(), partition.group()).unwrap().flat_map(Result::unwrap).collect()
    }
}

fn keeping_sessions(partitions: u32) -> Option<Repartitioning> {
    Some(Repartitioning { partitions, keeps_sessions: true })
}

fn try_restore(
    backup: &Path,
    repartitioning: Option<Repartitioning>,
) -> Result<(Graph<CachingStore<TablesStore>>, TempDir), ClusterError> {
    let (dir, manifest) = (tempfile::tempdir().unwrap(), Manifest::read(backup)?);
    let (data_dir, tuning, steps) = (&dir.path().join("data"), &Tuning::default(), std::cell::Cell::new(0));
    let node = FirstNode {
        max_feature_level: FeatureLevel::CURRENT,
        id: &NodeId("a".into()),
        address: "127.0.0.1:1",
        data_dir,
        replication_factor: None,
        tuning,
    };
    Backup::check(backup, &manifest, &|| steps.set(steps.get() + 1))?
        .restore(node, repartitioning)
        .inspect_err(|_| assert!(!data_dir.exists(), "a failed restore leaves nothing"))?;
    assert_eq!(steps.get(), Backup::steps(&manifest, repartitioning));
    assert!(!data_dir.join(REWRITTEN).exists());
    let store = CachingStore::new(graph_dir::open(data_dir, &tuning.store)?);
    let partitions = repartitioning.map_or(manifest.partitions.len() as u32, |new| new.partitions);
    let open = |partition| {
        let machine = GraphMachine::open(&store, PartitionId(partition).group()).unwrap();
        assert_eq!(full_digest(&store, machine.group()).unwrap().0, machine.digest());
        machine
    };
    Ok((Graph { machines: (0..partitions).map(open).collect(), store }, dir))
}

#[test]
fn every_reader_sees_the_same_in_another_number_of_partitions() {
    for (from, to, cut) in [(4, 1, None), (1, 4, None), (6, 4, Some(33)), (4, 7, Some(41))] {
        let (mut old, executed) = Graph::with_history(from, FeatureLevel::NEW_NODES);
        let mut entities: BTreeMap<Cid, Cid> = executed.iter().map(|it| (it.2.unwrap().cid, it.0)).collect();
        // Two get timestamps of their own. The last one raises the clock at its own log index.
        for (name, at) in [("early", 15), ("late", 45), ("latest", 75)] {
            let node = old.transact(name, Some(Timestamp(at)));
            assert!(old.read(node, node, at).is_none() && old.read(node, node, at + 1).is_some());
            entities.insert(node, node);
        }
        let backup = old.save(cut);
        let (mut new, _dir) = try_restore(backup.path(), keeping_sessions(to)).unwrap();
        for (at, (&entity, &node)) in (0..80).flat_map(|at| entities.iter().map(move |entity| (at, entity))) {
            let expected = old.read(node, entity, at.min(cut.unwrap_or(at)));
            assert_eq!(new.read(node, entity, at), expected, "{from} to {to}, at {at}");
        }
        for (old, new) in old.machines.iter().flat_map(|old| new.machines.iter().map(move |new| (old, new))) {
            assert!(new.applied().index > old.applied().index && new.clock() > old.clock());
        }
        let (again, _dir) = try_restore(backup.path(), keeping_sessions(to)).unwrap();
        let digests = |graph: &Graph<_>| Vec::from_iter(graph.machines.iter().map(GraphMachine::digest));
        assert_eq!(digests(&again), digests(&new), "restores are deterministic");

        let node = new.execute(node_cid("new"), "new", 1, create_node("new")).0;
        assert!(new.read(node, node, 76).is_none(), "new writes follow all history");
    }
}

#[test]
fn a_backup_taken_during_the_first_upgrade_is_restored_and_repartitioned() {
    let (mut old, executed) = Graph::with_history(3, FeatureLevel::FIRST);
    old.apply(1, &kotoba_graph::level_entry(FeatureLevel::CONTENTS));
    for repartitioning in [None, keeping_sessions(2)] {
        let (mut new, _dir) = try_restore(old.save(None).path(), repartitioning).unwrap();
        for (node, entry, outcome) in executed.clone() {
            assert_eq!(new.outcome(node, &entry), outcome);
            assert_eq!(new.read(node, outcome.unwrap().cid, 1), old.read(node, outcome.unwrap().cid, 1));
        }
    }
}

#[test]
fn a_repeated_request_gets_its_outcome_in_any_number_of_partitions() {
    for (from, to) in [(4, 1), (1, 4), (6, 4), (2, 8), (4, 7)] {
        let (old, executed) = Graph::with_history(from, FeatureLevel::NEW_NODES);
        let (mut new, _dir) = try_restore(old.save(None).path(), keeping_sessions(to)).unwrap();
        for (node, entry, outcome) in executed {
            assert_eq!(new.outcome(node, &entry), outcome, "{from} to {to}");
        }
    }
}

#[test]
fn ids_that_are_ambiguous_or_beyond_the_window_expire() {
    let mut old = Graph::new(2, FeatureLevel::NEW_NODES);
    let names = [0, 1].map(|partition| {
        (0..)
            .map(|number| format!("{number}"))
            .find(|name| old.partition_of(node_cid(name)).0 == partition)
            .unwrap()
    });
    let mut create = |client, id, side: u64| {
        let name = &names[side as usize];
        old.execute(node_cid(name), client, id, create_node(name))
    };
    let mut expired = vec![create("reuses", 1, 0), create("reuses", 2, 0), create("reuses", 2, 1)];
    let mut kept = vec![create("reuses", 3, 1)];
    // Together the partitions remember more of this client than one can.
    let window = SESSION_OUTCOMES_MAX as u64;
    expired.extend((1..=2).map(|id| create("many", id, id % 2)));
    kept.extend((3..=window + 2).map(|id| create("many", id, id % 2)));
    // One partition has forgotten an id that the other one never saw.
    expired.push(create("acknowledges", 5, 1));
    create("acknowledges", 1, 0).2.unwrap();
    let later =
        kotoba_graph::Command::execute("acknowledges", RequestId(6), RequestId(6), create_node(&names[1]));
    old.outcome(node_cid(&names[1]), &later.unwrap().encode()).unwrap();

    let backup = old.save(None);
    let (mut new, _dir) = try_restore(backup.path(), keeping_sessions(1)).unwrap();
    for (node, entry, _) in &expired {
        assert_eq!(new.outcome(*node, entry), Err(GraphError::SessionExpired));
    }
    for (node, entry, outcome) in &kept {
        assert_eq!(new.outcome(*node, entry), *outcome);
    }
    let forgetting = Repartitioning { partitions: 1, keeps_sessions: false };
    let (mut new, _dir) = try_restore(backup.path(), Some(forgetting)).unwrap();
    assert!(new.outcome(expired[0].0, &expired[0].1).is_ok());
}

#[test]
fn intents_are_cut_or_refused() {
    let (mut old, _) = Graph::with_history(2, FeatureLevel::NEW_NODES);
    let node = old.transact("undecided", None);
    let refusal = try_restore(old.save(None).path(), keeping_sessions(1)).err().expect("it is refused");
    assert!(refusal.what().contains("unresolved transactions"), "{refusal}");
    let (mut new, _dir) = try_restore(old.save(Some(70)).path(), keeping_sessions(1)).unwrap();
    assert!(new.execute(node, "later", 1, create_node("undecided")).2.is_ok());
}

#[test]
fn ingested_tables_have_the_rows_of_an_import() {
    let (mut old, _) = Graph::with_history(3, FeatureLevel::NEW_NODES);
    old.transact("decided", Some(Timestamp(15)));
    for cut in [None, Some(32)] {
        let (dir, imported) = (old.save(cut), MemoryStore::new());
        let manifest = Manifest::read(dir.path()).unwrap();
        let backup = Backup::check(dir.path(), &manifest, &|| ()).unwrap();
        for (partition, saved) in backup.partitions().zip(&backup.positions) {
            backup.import(&imported, partition).unwrap();
            activation::activate(&imported, partition, *saved, FeatureLevel::CURRENT, &Default::default())
                .unwrap();
        }
        let mut ingested = rows_of(&try_restore(dir.path(), None).unwrap().0.store);
        ingested.retain(|key, _| !key.starts_with(&kotoba_graph::group_prefix(GroupId::META)));
        assert!(ingested == rows_of(&imported), "at {cut:?}");
    }
}

/// A backup of one partition with a node of this block, whatever it is.
fn backup_of_block(identity: Cid, block: &[u8], index: Index) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let shape = Shape { partitions: 1, position: first_state::GENESIS, level: FeatureLevel::NEW_NODES };
    let mut writer = BackupWriter::new(dir.path(), shape);
    writer.add(&Item::node(shape.group_of(identity), identity, block, index, None)).unwrap();
    Manifest::new("made".into(), 1, writer.finish(&|| ()).unwrap().partitions).write(dir.path()).unwrap();
    dir
}

#[test]
fn a_written_snapshot_has_the_bytes_of_an_export_and_bad_blocks_are_refused() {
    // It fills a frame.
    let name = "x".repeat(70_000);
    let (node, GraphOperation::CreateNode { block }) = (node_cid(&name), create_node(&name)) else {
        unreachable!("it creates a node")
    };
    let backup = backup_of_block(node, &block, Index(1));
    let written = std::fs::read(backup.path().join(file_name(PartitionId(0)))).unwrap();
    let (manifest, store) = (Manifest::read(backup.path()).unwrap(), MemoryStore::new());
    Backup::check(backup.path(), &manifest, &|| ()).unwrap().import(&store, PartitionId(0)).unwrap();
    assert!(Graph { store, machines: Vec::new() }.export(PartitionId(0)) == written);
    try_restore(backup.path(), None).unwrap();

    for backup in [backup_of_block(Cid::of(b"?"), b"?", Index(1)), backup_of_block(node, &block, Index(2))] {
        let refusal = try_restore(backup.path(), None).err().expect("it is refused");
        assert_eq!(refusal.code(), ErrorCode::Backup, "{refusal}");
        assert!(try_restore(backup.path(), keeping_sessions(2)).is_err());
    }
}

#[test]
fn verification_notices_another_history() {
    let (old, _) = Graph::with_history(2, FeatureLevel::NEW_NODES);
    let (dir, scratch) = (old.save(None), tempfile::tempdir().unwrap());
    let (manifest, wanted) = (Manifest::read(dir.path()).unwrap(), keeping_sessions(3));
    let backup = Backup::check(dir.path(), &manifest, &|| ()).unwrap();
    let rewritten = Rewritten::write(&backup, wanted.unwrap(), scratch.path()).unwrap();
    let (mut new, _dir) = try_restore(dir.path(), wanted).unwrap();
    assert!(rewritten.verify(&new.store, &|| ()).is_ok());
    new.execute(node_cid("more"), "more", 1, create_node("more")).2.unwrap();
    assert!(rewritten.verify(&new.store, &|| ()).is_err());
}
