//! The label and property indexes: secondary indexes derived from the blocks of labelled nodes.
//!
//! | table | key suffix | finds |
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
use kotoba_store::graph_store::KeyRange;
use kotoba_txn::Timestamp;

use crate::{
    Cid, Value,
    model::{
        block::Marks,
        block_contents::{BlockContents, EncodedProperty},
        dag_cbor::Reader,
    },
    state::{
        digest::short_hash,
        rows::{self, KEY_PREFIX, LABELLED, RETIRED, VALUED, label_part},
    },
};

/// What a version does to an index row.
#[derive(Clone, Copy, Debug)]
pub(crate) enum KeyChange {
    Removed,
    Added,
}

/// The labels and the indexed properties of a checked block. Without labels, no property is indexed.
fn contents(block: &[u8]) -> (Vec<&str>, Option<impl Iterator<Item = EncodedProperty<'_>>>) {
    match Marks::may_be_in(block).then(|| BlockContents::read(block)) {
        Some(Ok(mut contents)) if !contents.labels.is_empty() => {
            (std::mem::take(&mut contents.labels), Some(contents.encoded_properties(block)))
        }
        _ => (Vec::new(), None),
    }
}

/// The keys of a node's rows, as one of its blocks has it.
pub(crate) fn keys(group: GroupId, node: Cid, block: &[u8]) -> BTreeSet<Vec<u8>> {
    let mut keys = BTreeSet::new();
    for_each_key(group, node, block, |key| _ = keys.insert(key.to_vec()));
    keys
}

/// Visits the [`keys`].
pub(crate) fn for_each_key(group: GroupId, node: Cid, block: &[u8], mut visit: impl FnMut(&[u8])) {
    if Marks::may_be_in(block) {
        for_each_change(group, node, [&[], block], &mut |_, key| visit(key));
    }
}

/// Visits the [`keys`] that only an old block or only a new one has. Only values that differ are hashed.
pub(crate) fn for_each_change(
    group: GroupId,
    node: Cid,
    [old, new]: [&[u8]; 2],
    visit: &mut dyn FnMut(KeyChange, &[u8]),
) {
    let ((old_labels, mut old), (new_labels, mut new)) = (contents(old), contents(new));
    let mut key = Vec::with_capacity(96);
    let mut emit = |change, table, name: &[u8], value: &[u8]| {
        key.clear();
        let length = u16::try_from(name.len()).expect("names are bounded").to_be_bytes();
        for part in [&rows::group_prefix(group)[..], &[table], &length, name, value, node.digest()] {
            key.extend_from_slice(part);
        }
        visit(change, &key);
    };
    for (change, own, other) in
        [(KeyChange::Removed, &old_labels, &new_labels), (KeyChange::Added, &new_labels, &old_labels)]
    {
        own.iter()
            .filter(|label| other.binary_search(label).is_err())
            .for_each(|label| emit(change, LABELLED, label.as_bytes(), &[]));
    }
    let (mut old, mut new) = (old.iter_mut().flatten().peekable(), new.iter_mut().flatten().peekable());
    while let Some(name) = old
        .peek()
        .into_iter()
        .chain(new.peek())
        .map(|(name, ..)| *name)
        .min_by_key(|name| (name.len(), *name))
    {
        let (before, after) = (old.next_if(|own| own.0 == name), new.next_if(|own| own.0 == name));
        if before == after || name.len() > LABEL_BYTES_MAX {
            continue;
        }
        let hash = |(_, value, kind)| brief(&Reader::new(value).value().ok()?, kind);
        // `1` and `1.0` have one key.
        let (before, after) = (before.and_then(hash), after.and_then(hash));
        if before != after {
            before.inspect(|hash| emit(KeyChange::Removed, VALUED, name, hash));
            after.inspect(|hash| emit(KeyChange::Added, VALUED, name, hash));
        }
    }
}

/// The key prefix of a label's nodes.
pub(crate) fn labelled(group: GroupId, label: &str) -> Vec<u8> {
    rows::key(group, LABELLED, &[&label_part(label)])
}

/// The key prefix of the nodes with this value. `None` if the name is too long to be indexed.
pub(crate) fn valued(group: GroupId, name: &str, value: &ValueHash) -> Option<Vec<u8>> {
    (name.len() <= LABEL_BYTES_MAX).then(|| rows::key(group, VALUED, &[&label_part(name), value]))
}

/// The key prefix of a prefix's retired rows.
pub(crate) fn retired(prefix: &[u8]) -> Vec<u8> {
    let (group, rest) = prefix.split_at(KEY_PREFIX - 1);
    [group, &[RETIRED], rest].concat()
}

/// The key that a row gets when it is retired.
pub(crate) fn retired_key(key: &[u8], timestamp: Timestamp) -> Vec<u8> {
    let (prefix, node) = key.split_at(key.len() - 32);
    let (group, rest) = prefix.split_at(KEY_PREFIX - 1);
    [group, &[RETIRED], rest, &timestamp.0.to_be_bytes(), node].concat()
}

/// Whether a retired row has this timestamp.
pub(crate) fn is_retired_at(key: &[u8], timestamp: Timestamp) -> bool {
    key.split_last_chunk::<32>().is_some_and(|(prefix, _)| prefix.ends_with(&timestamp.0.to_be_bytes()))
}

/// The retired rows of one label or value that a reader may need.
pub(crate) fn retired_since(prefix: &[u8], timestamp: Timestamp) -> KeyRange {
    let prefix = retired(prefix);
    KeyRange { start: [&prefix[..], &timestamp.0.to_be_bytes()].concat(), ..KeyRange::prefix(&prefix) }
}

/// The hash of a property value, which indexes store in its place.
pub type ValueHash = [u8; 16];

/// Hashes a string, number or boolean together with its type tag, if any. `1` and `1.0` are equal.
#[must_use]
pub fn brief(value: &Value, kind: Option<&str>) -> Option<ValueHash> {
    let (tag, bytes): (u8, &[u8]) = match value {
        Value::String(text) => (b's', text.as_bytes()),
        Value::Bool(truth) => (b'b', &[u8::from(*truth)]),
        Value::Int(number) => (b'i', &number.to_le_bytes()),
        Value::Float(number) => match whole(*number) {
            Some(number) => (b'i', &number.to_le_bytes()),
            None => (b'f', &number.to_le_bytes()),
        },
        Value::Null | Value::Bytes(_) | Value::Link(_) | Value::Array(_) | Value::Map(_) => return None,
    };
    Some(match kind {
        None => short_hash(&[&[tag], bytes]),
        // The tag follows arbitrary text, so its length makes the input unambiguous.
        Some(kind) => {
            short_hash(&[&[tag], bytes, b"\0", kind.as_bytes(), &(kind.len() as u64).to_le_bytes()])
        }
    })
}

/// The integer that equals a float, if there is one.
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
        let value = |name, value| valued(group, name, &brief(&value, None).unwrap()).unwrap();
        let sought = [
            labelled(group, "A"),
            labelled(group, "B"),
            value("id", Value::Int(7)),
            value("aaa", "x".into()),
        ];
        assert_eq!(
            keys(group, node, blocks.last().unwrap()),
            sought.map(|prefix| [&prefix[..], node.digest()].concat()).into()
        );
        for (old, new) in blocks.iter().flat_map(|old| blocks.iter().map(move |new| (old, new))) {
            let [before, after] = [old, new].map(|block| keys(group, node, block));
            let mut changed = [BTreeSet::new(), BTreeSet::new()];
            for_each_change(group, node, [old, new], &mut |change, key| {
                assert!(changed[change as usize].insert(key.to_vec()));
            });
            assert_eq!(changed, [&before - &after, &after - &before]);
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
