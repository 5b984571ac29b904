//! Runs the real recovery on a copy of a node's log.

use kotoba_base::InsertAll as _;
use kotoba_db_cluster::storage::wal::{
    DamageKind, LogId, MemDisk, Recovery, WalOptions, WalWriter, codec::SEGMENT_BYTES_MIN,
};

use crate::check::{
    Check, Verdict, Violation,
    recovery::{self, Kept},
};

/// The options with which copies of a log are opened.
pub(super) const OPTIONS: WalOptions =
    WalOptions { log_id: LogId([0; 16]), segment_bytes: SEGMENT_BYTES_MIN, rewrite_bytes_max: 2048 };

/// Recovers a copy of a disk that has held the groups of `kept`.
pub(super) fn reopen(image: MemDisk, kept: &Kept) -> Result<Recovery, Violation> {
    let (_, mut recovery) = WalWriter::open_with(image, OPTIONS, &kept.groups().insert_all())
        .map_err(|error| Violation::new(Check::Recovery, error.to_string()))?;
    ignore_damaged_payloads(&mut recovery);
    Ok(recovery)
}

/// Marks groups that have lost only payloads as undamaged, so that their terms, votes and positions are compared.
pub(super) fn ignore_damaged_payloads(recovery: &mut Recovery) {
    for found in recovery.groups.values_mut() {
        let is_repairable = found.index.base() == found.start.position
            && !found.unreadable.is_empty()
            && found.unreadable.iter().all(|index| found.index.is_damaged(*index));
        found.damage.take_if(|damage| is_repairable && matches!(damage.kind, DamageKind::Entries { .. }));
    }
}

/// Like [`recovery::recovered`], for a disk that has lost no record.
pub(super) fn intact(host: u32, before: &Kept, after: &Kept, recovery: &Recovery) -> Verdict {
    match recovery.groups.iter().find_map(|(group, found)| Some((group, found.damage?))) {
        Some((group, damage)) => {
            Err(Violation::new(Check::Recovery, format!("host {host} {group}: {damage}")))
        }
        None => recovery::recovered(host, before, after, recovery),
    }
}
