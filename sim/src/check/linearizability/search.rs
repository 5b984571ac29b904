//! The search for an order (see the [module](super)).
//!
//! An operation of unknown outcome never has to take effect, so a wrong guess could make the search try all orders of all such operations.
//! The search therefore deepens iteratively: each round bounds how many of them take effect in a row, and gets a share of the steps. Only a
//! round that never hit its bound can prove that there is no order.

use std::collections::BTreeSet;

use kotoba_db_cluster::raft::Index;

use super::{
    Model,
    part::{Call, by_answer},
};

/// The result of a search.
pub(super) enum Searched<M> {
    /// A linearization, as positions in the calls.
    Explained(Vec<usize>),
    /// There is none.
    Stuck(Stuck<M>),
    /// The steps were used up.
    OutOfSteps,
}

/// The furthest that a search got: the order that accounts for the most responses.
pub(super) struct Stuck<M> {
    /// Positions in the calls.
    pub(super) order: Vec<usize>,
    /// The state after that order.
    pub(super) state: M,
    /// The positions of the calls of which one would have to come next.
    pub(super) candidates: Vec<usize>,
}

/// Looks for an order of the calls of one part.
pub(super) fn search<M: Model>(calls: &[Call<'_, M>], steps: u64) -> Searched<M> {
    let mut left = steps;
    for unknown_in_a_row_max in UNKNOWN_IN_A_ROW {
        let round_steps = if unknown_in_a_row_max == usize::MAX { left } else { left / ROUND_SHARE };
        let mut round = Round::new(calls, unknown_in_a_row_max, round_steps);
        match round.run() {
            Searched::Stuck(_) if round.was_held_back => {}
            Searched::OutOfSteps => {}
            found => return found,
        }
        left -= round_steps - round.steps;
    }
    Searched::OutOfSteps
}

/// The bounds of the rounds.
const UNKNOWN_IN_A_ROW: [usize; 4] = [1, 2, 4, usize::MAX];
/// A bounded round may use the remaining steps divided by this.
const ROUND_SHARE: u64 = 4;

struct Round<'c, 'h, M: Model> {
    calls: &'c [Call<'h, M>],
    events: Events,
    /// The calls linearized so far, in order.
    order: Vec<usize>,
    placed: Placed,
    unanswered_for: usize,
    seen: BTreeSet<(Placed, u64)>,
    best: Option<((usize, usize), Stuck<M>)>,
    /// The remaining steps.
    steps: u64,
    unknown_in_a_row_max: usize,
    was_held_back: bool,
}

/// A state of the search, and what can be tried from it.
struct Level<M> {
    state: M,
    digest: u64,
    candidates: Vec<usize>,
    tried: usize,
    /// How many operations at the end of the order took effect without a known reason.
    unknown_in_a_row: usize,
    /// The highest log index that the order has reached.
    log: Option<Index>,
}

impl<'c, 'h, M: Model> Round<'c, 'h, M> {
    fn new(calls: &'c [Call<'h, M>], unknown_in_a_row_max: usize, steps: u64) -> Self {
        let events = Events::new(calls);
        Self {
            calls,
            events,
            order: Vec::with_capacity(calls.len()),
            placed: Placed::new(calls.len()),
            unanswered_for: calls.iter().filter(|call| call.answered.is_some()).count(),
            seen: BTreeSet::new(),
            best: None,
            steps,
            unknown_in_a_row_max,
            was_held_back: false,
        }
    }

    fn run(&mut self) -> Searched<M> {
        let mut levels = vec![self.level(M::default(), 0, None)];
        while self.unanswered_for > 0 {
            let level = levels.last_mut().expect("the search ends with its first level");
            let Some(&call) = level.candidates.get(level.tried) else {
                self.note_stuck(level);
                levels.pop();
                let Some(last) = self.order.pop() else {
                    assert!(self.placed.is_empty(), "what is not in the order is not placed");
                    return Searched::Stuck(self.best.take().expect("a level was noted").1);
                };
                self.take_back(last);
                continue;
            };
            level.tried += 1;
            if self.steps == 0 {
                return Searched::OutOfSteps;
            }
            self.steps -= 1;
            if let Some(state) = self.place(level, call) {
                let unknown_in_a_row =
                    if self.calls[call].is_a_guess() { level.unknown_in_a_row + 1 } else { 0 };
                // A read may fit earlier than its log index.
                let is_read = M::is_read(self.calls[call].operation);
                let log = if is_read { level.log } else { level.log.max(self.calls[call].effect) };
                levels.push(self.level(state, unknown_in_a_row, log));
            }
        }
        Searched::Explained(std::mem::take(&mut self.order))
    }

    /// Linearizes a call next, if its answer matches and the resulting configuration is new.
    fn place(&mut self, level: &mut Level<M>, at: usize) -> Option<M> {
        let call = &self.calls[at];
        if call.is_a_guess() && level.unknown_in_a_row == self.unknown_in_a_row_max {
            self.was_held_back = true;
            return None;
        }
        let mut state = level.state.clone();
        let answer = state.step(call.operation);
        let is_read = M::is_read(call.operation);
        match &call.answered {
            Some(answered) if *answered.answer != answer => return None,
            // A matching read does not affect other calls, so placing it later gains nothing.
            Some(_) if is_read => level.tried = level.candidates.len(),
            Some(_) => {}
            // An unanswered call that changes nothing need not be placed.
            None if state.digest() == level.digest => return None,
            None => {}
        }
        self.placed.toggle(at);
        let digest = if is_read { level.digest } else { state.digest() };
        if !self.seen.insert((self.placed.clone(), digest)) {
            self.placed.toggle(at);
            return None;
        }
        self.events.lift(at);
        self.order.push(at);
        self.unanswered_for -= usize::from(call.answered.is_some());
        Some(state)
    }

    fn take_back(&mut self, at: usize) {
        self.events.put_back(at);
        self.placed.toggle(at);
        self.unanswered_for += usize::from(self.calls[at].answered.is_some());
    }

    fn level(&self, state: M, unknown_in_a_row: usize, log: Option<Index>) -> Level<M> {
        // Try reads first, since they are never backtracked, then follow the known log order. Other unanswered calls come last, the latest
        // first, because operations rarely take effect long after their invocation.
        let rank = |&at: &usize| {
            let call = &self.calls[at];
            match (&call.answered, call.effect) {
                (Some(_), effect) if M::is_read(call.operation) => (0, effect),
                (Some(_), effect) => (1, effect),
                // If the order has passed its index, it had no effect there.
                (None, effect @ Some(_)) if effect > log => (1, effect),
                (None, _) => (2, Some(Index(u64::MAX - call.invoked))),
            }
        };
        let mut candidates = self.events.called_before_the_first_answer();
        candidates.sort_by_key(rank);
        Level { digest: state.digest(), state, candidates, tried: 0, unknown_in_a_row, log }
    }

    fn note_stuck(&mut self, level: &Level<M>) {
        // Break ties by the fewest unanswered calls.
        let rank = (self.unanswered_for, self.order.len());
        if self.best.as_ref().is_none_or(|(best, _)| rank < *best) {
            let (order, state) = (self.order.clone(), level.state.clone());
            self.best = Some((rank, Stuck { order, state, candidates: level.candidates.clone() }));
        }
    }
}

/// A bit set of the linearized calls.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Placed(Box<[u64]>);

impl Placed {
    fn new(calls: usize) -> Self {
        Self(vec![0; calls.div_ceil(64)].into())
    }

    fn is_empty(&self) -> bool {
        self.0.iter().all(|&bits| bits == 0)
    }

    fn toggle(&mut self, at: usize) {
        self.0[at / 64] ^= 1 << (at % 64);
    }
}

/// The outstanding invocations and responses in time order, as a linked list whose entries are removed and restored in LIFO order. Call `n`
/// is entry `2n`, and its response `2n + 1`. `end` is the sentinel.
struct Events {
    next: Vec<usize>,
    previous: Vec<usize>,
    has_answer: Vec<bool>,
    end: usize,
}

impl Events {
    fn new<M: Model>(calls: &[Call<'_, M>]) -> Self {
        let end = 2 * calls.len();
        let (mut next, mut previous) = (vec![end; end + 1], vec![end; end + 1]);
        let mut last = end;
        let mut append = |entry: usize| {
            next[last] = entry;
            previous[entry] = last;
            last = entry;
        };
        let mut answers = by_answer(calls).into_iter().peekable();
        let answered_at = |at: usize| calls[at].answered.as_ref().map(|answered| answered.at);
        for (at, call) in calls.iter().enumerate() {
            // At equal times invocations come before responses, so that the operations count as concurrent.
            while let Some(answer) = answers.next_if(|&answer| answered_at(answer) < Some(call.invoked)) {
                append(2 * answer + 1);
            }
            append(2 * at);
        }
        answers.for_each(|answer| append(2 * answer + 1));
        next[last] = end;
        previous[end] = last;
        let has_answer = calls.iter().map(|call| call.answered.is_some()).collect();
        Self { next, previous, has_answer, end }
    }

    fn called_before_the_first_answer(&self) -> Vec<usize> {
        let mut called = Vec::new();
        let mut entry = self.next[self.end];
        while entry != self.end && entry.is_multiple_of(2) {
            called.push(entry / 2);
            entry = self.next[entry];
        }
        called
    }

    fn lift(&mut self, at: usize) {
        self.unlink(2 * at);
        if self.has_answer[at] {
            self.unlink(2 * at + 1);
        }
    }

    fn put_back(&mut self, at: usize) {
        if self.has_answer[at] {
            self.link(2 * at + 1);
        }
        self.link(2 * at);
    }

    fn unlink(&mut self, entry: usize) {
        let (previous, next) = (self.previous[entry], self.next[entry]);
        self.next[previous] = next;
        self.previous[next] = previous;
    }

    fn link(&mut self, entry: usize) {
        let (previous, next) = (self.previous[entry], self.next[entry]);
        self.next[previous] = entry;
        self.previous[next] = entry;
    }
}
