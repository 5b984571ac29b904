//! Splits a history into independently checkable partitions, and into prefixes.

use std::collections::BTreeMap;

use kotoba_db_cluster::raft::{GroupId, Index};

use super::Model;
use crate::history::{End, History, TrueTime};

/// The operations about one key of one group.
pub(super) struct Part<'h, M: Model> {
    pub(super) group: GroupId,
    pub(super) key: u64,
    /// In the order they were called.
    pub(super) calls: Vec<Call<'h, M>>,
}

/// One operation, as a search sees it.
pub(super) struct Call<'h, M: Model> {
    /// Its position in the history.
    pub(super) at: usize,
    pub(super) operation: &'h M::Operation,
    pub(super) invoked: TrueTime,
    /// `None`: it takes effect at any time after its invocation, or never.
    pub(super) answered: Option<Answered<'h, M>>,
    /// Its log index, if known. This is only a hint.
    pub(super) effect: Option<Index>,
}

/// How a call ended.
pub(super) struct Answered<'h, M: Model> {
    pub(super) at: TrueTime,
    pub(super) answer: &'h M::Answer,
}

impl<M: Model> Clone for Call<'_, M> {
    fn clone(&self) -> Self {
        Self { answered: self.answered.clone(), ..*self }
    }
}

impl<M: Model> Clone for Answered<'_, M> {
    fn clone(&self) -> Self {
        Self { ..*self }
    }
}

impl<M: Model> Call<'_, M> {
    /// An unanswered read constrains nothing.
    fn matters(&self) -> bool {
        self.answered.is_some() || !M::is_read(self.operation)
    }

    /// Whether there is no evidence that it took effect.
    pub(super) fn is_a_guess(&self) -> bool {
        self.answered.is_none() && self.effect.is_none()
    }
}

/// The parts of a history.
pub(super) fn parts<'h, M: Model>(
    history: &'h History<M::Operation, M::Answer>,
    effect: &dyn Fn(usize) -> Option<Index>,
) -> Vec<Part<'h, M>> {
    let mut parts = BTreeMap::<_, Vec<Call<'_, M>>>::new();
    for (at, operation) in history.operations.iter().enumerate() {
        let (answered, effect) = match &operation.end {
            // The answer may be that of a duplicate, whose index is after the one that took effect.
            End::Answered { at: ended, answer, index } => {
                (Some(Answered { at: *ended, answer }), effect(at).or(Some(*index)))
            }
            End::Unknown => (None, effect(at)),
        };
        let (group, invoked, operation) = (operation.group, operation.invoked, &operation.operation);
        let call = Call { at, operation, invoked, answered, effect };
        if call.matters() {
            parts.entry((group, M::key(call.operation))).or_default().push(call);
        }
    }
    for calls in parts.values_mut() {
        calls.sort_by_key(|call| call.invoked);
    }
    parts.into_iter().map(|((group, key), calls)| Part { group, key, calls }).collect()
}

impl<M: Model> Part<'_, M> {
    /// The calls in log order, as far as it is known, with each read after the writes that it saw. This is a heuristic.
    pub(super) fn order_of_the_log(&self) -> Vec<usize> {
        let known = |at: &usize| self.calls[*at].effect.is_some();
        let mut order: Vec<usize> = (0..self.calls.len()).filter(known).collect();
        // Ties stay in invocation order.
        order.sort_by_key(|&at| (self.calls[at].effect, M::is_read(self.calls[at].operation)));
        order
    }

    /// Whether this order is a valid linearization. It double-checks the result of a search.
    pub(super) fn is_explained_by(&self, order: &[usize]) -> bool {
        let mut left: Vec<Option<&Call<'_, M>>> = self.calls.iter().map(Some).collect();
        let (mut state, mut latest_call) = (M::default(), 0);
        for &at in order {
            let Some(call) = left[at].take() else {
                return false;
            };
            latest_call = latest_call.max(call.invoked);
            let answer = state.step(call.operation);
            let fits = call.answered.as_ref().is_none_or(|answered| {
                // No call that was invoked after this response may precede it.
                *answered.answer == answer && answered.at >= latest_call
            });
            if !fits {
                return false;
            }
        }
        left.into_iter().flatten().all(|call| call.answered.is_none())
    }
}

/// The positions in `calls` of the answered calls, in response order.
pub(super) fn by_answer<M: Model>(calls: &[Call<'_, M>]) -> Vec<usize> {
    let mut answered: Vec<(TrueTime, usize)> =
        calls.iter().enumerate().filter_map(|(at, call)| Some((call.answered.as_ref()?.at, at))).collect();
    answered.sort_unstable();
    answered.into_iter().map(|(_, at)| at).collect()
}

/// The prefix of the history that ends with the last of these responses.
pub(super) fn beginning<'h, M: Model>(calls: &[Call<'h, M>], answers: &[usize]) -> Vec<Call<'h, M>> {
    let end = answers.last().and_then(|&last| calls[last].answered.as_ref()).map_or(0, |last| last.at);
    let mut known: Vec<_> = calls.iter().map(|call| Call { answered: None, ..call.clone() }).collect();
    for &at in answers {
        known[at].answered.clone_from(&calls[at].answered);
    }
    known.retain(|call| call.invoked <= end && call.matters());
    known
}
