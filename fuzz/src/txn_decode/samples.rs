//! The entities of the sample partition, and a valid message of every kind.

use std::sync::{Arc, LazyLock};

use kotoba_db_cluster::{
    fuzzing::encode_values,
    graph::{
        self, Cid, EdgeBlock, Generation, Marks, NodeBlock, Properties,
        guard::CommitHeader,
        mvcc::{Ends, Filter, ReadOp, ReadRequest, brief},
        read_set::ReadSet,
        transaction::{Entry, RowKey, Write, encode_answer},
        validation::ConflictQuery,
    },
    query::{Context, Map, Node, NodeId, Point, Value, temporal},
    raft::Index,
    txn::{Attempt, Holder, Outcome, PropertySet, ReadKeys, Timestamp},
};

use super::{
    Kind,
    partition::{GROUP, Partition, latest},
};

/// The writes that create three nodes, then four edges.
pub(super) static ENTITIES: LazyLock<Vec<Write>> = LazyLock::new(|| {
    let nodes = [0, 1, 2].map(|number: u64| {
        let node = NodeBlock { key: Some(number.to_string()), properties: properties(number % 2) };
        let block = node.encode_with(&label()).expect("the block is valid");
        Write { place: RowKey::node(Cid::of(&block)), block: block.into(), then: None }
    });
    let edges = [(0, "R", 1), (0, "S", 1), (1, "R", 1), (2, "R", 0)].map(|(source, label, target)| {
        let [source, target] = [source, target].map(|node: usize| Cid::of(&nodes[node].block));
        let [source_generation, target_generation] = [Generation::FIRST; 2];
        let properties = properties(0);
        let edge = EdgeBlock {
            label: label.into(),
            source,
            target,
            source_generation,
            target_generation,
            properties,
        };
        let block = edge.encode().expect("the block is valid");
        Write { place: RowKey::edge(source, label, Cid::of(&block)), block: block.into(), then: None }
    });
    nodes.into_iter().chain(edges).collect()
});

pub(super) fn properties(x: u64) -> Properties {
    [("x".into(), graph::Value::Int(x.cast_signed()))].into()
}

pub(super) fn label() -> Marks {
    Marks { labels: ["A".into()].into(), ..Marks::default() }
}

pub(super) fn attempt(number: u64) -> Attempt {
    Attempt { age: Timestamp(number), coordinator: 1, number }
}

/// The log of the sample partition: the last edge is only locked.
pub(super) fn history() -> [Entry; 3] {
    [
        Entry::Transact { from: Timestamp(2), reads: Vec::new(), writes: ENTITIES[..3].to_vec() },
        Entry::Transact { from: Timestamp(4), reads: Vec::new(), writes: ENTITIES[3..6].to_vec() },
        Entry::Lock {
            holder: Holder { attempt: attempt(0), primary: GROUP },
            writes: ENTITIES[6..].to_vec(),
        },
    ]
}

pub(super) fn read_ops() -> Vec<ReadOp> {
    let ids = |writes: &[Write]| writes.iter().map(|write| *Cid::of(&write.block).digest()).collect();
    let by_label = Filter { labels: vec!["A".into()], equal: Vec::new() };
    let equal = vec![("x".into(), brief(&graph::Value::Int(0), None).expect("integers are indexed")); 2];
    vec![
        ReadOp::Nodes(ids(&ENTITIES[..2])),
        ReadOp::Edges(ids(&ENTITIES[5..])),
        ReadOp::NodesLike(vec![Filter { equal, ..by_label.clone() }, by_label, Filter::default()]),
        ReadOp::EdgesLike(vec!["R".into()]),
        ReadOp::Out(Ends { nodes: ids(&ENTITIES[..2]), labels: vec!["S".into(), "R".into()] }),
        ReadOp::In(Ends { nodes: ids(&ENTITIES[..2]), labels: Vec::new() }),
        ReadOp::Record(attempt(0)),
        ReadOp::Names { of_edges: false },
        ReadOp::Names { of_edges: true },
    ]
}

/// The read set of a transaction that has made one read.
pub(super) fn read_keys(read_op: &ReadOp) -> ReadKeys {
    let mut reads = ReadSet::default();
    reads.add([GROUP], read_op);
    reads.within(GROUP, &PropertySet::All).expect("one read of one partition is small")
}

/// The validation of a read by a transaction that started at `since`.
pub(super) fn validation(read_op: &ReadOp, since: Timestamp) -> ReadOp {
    ReadOp::Conflicts(ConflictQuery { since, reads: read_keys(read_op), is_probe: false })
}

/// Inputs that decode.
pub(crate) fn encodings() -> Vec<Vec<u8>> {
    let (partition, mut inputs) = (Partition::sample(), Vec::new());
    let mut add = |kind: Kind, bytes: &[u8]| inputs.push([&[kind as u8], bytes].concat());
    let encode = |value| encode_values(&[value]).expect("the value can be sent");
    let scalars = [
        Value::Null,
        Value::Boolean(true),
        Value::Float(0.5),
        Value::String("é".into()),
        Value::Bytes([1].into()),
    ];
    let map =
        Map::from([("v".into(), Value::List(Arc::new(scalars.into()))), ("x".into(), Value::Integer(1))]);
    let node = Node { id: NodeId([1; 32]), labels: ["A".into()].into(), properties: map.clone() };
    add(Kind::Values, &encode(Value::Point(Point { srid: 4979, x: 1.0, y: 2.0, z: Some(3.0) })));
    for (kind, text) in
        [("datetime", "2020-03-29T02:30[Europe/Berlin]"), ("time", "10:00+01"), ("duration", "P1M2DT3.5S")]
    {
        let value = temporal::call(kind, &[Value::String(text.into())], &Context::default().now);
        add(Kind::Values, &encode(value.and_then(Result::ok).expect("the text is valid")));
    }
    for read_op in read_ops() {
        let request =
            ReadRequest { timestamp: Timestamp(9), admitted: Index(9), limit: 1, ..latest(read_op) };
        add(Kind::ReadRequests, &postcard::to_vec(&request).expect("plain data always encodes"));
    }
    for read_op in read_ops().into_iter().take(2) {
        let response = (1_u64, partition.read(&latest(read_op)));
        add(Kind::ReadResponse, &postcard::to_vec(&response).expect("plain data always encodes"));
    }
    // The types of errands are private, so these are their fields in postcard's format.
    let text = "WITH n WHERE n.x >= $x RETURN n.x AS x, count($v) ORDER BY x LIMIT 2";
    let fragment = [&[1, 9, 1, 1, b'A', 0, 1, 2, 0, 4, text.len() as u8], text.as_bytes()].concat();
    add(Kind::Remote, &[fragment, encode(Value::Map(Arc::new(map)))].concat());
    add(Kind::FragmentRows, &[vec![1], encode(Value::Node(Arc::new(node))), vec![1, 4, 0]].concat());
    add(Kind::Call, &[2, 9, 4, 1, 3, 9, 2, 0, 1]);
    let commit =
        partition.encode(&Entry::Commit { attempt: attempt(0), at: Timestamp(6), others: Vec::new() });
    add(Kind::Entry, &CommitHeader { version: 1, operations: Vec::new() }.before(commit.into()));
    add(Kind::Entry, &partition.encode(&Entry::Write { write: ENTITIES[6].clone(), after: Timestamp(5) }));
    add(Kind::EntryResponse, &encode_answer(&Ok(Outcome::Committed(Timestamp(6)))));
    add(Kind::Log, &Vec::from_iter(0..80));
    add(Kind::Remote, &[3, 1, 7]);
    add(Kind::Listings, &[1, 7, 1, b'u', 0, 0, 0, 1, 1, 7, 0, 0, 9, 1, 2, 3, 1, 1, 1, b'q', 2, 3, 64]);
    add(Kind::Terminations, &[1, 7, 1, b'u', 1]);
    let request = latest(validation(&read_ops()[2], Timestamp(1)));
    add(Kind::ReadRequests, &postcard::to_vec(&request).expect("plain data always encodes"));
    inputs
}
