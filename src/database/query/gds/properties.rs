//! Streams, writes and drops the properties and relationships of a named graph.

use std::sync::Arc;

use super::{
    CachedGraph, Name,
    catalog::Step,
    job::{JobOptions, Stopwatch},
    named_graph::{NamedGraph, lookup, select},
    resolver, write_back,
};
use crate::{
    Error, Value,
    executor::DynContext,
    model::excerpt::excerpt,
    procedures::{
        handler::{Call, CallResult, Fields, rows, with_guard},
        options::{Options, names_of},
        values::{as_integer, count, failed, items_of, list, map, text, texts},
    },
};

fn names(call: &Call<'_>, index: usize) -> Result<Vec<Name>, Error> {
    names_of(&call.arguments[index]).ok_or_else(|| {
        failed(format!(
            "{} takes a string or a list of strings for {}",
            call.name(),
            call.procedure.arguments[index].0
        ))
    })
}

fn options<'a>(call: &Call<'a>) -> Result<Options<'a>, Error> {
    Options::new(call.name(), call.arguments.last().unwrap_or(&Value::Null))
}

/// The graph of a call, and its configuration.
async fn open(
    call: Call<'_>,
    mut options: Options<'_>,
    session: &mut DynContext<'_>,
) -> Result<(CachedGraph, Value), Error> {
    let job = JobOptions::read(&mut options, call.name(), "concurrency", session.run.context.seed)?;
    if call.procedure.writes() {
        options.count("writeConcurrency", job.threads, 1..)?;
    }
    let configuration = options.finish()?;
    let cached = resolver::open(call.text(0)?, job.owner.as_deref(), session).await?;
    if call.procedure.writes() {
        cached.graph.check_writable()?;
    }
    Ok((cached, configuration))
}

/// The nodes of some labels that have all of some properties. `*` stands for the labels that do.
fn nodes_having(graph: &NamedGraph, keys: &[Name], named: &[Name]) -> Result<Vec<u32>, Error> {
    let mut labels = select(&graph.labels, "label", named)?;
    for key in keys {
        let having = &graph.property(key)?.labels;
        labels.retain(|label| having.contains(label));
        if labels.is_empty() || named.iter().any(|label| &**label != "*" && !having.contains(label)) {
            return Err(failed(format!(
                "Only the labels {having:?} have the property '{}': ask for it separately",
                excerpt(key)
            )));
        }
    }
    Ok(graph.nodes_with(&labels))
}

/// `gds.graph.nodeProperty.stream` and `gds.graph.nodeProperties.stream`
pub(super) async fn stream_nodes(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    let (keys, mut options, has_key) =
        (names(&call, 1)?, options(&call)?, call.name().contains("Properties"));
    let lists_labels = options.boolean("listNodeLabels", false)?;
    let (cached, _) = open(call, options, session).await?;
    let (graph, nodes) = (Arc::clone(&cached.graph), nodes_having(&cached.graph, &keys, &names(&call, 2)?)?);
    let found = nodes.into_iter().flat_map(move |node| {
        let labels =
            graph.labels.iter().filter(|(_, members)| lists_labels && members.binary_search(&node).is_ok());
        let (id, labels) = (Value::Integer(graph.ids[node as usize]), texts(labels.map(|(label, _)| label)));
        Vec::from_iter(keys.iter().map(|key| {
            let value = graph.properties[key].column.get(node as usize);
            [id.clone()]
                .into_iter()
                .chain(has_key.then(|| text(key)))
                .chain([value, labels.clone()])
                .collect()
        }))
    });
    Ok(with_guard(rows(found)?, cached))
}

/// The function `gds.util.nodeProperty`.
pub(super) async fn node_property(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    let CachedGraph { graph, .. } = resolver::open(call.text(0)?, None, session).await?;
    let node = as_integer(&call.arguments[1]).and_then(|id| graph.ids.binary_search(&id).ok());
    let node =
        node.ok_or_else(|| failed("gds.util.nodeProperty() takes a node of the named graph, or its id"))?;
    let has_label = match call.text(3) {
        Ok("*") | Err(_) => true,
        Ok(label) => lookup(&graph.labels, "label", label)?.binary_search(&(node as u32)).is_ok(),
    };
    rows([vec![
        graph.property(call.text(2)?)?.column.present(node).filter(|_| has_label).unwrap_or(Value::Null),
    ]])
}

/// The ids of the ends, and the values of some properties, of each relationship of a type.
fn relationships(
    graph: &NamedGraph,
    kind: &str,
    keys: &[Name],
) -> Result<impl Iterator<Item = ([Value; 2], Vec<f64>)> + use<>, Error> {
    let (own, what) =
        (lookup(&graph.types, "relationship type", kind)?, format!("{} property", excerpt(kind)));
    let columns =
        keys.iter().map(|key| lookup(&own.properties, &what, key).cloned()).collect::<Result<Vec<_>, _>>()?;
    let (ids, adjacency) = (Arc::clone(&graph.ids), Arc::clone(&own.adjacency));
    Ok((0..adjacency.edge_count()).map(move |index| {
        (
            adjacency.edge(index).map(|node| Value::Integer(ids[node as usize])),
            columns.iter().map(|column| column[index]).collect(),
        )
    }))
}

/// `gds.graph.relationships.stream`, and the same with one or several properties.
pub(super) async fn stream_relationships(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    let (has_values, has_key) = (call.arguments.len() == 4, call.name().contains("Properties"));
    let (keys, named) =
        (if has_values { names(&call, 1)? } else { Vec::new() }, names(&call, call.arguments.len() - 2)?);
    let (cached, _) = open(call, options(&call)?, session).await?;
    let (graph, mut parts) = (&cached.graph, Vec::new());
    let kinds = select(&graph.types, "relationship type", &named)?;
    let has = |kind: &Name, key: &Name| graph.types[kind].properties.contains_key(key);
    for kind in &kinds {
        // Under `*` it is enough that some type has a property.
        let is_wanted = |key: &&Name| {
            has(kind, key) || named.contains(kind) || !kinds.iter().any(|other| has(other, key))
        };
        let (keys, name) = (Vec::from_iter(keys.iter().filter(is_wanted).cloned()), text(kind));
        parts.push(relationships(graph, kind, &keys)?.flat_map(move |([source, target], values)| {
            let start = vec![source, target, name.clone()];
            let row = |(key, value): (&Name, f64)| {
                start.iter().cloned().chain(has_key.then(|| text(key))).chain([Value::Float(value)]).collect()
            };
            if has_values { keys.iter().zip(values).map(row).collect() } else { vec![start] }
        }));
    }
    Ok(with_guard(rows(parts.into_iter().flatten())?, cached))
}

/// `gds.graph.nodeProperties.write`
pub(super) async fn write_nodes(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    let (keys, targets): (Vec<Name>, Vec<Value>) = (items_of(&call.arguments[1]).iter())
        .flat_map(|item| match item {
            Value::Map(renamed) => Vec::from_iter(crate::Map::clone(renamed)),
            Value::String(key) => vec![(Arc::clone(key), item.clone())],
            _ => vec![(Name::default(), item.clone())],
        })
        .unzip();
    let targets = names_of(&list(targets))
        .ok_or_else(|| failed("nodeProperties takes names, or maps from names to new names"))?;
    let ((cached, configuration), mut stopwatch) =
        (open(call, options(&call)?, session).await?, Stopwatch::start(session)?);
    let (graph, mut written) = (&cached.graph, 0);
    let nodes = nodes_having(graph, &keys, &names(&call, 2)?)?;
    for (key, target) in keys.iter().zip(&targets) {
        let row = |node: &u32| {
            Some(vec![
                Value::Integer(graph.ids[*node as usize]),
                graph.properties[key].column.present(*node as usize)?,
            ])
        };
        let rows: write_back::Input<'_> = Box::new(nodes.iter().filter_map(row));
        written += write_back::properties(target, rows, session).await?;
    }
    call.one_row(&[
        ("writeMillis", stopwatch.lap(session)?),
        ("graphName", call.arguments[0].clone()),
        ("nodeProperties", texts(std::collections::BTreeSet::from_iter(targets))),
        ("propertiesWritten", count(written)),
        ("configuration", configuration),
    ])
}

/// `gds.graph.relationship.write` and `gds.graph.relationshipProperties.write`
pub(super) async fn write_relationships(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    let (kind, mut keys) = (call.text(1)?, names(&call, 2)?);
    keys.retain(|key| !key.is_empty());
    let ((cached, configuration), mut stopwatch) =
        (open(call, options(&call)?, session).await?, Stopwatch::start(session)?);
    let rows = relationships(&cached.graph, kind, &keys)?.map(|([source, target], values)| {
        let present = keys.iter().cloned().zip(values).filter(|(_, value)| !value.is_nan());
        vec![source, target, map(present.map(|(key, value)| (key, Value::Float(value))))]
    });
    let written = write_back::relationships(kind, Box::new(rows), session).await?;
    call.one_row(&[
        ("writeMillis", stopwatch.lap(session)?),
        ("graphName", call.arguments[0].clone()),
        ("relationshipType", text(kind)),
        ("relationshipProperty", keys.first().cloned().map_or(Value::Null, Value::String)),
        ("relationshipProperties", texts(&keys)),
        ("relationshipsWritten", count(written)),
        ("propertiesWritten", count(written * keys.len())),
        ("configuration", configuration),
    ])
}

/// `gds.graph.nodeProperties.drop` and `gds.graph.relationships.drop`
pub(super) async fn drop_part(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    let (name, mut options) =
        (call.text(0)?, Options::new(call.name(), call.arguments.get(2).unwrap_or(&Value::Null))?);
    let (job, must_exist) = (
        JobOptions::read(&mut options, call.name(), "concurrency", 0)?,
        options.boolean("failIfMissing", true)?,
    );
    let mut keys = options.finish().and(names(&call, 1))?;
    if !must_exist {
        let cached = resolver::open(name, job.owner.as_deref(), session).await?;
        keys.retain(|key| cached.graph.properties.contains_key(key));
    }
    let step = Step { procedure: call.name().into(), argument: texts(keys), seed: 0 };
    let mut fields = resolver::append(name, job.owner.as_deref(), step, session).await?;
    fields.push(("graphName", text(name)));
    call.one_row(&fields)
}

pub(super) fn remove_properties(graph: &mut NamedGraph, keys: &Value) -> Result<Fields, Error> {
    let mut removed = 0;
    for key in names_of(keys).unwrap_or_default() {
        removed += graph.nodes_with(&graph.property(&key)?.labels).len();
        graph.properties.remove(&key);
    }
    Ok(vec![("nodeProperties", keys.clone()), ("propertiesRemoved", count(removed))])
}

pub(super) fn remove_type(graph: &mut NamedGraph, kind: &Value) -> Result<Fields, Error> {
    let kind = names_of(kind).and_then(|mut kinds| kinds.pop()).unwrap_or_default();
    let own = lookup(&graph.types, "relationship type", &kind)?;
    let removed = count(own.adjacency.edge_count());
    let properties = map(own.properties.keys().map(|key| (&**key, removed.clone())));
    graph.types.remove(&kind);
    Ok(vec![
        ("relationshipType", text(&kind)),
        ("deletedRelationships", removed),
        ("deletedProperties", properties),
    ])
}
