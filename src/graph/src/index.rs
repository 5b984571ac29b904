//! The label index and the property index: rows that follow from the blocks of nodes with labels.
//!
//! | table | key behind it | finds |
//! |---|---|---|
//! | `2a` labelled | label, identity | nodes that have a label |
//! | `2b` valued | property, 16 bytes for its value, identity | nodes with labels that have a value |
//! | `2e` retired | `2a` or `2b`, its key without the identity, timestamp, identity | nodes that lost it then |
//!
//! From feature level 9 a version *retires* the rows that it no longer has, so a seek does not pass a value's former holders. A reader
//! adds the rows retired since its timestamp. Earlier versions left their rows in place, so every candidate is checked.

use std::collections::BTreeSet;

use kotoba_base::limits::LABEL_BYTES_MAX;
use kotoba_consensus::raft::GroupId;
use kotoba_storage::graph_store::KeyRange;
use kotoba_txn::Timestamp;

use crate::{
    Cid, Value,
    block::Marks,
    block_contents::{BlockContents, EncodedProperty},
    dag_cbor::Reader,
    rows::{self, KEY_PREFIX, LABELLED, RETIRED, VALUED, label_part},
};

/// What is indexed of a node's block. Without labels, nothing is.
#[derive(Default)]
struct IndexedContents<'b> {
    labels: Vec<&'b str>,
    properties: Vec<EncodedProperty<'b>>,
}

impl<'b> IndexedContents<'b> {
    /// Blocks are checked before they get here.
    fn of(block: &'b [u8]) -> Self {
        let read = || {
            let mut contents =
                BlockContents::read(block).ok().filter(|contents| !contents.labels.is_empty())?;
            Some(Self { properties: contents.encoded_properties(block).ok()?, labels: contents.labels })
        };
        Marks::may_be_in(block).then(read).flatten().unwrap_or_default()
    }

    /// The keys of what another block does not have in the same encoding.
    fn keys_without(&self, other: &Self, group: GroupId, node: Cid) -> BTreeSet<Vec<u8>> {
        let labels = self.labels.iter().filter(|label| other.labels.binary_search(label).is_err());
        let order = |(name, ..): &EncodedProperty<'b>| (name.len(), *name);
        let is_new = |own: &&EncodedProperty<'b>| {
            !other
                .properties
                .binary_search_by_key(&order(own), order)
                .is_ok_and(|place| other.properties[place] == **own)
        };
        let values = self.properties.iter().filter(is_new).filter_map(|(name, value, kind)| {
            valued(group, name, &brief(&Reader::new(value).value().ok()?, *kind)?)
        });
        labels
            .map(|label| labelled(group, label))
            .chain(values)
            .map(|prefix| [&prefix[..], node.digest()].concat())
            .collect()
    }
}

/// The keys of a node's rows, as one of its blocks has it.
pub(super) fn keys(group: GroupId, node: Cid, block: &[u8]) -> BTreeSet<Vec<u8>> {
    IndexedContents::of(block).keys_without(&IndexedContents::default(), group, node)
}

/// For each of two blocks, the [`keys`] that the other lacks. Only values that differ are hashed.
pub(super) fn changed_keys(group: GroupId, node: Cid, blocks: [&[u8]; 2]) -> [BTreeSet<Vec<u8>>; 2] {
    let [old, new] = blocks.map(IndexedContents::of);
    let (mut removed, mut added) = (old.keys_without(&new, group, node), new.keys_without(&old, group, node));
    // `1` and `1.0` have one key.
    removed.retain(|key| !added.remove(key));
    [removed, added]
}

/// Where the nodes of a label are.
pub(super) fn labelled(group: GroupId, label: &str) -> Vec<u8> {
    rows::key(group, LABELLED, &[&label_part(label)])
}

/// Where the nodes are that have this value. Nothing where no row is made for it.
pub(super) fn valued(group: GroupId, name: &str, value: &ValueHash) -> Option<Vec<u8>> {
    (name.len() <= LABEL_BYTES_MAX).then(|| rows::key(group, VALUED, &[&label_part(name), value]))
}

/// Where the retired rows of a prefix are.
pub(super) fn retired(prefix: &[u8]) -> Vec<u8> {
    let (group, rest) = prefix.split_at(KEY_PREFIX - 1);
    [group, &[RETIRED], rest].concat()
}

/// The key that a row gets when it is retired.
pub(super) fn retired_key(key: &[u8], timestamp: Timestamp) -> Vec<u8> {
    let (prefix, node) = key.split_at(key.len() - 32);
    [&retired(prefix)[..], &timestamp.0.to_be_bytes(), node].concat()
}

/// Whether a retired row has this timestamp.
pub(super) fn is_retired_at(key: &[u8], timestamp: Timestamp) -> bool {
    key.split_last_chunk::<32>().is_some_and(|(prefix, _)| prefix.ends_with(&timestamp.0.to_be_bytes()))
}

/// The retired rows of one label or value that a reader may need.
pub(super) fn retired_since(prefix: &[u8], timestamp: Timestamp) -> KeyRange {
    let prefix = retired(prefix);
    KeyRange { start: [&prefix[..], &timestamp.0.to_be_bytes()].concat(), ..KeyRange::prefix(&prefix) }
}

/// The hash of a property value, which indexes store in its place.
pub type ValueHash = [u8; 16];

/// What stands for a text, number or truth, and for its kind where that is another one. `1` and `1.0` are equal.
#[must_use]
pub fn brief(value: &Value, kind: Option<&str>) -> Option<ValueHash> {
    let mut hasher = blake3::Hasher::new();
    match value {
        Value::String(text) => hasher.update(b"s").update(text.as_bytes()),
        Value::Bool(truth) => hasher.update(&[b'b', u8::from(*truth)]),
        Value::Int(number) => hasher.update(b"i").update(&number.to_le_bytes()),
        Value::Float(number) => match whole(*number) {
            Some(number) => hasher.update(b"i").update(&number.to_le_bytes()),
            None => hasher.update(b"f").update(&number.to_le_bytes()),
        },
        Value::Null | Value::Bytes(_) | Value::Link(_) | Value::Array(_) | Value::Map(_) => return None,
    };
    if let Some(kind) = kind {
        // Behind what may be any text there must be no doubt where it begins.
        hasher.update(b"\0").update(kind.as_bytes()).update(&(kind.len() as u64).to_le_bytes());
    }
    hasher.finalize().as_bytes().first_chunk().copied()
}

/// The whole number that a float is, where it is one.
#[expect(clippy::cast_possible_truncation, reason = "it was just found to be in range")]
fn whole(number: f64) -> Option<i64> {
    const LIMIT: f64 = 9_223_372_036_854_775_808.0;
    (number.fract() == 0.0 && (-LIMIT..LIMIT).contains(&number)).then_some(number as i64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeBlock;

    #[test]
    fn the_changed_keys_are_the_difference_of_all_keys() {
        let (group, node, mut blocks) = (GroupId(1), Cid::of(b""), Vec::new());
        for labels in [&[][..], &["A"], &["A", "B"]] {
            for value in [Value::Null, Value::Int(1), Value::Float(1.0), "x".into()] {
                for (name, kind) in [("z", None), ("z", Some("date")), ("aaa", None)] {
                    let marks = Marks {
                        labels: labels.iter().map(ToString::to_string).collect(),
                        types: kind.map(|kind| (name.to_owned(), kind.to_owned())).into_iter().collect(),
                        edge_key: None,
                    };
                    let properties =
                        [(name.to_owned(), value.clone()), ("id".to_owned(), Value::Int(7))].into();
                    blocks.push(NodeBlock { key: None, properties }.encode_with(&marks).unwrap());
                }
            }
        }
        assert_eq!(keys(group, node, blocks.last().unwrap()).len(), 4);
        for (old, new) in blocks.iter().flat_map(|old| blocks.iter().map(move |new| (old, new))) {
            let [before, after] = [old, new].map(|block| keys(group, node, block));
            assert_eq!(changed_keys(group, node, [old, new]), [&before - &after, &after - &before]);
        }
    }

    #[test]
    fn equal_values_are_found_under_one_key() {
        let brief = |value: Value| brief(&value, None);
        assert_eq!(brief(Value::Int(1)), brief(Value::Float(1.0)));
        assert_eq!(brief(Value::Int(0)), brief(Value::Float(-0.0)));
        let different = [
            Value::Int(1),
            Value::Float(1.5),
            Value::Float(1e300),
            Value::Bool(true),
            Value::String("1".to_owned()),
        ];
        let briefs: BTreeSet<_> = different.into_iter().map(|value| brief(value).expect("a row")).collect();
        assert_eq!(briefs.len(), 5);
        assert_eq!(brief(Value::Null), None);
        let date = Value::String("1984-10-11".to_owned());
        assert_ne!(super::brief(&date, Some("date")), super::brief(&date, None));
    }
}
