//! Checks that a replica answers every request exactly once, possibly with a refusal. A proposal, configuration change or transfer request
//! is answered before the replica's next input. A read is answered at the latest when the leadership under which it arrived ends.
//!
//! A caller without an answer waits until it times out. A caller with two may match the second to another request.

use std::collections::BTreeMap;

use kotoba_db_cluster::raft::{GroupId, Instant, PayloadId, ReadId, Replica, ReplicaId, Term};

use super::{Check, Verdict, Violation};
use crate::history::TrueTime;

/// Without faults, a read is answered within this time.
pub const WAIT_TIMEOUT: TrueTime = 10_000_000_000;
/// The released name of [`WAIT_TIMEOUT`].
pub const PATIENCE: TrueTime = WAIT_TIMEOUT;

/// The requests that one replica has yet to answer.
#[derive(Clone, Debug, Default)]
pub struct Answers {
    proposal: Option<PayloadId>,
    reads: BTreeMap<ReadId, Asked>,
    transfers: Transfers,
    /// The time of the replica's last tick, and since when it has ticked regularly.
    ticks: (Instant, Instant),
}

#[derive(Clone, Copy, Debug)]
struct Asked {
    at: TrueTime,
    /// The leader and term when the read arrived. `None` until the replica is next checked.
    under: Option<Leadership>,
}

type Leadership = (ReplicaId, Term);

/// Leadership transfer requests since the replica was last checked.
#[derive(Clone, Copy, Debug, Default)]
struct Transfers {
    asked: u32,
    refused: u32,
    ended: u32,
    /// When the current transfer began, by the replica's clock.
    open: Option<Instant>,
}

impl Answers {
    /// Records a proposal of entries or of a configuration change.
    pub fn propose(&mut self, payload: PayloadId) {
        self.proposal = Some(payload);
    }

    /// Records that the proposal was appended or refused.
    ///
    /// # Errors
    /// If no such proposal is pending.
    pub fn proposed(&mut self, group: GroupId, payload: PayloadId) -> Verdict {
        match self.proposal.take() {
            Some(asked) if asked == payload => Ok(()),
            _ => violation(
                group,
                &format!("{payload} is answered, and was not asked for or is answered twice"),
            ),
        }
    }

    /// Records a read request.
    pub fn read(&mut self, read: ReadId, at: TrueTime) {
        self.reads.insert(read, Asked { at, under: None });
    }

    /// Records that a read was answered.
    ///
    /// # Errors
    /// If no such read is pending.
    pub fn has_read(&mut self, group: GroupId, read: ReadId) -> Verdict {
        match self.reads.remove(&read) {
            Some(_) => Ok(()),
            None => violation(group, &format!("{read} is answered twice")),
        }
    }

    /// Records a leadership transfer request.
    pub fn transfer(&mut self) {
        self.transfers.asked += 1;
    }

    /// Records that a transfer was refused.
    pub fn transfer_refused(&mut self) {
        self.transfers.refused += 1;
    }

    /// Records that a transfer ended.
    pub fn transfer_ended(&mut self) {
        self.transfers.ended += 1;
    }

    /// Checks the replica after it handled an input at `now`, by its own clock.
    ///
    /// # Errors
    /// If an answer is missing.
    pub fn observe(&mut self, group: GroupId, replica: &Replica, now: Instant) -> Verdict {
        if let Some(payload) = self.proposal.take() {
            return violation(group, &format!("{} neither appends nor refuses {payload}", replica.id()));
        }
        self.transfers.observe(group, replica, now)?;
        if self.reads.is_empty() {
            return Ok(());
        }
        let report = replica.role();
        let present = report.leader.map(|leader| (leader, report.term));
        for (read, asked) in &mut self.reads {
            let under = *asked.under.get_or_insert_with(|| present.unwrap_or_default());
            if present != Some(under) {
                let message = format!(
                    "{} does not answer {read}, which was asked for while {} led {}",
                    replica.id(),
                    under.0,
                    under.1
                );
                return violation(group, &message);
            }
        }
        Ok(())
    }

    /// Checks the replica after a tick at `now`, by its own clock.
    ///
    /// # Errors
    /// If a leadership transfer is still open long after its timeout.
    pub fn ticked(&mut self, group: GroupId, replica: &Replica, now: Instant) -> Verdict {
        let timing = replica.timing();
        let (last, mut regularly_since) = self.ticks;
        // A process that was paused has to catch up first.
        if now.since(last) > 2 * timing.heartbeat {
            regularly_since = now;
        }
        self.ticks = (now, regularly_since);
        // The timeout is checked on each heartbeat, and a read that precedes a late heartbeat postpones it once more.
        let late = 3 * timing.heartbeat;
        let longest = timing.election + late;
        match self.transfers.open {
            Some(since) if now.since(since) > longest && now.since(regularly_since) > late => {
                violation(group, &format!("{} hands over for {:?}", replica.id(), now.since(since)))
            }
            _ => Ok(()),
        }
    }

    /// Checks the replica after a period without faults.
    ///
    /// # Errors
    /// If a read from before `at` is still unanswered.
    pub fn settled(&self, group: GroupId, replica: ReplicaId, at: TrueTime) -> Verdict {
        match self.reads.iter().find(|(_, asked)| asked.at < at) {
            None => Ok(()),
            Some((read, _)) => violation(group, &format!("{replica} never answers {read}")),
        }
    }
}

impl Transfers {
    fn observe(&mut self, group: GroupId, replica: &Replica, now: Instant) -> Verdict {
        let before = std::mem::take(self);
        let is_open = replica.leadership_transfer_target().is_some();
        let was_open = u32::from(before.open.is_some());
        self.open = is_open.then(|| before.open.filter(|_| before.ended == 0).unwrap_or(now));
        // A leader whose disk is full, or that was removed, starts a transfer by itself.
        let (begun, over) = (before.ended + u32::from(is_open), was_open);
        let owed = before.asked.saturating_sub(before.refused);
        let what = if before.refused > before.asked {
            "refuses to hand over, and was not asked to"
        } else if begun < over + owed {
            "does not tell how handing over ended, or that it did not begin"
        } else if before.ended > was_open + owed {
            "tells twice how handing over ended"
        } else {
            return Ok(());
        };
        violation(group, &format!("{} {what}", replica.id()))
    }
}

fn violation(group: GroupId, what: &str) -> Verdict {
    Err(Violation::new(Check::Answers, format!("{group}: {what}")))
}
