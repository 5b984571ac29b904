//! Creating and dropping constraints while others write the values that they are about.

use std::time::Duration;

use kotoba_db_cluster::{
    client::Records,
    error::ClusterError,
    query::{Map, Value},
};
use madsim::time::sleep;

use super::{
    super::clients::now,
    worker::{WAIT_TIMEOUT, Worker, within},
};
use crate::{
    check::Check,
    serial::{
        generator::{CONSTRAINTS, LABELS},
        graph::Constraint,
        history::{Ending, Fact, Lifetime, NEVER, Observation},
        search::SearchIndex,
    },
};

/// How long the meta group's leader takes to resume one abandoned creation.
const RESUMPTION: Duration = Duration::from_secs(11);

/// All constraints that were asked for. Each is named after its place here.
#[derive(Debug, Default)]
pub(super) struct Schema(Vec<Creation>);

#[derive(Debug)]
struct Creation {
    lifetime: Lifetime,
    is_busy: bool,
    /// A request had no outcome and may still run. So the constraint is not dropped any more, nor created under another name.
    is_in_doubt: bool,
}

impl Schema {
    pub(super) fn lifetimes(&self) -> Vec<Lifetime> {
        self.0.iter().map(|creation| creation.lifetime).collect()
    }

    /// Whether a constraint may be in the catalogue.
    pub(super) fn has(&self, which: usize) -> bool {
        self.0.iter().any(|it| it.lifetime.constraint == CONSTRAINTS[which] && it.lifetime.removed == NEVER)
    }

    /// A uniqueness constraint on nodes that may be in the catalogue.
    pub(super) fn unique_on_nodes(&self) -> Option<usize> {
        (0..LABELS.len())
            .find(|&which| matches!(CONSTRAINTS[which], Constraint::Unique(..)) && self.has(which))
    }

    /// The next statement about a constraint, and the creation that it belongs to.
    fn next(&mut self, which: usize) -> Option<(usize, String)> {
        let constraint = CONSTRAINTS[which];
        let current =
            self.0.iter().position(|it| it.lifetime.constraint == constraint && it.lifetime.removed == NEVER);
        let at = current.unwrap_or_else(|| {
            self.0.push(Creation {
                lifetime: Lifetime::new(constraint, now()),
                is_busy: false,
                is_in_doubt: false,
            });
            self.0.len() - 1
        });
        let creation = &mut self.0[at];
        let is_established = creation.lifetime.established != NEVER;
        if creation.is_busy || (is_established && creation.is_in_doubt) {
            return None;
        }
        creation.is_busy = true;
        if !is_established {
            return Some((at, format!("CREATE CONSTRAINT c{at} IF NOT EXISTS {constraint}")));
        }
        creation.lifetime.drop_requested = creation.lifetime.drop_requested.min(now());
        Some((at, format!("DROP CONSTRAINT c{at}")))
    }
}

async fn run(worker: &Worker, text: &str) -> Result<Records, ClusterError> {
    let begun = now();
    let outcome =
        within(WAIT_TIMEOUT, async { worker.client.statements().await?.query(text, &Map::new()).await })
            .await;
    tracing::debug!(target: "kotoba_sim", "{begun}..{} worker {}: {text}: {:?}", now(), worker.number, outcome.as_ref().err());
    outcome
}

/// Creates the search indexes in a healthy cluster.
pub(super) async fn create_search_indexes(worker: &Worker) {
    for text in SearchIndex::ALL.map(SearchIndex::definition) {
        if let Err(error) = run(worker, &text).await {
            worker.journal().fail(Check::Liveness, format!("{text}: {error}"));
        }
    }
}

/// Creates one of the constraints, or drops it.
pub(super) async fn change(worker: &Worker, which: usize) {
    let Some((at, text)) = worker.journal().schema.next(which) else { return };
    let begun = now();
    let outcome = run(worker, &text).await;
    let mut journal = worker.journal();
    let ending = match outcome {
        Ok(_) => Ending::Committed,
        Err(error) if error.what().contains("cannot create") => Ending::BreaksConstraint,
        Err(error) => journal.ending_of(&text, &error),
    };
    let Creation { lifetime, is_busy, is_in_doubt } = &mut journal.schema.0[at];
    *is_busy = false;
    *is_in_doubt |= ending == Ending::Unknown;
    let is_drop = lifetime.established != NEVER;
    match ending {
        Ending::Committed if is_drop => {
            lifetime.removed = now();
            journal.count("constraints-dropped");
        }
        Ending::Committed => {
            lifetime.established = now();
            journal.count("constraints-created");
        }
        _ if is_drop || *is_in_doubt => {}
        Ending::BreaksConstraint => {
            lifetime.removed = now();
            journal.count("constraints-refused");
            journal.observations.push(Observation {
                begun,
                ended: now(),
                fact: Fact::Broken(CONSTRAINTS[which]),
            });
        }
        _ => lifetime.removed = now(),
    }
}

/// Compares a healed cluster's catalogue with what clients were told. Every constraint in it must hold from now on.
pub(super) async fn settle(worker: &Worker) {
    let is_abandoned = |it: &&Creation| it.is_in_doubt && it.lifetime.established == NEVER;
    let abandoned = worker.journal().schema.0.iter().filter(is_abandoned).count();
    // The wait costs as much as the rest of the run.
    if abandoned > 0 && worker.below(4) > 0 {
        return;
    }
    sleep(RESUMPTION * abandoned as u32).await;
    let listed = run(worker, "SHOW CONSTRAINTS YIELD name").await;
    let mut journal = worker.journal();
    let listed = match listed {
        Ok(records) => records.rows,
        Err(error) => {
            return journal.fail(Check::Liveness, format!("a healed cluster lists no constraints: {error}"));
        }
    };
    for (at, lifetime) in journal.schema.lifetimes().into_iter().enumerate() {
        let is_listed = listed.contains(&vec![Value::String(format!("c{at}").into())]);
        let must_be = lifetime.established != NEVER && lifetime.drop_requested == NEVER;
        if (is_listed && lifetime.removed != NEVER) || (!is_listed && must_be) {
            journal
                .fail(Check::Atomicity, format!("the catalogue has {listed:?}, but c{at} is {lifetime:?}"));
        } else if is_listed {
            let lifetime = Lifetime { established: now(), drop_requested: NEVER, ..lifetime };
            journal.schema.0.push(Creation { lifetime, is_busy: false, is_in_doubt: false });
        }
    }
}
