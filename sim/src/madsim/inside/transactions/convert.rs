//! Between the database's values and the reference graph's.

use kotoba_db_cluster::{
    client::{Records, v1},
    graph::{Cid, Marks},
    query::{Map, Value},
};
use v1::{operation::Kind, value::Kind as Wire};

use crate::serial::{
    generator::Known,
    graph::{self, Entity, ID, Id},
    output::Output,
    single::SingleWrite,
    statement::{Change, NUMERIC_ID, Statement},
};

pub(super) fn output(statement: &Statement, records: &Records) -> Output {
    let count = |name| records.summary.counters.get(name).copied().unwrap_or_default();
    let growth = count("nodes-created") + count("relationships-created")
        - count("nodes-deleted")
        - count("relationships-deleted");
    Output::of(statement, &records.rows, growth)
}

fn has_numeric_ids(records: &Records) -> bool {
    records.columns.last().is_some_and(|column| column == NUMERIC_ID)
}

/// Adds the entities of a result.
pub(super) fn discover(records: &Records, known: &mut Known) {
    for (row, value) in records.rows.iter().flat_map(|row| row.iter().map(move |value| (row, value))) {
        let (entities, properties, digest) = match value {
            Value::Node(node) => (&mut known.nodes, &node.properties, node.id.0),
            Value::Relationship(it) => (&mut known.relationships, &it.properties, it.id.0),
            _ => continue,
        };
        if let Some(&Value::Integer(id)) = properties.get(ID) {
            entities.insert(id, Cid::from_digest(digest).to_string());
            if let Some(&Value::Integer(numeric)) = row.last().filter(|_| has_numeric_ids(records)) {
                known.numeric_ids.insert(id, numeric);
            }
        }
    }
}

fn wire(value: graph::Value) -> v1::Value {
    let kind = match value {
        graph::Value::Integer(number) => Wire::IntValue(number),
        graph::Value::Float(number) => Wire::FloatValue(f64::from(number as i32)),
        graph::Value::Half(number) => Wire::FloatValue(f64::from(number as i32) + 0.5),
        graph::Value::Text(_) | graph::Value::Words(_) | graph::Value::Large => {
            Wire::StringValue(value.text().unwrap_or_default())
        }
        graph::Value::List(number) => {
            Wire::ArrayValue(v1::ArrayValue { items: vec![wire(graph::Value::Integer(number))] })
        }
    };
    v1::Value { kind: Some(kind) }
}

pub(super) fn request(write: &SingleWrite, operation: Id) -> (v1::Operation, Marks) {
    let (mut content, mut unset) = (Entity::default(), Vec::new());
    match write {
        SingleWrite::CreateNode(entity) | SingleWrite::CreateRelationship(entity, _) => {
            content = entity.clone();
        }
        SingleWrite::UpdateNode(_, change) | SingleWrite::UpdateRelationship(_, change) => {
            change.apply(&mut content, operation);
            if let Change::Set(name, None) = *change {
                unset.push(name.to_owned());
            }
        }
        SingleWrite::DeleteNode(_) | SingleWrite::DeleteRelationship(_) => {}
    }
    let properties =
        content.properties.into_iter().map(|(name, value)| (name.to_owned(), wire(value))).collect();
    let mut marks =
        Marks { labels: content.labels.into_iter().map(str::to_owned).collect(), ..Marks::default() };
    let kind = match write.clone() {
        SingleWrite::CreateNode(_) => Kind::CreateNode(v1::CreateNode { properties, key: String::new() }),
        SingleWrite::UpdateNode(node, _) => {
            Kind::UpdateNode(v1::UpdateNode { cid: node.cid, properties, unset })
        }
        SingleWrite::DeleteNode(node) => Kind::DeleteNode(v1::DeleteNode { cid: node.cid }),
        SingleWrite::CreateRelationship(_, [start, end]) => {
            let label = marks.labels.pop_first().expect("a relationship has a type");
            Kind::CreateEdge(v1::CreateEdge { source_cid: start.cid, target_cid: end.cid, properties, label })
        }
        SingleWrite::UpdateRelationship(it, _) => {
            Kind::UpdateEdge(v1::UpdateEdge { cid: it.cid, properties, unset })
        }
        SingleWrite::DeleteRelationship(it) => Kind::DeleteEdge(v1::DeleteEdge { cid: it.cid }),
    };
    (v1::Operation { kind: Some(kind) }, marks)
}

pub(super) type Rows = Vec<Vec<Value>>;

/// The parameters `$0`, `$1` and so on.
pub(super) fn positional(arguments: &[Value]) -> Map {
    arguments.iter().enumerate().map(|(at, value)| (at.to_string().into(), value.clone())).collect()
}

pub(super) fn text(text: &str) -> Value {
    Value::String(text.into())
}

pub(super) fn string(value: &Value) -> Option<String> {
    if let Value::String(text) = value { Some(text.to_string()) } else { None }
}

pub(super) fn integer(value: &Value) -> i64 {
    if let Value::Integer(number) = value { *number } else { panic!("{value:?} is no integer") }
}
