//! The options, memory and results of each algorithm. The crate `algorithms` computes.

mod centrality;
mod community;
mod embedding;
pub(super) mod paths;
mod similarity;

use kotoba_algorithms::{Job, Node};

use super::{
    Name,
    column::Column,
    view::{View, Weights},
};
use crate::{
    Error,
    procedures::{handler::Fields, options::Options},
};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Stream,
    Stats,
    Mutate,
    Write,
}

impl Mode {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Stream => "stream",
            Self::Stats => "stats",
            Self::Mutate => "mutate",
            Self::Write => "write",
        }
    }
}

/// What an algorithm computes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Product {
    NodeProperty,
    Similarities,
    Paths,
    Distances,
}

pub(super) struct Algorithm {
    pub(super) name: &'static str,
    pub(super) description: &'static str,
    pub(super) product: Product,
    pub(super) weights: Weights,
    pub(super) stream_columns: &'static str,
    /// The columns of the other modes, each with a comma, without those that all algorithms have.
    pub(super) stats_columns: &'static str,
    pub(super) configure: fn(&mut Options<'_>, Invocation) -> Result<Kernel, Error>,
}

#[derive(Clone, Copy)]
pub(super) struct Invocation {
    pub(super) mode: Mode,
    /// For a call that names none.
    pub(super) seed: u64,
}

impl Invocation {
    fn seed(self, options: &mut Options<'_>, key: &str) -> Result<u64, Error> {
        // JavaScript can pass 53 bits back.
        Ok(options.integer(key, (self.seed >> 11).cast_signed())?.cast_unsigned())
    }
}

impl Algorithm {
    pub(super) fn all() -> impl Iterator<Item = &'static Self> {
        [
            centrality::ALGORITHMS,
            community::ALGORITHMS,
            paths::ALGORITHMS,
            similarity::ALGORITHMS,
            embedding::ALGORITHMS,
        ]
        .into_iter()
        .flatten()
    }

    pub(super) fn modes(&self) -> &'static [Mode] {
        match self.product {
            Product::NodeProperty | Product::Similarities => {
                &[Mode::Stream, Mode::Stats, Mode::Mutate, Mode::Write]
            }
            Product::Paths => &[Mode::Stream, Mode::Mutate, Mode::Write],
            Product::Distances => &[Mode::Stream],
        }
    }

    /// The algorithm and mode of `gds.NAME.MODE[.estimate]`.
    pub(super) fn of_procedure(procedure: &str) -> Option<(&'static Self, Mode)> {
        let (name, mode) = procedure.strip_prefix("gds.")?.trim_end_matches(".estimate").rsplit_once('.')?;
        let algorithm = Self::all().find(|algorithm| algorithm.name == name)?;
        Some((algorithm, *algorithm.modes().iter().find(|own| own.name() == mode)?))
    }
}

/// An upper estimate of an algorithm's memory, with its result, in bytes.
#[derive(Clone, Default)]
pub(super) struct Footprint {
    pub(super) per_node: usize,
    pub(super) per_node_and_thread: usize,
    /// Copies of the relationships, with their weights.
    pub(super) graph_copies: usize,
    /// Beside those.
    pub(super) per_relationship: usize,
    /// The other nodes that each node's result names, at most.
    pub(super) neighbors: usize,
    /// The node properties that it copies.
    pub(super) properties: Vec<Name>,
}

impl Footprint {
    fn new(per_node: usize, graph_copies: usize) -> Self {
        Self { per_node, graph_copies, ..Self::default() }
    }
}

type Compute = dyn Fn(&View, &Job) -> Result<(Output, Fields), Error> + Send + Sync;

/// An algorithm with its options.
pub(super) struct Kernel {
    pub(super) footprint: Footprint,
    pub(super) compute: Box<Compute>,
}

impl Kernel {
    fn new(
        footprint: Footprint,
        compute: impl Fn(&View, &Job) -> Result<(Output, Fields), Error> + Send + Sync + 'static,
    ) -> Self {
        Self { footprint, compute: Box::new(compute) }
    }
}

pub(super) enum Output {
    Nodes(NodeValues),
    Similarities(Vec<([Node; 2], f64)>),
    Paths(paths::Paths),
    /// They are computed as their rows are taken.
    Distances,
}

pub(super) struct NodeValues {
    /// The columns of `stream` after the id. The last one is what `mutate` and `write` store.
    pub(super) columns: Vec<Column>,
    /// Which nodes `stream` and `write` include. Empty: all.
    pub(super) included: Vec<bool>,
    /// The property that the result began from. Writing to it leaves out the nodes that keep their value.
    pub(super) seed_property: Option<Name>,
}

impl From<Column> for Output {
    fn from(column: Column) -> Self {
        Self::Nodes(NodeValues { columns: vec![column], included: Vec::new(), seed_property: None })
    }
}
