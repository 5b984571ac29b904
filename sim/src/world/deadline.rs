//! Deadlines for recovery. The checks of liveness and convergence have fixed timeouts, but a snapshot transfer takes a round trip
//! for each chunk, and a profile may combine 64-byte chunks with a state of megabytes.

use kotoba_base::hashed::HashMap;
use kotoba_db_cluster::raft::GroupId;

use super::World;
use crate::{history::TrueTime, machine::StateMachine};

/// The time allowed for a write of chunks. Without faults a chunk takes about a millisecond; a sender that waits for heartbeats is too slow.
const CHUNK_NANOS: TrueTime = 5_000_000;

/// The time by which snapshot transfers extend a deadline. Only a write past the receiver's highest offset counts, so a transfer
/// that restarts forever still misses the deadline.
#[derive(Clone, Debug, Default)]
pub(super) struct TransferAllowance {
    /// By host and group, over all snapshots.
    highest_offsets: HashMap<(usize, GroupId), u64>,
    nanos: TrueTime,
}

impl TransferAllowance {
    /// A host has stored a snapshot up to an offset.
    pub(super) fn stored(&mut self, at: usize, group: GroupId, offset: u64) {
        let highest = self.highest_offsets.entry((at, group)).or_default();
        if offset > *highest {
            *highest = offset;
            self.nanos += CHUNK_NANOS;
        }
    }

    fn take(&mut self) -> TrueTime {
        std::mem::take(&mut self.nanos)
    }
}

impl<M: StateMachine> World<M> {
    /// Like [`Self::run_while`], with the timeout extended by the [`TransferAllowance`].
    pub(super) fn run_to_deadline(&mut self, timeout: TrueTime, condition: impl Fn(&Self) -> bool) -> bool {
        self.transfer_allowance = TransferAllowance::default();
        let mut left = timeout;
        while left > 0 && self.violation.is_none() {
            if self.run_while(left, &condition) {
                return true;
            }
            left = self.transfer_allowance.take();
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restarted_transfer_earns_time_only_past_its_highest_offset() {
        let (mut allowance, group) = (TransferAllowance::default(), GroupId(1));
        let mut transfer = |host, chunks| {
            (1..=chunks).for_each(|chunk| allowance.stored(host, group, 64 * chunk));
            allowance.take() / CHUNK_NANOS
        };
        assert_eq!(transfer(0, 10), 10);
        assert_eq!(transfer(0, 10), 0);
        assert_eq!(transfer(0, 12), 2);
        assert_eq!(transfer(1, 10), 10);
    }
}
