//! What entries do to a partition's rows.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::{Attempt, Decision, Holder, ReadKeys, Record, Timestamp};
use crate::raft::GroupId;

/// The rows of a partition, as an entry finds them. Equal on every replica that has applied the same entries.
pub trait Rows {
    /// A change of one row.
    type Write;
    /// What a transaction saw of a row, or of a range of them.
    type Read;
    /// Why rows cannot be had.
    type Error;

    /// The number that the next version gets, unless it brings its own. It never falls.
    fn clock(&mut self) -> Result<Timestamp, Self::Error>;

    /// Sets the clock.
    fn set_clock(&mut self, to: Timestamp) -> Result<(), Self::Error>;

    /// Who has locked the row of a change.
    fn holder(&mut self, write: &Self::Write) -> Result<Option<Holder>, Self::Error>;

    /// Whether a change is one of the row as it is now.
    fn fits(&mut self, write: &Self::Write) -> Result<bool, Self::Error>;

    /// Whether a read would have the same answer now, and meets no locked row.
    fn is_as_read(&mut self, read: &Self::Read) -> Result<bool, Self::Error>;

    /// Checks reads at `since` against all later versions and against all intents.
    fn validate(&mut self, since: Timestamp, reads: &ReadKeys) -> Result<Validity, Self::Error>;

    /// Adds a version to a row.
    fn write(&mut self, write: Self::Write, at: Timestamp) -> Result<(), Self::Error>;

    /// Locks a row. What it is to become is kept beside it: an intent.
    fn lock(&mut self, write: Self::Write, holder: Holder) -> Result<(), Self::Error>;

    /// Resolves one page of a transaction's intents: they become versions if it has committed. Returns whether none is left.
    fn unlock(&mut self, attempt: Attempt, decision: Decision) -> Result<bool, Self::Error>;

    /// What is known of a transaction whose home is here.
    fn record(&mut self, attempt: Attempt) -> Result<Option<Record>, Self::Error>;

    /// Replaces that.
    fn set_record(&mut self, attempt: Attempt, record: Option<Record>) -> Result<(), Self::Error>;
}

/// The result of validating a one-phase commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validity {
    /// Nothing that the transaction has read has changed.
    Valid,
    /// Something has.
    Conflict,
    /// An intent may change it, or there are too many versions to check in one entry.
    Unknown,
}

/// An entry of a partition's log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Entry<W, R> {
    /// Nothing is written below this number any more.
    Advance(Timestamp),
    /// One write that belongs to no transaction.
    Write {
        /// The change.
        write: W,
        /// The largest number that its client has seen.
        after: Timestamp,
    },
    /// A transaction that needs no other partition.
    Transact {
        /// What it read at.
        from: Timestamp,
        /// What it read.
        reads: Vec<R>,
        /// What it changes.
        writes: Vec<W>,
    },
    /// Locks rows for a transaction.
    Lock {
        /// For whom.
        holder: Holder,
        /// What they are to become.
        writes: Vec<W>,
    },
    /// Commits a transaction at its home, unless somebody aborted it.
    Commit {
        /// The transaction.
        attempt: Attempt,
        /// Its number.
        at: Timestamp,
        /// The other partitions in which it has locked rows.
        others: Vec<GroupId>,
    },
    /// Aborts a transaction at its home, unless it has committed.
    Abort(Attempt),
    /// Unlocks a transaction's rows as its home has decided.
    Finish {
        /// The transaction.
        attempt: Attempt,
        /// What was decided.
        decision: Decision,
    },
    /// No rows of a committed transaction are locked any more: its home need not remember it.
    Forget(Attempt),
    /// Locks a further chunk of a staged commit. Unlike `Lock`, it never creates the transaction record. From feature level 8.
    Stage {
        /// For whom.
        holder: Holder,
        /// What the rows are to become.
        writes: Vec<W>,
    },
    /// Renews the locks of an undecided transaction at its primary. From feature level 8.
    Renew {
        /// The transaction.
        attempt: Attempt,
        /// It has not asked for a commit timestamp, and will not before a renewal without this has been applied.
        is_staging: bool,
    },
    /// Validates and commits a transaction that has read and written only this partition. From feature level 9.
    OnePhase {
        /// The start timestamp.
        from: Timestamp,
        /// The read set.
        reads: ReadKeys,
        /// The write set.
        writes: Vec<W>,
    },
}

impl<W, R> Entry<W, R> {
    /// Whether the coordinator of a transaction removes another one with it.
    #[must_use]
    pub fn ends_another(&self, own: Attempt) -> bool {
        matches!(self, Self::Abort(attempt) | Self::Finish { attempt, .. } if *attempt != own)
    }
}

/// What came of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Outcome {
    /// It was carried out.
    Done,
    /// The rows are locked.
    Locked,
    /// A row was locked already: nothing has changed.
    Met(Holder),
    /// The write has this number.
    Written(Timestamp),
    /// The transaction within the partition has this number.
    Committed(Timestamp),
    /// What the transaction had read is not so any more, or somebody locked what it needs at once. It will never happen.
    Refused,
    /// What the home has decided.
    Decided(Decision),
    /// A page of intents was resolved, and others are left. From feature level 8.
    Unfinished,
    /// A one-phase commit has had no effect, and a two-phase commit may still succeed. From feature level 9.
    Inconclusive,
}

impl Outcome {
    /// Whether a repeat of the request gets this again. What met a locked row may be carried out yet.
    #[must_use]
    pub fn is_final(&self) -> bool {
        match self {
            Self::Met(_) | Self::Unfinished => false,
            Self::Locked => !mutant!(M192),
            Self::Decided(_) => !mutant!(M193),
            Self::Refused => !mutant!(M194),
            Self::Inconclusive => !mutant!(M331),
            Self::Done | Self::Written(_) | Self::Committed(_) => true,
        }
    }
}

/// Applies an entry. Whether its request was answered before is known to the session, and to be looked up first.
///
/// # Errors
/// Where the rows cannot be had.
pub fn apply<R: Rows>(
    rows: &mut R,
    here: GroupId,
    entry: Entry<R::Write, R::Read>,
) -> Result<Outcome, R::Error> {
    Ok(match entry {
        Entry::Advance(to) => {
            raise(rows, to)?;
            Outcome::Done
        }
        Entry::Write { write, after } => {
            if let Some(holder) = rows.holder(&write)? {
                return Ok(Outcome::Met(holder));
            }
            if !rows.fits(&write)? {
                return Ok(Outcome::Refused);
            }
            let at = raise(rows, after)?;
            rows.write(write, at)?;
            Outcome::Written(at)
        }
        Entry::Transact { from, reads, writes } => {
            for read in &reads {
                if !rows.is_as_read(read)? {
                    return Ok(Outcome::Refused);
                }
            }
            commit_one_phase(rows, from, writes, Outcome::Refused)?
        }
        Entry::OnePhase { from, reads, writes } => match rows.validate(from, &reads)? {
            Validity::Valid => commit_one_phase(rows, from, writes, Outcome::Inconclusive)?,
            Validity::Conflict => Outcome::Refused,
            Validity::Unknown => Outcome::Inconclusive,
        },
        Entry::Lock { holder, writes } => {
            let outcome = lock(rows, holder, writes)?;
            if outcome == Outcome::Locked && holder.primary == here {
                rows.set_record(holder.attempt, Some(Record::Undecided))?;
            }
            outcome
        }
        Entry::Stage { holder, writes } => {
            // Atomicity: an abort between two chunks has removed the first, so the rest must not commit.
            if holder.primary == here && !is_undecided(rows, holder.attempt)? {
                if !mutant!(M288) {
                    return Ok(Outcome::Refused);
                }
                rows.set_record(holder.attempt, Some(Record::Undecided))?;
            }
            if mutant!(M333) {
                return writes
                    .into_iter()
                    .try_for_each(|write| rows.lock(write, holder))
                    .map(|()| Outcome::Locked);
            }
            lock(rows, holder, writes)?
        }
        Entry::Renew { attempt, is_staging } => {
            let (count, was_staging) = match rows.record(attempt)? {
                Some(Record::Undecided) => (0, true),
                Some(Record::Renewed { count, is_staging }) => (count, is_staging),
                Some(Record::Committed { .. }) | None => return Ok(Outcome::Refused),
            };
            // A delayed renewal must not undo the end of staging.
            let is_staging = is_staging && (was_staging || mutant!(M290));
            rows.set_record(attempt, Some(Record::Renewed { count: count.saturating_add(1), is_staging }))?;
            Outcome::Done
        }
        Entry::Commit { attempt, at, others } => {
            if !is_undecided(rows, attempt)? {
                return Ok(Outcome::Decided(None));
            }
            let is_resolved = (unlock(rows, attempt, Some(at))? || mutant!(M291)) && others.is_empty();
            rows.set_record(attempt, (!is_resolved).then_some(Record::Committed { at, others }))?;
            Outcome::Decided(Some(at))
        }
        Entry::Abort(attempt) => match rows.record(attempt)? {
            Some(Record::Committed { at, .. }) => Outcome::Decided(Some(at)),
            Some(Record::Undecided | Record::Renewed { .. }) => {
                rows.set_record(attempt, None)?;
                unlock(rows, attempt, None)?;
                Outcome::Decided(None)
            }
            // Or it has committed and ended: then nothing of it is locked anywhere.
            None => Outcome::Decided(None),
        },
        Entry::Finish { attempt, decision } => match unlock(rows, attempt, decision)? {
            true => Outcome::Done,
            false => Outcome::Unfinished,
        },
        Entry::Forget(attempt) => {
            // Without the record, the primary's own intents would be taken for aborted.
            if let Some(Record::Committed { at, .. }) = rows.record(attempt)?
                && !mutant!(M292)
                && !unlock(rows, attempt, Some(at))?
            {
                return Ok(Outcome::Unfinished);
            }
            rows.set_record(attempt, None)?;
            Outcome::Done
        }
    })
}

/// Writes all versions at the partition's clock, or none.
fn commit_one_phase<R: Rows>(
    rows: &mut R,
    from: Timestamp,
    writes: Vec<R::Write>,
    if_locked: Outcome,
) -> Result<Outcome, R::Error> {
    for write in &writes {
        if rows.holder(write)?.is_some() {
            return Ok(if_locked);
        }
        // No lost update: a version replaces all properties, also those that the transaction has not read.
        if !rows.fits(write)? && !mutant!(M323) {
            return Ok(Outcome::Refused);
        }
    }
    let at = raise(rows, from)?;
    for write in writes {
        rows.write(write, at)?;
    }
    Ok(Outcome::Committed(at))
}

fn is_undecided<R: Rows>(rows: &mut R, attempt: Attempt) -> Result<bool, R::Error> {
    Ok(rows.record(attempt)?.is_some_and(|record| record.is_undecided()))
}

/// Locks all rows or none.
fn lock<R: Rows>(rows: &mut R, holder: Holder, writes: Vec<R::Write>) -> Result<Outcome, R::Error> {
    for write in &writes {
        let other = rows.holder(write)?.filter(|other| other.attempt != holder.attempt);
        if let Some(other) = other.filter(|_| !mutant!(M185)) {
            return Ok(Outcome::Met(other));
        }
        if !rows.fits(write)? {
            return Ok(Outcome::Refused);
        }
    }
    for write in writes {
        rows.lock(write, holder)?;
    }
    Ok(Outcome::Locked)
}

fn raise<R: Rows>(rows: &mut R, to: Timestamp) -> Result<Timestamp, R::Error> {
    let clock = rows.clock()?;
    if to > clock {
        rows.set_clock(to)?;
    }
    Ok(clock.max(to))
}

/// What is written from now on comes after the transaction, as far as it committed.
fn unlock<R: Rows>(rows: &mut R, attempt: Attempt, decision: Decision) -> Result<bool, R::Error> {
    let Some(at) = decision else { return rows.unlock(attempt, None) };
    let number = if mutant!(M189) { rows.clock()? } else { at };
    let is_resolved = rows.unlock(attempt, Some(number))?;
    if !mutant!(M190) {
        raise(rows, at)?;
    }
    Ok(is_resolved)
}
