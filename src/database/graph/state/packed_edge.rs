//! The packed row of an edge's first version, from feature level 9.
//!
//! Most of an edge's first block repeats its row's key and head. A packed row cuts those spans out, and a reader pastes them back,
//! so blocks and CIDs are unchanged. `docs/internals/graph-format.md` has the layout.

use std::ops::Range;

use kotoba_consensus::raft::Index;
use kotoba_store::graph_store::StoreError;
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{
    Cid, Generation,
    model::dag_cbor::Writer,
    state::{
        commit::Stamp,
        rows::{self, FarEnd, Head, IS_STAMPED, When},
    },
};

/// The first byte of a packed row, unless a stamp follows. No other entity row has this flag.
pub(crate) const FLAG: u8 = 64;
/// More than the spans take, without their label.
const SPAN_BYTES: usize = 176;

/// What precedes the rest of the block, as postcard.
#[derive(Serialize, Deserialize)]
struct Prefix {
    index: u64,
    timestamp: u64,
    target: [u8; 32],
    generations: [u64; 2],
    /// Where the first two spans belong in the rest. The third ends the block.
    cuts: [usize; 2],
    /// It precedes the other fields.
    #[serde(skip)]
    stamp: Option<Stamp>,
}

impl Prefix {
    fn split(row: &[u8]) -> Result<(Self, &[u8]), StoreError> {
        let parse = || {
            let (stamp, rest) = match row.split_first()? {
                (&FLAG, rest) => (None, rest),
                (_, rest) => Stamp::split(rest).map(|(stamp, rest)| (Some(stamp), rest))?,
            };
            let (prefix, rest) = postcard::take_from_bytes(rest).ok()?;
            Some((Self { stamp, ..prefix }, rest))
        };
        parse().ok_or(StoreError::Damaged("a packed edge"))
    }

    fn target(&self) -> FarEnd {
        let [source_generation, target_generation] = self.generations.map(Generation);
        FarEnd { node: Cid::from_digest(self.target), source_generation, target_generation }
    }

    fn head(&self) -> Head {
        let when =
            When { index: Index(self.index), timestamp: Some(Timestamp(self.timestamp)), stamp: self.stamp };
        Head::first(when.into(), Some(self.target()))
    }
}

/// The spans of a block that follow from its row, by position.
fn write_span(writer: &mut Writer, position: usize, (source, label): (Cid, &str), target: &FarEnd) {
    match position {
        0 => ["type", "edge", "label", label].into_iter().for_each(|text| writer.text(text)),
        1 => {
            writer.text("source");
            writer.link(source);
            writer.text("target");
            writer.link(target.node);
            writer.text("properties");
        }
        _ => {
            writer.text("source_generation");
            writer.unsigned(target.source_generation.0);
            writer.text("target_generation");
            writer.unsigned(target.target_generation.0);
        }
    }
}

/// The packed row for a first version. `None`: the head is not that of one, or the block lacks a span.
pub(crate) fn pack(key: &[u8], head: &Head, block: &[u8]) -> Option<Vec<u8>> {
    let (target, timestamp) = (head.target?, head.timestamp?);
    let (source, label, _) = rows::parse_edge_key(key).ok()?;
    let mut writer = Writer::with_capacity(SPAN_BYTES + label.len());
    let ranges: [Range<usize>; 3] = std::array::from_fn(|position| {
        let start = writer.bytes().len();
        write_span(&mut writer, position, (source, label), &target);
        start..writer.bytes().len()
    });
    let [kind, ends, generations] = ranges.map(|range| &writer.bytes()[range]);
    // Pasting restores the block wherever a span was found, even inside a text.
    let (first, rest) = cut(block.strip_suffix(generations)?, kind)?;
    let (second, third) = cut(rest, ends)?;
    let prefix = Prefix {
        index: head.index.0,
        timestamp: timestamp.0,
        target: *target.node.digest(),
        generations: [target.source_generation.0, target.target_generation.0],
        cuts: [first.len(), first.len() + second.len()],
        stamp: head.stamp,
    };
    let mut row = Vec::with_capacity(block.len());
    head.put_tagged(&mut row);
    row.push(FLAG | head.stamp.map_or(0, |_| IS_STAMPED));
    head.stamp.inspect(|stamp| stamp.put(&mut row));
    let mut row = postcard::serialize_with_flavor(&prefix, row)
        .ok()
        .filter(|_| Head { id: head.id, ..prefix.head() } == *head)?;
    [first, second, third].into_iter().for_each(|part| row.extend_from_slice(part));
    Some(row)
}

/// The bytes before and after the first occurrence of a span.
fn cut<'b>(bytes: &'b [u8], span: &[u8]) -> Option<(&'b [u8], &'b [u8])> {
    let start = bytes.windows(span.len()).position(|window| window[0] == span[0] && window == span)?;
    Some((&bytes[..start], &bytes[start + span.len()..]))
}

pub(crate) fn head(row: &[u8]) -> Result<Head, StoreError> {
    Prefix::split(row).map(|(prefix, _)| prefix.head())
}

/// The head and the whole block of a packed row.
pub(crate) fn unpack(key: &[u8], row: &[u8]) -> Result<(Head, Vec<u8>), StoreError> {
    let (prefix, rest) = Prefix::split(row)?;
    let (source, label, _) = rows::parse_edge_key(key)?;
    let ([first, second], target) = (prefix.cuts, prefix.target());
    let mut writer = Writer::with_capacity(SPAN_BYTES + label.len() + rest.len());
    for (position, part) in [0..first, first..second, second..rest.len()].into_iter().enumerate() {
        writer.encoded(rest.get(part).ok_or(StoreError::Damaged("a packed edge"))?);
        write_span(&mut writer, position, (source, label), &target);
    }
    Ok((prefix.head(), writer.finish()))
}

#[cfg(test)]
mod tests {
    use kotoba_consensus::raft::GroupId;
    use proptest::prelude::*;

    use super::*;
    use crate::{EdgeBlock, Marks, Properties, Value};

    proptest! {
        /// The texts may contain a span themselves.
        #[test]
        fn a_packed_row_is_shorter_and_gives_the_same_head_and_block(
            label in "[aé]{1,30}",
            edge_key in proptest::option::of("(dtypededgeelabelaa|k){0,9}"),
            date in proptest::option::of("(fsource|1){0,9}"),
            [index, timestamp, source_generation, target_generation] in any::<[u64; 4]>(),
            stamp in proptest::option::of([0..128_u8, 0..128]),
            id in proptest::option::of(0..1_i64 << 14),
        ) {
            let [source_generation, target_generation] = [source_generation, target_generation].map(Generation);
            let (source, node) = (Cid::of(b"source"), Cid::of(b"target"));
            let types = date.iter().map(|_| ("on".to_owned(), "date".to_owned())).collect();
            let properties = Properties::from_iter(date.map(|date| ("on".to_owned(), Value::String(date))));
            let edge = EdgeBlock { label, source, target: node, source_generation, target_generation, properties };
            let block = edge.encode_with(&Marks { edge_key, types, ..Marks::default() }).unwrap();
            let key = rows::out_key(GroupId(1), source, &edge.label, Cid::of(&block));
            let stamp = stamp.map(|bytes| Stamp::split(&bytes).unwrap().0);
            let when = When { index: Index(index), timestamp: Some(Timestamp(timestamp)), stamp };
            let head = Head::first(rows::Creation { when, id }, Some(FarEnd { node, source_generation, target_generation }));

            let row = pack(&key, &head, &block).unwrap();
            prop_assert!(row.len() + 87 < block.len());
            prop_assert_eq!(Head::parse(&row).unwrap(), head.clone());
            prop_assert_eq!(Head::split(&key, &row).unwrap(), (head.clone(), block[..].into()));
            prop_assert!(Head::split(&key, &row[..30]).is_err());
            let deleted = Head { deleted: true, ..head };
            prop_assert_eq!(pack(&key, &deleted, &block), None);
        }
    }
}
