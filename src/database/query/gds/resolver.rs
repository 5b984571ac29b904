//! From a name to a graph in memory: the catalog says what it is, and this node's cache or a rebuild provides it.

use std::sync::Arc;

use super::{
    CatalogChange, CatalogView, ErasureState, Name,
    catalog::{Change, Definition, OWNER_ID, Source, SourceKind, Step},
    modes,
    named_graph::NamedGraph,
    projection, properties,
};
use crate::{
    Error, Map, Share, SideKind, Value,
    executor::DynContext,
    model::excerpt::excerpt,
    procedures::{handler::Fields, values::failed},
};

/// A named graph, whose memory is charged while a cache or a statement has it.
#[derive(Clone, Debug)]
pub struct CachedGraph {
    pub(super) graph: Arc<NamedGraph>,
    steps: usize,
    /// From before it was read.
    pub erasure: ErasureState,
    memory: Arc<Share>,
}

impl CachedGraph {
    pub fn bytes(&self) -> usize {
        self.memory.bytes()
    }

    fn new(
        graph: NamedGraph,
        steps: usize,
        erasure: ErasureState,
        session: &mut DynContext<'_>,
    ) -> Result<Self, Error> {
        session.run.meter.release_abandoned();
        let mut memory =
            Share::new(session.graph.pool(), "a statement", session.run.context.memory_bytes_max);
        let refusal = |limit| {
            Error::run(
                Error::MEMORY,
                "",
                format!("The named graph needs {limit}: project less, or drop other graphs"),
            )
        };
        memory.try_hold(graph.bytes()).map_err(refusal)?;
        Ok(Self { graph: graph.into(), steps, erasure, memory: memory.into() })
    }
}

/// What a statement knows of named graphs.
#[derive(Debug, Default)]
pub(crate) struct StatementState {
    /// Its text, if it has the aggregate `gds.graph.project`.
    pub(crate) text: Option<Name>,
    /// The graph that it used last, and the owner that it named. A function may ask for it in each row.
    opened: Option<Box<(Name, Option<Name>, CachedGraph)>>,
    /// It runs again to rebuild the graph with this name, and leaves that here.
    pub(super) rebuilding: Option<Box<(Name, NamedGraph)>>,
}

pub(super) fn not_found(name: &str, session: &DynContext<'_>) -> Error {
    // Clients look for these words.
    failed(format!(
        "Graph with name `{}` does not exist on database `{}`: gds.graph.list shows those that do",
        excerpt(name),
        session.run.context.database
    ))
}

pub(super) async fn find(
    name: &str,
    owner: Option<&str>,
    session: &mut DynContext<'_>,
) -> Result<(Definition, ErasureState), Error> {
    let view = session.host()?.catalog().await?;
    Ok((view.find(name, owner)?.cloned().ok_or_else(|| not_found(name, session))?, view.erasure))
}

pub(super) async fn open(
    name: &str,
    owner: Option<&str>,
    session: &mut DynContext<'_>,
) -> Result<CachedGraph, Error> {
    if let Some(last) =
        session.run.named_graphs.opened.as_ref().filter(|last| (&*last.0, last.1.as_deref()) == (name, owner))
    {
        return Ok(last.2.clone());
    }
    let (definition, erasure) = find(name, owner, session).await?;
    let cached = materialize(&definition, erasure, session).await?;
    session.run.named_graphs.opened =
        Some(Box::new((definition.name, owner.map(Name::from), cached.clone())));
    Ok(cached)
}

pub(super) async fn materialize(
    definition: &Definition,
    erasure: ErasureState,
    session: &mut DynContext<'_>,
) -> Result<CachedGraph, Error> {
    let is_usable = |cached: &CachedGraph| {
        (cached.erasure == erasure || mutant!(CachedGraphOutlivesErasure))
            && cached.steps <= definition.steps.len()
    };
    let cached = session.host()?.cached_graph(definition.id).filter(is_usable);
    if let Some(cached) = cached.as_ref().filter(|cached| cached.steps == definition.steps.len()) {
        return Ok(cached.clone());
    }
    let rebuilt = Box::pin(rebuild(definition, cached, erasure, session)).await.map_err(|error| Error {
        message: format!(
            "The graph '{}' cannot be rebuilt on this node. {}",
            excerpt(&definition.name),
            error.message
        ),
        ..error
    })?;
    session.host()?.cache_graph(definition.id, rebuilt.clone());
    Ok(rebuilt)
}

async fn rebuild(
    definition: &Definition,
    earlier: Option<CachedGraph>,
    erasure: ErasureState,
    session: &mut DynContext<'_>,
) -> Result<CachedGraph, Error> {
    let mut cached = if let Some(earlier) = earlier {
        earlier
    } else {
        let mut past = session.begin_side(SideKind::Past(definition.timestamp)).await?;
        let graph = projection::repeat(definition, &mut past).await?;
        drop(past);
        CachedGraph::new(graph, 0, erasure, session)?
    };
    while let Some(step) = definition.steps.get(cached.steps) {
        cached = apply(&cached, step, session)?.0;
    }
    if cached.graph.digest() != definition.digest
        && !session.host()?.catalog().await?.erasure.affects(definition.timestamp)
    {
        return Err(failed(
            "Its definition gives another graph than it first did, as a LIMIT without ORDER BY or an upgrade can cause: drop it, and \
             project it again",
        ));
    }
    Ok(cached)
}

fn apply(
    before: &CachedGraph,
    step: &Step,
    session: &mut DynContext<'_>,
) -> Result<(CachedGraph, Fields), Error> {
    let mut graph = NamedGraph::clone(&before.graph);
    let fields = match &*step.procedure {
        "gds.graph.nodeProperties.drop" => properties::remove_properties(&mut graph, &step.argument)?,
        "gds.graph.relationships.drop" => properties::remove_type(&mut graph, &step.argument)?,
        _ => modes::mutate(&mut graph, step, session)?,
    };
    Ok((CachedGraph::new(graph, before.steps + 1, before.erasure, session)?, fields))
}

/// The catalog, if the user may create a graph with this name in it.
pub(super) async fn reserve(name: &str, session: &mut DynContext<'_>) -> Result<CatalogView, Error> {
    session.host()?.snapshot_timestamp()?;
    let view = session.host()?.catalog().await?;
    view.catalog.check_name(&view.user, name)?;
    Ok(view)
}

/// Enters a graph that was read from the transaction's snapshot into the catalog.
pub(super) async fn create(
    view: CatalogView,
    name: &str,
    kind: SourceKind,
    graph: NamedGraph,
    configuration: Value,
    session: &mut DynContext<'_>,
) -> Result<(), Error> {
    let (timestamp, context) = (session.host()?.snapshot_timestamp()?, &session.run.context);
    let mut definition = Definition {
        id: session.run.env().draw(),
        owner: view.user,
        name: name.into(),
        timestamp,
        source: Source { kind, now: context.now.clone(), seed: context.seed },
        steps: Vec::new(),
        digest: 0,
        listing: Map::from([
            ("configuration".into(), configuration),
            ("creationTime".into(), Value::DateTime(context.now.clone())),
        ]),
    };
    definition.listing.extend(view.user_id.map(|id| (OWNER_ID.into(), Value::String(id.into()))));
    summarize(&mut definition, &graph, session)?;
    let (id, cached) = (definition.id, CachedGraph::new(graph, 0, view.erasure, session)?);
    change(Change::Create(definition), session).await?;
    // Otherwise the transaction may have read what is erased by now.
    if !view.erasure.affects(timestamp) {
        session.host()?.cache_graph(id, cached);
    }
    Ok(())
}

/// Takes a step on this node, and records it for the others.
pub(super) async fn append(
    name: &str,
    owner: Option<&str>,
    step: Step,
    session: &mut DynContext<'_>,
) -> Result<Fields, Error> {
    // An attempt fails only if a concurrent step has succeeded.
    loop {
        let (mut definition, erasure) = find(name, owner, session).await?;
        let before = materialize(&definition, erasure, session).await?;
        let ((after, fields), id) = (apply(&before, &step, session)?, definition.id);
        definition.steps.push(step.clone());
        summarize(&mut definition, &after.graph, session)?;
        if change(Change::Append(definition), session).await? {
            session.host()?.cache_graph(id, after);
            return Ok(fields);
        }
    }
}

pub(super) async fn change(change: Change, session: &mut DynContext<'_>) -> Result<bool, Error> {
    session.run.named_graphs.opened = None;
    Ok(session.host()?.change_catalog(&CatalogChange(change)).await?)
}

fn summarize(definition: &mut Definition, graph: &NamedGraph, session: &DynContext<'_>) -> Result<(), Error> {
    session.run.meter.tick(graph.bytes() / 16)?;
    let fields = graph
        .describe()
        .into_iter()
        .chain([("modificationTime", Value::DateTime(session.run.context.now.clone()))]);
    definition.listing.extend(fields.map(|(name, value)| (name.into(), value)));
    definition.digest = graph.digest();
    Ok(())
}
