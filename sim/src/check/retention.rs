//! Checks that logs stay bounded: the entries retained for lagging followers, and those of a witness. A damaged log cannot be purged.

use kotoba_db_cluster::raft::{GroupId, Index, Replica};

use super::{Check, Verdict, Violation};

/// Checks a `replica` that was told to compact up to `index`, and to retain `at_most` that many bytes.
///
/// # Errors
/// If it keeps more.
pub fn compacted(group: GroupId, replica: &Replica, index: Index, at_most: u64) -> Verdict {
    let (start, bytes) = (replica.status().start.index, replica.log_bytes());
    if start >= index || bytes <= at_most || !replica.has_intact_hard_state() {
        return Ok(());
    }
    let message = format!(
        "{group}: {} keeps {bytes} bytes from {start} on, where {at_most} may stay behind {index}",
        replica.id()
    );
    Err(Violation::new(Check::Bounds, message))
}

/// Checks that a witness keeps fewer than `limit` committed entries. Nobody tells it to compact.
///
/// # Errors
/// If it keeps more.
pub fn witness(group: GroupId, replica: &Replica, limit: u64) -> Verdict {
    let status = replica.status();
    let kept = status.applied.0.saturating_sub(status.start.index.0);
    if kept < limit || !replica.has_intact_hard_state() {
        return Ok(());
    }
    Err(Violation::new(
        Check::Bounds,
        format!("{group}: the witness {} keeps {kept} committed entries", status.id),
    ))
}
