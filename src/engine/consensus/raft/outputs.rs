//! What a replica wants done, until its embedder has taken it.

use alloc::vec::Vec;
use core::{iter::once_with, mem};

use super::{contract::Output, types::Index};

/// Stands in the place of an output that was taken.
const TAKEN: Output = Output::Commit(Index::ZERO);

/// A queue that is filled, then drained. Outputs are large, and a ring costs more than they take to make.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default)]
pub(super) struct Outputs {
    all: Vec<Output>,
    /// So many were taken. Zero again when all are.
    taken: usize,
}

impl Outputs {
    pub(super) fn push_back(&mut self, output: Output) {
        self.all.push(output);
    }

    /// For those that every entry causes: made where it will lie, it is not copied.
    #[inline]
    pub(super) fn make(&mut self, output: impl FnOnce() -> Output) {
        self.all.extend(once_with(output));
    }

    #[inline]
    pub(super) fn pop_front(&mut self) -> Option<Output> {
        if self.taken + 1 < self.all.len() {
            self.taken += 1;
            return Some(mem::replace(&mut self.all[self.taken - 1], TAKEN));
        }
        let last = self.all.pop();
        self.all.clear();
        self.taken = 0;
        last
    }

    #[inline]
    pub(super) fn drain(&mut self) -> impl Iterator<Item = Output> {
        if self.taken > 0 {
            self.all.drain(..mem::take(&mut self.taken));
        }
        self.all.drain(..)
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
        fn they_are_a_queue_and_leave_no_trace(steps in proptest::collection::vec(0_u8..8, 0..100)) {
            let (mut outputs, mut twin) = (Outputs::default(), VecDeque::new());
            for (step, index) in steps.into_iter().zip(1..) {
                match step {
                    0 => prop_assert!(outputs.drain().eq(twin.drain(..))),
                    1..4 => prop_assert_eq!(outputs.pop_front(), twin.pop_front()),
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
