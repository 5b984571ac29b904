//! Auto-convergence: throttles a source's writers until the copy has caught up with them, as in the live migration of a virtual machine.
//!
//! The copy reads later versions in *rounds* of one page for each partition. The writers get a budget of log bytes for each round. A small
//! entry can make a large version, so no fixed budget is small enough. The versions that are written while the copy reads one
//! *generation* are the next generation, and the budget is halved when that is not clearly shorter, and again each time its
//! length doubles.

use kotoba_txn::Timestamp;

use super::page::PAGE_BYTES;

/// A typical version takes twice the bytes of its log entry, so the writers begin at half the speed of the copy.
const PAGES_PER_FIRST_BUDGET: u64 = 4;

#[derive(Debug, Default)]
pub(super) struct Convergence {
    /// The timestamp at which the generation that is being read ends.
    end: Option<Timestamp>,
    rounds: u64,
    /// The round of this generation in which the budget is halved next. The first generation has none.
    halving_round: Option<u64>,
    halvings: u32,
}

impl Convergence {
    /// Counts a round that has left versions to read. It has reached `position`, and began at `now`.
    pub(super) fn on_round(&mut self, position: Timestamp, now: Timestamp) {
        self.rounds += 1;
        if let Some(round) = self.halving_round.as_mut().filter(|round| self.rounds >= **round) {
            *round *= 2;
            self.halvings += 1;
        }
        if position >= *self.end.get_or_insert(now) {
            (self.end, self.halving_round) = (Some(now), Some(std::mem::take(&mut self.rounds) * 3 / 4 + 1));
        }
    }

    /// The log bytes that the writers of each source may propose in a round.
    pub(super) fn budget(&self) -> u64 {
        (bound!(PAGE_BYTES, 4096) as u64 / PAGES_PER_FIRST_BUDGET).unbounded_shr(self.halvings).max(1)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    /// The rounds in which a copy catches up with writers that use their whole budget, and the last budget.
    fn catch_up(backlog_pages: u64, amplification: u64) -> (u64, u64) {
        let page = PAGE_BYTES as u64;
        let (mut convergence, mut backlog) =
            (Convergence::default(), VecDeque::from([(0, backlog_pages * page)]));
        let mut budget = 0;
        for round in 1..100_000 {
            let (mut left, mut position) = (page, 0);
            while left > 0 {
                let Some((written, bytes)) = backlog.front_mut() else { return (round, budget) };
                let read = left.min(*bytes);
                (left, *bytes, position) = (left - read, *bytes - read, *written);
                backlog.pop_front_if(|(_, bytes)| *bytes == 0);
            }
            convergence.on_round(Timestamp(position), Timestamp(round));
            budget = convergence.budget();
            backlog.push_back((round, budget * amplification));
        }
        panic!("the copy does not catch up");
    }

    #[test]
    fn the_copy_catches_up_however_large_the_versions_are() {
        let (rounds, budget) = catch_up(100, 2);
        assert!(rounds <= 200 && budget >= PAGE_BYTES as u64 / 16, "{rounds} rounds, a budget of {budget}");
        for amplification in [4, 10, 30] {
            let (rounds, _) = catch_up(100, amplification);
            assert!(
                rounds < 100 * amplification * 4,
                "{rounds} rounds at an amplification of {amplification}"
            );
        }
    }
}
