//! `….estimate`: the memory of an algorithm or a named graph.

use super::{
    modes::{Request, step_of},
    named_graph::readable_bytes,
    projection::{
        job_options,
        specification::{Element, Orientation, Specification},
    },
    resolver,
};
use crate::{
    Effect, Error, Identifier, Map, Value,
    executor::{DynContext, NestedStatement},
    procedures::{
        handler::{Call, CallResult},
        options::Options,
        values::{as_integer, count, list, map, text},
    },
};

/// Products of such counts and sizes fit 64 bits.
const COUNT_MAX: usize = usize::MAX >> 24;

#[derive(Default)]
struct Size {
    nodes: usize,
    relationships: usize,
    bytes: usize,
}

pub(super) async fn of_algorithm(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    let request = Request::parse(&step_of(call, session).await?)?;
    let mut size = if let Value::String(name) = &call.arguments[0] {
        let (definition, _) = resolver::find(name, request.job.owner.as_deref(), session).await?;
        let listed = |column| definition.listing.get(column).and_then(as_integer).unwrap_or(0) as usize;
        Size { nodes: listed("nodeCount"), relationships: listed("relationshipCount"), bytes: 0 }
    } else {
        let mut options = Options::new(call.name(), &call.arguments[0])?;
        let [nodes, relationships] = ["nodeProjection", "relationshipProjection"]
            .map(|key| options.value(key).unwrap_or_else(|| text("*")));
        size_of_graph(&nodes, &relationships, options, session).await?
    };
    let threads = request.job.start(session)?.threads();
    size.bytes = size.bytes.saturating_add(request.bytes(size.nodes, size.relationships, threads));
    answer(call, &size, session)
}

pub(super) async fn of_projection(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    let options = Options::new(call.name(), &call.arguments[2])?;
    let size = size_of_graph(&call.arguments[0], &call.arguments[1], options, session).await?;
    answer(call, &size, session)
}

/// Counts in the database, unless the options have the counts. A node counts for each of its labels, and a property as one number.
async fn size_of_graph(
    nodes: &Value,
    relationships: &Value,
    mut options: Options<'_>,
    session: &mut DynContext<'_>,
) -> Result<Size, Error> {
    let Specification { nodes, relationships, .. } =
        Specification::parse(nodes, relationships, &mut options)?;
    let given = [
        options.optional_count("nodeCount", 0..=COUNT_MAX)?,
        options.optional_count("relationshipCount", 0..=COUNT_MAX)?,
    ];
    job_options(&mut options, session).and(options.finish())?;
    let mut size = Size::default();
    for element in &nodes {
        let count = if let Some(all) = given[0] {
            all.div_ceil(nodes.len())
        } else {
            count_of(element, ["(", ")"], session).await?
        };
        size.nodes += count;
        size.bytes += count * (12 + 4 * relationships.len() + 8 * element.properties.len());
    }
    for element in &relationships {
        let count = match given[1] {
            Some(all) => all.div_ceil(relationships.len()),
            None => {
                count_of(element, ["()-[", "]->()"], session).await?
                    << usize::from(element.orientation == Orientation::Undirected)
            }
        };
        size.relationships += count;
        size.bytes += count * (4 + 8 * element.properties.len());
    }
    Ok(size)
}

async fn count_of(
    element: &Element,
    [open, close]: [&str; 2],
    session: &mut DynContext<'_>,
) -> Result<usize, Error> {
    let name = element.source.as_ref().map(|name| format!(":{}", Identifier(name))).unwrap_or_default();
    let mut statement = NestedStatement::parse(
        &format!("MATCH {open}{name}{close} RETURN count(*)"),
        Effect::Read,
        &session.run,
    )?;
    Ok(statement.execute(Map::new(), session).await?.first().and_then(as_integer).unwrap_or(0) as usize)
}

fn answer(call: Call<'_>, size: &Size, session: &DynContext<'_>) -> CallResult {
    let readable = readable_bytes(size.bytes);
    let percent = Value::Float(
        (1000.0 * size.bytes as f64 / session.run.context.memory_bytes_max as f64).ceil() / 10.0,
    );
    call.one_row(&[
        ("requiredMemory", text(&readable)),
        ("treeView", text(&format!("{}: {readable}", call.name()))),
        (
            "mapView",
            map([("name", text(call.name())), ("memoryUsage", text(&readable)), ("components", list([]))]),
        ),
        ("bytesMin", count(size.bytes)),
        ("bytesMax", count(size.bytes)),
        ("nodeCount", count(size.nodes)),
        ("relationshipCount", count(size.relationships)),
        ("heapPercentageMin", percent.clone()),
        ("heapPercentageMax", percent),
    ])
}
