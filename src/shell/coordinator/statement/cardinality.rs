//! Cardinality estimates for labels and relationship types, where a statement has no projection to count in.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use kotoba_base::limits::LABEL_BYTES_MAX;
use kotoba_graph::Kind;
use kotoba_node::routing::Router;
use kotoba_query::Counted;
use kotoba_runtime::MutexExt as _;
use tokio::time::Instant;

/// The cached estimates of each kind, at most.
const KEPT_MAX: usize = 512;
/// How long an estimate is used.
const ESTIMATE_AGE: Duration = Duration::from_secs(10);
/// How long an estimate of zero is used: a follower may be about to apply a label's first entities.
const EMPTY_ESTIMATE_AGE: Duration = Duration::from_millis(100);
/// Partitions that an estimate is made from. Entities are spread by their hashes, so any will do.
const SAMPLED: usize = 4;

/// Counts by label or type, each with the time of its sample.
type Estimates = BTreeMap<String, (Instant, u64)>;

#[derive(Debug)]
pub(crate) struct CardinalityEstimator {
    router: Arc<Router>,
    nodes: Mutex<Estimates>,
    edges: Mutex<Estimates>,
}

impl CardinalityEstimator {
    pub(crate) fn new(router: Arc<Router>) -> Self {
        Self { router, nodes: Mutex::default(), edges: Mutex::default() }
    }

    /// Estimates a cluster-wide count from this node's replicas.
    pub(crate) fn estimate(&self, counted: Counted<'_>) -> Option<u64> {
        let (kind, label) = match counted {
            Counted::Nodes(label) => (Kind::Node, label),
            Counted::Relationships(label) => (Kind::Edge, label),
        };
        if label.len() > LABEL_BYTES_MAX {
            return Some(0);
        }
        let is_fresh = |(made, count): &&(Instant, u64)| {
            made.elapsed() < if *count == 0 { EMPTY_ESTIMATE_AGE } else { ESTIMATE_AGE }
        };
        if let Some((_, count)) = self.estimates(kind).get(label).filter(is_fresh) {
            return Some(*count);
        }
        let here =
            self.router.partitions().filter(|partition| self.router.routing.is_here(partition.group()));
        let samples = here.filter_map(|partition| self.router.reads.estimate(partition, kind, label));
        let (sum, sampled) =
            samples.take(SAMPLED).fold((0_u64, 0), |(sum, sampled), count| (sum + count, sampled + 1));
        let count = sum.saturating_mul(self.router.partitions().count() as u64).checked_div(sampled)?;
        let mut estimates = self.estimates(kind);
        if estimates.len() >= bound!(KEPT_MAX, 4) {
            estimates.clear();
        }
        estimates.insert(label.to_owned(), (Instant::now(), count));
        Some(count)
    }

    fn estimates(&self, kind: Kind) -> MutexGuard<'_, Estimates> {
        let estimates = if kind == Kind::Node { &self.nodes } else { &self.edges };
        estimates.locked()
    }
}
