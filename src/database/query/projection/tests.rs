//! Every snapshot of an editor against a plain graph that has had the same changes.

use std::{collections::BTreeMap, sync::Arc};

use proptest::prelude::*;

use super::*;
use crate::model::{compare::order, value::Value};

#[derive(Clone, Debug, Default)]
struct Model {
    nodes: BTreeMap<NodeId, Node>,
    relationships: BTreeMap<RelationshipId, Relationship>,
}

fn properties(bits: u8) -> Map {
    let values =
        [Value::Null, Value::Integer(1), Value::Float(1.0), Value::String("a".into()), Value::Integer(-2)];
    let entries =
        [("x", bits % 5), ("y", bits / 5 % 5)].map(|(name, at)| (name.into(), values[at as usize].clone()));
    entries.into_iter().filter(|(_, value)| *value != Value::Null).collect()
}

fn node(name: u8, bits: u8) -> Node {
    let labels = ["A", "B"].into_iter().zip([64, 128]).filter(|(_, bit)| bits & bit != 0);
    Node {
        id: NodeId([name % 9; 32]),
        labels: labels.map(|(label, _)| label.into()).collect(),
        properties: properties(bits),
    }
}

fn relationship(name: u8, bits: u8) -> Relationship {
    let [start, end] = [name % 3, name / 3 % 4].map(|end| NodeId([end; 32]));
    let kind = if name % 48 < 36 { "R" } else { "S" };
    Relationship {
        id: RelationshipId([name % 48; 32]),
        kind: kind.into(),
        start,
        end,
        properties: properties(bits),
    }
}

fn index_keys() -> [IndexKey; 3] {
    let key = |kind, tag: Option<&str>, properties: &[&str]| IndexKey {
        kind,
        tag: tag.map(Arc::from),
        properties: properties.iter().map(|name| Arc::from(*name)).collect(),
    };
    [
        key(EntityKind::Node, Some("A"), &["x"]),
        key(EntityKind::Node, None, &["y", "x"]),
        key(EntityKind::Relationship, Some("R"), &["x"]),
    ]
}

fn scan(table: &Table, tag: Option<Tag>) -> Vec<DenseId> {
    let mut ids = Vec::new();
    table.members(tag).pages.iter_from(0).for_each(|page| table.scan_page(*page, tag.as_slice(), &mut ids));
    assert_eq!(ids.len() as u64, table.members(tag).count);
    ids
}

fn check_type_index(projection: &Projection, nodes: &[DenseId]) {
    let (index, ends) = (&projection.type_index, [End::Source, End::Target]);
    let indexed = index.first_type()..projection.relationships.tags.len();
    for node in nodes {
        let lists = indexed.clone().flat_map(|tag| ends.map(|end| ListId::new(tag, end)));
        let filled = lists.filter(|list| projection.lists(*list).of(*node).len() > 0);
        assert_eq!(Vec::from_iter(index.lists_from(*node, 0)), Vec::from_iter(filled));
    }
    for (label, end) in (0..projection.nodes.tags.len()).flat_map(|label| ends.map(|end| (label, end))) {
        let counts =
            indexed.clone().map(|tag| projection.relationship_type(tag).count_with_label(end, label));
        assert_eq!(index.count_with_label(end, label), counts.sum::<u64>());
    }
}

fn check(projection: &Projection, model: &Model) {
    let nodes = scan(&projection.nodes, None);
    let found = nodes.iter().map(|id| projection.node(*id).unwrap()).map(|node| (node.id, node));
    assert_eq!(found.collect::<BTreeMap<_, _>>(), model.nodes);
    for tag in 0..projection.nodes.tags.len() {
        let expected =
            model.nodes.values().filter(|node| node.labels.contains(projection.nodes.tags.name(tag)));
        assert_eq!(scan(&projection.nodes, Some(tag)).len(), expected.count());
    }
    for end in [End::Source, End::Target] {
        let mut found = BTreeMap::new();
        for tag in projection.types_named(&[]) {
            let (lists, mut labelled) = (projection.relationship_type(tag), BTreeMap::<Tag, u64>::new());
            for near in &nodes {
                assert!(lists.lists_at(end).of(*near).iter_from(0).is_sorted_by_key(|link| link.node));
                for link in lists.lists_at(end).of(*near).iter_from(0) {
                    let relationship = projection.relationship(link.relationship).unwrap();
                    assert_eq!(projection.find_relationship(&relationship), Some(link.relationship));
                    assert_eq!(projection.relationships.ends(link.relationship)[end as usize], *near);
                    assert!(found.insert(relationship.id, relationship).is_none());
                    projection
                        .nodes
                        .tags_of(*near)
                        .iter()
                        .for_each(|label| *labelled.entry(*label).or_default() += 1);
                }
            }
            let counted = lists.labels_at(end).iter().copied().filter(|(_, count)| *count > 0);
            assert_eq!(counted.collect::<BTreeMap<_, _>>(), labelled);
        }
        assert_eq!(found, model.relationships);
    }
    check_type_index(projection, &nodes);
    for index in projection.indexes.iter() {
        let table = projection.table(index.key.kind);
        let first = |id: &DenseId| {
            table.properties_of(*id).unwrap().get(&index.key.properties[0]).cloned().unwrap_or(Value::Null)
        };
        let mut ids: Vec<_> = index.entries.iter_from(0).map(|entry| entry.id).collect();
        assert!(ids.is_sorted_by(|a, b| order(&first(a), &first(b)).is_le()));
        let mut expected = scan(table, None);
        expected.retain(|id| index.key.entry(table, *id).is_some());
        ids.sort_unstable();
        assert_eq!(ids, expected);
    }
}

proptest! {
    #[test]
    fn every_snapshot_stays_equal_to_its_model(
        steps in proptest::collection::vec((0..10_u8, any::<u8>(), any::<u8>()), 0..120),
        size in prop_oneof![2..4_usize, Just(usize::MAX)],
    ) {
        let (mut editor, mut model, mut versions) = (ProjectionEditor::with_page_size(size), Model::default(), Vec::new());
        for (step, name, bits) in steps {
            let (node, relationship) = (node(name, bits), relationship(name, bits));
            match step {
                0..3 => {
                    editor.put_node(&node);
                    model.nodes.insert(node.id, node);
                }
                3 => {
                    editor.remove_node(node.id);
                    model.nodes.remove(&node.id);
                    model.relationships.retain(|_, other| other.start != node.id && other.end != node.id);
                }
                4 => {
                    editor.remove_relationship(&relationship);
                    model.relationships.remove(&relationship.id);
                }
                5 => prop_assert!(editor.add_index(&index_keys()[name as usize % 3], usize::MAX)),
                _ => {
                    let has_ends = [relationship.start, relationship.end].iter().all(|end| model.nodes.contains_key(end));
                    prop_assert_eq!(editor.put_relationship(&relationship), has_ends);
                    model.relationships.extend(has_ends.then_some((relationship.id, relationship)));
                }
            }
            versions.push((editor.snapshot(), model.clone()));
        }
        versions.iter().for_each(|(projection, model)| check(projection, model));
        model.nodes.keys().for_each(|node| editor.remove_node(*node));
        let left = editor.bytes();
        prop_assert!(left.total() < 4096 && left.indexes == 0, "{left:?}");
    }
}

#[test]
fn a_projection_over_its_budget_leaves_its_largest_column_to_the_store() {
    let mut editor = ProjectionEditor::new();
    let text = |name: u8| Value::String(format!("{name:>500}").into());
    let node = |name: u8| Node {
        id: NodeId([name; 32]),
        labels: [].into(),
        properties: [("text".into(), text(name)), ("x".into(), Value::Integer(name.into()))].into(),
    };
    (0..200).for_each(|name| editor.put_node(&node(name)));
    let key = IndexKey { kind: EntityKind::Node, tag: None, properties: vec!["text".into()] };
    assert!(editor.add_index(&key, usize::MAX));
    let before = editor.snapshot();
    assert!(editor.shrink_to(editor.bytes().total() / 2));
    editor.put_node(&node(200));
    let after = editor.snapshot();
    let cells = |projection: &Projection, id| {
        ["text", "x"].map(|name| projection.nodes.cell(id, projection.nodes.properties.number(name).unwrap()))
    };
    assert_eq!(cells(&before, 7), [Cell::Value(text(7)), Cell::Value(Value::Integer(7))]);
    assert_eq!(cells(&after, 200), [Cell::Stored, Cell::Value(Value::Integer(200))]);
    assert!(after.index(&key).is_none() && !Arc::ptr_eq(before.epoch(), after.epoch()));
    assert!(!editor.shrink_to(editor.bytes().topology / 2));
}

#[test]
fn a_fork_counts_the_columns_that_it_copies() {
    let node = |number: u16| Node {
        id: NodeId(std::array::from_fn(|at| number.to_le_bytes()[at % 2])),
        labels: [].into(),
        properties: (0..30).map(|name| (name.to_string().into(), Value::Integer(number.into()))).collect(),
    };
    let mut editor = ProjectionEditor::new();
    (0..2560).for_each(|number| editor.put_node(&node(number)));
    let (base, columns) = (editor.snapshot(), editor.bytes().columns);

    let mut creating = ProjectionEditor::fork(&base);
    (2560..2860).for_each(|number| creating.put_node(&node(number)));
    assert!(creating.copied_bytes(300, 0) < columns / 10, "new nodes have pages of their own");

    let mut deleting = ProjectionEditor::fork(&base);
    (0..2560).step_by(256).for_each(|number| deleting.remove_node(node(number).id));
    assert!(deleting.copied_bytes(10, 0) > columns * 9 / 10, "a node of each page has all columns");
}
