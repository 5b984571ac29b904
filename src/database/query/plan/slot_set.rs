//! Sets of slots, for the narrow rows that run on a projection.

use super::{Expr, Slot};

/// A set that is exact below [`SlotSet::WIDTH`], and has every slot from there on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SlotSet([u64; 4]);

impl SlotSet {
    pub(crate) const WIDTH: usize = 256;
    pub(crate) const ALL: Self = Self([u64::MAX; 4]);

    #[inline]
    pub(crate) fn has(&self, slot: Slot) -> bool {
        self.0.get(slot / 64).is_none_or(|word| word >> (slot % 64) & 1 == 1)
    }

    pub(crate) fn set(&mut self, slot: Slot, is_member: bool) {
        if let Some(word) = self.0.get_mut(slot / 64) {
            *word = *word & !(1 << (slot % 64)) | u64::from(is_member) << (slot % 64);
        }
    }

    pub(crate) fn add_reads(&mut self, expr: &Expr) {
        self.extend(expr.slots());
    }

    pub(crate) fn below(self, width: usize) -> Self {
        (0..width.min(Self::WIDTH)).filter(|slot| self.has(*slot)).collect()
    }

    pub(crate) fn union(self, other: Self) -> Self {
        Self(std::array::from_fn(|place| self.0[place] | other.0[place]))
    }
}

impl Extend<Slot> for SlotSet {
    fn extend<I: IntoIterator<Item = Slot>>(&mut self, slots: I) {
        slots.into_iter().for_each(|slot| self.set(slot, true));
    }
}

impl FromIterator<Slot> for SlotSet {
    fn from_iter<I: IntoIterator<Item = Slot>>(slots: I) -> Self {
        let mut set = Self::default();
        set.extend(slots);
        set
    }
}
