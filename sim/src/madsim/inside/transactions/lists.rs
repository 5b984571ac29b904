//! Transactions read some lists and append their names to others, for the [search for cycles](crate::transactions::judge).
//!
//! A list is a node that its first writer creates, and new lists come into use all the time: so it is also read that one is
//! not there.

use std::collections::{BTreeMap, BTreeSet};

use kotoba_db_cluster::{error::ClusterError, query::Value};

use super::{
    super::clients::now,
    teller::{Rows, Teller, number, patiently, rows, text},
};
use crate::{
    check::{Check, Verdict, Violation},
    transactions::{
        event::{Event, Kind},
        judge,
        rows::{Name, Row},
    },
};

/// Lists that are in use at a time, and after how many transactions the oldest gives way to a new one.
const IN_USE: u64 = 3;
const TURNOVER: usize = 8;
const RETURN: &str = "RETURN l.id, l.names, elementId(l)";

#[derive(Debug, Default)]
pub(super) struct Lists {
    /// A transaction's name is its place here.
    events: Vec<Event>,
    /// Of the lists that were seen.
    cids: BTreeMap<Row, String>,
}

pub(super) async fn work(teller: &Teller) {
    let name = teller.book().lists.events.len();
    let draw = |count| -> Vec<Row> {
        let drawn = (0..count).map(|_| (name / TURNOVER) as Row + teller.below(IN_USE) as Row);
        drawn.collect::<BTreeSet<_>>().into_iter().collect()
    };
    let (kind, reads, writes) = match teller.below(4) {
        3 => (Kind::Query, draw(4), Vec::new()),
        reads => (Kind::Transaction, draw(reads), draw(1 + teller.below(2))),
    };
    let begun = now();
    let event = Event { writes: writes.clone(), ..Event::new(kind, teller.number.into(), begun) };
    teller.book().lists.events.push(event);
    let outcome = patiently(transact(teller, name, &reads, &writes)).await;
    let done = match kind {
        Kind::Query => Some(outcome.inspect_err(|error| teller.failed(error)).is_ok()),
        Kind::Transaction | Kind::Single => teller.fate("appends-committed", begun, &outcome),
    };
    let event = &mut teller.book().lists.events[name];
    // One whose outcome is not known may happen at any later time.
    (event.done, event.ended) = (done, done.map(|_| now()));
    tracing::debug!(target: "kotoba_sim", "transaction {name}: {event:?}");
}

async fn transact(teller: &Teller, name: usize, reads: &[Row], writes: &[Row]) -> Result<(), ClusterError> {
    // Only those that were seen before it begins are in its snapshot for certain.
    let cids = if teller.below(2) == 1 { teller.book().lists.cids.clone() } else { BTreeMap::new() };
    // That asks one partition, so one entry may commit it.
    let by_cid = |list| cids.get(list).map(|cid| format!("MATCH (l) WHERE elementId(l) = '{cid}'"));
    let mut transaction = teller.begin().await?;
    for list in reads {
        let find = by_cid(list).unwrap_or_else(|| match teller.below(3) {
            2 => format!("MATCH (l:List) WHERE l.id - {list} = 0"),
            _ => format!("MATCH (l:List {{id: {list}}})"),
        });
        let found = rows(&mut transaction, &format!("{find} {RETURN}")).await?;
        let mut book = teller.book();
        book.lists.cids.extend(found.iter().map(|row| (*list, text(&row[2]))));
        match values(&found, [*list]) {
            Ok(values) => book.lists.events[name].reads.extend(values),
            Err(violation) => book.judge(Err(violation)),
        }
    }
    for list in writes {
        let find = by_cid(list).unwrap_or_else(|| format!("MERGE (l:List {{id: {list}}})"));
        rows(&mut transaction, &format!("{find} SET l.names = coalesce(l.names, []) + {name}")).await?;
    }
    transaction.commit().await
}

/// What the lists hold that were found; those that were asked for and not found are empty.
fn values(found: &Rows, asked: impl IntoIterator<Item = Row>) -> Result<BTreeMap<Row, Vec<Name>>, Violation> {
    let mut values = BTreeMap::new();
    for row in found {
        let Value::List(names) = &row[1] else { panic!("nobody wrote {row:?}") };
        let list: Row = number(&row[0]);
        if values.insert(list, names.iter().map(number).collect()).is_some() {
            return Err(Violation::new(Check::Serializability, format!("MERGE has made list {list} twice")));
        }
    }
    for list in asked {
        values.entry(list).or_default();
    }
    Ok(values)
}

/// One serial order explains what all of them saw.
pub(super) async fn judge(auditor: &Teller) -> Verdict {
    let found = auditor.demand(&format!("MATCH (l:List) {RETURN}")).await?;
    let events = &auditor.book().lists.events;
    let read = events.iter().flat_map(|event| event.reads.keys().copied());
    judge::judge(events, &values(&found, read)?)
}
