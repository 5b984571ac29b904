//! Earlier indexes and constraints, so that a restore to a point in time has the schema of that time.
//!
//! A name's definition is recorded before each change, so the record is correct whether or not the change succeeds.

use std::collections::BTreeSet;

use kotoba_error::{ClusterError, ErrorCode};
use kotoba_placement::{Register, Registers};
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

use super::catalogue::Catalogue;

/// The history travels with the registers.
const RECORDS_MAX: usize = 1024;
/// The bytes of names and definitions. It is well below a register's limit, so that the history never fails a schema change.
const BYTES_MAX: usize = 512 << 10;

/// The value of its register.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaHistory {
    /// All changes from this timestamp on are recorded. `None`: none is.
    complete_from: Option<Timestamp>,
    records: Vec<Record>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    timestamp: Timestamp,
    name: String,
    /// A catalogue with the name's definition at that time.
    definition: Vec<u8>,
}

impl SchemaHistory {
    /// Reads the register, which is empty until it is set.
    pub fn decode(bytes: &[u8]) -> Result<Self, ClusterError> {
        let unreadable =
            |_| ClusterError::new(ErrorCode::Internal, "the history of the schema cannot be read");
        if bytes.is_empty() { Ok(Self::default()) } else { postcard::from_bytes(bytes).map_err(unreadable) }
    }

    /// The register's value.
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("plain data always encodes")
    }

    /// Records the names that are about to be created or dropped, and forgets what is below the horizon.
    pub fn record(
        &mut self,
        current: &Catalogue,
        next: &Catalogue,
        timestamp: Timestamp,
        horizon: Timestamp,
    ) {
        let is_pristine = *current == Catalogue::default();
        let complete_from =
            self.complete_from.get_or_insert(if is_pristine { Timestamp::ZERO } else { timestamp });
        for name in &(&names_not_in(current, next) | &names_not_in(next, current)) {
            let mut definition =
                Catalogue { version: 0, published: 0, retiring: Vec::new(), ..current.clone() };
            retain(&mut definition, |own| own == *name);
            self.records.push(Record {
                timestamp,
                name: (*name).to_owned(),
                definition: definition.encode(),
            });
        }
        let expired = self.records.iter().take_while(|record| record.timestamp < horizon).count();
        let mut bytes = 0;
        let fitting = self.records.iter().rev().take(RECORDS_MAX).take_while(|record| {
            bytes += record.name.len() + record.definition.len();
            bytes <= BYTES_MAX
        });
        let excess = self.records.len() - fitting.count();
        for record in self.records.drain(..expired.max(excess)) {
            *complete_from = record.timestamp.including();
        }
    }

    /// Whether a change may have been made at a timestamp or later.
    pub fn has_change_from(&self, timestamp: Timestamp) -> bool {
        self.complete_from > Some(timestamp)
            || self.records.last().is_some_and(|last| last.timestamp >= timestamp)
    }

    /// Takes a catalogue and this history back to a timestamp. Returns whether the schema of that time is known.
    pub fn rewind(&mut self, catalogue: &mut Catalogue, to: Timestamp) -> Result<bool, ClusterError> {
        let is_known = self.complete_from.map_or(*catalogue == Catalogue::default(), |from| from <= to);
        while let Some(record) = self.records.pop_if(|record| record.timestamp >= to) {
            let earlier = Catalogue::decode(&record.definition)?;
            retain(catalogue, |name| name != record.name);
            catalogue.rules.extend(earlier.rules);
            catalogue.search_indexes.extend(earlier.search_indexes);
        }
        Ok(is_known)
    }
}

/// The names that another catalogue lacks, or defines differently: one transaction may replace an index.
fn names_not_in<'a>(catalogue: &'a Catalogue, other: &Catalogue) -> BTreeSet<&'a str> {
    let rules = catalogue.rules.iter().filter(|rule| !other.rules.contains(rule));
    let indexes = catalogue.search_indexes.iter().filter(|index| !other.search_indexes.contains(index));
    rules.map(|rule| rule.name.as_str()).chain(indexes.map(|index| &*index.name)).collect()
}

fn retain(catalogue: &mut Catalogue, is_kept: impl Fn(&str) -> bool) {
    catalogue.rules.retain(|rule| is_kept(&rule.name));
    catalogue.search_indexes.retain(|index| is_kept(&index.name));
}

/// Has a new cluster create its constraints again, under a version above this one.
pub fn renew_constraints(registers: &mut Registers, above: u64) -> Result<(), ClusterError> {
    let mut catalogue = Catalogue::decode(registers.get(Register::Catalogue))?;
    catalogue.inherit(above);
    registers.set(Register::Catalogue, catalogue.encode());
    Ok(())
}

/// Gives registers the schema of a snapshot, and has its constraints checked again. Returns whether that schema is known.
pub fn rewind_schema(registers: &mut Registers, to: Timestamp) -> Result<bool, ClusterError> {
    let (saved, mut history) = (
        Catalogue::decode(registers.get(Register::Catalogue))?,
        SchemaHistory::decode(registers.get(Register::SchemaHistory))?,
    );
    let mut catalogue = saved.clone();
    let is_known = history.rewind(&mut catalogue, to)?;
    if catalogue != saved {
        registers.set(Register::Catalogue, catalogue.encode());
        registers.set(Register::SchemaHistory, history.encode());
    }
    if saved.constraints().chain(catalogue.constraints()).next().is_some() {
        renew_constraints(registers, 0)?;
    }
    Ok(is_known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_records_give_way_when_the_history_is_too_large() {
        let record = |at| Record { timestamp: Timestamp(at), name: "i".into(), definition: vec![0; 5000] };
        let mut history =
            SchemaHistory { complete_from: Some(Timestamp::ZERO), records: (1..=200).map(record).collect() };
        history.record(&Catalogue::default(), &Catalogue::default(), Timestamp(201), Timestamp::ZERO);
        assert_eq!(history.records.len(), BYTES_MAX / 5001);
        assert_eq!(history.complete_from, Some(history.records[0].timestamp));
    }
}
