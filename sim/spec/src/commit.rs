//! One transaction's two-phase commit, in the style of Percolator (Peng and Dabek, OSDI 2010).
//!
//! The coordinator locks each row with an intent, gets a commit timestamp, and asks the primary partition to commit. The transaction record
//! there decides. Anyone may abort the transaction by deleting an undecided record, and anyone may resolve an intent as the record says.
//! Partitions are linearizable, which is the subject of [`raft`](crate::raft).

use std::collections::BTreeMap;

use crate::Breach::{self, Undefined};

/// A partition.
pub type Partition = u64;
/// A row, and its partition.
pub type Row = (Partition, u64);
/// A timestamp of the oracle.
pub type Timestamp = u64;
/// The result of an action. One that is undefined or breaks a rule changes nothing.
pub type Outcome = Result<(), Breach<Rule, Property>>;

rules! {
    RecordFirst "A row is locked only once the transaction record has been created.",
    RecordOnce "A transaction record is created once.",
    LockOnce "A transaction locks a row once.",
    TimestampAfterLocks "A coordinator requests the commit timestamp only after all rows were locked.",
    TimestampAfterStaging "A coordinator requests no commit timestamp while readers may ignore its intents.",
    StagingBeforeTimestamp "A record tells readers to ignore the intents only before the commit timestamp is requested.",
    CommitAtTimestamp "A coordinator asks to commit only at the commit timestamp that it has received.",
    CommitRequested "The primary commits only as the coordinator has asked.",
    CommitUndecided "The primary commits only while it has an undecided record.",
    WriteCommitted "An intent becomes a version only after the commit, and at the commit timestamp.",
    DiscardWithoutRecord "An intent is discarded only while the transaction has no record.",
    ForgetLast "The record of a committed transaction is deleted only after its last intent.",
    AnswerCommitted "A client is told of a commit only after it, and with its timestamp.",
    AnswerAborted "A client is told of an abort only after it, or if the commit was never requested.",
}

/// What the preconditions must ensure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Property {
    /// A committed transaction writes each of its rows once, at the commit timestamp. Any other writes none.
    Atomicity,
    /// A client's answer is the transaction's outcome.
    TrueAnswer,
    /// A reader sees the transaction's writes exactly if they are committed below its timestamp.
    SnapshotReads,
}

/// The transaction record in the primary partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Record {
    /// Readers of an intent wait.
    Undecided,
    /// The transaction is undecided, and readers ignore its intents.
    Staging,
    /// Readers treat an intent as a version with this timestamp.
    Committed(Timestamp),
}

/// A row that the transaction has locked at some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Cell {
    /// It has an intent.
    Locked,
    /// The intent has become a version.
    Written(Timestamp),
    /// The intent was removed.
    Discarded,
}

/// How far the coordinator is. Its requests are evidence, so they stand for every delay and duplication.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Phase {
    /// It locks rows.
    #[default]
    Locking,
    /// It has requested a commit timestamp.
    Allocating,
    /// It has that timestamp.
    Validating(Timestamp),
    /// It has asked the primary to commit.
    Committing(Timestamp),
}

/// One attempt of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Transaction {
    /// The number of rows that it writes in each partition.
    writes: BTreeMap<Partition, usize>,
    /// Its rows.
    pub rows: BTreeMap<Row, Cell>,
    /// Its record. A missing one does not say whether there has been one.
    pub record: Option<Record>,
    had_record: bool,
    /// The commit timestamp, once the primary has committed.
    pub committed: Option<Timestamp>,
    /// The coordinator's phase.
    pub phase: Phase,
    /// What the client was told: the commit timestamp, or `None` for an abort.
    pub answer: Option<Option<Timestamp>>,
    /// A precondition to ignore, in order to show that it is needed.
    pub omitted: Option<Rule>,
}

impl Transaction {
    /// A transaction that writes this many rows in each partition.
    #[must_use]
    pub fn new(writes: BTreeMap<Partition, usize>) -> Self {
        Self { writes, ..Self::default() }
    }

    /// The primary creates or renews the undecided record.
    pub fn write_record(&mut self, is_staging: bool) -> Outcome {
        self.require(Rule::RecordOnce, self.is_undecided() || !self.had_record)?;
        self.require(Rule::StagingBeforeTimestamp, !is_staging || self.phase == Phase::Locking)?;
        self.had_record = true;
        self.record = Some(if is_staging { Record::Staging } else { Record::Undecided });
        self.check()
    }

    /// A partition writes an intent.
    pub fn lock(&mut self, row: Row) -> Outcome {
        if !self.rows.contains_key(&row)
            && self.rows_in(row.0) == self.writes.get(&row.0).copied().unwrap_or(0)
        {
            return Err(Undefined("the transaction writes no further row in that partition"));
        }
        self.require(Rule::RecordFirst, self.had_record)?;
        self.require(Rule::LockOnce, !self.rows.contains_key(&row))?;
        match self.rows.insert(row, Cell::Locked) {
            Some(Cell::Written(_)) => Err(Breach::Property(Property::Atomicity)),
            _ => self.check(),
        }
    }

    /// The coordinator asks the oracle for the commit timestamp.
    pub fn request_timestamp(&mut self) -> Outcome {
        self.is_in(self.phase == Phase::Locking)?;
        self.require(Rule::TimestampAfterLocks, self.has_locked_all())?;
        self.require(Rule::TimestampAfterStaging, self.record != Some(Record::Staging))?;
        self.phase = Phase::Allocating;
        Ok(())
    }

    /// The coordinator gets the commit timestamp, which is above every timestamp from before its request.
    pub fn receive_timestamp(&mut self, at: Timestamp) -> Outcome {
        self.is_in(self.phase == Phase::Allocating)?;
        self.phase = Phase::Validating(at);
        Ok(())
    }

    /// The coordinator asks the primary to commit.
    pub fn request_commit(&mut self, at: Timestamp) -> Outcome {
        self.is_in(!matches!(self.phase, Phase::Committing(_)))?;
        self.require(Rule::CommitAtTimestamp, self.phase == Phase::Validating(at))?;
        self.phase = Phase::Committing(at);
        Ok(())
    }

    /// The primary commits.
    pub fn commit(&mut self, at: Timestamp) -> Outcome {
        self.require(Rule::CommitRequested, self.phase == Phase::Committing(at))?;
        self.require(Rule::CommitUndecided, self.is_undecided())?;
        (self.record, self.committed) = (Some(Record::Committed(at)), Some(at));
        self.check()
    }

    /// The primary deletes the record, which aborts an undecided transaction.
    pub fn delete_record(&mut self) -> Outcome {
        let has_intents = self.rows.values().any(|cell| *cell == Cell::Locked);
        self.require(Rule::ForgetLast, !matches!(self.record, Some(Record::Committed(_))) || !has_intents)?;
        self.record = None;
        self.check()
    }

    /// A partition turns an intent into a version with a timestamp, or discards it.
    pub fn resolve(&mut self, row: Row, at: Option<Timestamp>) -> Outcome {
        if self.rows.get(&row) != Some(&Cell::Locked) {
            return Err(Undefined("the row has no intent of the transaction"));
        }
        match at {
            Some(_) => self.require(Rule::WriteCommitted, self.committed == at)?,
            None => self.require(Rule::DiscardWithoutRecord, self.record.is_none())?,
        }
        self.rows.insert(row, at.map_or(Cell::Discarded, Cell::Written));
        self.check()
    }

    /// The coordinator tells the client the commit timestamp, or that the transaction has aborted.
    pub fn answer(&mut self, at: Option<Timestamp>) -> Outcome {
        self.is_in(true)?;
        let is_aborted = self.had_record && self.record.is_none() && self.committed.is_none();
        match at {
            Some(_) => self.require(Rule::AnswerCommitted, self.committed == at)?,
            None => {
                self.require(Rule::AnswerAborted, is_aborted || !matches!(self.phase, Phase::Committing(_)))?;
            }
        }
        self.answer = Some(at);
        self.check()
    }

    fn is_undecided(&self) -> bool {
        matches!(self.record, Some(Record::Undecided | Record::Staging))
    }

    fn rows_in(&self, partition: Partition) -> usize {
        self.rows.range((partition, 0)..=(partition, u64::MAX)).count()
    }

    fn has_locked_all(&self) -> bool {
        self.writes.iter().all(|(partition, count)| self.rows_in(*partition) == *count)
    }

    /// A coordinator takes each step once, and none after its answer.
    fn is_in(&self, phase: bool) -> Outcome {
        if phase && self.answer.is_none() {
            Ok(())
        } else {
            Err(Undefined("the coordinator is in another phase"))
        }
    }

    fn require(&self, rule: Rule, holds: bool) -> Outcome {
        if holds || self.omitted == Some(rule) { Ok(()) } else { Err(Breach::Rule(rule)) }
    }

    fn check(&self) -> Outcome {
        let agrees = |cell: &Cell| match *cell {
            Cell::Locked => true,
            Cell::Written(at) => self.committed == Some(at),
            Cell::Discarded => self.committed.is_none(),
        };
        if !self.rows.values().all(agrees) || self.committed.is_some() && !self.has_locked_all() {
            return Err(Breach::Property(Property::Atomicity));
        }
        if self.answer.is_some_and(|answer| answer != self.committed) {
            return Err(Breach::Property(Property::TrueAnswer));
        }
        Ok(())
    }
}
