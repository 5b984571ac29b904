//! If two logs hold an entry with the same index and term, they are equal up to it (Raft paper,
//! section 5.3). By induction it is enough that equal positions mean equal payloads and equal
//! predecessors.

use kotoba_base::hashed::HashMap;
use kotoba_db_cluster::{
    raft::{GroupId, Index, Position, Term, TermRuns},
    storage::wal::{Entry, EntryKind},
};
use xxhash_rust::xxh3::xxh3_64;

use super::{Check, Verdict, Violation};

/// The entry at each position that any log has ever held.
#[derive(Clone, Debug, Default)]
pub struct LogMatching {
    entries: HashMap<(GroupId, Index, Term), (Term, u64)>,
}

impl LogMatching {
    /// Records entries appended after one of term `before`. `whole` is false for a witness, which stores no payloads.
    ///
    /// # Errors
    /// If an entry or its predecessor differs from what another log has there.
    pub fn appended(&mut self, group: GroupId, mut before: Term, entries: &[Entry], whole: bool) -> Verdict {
        for entry in entries {
            let seen = (before, xxh3_64(&entry.payload).wrapping_add(entry.kind as u64));
            let place = (group, entry.index, entry.term);
            // Its leader has written it already, or is writing it.
            let known = match self.entries.get(&place) {
                Some(&known) if !whole && entry.kind == EntryKind::Normal => (known.0, seen.1),
                Some(&known) => known,
                None => *self.entries.entry(place).or_insert(seen),
            };
            if known != seen {
                let what = if known.0 == seen.0 { "other bytes" } else { "another predecessor" };
                let message = format!("{group}: two logs hold {} with {what}", entry.position());
                return Err(Violation::new(Check::LogMatching, message));
            }
            before = entry.term;
        }
        Ok(())
    }
}

/// Checks the entries that were fetched for a message that names their terms.
///
/// # Errors
/// If other entries have replaced them, whose payloads would be sent under the wrong terms.
pub fn gathered<'a>(
    group: GroupId,
    named: &TermRuns,
    entries: impl IntoIterator<Item = &'a Position>,
) -> Verdict {
    let other = entries.into_iter().find(|position| named.term_at(position.index) != Some(position.term));
    let Some(position) = other else { return Ok(()) };
    let message =
        format!("{group}: {position} is sent where a message names {:?}", named.term_at(position.index));
    Err(Violation::new(Check::LogMatching, message))
}
