//! A named graph in memory. Its nodes are numbered in the order of their numeric ids, so it is the same wherever it is built.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{Hash as _, Hasher as _},
    sync::Arc,
};

use kotoba_algorithms::{Adjacency, Node};
use xxhash_rust::xxh3::Xxh3;

use super::{
    Name,
    column::{Column, hash_floats},
    distribution,
};
use crate::{
    Error, Value,
    model::excerpt::excerpt,
    procedures::{
        handler::Fields,
        values::{count, failed, map, text},
    },
};

/// The label or type of what was projected without one.
pub(super) const ALL: &str = "__ALL__";

/// Clones share the arrays.
#[derive(Clone, Debug, Default)]
pub(super) struct NamedGraph {
    pub(super) ids: Arc<Vec<i64>>,
    /// The nodes of each label, in ascending order. Every node has a label.
    pub(super) labels: BTreeMap<Name, Arc<Vec<Node>>>,
    pub(super) properties: BTreeMap<Name, NodeProperty>,
    pub(super) types: BTreeMap<Name, Relationships>,
    /// It was projected from integers, which need not be the ids of nodes.
    pub(super) has_arbitrary_ids: bool,
}

#[derive(Clone, Debug, Hash)]
pub(super) struct NodeProperty {
    pub(super) column: Arc<Column>,
    /// The labels that it was projected or computed for.
    pub(super) labels: BTreeSet<Name>,
}

/// The relationships of one type.
#[derive(Clone, Debug)]
pub(super) struct Relationships {
    pub(super) adjacency: Arc<Adjacency>,
    pub(super) properties: BTreeMap<Name, Arc<Vec<f64>>>,
    pub(super) is_undirected: bool,
}

impl NamedGraph {
    pub(super) fn relationship_count(&self) -> usize {
        self.types.values().map(|own| own.adjacency.edge_count()).sum()
    }

    pub(super) fn bytes(&self) -> usize {
        let labels = self.labels.values().map(|nodes| size_of_val(&nodes[..]));
        let columns = self.properties.values().map(|property| property.column.bytes());
        let types = self
            .types
            .values()
            .map(|own| own.adjacency.bytes() + own.properties.len() * own.adjacency.edge_count() * 8);
        size_of_val(&self.ids[..]) + labels.chain(columns).chain(types).sum::<usize>()
    }

    pub(super) fn digest(&self) -> u64 {
        let mut hasher = Xxh3::new();
        (&self.ids, &self.labels, &self.properties).hash(&mut hasher);
        for (name, own) in &self.types {
            (name, &own.adjacency, own.is_undirected).hash(&mut hasher);
            own.properties.values().for_each(|values| hash_floats(values, &mut hasher));
        }
        hasher.finish()
    }

    /// Refuses to write by ids that could name unrelated nodes, or none.
    pub(super) fn check_writable(&self) -> Result<(), Error> {
        if self.has_arbitrary_ids {
            return Err(failed(
                "The named graph was projected from integers, so it cannot be written to the database: pass the nodes \
                 themselves to gds.graph.project(), or stream the result and SET it by your keys",
            ));
        }
        Ok(())
    }

    pub(super) fn property(&self, name: &str) -> Result<&NodeProperty, Error> {
        lookup(&self.properties, "node property", name)
    }

    /// The nodes with any of some labels, in ascending order.
    pub(super) fn nodes_with<'a>(&self, labels: impl IntoIterator<Item = &'a Name>) -> Vec<Node> {
        let mut is_member = vec![false; self.ids.len()];
        let members =
            labels.into_iter().filter_map(|label| self.labels.get(label)).flat_map(|nodes| nodes.iter());
        members.for_each(|node| is_member[*node as usize] = true);
        (0..).zip(is_member).filter(|entry| entry.1).map(|entry| entry.0).collect()
    }

    /// The columns of `gds.graph.list` that follow from the contents.
    pub(super) fn describe(&self) -> Fields {
        let (nodes, relationships) = (self.ids.len(), self.relationship_count());
        let degree =
            |node| self.types.values().map(|own| own.adjacency.range(node).len()).sum::<usize>() as f64;
        let density =
            if nodes < 2 { 0.0 } else { relationships as f64 / (nodes as f64 * (nodes - 1) as f64) };
        vec![
            ("nodeCount", count(nodes)),
            ("relationshipCount", count(relationships)),
            ("density", Value::Float(density)),
            ("sizeInBytes", count(self.bytes())),
            ("memoryUsage", text(&readable_bytes(self.bytes()))),
            ("degreeDistribution", distribution::DEGREES.of((0..nodes).map(degree).collect())),
            ("schema", self.schema(|_, properties| properties)),
            (
                "schemaWithOrientation",
                self.schema(|own, properties| {
                    map([
                        ("direction", text(if own.is_undirected { "UNDIRECTED" } else { "DIRECTED" })),
                        ("properties", properties),
                    ])
                }),
            ),
        ]
    }

    fn schema(&self, of_type: fn(&Relationships, Value) -> Value) -> Value {
        let labels = self.labels.keys().map(|label| {
            let own = self.properties.iter().filter(|(_, property)| property.labels.contains(label));
            (&**label, map(own.map(|(name, property)| (&**name, text(property.column.type_name())))))
        });
        let types = self.types.iter().map(|(name, own)| {
            (&**name, of_type(own, map(own.properties.keys().map(|key| (&**key, text("Float"))))))
        });
        map([
            ("graphProperties", Value::Map(Arc::default())),
            ("nodes", map(labels)),
            ("relationships", map(types)),
        ])
    }
}

/// A label, type or property of a named graph.
pub(super) fn lookup<'a, T>(known: &'a BTreeMap<Name, T>, kind: &str, name: &str) -> Result<&'a T, Error> {
    known.get(name).ok_or_else(|| {
        let known = Vec::from_iter(known.keys().take(20).map(|name| excerpt(name)));
        failed(format!(
            "The named graph has no {kind} '{}': project it, or choose among {known:?}",
            excerpt(name)
        ))
    })
}

/// Some labels or types of a named graph, or all for `*`.
pub(super) fn select<T>(
    known: &BTreeMap<Name, T>,
    kind: &str,
    names: &[Name],
) -> Result<BTreeSet<Name>, Error> {
    if names.iter().any(|name| &**name == "*") {
        return Ok(known.keys().cloned().collect());
    }
    names.iter().map(|name| lookup(known, kind, name).map(|_| Arc::clone(name))).collect()
}

pub(super) fn readable_bytes(bytes: usize) -> String {
    let mut units = (0..).step_by(10).zip(["Bytes", "KiB", "MiB"]);
    let (shift, unit) = units.find(|(shift, _)| bytes >> shift < 8192).unwrap_or((30, "GiB"));
    format!("{} {unit}", bytes >> shift)
}
