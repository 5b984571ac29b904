//! Checks that a read index covers everything that any leader had committed when the read was requested, even if no client was told of it
//! (Raft thesis, section 6.4).

use kotoba_db_cluster::raft::{GroupId, Index};

use super::{Check, Verdict, Violation};

/// Checks a read that is served at `index`, and was requested when the commit index was `committed`.
///
/// # Errors
/// If it misses a committed entry.
pub fn served(group: GroupId, host: u32, committed: Index, index: Index) -> Verdict {
    if index >= committed {
        return Ok(());
    }
    let message = format!(
        "{group}: host {host} serves a read at {index} that was asked for when {committed} was committed"
    );
    Err(Violation::new(Check::ReadIndex, message))
}
