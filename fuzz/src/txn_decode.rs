//! The messages that transactions exchange between nodes.
//!
//! The first byte of an input picks the kind of message. What decodes must do so in bounded memory and survive encoding, and
//! is then used as its receiver would use it: a read request is answered, a log entry applied, a fragment run.

mod log;
mod partition;
pub(crate) mod samples;

use std::sync::Arc;

use kotoba_db_cluster::{
    fuzzing::{
        DecodedMessage, decode_call, decode_fragment_rows, decode_listings, decode_read_response,
        decode_remote_request, decode_terminations, decode_values, encode_values, recode_read_requests,
    },
    graph::{
        mvcc::ReadRequest,
        transaction::{encode_answer, parse_answer},
    },
    query::{Context, Fragment, Map, Node, NodeId, Pool, Value},
};

use self::partition::Partition;
use crate::{Situations, budget::Budget, choices::Choices, heap};

/// What the seeds reach together.
pub const SITUATIONS: &[&str] = &[
    "a commit",
    "a fragment",
    "a lock conflict",
    "a malformed entry",
    "a read blocked by a lock",
    "a read of several pages",
    "a refused write",
    "an entry's response",
    "bytes refused",
    "values",
];

/// The kinds of messages, in the order of the bytes that pick them.
const KINDS: [Kind; 11] = [
    Kind::Values,
    Kind::ReadRequests,
    Kind::ReadResponse,
    Kind::Remote,
    Kind::FragmentRows,
    Kind::Call,
    Kind::Entry,
    Kind::EntryResponse,
    Kind::Log,
    Kind::Listings,
    Kind::Terminations,
];

#[derive(Clone, Copy, Debug)]
enum Kind {
    Values,
    /// One request, and possibly a second behind it.
    ReadRequests,
    ReadResponse,
    Remote,
    FragmentRows,
    Call,
    Entry,
    EntryResponse,
    /// Choices for a series of entries: a valid write holds hashes, which a fuzzer cannot guess.
    Log,
    Listings,
    Terminations,
}

/// Serde reserves at most 1 MiB for a list, whatever length it claims, and messages nest three lists.
const HEAP_BYTES_MAX: usize = 4 << 20;
/// What a statement may do with a received value `$v`.
const USES: [&str; 6] = [
    "RETURN DISTINCT $v AS v, $v = $v, $v < $v, toStringOrNull($v) ORDER BY v",
    "RETURN min($v), sum($v), avg($v)",
    "RETURN $v + duration('P1M1DT1.5S')",
    "RETURN duration.between($v, datetime())",
    "RETURN $v.year, $v.week, $v.epochMillis",
    "RETURN point.distance($v, $v), $v.crs",
];

/// Decodes what follows the first byte.
pub fn run(bytes: &[u8]) -> Situations {
    let mut situations = Situations::default();
    let Some((&first, rest)) = bytes.split_first() else { return situations };
    match KINDS[usize::from(first) % KINDS.len()] {
        Kind::Values => message(decode_values, rest, &mut situations),
        Kind::ReadRequests => read_requests(rest, &mut situations),
        Kind::ReadResponse => message(decode_read_response, rest, &mut situations),
        Kind::Remote => message(decode_remote_request, rest, &mut situations),
        Kind::FragmentRows => message(decode_fragment_rows, rest, &mut situations),
        Kind::Call => message(decode_call, rest, &mut situations),
        Kind::Listings => message(decode_listings, rest, &mut situations),
        Kind::Terminations => message(decode_terminations, rest, &mut situations),
        Kind::Entry => {
            let mut partition = Partition::sample();
            heap::bounded(HEAP_BYTES_MAX, || partition.apply(rest, &mut situations));
            partition.check_replicas();
        }
        Kind::EntryResponse => {
            if let Some(response) = parse_answer(rest) {
                assert_eq!(parse_answer(&encode_answer(&response)), Some(response));
                situations.reach("an entry's response");
            }
        }
        Kind::Log => log::run(&mut Choices::new(rest), &mut situations),
    }
    situations
}

fn message(decode: fn(&[u8]) -> Option<DecodedMessage>, bytes: &[u8], situations: &mut Situations) {
    let Some(DecodedMessage { bytes, values, fragment }) = heap::bounded(HEAP_BYTES_MAX, || decode(bytes))
    else {
        return situations.reach("bytes refused");
    };
    assert_eq!(decode(&bytes).expect("an encoded message decodes").bytes, bytes);
    if let Some(encoded) = encode_values(&values) {
        let decoded = decode_values(&encoded).expect("encoded values decode").values;
        // NaN is not equal to itself, but its text is.
        assert_eq!(format!("{decoded:?}"), format!("{values:?}"), "values arrive unchanged");
    }
    if let (Some(text), Some(Value::Map(parameters))) = (fragment, values.last()) {
        situations.reach_if(run_fragment(&text, Map::clone(parameters)), "a fragment");
    } else if let Some(value) = values.first() {
        for text in USES {
            assert!(run_fragment(text, Map::from([("v".into(), value.clone())])), "{text} compiles");
        }
        situations.reach("values");
    }
}

/// Returns whether the fragment compiles.
fn run_fragment(text: &str, parameters: Map) -> bool {
    let Ok(fragment) = Fragment::parse(text, parameters) else { return false };
    let nodes = [1, 2].map(|id| {
        let properties = Map::from([("x".into(), Value::Integer(id.into()))]);
        Arc::new(Node { id: NodeId([id; 32]), labels: ["A".into()].into(), properties })
    });
    let budget = Arc::new(Budget::default());
    match fragment.apply_monitored(nodes.into(), Context::default(), Pool::new(1 << 20), Some(budget)) {
        Ok(rows) => assert!(rows.len() <= 2, "{text} makes more rows than it gets"),
        Err(error) => assert!(!error.code.starts_with("Neo.DatabaseError"), "{text}: {error}"),
    }
    true
}

/// The node's codec caches the previous request's operation; the derived decoder is its reference.
fn read_requests(bytes: &[u8], situations: &mut Situations) {
    let second = postcard::take_from_bytes::<ReadRequest>(bytes).map_or(bytes, |(_, rest)| rest);
    let batch = [bytes, second, bytes];
    let requests = batch.map(|bytes| postcard::from_bytes::<ReadRequest>(bytes).ok());
    let expected = requests.each_ref().map(|request| postcard::to_vec(request.as_ref()?).ok());
    assert_eq!(heap::bounded(HEAP_BYTES_MAX, || recode_read_requests(&batch)), expected);
    if let Some(request) = &requests[0] {
        partition::SAMPLE.with(|partition| partition.check_read(request, situations));
    }
}
