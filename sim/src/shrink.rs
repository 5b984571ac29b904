//! Shrinking by delta debugging: removes non-calm choices from a failing run until removing any more makes it pass (Zeller and Hildebrandt,
//! "Simplifying and isolating failure-inducing input", 2002).
//!
//! Cuts go from coarse to fine: a whole topic (all delays, all bit flips); a host, link or client; each choice of the profile; a fault or a
//! client's turn; then pieces of the rest, from halves to single choices. After a successful cut, the schedule becomes the choices that the
//! run actually drew before it failed, which drops later and unused ones.
//!
//! Some failures depend on timing more than on any one choice: without its ten thousand delays, the same scenario hits another timeout. So
//! if cutting leaves many choices, runs are also redrawn with the remaining profile and topics, and everything else calm ([`Redraw`]). The
//! smallest that fails the same check is kept. Long runs are redrawn first, because cutting them is too slow. A run that fails another
//! check does not count.
//!
//! Candidates run on several threads, with the same result as if they ran sequentially.

mod cuts;
mod redraw;
mod retime;
#[cfg(feature = "database")]
mod words;

pub use redraw::Redraw;
pub use retime::Waits;
#[cfg(feature = "database")]
pub use words::in_words;

use std::collections::BTreeSet;

use crate::{
    check::Check,
    choice::{Choice, Point, Recorded, Schedule, Source, Topic},
    history::TrueTime,
};

/// A shrunk schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shrunk {
    /// The remaining choices.
    pub schedule: Schedule,
    /// The number of runs that shrinking took.
    pub runs: u64,
}

/// A choice, and when it was made.
pub type Noted = (TrueTime, Choice);

/// The result of one candidate run.
#[derive(Clone, Debug)]
pub struct Attempt {
    /// The check that failed, if one did.
    pub check: Option<Check>,
    /// The choices that were made and are not calm, and when.
    pub choices: Vec<Noted>,
    /// The lengths of the run's calm waits.
    pub waits: Waits,
    /// Events, the measure of effort.
    pub events: u64,
    /// When the run ended.
    pub at: TrueTime,
}

/// The budget for shrinking. The number of threads does not affect the result.
#[derive(Clone, Copy, Debug)]
pub struct Effort {
    /// The maximum number of runs.
    pub runs: u64,
    /// The maximum number of events over all runs.
    pub events: u64,
    /// Threads.
    pub jobs: usize,
}

impl Default for Effort {
    /// About a minute on one core, with as many threads as there are cores.
    fn default() -> Self {
        let jobs = std::thread::available_parallelism().map_or(1, std::num::NonZeroUsize::get);
        Self { runs: 20_000, events: 60_000_000, jobs }
    }
}

/// Runs the choices of a source. The run may stop at the given time, whether or not it has failed.
pub type Run<'a> = &'a (dyn Fn(Box<dyn Source>, TrueTime) -> Attempt + Sync);

/// Shrinks a schedule that fails `check`.
pub fn shrink(schedule: &Schedule, check: Check, effort: Effort, run: Run<'_>) -> Shrunk {
    let mut search = Search {
        best: schedule.choices.clone(),
        noted: Vec::new(),
        waits: Waits::default(),
        failed_at: TrueTime::MAX,
        until: TrueTime::MAX,
        check,
        spent: Spent::default(),
        effort,
        run,
    };
    // Run the original first, to learn when it fails.
    let attempts = search.try_together(&[Trial::Cut(search.best.clone())]);
    for attempt in attempts.into_iter().filter(|attempt| attempt.check == Some(check)) {
        search.spend(&attempt);
        search.adopt(attempt);
        search.work();
    }
    Shrunk { schedule: Schedule { choices: search.best }, runs: search.spent.runs }
}

/// Identifies a choice.
type Key = (Point, u32);

fn key(choice: &Choice) -> Key {
    (choice.point, choice.nth)
}

/// Below this many choices each is worth a run of its own.
const FEW: usize = 400;
/// Schedules of at most this many choices are not redrawn.
const SMALL: usize = 40;
/// The number of runs redrawn at a time. The smallest that fails is kept.
const DRAWN_TOGETHER: u64 = 24;
/// Schedules with more choices than this are redrawn before they are cut.
const MANY: usize = 1_000;
/// The limit on consecutive redraws without progress.
const IN_VAIN_MAX: u32 = 3;
/// The shares of the current run's settings and topics that redrawn runs omit, in permille.
const SHARES: [u64; 4] = [0, 150, 300, 500];

/// A run to try.
#[derive(Clone, Debug)]
enum Trial {
    Cut(Vec<Choice>),
    Redraw(Box<Redraw>),
}

#[derive(Clone, Copy, Debug, Default)]
struct Spent {
    runs: u64,
    events: u64,
}

struct Search<'a> {
    best: Vec<Choice>,
    /// The same choices with their times.
    noted: Vec<Noted>,
    waits: Waits,
    failed_at: TrueTime,
    /// The time at which a candidate run may stop.
    until: TrueTime,
    check: Check,
    spent: Spent,
    effort: Effort,
    run: Run<'a>,
}

impl Search<'_> {
    fn work(&mut self) {
        let mut salt = 0;
        self.draw_smaller(&mut salt);
        loop {
            let before = self.best.len();
            self.cut_coarsely();
            if self.best.len() > SMALL {
                self.draw_again(&mut salt);
            }
            if self.best.len() >= before || self.is_over() {
                break;
            }
        }
        self.cut_finely();
        self.lower_numbers();
        self.cut_finely();
    }

    /// A long, busy run is expensive to cut, and a similar one may fail sooner with fewer choices. Draws such runs from subsets of its
    /// settings and topics for as long as that helps.
    fn draw_smaller(&mut self, salt: &mut u64) {
        let mut in_vain = 0;
        while self.best.len() > MANY && in_vain < IN_VAIN_MAX && self.spent.events < self.effort.events / 2 {
            self.until = self.failed_at;
            let before = self.best.len();
            self.draw(salt, |best, salt| {
                Redraw::like(best, salt, 1).without(SHARES[salt as usize % SHARES.len()])
            });
            in_vain = if self.best.len() < before { 0 } else { in_vain + 1 };
        }
        self.allow_later();
    }

    fn is_over(&self) -> bool {
        self.spent.runs >= self.effort.runs || self.spent.events >= self.effort.events
    }

    /// Makes coarse cuts until they stop helping.
    fn cut_coarsely(&mut self) {
        loop {
            let before = self.best.len();
            self.retime();
            self.cut_all(&cuts::topics(&self.best));
            self.cut_all(&cuts::lesser_halves(&self.best));
            self.cut_all(&cuts::places(&self.best));
            self.cut_all(&cuts::singles_of(&self.best, Topic::Profile));
            self.cut_all(&cuts::turns(&self.best));
            let mut pieces = 2;
            while pieces <= 64 && pieces <= self.best.len() {
                self.cut_all(&cuts::pieces(&self.best, pieces));
                pieces *= 2;
            }
            // Repeat while a pass removes more than a tenth.
            if self.is_over() || self.best.len() * 10 >= before * 9 {
                return;
            }
        }
    }

    /// Expresses the same event times in fewer choices.
    fn retime(&mut self) {
        if self.waits == Waits::default() {
            // Nothing waits for a time in such runs.
            return;
        }
        let shorter = retime::retimed(&self.noted, self.waits);
        if shorter.len() < self.best.len() && !self.is_over() {
            self.first(&[Trial::Cut(shorter)]);
        }
    }

    /// Removes single choices until none can be removed.
    fn cut_finely(&mut self) {
        loop {
            let before = self.best.len();
            self.retime();
            self.cut_all(&cuts::turns(&self.best));
            let mut pieces = 2;
            while pieces < self.best.len() {
                self.cut_all(&cuts::pieces(&self.best, pieces));
                pieces *= 2;
            }
            if self.best.len() <= FEW {
                self.cut_all(&cuts::pieces(&self.best, self.best.len()));
            }
            if self.best.len() == before || self.is_over() {
                return;
            }
        }
    }

    /// Tries each cut in turn.
    fn cut_all(&mut self, cuts: &[BTreeSet<Key>]) {
        let mut next = 0;
        while next < cuts.len() && !self.is_over() {
            // Each trial assumes that the earlier ones fail. After a success, the later cuts are retried on the remainder.
            let mut trials = Vec::new();
            let mut end = next;
            while end < cuts.len() && trials.len() < self.jobs() {
                let left: Vec<Choice> =
                    self.best.iter().filter(|choice| !cuts[end].contains(&key(choice))).copied().collect();
                end += 1;
                if left.len() < self.best.len() {
                    trials.push((end, Trial::Cut(left)));
                }
            }
            let (ends, trials): (Vec<_>, Vec<_>) = trials.into_iter().unzip();
            next = self.first(&trials).map_or(end, |success| ends[success]);
        }
    }

    /// Draws runs again with what is left of the profile and the topics.
    fn draw_again(&mut self, salt: &mut u64) {
        for thin in [1, 2, 4] {
            if self.is_over() {
                return;
            }
            self.draw(salt, |best, salt| Redraw::like(best, salt, thin));
        }
    }

    /// Draws some runs and takes the smallest that fails.
    fn draw(&mut self, salt: &mut u64, like: impl Fn(&[Choice], u64) -> Redraw) {
        let salts = *salt..*salt + DRAWN_TOGETHER;
        *salt = salts.end;
        let trials: Vec<_> = salts.map(|salt| Trial::Redraw(Box::new(like(&self.best, salt)))).collect();
        let mut attempts = Vec::new();
        for some in trials.chunks(self.jobs()) {
            attempts.extend(self.try_together(some));
        }
        attempts.iter().for_each(|attempt| self.spend(attempt));
        attempts.retain(|attempt| self.improves(attempt));
        if let Some(smallest) = attempts.into_iter().min_by_key(|attempt| attempt.choices.len()) {
            self.adopt(smallest);
        }
    }

    fn lower_numbers(&mut self) {
        for at in 0..self.best.len() {
            let lower = |choices: &[Choice], number| {
                let mut lower = choices.to_vec();
                lower[at].number = number;
                Trial::Cut(lower)
            };
            while let Some(number) = self.best.get(at).map(|choice| choice.number)
                && number > 1
            {
                let mut trials = vec![lower(&self.best, 1)];
                if number > 3 {
                    trials.push(lower(&self.best, number / 2));
                }
                if self.is_over() || self.first(&trials).is_none() {
                    break;
                }
            }
        }
    }

    fn jobs(&self) -> usize {
        self.effort.jobs.max(1)
    }

    /// Tries runs in order and takes the first that is an improvement. Returns which.
    fn first(&mut self, trials: &[Trial]) -> Option<usize> {
        for (begin, some) in trials.chunks(self.jobs()).enumerate() {
            for (at, attempt) in self.try_together(some).into_iter().enumerate() {
                self.spend(&attempt);
                if self.improves(&attempt) {
                    self.adopt(attempt);
                    return Some(begin * self.jobs() + at);
                }
            }
        }
        None
    }

    fn spend(&mut self, attempt: &Attempt) {
        self.spent.runs += 1;
        self.spent.events += attempt.events;
    }

    fn improves(&self, attempt: &Attempt) -> bool {
        let size = |choices: &[Choice]| {
            (choices.len(), choices.iter().map(|choice| u128::from(choice.number)).sum::<u128>())
        };
        let choices: Vec<Choice> = attempt.choices.iter().map(|(_, choice)| *choice).collect();
        attempt.check == Some(self.check) && size(&choices) < size(&self.best)
    }

    fn adopt(&mut self, attempt: Attempt) {
        self.best = attempt.choices.iter().map(|(_, choice)| *choice).collect();
        self.noted = attempt.choices;
        self.waits = attempt.waits;
        self.failed_at = attempt.at;
        self.allow_later();
    }

    fn allow_later(&mut self) {
        self.until = self.failed_at + self.failed_at / 2 + SLACK_NANOS;
    }

    fn try_together(&self, trials: &[Trial]) -> Vec<Attempt> {
        let (run, until) = (self.run, self.until);
        let source = |trial: &Trial| -> Box<dyn Source> {
            match trial {
                Trial::Cut(choices) => Box::new(Recorded::new(&Schedule { choices: choices.clone() })),
                Trial::Redraw(redraw) => redraw.boxed(),
            }
        };
        if let [trial] = trials {
            return vec![run(source(trial), until)];
        }
        std::thread::scope(|scope| {
            let threads: Vec<_> =
                trials.iter().map(|trial| scope.spawn(move || run(source(trial), until))).collect();
            threads.into_iter().map(|thread| thread.join().expect("a run's panics are caught")).collect()
        })
    }
}

/// A candidate may fail this much later than its parent, plus half of the parent's time.
const SLACK_NANOS: TrueTime = 2_000_000_000;

#[cfg(test)]
mod tests;
