//! Shortest paths.

use std::{collections::BTreeSet, sync::Arc};

use kotoba_algorithms::{Job, Node, shortest_paths::PathTree};

use super::{Algorithm, Footprint, Invocation, Kernel, Mode, Output, Product};
use crate::{
    BoxFuture, EntityKind, Error, Map, NodeId, Path, Relationship, RelationshipId, Value,
    executor::DynContext,
    gds::view::{View, Weights, node_ids},
    procedures::{
        handler::{Fields, RowSource, Rows, next_page},
        options::Options,
        values::{as_integer, count, failed, items_of, list, map},
    },
};

const SOURCE_TARGET: Algorithm = Algorithm {
    name: "shortestPath.dijkstra",
    description: "A shortest path from a source to each of some targets.",
    product: Product::Paths,
    weights: Weights::NotNegative,
    stream_columns: "index :: INTEGER, sourceNode :: INTEGER, targetNode :: INTEGER, totalCost :: FLOAT, nodeIds :: LIST<INTEGER>, \
        costs :: LIST<FLOAT>, path :: PATH",
    stats_columns: "",
    configure: |options, call| match [node_ids(options, "targetNode")?, node_ids(options, "targetNodes")?] {
        [one, many] if one.is_empty() == many.is_empty() => {
            Err(failed("Dijkstra needs either the option targetNode or targetNodes"))
        }
        both => dijkstra(options, call, both.concat()),
    },
};

pub(super) const ALGORITHMS: &[Algorithm] = &[
    SOURCE_TARGET,
    Algorithm {
        name: "allShortestPaths.dijkstra",
        description: "A shortest path from a source to each node that it reaches.",
        configure: |options, call| dijkstra(options, call, Vec::new()),
        ..SOURCE_TARGET
    },
    Algorithm {
        name: "allShortestPaths",
        description: "The distance between each two nodes that a path connects.",
        product: Product::Distances,
        stream_columns: "sourceNodeId :: INTEGER, targetNodeId :: INTEGER, distance :: FLOAT",
        configure: |_, _| {
            Ok(Kernel::new(Footprint::new(64, 0), |_, _| Ok((Output::Distances, Fields::new()))))
        },
        ..SOURCE_TARGET
    },
];

/// The result of one search.
pub(crate) struct Paths {
    tree: PathTree,
    /// Nearest first.
    targets: Vec<Node>,
    /// Whether `write` stores the nodes' ids, and their costs.
    writes: [bool; 2],
}

/// Without targets, every node is one.
fn dijkstra(options: &mut Options<'_>, call: Invocation, targets: Vec<i64>) -> Result<Kernel, Error> {
    let source = options
        .get("sourceNode", "a node or its id", as_integer)?
        .ok_or_else(|| options.missing("sourceNode"))?;
    let is_write = call.mode == Mode::Write;
    let writes = [
        is_write && options.boolean("writeNodeIds", false)?,
        is_write && options.boolean("writeCosts", false)?,
    ];
    Ok(Kernel::new(Footprint::new(96, 0), move |view, job| {
        let (source, wanted) = (
            view.find(&[source], "source node")?[0],
            BTreeSet::from_iter(view.find(&targets, "target node")?),
        );
        let (mut tree, mut targets) = (PathTree::new(view.nodes.len()), Vec::new());
        let is_last = |node| {
            targets.extend((wanted.is_empty() || wanted.contains(&node)).then_some(node));
            targets.len() == wanted.len()
        };
        tree.search(&view.graph, source, is_last, &mut job.counter())?;
        Ok((Output::Paths(Paths { tree, targets, writes }), Fields::new()))
    }))
}

impl Paths {
    /// The ends and the cost of each.
    pub(in crate::gds) fn pairs(&self) -> impl Iterator<Item = ([Node; 2], f64)> {
        self.targets
            .iter()
            .map(|target| ([self.tree.settled[0], *target], self.tree.distances[*target as usize]))
    }

    /// The ids of a path's nodes, and their distances.
    fn steps(&self, target: Node, view: &View) -> [Value; 2] {
        let nodes = self.tree.path_to(target);
        let cost = |node: &Node| Value::Float(self.tree.distances[*node as usize]);
        [list(nodes.iter().map(|node| view.id_value(*node))), list(nodes.iter().map(cost))]
    }

    /// The properties of the relationship that `write` makes of a path.
    pub(in crate::gds) fn properties(&self, target: Node, view: &View) -> Value {
        let steps = self.writes.contains(&true).then(|| self.steps(target, view)).into_iter().flatten();
        let wanted = ["nodeIds", "costs"]
            .into_iter()
            .zip(steps)
            .zip(self.writes)
            .filter(|entry| entry.1)
            .map(|entry| entry.0);
        map(wanted.chain([("totalCost", Value::Float(self.tree.distances[target as usize]))]))
    }
}

/// The rows of Dijkstra's algorithm.
pub(in crate::gds) struct PathRows {
    pub(in crate::gds) view: View,
    pub(in crate::gds) paths: Paths,
    pub(in crate::gds) yields_steps: bool,
    pub(in crate::gds) yields_path: bool,
    pub(in crate::gds) taken: usize,
}

impl RowSource for PathRows {
    fn next<'a>(&'a mut self, session: &'a mut DynContext<'_>) -> BoxFuture<'a, Result<Option<Rows>, Error>> {
        let Self { view, paths, .. } = &*self;
        let mut page = next_page(&mut (self.taken..paths.targets.len()).map(|index| {
            let target = paths.targets[index];
            let [ids, costs] =
                if self.yields_steps { paths.steps(target, view) } else { [Value::Null, Value::Null] };
            let total = Value::Float(paths.tree.distances[target as usize]);
            vec![
                count(index),
                view.id_value(paths.tree.settled[0]),
                view.id_value(target),
                total,
                ids,
                costs,
                Value::Null,
            ]
        }));
        Box::pin(async move {
            if let Some(rows) = &mut page {
                if self.yields_path {
                    add_paths(rows, self.taken, session).await?;
                }
                self.taken += rows.len();
            }
            Ok(page)
        })
    }
}

/// A path has the nodes of the database, and virtual relationships. A node that the database lacks is virtual too.
async fn add_paths(rows: &mut Rows, first: usize, session: &mut DynContext<'_>) -> Result<(), Error> {
    let ids = Vec::from_iter(BTreeSet::from_iter(
        rows.iter().flat_map(|row| items_of(&row[4])).filter_map(as_integer),
    ));
    let found = session.entities_with_ids(EntityKind::Node, &ids).await?;
    let env = session.run.env();
    let node = |id: i64| match found[ids.partition_point(|other| *other < id)].first() {
        Some(Value::Node(node)) => Arc::clone(node),
        _ => crate::Node::bare(NodeId(env.virtual_id())),
    };
    for (index, row) in (first..).zip(rows) {
        let nodes = Vec::from_iter(items_of(&row[4]).iter().filter_map(as_integer).map(node));
        let kind: Arc<str> = format!("PATH_{index}").into();
        let costs = Vec::from_iter(items_of(&row[5]).iter().filter_map(crate::procedures::values::as_float));
        let step = |(ends, costs): (&[Arc<crate::Node>], &[f64])| {
            let properties = Map::from([("cost".into(), Value::Float(costs[1] - costs[0]))]);
            Arc::new(Relationship {
                id: RelationshipId(env.virtual_id()),
                kind: Arc::clone(&kind),
                start: ends[0].id,
                end: ends[1].id,
                properties,
            })
        };
        let relationships = nodes.windows(2).zip(costs.windows(2)).map(step).collect();
        row[6] = Value::Path(Path { nodes, relationships }.into());
    }
    Ok(())
}

/// The rows of all pairs, from one source after the other.
pub(in crate::gds) struct DistanceRows {
    view: View,
    job: Job,
    tree: PathTree,
    next_source: Node,
    taken: usize,
}

impl DistanceRows {
    pub(in crate::gds) fn new(view: View, job: Job) -> Self {
        Self { tree: PathTree::new(view.nodes.len()), view, job, next_source: 0, taken: 0 }
    }

    fn page(&mut self) -> Result<Option<Rows>, Error> {
        let Self { view, job, tree, next_source, taken } = self;
        if *taken == tree.settled.len() {
            if *next_source as usize == view.nodes.len() {
                return Ok(None);
            }
            job.report(*next_source as usize, view.nodes.len());
            tree.search(&view.graph, *next_source, |_| false, &mut job.counter())?;
            // As in GDS, only a weighted search has a row from a node to itself.
            (*next_source, *taken) = (*next_source + 1, usize::from(view.graph.weights.is_none()));
        }
        let row = |target: &Node| {
            vec![
                view.id_value(tree.settled[0]),
                view.id_value(*target),
                Value::Float(tree.distances[*target as usize]),
            ]
        };
        let rows = next_page(&mut tree.settled[*taken..].iter().map(row)).unwrap_or_default();
        *taken += rows.len();
        Ok(Some(rows))
    }
}

impl RowSource for DistanceRows {
    fn next<'a>(&'a mut self, _: &'a mut DynContext<'_>) -> BoxFuture<'a, Result<Option<Rows>, Error>> {
        Box::pin(std::future::ready(self.page()))
    }
}
