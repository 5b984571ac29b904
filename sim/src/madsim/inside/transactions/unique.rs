//! One teller creates a unique constraint on a new label while the others create nodes with the same value. Nobody deletes
//! them, so in the end there is a duplicate exactly where the constraint was refused.

use std::{collections::BTreeMap, time::Duration};

use kotoba_db_cluster::{
    client::v1,
    error::{ClusterError, ErrorCode},
    graph::Marks,
};
use madsim::time::sleep;

use super::{
    TELLERS,
    teller::{Rows, Teller},
};
use crate::check::{Check, Verdict, Violation};

/// About as long as a constraint takes to be created: nodes come before, at and behind each of its steps.
const SPREAD_MILLIS: u64 = 150;

/// By name.
pub(super) type Labels = BTreeMap<String, Label>;

/// What tellers were told about a label.
#[derive(Clone, Debug, Default)]
pub(super) struct Label {
    /// Whether the constraint holds, or was refused for a duplicate.
    holds: Option<bool>,
    /// Nodes that were created, that may have been, and that the constraint refused.
    created: usize,
    unknown: usize,
    refused: usize,
}

pub(super) async fn work(teller: &Teller, beat: u64) {
    let label = format!("U{beat}");
    sleep(Duration::from_millis(teller.below(SPREAD_MILLIS))).await;
    if teller.number != TELLERS[beat as usize % TELLERS.len()] {
        return create_node(teller, label).await;
    }
    let outcome = teller.run(&format!("CREATE CONSTRAINT FOR (n:{label}) REQUIRE n.v IS UNIQUE")).await;
    let holds = match holds(outcome) {
        Ok(holds) => holds,
        Err(error) => return teller.failed(&error),
    };
    teller.book().count(if holds { "constraints-created" } else { "constraints-refused" });
    teller.book().labels.entry(label.clone()).or_default().holds = Some(holds);
    if holds {
        create_node(teller, label).await;
    }
}

fn holds(outcome: Result<Rows, ClusterError>) -> Result<bool, ClusterError> {
    match outcome {
        Ok(_) => Ok(true),
        Err(error) if error.what().contains("both have label") => Ok(false),
        Err(error) => Err(error),
    }
}

/// By a statement, or by a single operation.
async fn create_node(teller: &Teller, label: String) {
    let outcome = if teller.below(2) == 0 {
        teller.run(&format!("CREATE (:{label} {{v: 'same'}})")).await.map(drop)
    } else {
        let value = v1::Value { kind: Some(v1::value::Kind::StringValue("same".into())) };
        let node =
            v1::CreateNode { properties: [("v".into(), value)].into(), key: teller.number.to_string() };
        let operation = v1::Operation { kind: Some(v1::operation::Kind::CreateNode(node)) };
        let marks = Marks { labels: [label.clone()].into(), ..Marks::default() };
        teller.client.execute_marked(None, operation, marks, None).await.map(drop)
    };
    if outcome.as_ref().is_err_and(|error| error.code() == ErrorCode::Constraint) {
        teller.book().count("duplicates-refused");
        teller.book().labels.entry(label).or_default().refused += 1;
        return;
    }
    let fate = outcome.map_or_else(|error| teller.fate_of_failed(&error), |()| Some(true));
    let mut book = teller.book();
    let told = book.labels.entry(label).or_default();
    told.created += usize::from(fate == Some(true));
    told.unknown += usize::from(fate.is_none());
}

pub(super) async fn judge(auditor: &Teller) -> Verdict {
    let labels = auditor.book().labels.clone();
    for (label, told) in labels {
        let nodes = auditor.demand(&format!("MATCH (n:{label}) RETURN 1")).await?.len();
        let fits = told.holds.is_none_or(|holds| holds == (nodes <= 1))
            && (told.created..=told.created + told.unknown).contains(&nodes)
            && (told.refused == 0 || nodes > 0);
        if !fits {
            let what =
                format!("{nodes} nodes have label {label} and the same value; tellers were told {told:?}");
            return Err(Violation::new(Check::Invariant, what));
        }
    }
    Ok(())
}
