//! State abstraction for a model checker.
//!
//! An exhaustive checker must recognise states that it has visited. Two replicas that respond alike to every input may still differ
//! in times, draw counts and write sequence numbers. [`Replica::abstract_history`] normalises those. It exists only with the
//! feature `model`, and no production code calls it.
//!
//! # Soundness
//!
//! Every reachable state of a real replica, and every step from it, has its image under the abstraction,
//! so a property that holds of all abstract states holds of all real ones:
//!
//! - **Time.** Instants decide only a few conditions: whether the deadline is reached (`tick`), a heartbeat is due, check-quorum is
//!   due and passes (`leader_tick`, `passes_quorum_check`), the leader is live (`has_live_leader`), the disk is stalled
//!   (`passes_quorum_check`), or a snapshot transfer has made progress. The checker chooses them with one of three times:
//!   [`Replica::SOON`], at which nothing is due, [`Replica::at_heartbeat`], at which only a heartbeat is, and [`Replica::LATE`], at
//!   which everything is. No real input depends on another combination: a leader whose check-quorum is due steps down, or passes
//!   and goes on to the heartbeat, and any other input tests one condition. Clocks of different replicas are never compared, so
//!   each step may choose freely, which over-approximates real clocks. A transfer's timeout is noticed at a heartbeat, so the next
//!   heartbeat stands for it: a longer transfer differs only in what it refuses and resends.
//! - **Randomness.** Draws only set deadlines.
//! - **Writes.** Sequence numbers are compared only with each other. They are renumbered so that the oldest unsettled write is 1.
//! - **Counters** are never read by the core.
//! - **Reads** are not modelled: there are no follower reads, and no leases, whose safety depends on comparing clocks.
//! - **Windows** are compared with the limits on messages and bytes in flight and on uncommitted bytes. A model's scope must be too
//!   small to reach one ([`kotoba_base::limits`]).
//! - **Votes** are counted, so their order is irrelevant.
//!
//! Everything else is kept: role, term, vote, log, commit index, configurations, each follower's progress, rounds, the durable
//! index, and which messages wait for which write.

use super::{
    progress::{Progress, Stage},
    replica::Replica,
    role::{Candidate, Follower, Leader, Pace, Role},
    types::{Instant, Now},
};

impl Replica {
    /// A time at which nothing is overdue at an abstract replica.
    pub const SOON: Now = Now { monotonic: Instant(0), wall: None };

    /// A time at which everything is overdue.
    pub const LATE: Now = Now { monotonic: Instant(1 << 62), wall: None };

    /// A time at which an abstract leader's next heartbeat is due, and nothing else.
    #[must_use]
    pub fn at_heartbeat(&self) -> Now {
        Now { monotonic: Self::SOON.monotonic + self.settings.timing.heartbeat, wall: None }
    }

    /// Normalises times, draws and counters; `abstraction.rs` explains why that is sound. Outputs must be drained, the election
    /// timeout must exceed the heartbeat interval, and every later input must be handled at one of the three times.
    pub fn abstract_history(&mut self) {
        assert!(self.outputs.is_empty(), "drain poll_output to None before");
        let timing = self.settings.timing;
        assert!(timing.heartbeat < timing.election, "a heartbeat precedes the election timeout");
        assert!(
            timing.lease.is_none() && self.given_promise.is_none(),
            "leases are unsound in abstract time"
        );
        assert!(self.follower_reads.is_empty(), "reads are not modelled");
        self.draws = 0;
        self.leaderless_timeouts = 0;
        self.counters = super::Counters::default();
        self.durability.abstract_history();
        let (heartbeat, timeout) = (self.at_heartbeat().monotonic, Self::SOON.monotonic + timing.election);
        match &mut self.role {
            Role::Follower(follower) => abstract_follower(follower, timeout),
            Role::PreCandidate(candidate) | Role::Candidate(candidate) => {
                abstract_candidate(candidate, timeout);
            }
            Role::Leader(leader) => abstract_leader(leader, heartbeat, timeout),
            Role::Faulted(_) => {}
        }
    }
}

fn abstract_follower(follower: &mut Follower, timeout: Instant) {
    follower.deadline = timeout;
    if let Some(following) = &mut follower.leader {
        following.last_heard = Replica::SOON.monotonic;
        following.timeout = timeout.since(Replica::SOON.monotonic);
    }
}

fn abstract_candidate(candidate: &mut Candidate, timeout: Instant) {
    candidate.deadline = timeout;
    candidate.votes.sort_unstable();
}

fn abstract_leader(leader: &mut Leader, heartbeat: Instant, timeout: Instant) {
    leader.next_heartbeat = heartbeat;
    leader.quorum_check = timeout;
    leader.last_active = Replica::SOON.monotonic;
    if let Pace::Hibernating { since, .. } = &mut leader.pace {
        *since = Replica::SOON.monotonic;
    }
    leader.uncommitted.forget();
    if let Some(transfer) = &mut leader.transfer {
        transfer.deadline = heartbeat;
    }
    if let Some(witness_state) = &mut leader.witness_state {
        witness_state.waiting = witness_state.waiting.map(|_| Replica::SOON.monotonic);
    }
    leader.timeout_now_sent = leader.timeout_now_sent.map(|_| Replica::SOON.monotonic);
    for (_, progress) in &mut leader.followers {
        abstract_progress(progress);
    }
}

fn abstract_progress(progress: &mut Progress) {
    progress.last_heard = Replica::SOON.monotonic;
    match &mut progress.stage {
        Stage::Probe { .. } => {}
        Stage::Replicate { inflight } => inflight.forget(),
        Stage::Snapshot(sending) => {
            (sending.last_progress, sending.last_rewind) = (Replica::SOON.monotonic, Replica::SOON.monotonic);
        }
    }
}
