//! ReadIndex: linearizable reads without log entries (thesis, section 6.4).
//!
//! The leader records its commit index as the read index and starts a heartbeat *round*. Once a quorum has acknowledged that round,
//! no later leader can have existed when it began, and the read may be served at that index. Rounds are numbered, so a delayed
//! reply cannot confirm a read that arrived after it was sent. Reads that arrive during a round are batched into the next. A lease
//! read needs no round while the leader holds a lease.

use alloc::vec::Vec;

use super::{
    contract::{BusyReason, Output, ReadMode, Refusal},
    quorum,
    replica::Replica,
    role::{Follower, Reader, Role},
    types::{Index, Now, ReadId, Round},
};

impl Replica {
    /// Handles a local read. A leader confirms it, and a follower requests a read index from its leader.
    pub(super) fn read(&mut self, now: Now, read: ReadId, mode: ReadMode) {
        let refused = match &self.role {
            Role::Leader(leader) => (leader.reads.count >= self.settings.limits.reads_waiting)
                .then_some(Refusal::Busy(BusyReason::ReadsWaiting)),
            Role::Follower(Follower { leader: Some(_), .. }) if !self.settings.witness => {
                self.read_as_follower(now, read, mode);
                return;
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Faulted(_) => {
                Some(self.not_leader())
            }
        };
        if let Some(reason) = refused {
            if !mutant!(ExcessReadNeverAnswered) || !matches!(reason, Refusal::Busy(_)) {
                self.outputs.push_back(Output::ReadRefused { read, reason });
            }
            return;
        }
        if mutant!(ReadWithoutLeadershipCheck) {
            self.outputs.push_back(Output::ReadReady { read, index: self.commit });
            return;
        }
        self.confirm(now, Reader::Local(read), mode);
    }

    /// Obtains a read index as the leader: from the lease, or in the next round.
    pub(super) fn confirm(&mut self, now: Now, reader: Reader, mode: ReadMode) {
        self.wake(now);
        if mode == ReadMode::Lease && self.read_by_lease(now, reader) {
            return;
        }
        if let Some(leader) = self.leader_mut() {
            match leader.reads.confirming.back_mut() {
                Some((_, _, readers)) if mutant!(ReadJoinsRunningRound) => readers.push(reader),
                Some(_) | None => leader.reads.queued.push(reader),
            }
            leader.reads.count += 1;
        }
        self.start_waiting_reads(now);
    }

    /// Serves a read under a lease. Returns whether that was possible.
    fn read_by_lease(&mut self, now: Now, reader: Reader) -> bool {
        self.want_lease(now);
        let index = self.commit;
        if self.holds_lease(now) {
            self.reply_to_reader(reader, index);
            return true;
        }
        let Some(limbo) = self.inherited_lease(now) else { return false };
        match reader {
            _ if limbo.first > limbo.last || mutant!(InheritedLeaseIgnoresLimbo) => {
                self.reply_to_reader(reader, index);
            }
            Reader::Local(read) => self.outputs.push_back(Output::ReadInherited { read, index, limbo }),
            // A follower may lack the limbo entries, so it cannot check them for conflicts.
            Reader::Follower(..) => return false,
        }
        true
    }

    fn reply_to_reader(&mut self, reader: Reader, index: Index) {
        match reader {
            Reader::Local(read) => self.outputs.push_back(Output::ReadReady { read, index }),
            Reader::Follower(follower, id) => self.send_read_index_reply(follower, id, Some(index)),
        }
    }

    /// Starts a round for the queued reads, unless one is in flight. Reads wait until the leader has committed an entry of its
    /// term, because its commit index may be stale before that.
    pub(super) fn start_waiting_reads(&mut self, now: Now) {
        let commit = self.commit;
        let Role::Leader(leader) = &self.role else { return };
        let commit_is_current = commit >= leader.first_of_term || mutant!(ReadIndexBeforeTermCommit);
        if leader.reads.queued.is_empty() || !leader.reads.confirming.is_empty() || !commit_is_current {
            return;
        }
        if !mutant!(ReadUsesPreviousRound) {
            self.start_round(now);
        }
        if let Some(leader) = self.leader_mut() {
            let reads = core::mem::take(&mut leader.reads.queued);
            leader.reads.confirming.push_back((leader.round, commit, reads));
        }
        self.confirm_reads(now);
    }

    /// Serves the reads of every round that a quorum has acknowledged.
    pub(super) fn confirm_reads(&mut self, now: Now) {
        let Role::Leader(leader) = &self.role else { return };
        if leader.reads.confirming.is_empty() {
            return;
        }
        let confirmed = quorum::agreed(self.configuration(), |voter| {
            if voter == self.settings.id {
                leader.round
            } else {
                leader.progress(voter).map_or(Round(0), |progress| progress.round)
            }
        });
        let mut served: Vec<(Index, Vec<Reader>)> = Vec::new();
        if let Some(leader) = self.leader_mut() {
            while let Some((round, _, _)) = leader.reads.confirming.front()
                && *round <= confirmed
            {
                let (_, index, reads) = leader.reads.confirming.pop_front().expect("the queue has a front");
                leader.reads.count -= reads.len();
                served.push((index, reads));
            }
        }
        for (index, readers) in served {
            for reader in readers {
                self.reply_to_reader(reader, index);
            }
        }
        self.start_waiting_reads(now);
    }
}
