//! Maps the [journal of two-phase commits](kotoba_db_cluster::txn::journal) to actions of [their specification](kotoba_spec::commit).

use std::collections::BTreeMap;

use kotoba_base::journal;
use kotoba_db_cluster::{
    raft::{GroupId, Index},
    txn::{
        Attempt, Record,
        journal::{Effect, Event, Step},
    },
};
use kotoba_spec::{
    Breach,
    commit::{Outcome, Property, Rule, Transaction},
};

use crate::check::{Check, Verdict, Violation};

/// The specification's state for each transaction of a run.
#[derive(Clone, Debug, Default)]
pub(super) struct Commits(BTreeMap<Attempt, Tracked>);

#[derive(Clone, Debug)]
struct Tracked {
    transaction: Transaction,
    /// The last entry with effects in each partition. Only the first replica that applies an entry counts.
    applied: BTreeMap<GroupId, Index>,
}

impl Commits {
    /// Checks the events since the last call.
    pub(super) fn check(&mut self) -> Verdict {
        let events = journal::take::<Event>();
        events.chunk_by(|_, next| matches!(**next, Event::Effect(..))).try_for_each(|events| {
            match &*events[0] {
                Event::Coordinator(attempt, step) => self
                    .step(*attempt, step)
                    .map_err(|breach| violation(*attempt, &format!("{step:?}"), breach)),
                Event::Entry(partition, index) => {
                    let effects = events.iter().filter_map(|event| match &**event {
                        Event::Effect(attempt, effect) => Some((*attempt, effect)),
                        Event::Coordinator(..) | Event::Entry(..) => None,
                    });
                    let (attempts, effects): (Vec<_>, Vec<_>) = effects.unzip();
                    // An entry belongs to one transaction. Tests also apply entries that no coordinator has made.
                    let Some((attempt, tracked)) =
                        attempts.first().and_then(|it| Some((*it, self.0.get_mut(it)?)))
                    else {
                        return Ok(());
                    };
                    let what = || format!("entry {index} of {partition}, with {effects:?}");
                    tracked
                        .entry(*partition, *index, &effects)
                        .map_err(|breach| violation(attempt, &what(), breach))
                }
                Event::Effect(..) => unreachable!("effects follow their entry"),
            }
        })
    }

    fn step(&mut self, attempt: Attempt, step: &Step) -> Outcome {
        let transaction = self.0.get_mut(&attempt).map(|tracked| &mut tracked.transaction);
        match (step, transaction) {
            (Step::Begin(writes), None) => {
                let writes = writes.iter().map(|(partition, count)| (partition.0.into(), *count)).collect();
                self.0.insert(
                    attempt,
                    Tracked { transaction: Transaction::new(writes), applied: BTreeMap::new() },
                );
                Ok(())
            }
            (Step::Begin(_), Some(_)) | (_, None) => Err(Breach::Undefined("an attempt has one coordinator")),
            (Step::RequestTimestamp, Some(transaction)) => transaction.request_timestamp(),
            (Step::ReceiveTimestamp(at), Some(transaction)) => transaction.receive_timestamp(at.0),
            (Step::RequestCommit(at), Some(transaction)) => transaction.request_commit(at.0),
            (Step::Answer(decision), Some(transaction)) => transaction.answer(decision.map(|at| at.0)),
        }
    }
}

impl Tracked {
    /// An entry is atomic, so its actions may be taken in any order: the record's creation or decision, then the rows, then the cleanup.
    fn entry(&mut self, partition: GroupId, index: Index, effects: &[&Effect]) -> Outcome {
        let applied = self.applied.entry(partition).or_default();
        if index <= *applied {
            return Ok(());
        }
        *applied = index;
        let transaction = &mut self.transaction;
        let records = effects.iter().filter_map(|effect| match effect {
            Effect::Record(record) => Some(record),
            Effect::Lock(_) | Effect::Resolve(..) => None,
        });
        let written_at = effects.iter().find_map(|effect| match effect {
            Effect::Resolve(_, decision) => *decision,
            Effect::Lock(_) | Effect::Record(_) => None,
        });
        let mut forgets = false;
        for record in records {
            match (record, written_at) {
                (Some(Record::Undecided), _) => transaction.write_record(false)?,
                (Some(Record::Renewed { is_staging, .. }), _) => transaction.write_record(*is_staging)?,
                (Some(Record::Committed { at, .. }), _) => transaction.commit(at.0)?,
                (None, None) => transaction.delete_record()?,
                // A commit that resolves all its intents leaves no record.
                (None, Some(at)) => {
                    if transaction.committed.is_none() {
                        transaction.commit(at.0)?;
                    }
                    forgets = true;
                }
            }
        }
        for effect in effects {
            match **effect {
                Effect::Lock(row) => transaction.lock((partition.0.into(), row))?,
                Effect::Resolve(row, at) => {
                    transaction.resolve((partition.0.into(), row), at.map(|at| at.0))?;
                }
                Effect::Record(_) => {}
            }
        }
        if forgets { transaction.delete_record() } else { Ok(()) }
    }
}

fn violation(attempt: Attempt, step: &str, breach: Breach<Rule, Property>) -> Violation {
    let why = match breach {
        Breach::Undefined(why) => format!("although {why}"),
        Breach::Rule(rule) => format!("against the rule {rule:?}: {rule}"),
        Breach::Property(property) => format!("which breaks {property:?}"),
    };
    Violation::new(Check::Specification, format!("the commit of {attempt:?}: {step}, {why}"))
}
