//! Fixtures for the tests of this crate and of the node.

#![allow(
    clippy::disallowed_types,
    reason = "the public API gives properties as a HashMap; they are sorted at once"
)]
#![allow(missing_debug_implementations, clippy::new_without_default, reason = "test code")]

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, Index, Position, Term};
use kotoba_store::graph_store::{
    Batch, GraphStore, KeyRange, MemoryStore, Order, ReadView, StoreError, Visitor,
};

use crate::{
    Cid, Command, Effect, Generation, GraphMachine, GraphOperation, Operation, OperationDetails, Outcome,
    Receipt, RequestId, RoutingKey, Value, routing_key, state::digest,
};

pub const GROUP: GroupId = GroupId(7);
pub const START: Position = Position::new(Index(1), Term(1));

pub fn properties<const N: usize>(entries: [(&str, Value); N]) -> HashMap<String, Value> {
    entries.into_iter().map(|(name, value)| (name.to_string(), value)).collect()
}

pub fn create_node(name: &str) -> GraphOperation {
    let operation = Operation::CreateNode { properties: properties([("name", Value::from(name))]) };
    GraphOperation::new(operation, OperationDetails::default()).expect("a valid operation")
}

pub fn node_cid(name: &str) -> Cid {
    match routing_key(&create_node(name)) {
        RoutingKey::Identity(cid) | RoutingKey::Edge(cid) => cid,
    }
}

pub fn update_node(cid: Cid, name: &str, value: i64) -> GraphOperation {
    let operation = Operation::UpdateNode { cid, properties: properties([(name, Value::Int(value))]) };
    GraphOperation::new(operation, OperationDetails::default()).expect("a valid operation")
}

pub fn create_edge(source_cid: Cid, label: &str, target_cid: Cid, generation: u64) -> GraphOperation {
    let operation = Operation::CreateEdge {
        source_cid,
        target_cid,
        label: label.to_string(),
        properties: HashMap::new(),
    };
    let details = OperationDetails { target_generation: Some(Generation(generation)), ..Default::default() };
    GraphOperation::new(operation, details).expect("a valid operation")
}

pub fn update_edge(cid: Cid, name: &str, value: i64, generation: u64) -> GraphOperation {
    let operation = Operation::UpdateEdge { cid, properties: properties([(name, Value::Int(value))]) };
    let details = OperationDetails { target_generation: Some(Generation(generation)), ..Default::default() };
    GraphOperation::new(operation, details).expect("a valid operation")
}

pub fn delete_edge(cid: Cid, generation: u64) -> GraphOperation {
    GraphOperation::DeleteEdge { cid, target_generation: Generation(generation) }
}

/// A machine with its store, fed one entry after the other.
pub struct Bench {
    pub store: MemoryStore,
    pub machine: GraphMachine,
    pub request: u64,
}

impl Bench {
    pub fn new() -> Self {
        Self::at_level(FeatureLevel::FIRST)
    }

    pub fn at_level(level: FeatureLevel) -> Self {
        let store = MemoryStore::new();
        let machine =
            GraphMachine::create_at_level(&store, GROUP, START, level).expect("memory does not fail");
        Self { store, machine, request: 0 }
    }

    pub fn apply(&mut self, entries: &[(Index, Term, &[u8])]) -> Vec<(Index, Effect)> {
        self.machine.apply_batch(&self.store, entries).expect("memory does not fail")
    }

    pub fn command_at(&mut self, index: Index, command: &Command) -> Outcome {
        let effects = self.apply(&[(index, Term(1), &command.encode())]);
        match effects.as_slice() {
            [(at, Effect::Operation(outcome))] if *at == index => *outcome,
            other => panic!("one outcome expected, not {other:?}"),
        }
    }

    pub fn command(&mut self, command: &Command) -> Outcome {
        self.command_at(self.machine.applied().index.next(), command)
    }

    pub fn run(&mut self, operation: GraphOperation) -> Outcome {
        self.request += 1;
        self.command(&request("test", self.request, operation))
    }

    pub fn ok(&mut self, operation: GraphOperation) -> Receipt {
        self.run(operation).expect("the operation is allowed")
    }

    /// Asserts that the incremental digest equals the recomputed one.
    pub fn check_digest(&self) {
        let (digest, _) = digest::full_digest(&self.store, GROUP).expect("memory does not fail");
        assert_eq!(self.machine.digest(), digest);
    }
}

pub fn request(client: &str, id: u64, operation: GraphOperation) -> Command {
    Command::execute(client, RequestId(id), RequestId(0), operation).expect("a short client id")
}

pub fn rows_of(store: &impl GraphStore) -> BTreeMap<Vec<u8>, Bytes> {
    let mut rows = BTreeMap::new();
    store
        .scan(&KeyRange::prefix(&[]), Order::Ascending, &mut |key, value| {
            rows.insert(key.to_vec(), Bytes::copy_from_slice(value));
            std::ops::ControlFlow::Continue(())
        })
        .expect("memory does not fail");
    rows
}

/// A store that fails after a number of commits, like a process that dies there.
#[derive(Clone)]
pub struct Failing {
    store: MemoryStore,
    commits_left: std::sync::Arc<std::sync::atomic::AtomicU32>,
}

impl Failing {
    pub fn after(store: &MemoryStore, commits: u32) -> Self {
        let commits_left = std::sync::Arc::new(std::sync::atomic::AtomicU32::new(commits));
        Self { store: store.clone(), commits_left }
    }
}

impl ReadView for Failing {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.store.get(key)
    }

    fn scan(&self, range: &KeyRange, order: Order, visit: Visitor<'_>) -> Result<(), StoreError> {
        self.store.scan(range, order, visit)
    }
}

impl GraphStore for Failing {
    type View = <MemoryStore as GraphStore>::View;

    fn view(&self) -> Self::View {
        self.store.view()
    }

    fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        use std::sync::atomic::Ordering::SeqCst;
        let left = self.commits_left.load(SeqCst);
        if left == 0 {
            return Err(StoreError::Io { action: "write", cause: "the test says so".to_string() });
        }
        self.commits_left.store(left - 1, SeqCst);
        self.store.commit(batch)
    }

    fn persist(&self) -> Result<(), StoreError> {
        Ok(())
    }
}
