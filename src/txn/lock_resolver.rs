//! Readers that find a row locked.

use super::{Attempt, Holder, Record, Timestamp};

/// Who reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    /// A query, or a transaction before it commits.
    Query {
        /// It has waited for longer than a commit may take, or the node of the other's coordinator is gone.
        is_impatient: bool,
    },
    /// A transaction that has locked rows itself, and looks whether its reads still hold.
    Committing(Attempt),
}

/// What is to be done at a locked row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockAction {
    /// The transaction will not commit below the reader's timestamp: what is in the row counts.
    Ignore,
    /// It has committed with this number: what the row is to become counts for readers above it.
    Committed(Timestamp),
    /// Read the row again, where it holds all that was acknowledged until now; then look at its home again.
    LookAgain,
    /// It is not decided yet.
    Wait,
    /// Abort it at its home, have what was decided carried out here, and read again.
    Remove,
    /// It is older. The reader gives up.
    GiveUp,
}

/// A reader at a row that was locked. Lives as long as it reads that row.
#[derive(Clone, Copy, Debug, Default)]
pub struct LockResolver {
    forgotten: Option<Attempt>,
    renewals: u64,
}

impl LockResolver {
    /// Whom a reader has met, where a row is locked. What a transaction has locked itself does not count.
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

    /// Decides. `record` is what the home of the transaction says, in a read that covers all that was acknowledged there.
    #[must_use]
    pub fn judge(&mut self, holder: Holder, record: Option<&Record>, reader: Reader) -> LockAction {
        match record {
            Some(&Record::Committed { at, .. }) => LockAction::Committed(at),
            // Aborted. Or it has ended everywhere meanwhile: then this row is not locked any more.
            None if self.forgotten == Some(holder.attempt) || mutant!(M188) => LockAction::Ignore,
            None => {
                self.forgotten = Some(holder.attempt);
                LockAction::LookAgain
            }
            // The reader had its timestamp before it read the record, so the commit timestamp will be higher.
            Some(Record::Renewed { is_staging: true, .. }) if matches!(reader, Reader::Query { .. }) => {
                LockAction::Ignore
            }
            Some(Record::Undecided | Record::Renewed { .. }) => match reader {
                Reader::Query { .. } if mutant!(M187) => LockAction::Ignore,
                Reader::Query { is_impatient: false } => LockAction::Wait,
                Reader::Committing(own) if holder.attempt < own => LockAction::GiveUp,
                Reader::Query { is_impatient: true } | Reader::Committing(_) => LockAction::Remove,
            },
        }
    }
}
