//! Computes the protobuf size of an entity without encoding it.
//!
//! It differs from the stored size: a small negative integer takes one byte in the store and eleven here. A test compares the result with
//! encoded messages.

use kotoba_graph::{Marks, Properties, Value};
use prost::{encoding::encoded_len_varint, length_delimiter_len};

use crate::types::{Entity, EntityKind};

/// The size of a field's tag. All field numbers here are below 16.
const TAG: usize = 1;
/// A CID as text.
const CID: usize = 59;

/// The size of an entity as a field of a response.
pub fn of_entity(entity: &Entity) -> usize {
    let kind = match &entity.kind {
        EntityKind::Node { key } => text("node") + key.as_deref().map_or(0, text),
        EntityKind::Edge { label, .. } => text("edge") + text(label) + 2 * field(CID),
    };
    let generation = if entity.generation == 0 { 0 } else { TAG + encoded_len_varint(entity.generation) };
    let deleted = if entity.deleted { TAG + 1 } else { 0 };
    field(2 * field(CID) + deleted + of_properties(&entity.properties) + kind + generation)
}

/// The size of an entity's marks.
pub fn of_marks(Marks { labels, types, edge_key }: &Marks) -> usize {
    let names: usize = labels.iter().chain(edge_key).map(|name| text(name)).sum();
    let types: usize = types.iter().map(|(name, kind)| field(text(name) + text(kind))).sum();
    field(field(CID) + field(names + types))
}

/// Maps are lists of entries with a name and a value.
fn of_properties(properties: &Properties) -> usize {
    properties.iter().map(|(name, value)| field(text(name) + field(of_value(value)))).sum()
}

fn of_value(value: &Value) -> usize {
    match value {
        Value::String(text) => field(text.len()),
        Value::Int(number) => TAG + encoded_len_varint(number.cast_unsigned()),
        Value::Float(_) => TAG + size_of::<f64>(),
        Value::Bool(_) | Value::Null => TAG + 1,
        Value::Bytes(bytes) => field(bytes.len()),
        Value::Link(_) => field(CID),
        Value::Array(items) => field(items.iter().map(|item| field(of_value(item))).sum()),
        Value::Map(entries) => field(of_properties(entries)),
    }
}

/// The size of a string field, which is omitted if empty.
fn text(text: &str) -> usize {
    if text.is_empty() { 0 } else { field(text.len()) }
}

/// The size of a length-delimited field.
fn field(length: usize) -> usize {
    TAG + length_delimiter_len(length) + length
}

#[cfg(test)]
mod tests {
    use kotoba_base::limits::{ANSWER_MESSAGE_BYTES_MAX, ENTITY_BYTES_MAX};
    use kotoba_db_cluster_proto::v1;
    use kotoba_graph::Cid;
    use kotoba_placement::PartitionId;
    use proptest::prelude::*;
    use prost::Message as _;

    use super::*;
    use crate::wire::{convert::tests::values, entities::entity_to_wire};

    fn kinds() -> impl Strategy<Value = EntityKind> {
        let (source, target) = (Cid::of(b"source"), Cid::of(b"target"));
        prop_oneof![
            prop::option::of(".{0,200}").prop_map(|key| EntityKind::Node { key }),
            ".{0,200}".prop_map(move |label| EntityKind::Edge { label, source, target }),
        ]
    }

    #[test]
    fn the_largest_entity_fits_into_an_answer() {
        // Of all values these grow most: one byte each in the store.
        let numbers = 1000;
        let message = of_value(&Value::Array(vec![Value::Int(-1); numbers]));
        assert!(message.div_ceil(numbers) * ENTITY_BYTES_MAX <= ANSWER_MESSAGE_BYTES_MAX);
    }

    proptest! {
        #[test]
        fn an_entity_is_as_large_as_its_message(
            properties in prop::collection::btree_map(".*", values(), 0..5),
            kind in kinds(),
            deleted: bool,
            generation: u64,
        ) {
            let (cid, version, partition) = (Cid::of(b"first"), Cid::of(b"latest"), PartitionId(0));
            let entity = Entity { cid, version, deleted, generation, properties, kind, partition };
            let size = of_entity(&entity);
            let answer = v1::ScanResponse { entities: vec![entity_to_wire(entity)], ..Default::default() };
            prop_assert_eq!(size, answer.encoded_len());
        }
    }
}
