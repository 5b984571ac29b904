//! The variable names of slots, kept for EXPLAIN.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use super::Slot;
use crate::parser::ast::Name;

/// The names of the slots that one projection or subquery defines. Clones are the same table: the operator that begins the
/// numbering is made before the later slots are.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names(Arc<Mutex<BTreeMap<Slot, Option<Arc<str>>>>>);

impl Names {
    /// Enters a slot without a name.
    pub(crate) fn add(&self, slot: Slot) {
        self.lock().insert(slot, None);
    }

    /// Names a slot, unless it has a name or is not in this table. Returns whether it has this name now.
    pub(crate) fn name(&self, slot: Slot, name: &Arc<str>) -> bool {
        if name.starts_with(Name::GENERATED) {
            return false;
        }
        self.lock().get_mut(&slot).is_some_and(|known| known.get_or_insert_with(|| Arc::clone(name)) == name)
    }

    /// A table of slots without names.
    pub(crate) fn of(slots: std::ops::Range<Slot>) -> Self {
        Self(Arc::new(Mutex::new(slots.map(|slot| (slot, None)).collect())))
    }

    /// The name of a slot in the last table that has the slot.
    pub(super) fn find(tables: &[Self], slot: Slot) -> Option<Arc<str>> {
        tables.iter().rev().find_map(|table| table.lock().get(&slot).cloned()).flatten()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Slot, Option<Arc<str>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
