//! The deduplication window of a client session (Raft thesis, section 6.3).
//!
//! Request ids may arrive out of order and with gaps. An id is remembered, or new, or below the window's watermark. Forgetting
//! an outcome raises the watermark past its id, so no request is executed twice.

use alloc::collections::VecDeque;

/// The remembered outcomes of one client's requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestWindow<V> {
    watermark: u64,
    /// By id, ascending.
    outcomes: VecDeque<(u64, V)>,
}

/// The result of looking up a request id.
#[derive(Debug, PartialEq, Eq)]
pub enum Lookup<V> {
    /// The request was never executed.
    New,
    /// The request was executed with this outcome.
    Duplicate(V),
    /// The request may have been executed, and must not run again.
    Expired,
}

impl<V> RequestWindow<V> {
    /// An empty window that refuses ids below `watermark`.
    pub const fn new(watermark: u64) -> Self {
        Self { watermark, outcomes: VecDeque::new() }
    }

    /// The first id that may still be executed.
    pub fn watermark(&self) -> u64 {
        self.watermark
    }

    /// The outcomes by id, ascending.
    pub fn outcomes(&self) -> &VecDeque<(u64, V)> {
        &self.outcomes
    }

    /// Decides whether a request may be executed.
    pub fn lookup(&mut self, id: u64) -> Lookup<&mut V> {
        match self.position(id) {
            Ok(at) => Lookup::Duplicate(&mut self.outcomes[at].1),
            Err(_) if id >= self.watermark => Lookup::New,
            Err(_) => Lookup::Expired,
        }
    }

    /// Remembers the outcome of a new request.
    pub fn insert(&mut self, id: u64, outcome: V) {
        let at = self.position(id).expect_err("a request is executed only while it is not remembered");
        self.outcomes.insert(at, (id, outcome));
    }

    /// Forgets the outcome with the smallest id.
    pub fn pop_first(&mut self) -> Option<(u64, V)> {
        let (id, outcome) = self.outcomes.pop_front()?;
        self.raise_watermark(id.saturating_add(1));
        Some((id, outcome))
    }

    /// Refuses ids below `bound` from now on, and passes their outcomes to `forget`.
    pub fn close_below(&mut self, bound: u64, mut forget: impl FnMut((u64, V))) {
        while let Some(outcome) = self.outcomes.pop_front_if(|(id, _)| *id < bound) {
            forget(outcome);
        }
        self.raise_watermark(bound);
    }

    fn raise_watermark(&mut self, to: u64) {
        if !mutant!(ForgottenRequestRunsAgain) {
            self.watermark = self.watermark.max(to);
        }
    }

    fn position(&self, id: u64) -> Result<usize, usize> {
        // Ids mostly arrive in order.
        if self.outcomes.back().is_none_or(|(last, _)| *last < id) {
            return Err(self.outcomes.len());
        }
        self.outcomes.binary_search_by_key(&id, |(id, _)| *id)
    }
}
