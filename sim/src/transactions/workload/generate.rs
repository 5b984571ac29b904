//! Random entities, contents and reads.

use kotoba_db_cluster::graph::{
    Cid, Generation,
    mvcc::{Ends, Filter, Identity, ReadOp},
    read::EdgeEnds,
};

use super::client::Client;
use crate::transactions::{
    data::{Content, EDGE_TYPES, LABELS, Name, Origin, PROPERTIES, Scalar},
    profile::Mix,
};

impl Client {
    /// Any node, and often one that was just used.
    pub(super) fn node(&self) -> Cid {
        let Some((remote, prefers_remote)) =
            self.sim.with(|world| world.remote).zip(self.prefers_remote.get())
        else {
            return self.any_node();
        };
        let mut candidates = (0..3).map(|_| self.any_node());
        candidates
            .find(|node| (self.partition_of(*node) == remote) == prefers_remote)
            .unwrap_or_else(|| self.any_node())
    }

    fn any_node(&self) -> Cid {
        let (any, recent) = (self.below(self.sim.with(|world| world.directory.nodes.len())), self.below(8));
        self.sim.with(|world| {
            let directory = &world.directory;
            *directory.recent.iter().rev().take(3).nth(7 - recent).unwrap_or(&directory.nodes[any])
        })
    }

    /// Makes a node a likely choice of the next operations.
    pub(super) fn touch(&self, node: Cid) {
        self.sim.with(|world| world.directory.recent.push(node));
    }

    /// Any edge that a client has tried to create, and often the latest.
    pub(super) fn edge(&self) -> Option<Cid> {
        let back =
            if self.chance(700) { self.below(self.sim.with(|world| world.directory.edges.len())) } else { 0 };
        self.sim.with(|world| world.directory.edges.iter().rev().nth(back).copied())
    }

    /// The first property is the most common, so that filters and constraints often concern the same one.
    pub(super) fn property(&self) -> Name {
        PROPERTIES[self.one_of(&[0, 0, 0, 1, 1, 2])]
    }

    pub(super) fn label(&self) -> Name {
        LABELS[self.one_of(&[0, 0, 1])]
    }

    pub(super) fn value(&self) -> Scalar {
        let number = self.below(self.sim.with(|world| world.profile.values) as usize) as u8;
        match self.below(8) {
            6 => Scalar::Float(number),
            7 => Scalar::Date(number),
            _ => Scalar::Int(number),
        }
    }

    pub(super) fn node_content(&self) -> Content {
        Content {
            labels: self.several(&[1, 1, 2, 3, 0], || self.label()),
            properties: self.several(&[1, 2, 3, 4, 0], || (self.property(), self.value())),
        }
    }

    /// An edge without a key. Equal ones are the same entity, so creating one may revive it.
    pub(super) fn new_edge(&self) -> Origin {
        if let Some(edge) = self.edge().filter(|_| self.chance(200)) {
            return self.origin(edge);
        }
        let deleted = self.sim.with(|world| world.directory.last_deleted);
        let deleted = deleted.filter(|_| self.chance(if self.mix() == Mix::Links { 800 } else { 100 }));
        let ends = EdgeEnds {
            label: self.one_of(&EDGE_TYPES).to_owned(),
            source: self.node(),
            target: deleted.unwrap_or_else(|| self.node()),
            source_generation: Generation::FIRST,
            target_generation: Generation::FIRST,
        };
        let properties = self.several(&[0, 1], || (self.property(), self.value()));
        Origin { key: None, ends: Some(ends), content: Content { properties, ..Content::default() } }
    }

    /// Changes one property, or for a node possibly one label.
    pub(super) fn edit(&self, origin: &Origin, mut content: Content) -> Content {
        match self.below(if origin.ends.is_none() { 6 } else { 4 }) {
            0..3 => drop(content.properties.insert(self.property(), self.value())),
            3 => drop(content.properties.remove(self.property())),
            _ => content.labels = &content.labels ^ &[self.label()].into(),
        }
        content
    }

    pub(super) fn read_op(&self) -> ReadOp {
        let nodes = || self.several(&[1, 1, 2, 4], || *self.node().digest());
        let types = || self.several(&[0, 0, 1, 2, 3], || self.one_of(&EDGE_TYPES).to_owned());
        match self.below(12) {
            0 => ReadOp::Nodes(nodes()),
            1..5 => ReadOp::NodesLike(self.several(&[1, 1, 2, 3], || self.filter())),
            5 => {
                let edges: Option<Vec<Identity>> = self.several(&[1, 2, 3], || Some(*self.edge()?.digest()));
                ReadOp::Edges(edges.unwrap_or_default())
            }
            6 => ReadOp::EdgesLike(types()),
            7 | 8 => ReadOp::Out(Ends { nodes: nodes(), labels: types() }),
            9 | 10 => ReadOp::In(Ends { nodes: nodes(), labels: types() }),
            _ => ReadOp::Names { of_edges: self.chance(500) },
        }
    }

    pub(super) fn page_limit(&self) -> u32 {
        self.one_of(&[u32::MAX, u32::MAX, 1, 2, 3])
    }

    fn filter(&self) -> Filter {
        let mut equal: Vec<_> = self.several(&[0, 0, 1, 1, 1, 2], || (self.property(), self.value()));
        if self.chance(300) {
            // Several random values rarely match.
            equal = self.origin(self.node()).content.properties.into_iter().collect();
        }
        Filter {
            labels: self.several(&[1, 1, 1, 2, 0], || self.label().to_owned()),
            equal: equal.into_iter().map(|(name, value)| (name.to_owned(), value.hash())).collect(),
        }
    }

    /// Collects as many items as one of `counts` says.
    pub(super) fn several<T, C: FromIterator<T>>(&self, counts: &[usize], item: impl FnMut() -> T) -> C {
        std::iter::repeat_with(item).take(self.one_of(counts)).collect()
    }
}
