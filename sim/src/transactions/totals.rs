//! Rows as accounts of a bank: who writes two moves an amount from the first to the second, so every snapshot of all rows
//! adds up to nothing.

use std::collections::BTreeMap;

use super::{
    event::Event,
    rows::{Name, Row, Value},
};
use crate::check::{Check, Verdict, Violation};

/// Adds up what those saw who read all rows, and what the rows have come to.
pub(super) fn check(events: &[Event], rows: &BTreeMap<Row, Value>) -> Verdict {
    let seen = events.iter().map(|event| &event.reads).filter(|reads| reads.len() == rows.len());
    for snapshot in seen.chain([rows]) {
        let balance =
            |(row, value): (&Row, &Value)| value.iter().map(|name| booked(events, *name, *row)).sum::<i64>();
        let total: i64 = snapshot.iter().map(balance).sum();
        if total != 0 {
            return Err(Violation::new(
                Check::Atomicity,
                format!("the total is off by {total} in {snapshot:?}"),
            ));
        }
    }
    Ok(())
}

/// What a writer adds to a row. Amounts differ, so that halves of two transfers do not make up for each other.
fn booked(events: &[Event], name: Name, row: Row) -> i64 {
    let amount = i64::from(name) + 1;
    match events[name as usize].writes[..] {
        [from, _] if from == row => -amount,
        [_, _] => amount,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transactions::event::Kind;

    #[test]
    fn a_snapshot_with_half_of_a_transfer_is_noticed() {
        let transfer = Event { writes: vec![0, 1], ..Event::new(Kind::Transaction, 0, 0) };
        let query = |reads| Event { reads, ..Event::new(Kind::Query, 1, 0) };
        let whole = BTreeMap::from([(0, vec![0]), (1, vec![0])]);
        let half = BTreeMap::from([(0, vec![0]), (1, vec![])]);
        assert_eq!(check(&[transfer.clone(), query(whole.clone())], &whole), Ok(()));
        assert!(check(&[transfer, query(half)], &whole).is_err());
    }
}
