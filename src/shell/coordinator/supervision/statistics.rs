//! The total cost of each statement since its node started. Statements that differ only in literals count as one.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use futures_util::future::join_all;
use kotoba_base::hashed::HashMap;
use kotoba_query::Value;
use kotoba_rpc::error::ClusterError;
use kotoba_runtime::MutexExt as _;
use serde::{Deserialize, Serialize};

use super::registry::PEER_TIMEOUT;
use crate::{read::remote::RemoteRequest, transaction::Transaction};

/// Beyond this many statements a node forgets the cheaper half.
const STATEMENTS_MAX: usize = 1000;

/// The name of a database, and the outline of a statement.
type Key = (Arc<str>, Arc<str>);

#[derive(Debug, Default)]
pub struct StatementStatistics(Mutex<HashMap<Key, Cost>>);

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Cost {
    calls: u64,
    failures: u64,
    total: Duration,
    longest: Duration,
}

impl Cost {
    fn add(&mut self, other: Self) {
        self.calls += other.calls;
        self.failures += other.failures;
        self.total += other.total;
        self.longest = self.longest.max(other.longest);
    }
}

impl StatementStatistics {
    pub fn record(&self, key: Key, took: Duration, has_failed: bool) {
        let mut costs = self.costs();
        costs.entry(key).or_default().add(Cost {
            calls: 1,
            failures: has_failed.into(),
            total: took,
            longest: took,
        });
        if costs.len() > STATEMENTS_MAX {
            *costs = costliest_first(costs.drain().collect()).into_iter().take(STATEMENTS_MAX / 2).collect();
        }
    }

    pub(crate) fn list(&self) -> Vec<(Key, Cost)> {
        self.costs().iter().map(|(key, cost)| (key.clone(), *cost)).collect()
    }

    fn costs(&self) -> MutexGuard<'_, HashMap<Key, Cost>> {
        self.0.locked()
    }
}

fn costliest_first(mut costs: Vec<(Key, Cost)>) -> Vec<(Key, Cost)> {
    costs.sort_by_key(|(_, cost)| Reverse(cost.total));
    costs
}

impl Transaction {
    /// The rows of `SHOW STATEMENTS`: sums over the nodes that answer.
    pub(crate) async fn statement_rows(&mut self) -> Result<Vec<Vec<Value>>, ClusterError> {
        let databases = self.manager.databases()?;
        let (mut costs, cluster) = (BTreeMap::from_iter(databases.statistics.list()), &databases.default);
        let others =
            Vec::from_iter(cluster.members().into_iter().filter(|(peer, _)| *peer != cluster.router.peer()));
        let request = RemoteRequest::Statistics;
        let asking =
            Vec::from_iter(others.iter().map(|(peer, _)| {
                cluster.reads.send_remote::<Vec<(Key, Cost)>>(*peer, &request, PEER_TIMEOUT)
            }));
        for ((_, node), listed) in others.iter().zip(join_all(asking).await) {
            match listed {
                Some(listed) => {
                    listed.into_iter().for_each(|(key, cost)| costs.entry(key).or_default().add(cost));
                }
                None => self.warn(
                    "Statistics.Incomplete",
                    "A node has not answered.",
                    format!("The statements of node {node} are missing."),
                ),
            }
        }
        let row = |((database, statement), Cost { calls, failures, total, longest }): (Key, Cost)| {
            let counts = [calls, failures].map(|count| Value::Integer(count.cast_signed()));
            let times = [total, total.div_f64(calls.max(1) as f64), longest]
                .map(|time| Value::Float(time.as_micros() as f64 / 1e3));
            [database, statement].map(Value::String).into_iter().chain(counts).chain(times).collect()
        };
        Ok(costliest_first(Vec::from_iter(costs)).into_iter().map(row).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_cheap_statements_is_bounded_and_keeps_the_costly_one() {
        let statistics = StatementStatistics::default();
        statistics.record(("neo4j".into(), "costly".into()), Duration::from_secs(1), false);
        for number in 0..5 * STATEMENTS_MAX {
            statistics.record(("neo4j".into(), number.to_string().into()), Duration::from_millis(1), false);
        }
        let listed = costliest_first(statistics.list());
        assert!(listed.len() <= STATEMENTS_MAX);
        assert_eq!(&*listed[0].0.1, "costly");
    }
}
