//! The queue of outputs that the embedder has not polled yet.

use alloc::vec::Vec;
use core::{hint::cold_path, mem};

use super::{contract::Output, types::Index};

/// The placeholder for an output that was taken.
const TAKEN: Output = Output::Commit(Index::ZERO);

/// A queue that is filled and then drained. Outputs are large, and a ring buffer would cost more than constructing them.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct Outputs {
    all: Vec<Output>,
    /// How many outputs were taken. Reset to zero once all are.
    taken: usize,
}

impl Outputs {
    pub(super) fn push_back(&mut self, output: Output) {
        self.all.push(output);
    }

    /// Constructs the output in place, which saves a copy on the per-entry path.
    #[inline(always)]
    pub(super) fn make(&mut self, output: impl FnOnce() -> Output) {
        // An output that exists while the queue grows must be built on the stack, to be dropped on unwinding. The loop proves to the
        // compiler that `push` does not grow the queue.
        while self.all.len() == self.all.capacity() {
            cold_path();
            self.all.reserve(1);
        }
        self.all.push(output());
    }

    #[inline]
    pub(super) fn pop_front(&mut self) -> Option<Output> {
        if self.taken + 1 < self.all.len() {
            self.taken += 1;
            return Some(mem::replace(&mut self.all[self.taken - 1], TAKEN));
        }
        let last = if self.taken < self.all.len() { self.all.pop() } else { None };
        self.clear();
        last
    }

    /// Takes the next output without moving it. It is dropped when the queue is found empty.
    #[inline]
    pub(super) fn next_mut(&mut self) -> Option<&mut Output> {
        if self.taken >= self.all.len() {
            self.clear();
            return None;
        }
        self.taken += 1;
        Some(&mut self.all[self.taken - 1])
    }

    #[inline]
    fn clear(&mut self) {
        self.all.clear();
        self.taken = 0;
    }

    #[inline]
    pub(super) fn drain(&mut self) -> impl Iterator<Item = Output> {
        if self.taken > 0 {
            self.all.drain(..mem::take(&mut self.taken));
        }
        self.all.drain(..)
    }

    #[cfg(feature = "journal")]
    pub(super) fn as_slice(&self) -> &[Output] {
        &self.all[self.taken..]
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.all.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::VecDeque;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn behaves_like_a_queue_and_resets_when_empty(steps in proptest::collection::vec(0_u8..10, 0..100)) {
            let (mut outputs, mut twin) = (Outputs::default(), VecDeque::new());
            for (step, index) in steps.into_iter().zip(1..) {
                match step {
                    0 => prop_assert!(outputs.drain().eq(twin.drain(..))),
                    1..4 => prop_assert_eq!(outputs.pop_front(), twin.pop_front()),
                    4 => {
                        prop_assert_eq!(outputs.next_mut().cloned(), twin.pop_front());
                        if twin.is_empty() {
                            // However the queue is drained, it must not repeat the last output.
                            let rest = match index % 3 {
                                0 => outputs.next_mut().cloned(),
                                1 => outputs.pop_front(),
                                _ => outputs.drain().next(),
                            };
                            prop_assert_eq!(rest, None);
                        }
                    }
                    _ => {
                        outputs.make(|| Output::Commit(Index(index)));
                        twin.push_back(Output::Commit(Index(index)));
                    }
                }
                prop_assert_eq!(outputs.is_empty(), twin.is_empty());
                prop_assert_eq!(outputs == Outputs::default(), twin.is_empty());
            }
        }
    }
}
