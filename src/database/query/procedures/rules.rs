//! The rows of `SHOW INDEXES` and `SHOW CONSTRAINTS`.

use std::sync::Arc;

use super::{text, texts};
use crate::{
    EntityKind, Error, Index, Map, Schema, SearchIndex, SearchKind, Value, graph::DynGraph, model::text::show,
};

/// The indexes or the constraints, of some types or of all.
pub(super) fn rows(
    of_constraints: bool,
    types: &Value,
    schema: &Schema,
    graph: &dyn DynGraph,
) -> Result<Vec<Vec<Value>>, Error> {
    let (of_relationships, mut ids, mut rows) =
        (graph.relationship_indexes()?, (1..).map(Value::Integer), Vec::new());
    let of_nodes = schema.indexes.iter().map(|index| (EntityKind::Node, index));
    for ((kind, index), id) in
        of_nodes.chain(of_relationships.iter().map(|index| (EntityKind::Relationship, index))).zip(&mut ids)
    {
        if of_constraints {
            rows.extend(index.is_constraint().then(|| constraint_row(id, kind, index)));
        } else if index.is_unique || !index.is_required {
            rows.push(range_row(id, kind, index));
        }
    }
    if !of_constraints {
        rows.extend(graph.search_indexes()?.iter().zip(ids).map(|(index, id)| search_row(id, index)));
    }
    if let Value::List(types) = types {
        rows.retain(|row| types.contains(&row[if of_constraints { 2 } else { 4 }]));
    }
    Ok(rows)
}

fn range_row(id: Value, kind: EntityKind, index: &Index) -> Vec<Value> {
    let labels = std::slice::from_ref(&index.label);
    let (owner, statement) = match index.is_unique {
        true => (text(&index.name), constraint_statement(kind, index)),
        false => (
            Value::Null,
            format!(
                "CREATE RANGE INDEX {} FOR {} ON ({})",
                quoted(&index.name),
                pattern(kind, labels),
                properties(&index.properties)
            ),
        ),
    };
    let state = [
        id,
        text(&index.name),
        text(if index.progress >= 1.0 { "ONLINE" } else { "POPULATING" }),
        Value::Float(index.progress * 100.0),
    ];
    index_row(state, "RANGE", (kind, labels, &index.properties), owner, Map::new(), &statement)
}

fn search_row(id: Value, index: &SearchIndex) -> Vec<Value> {
    let (config, names) = (index.kind.config(), properties(&index.properties));
    let on = if matches!(index.kind, SearchKind::FullText(_)) {
        format!("EACH [{names}]")
    } else {
        format!("({names})")
    };
    let options =
        Vec::from_iter(config.iter().map(|(key, value)| format!("{}: {}", quoted(key), show(value))))
            .join(", ");
    let (kind, pattern) = (index.kind.name(), pattern(index.entity, &index.labels));
    let statement = format!(
        "CREATE {kind} INDEX {} FOR {pattern} ON {on} OPTIONS {{indexConfig: {{{options}}}}}",
        quoted(&index.name)
    );
    let state = [id, text(&index.name), text("ONLINE"), Value::Float(100.0)];
    index_row(state, kind, (index.entity, &index.labels, &index.properties), Value::Null, config, &statement)
}

/// Nodes or relationships, their labels or types, and their properties.
type Covered<'a> = (EntityKind, &'a [Arc<str>], &'a [Arc<str>]);

fn index_row(
    state: [Value; 4],
    kind: &str,
    (entity, labels, properties): Covered<'_>,
    owner: Value,
    config: Map,
    statement: &str,
) -> Vec<Value> {
    let provider = text(&format!("{}-1.0", kind.to_lowercase()));
    let options = Map::from([
        ("indexProvider".into(), provider.clone()),
        ("indexConfig".into(), Value::Map(config.into())),
    ]);
    let definition = [text(kind), entity_type(entity), texts(labels), texts(properties), provider, owner];
    let usage = [Value::Null, Value::Null, Value::Null];
    state
        .into_iter()
        .chain(definition)
        .chain(usage)
        .chain([Value::Map(options.into()), text(""), text(statement)])
        .collect()
}

fn constraint_row(id: Value, kind: EntityKind, index: &Index) -> Vec<Value> {
    vec![
        id,
        text(&index.name),
        text(match (kind, index.is_unique, index.is_required) {
            (EntityKind::Node, true, true) => "NODE_KEY",
            (EntityKind::Node, true, false) => "UNIQUENESS",
            (EntityKind::Node, false, _) => "NODE_PROPERTY_EXISTENCE",
            (EntityKind::Relationship, true, true) => "RELATIONSHIP_KEY",
            (EntityKind::Relationship, true, false) => "RELATIONSHIP_UNIQUENESS",
            (EntityKind::Relationship, false, _) => "RELATIONSHIP_PROPERTY_EXISTENCE",
        }),
        entity_type(kind),
        texts([&index.label]),
        texts(&index.properties),
        if index.is_unique { text(&index.name) } else { Value::Null },
        Value::Null,
        Value::Null,
        text(&constraint_statement(kind, index)),
    ]
}

fn constraint_statement(kind: EntityKind, index: &Index) -> String {
    let demand = match (index.is_unique, index.is_required) {
        (true, true) => "KEY",
        (true, false) => "UNIQUE",
        (false, _) => "NOT NULL",
    };
    let pattern = pattern(kind, std::slice::from_ref(&index.label));
    format!(
        "CREATE CONSTRAINT {} FOR {pattern} REQUIRE ({}) IS {demand}",
        quoted(&index.name),
        properties(&index.properties)
    )
}

fn entity_type(kind: EntityKind) -> Value {
    text(if kind == EntityKind::Node { "NODE" } else { "RELATIONSHIP" })
}

fn pattern(kind: EntityKind, labels: &[Arc<str>]) -> String {
    let labels = Vec::from_iter(labels.iter().map(|label| quoted(label))).join("|");
    if kind == EntityKind::Node { format!("(e:{labels})") } else { format!("()-[e:{labels}]-()") }
}

fn properties(names: &[Arc<str>]) -> String {
    Vec::from_iter(names.iter().map(|name| format!("e.{}", quoted(name)))).join(", ")
}

fn quoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}
