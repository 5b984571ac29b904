//! Runs an algorithm, and streams, summarises or stores its result.

use std::sync::Arc;

use kotoba_algorithms::{Adjacency, Graph, Job, NO_NODE, Node};

use super::{
    Name,
    algorithms::{
        Algorithm, Footprint, Invocation, Kernel, Mode, NodeValues, Output, Product,
        paths::{DistanceRows, PathRows},
    },
    catalog::Step,
    job::{JobOptions, Stopwatch},
    named_graph::{NamedGraph, NodeProperty, Relationships},
    resolver,
    view::{Filter, View},
    write_back,
};
use crate::{
    EntityRef, Error, Map, Value,
    executor::DynContext,
    model::{excerpt::excerpt, meter::MemoryReservation},
    procedures::{
        handler::{Call, CallResult, Fields, rows, with_guard},
        options::Options,
        values::{count, failed, map},
    },
};

/// A call of an algorithm whose options are valid.
pub(super) struct Request {
    name: Name,
    mode: Mode,
    pub(super) job: JobOptions,
    filter: Filter,
    kernel: Kernel,
    /// The property and the relationship type that `mutate` or `write` makes, where it does.
    property: Name,
    kind: Name,
    configuration: Value,
}

struct Outcome {
    view: View,
    output: Output,
    fields: Fields,
    job: Job,
    memory: MemoryReservation,
}

pub(super) async fn run(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    let (name, step, mut stopwatch) =
        (call.text(0)?, step_of(call, session).await?, Stopwatch::start(session)?);
    let request = Request::parse(&step)?;
    if request.mode == Mode::Mutate {
        return call.one_row(&resolver::append(name, request.job.owner.as_deref(), step, session).await?);
    }
    let cached = resolver::open(name, request.job.owner.as_deref(), session).await?;
    if request.mode == Mode::Write {
        cached.graph.check_writable()?;
    }
    let Outcome { view, output, mut fields, job, memory } =
        request.compute(&cached.graph, &mut stopwatch, session)?;
    if request.mode == Mode::Stream {
        return Ok(with_guard(stream(call, view, output, job)?, (cached, memory)));
    }
    if request.mode == Mode::Write {
        fields.push(request.write(&view, &output, session).await?);
        fields.push(("writeMillis", stopwatch.lap(session)?));
    }
    call.one_row(&fields)
}

/// A call as the catalog stores it, with ids in place of nodes.
pub(super) async fn step_of(call: Call<'_>, session: &mut DynContext<'_>) -> Result<Step, Error> {
    let mut options =
        if let Value::Map(options) = &call.arguments[1] { Map::clone(options) } else { Map::new() };
    let mut nodes = Vec::new();
    for value in options.values_mut() {
        let items = match value {
            Value::List(items) => &mut Arc::make_mut(items)[..],
            single => std::slice::from_mut(single),
        };
        nodes.extend(items.iter_mut().filter(|item| matches!(item, Value::Node(_))));
    }
    let entities = Vec::from_iter(nodes.iter().filter_map(|node| EntityRef::of(node)));
    let ids = session.graph.numeric_ids(&entities).await?;
    nodes.into_iter().zip(ids).for_each(|(node, id)| *node = Value::Integer(id));
    Ok(Step {
        procedure: call.name().into(),
        argument: Value::Map(options.into()),
        seed: session.run.env().draw(),
    })
}

/// Adds the result of an algorithm to a named graph.
pub(super) fn mutate(
    graph: &mut NamedGraph,
    step: &Step,
    session: &mut DynContext<'_>,
) -> Result<Fields, Error> {
    let (request, mut stopwatch) = (Request::parse(step)?, Stopwatch::start(session)?);
    let taken = match &*request.kind {
        "" => {
            graph.properties.contains_key(&request.property).then_some(("node property", &request.property))
        }
        kind => graph.types.contains_key(kind).then_some(("relationship type", &request.kind)),
    };
    if let Some((what, name)) = taken {
        return Err(failed(format!(
            "The {what} '{}' already exists in the named graph: choose another name",
            excerpt(name)
        )));
    }
    let Outcome { view, output, mut fields, job, memory: _memory } =
        request.compute(graph, &mut stopwatch, session)?;
    fields.push(match output {
        Output::Nodes(values) => {
            let mut positions = vec![NO_NODE; graph.ids.len()];
            (0..).zip(&view.nodes).for_each(|(position, node)| positions[*node as usize] = position);
            let column = values.stored().select(&positions).into();
            graph.properties.insert(request.property, NodeProperty { column, labels: view.labels });
            ("nodePropertiesWritten", count(view.nodes.len()))
        }
        Output::Similarities(pairs) => request.add_type(graph, &view, &mut pairs.into_iter(), &job)?,
        Output::Paths(paths) => request.add_type(graph, &view, &mut paths.pairs(), &job)?,
        Output::Distances => unreachable!("distances are only streamed"),
    });
    fields.push(("mutateMillis", stopwatch.lap(session)?));
    Ok(fields)
}

fn stream(call: Call<'_>, view: View, output: Output, job: Job) -> CallResult {
    match output {
        Output::Nodes(values) => {
            let width = call.procedure.columns.len();
            rows((0..view.nodes.len()).filter_map(move |node| {
                let own = values.columns.iter().map(|column| column.get(node)).chain([Value::Null]);
                values
                    .includes(node)
                    .then(|| [Value::Integer(view.id(node))].into_iter().chain(own).take(width).collect())
            }))
        }
        Output::Similarities(pairs) => rows(pairs.into_iter().map(move |([a, b], similarity)| {
            vec![view.id_value(a), view.id_value(b), Value::Float(similarity)]
        })),
        Output::Paths(paths) => {
            let yields_steps = ["nodeIds", "costs", "path"].iter().any(|column| call.yields(column));
            Ok(Box::new(PathRows { view, paths, yields_steps, yields_path: call.yields("path"), taken: 0 }))
        }
        Output::Distances => Ok(Box::new(DistanceRows::new(view, job))),
    }
}

impl NodeValues {
    fn includes(&self, node: usize) -> bool {
        self.included.get(node).is_none_or(|is_included| *is_included)
    }

    fn stored(&self) -> &super::column::Column {
        self.columns.last().expect("an algorithm has a result")
    }
}

impl Request {
    pub(super) fn parse(step: &Step) -> Result<Self, Error> {
        let Step { procedure: name, argument, seed } = step;
        let (algorithm, mode) = Algorithm::of_procedure(name)
            .ok_or_else(|| failed(format!("This node has no {name}: upgrade it")))?;
        let mut options = Options::new(name, argument)?;
        let (job, filter) = (
            JobOptions::read(&mut options, name, "concurrency", *seed)?,
            Filter::read(&mut options, algorithm.weights)?,
        );
        let mut target = |suffix: &str| options.name(&format!("{}{suffix}", mode.name()));
        let (property, kind) = match (mode, algorithm.product) {
            (Mode::Stream | Mode::Stats, _) | (_, Product::Distances) => Default::default(),
            (_, Product::NodeProperty) => (target("Property")?, Name::default()),
            (_, Product::Similarities) => (target("Property")?, target("RelationshipType")?),
            (_, Product::Paths) => ("totalCost".into(), target("RelationshipType")?),
        };
        if mode == Mode::Write {
            // An upper bound: one thread writes.
            options.count("writeConcurrency", job.threads, 1..)?;
        }
        let kernel = (algorithm.configure)(&mut options, Invocation { mode, seed: *seed })?;
        Ok(Self {
            name: Arc::clone(name),
            mode,
            job,
            filter,
            kernel,
            property,
            kind,
            configuration: options.finish()?,
        })
    }

    /// The memory of the algorithm and its view, without copies of node properties.
    pub(super) fn bytes(&self, nodes: usize, relationships: usize, threads: usize) -> usize {
        const VIEW_NODE_BYTES: usize = 24;
        const NEIGHBOR_BYTES: usize = 64;
        let Footprint { per_node, per_node_and_thread, graph_copies, per_relationship, neighbors, .. } =
            self.kernel.footprint;
        let per_node = neighbors
            .min(nodes)
            .saturating_mul(NEIGHBOR_BYTES)
            .saturating_add(VIEW_NODE_BYTES + per_node + per_node_and_thread * threads);
        let per_relationship =
            per_relationship + (1 + graph_copies) * if self.filter.weight.is_some() { 12 } else { 4 };
        nodes.saturating_mul(per_node).saturating_add(relationships.saturating_mul(per_relationship))
    }

    fn compute(
        &self,
        graph: &NamedGraph,
        stopwatch: &mut Stopwatch,
        session: &mut DynContext<'_>,
    ) -> Result<Outcome, Error> {
        let (job, mut memory, meter) =
            (self.job.start(session)?, MemoryReservation::default(), &session.run.meter);
        memory.add(
            self.bytes(graph.ids.len(), graph.relationship_count(), job.threads()),
            &self.name,
            meter,
        )?;
        for key in &self.kernel.footprint.properties {
            memory.add(2 * graph.property(key)?.column.bytes() + 32 * graph.ids.len(), &self.name, meter)?;
        }
        meter.tick(memory.bytes() / 16)?;
        let view = View::new(graph, &self.filter, &job)?;
        let preparation = stopwatch.lap(session)?;
        let (output, mut fields) = (self.kernel.compute)(&view, &job)?;
        fields.extend([
            ("nodeCount", count(view.nodes.len())),
            ("preProcessingMillis", preparation),
            // This includes the statistics.
            ("computeMillis", stopwatch.lap(session)?),
            ("postProcessingMillis", Value::Integer(0)),
            ("configuration", self.configuration.clone()),
        ]);
        Ok(Outcome { view, output, fields, job, memory })
    }

    fn add_type(
        self,
        graph: &mut NamedGraph,
        view: &View,
        pairs: &mut dyn Iterator<Item = ([Node; 2], f64)>,
        job: &Job,
    ) -> Result<(&'static str, Value), Error> {
        let (edges, values): (Vec<_>, Vec<_>) =
            pairs.map(|(ends, value)| (ends.map(|node| view.nodes[node as usize]), value)).unzip();
        if graph.relationship_count() + edges.len() > Adjacency::EDGES_MAX {
            return Err(failed(format!(
                "A named graph has at most {} relationships: lower topK",
                Adjacency::EDGES_MAX
            )));
        }
        let Graph { adjacency, weights, is_undirected } =
            Graph::from_edges(graph.ids.len(), &edges, Some(&values), false, job)?;
        let properties = [(self.property, weights.unwrap_or_default())].into();
        graph.types.insert(self.kind, Relationships { adjacency, properties, is_undirected });
        Ok(("relationshipsWritten", count(edges.len())))
    }

    async fn write(
        &self,
        view: &View,
        output: &Output,
        session: &mut DynContext<'_>,
    ) -> Result<(&'static str, Value), Error> {
        let row = |[source, target]: [Node; 2], properties| {
            vec![view.id_value(source), view.id_value(target), properties]
        };
        let rows: write_back::Input<'_> = match output {
            Output::Nodes(values) => {
                let nodes = (0..view.nodes.len()).filter(|node| values.includes(*node));
                let rows = Box::new(
                    nodes.map(|node| vec![Value::Integer(view.id(node)), values.stored().get(node)]),
                );
                let written = if values.seed_property.as_ref() == Some(&self.property) {
                    write_back::changed_properties(&self.property, rows, session).await?
                } else {
                    write_back::properties(&self.property, rows, session).await?
                };
                return Ok(("nodePropertiesWritten", count(written)));
            }
            Output::Similarities(pairs) => Box::new(
                pairs
                    .iter()
                    .map(|pair| row(pair.0, map([(Arc::clone(&self.property), Value::Float(pair.1))]))),
            ),
            Output::Paths(paths) => {
                Box::new(paths.pairs().map(|(ends, _)| row(ends, paths.properties(ends[1], view))))
            }
            Output::Distances => unreachable!("distances are only streamed"),
        };
        Ok(("relationshipsWritten", count(write_back::relationships(&self.kind, rows, session).await?)))
    }
}
