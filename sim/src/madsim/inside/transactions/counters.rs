//! All tellers create the same node at once if it is missing, and count in it: there is one, and nobody's count is lost or
//! doubled, although nodes run such statements again by themselves.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    super::clients::now,
    teller::{Teller, number},
};
use crate::check::{Check, Verdict, Violation};

/// By name.
pub(super) type Counters = BTreeMap<u64, Counter>;

#[derive(Debug, Default)]
pub(super) struct Counter {
    /// The counts that tellers were told.
    told: Vec<usize>,
    /// Statements that may have counted as well.
    unknown: usize,
}

pub(super) async fn work(teller: &Teller, name: u64) {
    let merge = format!(
        "MERGE (c:Counter {{name: {name}}}) ON CREATE SET c.n = 1 ON MATCH SET c.n = c.n + 1 RETURN c.n"
    );
    let begun = now();
    let outcome = teller.run(&merge).await;
    let fate = teller.fate("merges-committed", begun, &outcome);
    let mut book = teller.book();
    let counter = book.counters.entry(name).or_default();
    counter.unknown += usize::from(fate.is_none());
    counter.told.extend(outcome.iter().flatten().map(|row| number::<usize>(&row[0])));
}

pub(super) async fn judge(auditor: &Teller) -> Verdict {
    let found = auditor.demand("MATCH (c:Counter) RETURN c.name, c.n").await?;
    for (name, Counter { told, unknown }) in &auditor.book().counters {
        let named = found.iter().filter(|row| number::<u64>(&row[0]) == *name);
        let nodes: Vec<usize> = named.map(|row| number(&row[1])).collect();
        let count = nodes.first().copied().unwrap_or_default();
        let possible: BTreeSet<_> = told.iter().filter(|told| (1..=count).contains(told)).collect();
        if nodes.len() > 1 || possible.len() < told.len() || count > told.len() + unknown {
            let what = format!(
                "the nodes of counter {name} are at {nodes:?}; tellers were told {told:?}, and {unknown} nothing"
            );
            return Err(Violation::new(Check::Serializability, what));
        }
    }
    Ok(())
}
