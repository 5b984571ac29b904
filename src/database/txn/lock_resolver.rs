//! Lock resolution: what a reader does when it finds an intent.

use super::{Attempt, Holder, Record, Timestamp};

/// The kind of reader that finds an intent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    /// A query, or a transaction before it commits.
    Query {
        /// The lock timeout has expired, or the node of the holder's coordinator is gone.
        is_lock_expired: bool,
    },
    /// A transaction that holds locks itself, and is validating its read set.
    Committing(Attempt),
}

/// What a reader does about an intent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockAction {
    /// The holder will not commit below the reader's timestamp: ignore the intent.
    Ignore,
    /// The holder has committed at this timestamp: the intent is visible to readers above it.
    Committed(Timestamp),
    /// Reread the row linearizably, then check the transaction record at the primary again.
    Reread,
    /// The holder is undecided: wait.
    Wait,
    /// Abort the holder at its primary, resolve its intents here as the primary has decided, and read again.
    Remove,
    /// The holder is older: the reader aborts.
    AbortReader,
}

/// One reader's resolution of a lock. Lives as long as the read of that row.
#[derive(Clone, Copy, Debug, Default)]
pub struct LockResolver {
    missing_record: Option<Attempt>,
    renewals: u64,
}

impl LockResolver {
    /// The holder of a lock that blocks the reader. A transaction's own locks do not count.
    #[must_use]
    pub fn with(holder: Option<Holder>, reader: Reader) -> Option<Holder> {
        let is_own = |holder: &Holder| reader == Reader::Committing(holder.attempt);
        holder.filter(|holder| !is_own(holder))
    }

    /// Whether the holder has renewed its locks since the last call, which restarts the lock timeout.
    pub fn is_renewed(&mut self, record: Option<&Record>) -> bool {
        let renewals = record.map_or(0, Record::renewals);
        core::mem::replace(&mut self.renewals, renewals) < renewals
    }

    /// Chooses the action. `record` is the holder's transaction record, from a linearizable read of its primary.
    #[must_use]
    pub fn judge(&mut self, holder: Holder, record: Option<&Record>, reader: Reader) -> LockAction {
        match record {
            Some(&Record::Committed { at, .. }) => LockAction::Committed(at),
            // The holder has aborted. Or it was cleaned up everywhere meanwhile, and then this intent is gone.
            None if self.missing_record == Some(holder.attempt) || mutant!(MissingRecordSkipsReread) => {
                LockAction::Ignore
            }
            None => {
                self.missing_record = Some(holder.attempt);
                LockAction::Reread
            }
            // The reader had its timestamp before it read the record, so the commit timestamp will be higher.
            Some(Record::Renewed { is_staging: true, .. }) if matches!(reader, Reader::Query { .. }) => {
                LockAction::Ignore
            }
            Some(Record::Undecided | Record::Renewed { .. }) => match reader {
                Reader::Query { .. } if mutant!(UndecidedTakenForAborted) => LockAction::Ignore,
                Reader::Query { is_lock_expired: false } => LockAction::Wait,
                Reader::Committing(own) if holder.attempt < own => LockAction::AbortReader,
                Reader::Query { is_lock_expired: true } | Reader::Committing(_) => LockAction::Remove,
            },
        }
    }
}
