//! The three ways to project a named graph.
//!
//! | module | is for |
//! |---|---|
//! | `native`, `specification` | by labels and types |
//! | `queries` | from a query for the nodes and one for the relationships |
//! | `aggregate` | from the rows of the calling statement |
//! | `builder` | what they all fill |

pub(super) mod aggregate;
mod builder;
mod native;
mod queries;
pub(super) mod specification;

use self::specification::Specification;
use super::{
    catalog::{Definition, SourceKind},
    job::{JobOptions, Stopwatch},
    named_graph::NamedGraph,
    resolver,
};
use crate::{
    Error, Value,
    effect::operators,
    executor::DynContext,
    plan::Operator,
    procedures::{
        handler::{Call, CallResult, Fields},
        options::Options,
        values::{count, failed, text},
    },
};

/// `gds.graph.project` and `gds.graph.project.cypher`
pub(super) async fn project(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    let (name, arguments, mut stopwatch) = (call.text(0)?, &call.arguments[1..], Stopwatch::start(session)?);
    let view = resolver::reserve(name, session).await?;
    let (kind, (graph, configuration)) = match call.name().ends_with("cypher") {
        true => (SourceKind::Queries(arguments.to_vec()), queries::load(arguments, session).await?),
        false => (SourceKind::Native(arguments.to_vec()), load_native(arguments, session).await?),
    };
    let mut fields = summary(name, &graph);
    if let Value::Map(entries) = &configuration {
        let keys = ["nodeProjection", "relationshipProjection", "nodeQuery", "relationshipQuery"];
        fields.extend(keys.into_iter().filter_map(|key| Some((key, entries.get(key)?.clone()))));
    }
    resolver::create(view, name, kind, graph, configuration, session).await?;
    fields.push(("projectMillis", stopwatch.lap(session)?));
    call.one_row(&fields)
}

/// Projects a graph again, in a transaction at its timestamp.
pub(super) async fn repeat(definition: &Definition, past: &mut DynContext<'_>) -> Result<NamedGraph, Error> {
    let source = &definition.source;
    (past.run.context.now, past.run.context.seed) = (source.now.clone(), source.seed);
    past.run.named_graphs.rebuilding = Some(Box::new((definition.name.clone(), NamedGraph::default())));
    match &source.kind {
        SourceKind::Native(arguments) => Ok(load_native(arguments, past).await?.0),
        SourceKind::Queries(arguments) => Ok(queries::load(arguments, past).await?.0),
        SourceKind::Statement { text, parameters } => aggregate::repeat(text, parameters, past).await,
    }
}

async fn load_native(
    arguments: &[Value],
    session: &mut DynContext<'_>,
) -> Result<(NamedGraph, Value), Error> {
    let mut options = Options::new("gds.graph.project", &arguments[2])?;
    let specification = Specification::parse(&arguments[0], &arguments[1], &mut options)?;
    let (job, configuration) = (job_options(&mut options, session)?.start(session)?, options.finish()?);
    let graph = native::load(&specification, &job, session).await?;
    // In a rebuild, an erasure may have taken the last entity with a name.
    if session.run.named_graphs.rebuilding.is_none() {
        native::check_names(&specification, &graph, session).await?;
    }
    Ok((graph, configuration))
}

pub(super) fn job_options(options: &mut Options<'_>, session: &DynContext<'_>) -> Result<JobOptions, Error> {
    let job = JobOptions::read(options, "gds.graph.project", "readConcurrency", session.run.context.seed)?;
    match job.owner {
        Some(_) => {
            Err(failed("A named graph belongs to the user who projects it: leave out the option username"))
        }
        None => Ok(job),
    }
}

fn summary(name: &str, graph: &NamedGraph) -> Fields {
    vec![
        ("graphName", text(name)),
        ("nodeCount", count(graph.ids.len())),
        ("relationshipCount", count(graph.relationship_count())),
    ]
}

/// Refuses a plan whose rows do not follow from a snapshot of the database.
fn check_repeatable(plan: &[Operator]) -> Result<(), Error> {
    let obstacle = operators(plan).find_map(|operator| match operator {
        _ if aggregate::is_finalizer(operator) => None,
        Operator::Procedure { procedure, .. } if !procedure.is_repeatable() => Some(&*procedure.name),
        Operator::LoadCsv(_) => Some("LOAD CSV"),
        _ if operator.has_volatile_operand() => Some("a random value"),
        _ => operator.writes().then_some("a write"),
    });
    obstacle.map_or(Ok(()), |obstacle| {
        Err(failed(format!(
            "Other nodes repeat a projection, so it cannot depend on {obstacle}: do that in a statement of its own, before"
        )))
    })
}

fn dangling(kind: &str) -> Error {
    failed(format!(
        "A relationship of the type {} has a node that is not projected: project that too, or set validateRelationships to false",
        crate::excerpt(kind)
    ))
}
