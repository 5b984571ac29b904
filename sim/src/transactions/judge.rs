//! Whether the answers of a run fit together.
//!
//! Whoever writes a row appends its name, so a value tells who wrote before. Every answer must fit one serial order that
//! keeps to real time: an order that needs two operations before each other is a cycle (Adya; Kingsbury and Alvaro, "Elle").
//! The protocol's own numbers play no part here.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    event::{Event, Kind},
    rows::{Name, Row, Value},
};
use crate::check::{Check, Verdict, Violation};

/// Judges what clients saw by what the rows have come to.
pub(crate) fn judge(events: &[Event], rows: &BTreeMap<Row, Value>) -> Verdict {
    let mut written = vec![BTreeSet::new(); events.len()];
    for (row, value) in rows {
        for name in value {
            if !written[*name as usize].insert(*row) {
                let what = format!("{name} has written row {row} twice: {value:?}");
                return Err(Violation::new(Check::ExactlyOnce, what));
            }
        }
    }
    for (name, (event, there)) in events.iter().zip(&written).enumerate() {
        atomic(name, event, there)?;
        let deleted = |node: Row| rows[&node].iter().any(|name| events[*name as usize].deletes == Some(node));
        if let Some(target) = event.target.filter(|_| event.done == Some(true) && !event.is_refused)
            && deleted(target)
        {
            let what = format!("edge {name} leads to node {target}, which was deleted as one without edges");
            return Err(Violation::new(Check::Invariant, what));
        }
    }
    serializable(events, rows)
}

/// All of it or nothing, as its client was told.
fn atomic(name: usize, event: &Event, there: &BTreeSet<Row>) -> Verdict {
    let all: BTreeSet<Row> = event.writes.iter().copied().collect();
    let wrong = if !there.is_empty() && *there != all {
        format!("{name} has written {there:?} only: {event:?}")
    } else if event.done == Some(true) && there.is_empty() && !all.is_empty() {
        format!("{name} was acknowledged and is lost: {event:?}")
    } else if event.done == Some(false) && !there.is_empty() {
        format!("{name} was refused and is there: {event:?}")
    } else {
        return Ok(());
    };
    Err(Violation::new(Check::Atomicity, wrong))
}

/// For each operation those that come later in every serial order, and why.
type Order = Vec<BTreeMap<Name, &'static str>>;

fn serializable(events: &[Event], rows: &BTreeMap<Row, Value>) -> Verdict {
    let mut order: Order = vec![BTreeMap::new(); events.len()];
    for pair in rows.values().flat_map(|value| value.windows(2)) {
        order[pair[0] as usize].insert(pair[1], "is overwritten by");
    }
    for (name, event) in events.iter().enumerate() {
        let name = name as Name;
        for (row, value) in &event.reads {
            let last = &rows[row];
            if !last.starts_with(value) {
                let what = format!("{name} read {value:?} in row {row}, which became {last:?}");
                return Err(Violation::new(Check::Serializability, what));
            }
            if let Some(writer) = value.last().filter(|writer| **writer != name) {
                order[*writer as usize].insert(name, "is read by");
            }
            if let Some(unseen) = last.get(value.len()).filter(|unseen| **unseen != name) {
                order[name as usize].insert(*unseen, "did not see");
            }
        }
        for (later, other) in events.iter().enumerate() {
            // One exception: a single write may come before what others did just before it, and before what its own client
            // read in a transaction that failed.
            let is_known =
                other.kind != Kind::Single || (other.client == event.client && event.done == Some(true));
            if is_known && event.ended.is_some_and(|ended| ended < other.begun) {
                order[name as usize].entry(later as Name).or_insert("ended before");
            }
        }
    }
    match cycle(&order) {
        Some(cycle) => {
            let steps = cycle.windows(2).map(|pair| {
                let (one, next) = (pair[0], pair[1]);
                format!("{one} ({:?}) {} {next}", events[one as usize].kind, order[one as usize][&next])
            });
            let what =
                format!("no serial order explains the answers: {}", steps.collect::<Vec<_>>().join(", "));
            Err(Violation::new(Check::Serializability, what))
        }
        None => Ok(()),
    }
}

/// Operations that come before each other. The first one stands at the end again.
fn cycle(order: &Order) -> Option<Vec<Name>> {
    let mut is_clear = vec![false; order.len()];
    for start in 0..order.len() {
        // The way from `start` to where the search stands, with those that are to be tried next.
        let mut path = vec![(start as Name, order[start].keys())];
        while let Some((_, next)) = path.last_mut() {
            match next.next() {
                Some(next) if is_clear[*next as usize] => {}
                Some(next) => {
                    if let Some(at) = path.iter().position(|(name, _)| name == next) {
                        let names = path[at..].iter().map(|(name, _)| *name);
                        return Some(names.chain([*next]).collect());
                    }
                    path.push((*next, order[*next as usize].keys()));
                }
                None => {
                    let (done, _) = path.pop().expect("it has one");
                    is_clear[done as usize] = true;
                }
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: Kind, times: (u64, u64), reads: &[(Row, &[Name])], writes: &[Row]) -> Event {
        Event {
            kind,
            client: times.0 as u32,
            begun: times.0,
            ended: Some(times.1),
            reads: reads.iter().map(|(row, value)| (*row, value.to_vec())).collect(),
            writes: writes.to_vec(),
            done: Some(true),
            target: None,
            is_refused: false,
            deletes: None,
        }
    }

    fn checked(events: &[Event], rows: &[(Row, &[Name])]) -> Option<Check> {
        let rows = rows.iter().map(|(row, value)| (*row, value.to_vec())).collect();
        judge(events, &rows).err().map(|violation| violation.check)
    }

    #[test]
    fn write_skew_is_a_cycle() {
        let one = event(Kind::Transaction, (0, 10), &[(1, &[])], &[0]);
        let other = event(Kind::Transaction, (1, 11), &[(0, &[])], &[1]);
        let rows: [(Row, &[Name]); 2] = [(0, &[0]), (1, &[1])];
        assert_eq!(checked(&[one.clone(), other], &rows), Some(Check::Serializability));
        let later = event(Kind::Transaction, (1, 11), &[(0, &[0])], &[1]);
        assert_eq!(checked(&[one, later], &rows), None);
    }

    #[test]
    fn a_query_sees_what_ended_before_it() {
        let write = event(Kind::Transaction, (0, 1), &[], &[0]);
        let blind = event(Kind::Query, (2, 3), &[(0, &[])], &[]);
        assert_eq!(checked(&[write.clone(), blind], &[(0, &[0])]), Some(Check::Serializability));
        let seeing = event(Kind::Query, (2, 3), &[(0, &[0])], &[]);
        assert_eq!(checked(&[write, seeing], &[(0, &[0])]), None);
    }

    #[test]
    fn half_of_a_transaction_is_noticed_and_so_is_a_repeat() {
        let both = [event(Kind::Transaction, (0, 1), &[], &[0, 1])];
        assert_eq!(checked(&both, &[(0, &[0]), (1, &[])]), Some(Check::Atomicity));
        assert_eq!(checked(&both, &[(0, &[]), (1, &[])]), Some(Check::Atomicity));
        assert_eq!(checked(&both, &[(0, &[0, 0]), (1, &[0])]), Some(Check::ExactlyOnce));
        assert_eq!(checked(&both, &[(0, &[0]), (1, &[0])]), None);
        let [refused] = both.map(|both| Event { done: Some(false), ..both });
        assert_eq!(checked(&[refused], &[(0, &[0]), (1, &[0])]), Some(Check::Atomicity));
    }
}
