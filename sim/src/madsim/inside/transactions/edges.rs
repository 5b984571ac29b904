//! Some tellers make edges to a node while others delete it as one without edges: both cannot succeed.

use std::{collections::BTreeSet, time::Duration};

use kotoba_db_cluster::error::ErrorCode;
use madsim::time::sleep;

use super::{
    super::clients::now,
    LATE_MILLIS,
    teller::{Teller, text},
};
use crate::check::{Check, Verdict, Violation};

/// The CIDs of nodes that an acknowledged edge leads to.
pub(super) type Targets = BTreeSet<String>;

pub(super) async fn work(teller: &Teller, name: u64) {
    let target = match teller.run(&format!("MERGE (t:Target {{name: {name}}}) RETURN elementId(t)")).await {
        Ok(rows) => text(&rows[0][0]),
        Err(error) => return teller.failed(&error),
    };
    sleep(Duration::from_millis(teller.below(LATE_MILLIS))).await;
    let (find, begun) = (format!("MATCH (t) WHERE elementId(t) = '{target}'"), now());
    if teller.below(2) == 0 {
        let outcome = teller.run(&format!("{find} CREATE ()-[:TO]->(t) RETURN 1")).await;
        teller.fate("edges-committed", begun, &outcome);
        teller.book().targets.extend(outcome.is_ok_and(|rows| !rows.is_empty()).then_some(target));
        return;
    }
    match teller.run(&format!("{find} DELETE t")).await {
        Err(error) if error.code() == ErrorCode::Statement && error.what().contains("relationships") => {
            teller.book().count("deletions-refused");
        }
        outcome => _ = teller.fate("deletions-committed", begun, &outcome),
    }
}

pub(super) async fn judge(auditor: &Teller) -> Verdict {
    let found = auditor.demand("MATCH ()-[:TO]->(t) RETURN elementId(t)").await?;
    let found: Targets = found.iter().map(|row| text(&row[0])).collect();
    let Some(lost) = auditor.book().targets.difference(&found).next().cloned() else { return Ok(()) };
    Err(Violation::new(
        Check::Invariant,
        format!("an edge to {lost} was acknowledged, and it or the node is gone"),
    ))
}
