//! Whoever asks a replica for something gets exactly one answer, also where it is a refusal: for a proposal, a change
//! of members or a wish for another leader before the replica is given anything else, for a read at the latest when the
//! leadership ends that it was asked under.
//!
//! One who gets none waits until it gives up; one who gets two may take the second for that of something else.

use std::collections::BTreeMap;

use kotoba_db_cluster::raft::{GroupId, Instant, PayloadId, ReadId, Replica, ReplicaId, Term};

use super::{Check, Verdict, Violation};
use crate::history::TrueTime;

/// A read is answered within this time where everything works.
pub const WAIT_TIMEOUT: TrueTime = 10_000_000_000;
/// The released name of [`WAIT_TIMEOUT`].
pub const PATIENCE: TrueTime = WAIT_TIMEOUT;

/// What one replica owes.
#[derive(Clone, Debug, Default)]
pub struct Answers {
    proposal: Option<PayloadId>,
    reads: BTreeMap<ReadId, Asked>,
    transfers: Transfers,
    /// When the replica last had a look at the time, and since when it does so regularly.
    ticks: (Instant, Instant),
}

#[derive(Clone, Copy, Debug)]
struct Asked {
    at: TrueTime,
    /// The leader that was known then, and its term; nothing before the replica was looked at.
    under: Option<Leadership>,
}

type Leadership = (ReplicaId, Term);

/// Wishes for another leader since the replica was looked at last.
#[derive(Clone, Copy, Debug, Default)]
struct Transfers {
    asked: u32,
    refused: u32,
    ended: u32,
    /// Since when leadership is being handed over, by the replica's clock.
    open: Option<Instant>,
}

impl Answers {
    /// Entries are proposed, or other members.
    pub fn propose(&mut self, payload: PayloadId) {
        self.proposal = Some(payload);
    }

    /// They were appended or refused.
    ///
    /// # Errors
    /// Where nobody waits for that any more.
    pub fn proposed(&mut self, group: GroupId, payload: PayloadId) -> Verdict {
        match self.proposal.take() {
            Some(asked) if asked == payload => Ok(()),
            _ => violation(
                group,
                &format!("{payload} is answered, and was not asked for or is answered twice"),
            ),
        }
    }

    /// A read is asked for.
    pub fn read(&mut self, read: ReadId, at: TrueTime) {
        self.reads.insert(read, Asked { at, under: None });
    }

    /// It was answered.
    ///
    /// # Errors
    /// Where nobody waits for that any more.
    pub fn has_read(&mut self, group: GroupId, read: ReadId) -> Verdict {
        match self.reads.remove(&read) {
            Some(_) => Ok(()),
            None => violation(group, &format!("{read} is answered twice")),
        }
    }

    /// Another replica is to lead.
    pub fn transfer(&mut self) {
        self.transfers.asked += 1;
    }

    /// That was refused.
    pub fn transfer_refused(&mut self) {
        self.transfers.refused += 1;
    }

    /// Handing over came to an end.
    pub fn transfer_ended(&mut self) {
        self.transfers.ended += 1;
    }

    /// The replica, whose clock shows `now`, has handled something.
    ///
    /// # Errors
    /// Where it owes an answer.
    pub fn look(&mut self, group: GroupId, replica: &Replica, now: Instant) -> Verdict {
        if let Some(payload) = self.proposal.take() {
            return violation(group, &format!("{} neither appends nor refuses {payload}", replica.id()));
        }
        self.transfers.look(group, replica, now)?;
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

    /// The replica, whose clock shows `now`, has looked at that.
    ///
    /// # Errors
    /// Where it still waits for a successor that should have taken over long ago.
    pub fn ticked(&mut self, group: GroupId, replica: &Replica, now: Instant) -> Verdict {
        let timing = replica.timing();
        let (last, mut regularly_since) = self.ticks;
        // A process that stood still has to catch up first.
        if now.since(last) > 2 * timing.heartbeat {
            regularly_since = now;
        }
        self.ticks = (now, regularly_since);
        // It is looked at with every heartbeat, and a read that comes ahead of one that is late puts it off once more.
        let late = 3 * timing.heartbeat;
        let longest = timing.election + late;
        match self.transfers.open {
            Some(since) if now.since(since) > longest && now.since(regularly_since) > late => {
                violation(group, &format!("{} hands over for {:?}", replica.id(), now.since(since)))
            }
            _ => Ok(()),
        }
    }

    /// Everything has worked for a while.
    ///
    /// # Errors
    /// Where a read was asked for before `at` and is not answered.
    pub fn settled(&self, group: GroupId, replica: ReplicaId, at: TrueTime) -> Verdict {
        match self.reads.iter().find(|(_, asked)| asked.at < at) {
            None => Ok(()),
            Some((read, _)) => violation(group, &format!("{replica} never answers {read}")),
        }
    }
}

impl Transfers {
    fn look(&mut self, group: GroupId, replica: &Replica, now: Instant) -> Verdict {
        let before = std::mem::take(self);
        let is_open = replica.handing_over_to().is_some();
        let was_open = u32::from(before.open.is_some());
        self.open = is_open.then(|| before.open.filter(|_| before.ended == 0).unwrap_or(now));
        // A leader without room, or that was removed, begins by itself.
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
