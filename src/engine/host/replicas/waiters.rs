//! Requests that wait for a log entry.

use alloc::{collections::VecDeque, vec::Vec};

use kotoba_consensus::raft::{Index, Position, Term};

/// Proposals that were appended here, ordered by index.
///
/// An index occurs twice if this replica appended there in two terms: the earlier entry may survive in another replica's log, and
/// either may be committed.
#[derive(Clone, Debug)]
pub struct ProposalQueue<T>(VecDeque<(Position, T)>);

impl<T> Default for ProposalQueue<T> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<T> ProposalQueue<T> {
    /// Whether no proposal is pending.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// All pending proposals.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|(_, waiter)| waiter)
    }

    /// Adds the proposals of consecutive entries.
    pub fn append(&mut self, first: Index, term: Term, waiters: impl Iterator<Item = T>) {
        let overlaps = self.0.back().is_some_and(|(newest, _)| newest.index >= first);
        self.0.extend((first.0..).map(|index| Position::new(Index(index), term)).zip(waiters));
        if overlaps {
            self.0.make_contiguous().sort_by_key(|(position, _)| position.index);
        }
    }

    /// Pops the next proposal up to `committed`, with its index unless an entry of another term has overwritten it.
    pub fn pop_decided(
        &mut self,
        committed: Index,
        term_at: impl FnOnce(Index) -> Option<Term>,
    ) -> Option<(T, Option<Index>)> {
        let (position, waiter) = self.0.pop_front_if(|(position, _)| position.index <= committed)?;
        let is_own = term_at(position.index)
            .is_some_and(|term| term == position.term || mutant!(ProposalGetsForeignReply));
        Some((waiter, is_own.then_some(position.index)))
    }

    /// Passes each proposal to `visit`, and keeps those that it returns.
    pub fn retain_map(&mut self, mut visit: impl FnMut(Position, T) -> Option<T>) {
        for (position, waiter) in core::mem::take(&mut self.0) {
            self.0.extend(visit(position, waiter).map(|waiter| (position, waiter)));
        }
    }
}

/// Reads that wait until their read index is applied.
#[derive(Clone, Debug)]
pub struct AppliedWaiters<T>(Vec<(Index, T)>);

impl<T> Default for AppliedWaiters<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> AppliedWaiters<T> {
    /// Whether no read is pending.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// All pending reads.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|(_, waiter)| waiter)
    }

    /// Queues a read, or returns it if it can be served now. `applied` is `None` while the state machine cannot be read.
    pub fn wait(&mut self, index: Index, applied: Option<Index>, waiter: T) -> Option<T> {
        if applied.is_some_and(|applied| index <= applied || mutant!(ReadBeforeIndexApplied)) {
            return Some(waiter);
        }
        self.0.push((index, waiter));
        None
    }

    /// Removes and returns the reads whose index is applied.
    pub fn take_ready(&mut self, applied: Index) -> impl Iterator<Item = T> {
        self.0.extract_if(.., move |(index, _)| *index <= applied).map(|(_, waiter)| waiter)
    }

    /// Removes and returns the reads for which `is_expired` holds.
    pub fn take_if(&mut self, is_expired: impl Fn(&T) -> bool) -> impl Iterator<Item = T> {
        self.0.extract_if(.., move |(_, waiter)| is_expired(waiter)).map(|(_, waiter)| waiter)
    }
}
