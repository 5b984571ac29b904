//! The part of a named graph that an algorithm reads: some labels, some types, and one weight.

use std::{collections::BTreeSet, sync::Arc};

use kotoba_algorithms::{Graph, Job, Node};

use super::{
    Name,
    column::Column,
    named_graph::{NamedGraph, lookup, select},
};
use crate::{
    Error, Value,
    model::excerpt::excerpt,
    procedures::{
        options::Options,
        values::{as_float, as_integer, failed, items_of},
    },
};

/// The weights that an algorithm takes. All are finite.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Weights {
    None,
    /// Any, or none: the algorithm only asks whether a weight is above some bound, which a missing one is not.
    Optional,
    Any,
    NotNegative,
    Positive,
}

pub(super) struct Filter {
    labels: Vec<Name>,
    types: Vec<Name>,
    pub(super) weight: Option<Name>,
    weights: Weights,
}

impl Filter {
    pub(super) fn read(options: &mut Options<'_>, weights: Weights) -> Result<Self, Error> {
        let weight =
            if weights == Weights::None { None } else { options.text("relationshipWeightProperty")? };
        Ok(Self {
            labels: options.names("nodeLabels", &["*"])?,
            types: options.names("relationshipTypes", &["*"])?,
            weight,
            weights,
        })
    }
}

/// Its nodes are numbered anew.
pub(super) struct View {
    pub(super) whole: NamedGraph,
    pub(super) labels: BTreeSet<Name>,
    /// For each node, its number in the whole graph.
    pub(super) nodes: Vec<Node>,
    pub(super) graph: Graph,
}

impl View {
    pub(super) fn new(whole: &NamedGraph, filter: &Filter, job: &Job) -> Result<Self, Error> {
        let (labels, mut graphs) = (select(&whole.labels, "label", &filter.labels)?, Vec::new());
        for name in select(&whole.types, "relationship type", &filter.types)? {
            let (own, kind) = (&whole.types[&name], format!("{} property", excerpt(&name)));
            let weights =
                filter.weight.as_ref().map(|key| lookup(&own.properties, &kind, key).cloned()).transpose()?;
            graphs.push(Graph {
                adjacency: Arc::clone(&own.adjacency),
                weights,
                is_undirected: own.is_undirected,
            });
        }
        let nodes = whole.nodes_with(&labels);
        let view = Self { graph: Graph::union(&graphs, &nodes, job)?, whole: whole.clone(), labels, nodes };
        view.check_weights(filter.weights).map(|()| view)
    }

    fn check_weights(&self, allowed: Weights) -> Result<(), Error> {
        /// Sums and products of such weights stay finite.
        const WEIGHT_MAX: f64 = 1e100;
        let (lowest, wanted) = match allowed {
            Weights::None | Weights::Optional | Weights::Any => (-WEIGHT_MAX, "from -1e100"),
            Weights::NotNegative => (0.0, "from 0"),
            Weights::Positive => (f64::MIN_POSITIVE, "above 0"),
        };
        let Some(weights) = &self.graph.weights else { return Ok(()) };
        let is_allowed = |weight: &f64| {
            (lowest..=WEIGHT_MAX).contains(weight) || weight.is_nan() && allowed == Weights::Optional
        };
        let Some(index) = weights.iter().position(|weight| !is_allowed(weight)) else {
            return Ok(());
        };
        let [source, target] = self.graph.adjacency.edge(index).map(|node| self.id(node as usize));
        let problem = match weights[index] {
            weight if weight.is_nan() => "no weight: project the property with a defaultValue".to_owned(),
            weight => format!("the weight {weight:?}: this algorithm takes weights {wanted} up to 1e100"),
        };
        Err(failed(format!("The relationship from the node with the id {source} to {target} has {problem}")))
    }

    pub(super) fn undirected(&self) -> Result<&Graph, Error> {
        Some(&self.graph).filter(|graph| graph.is_undirected).ok_or_else(|| {
            failed("This algorithm needs undirected relationships: project them with orientation: 'UNDIRECTED', or undirectedRelationshipTypes")
        })
    }

    pub(super) fn id(&self, node: usize) -> i64 {
        self.whole.ids[self.nodes[node] as usize]
    }

    pub(super) fn id_value(&self, node: Node) -> Value {
        Value::Integer(self.id(node as usize))
    }

    /// The nodes with the ids of an option.
    pub(super) fn find(&self, ids: &[i64], key: &str) -> Result<Vec<Node>, Error> {
        let find = |id: &i64| {
            let found = self.nodes.binary_search_by_key(id, |node| self.whole.ids[*node as usize]);
            found
                .map(|node| node as Node)
                .map_err(|_| failed(format!("The {key} with the id {id} is not among the graph's nodes")))
        };
        ids.iter().map(find).collect()
    }

    pub(super) fn column(&self, key: &str) -> Result<&Column, Error> {
        Ok(&self.whole.property(key)?.column)
    }

    /// A property of each node, which `convert` accepts. It gets null for a missing one.
    pub(super) fn values<T>(
        &self,
        key: &str,
        wanted: &str,
        job: &Job,
        mut convert: impl FnMut(&Value) -> Option<T>,
    ) -> Result<Vec<T>, Error> {
        let (column, mut work) = (self.column(key)?, job.counter());
        let value = |(node, original): (usize, &Node)| {
            let value = column.present(*original as usize).unwrap_or(Value::Null);
            work.add(4 * items_of(&value).len())?;
            convert(&value).ok_or_else(|| {
                let found = crate::show(&value);
                failed(format!(
                    "The node with the id {} has {} for '{}': it needs {wanted}",
                    self.id(node),
                    excerpt(&found),
                    excerpt(key)
                ))
            })
        };
        self.nodes.iter().enumerate().map(value).collect()
    }

    /// Equally many finite numbers for each node.
    pub(super) fn vectors(&self, key: &str, job: &Job) -> Result<Vec<Vec<f64>>, Error> {
        let mut length = None;
        self.values(key, "as many finite numbers as the others, such as a defaultValue", job, |value| {
            let items = Some(items_of(value))
                .filter(|items| *value != Value::Null && items.len() == *length.get_or_insert(items.len()))?;
            items.iter().map(|item| as_float(item).filter(|number| number.is_finite())).collect()
        })
    }
}

/// An option that has nodes, which were replaced by their ids.
pub(super) fn node_ids(options: &mut Options<'_>, key: &str) -> Result<Vec<i64>, Error> {
    Ok(options
        .get(key, "nodes or their ids", |value| items_of(value).iter().map(as_integer).collect())?
        .unwrap_or_default())
}
