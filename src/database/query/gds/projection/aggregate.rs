//! The aggregate `gds.graph.project`. The aggregation encodes its rows, and a call of the *finalizer* makes a named graph of them.

use std::sync::Arc;

use super::{
    builder::Builder,
    check_repeatable, job_options,
    queries::{add_contents, node_id, type_name, unexpected},
    summary,
};
use crate::{
    Error, Map, Statement, Value,
    effect::operators,
    executor::{DynContext, NestedStatement},
    gds::{Name, catalog::SourceKind, job::Stopwatch, named_graph::NamedGraph, resolver},
    model::excerpt::excerpt,
    plan::Operator,
    procedures::{
        handler::{Call, CallResult, rows},
        options::Options,
        values::{failed, items_of, map},
    },
};

pub(crate) const FINALIZER: &str = "internal.projectRows";

const DATA_KEYS: [&str; 6] = [
    "sourceNodeLabels",
    "sourceNodeProperties",
    "targetNodeLabels",
    "targetNodeProperties",
    "relationshipType",
    "relationshipProperties",
];

pub(crate) fn is_finalizer(operator: &Operator) -> bool {
    matches!(operator, Operator::Procedure { procedure, .. } if *procedure.name == *FINALIZER)
}

pub(crate) async fn finalize(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    let Value::Bytes(bytes) = &call.arguments[0] else { return rows([vec![Value::Null]]) };
    let first = decode(bytes).next().unwrap_or(Value::Null);
    let [Value::String(name), .., configuration] = items_of(&first) else {
        return Err(failed("gds.graph.project() needs a string for the graph's name"));
    };
    let (graph, configuration) = build(name, bytes, configuration, session)?;
    let mut fields = summary(name, &graph);
    if let Some(wanted) = &mut session.run.named_graphs.rebuilding {
        if wanted.0 == *name {
            wanted.1 = graph;
        }
        return rows([vec![map(fields)]]);
    }
    let text = session
        .run
        .named_graphs
        .text
        .clone()
        .ok_or_else(|| failed("gds.graph.project() cannot run inside a procedure"))?;
    let (statement, mut parameters) = (prefix(&text)?, session.run.parameters.clone());
    parameters.retain(|name, _| statement.bound.parameters.contains(name));
    fields.extend([("query", Value::String(Arc::clone(&text))), ("configuration", configuration.clone())]);
    let view = resolver::reserve(name, session).await?;
    resolver::create(view, name, SourceKind::Statement { text, parameters }, graph, configuration, session)
        .await?;
    fields.push(("projectMillis", Stopwatch::of_statement(session).lap(session)?));
    rows([vec![map(fields)]])
}

pub(super) async fn repeat(
    text: &str,
    parameters: &Map,
    past: &mut DynContext<'_>,
) -> Result<NamedGraph, Error> {
    prefix(text)?.execute(parameters.clone(), past).await?;
    Ok(past.run.named_graphs.rebuilding.take().unwrap_or_default().1)
}

/// A statement up to its last projection.
fn prefix(text: &str) -> Result<NestedStatement, Error> {
    let mut bound =
        Arc::into_inner(Statement::parse_for_any_database(text)?.into_bound()).expect("it was just parsed");
    let last =
        bound.plan.iter().rposition(|operator| operators(std::slice::from_ref(operator)).any(is_finalizer));
    bound.plan.truncate(last.map_or(0, |last| last + 1));
    check_repeatable(&bound.plan)?;
    Ok(NestedStatement::of(bound.into()))
}

/// The lists of the aggregate's arguments.
fn decode(mut bytes: &[u8]) -> impl Iterator<Item = Value> {
    std::iter::from_fn(move || {
        let row;
        (row, bytes) = postcard::take_from_bytes(bytes).ok()?;
        Some(row)
    })
}

fn build(
    name: &Name,
    bytes: &[u8],
    configuration: &Value,
    session: &mut DynContext<'_>,
) -> Result<(NamedGraph, Value), Error> {
    let mut options = Options::new("gds.graph.project()", configuration)?;
    let (job, undirected) = (
        job_options(&mut options, session)?.start(session)?,
        options.names("undirectedRelationshipTypes", &[])?,
    );
    options.names("inverseIndexedRelationshipTypes", &[])?;
    options.set("query", session.run.named_graphs.text.clone().map_or(Value::Null, Value::String));
    let (configuration, meter, mut builder) = (options.finish()?, &session.run.meter, Builder::default());
    let mut has_arbitrary_ids = false;
    for row in decode(bytes) {
        meter.tick(32)?;
        match items_of(&row) {
            [Value::String(own), source, target, data, _] if own == name => {
                has_arbitrary_ids |= [source, target].iter().any(|end| matches!(end, Value::List(_)));
                add_row(&mut builder, [source, target], data, &undirected)?;
            }
            _ => {
                return Err(failed(
                    "gds.graph.project() was given several names: group the rows by the name",
                ));
            }
        }
        builder.charge(meter)?;
    }
    let graph = NamedGraph { has_arbitrary_ids, ..builder.finish(&job, meter)? };
    // After an erasure a type may be gone.
    let is_new = session.run.named_graphs.rebuilding.is_none();
    match undirected.iter().find(|kind| is_new && &***kind != "*" && !graph.types.contains_key(*kind)) {
        Some(unknown) => Err(failed(format!(
            "No row has the undirected type '{}': pass a relationshipType, or use '*'",
            excerpt(unknown)
        ))),
        None => Ok((graph, configuration)),
    }
}

fn add_row(
    builder: &mut Builder,
    [source, target]: [&Value; 2],
    data: &Value,
    undirected: &[Name],
) -> Result<(), Error> {
    let data = entries(data)?;
    if let Some(unknown) = data.keys().find(|key| !DATA_KEYS.contains(&&***key)) {
        return Err(failed(format!(
            "gds.graph.project() does not take {} among its data: it takes {}",
            excerpt(unknown),
            DATA_KEYS.join(", ")
        )));
    }
    let [source_labels, source_properties, target_labels, target_properties, kind, properties] =
        DATA_KEYS.map(|key| data.get(key).unwrap_or(&Value::Null));
    // The first row of a node counts, whichever end it has the node at.
    if let Some(index) =
        (0..2).find(|index| data.contains_key(DATA_KEYS[*index]) != data.contains_key(DATA_KEYS[index + 2]))
    {
        return Err(failed(format!(
            "gds.graph.project() takes {} and {} together: one may be null",
            DATA_KEYS[index],
            DATA_KEYS[index + 2]
        )));
    }
    let mut add_node = |id: i64, labels: &Value, properties: &Value| match builder.add_node(id) {
        (node, true) => add_contents(builder, node, labels, entries(properties)?.iter()).map(|()| node),
        (node, false) => Ok(node),
    };
    let source = add_node(end_id(source, "the source")?, source_labels, source_properties)?;
    if *target == Value::Null {
        return Ok(());
    }
    let (target, kind) =
        (add_node(end_id(target, "the target")?, target_labels, target_properties)?, type_name(kind)?);
    let own = builder.of_type(&kind);
    own.is_undirected = undirected.iter().any(|named| &**named == "*" || *named == kind);
    own.add([source, target]);
    entries(properties)?.iter().try_for_each(|(key, value)| own.set(key, value))
}

/// The id of a node, or the integer that `internal.projectedId` has put into a list.
fn end_id(end: &Value, place: &str) -> Result<i64, Error> {
    node_id(items_of(end).first().unwrap_or(end), place)
}

fn entries(value: &Value) -> Result<&Map, Error> {
    static EMPTY: Map = Map::new();
    match value {
        Value::Null => Ok(&EMPTY),
        Value::Map(entries) => Ok(entries),
        other => Err(unexpected("a map", other)),
    }
}
