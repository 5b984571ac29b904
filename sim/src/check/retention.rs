//! Checks that the entries retained for lagging followers stay within the byte limit.

use kotoba_db_cluster::raft::{GroupId, Index, Replica, RoleKind};

use super::{Check, Verdict, Violation};

/// Checks a `replica` that was told to compact up to `index`, and to retain `at_most` that many bytes.
///
/// # Errors
/// If it keeps more.
pub fn compacted(group: GroupId, replica: &Replica, index: Index, at_most: u64) -> Verdict {
    let (start, bytes) = (replica.status().start.index, replica.log_bytes());
    if start >= index || bytes <= at_most || replica.role().role == RoleKind::Faulted {
        return Ok(());
    }
    let message = format!(
        "{group}: {} keeps {bytes} bytes from {start} on, where {at_most} may stay behind {index}",
        replica.id()
    );
    Err(Violation::new(Check::Bounds, message))
}
