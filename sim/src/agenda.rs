//! The event queue, ordered by simulated time and then by insertion.

use std::{cmp::Reverse, collections::BinaryHeap};

use crate::history::TrueTime;

/// The bits of a slot number, which bound the number of pending events.
const SLOT_BITS: u32 = 24;

/// The pending events.
#[derive(Clone, Debug)]
pub(crate) struct Agenda<E> {
    /// Time, insertion order and slot, packed into one integer for fast comparison.
    due: BinaryHeap<Reverse<u128>>,
    slots: Vec<Option<E>>,
    free: Vec<usize>,
    planned: u64,
}

impl<E> Default for Agenda<E> {
    fn default() -> Self {
        Self { due: BinaryHeap::new(), slots: Vec::new(), free: Vec::new(), planned: 0 }
    }
}

impl<E> Agenda<E> {
    /// Schedules an event.
    pub(crate) fn plan(&mut self, at: TrueTime, event: E) {
        let slot = match self.free.pop() {
            Some(slot) => {
                self.slots[slot] = Some(event);
                slot
            }
            None => {
                self.slots.push(Some(event));
                self.slots.len() - 1
            }
        };
        self.planned += 1;
        assert!(slot >> SLOT_BITS == 0 && self.planned >> (u64::BITS - SLOT_BITS) == 0, "runs are short");
        self.due.push(Reverse(u128::from(at) << 64 | u128::from(self.planned << SLOT_BITS | slot as u64)));
    }

    /// When the next event is due.
    pub(crate) fn next_at(&self) -> Option<TrueTime> {
        self.due.peek().map(|Reverse(due)| (due >> 64) as TrueTime)
    }

    /// Takes the next event.
    pub(crate) fn pop(&mut self) -> Option<(TrueTime, E)> {
        let Reverse(due) = self.due.pop()?;
        let (at, slot) = ((due >> 64) as TrueTime, due as usize & ((1 << SLOT_BITS) - 1));
        let event = self.slots[slot].take().expect("a slot is filled until its event is due");
        self.free.push(slot);
        Some((at, event))
    }

    /// The number of pending events.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.due.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_come_in_the_order_of_time_and_then_of_planning() {
        let mut agenda = Agenda::default();
        for (at, event) in [(5, 'a'), (3, 'b'), (5, 'c'), (3, 'd')] {
            agenda.plan(at, event);
        }
        assert_eq!(agenda.next_at(), Some(3));
        let mut order = String::new();
        while let Some((at, event)) = agenda.pop() {
            order.push(event);
            if event == 'b' {
                agenda.plan(at, 'e');
            }
        }
        assert_eq!(order, "bdeac");
        assert_eq!(agenda.len(), 0);
    }
}
