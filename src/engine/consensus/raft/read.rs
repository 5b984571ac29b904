//! Linearizable reads without log entries (thesis, section 6.4).
//!
//! A read is served at the commit index of the moment it joined a *round*, once a majority has
//! answered that round. Rounds are numbered by the leader itself, so that no late answer can
//! confirm a read that came after it was sent; reads that arrive while a round is under way share
//! the next one. Where the leader holds a lease and the read may rest on it, no round is needed.

use alloc::vec::Vec;

use super::{
    contract::{BusyReason, Output, ReadMode, Refusal},
    quorum,
    replica::Replica,
    role::{Follower, Reader, Role},
    types::{Index, Now, ReadId, Round},
};

impl Replica {
    /// A client wants to read.
    pub(super) fn read(&mut self, now: Now, read: ReadId, mode: ReadMode) {
        let refused = match &self.role {
            Role::Leader(leader) => (leader.reads.count >= self.settings.limits.reads_waiting)
                .then_some(Refusal::Busy(BusyReason::ReadsWaiting)),
            Role::Follower(Follower { leader: Some(_), .. }) if !self.settings.witness => {
                self.read_by_leader(now, read, mode);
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
        self.confirm(now, Reader::Here(read), mode);
    }

    /// Finds an index for a reader, as the leader: by lease, or in the next round.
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

    /// Answers a reader by lease, where there is one.
    fn read_by_lease(&mut self, now: Now, reader: Reader) -> bool {
        self.want_lease(now);
        let index = self.commit;
        if self.holds_lease(now) {
            self.tell_reader(reader, index);
            return true;
        }
        let Some(limbo) = self.inherited_lease(now) else { return false };
        match reader {
            _ if limbo.first > limbo.last || mutant!(InheritedLeaseIgnoresLimbo) => {
                self.tell_reader(reader, index);
            }
            Reader::Here(read) => self.outputs.push_back(Output::ReadInherited { read, index, limbo }),
            // It may lack the entries in limbo.
            Reader::Follower(..) => return false,
        }
        true
    }

    fn tell_reader(&mut self, reader: Reader, index: Index) {
        match reader {
            Reader::Here(read) => self.outputs.push_back(Output::ReadReady { read, index }),
            Reader::Follower(follower, question) => self.answer_read_index(follower, question, Some(index)),
        }
    }

    /// Starts a round for the reads that wait, unless one is under way. Before the leader has
    /// committed in its own term it does not know what is committed, and no read may be served.
    pub(super) fn start_waiting_reads(&mut self, now: Now) {
        let commit = self.commit;
        let Role::Leader(leader) = &self.role else { return };
        if leader.reads.queued.is_empty()
            || !leader.reads.confirming.is_empty()
            || commit < leader.first_of_term && !mutant!(ReadIndexBeforeTermCommit)
        {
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

    /// Serves the reads of every round that a majority has answered.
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
                let (_, index, reads) = leader.reads.confirming.pop_front().expect("looked at just now");
                leader.reads.count -= reads.len();
                served.push((index, reads));
            }
        }
        for (index, readers) in served {
            for reader in readers {
                self.tell_reader(reader, index);
            }
        }
        self.start_waiting_reads(now);
    }
}
