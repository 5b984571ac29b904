//! Snapshots of a group's state: as raw bytes, and as rows with valid checksums.

use std::{io::Cursor, ops::ControlFlow, sync::LazyLock};

use kotoba_db_cluster::{
    FeatureLevel,
    fuzzing::snapshot_item_sum,
    graph::{
        Cid, Command, Execute, Generation, GraphMachine, GraphOperation, Operation, OperationDetails,
        RequestId, Value, applied,
        digest::full_digest,
        group_prefix,
        migrate::fixture::old_rows,
        read::{Page, by_property, edges_by_label, entity, history, in_edges, live_of_kind, out_edges},
        snapshot::{export, import},
    },
    raft::{GroupId, Index, Position, Term},
    storage::graph_store::{GraphStore, KeyRange, MemoryStore, Order, ReadView},
};

use crate::{Situations, choices::Choices};

const GROUP: GroupId = GroupId(3);
/// Positions that leave room to go on.
const INDEX_MAX: u64 = 1 << 40;

type Row = (Vec<u8>, Vec<u8>);

/// Bytes as they are: mostly a test of the frames, as checksums are hard to guess.
pub(super) fn stream(bytes: &[u8], situations: &mut Situations) -> Option<()> {
    let store = MemoryStore::new();
    let before = rows_of(&store);
    match import(&store, GROUP, &mut Cursor::new(bytes)) {
        Ok(header) => {
            assert_eq!(full_digest(&store, GROUP).expect("in memory").0, header.digest);
            situations.reach("a snapshot imported");
            Some(())
        }
        Err(_) => {
            assert_eq!(rows_of(&store), before, "a damaged stream changes nothing");
            None
        }
    }
}

/// A real state's stream.
pub(crate) fn sample_stream() -> Vec<u8> {
    stream_of(1, &SAMPLES[0].1, Position::new(Index(40), Term(1)))
}

/// The rows of the sample in each stream version. Version 1 is the layout of release 0.1.
static SAMPLES: LazyLock<[(u8, Vec<Row>); 2]> = LazyLock::new(|| {
    let old = old_rows(&sample(FeatureLevel::FIRST), GROUP).expect("in memory");
    let without_group = old.into_iter().map(|(key, row)| (key[4..].to_vec(), row));
    [(1, without_group.collect()), (2, rows_in(&exported(&sample(FeatureLevel::CURRENT))))]
});

/// Mutates a real state's rows under valid checksums. If the import accepts them, reads and commands may fail but must not panic.
pub(super) fn rows(mut choices: Choices<'_>, situations: &mut Situations) -> Option<()> {
    let (version, mut rows) = SAMPLES[choices.place(2)].clone();
    let changes = choices.below(5);
    for _ in 0..changes {
        change(&mut choices, &mut rows);
    }
    if !choices.once_in(6) {
        rows.sort();
    }
    let index = if choices.once_in(12) { choices.number() } else { 40 };
    let stream = stream_of(version, &rows, Position::new(Index(index), Term(2)));
    let store = MemoryStore::new();
    let Ok(header) = import(&store, GROUP, &mut Cursor::new(&stream)) else {
        assert_eq!(rows_of(&store), [], "a refused stream changes nothing");
        return None;
    };
    let (digest, count) = full_digest(&store, GROUP).expect("in memory");
    assert_eq!(digest, header.digest, "what was imported is what was sent");
    if version == 2 {
        assert_eq!(count, rows.len() as u64, "every row is imported");
        check_round_trip(&store, &rows, header.position);
    }
    assert_eq!(applied(&store, GROUP).expect("in memory").map(|applied| applied.digest), Some(digest));
    situations.reach(if changes == 0 {
        "a snapshot imported"
    } else {
        "a snapshot of damaged rows imported"
    });
    read_all(&store, &rows);
    if index < INDEX_MAX {
        apply_all(&mut choices, &store, Index(index), changes == 0);
    }
    Some(())
}

fn check_round_trip(store: &MemoryStore, rows: &[Row], position: Position) {
    let export = exported(store);
    let stored = rows_in(&export);
    assert_eq!(stored.len(), rows.len(), "every imported row is exported");
    // A varint with padding is stored without it.
    let normalised = rows.iter().zip(stored).map(|((key, sent), (_, stored))| {
        let sum = |value: &[u8]| snapshot_item_sum(2, key, value);
        let was_padded = stored.len() < sent.len() && sum(&stored) == sum(sent);
        (key.clone(), if was_padded { stored } else { sent.clone() })
    });
    let expected = stream_of(2, &Vec::from_iter(normalised), position);
    assert_eq!(export.concat(), expected, "an imported stream is exported unchanged");
}

/// A state with every kind of row: nodes, edges, versions, generations, sessions.
fn sample(level: FeatureLevel) -> MemoryStore {
    let store = MemoryStore::new();
    let start = Position::new(Index(1), Term(1));
    let mut machine = GraphMachine::create_at_level(&store, GROUP, start, level).expect("in memory");
    let payloads = commands().into_iter().map(|command| command.encode()).collect::<Vec<_>>();
    let entries: Vec<_> =
        (2..).map(Index).zip(&payloads).map(|(at, bytes)| (at, Term(1), &bytes[..])).collect();
    machine.apply_batch(&store, &entries).expect("in memory");
    store
}

fn exported(store: &MemoryStore) -> Vec<Vec<u8>> {
    export(store.view(), GROUP).expect("in memory").map(|part| part.expect("in memory").to_vec()).collect()
}

/// The rows in the frames between a stream's header and its trailer.
fn rows_in(stream: &[Vec<u8>]) -> Vec<Row> {
    let mut rows = Vec::new();
    for frame in &stream[1..stream.len() - 1] {
        let mut rest = &frame[8..];
        while let Some((lengths, row)) = rest.split_first_chunk::<8>() {
            let length =
                |at| u32::from_le_bytes(lengths[at..at + 4].try_into().expect("four bytes")) as usize;
            let (key, row) = row.split_at(length(0));
            let (value, behind) = row.split_at(length(4));
            rows.push((key.to_vec(), value.to_vec()));
            rest = behind;
        }
    }
    rows
}

fn node(key: &str) -> GraphOperation {
    let details = OperationDetails { key: Some(key.to_owned()), ..OperationDetails::default() };
    let create = Operation::CreateNode { properties: std::iter::empty().collect() };
    GraphOperation::new(create, details).expect("valid")
}

fn cid_of(operation: &GraphOperation) -> Cid {
    match operation {
        GraphOperation::CreateNode { block } => Cid::of(block),
        _ => unreachable!("asked of nodes only"),
    }
}

fn edge(source: Cid, target: Cid) -> GraphOperation {
    let properties = [("w".to_owned(), Value::Int(1))].into_iter().collect();
    let create =
        Operation::CreateEdge { source_cid: source, target_cid: target, label: "l".to_owned(), properties };
    let details =
        OperationDetails { target_generation: Some(Generation::FIRST), ..OperationDetails::default() };
    GraphOperation::new(create, details).expect("valid")
}

/// A log that makes the sample.
pub(crate) fn commands() -> Vec<Command> {
    let (a, b) = (node("a"), node("b"));
    let (at_a, at_b) = (cid_of(&a), cid_of(&b));
    let set = [("x".to_owned(), Value::Int(1))].into_iter().collect();
    let update = Operation::UpdateNode { cid: at_a, properties: set };
    let update = GraphOperation::new(update, OperationDetails::default()).expect("valid");
    let delete = GraphOperation::DeleteNode { cid: at_b };
    let operations = [a, b.clone(), edge(at_a, at_b), update, delete, b, edge(at_a, at_a)];
    let numbered = (1..).map(RequestId).zip(operations);
    numbered
        .map(|(id, operation)| {
            let client = if id.0 % 3 == 0 { "two" } else { "one" };
            Command::execute(client, id, RequestId(0), operation).expect("a short name")
        })
        .collect()
}

fn change(choices: &mut Choices<'_>, rows: &mut Vec<Row>) {
    if rows.is_empty() {
        return;
    }
    let at = choices.place(rows.len());
    match choices.below(8) {
        0 => drop(rows.remove(at)),
        1 => {
            // A copy under the same key, in another table (first byte), or at another log index (last byte).
            let (mut key, value) = rows[at].clone();
            match (choices.below(3), key.as_mut_slice()) {
                (1, [byte, ..]) | (2, [.., byte]) => *byte = choices.below(0x40) as u8,
                _ => {}
            }
            rows.push((key, value));
        }
        2 => {
            // One row gets another row's value.
            let other = choices.place(rows.len());
            let value = rows[other].1.clone();
            rows[at].1 = value;
        }
        3 => {
            let length = choices.place(rows[at].1.len() + 1);
            rows[at].1.truncate(length);
        }
        4 => {
            let key = choices.bytes(60).to_vec();
            rows.push((key, choices.bytes(60).to_vec()));
        }
        5 => flip(choices, &mut rows[at].0),
        6 => {
            // Set some number to its maximum.
            let value = &mut rows[at].1;
            if value.len() >= 8 {
                let from = choices.place(value.len() - 7);
                value[from..from + 8].fill(0xff);
            }
        }
        _ => flip(choices, &mut rows[at].1),
    }
}

fn flip(choices: &mut Choices<'_>, bytes: &mut [u8]) {
    if !bytes.is_empty() {
        let at = choices.place(bytes.len());
        bytes[at] ^= 1 << choices.below(8);
    }
}

/// The stream of these rows as `docs/internals/graph-format.md` draws it.
fn stream_of(version: u8, rows: &[Row], position: Position) -> Vec<u8> {
    let mut body = Vec::new();
    let mut digest = 0_u128;
    for (key, value) in rows {
        body.extend_from_slice(&(key.len() as u32).to_le_bytes());
        body.extend_from_slice(&(value.len() as u32).to_le_bytes());
        body.extend_from_slice(key);
        body.extend_from_slice(value);
        digest = digest.wrapping_add(snapshot_item_sum(version, key, value));
    }
    let mut header = [b"KDBSNAP", &[version][..]].concat();
    header.extend_from_slice(&GROUP.0.to_le_bytes());
    header.extend_from_slice(&position.index.0.to_le_bytes());
    header.extend_from_slice(&position.term.0.to_le_bytes());
    header.extend_from_slice(&digest.to_le_bytes());
    let mut trailer = (rows.len() as u64).to_le_bytes().to_vec();
    trailer.extend_from_slice(&digest.to_le_bytes());
    let checksum = |bytes: &[u8]| crc32fast::hash(bytes).to_le_bytes();
    let mut stream = header.clone();
    stream.extend_from_slice(&checksum(&header));
    if !body.is_empty() {
        stream.extend_from_slice(&(body.len() as u32).to_le_bytes());
        stream.extend_from_slice(&checksum(&body));
        stream.extend_from_slice(&body);
    }
    stream.extend_from_slice(&0_u32.to_le_bytes());
    stream.extend_from_slice(&checksum(&trailer));
    stream.extend_from_slice(&trailer);
    stream
}

/// Reads may say that a row is damaged; they end, and do not panic.
fn read_all(store: &MemoryStore, rows: &[Row]) {
    let page = Page::first(100);
    for (key, _) in rows {
        let Some(Ok(digest)) = key.get(1..33).map(<[u8; 32]>::try_from) else { continue };
        let cid = Cid::from_digest(digest);
        let _ = entity(store, GROUP, cid);
        let _ = history(store, GROUP, cid);
        let _ = out_edges(store, GROUP, cid, None, &page);
        let _ = in_edges(store, GROUP, cid, Some("l"), &page);
    }
    let _ = edges_by_label(store, GROUP, "l", &page);
    let _ = live_of_kind(store, GROUP, None, &page);
    let _ = by_property(store, GROUP, "x", &Value::Int(1), &page);
}

/// With intact rows, the incremental digest must stay correct. With damaged ones, an error is the worst outcome.
fn apply_all(choices: &mut Choices<'_>, store: &MemoryStore, from: Index, whole: bool) {
    let Ok(mut machine) = GraphMachine::open(store, GROUP) else { return };
    let offset = choices.below(20);
    let again = commands().into_iter().map(|command| match command {
        // Some as repeats, some as new requests.
        Command::Execute(execute) => {
            let request_id = RequestId(execute.request_id.0 + offset);
            Command::Execute(Execute { request_id, ..execute })
        }
        Command::Verify(id) => Command::Verify(id),
    });
    for (index, command) in (from.0 + 1..).map(Index).zip(again) {
        let applied = machine.apply_batch(store, &[(index, Term(2), &command.encode())]);
        if whole {
            applied.expect("whole rows bear every command");
            let digest = full_digest(store, GROUP).expect("in memory").0;
            assert_eq!(digest, machine.digest(), "the digest that is kept up is that of the rows");
        } else if applied.is_err() {
            return;
        }
    }
}

fn rows_of(store: &MemoryStore) -> Vec<Row> {
    let mut rows = Vec::new();
    store
        .scan(&KeyRange::prefix(&group_prefix(GROUP)), Order::Ascending, &mut |key, value| {
            rows.push((key.to_vec(), value.to_vec()));
            ControlFlow::Continue(())
        })
        .expect("in memory");
    rows
}
