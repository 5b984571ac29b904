//! The participant of two-phase commit: applies transaction log entries to a partition's rows.

use alloc::vec::Vec;

use kotoba_consensus::raft::GroupId;
use serde::{Deserialize, Serialize};

use super::{Attempt, Decision, Holder, ReadKeys, Record, Timestamp};

/// The rows of a partition when an entry is applied. They are equal on every replica that has applied the same entries.
pub trait Rows {
    /// A change of one row.
    type Write;
    /// What a transaction has read of a row, or of a range of rows.
    type Read;
    /// A failure to access the rows.
    type Error;

    /// The partition clock: the timestamp of the next version, unless that has a commit timestamp. Never decreases.
    fn clock(&mut self) -> Result<Timestamp, Self::Error>;

    /// Sets the clock.
    fn set_clock(&mut self, to: Timestamp) -> Result<(), Self::Error>;

    /// Whether the oracle issues timestamps in [strides](Timestamp::STRIDE).
    fn has_strides(&self) -> bool {
        false
    }

    /// The holder of the lock on a write's row.
    fn holder(&mut self, write: &Self::Write) -> Result<Option<Holder>, Self::Error>;

    /// Whether a write is based on the row's current version.
    fn fits(&mut self, write: &Self::Write) -> Result<bool, Self::Error>;

    /// Whether a read would have the same result now, and finds no intent.
    fn is_read_unchanged(&mut self, read: &Self::Read) -> Result<bool, Self::Error>;

    /// Checks reads at `since` against all later versions and against all intents.
    fn validate(&mut self, since: Timestamp, reads: &ReadKeys) -> Result<Validity, Self::Error>;

    /// Adds a version to a row.
    fn write(&mut self, write: Self::Write, at: Timestamp) -> Result<(), Self::Error>;

    /// Locks a row with an intent, which carries the new value.
    fn lock(&mut self, write: Self::Write, holder: Holder) -> Result<(), Self::Error>;

    /// Resolves one page of a transaction's intents: they become versions if it has committed. Returns whether none is left.
    fn unlock(&mut self, attempt: Attempt, decision: Decision) -> Result<bool, Self::Error>;

    /// The record of a transaction whose primary is this partition.
    fn record(&mut self, attempt: Attempt) -> Result<Option<Record>, Self::Error>;

    /// Replaces or deletes a transaction record.
    fn set_record(&mut self, attempt: Attempt, record: Option<Record>) -> Result<(), Self::Error>;
}

/// The result of validating a one-phase commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validity {
    /// Nothing that the transaction has read has changed.
    Valid,
    /// Something in the read set has changed.
    Conflict,
    /// An intent may change the read set, or there are too many versions to check in one entry.
    Unknown,
}

/// An entry of a partition's log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Entry<W, R> {
    /// Advances the partition clock: no later write gets a lower timestamp.
    Advance(Timestamp),
    /// A single write, outside any transaction.
    Write {
        /// The change.
        write: W,
        /// The highest timestamp that the client has seen.
        after: Timestamp,
    },
    /// A one-phase commit, validated by the versions that were read.
    Transact {
        /// The start timestamp.
        from: Timestamp,
        /// The read set.
        reads: Vec<R>,
        /// The write set.
        writes: Vec<W>,
    },
    /// Writes a transaction's intents (prewrite).
    Lock {
        /// The transaction and its primary.
        holder: Holder,
        /// The new values.
        writes: Vec<W>,
    },
    /// Commits a transaction at its primary, unless it was aborted.
    Commit {
        /// The transaction.
        attempt: Attempt,
        /// The commit timestamp.
        at: Timestamp,
        /// The secondary partitions, in which the transaction has intents.
        others: Vec<GroupId>,
    },
    /// Aborts a transaction at its primary, unless it has committed.
    Abort(Attempt),
    /// Resolves a transaction's intents as its primary has decided.
    Finish {
        /// The transaction.
        attempt: Attempt,
        /// The primary's decision.
        decision: Decision,
    },
    /// Deletes the record of a committed transaction whose intents are resolved.
    Forget(Attempt),
    /// Locks a further chunk of a staged commit. Unlike `Lock`, it never creates the transaction record. From feature level 8.
    Stage {
        /// The transaction and its primary.
        holder: Holder,
        /// The new values.
        writes: Vec<W>,
    },
    /// Renews the locks of an undecided transaction at its primary. From feature level 8.
    Renew {
        /// The transaction.
        attempt: Attempt,
        /// The coordinator has not requested a commit timestamp, and will not before a renewal without this flag is applied.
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
    /// Like `OnePhase`, for a transaction whose reads in other partitions were validated at its commit timestamp. From feature level 10.
    OnePhaseAt {
        /// The start timestamp.
        from: Timestamp,
        /// The commit timestamp.
        at: Timestamp,
        /// The read set in this partition.
        reads: ReadKeys,
        /// The write set.
        writes: Vec<W>,
    },
}

impl<W, R> Entry<W, R> {
    /// The writes that the entry locks or commits.
    #[must_use]
    pub fn writes(&self) -> &[W] {
        match self {
            Self::Write { write, .. } => core::slice::from_ref(write),
            Self::Transact { writes, .. }
            | Self::Lock { writes, .. }
            | Self::Stage { writes, .. }
            | Self::OnePhase { writes, .. }
            | Self::OnePhaseAt { writes, .. } => writes,
            Self::Advance(_)
            | Self::Commit { .. }
            | Self::Abort(_)
            | Self::Finish { .. }
            | Self::Forget(_)
            | Self::Renew { .. } => &[],
        }
    }

    /// Whether the entry commits a transaction that has no intents.
    #[must_use]
    pub const fn is_one_phase(&self) -> bool {
        matches!(self, Self::Transact { .. } | Self::OnePhase { .. } | Self::OnePhaseAt { .. })
    }

    /// Whether the entry is a transaction's commit point.
    #[must_use]
    pub const fn is_commit(&self) -> bool {
        self.is_one_phase() || matches!(self, Self::Commit { .. })
    }

    /// Whether the entry aborts or resolves a transaction other than `own`.
    #[must_use]
    pub fn resolves_other_transaction(&self, own: Attempt) -> bool {
        matches!(self, Self::Abort(attempt) | Self::Finish { attempt, .. } if *attempt != own)
    }
}

/// The result of applying an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Outcome {
    /// The entry took effect.
    Done,
    /// The rows are locked.
    Locked,
    /// Another transaction holds a lock on a row: nothing has changed.
    Met(Holder),
    /// The single write was applied at this timestamp.
    Written(Timestamp),
    /// The one-phase commit has this commit timestamp.
    Committed(Timestamp),
    /// The read set has changed, or a row that a one-phase commit needs is locked. The request will never take effect.
    Refused,
    /// The primary's decision.
    Decided(Decision),
    /// A page of intents was resolved, and more remain. From feature level 8.
    Unfinished,
    /// A one-phase commit has had no effect, and a two-phase commit may still succeed. From feature level 9.
    Inconclusive,
    /// An import batch has created this many entities at this timestamp. Its other entities existed already.
    Imported(u32, Timestamp),
}

impl Outcome {
    /// Whether a retry of the request returns this outcome again. A request that a lock blocked may still execute.
    #[must_use]
    pub fn is_final(&self) -> bool {
        match self {
            Self::Met(_) | Self::Unfinished => false,
            Self::Locked => !mutant!(DuplicateLockReapplied),
            Self::Decided(_) => !mutant!(DecisionNotRemembered),
            Self::Refused => !mutant!(RefusalNotRemembered),
            Self::Inconclusive => !mutant!(InconclusiveNotRemembered),
            Self::Done | Self::Written(_) | Self::Committed(_) | Self::Imported(..) => true,
        }
    }
}

/// Applies an entry. The caller must first check the session for a stored outcome of the request.
///
/// # Errors
/// If the rows cannot be accessed.
pub fn apply<R: Rows>(
    rows: &mut R,
    partition: GroupId,
    entry: Entry<R::Write, R::Read>,
) -> Result<Outcome, R::Error> {
    Ok(match entry {
        Entry::Advance(to) => {
            advance_clock(rows, to)?;
            Outcome::Done
        }
        Entry::Write { write, after } => {
            if let Some(holder) = rows.holder(&write)? {
                return Ok(Outcome::Met(holder));
            }
            if !rows.fits(&write)? {
                return Ok(Outcome::Refused);
            }
            let clock = advance_clock(rows, after)?;
            let at =
                if rows.has_strides() { advance_clock(rows, clock.for_single_write(true))? } else { clock };
            rows.write(write, at)?;
            Outcome::Written(at)
        }
        Entry::Transact { from, reads, writes } => {
            for read in &reads {
                if !rows.is_read_unchanged(read)? {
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
        Entry::OnePhaseAt { from, at, reads, writes } => commit_at(rows, [from, at], &reads, writes)?,
        Entry::Lock { holder, writes } => {
            let outcome = lock(rows, holder, writes)?;
            if outcome == Outcome::Locked && holder.primary == partition {
                rows.set_record(holder.attempt, Some(Record::Undecided))?;
            }
            outcome
        }
        Entry::Stage { holder, writes } => {
            // Atomicity: an abort between two chunks has removed the first, so the rest must not commit.
            if holder.primary == partition && !is_undecided(rows, holder.attempt)? {
                if !mutant!(StagedChunkRecreatesRecord) {
                    return Ok(Outcome::Refused);
                }
                rows.set_record(holder.attempt, Some(Record::Undecided))?;
            }
            if mutant!(StagedChunkSkipsChecks) {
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
            let is_staging = is_staging && (was_staging || mutant!(LateRenewalResumesStaging));
            rows.set_record(attempt, Some(Record::Renewed { count: count.saturating_add(1), is_staging }))?;
            Outcome::Done
        }
        Entry::Commit { attempt, at, others } => {
            if !is_undecided(rows, attempt)? {
                return Ok(Outcome::Decided(None));
            }
            let is_resolved =
                (unlock(rows, attempt, Some(at))? || mutant!(CommitDeletesRecordEarly)) && others.is_empty();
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
            // The transaction has aborted, or it has committed and was cleaned up, in which case it has no intents anywhere.
            None => Outcome::Decided(None),
        },
        Entry::Finish { attempt, decision } => match unlock(rows, attempt, decision)? {
            true => Outcome::Done,
            false => Outcome::Unfinished,
        },
        Entry::Forget(attempt) => {
            // Without the record, the primary's own intents would be treated as aborted.
            if let Some(Record::Committed { at, .. }) = rows.record(attempt)?
                && !mutant!(CleanupSkipsPrimaryIntents)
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
    if let Some(refusal) = refusal(rows, &writes, if_locked)? {
        return Ok(refusal);
    }
    let clock = advance_clock(rows, from)?;
    match if rows.has_strides() { clock.for_one_phase() } else { Some(clock) } {
        Some(at) => write_all(rows, at, writes),
        None => Ok(if_locked),
    }
}

/// Writes all versions at a commit timestamp, or none. While the clock is below that, no reader has missed them.
fn commit_at<R: Rows>(
    rows: &mut R,
    [from, at]: [Timestamp; 2],
    reads: &ReadKeys,
    writes: Vec<R::Write>,
) -> Result<Outcome, R::Error> {
    let is_late = rows.clock()? >= at && !mutant!(CommitAtPassedTimestamp);
    if is_late || rows.validate(from, reads)? != Validity::Valid && !mutant!(OnePhaseSkipsOwnPartition) {
        return Ok(Outcome::Inconclusive);
    }
    refusal(rows, &writes, Outcome::Inconclusive)?.map_or_else(|| write_all(rows, at, writes), Ok)
}

/// The outcome of a one-phase commit whose rows cannot be written.
fn refusal<R: Rows>(
    rows: &mut R,
    writes: &[R::Write],
    if_locked: Outcome,
) -> Result<Option<Outcome>, R::Error> {
    for write in writes {
        if rows.holder(write)?.is_some() {
            return Ok(Some(if_locked));
        }
        // No lost update: a version replaces all properties, also those that the transaction has not read.
        if !rows.fits(write)? && !mutant!(OnePhaseSkipsPredecessorCheck) {
            return Ok(Some(Outcome::Refused));
        }
    }
    Ok(None)
}

fn write_all<R: Rows>(rows: &mut R, at: Timestamp, writes: Vec<R::Write>) -> Result<Outcome, R::Error> {
    advance_clock(rows, at)?;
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
        if let Some(other) = other.filter(|_| !mutant!(LockIgnoresOtherHolder)) {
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

fn advance_clock<R: Rows>(rows: &mut R, to: Timestamp) -> Result<Timestamp, R::Error> {
    let clock = rows.clock()?;
    if to > clock {
        rows.set_clock(to)?;
    }
    Ok(clock.max(to))
}

/// Resolves a page of intents. A commit also advances the clock, so that later writes are ordered after the transaction.
fn unlock<R: Rows>(rows: &mut R, attempt: Attempt, decision: Decision) -> Result<bool, R::Error> {
    let Some(at) = decision else { return rows.unlock(attempt, None) };
    let timestamp = if mutant!(IntentResolvedAtLocalClock) { rows.clock()? } else { at };
    let is_resolved = rows.unlock(attempt, Some(timestamp))?;
    if !mutant!(ResolveLeavesClockBehind) {
        advance_clock(rows, at)?;
    }
    Ok(is_resolved)
}
