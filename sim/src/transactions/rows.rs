//! The rows of a partition as lists that are only appended to: a value names all who have written it, in order.

use std::{collections::BTreeMap, convert::Infallible};

use kotoba_db_cluster::{
    raft::GroupId,
    txn::{self, Attempt, Decision, Holder, Outcome, Record, Timestamp},
};

/// A row. It lies in the partition that its remainder names.
pub(crate) type Row = u32;
/// Somebody who does something: see [`Event`](super::event::Event).
pub(crate) type Name = u32;
/// Who has written a row.
pub(crate) type Value = Vec<Name>;
pub(super) type Entry = txn::Entry<(Row, Name), (Row, Value)>;

/// Names what is executed once: the first outcome is everybody's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct RequestId {
    pub(super) of: Name,
    pub(super) number: u64,
}

/// What the entries of a log have made of a partition.
#[derive(Clone, Debug, Default)]
pub(super) struct Rows {
    pub(super) clock: Timestamp,
    versions: BTreeMap<Row, Vec<(Value, Timestamp)>>,
    pub(super) locked: BTreeMap<Row, (Name, Holder)>,
    pub(super) records: BTreeMap<Attempt, Record>,
    answered: BTreeMap<RequestId, Outcome>,
}

impl Rows {
    pub(super) fn newest(&self, row: Row) -> Value {
        self.versions
            .get(&row)
            .and_then(|versions| versions.last())
            .map_or_else(Vec::new, |(value, _)| value.clone())
    }

    /// What a reader at this number sees.
    pub(super) fn below(&self, row: Row, number: Timestamp) -> Value {
        let versions = self.versions.get(&row).map_or(&[][..], Vec::as_slice);
        let visible = versions.iter().rev().find(|(_, at)| *at < number);
        visible.map_or_else(Vec::new, |(value, _)| value.clone())
    }

    /// Whether a row is there, or may be soon.
    pub(super) fn has(&self, row: Row) -> bool {
        self.versions.contains_key(&row) || (self.locked.contains_key(&row) && !mutant!(M201))
    }

    /// Applies an entry under its session.
    pub(super) fn apply(&mut self, here: GroupId, request: Option<RequestId>, entry: Entry) -> Outcome {
        if let Some(outcome) = request.and_then(|request| self.answered.get(&request)) {
            return *outcome;
        }
        let Ok(outcome) = txn::apply(self, here, entry);
        if let Some(request) = request.filter(|_| outcome.is_final()) {
            self.answered.insert(request, outcome);
        }
        outcome
    }
}

impl txn::Rows for Rows {
    type Write = (Row, Name);
    type Read = (Row, Value);
    type Error = Infallible;

    fn clock(&mut self) -> Result<Timestamp, Infallible> {
        Ok(self.clock)
    }

    fn set_clock(&mut self, to: Timestamp) -> Result<(), Infallible> {
        self.clock = to;
        Ok(())
    }

    fn holder(&mut self, (row, _): &(Row, Name)) -> Result<Option<Holder>, Infallible> {
        Ok(self.locked.get(row).map(|(_, holder)| *holder))
    }

    fn fits(&mut self, _: &(Row, Name)) -> Result<bool, Infallible> {
        Ok(true)
    }

    fn is_as_read(&mut self, (row, value): &(Row, Value)) -> Result<bool, Infallible> {
        Ok(!self.locked.contains_key(row) && self.newest(*row) == *value)
    }

    fn write(&mut self, (row, name): (Row, Name), at: Timestamp) -> Result<(), Infallible> {
        let mut value = self.newest(row);
        value.push(name);
        self.versions.entry(row).or_default().push((value, at));
        Ok(())
    }

    fn lock(&mut self, (row, name): (Row, Name), holder: Holder) -> Result<(), Infallible> {
        self.locked.insert(row, (name, holder));
        Ok(())
    }

    fn unlock(&mut self, attempt: Attempt, decision: Decision) -> Result<(), Infallible> {
        let own: Vec<_> = self.locked.iter().filter(|(_, (_, holder))| holder.attempt == attempt).collect();
        let own: Vec<_> = own.into_iter().map(|(row, (name, _))| (*row, *name)).collect();
        for (row, name) in own {
            self.locked.remove(&row);
            if let Some(at) = decision {
                self.write((row, name), at)?;
            }
        }
        Ok(())
    }

    fn record(&mut self, attempt: Attempt) -> Result<Option<Record>, Infallible> {
        Ok(self.records.get(&attempt).cloned())
    }

    fn set_record(&mut self, attempt: Attempt, record: Option<Record>) -> Result<(), Infallible> {
        match record {
            Some(record) => drop(self.records.insert(attempt, record)),
            None => drop(self.records.remove(&attempt)),
        }
        Ok(())
    }
}
