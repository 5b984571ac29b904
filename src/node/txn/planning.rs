//! What a node keeps so that statements begin soon: their texts as they were read, the indexes, and how many there are of
//! labels and types.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use tokio::time::Instant;

use super::Transactions;
use crate::{
    error::ClusterError,
    graph::Kind,
    hashed::HashMap,
    limits::LABEL_BYTES_MAX,
    query::{Counted, Error, Index, Statement},
};

/// Statements that are kept, and estimates.
const KEPT_MAX: usize = 512;
/// A longer text has its data in it, and does not come again.
const TEXT_BYTES_MAX: usize = 4096;
/// How long an estimate is used.
const ESTIMATE_AGE: Duration = Duration::from_secs(10);
/// Partitions that an estimate is made from. Entities are spread by their hashes, so any will do.
const SAMPLED: usize = 4;

#[derive(Debug, Default)]
pub(super) struct Planning(Mutex<Kept>);

#[derive(Debug, Default)]
struct Kept {
    statements: HashMap<String, Arc<Statement>>,
    /// With a version of the registers that they are no older than.
    indexes: Option<(u64, Vec<Index>)>,
    /// Of nodes, and of edges.
    estimates: [BTreeMap<String, (Instant, u64)>; 2],
}

impl Transactions {
    /// Reads a statement, unless that was done before.
    pub(crate) fn parse(&self, text: &str) -> Result<Arc<Statement>, Error> {
        if text.len() > TEXT_BYTES_MAX {
            return Statement::parse(text).map(Arc::new);
        }
        if let Some(statement) = self.kept().statements.get(text) {
            return Ok(Arc::clone(statement));
        }
        let statement = Arc::new(Statement::parse(text)?);
        let statements = &mut self.kept().statements;
        if statements.len() >= KEPT_MAX {
            statements.clear();
        }
        statements.insert(text.to_owned(), Arc::clone(&statement));
        Ok(statement)
    }

    /// The indexes and constraints of the catalogue.
    pub(super) fn indexes(&self) -> Result<Vec<Index>, ClusterError> {
        let version = self.coordinator.handle.shared.registers().version();
        if let Some((_, indexes)) = self.kept().indexes.as_ref().filter(|(of, _)| *of == version) {
            return Ok(indexes.clone());
        }
        let indexes = self.catalogue()?.indexes();
        self.kept().indexes = Some((version, indexes.clone()));
        Ok(indexes)
    }

    /// About how many there are in the cluster, by this node's replicas.
    pub(super) fn estimate(&self, counted: Counted<'_>) -> Option<u64> {
        let (kind, place, label) = match counted {
            Counted::Nodes(label) => (Kind::Node, 0, label),
            Counted::Relationships(label) => (Kind::Edge, 1, label),
        };
        if label.len() > LABEL_BYTES_MAX {
            return Some(0);
        }
        if let Some((_, count)) =
            self.kept().estimates[place].get(label).filter(|(made, _)| made.elapsed() < ESTIMATE_AGE)
        {
            return Some(*count);
        }
        let here = self.partitions().filter(|partition| self.coordinator.routing.is_here(partition.group()));
        let samples = here.filter_map(|partition| self.coordinator.reads.estimate(partition, kind, label));
        let (sum, sampled) =
            samples.take(SAMPLED).fold((0_u64, 0), |(sum, sampled), count| (sum + count, sampled + 1));
        let count = sum.saturating_mul(self.partitions().count() as u64).checked_div(sampled)?;
        let estimates = &mut self.kept().estimates[place];
        if estimates.len() >= KEPT_MAX {
            estimates.clear();
        }
        estimates.insert(label.to_owned(), (Instant::now(), count));
        Some(count)
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.planning.0.lock().expect("no holder of this lock panics")
    }
}
