//! The decoders of a node's small files, and of the cursors and headers that clients send.
//!
//! The input edits a valid sample under a renewed checksum. What is accepted is then used as the node would use it.

mod tables;

use std::{fs, path::Path, sync::Arc};

use bytes::Bytes;
use kotoba_db_cluster::{
    NodeId,
    fuzzing::{
        node::{Caller, Identity, NeighborCursor, PointInTime, cursor, drain_queue, recode_search_cursor},
        search::{self, EntityKey, IndexDirectory},
    },
    graph::{Command, GraphOperation, Operation, OperationDetails, RequestId, history::FeedPosition},
    placement::TimeAnchors,
    query::{EntityKind, SearchIndex, SearchKind, Similarity, Value},
    txn::Timestamp,
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::{Situations, choices::Choices, edit::edited, heap};

/// What the seeds reach together.
pub const SITUATIONS: &[&str] = &[
    "a header",
    "a queue",
    "a refusal",
    "a store",
    "a vector index",
    "an identity",
    "a page's cursor",
    "a point in time",
];
const HEAP_BYTES_MAX: usize = 8 << 20;
const CLUSTER: &str = "18752f2cc653e364bb32d42dd005db81";
const IDENTITY: &str = r#"{"node_id":"n1","incarnation":"01010101010101010101010101010101","membership":{"cluster_id":"18752f2cc653e364bb32d42dd005db81","peer":1,"partition_count":2,"replication_factor":3,"members":[{"node_id":"n1","address":"n1:1","incarnation":"01010101010101010101010101010101"}],"meta_state":null}}"#;

/// Edits a sample, and returns `None` if its decoder refuses that.
type Decoder = fn(&mut Choices<'_>, &Path) -> Option<()>;

/// Runs one input.
///
/// # Panics
/// If a decoder or its user panics, or the heap grows beyond a bound.
pub fn run(bytes: &[u8]) -> Situations {
    let (mut choices, mut reached) = (Choices::new(bytes), Situations::default());
    let decoders: [(Decoder, _); _] = [
        (identity, "an identity"),
        (queue, "a queue"),
        (vector_index, "a vector index"),
        (page_cursor, "a page's cursor"),
        (point_in_time, "a point in time"),
        (header, "a header"),
        (tables::store, "a store"),
    ];
    let (decode, situation) = decoders[choices.place(decoders.len())];
    let scratch = tempfile::tempdir().expect("there is a temporary directory");
    let accepted = heap::bounded(HEAP_BYTES_MAX, || decode(&mut choices, scratch.path()));
    reached.reach(accepted.map_or("a refusal", |()| situation));
    reached
}

fn edited_text(text: &str, choices: &mut Choices<'_>) -> String {
    String::from_utf8_lossy(&edited(text.into(), choices)).into_owned()
}

fn identity(choices: &mut Choices<'_>, scratch: &Path) -> Option<()> {
    let (format, record) = (1 + choices.below(12), edited_text(IDENTITY, choices));
    let file = format!(
        r#"{{"format":{format},"crc32":{},"identity":{record}}}"#,
        crc32fast::hash(record.as_bytes())
    );
    fs::write(scratch.join("identity.json"), file).expect("the directory is writable");
    Identity::open(scratch, &NodeId("n1".into())).ok()?.membership()?.first_state().ok().map(drop)
}

/// A log of records in any order, as `docs/internals/wal-format.md` describes them.
fn queue(choices: &mut Choices<'_>, _: &Path) -> Option<()> {
    let record = |choices: &mut Choices<'_>| {
        let number = 1 + choices.below(4) as u8;
        let record = match choices.below(4) {
            0 | 1 => {
                let (request, create) =
                    (RequestId(choices.below(3)), Operation::CreateNode { properties: [].into() });
                let operation =
                    GraphOperation::new(create, OperationDetails::default()).expect("it is valid");
                let command =
                    Command::execute("client", request, request, operation).expect("the id is short");
                [&[1, 0, number, 1, 0, 0], &command.encode()[..]].concat()
            }
            2 => [&[1, 1, number, 8], &b"KDB-0009\x02no"[..]].concat(),
            _ => vec![1, 2, 1, number],
        };
        Bytes::from(if choices.once_in(4) { edited(record, choices) } else { record })
    };
    let records = Vec::from_iter((0..=choices.place(8)).map(|_| record(choices)));
    let (undelivered, delivered) = drain_queue(records)?;
    assert_eq!(undelivered, delivered, "every recovered write is delivered");
    Some(())
}

fn vector_index(choices: &mut Choices<'_>, scratch: &Path) -> Option<()> {
    let kind =
        SearchKind::Vector { dimensions: None, similarity: Similarity::Euclidean, is_approximate: false };
    let index = SearchIndex::new(kind, EntityKind::Node, vec!["L".into()], vec!["p".into()]);
    let open = || search::open(&index, Some(IndexDirectory { path: scratch.into(), reserve_bytes: 0 }));
    let fill = |writer: &mut dyn search::IndexWriter, offset: i64| {
        for entity in 0..4 {
            let vector = Value::List(Arc::new(vec![
                Value::Integer(offset + i64::from(entity));
                1 + usize::from(entity % 2)
            ]));
            writer
                .put(EntityKey::of_node([entity; _]), &[("p".into(), vector)].into())
                .expect("it writes no file");
        }
    };
    let (mut writer, _) = open().expect("the directory is empty");
    fill(&mut *writer, 0);
    writer.save(1).expect("it writes no file").expect("it has a directory")()
        .expect("the directory is writable");

    let (path, mut records) = (scratch.join("vectors"), Vec::new());
    let mut file = &fs::read(&path).expect("it was just saved")[..];
    while let Some((length, rest)) = file.split_first_chunk() {
        let record;
        (record, file) = rest[8..].split_at(u64::from_le_bytes(*length) as usize);
        records.push(record.to_vec());
    }
    let chosen = choices.place(records.len());
    records[chosen] = edited(records[chosen].clone(), choices);
    let framed = |record: &Vec<u8>| {
        [&(record.len() as u64).to_le_bytes(), &xxh3_64_with_seed(record, 1).to_le_bytes(), &record[..]]
            .concat()
    };
    fs::write(&path, Vec::from_iter(records.iter().flat_map(framed))).expect("the file is writable");

    let (mut writer, _) = open().ok()?;
    for offset in [1, 2] {
        let reader = writer.commit(2).expect("it writes no file");
        for query in [&[][..], &[1.0], &[1.0, 2.0]] {
            reader.nearest(query, 2, &[], &|_| Ok(())).expect("nothing interrupts it");
        }
        fill(&mut *writer, offset);
        _ = writer.file_bytes();
    }
    Some(())
}

fn page_cursor(choices: &mut Choices<'_>, _: &Path) -> Option<()> {
    let bytes = Bytes::from(edited(vec![1, 0, 0, 0, 0, 7], choices));
    let recoded = match choices.once_in(2) {
        true => NeighborCursor::from_bytes(&bytes).ok()??.to_bytes(),
        false => recode_search_cursor(&bytes).filter(|_| !bytes.is_empty())?,
    };
    assert_eq!(recoded, bytes, "a cursor has one encoding");
    Some(())
}

fn point_in_time(choices: &mut Choices<'_>, _: &Path) -> Option<()> {
    let parse = |text: &str| PointInTime::parse(&Value::String(text.into()), CLUSTER).ok();
    let samples = [
        &cursor(FeedPosition::at(Timestamp(choices.number())), CLUSTER),
        &format!("kdb:{CLUSTER}:c17"),
        "17",
        "2026-01-31 12:00:00+01:00",
    ];
    let sample = samples[choices.place(samples.len())];
    if let Ok(position) = parse(&edited_text(sample, choices))?.resolve(&TimeAnchors::default()) {
        assert_eq!(
            parse(&cursor(position, CLUSTER)),
            Some(PointInTime::Position(position)),
            "a cursor names its position"
        );
    }
    Some(())
}

fn header(choices: &mut Choices<'_>, _: &Path) -> Option<()> {
    let sample = ["Basic YW5uOnNlY3JldA==", "Member AQEBAQEBAQEBAQEBAQEBAQ=="][choices.place(2)];
    Caller::parse(&edited_text(sample, choices)).map(|caller| drop(caller.signature()))
}
