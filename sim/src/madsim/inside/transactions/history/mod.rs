//! A client that uses the graph's history, in a healed cluster without other writers: time travel, the change feed, undo, erasure
//! and retention, between writes and restarts.
//!
//! Its [`timeline`] is the change feed so far, which is compared with the graph after every step. All else must follow from it.

mod commits;
mod erasure;
mod named_graphs;
mod procedures;
mod reads;
mod refusals;
mod retention;
mod revert;
mod timeline;

use std::{sync::Arc, time::Duration};

use kotoba_db_cluster::{error::ClusterError, query::Value};
use madsim::time::sleep;

use self::timeline::Timeline;
use super::{
    super::{cluster::Cluster, disk::End, verdict},
    convert::{Rows, integer, positional, string, text},
    singles,
    worker::{WAIT_TIMEOUT, Worker, within},
};
use crate::{
    check::{Check, Verdict, Violation},
    serial::statement::Statement,
};

const STEPS: u32 = 16;
const POLL: Duration = Duration::from_millis(250);
/// Polls until a condition must hold.
const POLLS_MAX: u32 = 60;

struct Historian {
    worker: Worker,
    cluster: Arc<Cluster>,
    timeline: Timeline,
    /// The oldest snapshot that can be read.
    horizon: i64,
}

pub(super) async fn run(worker: Worker, cluster: Arc<Cluster>) {
    let mut historian = Historian { worker, cluster, timeline: Timeline::default(), horizon: 0 };
    if let Err(Violation { check, message }) = historian.run().await {
        historian.worker.journal().fail(check, message);
    }
}

fn require(holds: bool, what: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err(Violation::new(Check::Invariant, what())) }
}

impl Historian {
    async fn run(&mut self) -> Verdict {
        self.catch_up().await?;
        // Each run leaves out some kinds of steps.
        let mut turn = self.worker.begin_turn();
        for _ in 0..STEPS {
            let kind = turn.generator.alternative("history", &[12, 4, 2, 1, 1, 2, 1, 1, 1]);
            self.cluster.tell("history", &format!("step {kind}"));
            match kind {
                0 => self.revert().await?,
                1 => self.erase().await?,
                2 => self.check_refusal().await?,
                3 if self.horizon == 0 => self.expire().await?,
                5 => self.undo_accident().await?,
                6 => self.check_snapshot_stays().await?,
                7 => self.check_descriptions().await?,
                8 => self.check_rollback().await?,
                _ => self.restart().await?,
            }
            self.write().await?;
            self.read_past().await?;
        }
        self.check_named_graph().await
    }

    fn below(&self, bound: usize) -> usize {
        self.worker.below(bound as u64) as usize
    }

    fn one_in(&self, cases: usize) -> bool {
        self.below(cases) == cases - 1
    }

    fn count(&self, situation: &'static str) {
        self.worker.journal().count(situation);
    }

    /// A retained snapshot, just before or after a change, and mostly a recent one.
    fn snapshot(&self) -> i64 {
        let changes = &self.timeline.changes;
        let age = self.below(if self.one_in(4) { changes.len() } else { changes.len().min(8) });
        let timestamp = changes.iter().nth_back(age).map_or(0, |change| change.timestamp);
        (timestamp + self.below(2) as i64).min(self.timeline.end).max(self.horizon).max(1)
    }

    /// An entity that exists or did, and mostly one that has changed recently.
    fn entity(&self) -> Option<String> {
        let changes = &self.timeline.changes;
        let age = self.below(if self.one_in(2) { changes.len() } else { changes.len().min(8) });
        changes.iter().nth_back(age).map(|change| change.id.clone())
    }

    async fn attempt(&self, statement: &str, arguments: &[Value]) -> Result<Rows, ClusterError> {
        let parameters = positional(arguments);
        let outcome = within(4 * WAIT_TIMEOUT, self.worker.client.cypher(statement, &parameters)).await;
        let outcome = outcome.map(|records| records.rows);
        tracing::debug!(target: "kotoba_sim", "{statement} with {arguments:?}: {outcome:?}");
        outcome
    }

    /// Runs a statement that must succeed. Its parameters are `$0`, `$1` and so on.
    async fn query(&self, statement: &str, arguments: &[Value]) -> Result<Rows, Violation> {
        let failed =
            |error| Violation::new(Check::Liveness, format!("{statement} with {arguments:?}: {error}"));
        self.attempt(statement, arguments).await.map_err(failed)
    }

    /// A transaction, or a single write, which deletes a node's relationships without versions.
    async fn write(&mut self) -> Verdict {
        let mut turn = self.worker.begin_turn();
        match singles::draw(&self.worker, &mut turn).filter(|_| self.one_in(3)) {
            Some(write) => drop(singles::send(&self.worker, &turn, write).await),
            None => {
                _ = self
                    .worker
                    .run(WAIT_TIMEOUT, |generator| Statement::Write(generator.write(), true))
                    .await;
            }
        }
        let changes = self.timeline.changes.len();
        self.catch_up().await?;
        if self.timeline.changes.len() > changes {
            self.count("commits");
        }
        Ok(())
    }

    /// A node loses its caches, and what it has not flushed.
    async fn restart(&self) -> Verdict {
        let machine = &self.cluster.nodes()[self.below(self.cluster.nodes().len())];
        self.cluster.fault("restarts-among-history-procedures", &machine.name());
        self.cluster.kill(machine, End::PowerLost);
        self.recover().await
    }

    /// Starts the node that is down, and waits until all partitions serve.
    async fn recover(&self) -> Verdict {
        self.cluster.heal();
        let serving = verdict::serves(&self.worker.client).await;
        serving.map_err(|failure| Violation::new(Check::Liveness, failure.message))?;
        self.await_leaders().await
    }

    async fn await_leaders(&self) -> Verdict {
        for _ in 0..POLLS_MAX {
            if self.graph_at(None).await.is_ok() {
                return Ok(());
            }
            sleep(POLL).await;
        }
        self.graph_at(None).await.map(drop)
    }
}
