//! Assigns the numeric ids of single writes and imports.

use kotoba_base::level::FeatureLevel;

use crate::{
    apply::Applying,
    state::{
        digest::row_sum,
        numeric_id::{assigned, next_key},
        overlay::Before,
    },
};

impl Applying<'_> {
    /// Takes the partition's next id, from feature level 11.
    pub(crate) fn assign_id(&mut self) -> Option<i64> {
        if self.level < FeatureLevel::ASSIGNED_IDS {
            return None;
        }
        let serial = self.next_id.unwrap_or(0);
        self.raise_next_id(serial.saturating_add(1));
        assigned(self.group, serial)
    }

    /// Keeps the partition from assigning the serial numbers below this one.
    pub(crate) fn raise_next_id(&mut self, serial: u64) {
        let (key, serial) = (next_key(self.group), self.next_id.unwrap_or(0).max(serial));
        let before = self.next_id.replace(serial);
        let before =
            || before.map_or(Before::Absent, |before| Before::Sum(row_sum(&key, &before.to_le_bytes())));
        self.overlay.put_again(&key, &serial.to_le_bytes(), before);
    }
}
