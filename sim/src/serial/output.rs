//! A statement's parameters, and its output in the form in which the database and the reference graph are compared.

use kotoba_query::{Map, Value};

use super::{
    graph::{self, Id, describe, join},
    statement::{ASSIGNED, Change, OPERATION, Projection, Statement, Write},
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Output {
    /// Sorted.
    pub(crate) rows: Vec<String>,
    /// Entities created, less those deleted.
    pub(crate) growth: i64,
}

impl Output {
    /// The database's result of a statement.
    pub(crate) fn of(statement: &Statement, rows: &[Vec<Value>], growth: i64) -> Self {
        let text = |row: &Vec<Value>| match statement {
            // The reference graph has no numeric ids.
            Statement::Read(_, Projection::WithNumericId) => {
                join(row[..row.len() - 1].iter().map(literal), ", ")
            }
            // A float and the equal integer may come in either order.
            Statement::Read(_, Projection::First { .. }) => {
                literal(&row[0]).trim_end_matches(".0").to_owned()
            }
            _ => join(row.iter().map(literal), ", "),
        };
        let mut rows = Vec::from_iter(rows.iter().map(text));
        rows.sort();
        Self { rows, growth }
    }
}

impl Statement {
    pub(crate) fn parameters(&self, operation: Id) -> Map {
        let mut parameters = Map::from([(OPERATION.into(), Value::Integer(operation))]);
        if let Self::Write(
            Write::Update { change, .. }
            | Write::Create { change: Some(change), .. }
            | Write::Merge { change: Some(change), .. },
            _,
        ) = self
            && let Change::Assign(name, value) = *change
        {
            parameters
                .insert(ASSIGNED.into(), Value::Map(Map::from([(name.into(), parameter(value))]).into()));
        }
        parameters
    }
}

fn parameter(value: graph::Value) -> Value {
    match (value, value.doubled()) {
        (graph::Value::Integer(number), _) => Value::Integer(number),
        (graph::Value::List(number), _) => Value::List(vec![Value::Integer(number)].into()),
        (_, Some(doubled)) => Value::Float(doubled as f64 / 2.0),
        (_, None) => Value::String(value.text().unwrap_or_default().into()),
    }
}

fn literal(value: &Value) -> String {
    let properties =
        |map: &Map| map.iter().map(|(name, value)| (name.clone(), literal(value))).collect::<Vec<_>>();
    match value {
        Value::Null => "null".to_owned(),
        Value::Integer(number) => number.to_string(),
        Value::Float(number) => format!("{number:?}"),
        Value::String(text) => format!("'{text}'"),
        Value::List(items) => format!("[{}]", join(items.iter().map(literal), ", ")),
        Value::Node(node) => describe(&node.labels, properties(&node.properties)),
        Value::Relationship(relationship) => {
            describe([&relationship.kind], properties(&relationship.properties))
        }
        other => format!("{other:?}"),
    }
}
