//! Compares every replica with a reference that applies the same log one entry at a time, and finds out why they differ.

use std::{cell::RefCell, collections::BTreeMap, ops::Range, rc::Rc, sync::Arc};

use kotoba_db_cluster::{
    host::{self, ApplyCompletion, ApplyTask, StateMachine as _},
    service::{Bytes, Deduplicated, Index, Position},
};

use super::{Disk, Simulated};
use crate::{
    cause::Cause,
    check::{Check, Verdict, Violation},
    difference::Text,
};

/// The reference's snapshot is restored and compared after every so many entries.
const SNAPSHOT_EVERY: usize = 8;
/// How often an experiment is repeated to tell chance from a rule.
const REPEATS: usize = 4;

/// The committed entries, except Raft's own. All versions of a run share them.
pub(super) type Log = Rc<RefCell<Vec<(Position, Bytes)>>>;
pub(super) type Open<M> = Arc<dyn Fn(Disk) -> M + Send + Sync>;

pub(super) struct Audit<M> {
    open: Open<M>,
    log: Log,
    reference: Deduplicated<M>,
    /// Restores the reference's snapshots, each over the one before.
    restored: Deduplicated<M>,
    /// The reference's state before the log and after each entry; `None` once it lacks the group's version.
    states: Vec<Option<Text>>,
    replies: BTreeMap<Index, Vec<u8>>,
}

fn state_of<M: Simulated>(machine: &Deduplicated<M>) -> Option<Text> {
    machine.current().map(|(_, inner)| Text::of(inner))
}

fn fresh<M: Simulated>(open: &Open<M>) -> Deduplicated<M> {
    Deduplicated::detached(open(Disk::default())).expect("a machine opens on an empty disk")
}

fn failed(error: &dyn std::error::Error) -> Violation {
    Violation::new(Check::Assertion, format!("the state machine has failed: {error}"))
}

impl<M: Simulated> Audit<M> {
    pub(super) fn new(open: Open<M>, log: Log) -> Self {
        let (reference, restored) = (fresh(&open), fresh(&open));
        Self { states: vec![state_of(&reference)], open, log, reference, restored, replies: BTreeMap::new() }
    }

    /// Runs a replica's task, and checks the state before and after it.
    pub(super) fn apply(
        &mut self,
        mut task: ApplyTask<Deduplicated<M>>,
    ) -> Result<ApplyCompletion<Deduplicated<M>>, Violation> {
        let (machine, entries) = task.parts();
        let range = self.append(entries)?;
        self.catch_up(range.end)?;
        self.check_start(machine, range.start)?;
        let mut answers = Vec::new();
        machine.apply_batch(entries, &mut answers).map_err(|error| failed(&*error))?;
        match self.difference(machine, range.clone(), &answers) {
            Some(difference) => Err(self.diagnose(range, &difference)),
            None => Ok(task.finish(Ok(answers))),
        }
    }

    /// Adds a batch to the log, and returns its place there.
    fn append(&self, entries: &[(Position, Bytes)]) -> Result<Range<usize>, Violation> {
        let mut log = self.log.borrow_mut();
        let start = log.partition_point(|(position, _)| position.index < entries[0].0.index);
        let known = entries.len().min(log.len() - start);
        if log[start..][..known] != entries[..known] {
            let what = format!("two replicas apply different entries from {} on", entries[0].0);
            return Err(Violation::new(Check::LogMatching, what));
        }
        log.extend_from_slice(&entries[known..]);
        Ok(start..start + entries.len())
    }

    fn catch_up(&mut self, end: usize) -> Verdict {
        for at in self.states.len() - 1..end {
            let entry = self.log.borrow()[at].clone();
            let (position, mut answers) = (entry.0, Vec::new());
            self.reference.apply_batch(&[entry], &mut answers).map_err(|error| failed(&*error))?;
            self.replies.extend(answers[0].reply().map(|reply| (position.index, reply.to_vec())));
            self.states.push(state_of(&self.reference));
            if at % SNAPSHOT_EVERY == SNAPSHOT_EVERY - 1 {
                self.check_snapshot(position, at + 1)?;
            }
        }
        Ok(())
    }

    fn check_snapshot(&mut self, position: Position, count: usize) -> Verdict {
        let Some(expected) = &self.states[count] else { return Ok(()) };
        let bytes =
            host::snapshot_to_vec(self.reference.snapshot(), position).map_err(|error| failed(&*error))?;
        host::restore_from_slice(&mut self.restored, position, &bytes).map_err(|error| failed(&*error))?;
        let difference = state_of(&self.restored)
            .and_then(|found| expected.difference(("the original has", "the restored one has"), &found));
        difference.map_or(Ok(()), |it| {
            Err(Cause::Snapshot.violation(format_args!("at entry {}", position.index.0), &it))
        })
    }

    /// A replica that is wrong before its batch has just been restored or reopened.
    fn check_start(&self, machine: &Deduplicated<M>, count: usize) -> Verdict {
        let (Some((index, inner)), Some(expected)) = (machine.current(), &self.states[count]) else {
            return Ok(());
        };
        let Some(difference) = expected.difference(("the log gives", "the replica has"), &Text::of(inner))
        else {
            return Ok(());
        };
        let cause = match inner.durable_index() {
            _ if count == 0 => Cause::NotDeterministic,
            Some(_) => Cause::Storage,
            None => Cause::Snapshot,
        };
        Err(cause.violation(format_args!("at entry {}", index.0), &difference))
    }

    /// How a machine that has applied these entries of the log differs from the reference.
    fn difference(
        &self,
        machine: &Deduplicated<M>,
        range: Range<usize>,
        answers: &[<Deduplicated<M> as host::StateMachine>::Reply],
    ) -> Option<String> {
        let text = |reply: &[u8]| Text::of(&postcard::from_bytes::<M::Reply>(reply).ok());
        let replies =
            self.log.borrow()[range.clone()].iter().zip(answers).find_map(|((position, _), answer)| {
                let (expected, found) = (self.replies.get(&position.index)?, answer.reply()?);
                let names = ("the log gives the reply", "the replica replies");
                (expected != found).then(|| text(expected).difference(names, &text(found)))?
            });
        let states = self.states[range.end].as_ref().zip(state_of(machine));
        let states = states
            .and_then(|(expected, found)| expected.difference(("the log gives", "the replica has"), &found));
        [replies, states].into_iter().flatten().reduce(|replies, states| replies + &states)
    }

    /// Applies the start of the log to a new machine, in batches that end at `ends`. Returns the first batch that differs, and how.
    fn replay(&self, ends: impl IntoIterator<Item = usize>) -> Option<(Range<usize>, String)> {
        let (mut machine, mut start) = (fresh(&self.open), 0);
        ends.into_iter().find_map(|end| {
            let (range, mut answers) = (std::mem::replace(&mut start, end)..end, Vec::new());
            let difference = match machine.apply_batch(&self.log.borrow()[range.clone()], &mut answers) {
                Ok(()) => self.difference(&machine, range.clone(), &answers),
                Err(error) => Some(format!("\n  it fails: {error}")),
            };
            Some((range, difference?))
        })
    }

    fn diagnose(&self, batch: Range<usize>, difference: &str) -> Violation {
        let place = |range: &Range<usize>| {
            let log = self.log.borrow();
            format!("in the entries {} to {}", log[range.start].0.index.0, log[range.end - 1].0.index.0)
        };
        if let Some((range, difference)) = (0..REPEATS).find_map(|_| self.replay(1..=batch.end)) {
            return Cause::NotDeterministic.violation(place(&range), &difference);
        }
        // What a batch leaves outside the state may depend on the batches before it.
        let shows =
            |first: usize| (0..REPEATS).all(|_| self.replay((1..=first).chain([batch.end])).is_some());
        let cause = if shows(batch.start) || shows(0) { Cause::Batching } else { Cause::NotDeterministic };
        cause.violation(place(&batch), difference)
    }

    /// Applies the whole log again, in batches of the sizes that `size` draws.
    pub(super) fn check_replay(&mut self, size: &mut dyn FnMut() -> usize) -> Verdict {
        let (count, mut ends) = (self.log.borrow().len(), vec![0]);
        self.catch_up(count)?;
        while let Some(&last) = ends.last().filter(|last| **last < count) {
            ends.push(count.min(last + size()));
        }
        self.replay(ends.into_iter().skip(1))
            .map_or(Ok(()), |(batch, difference)| Err(self.diagnose(batch, &difference)))
    }
}
