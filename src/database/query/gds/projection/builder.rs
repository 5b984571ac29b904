//! Collects nodes and relationships in any order, and sorts them into a [`NamedGraph`].

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kotoba_algorithms::{Adjacency, Job, Node};
use kotoba_base::hashed::HashMap;

use crate::{
    Error, Value,
    gds::{
        Name,
        column::Column,
        named_graph::{NamedGraph, NodeProperty, Relationships},
    },
    model::{
        excerpt::excerpt,
        meter::{MemoryReservation, Meter},
        text::kind_name,
    },
    procedures::values::{as_float, failed, items_of},
};

const NAME: &str = "The projection of a named graph";

/// How parallel relationships become one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aggregation {
    Single,
    Sum,
    Min,
    Max,
}

#[derive(Default)]
pub(super) struct Builder {
    ids: Vec<i64>,
    nodes: HashMap<i64, Node>,
    labels: BTreeMap<Name, Vec<Node>>,
    properties: BTreeMap<Name, (Option<Column>, BTreeSet<Name>)>,
    types: BTreeMap<Name, TypeBuilder>,
    /// Of labels' members and lists' items.
    value_bytes: usize,
    memory: MemoryReservation,
}

#[derive(Default)]
pub(super) struct TypeBuilder {
    pub(super) is_undirected: bool,
    /// One for each property, in the order of their names. `None`: parallel relationships stay.
    pub(super) aggregations: Option<Vec<Aggregation>>,
    edges: Vec<[Node; 2]>,
    /// A column may lack its last values.
    properties: BTreeMap<Name, Vec<f64>>,
}

impl Builder {
    /// Adds a node, unless it is known. Also returns whether it is new.
    pub(super) fn add_node(&mut self, id: i64) -> (Node, bool) {
        let next = self.ids.len() as Node;
        let node = *self.nodes.entry(id).or_insert(next);
        self.ids.extend((node == next).then_some(id));
        (node, node == next)
    }

    pub(super) fn find_node(&self, id: i64) -> Option<Node> {
        self.nodes.get(&id).copied()
    }

    /// Adds a label, and gives it to a node if there is one.
    pub(super) fn add_label(&mut self, label: &Name, node: Option<Node>) {
        self.value_bytes += 3 * size_of::<Node>();
        self.labels.entry(Arc::clone(label)).or_default().extend(node);
    }

    /// Adds a property for a label.
    pub(super) fn declare(&mut self, key: &Name, label: &Name) {
        self.properties.entry(Arc::clone(key)).or_default().1.insert(Arc::clone(label));
    }

    pub(super) fn set(&mut self, node: Node, key: &Name, value: &Value) -> Result<(), Error> {
        if *value == Value::Null {
            return Ok(());
        }
        self.value_bytes += 2 * size_of::<f64>() * items_of(value).len().saturating_sub(1);
        let column = self
            .properties
            .entry(Arc::clone(key))
            .or_default()
            .0
            .get_or_insert_with(|| Column::for_value(value));
        column.set(node as usize, value).ok_or_else(|| {
            failed(format!(
                "The property '{}' of the node with the id {} is {}: a named graph takes either numbers or lists of numbers",
                excerpt(key),
                self.ids[node as usize],
                kind_name(value)
            ))
        })
    }

    pub(super) fn of_type(&mut self, name: &Name) -> &mut TypeBuilder {
        self.types.entry(Arc::clone(name)).or_default()
    }

    /// Charges what it holds, and what [`Self::finish`] will need for that. To be called after each page of input.
    pub(super) fn charge(&mut self, meter: &Meter) -> Result<(), Error> {
        let stored = |own: &TypeBuilder| own.edges.len() << usize::from(own.is_undirected);
        if self.types.values().map(stored).sum::<usize>().max(self.ids.len()) > Adjacency::EDGES_MAX {
            return Err(failed(format!(
                "A named graph has at most {} nodes, and as many relationships",
                Adjacency::EDGES_MAX
            )));
        }
        meter.tick(self.types.len())?;
        let edges: usize =
            self.types.values().map(|own| stored(own) * (28 + 20 * own.properties.len())).sum();
        let nodes = self.ids.len() * (128 + 40 * self.properties.len() + 4 * self.types.len());
        let names = 256 * (self.labels.len() + self.types.len() + self.properties.len());
        self.memory.add(
            (edges + nodes + names + self.value_bytes).saturating_sub(self.memory.bytes()),
            NAME,
            meter,
        )
    }

    pub(super) fn finish(mut self, job: &Job, meter: &Meter) -> Result<NamedGraph, Error> {
        self.charge(meter)?;
        meter.tick(4 * self.ids.len())?;
        let (mut order, mut ranks) = (Vec::from_iter(0..self.ids.len() as Node), vec![0; self.ids.len()]);
        order.sort_unstable_by_key(|node| self.ids[*node as usize]);
        (0..).zip(&order).for_each(|(rank, node)| ranks[*node as usize] = rank);
        let mut graph = NamedGraph {
            ids: Arc::new(order.iter().map(|node| self.ids[*node as usize]).collect()),
            ..NamedGraph::default()
        };
        for (label, members) in self.labels {
            meter.tick(members.len())?;
            let mut members = Vec::from_iter(members.iter().map(|node| ranks[*node as usize]));
            members.sort_unstable();
            members.dedup();
            members.shrink_to_fit();
            graph.labels.insert(label, members.into());
        }
        for (key, (column, labels)) in self.properties {
            meter.tick(order.len())?;
            let column = column.unwrap_or(Column::Floats(Vec::new())).select(&order).into();
            graph.properties.insert(key, NodeProperty { column, labels });
        }
        for (name, own) in self.types {
            graph.types.insert(name, own.finish(&ranks, job)?);
        }
        Ok(graph)
    }
}

impl TypeBuilder {
    pub(super) fn add(&mut self, ends: [Node; 2]) {
        self.edges.push(ends);
    }

    /// Sets a property of the last relationship. Null only adds the property.
    pub(super) fn set(&mut self, key: &Name, value: &Value) -> Result<(), Error> {
        let column = self.properties.entry(Arc::clone(key)).or_default();
        if *value != Value::Null {
            column.resize(self.edges.len() - 1, f64::NAN);
            column.push(as_float(value).ok_or_else(|| {
                failed(format!(
                    "The relationship property '{}' has {}: a named graph takes only numbers",
                    excerpt(key),
                    kind_name(value)
                ))
            })?);
        }
        Ok(())
    }

    fn finish(self, ranks: &[Node], job: &Job) -> Result<Relationships, Error> {
        let Self { is_undirected, aggregations, mut edges, properties } = self;
        edges.iter_mut().for_each(|edge| *edge = edge.map(|node| ranks[node as usize]));
        let given = edges.len();
        if is_undirected {
            edges.extend_from_within(..);
            edges[given..].iter_mut().for_each(|edge| edge.reverse());
        }
        let (sorted, mut order) = Adjacency::from_edges(ranks.len(), &edges, job)?;
        drop(edges);
        if properties.is_empty() && aggregations.is_none() {
            return Ok(Relationships {
                adjacency: sorted.into(),
                properties: BTreeMap::new(),
                is_undirected,
            });
        }
        let value =
            |column: &[f64], edge: &u32| column.get(*edge as usize % given).copied().unwrap_or(f64::NAN);
        let by_values = |a: &u32, b: &u32| {
            properties.values().fold(Ordering::Equal, |order, column| {
                order.then(value(column, a).total_cmp(&value(column, b)))
            })
        };
        let mut columns = Vec::from_iter(properties.keys().map(|_| Vec::with_capacity(order.len())));
        let (mut merged, mut rest, mut work) =
            (Adjacency::with_capacity(0, 0), &mut order[..], job.counter());
        for node in 0..ranks.len() {
            let runs = sorted.neighbors(node).chunk_by(PartialEq::eq);
            for run in runs.clone() {
                work.add(4 * run.len())?;
                // The order of parallel relationships must not depend on how they were read.
                let parallel = rest.split_off_mut(..run.len()).expect("each edge has its index");
                parallel.sort_unstable_by(by_values);
                for (index, (input, output)) in properties.values().zip(&mut columns).enumerate() {
                    let values = parallel.iter().map(|edge| value(input, edge));
                    match &aggregations {
                        Some(aggregations) => output.push(aggregations[index].of(values)),
                        None => output.extend(values),
                    }
                }
            }
            if aggregations.is_some() {
                merged.push(runs.map(|run| run[0]));
            }
        }
        merged.shrink_to_fit();
        columns.iter_mut().for_each(Vec::shrink_to_fit);
        Ok(Relationships {
            adjacency: if aggregations.is_some() { merged } else { sorted }.into(),
            properties: properties.into_keys().zip(columns.into_iter().map(Arc::new)).collect(),
            is_undirected,
        })
    }
}

impl Aggregation {
    fn of(self, values: impl Iterator<Item = f64>) -> f64 {
        let combine = |a: f64, b: f64| match self {
            Self::Single => a,
            Self::Sum => a + b,
            Self::Min => a.min(b),
            Self::Max => a.max(b),
        };
        values
            .filter(|value| self == Self::Single || !value.is_nan())
            .reduce(combine)
            .unwrap_or(if self == Self::Sum { 0.0 } else { f64::NAN })
    }
}
