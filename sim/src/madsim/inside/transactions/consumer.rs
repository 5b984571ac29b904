//! A consumer of the change feed. Its copy of the nodes must equal the past snapshot at its cursor, now and when it is read again.

use std::{collections::BTreeMap, time::Duration};

use kotoba_db_cluster::{
    client::Records,
    error::{ClusterError, ErrorCode},
    query::{Map, Value},
};
use madsim::time::sleep;

use super::{
    super::clients::now,
    journal::Phase,
    worker::{WAIT_TIMEOUT, Worker, within},
};
use crate::check::Check;

const SNAPSHOT: &str =
    "AS OF $at MATCH (n) RETURN elementId(n), {labels: labels(n), properties: properties(n)}";
/// The limit leaves the cursor within a transaction now and then.
const CHANGES: &str = "CALL db.changes($cursor, $at) YIELD cursor, kind, elementId, before, after
    RETURN cursor, kind, elementId, before, after LIMIT $limit";

/// States by element id.
type Nodes = BTreeMap<String, Value>;

struct Consumer {
    worker: Worker,
    /// Null before the first snapshot.
    cursor: Value,
    nodes: Nodes,
    /// Earlier copies, with their timestamps.
    past: Vec<(Value, Nodes)>,
}

pub(super) async fn run(worker: Worker) {
    let mut consumer = Consumer { worker, cursor: Value::Null, nodes: Nodes::new(), past: Vec::new() };
    let is_due = |worker: &Worker| matches!(worker.journal().phase, Phase::Faults | Phase::Recovery);
    while is_due(&consumer.worker) {
        if let Err(error) = within(WAIT_TIMEOUT, consumer.advance()).await
            && matches!(error.code(), ErrorCode::Expired | ErrorCode::Statement | ErrorCode::Internal)
            && !error.what().contains("MiB that a")
        {
            consumer
                .worker
                .journal()
                .fail(Check::Assertion, format!("a consumer of the feed failed: {error}"));
        }
        sleep(Duration::from_millis(50 + consumer.worker.below(300))).await;
    }
}

impl Consumer {
    async fn advance(&mut self) -> Result<(), ClusterError> {
        let at = self.query("CALL db.timestamp()", []).await?.swap_remove(0).swap_remove(0);
        if self.cursor == Value::Null {
            (self.nodes, self.cursor) = (self.snapshot(&at).await?, at);
            return Ok(());
        }
        loop {
            let limit = 1 + self.worker.below(40);
            let parameters = [
                ("cursor", self.cursor.clone()),
                ("at", at.clone()),
                ("limit", Value::Integer(limit.cast_signed())),
            ];
            let changes = match self.query(CHANGES, parameters).await {
                Err(error) if error.what().contains("repartitioned since") => {
                    self.cursor = Value::Null;
                    return Ok(());
                }
                changes => changes?,
            };
            let is_last = changes.len() < limit as usize;
            changes.iter().for_each(|change| self.apply(change));
            if is_last {
                break;
            }
        }
        self.past.push((at, self.nodes.clone()));
        let earlier = self.worker.below(self.past.len() as u64) as usize;
        for (at, copy) in [&self.past[self.past.len() - 1], &self.past[earlier]] {
            let stored = self.snapshot(at).await?;
            if let Some(id) = copy.keys().chain(stored.keys()).find(|id| copy.get(*id) != stored.get(*id)) {
                let what = format!(
                    "at {at:?}, {id} is {:?} by the feed and {:?} in the store",
                    copy.get(id),
                    stored.get(id)
                );
                self.worker.journal().fail(Check::Invariant, what);
            }
        }
        self.worker.journal().count("feeds-compared");
        Ok(())
    }

    fn apply(&mut self, change: &[Value]) {
        let [cursor, Value::String(kind), Value::String(id), before, after] = change else {
            panic!("{change:?} is no change")
        };
        self.cursor = cursor.clone();
        if &**kind == "node" {
            let held = self.nodes.remove(&**id).unwrap_or(Value::Null);
            if held != *before {
                self.worker
                    .journal()
                    .fail(Check::ExactlyOnce, format!("the feed has {change:?}, and its consumer {held:?}"));
            }
            self.nodes.extend((*after != Value::Null).then(|| (id.to_string(), after.clone())));
        }
    }

    async fn snapshot(&self, at: &Value) -> Result<Nodes, ClusterError> {
        let node = |row: Vec<Value>| match &row[..] {
            [Value::String(id), state] => (id.to_string(), state.clone()),
            _ => panic!("{row:?} is no node"),
        };
        Ok(self.query(SNAPSHOT, [("at", at.clone())]).await?.into_iter().map(node).collect())
    }

    async fn query<const N: usize>(
        &self,
        text: &str,
        parameters: [(&str, Value); N],
    ) -> Result<Vec<Vec<Value>>, ClusterError> {
        let parameters = Map::from_iter(parameters.map(|(name, value)| (name.into(), value)));
        let rows = self.worker.client.cypher(text, &parameters).await.map(|Records { rows, .. }| rows);
        tracing::debug!(target: "kotoba_sim", "{} the feed's consumer: {text:?} {parameters:?}: {rows:?}", now());
        rows
    }
}
