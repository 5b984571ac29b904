//! What a replica or its log counts as durable is compared with the disk at once, without waiting for a crash.

use kotoba_base::InsertAll as _;
use kotoba_db_cluster::{
    raft::{GroupId, HardState, Index, Position, Replica, RoleKind, SnapshotMeta},
    storage::wal::{
        DamageKind, EntryIndex, LogId, LogIndex, MemDisk, Recovery, WalOptions, WalWriter,
        codec::SEGMENT_BYTES_MIN,
    },
};

use super::{
    Check, Verdict, Violation,
    recovery::{self, Kept},
};

/// The options with which copies of a log are opened.
pub(crate) const OPTIONS: WalOptions =
    WalOptions { log_id: LogId([0; 16]), segment_bytes: SEGMENT_BYTES_MIN, rewrite_bytes_max: 2048 };

/// Runs the real recovery on a copy of a disk that has held the groups of `kept`.
pub(crate) fn reopen(image: MemDisk, kept: &Kept) -> Result<(MemDisk, Recovery), Violation> {
    let (mut writer, mut recovery) = WalWriter::open_with(image, OPTIONS, &kept.groups().insert_all())
        .map_err(|error| Violation::new(Check::Recovery, error.to_string()))?;
    ignore_damaged_payloads(&mut recovery);
    Ok((std::mem::take(writer.disk_mut()), recovery))
}

/// Marks groups that have lost only payloads as undamaged, so that their terms, votes and positions are compared.
pub(crate) fn ignore_damaged_payloads(recovery: &mut Recovery) {
    for found in recovery.groups.values_mut() {
        let is_repairable = found.index.base() == found.start.position
            && !found.unreadable.is_empty()
            && found.unreadable.iter().all(|index| found.index.is_damaged(*index));
        found.damage.take_if(|damage| is_repairable && matches!(damage.kind, DamageKind::Entries { .. }));
    }
}

/// Like [`recovery::recovered`], for a disk that has lost no record.
pub(crate) fn intact(host: u32, before: &Kept, after: &Kept, recovery: &Recovery) -> Verdict {
    match recovery.groups.iter().find_map(|(group, found)| Some((group, found.damage?))) {
        Some((group, damage)) => {
            Err(Violation::new(Check::Recovery, format!("host {host} {group}: {damage}")))
        }
        None => recovery::recovered(host, before, after, recovery),
    }
}

/// Names the fault that was tried on a copy of the disk.
pub(crate) fn supposing(fault: &str) -> impl FnOnce(Violation) -> Violation {
    move |violation| Violation::new(violation.check, format!("supposing {fault}: {}", violation.message))
}

/// Checks that a replica's term, vote and durable index are on its disk.
pub(crate) fn believed(
    group: GroupId,
    replica: &Replica,
    log: &LogIndex,
    (hard_state, start, entries): (HardState, &SnapshotMeta, &EntryIndex),
) -> Verdict {
    let status = replica.status();
    let is_missing = |position: &Position| position.index > start.position.index && !entries.holds(*position);
    let durable = log.term_at(group, status.durable).map(|term| Position::new(status.durable, term));
    let mut recent = (status.start.index.0 + 1..=status.durable.0).rev().take(RECENT_ENTRIES).map(Index);
    let belief = if status.role.role == RoleKind::Faulted {
        return Ok(());
    } else if replica.term_is_durable()
        && (hard_state.term, hard_state.vote) != (status.role.term, replica.vote())
    {
        format!("{} and the vote {:?}", status.role.term, replica.vote())
    } else if let Some(position) = durable.filter(is_missing) {
        format!("entry {position}")
    } else if let Some(index) = recent.find(|index| entries.is_damaged(*index)) {
        format!("the damaged entry {index}")
    } else {
        return Ok(());
    };
    let message = format!(
        "{group}: {} counts {belief} as durable; its disk has {hard_state:?} and ends at {}",
        status.id,
        entries.last()
    );
    Err(Violation::new(Check::Promise, message))
}

/// Entries before the durable index that are searched for damage.
const RECENT_ENTRIES: usize = 32;
