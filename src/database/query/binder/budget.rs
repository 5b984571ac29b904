//! A bound on the work of planning one statement, which cannot be cancelled.
//!
//! Most of it is linear in the text. The rest (copies of scopes, the search for a join order) is charged here, in units of
//! about two nanoseconds or a fifth of a byte.

use std::cell::Cell;

use crate::model::error::Error;

const UNITS_MAX: usize = 600_000_000;
/// Binding an expression or a column.
pub(super) const EXPRESSION_UNITS: usize = 500;
/// Ranking a part of a pattern, which asks the graph for estimates.
pub(super) const RANK_UNITS: usize = 512;
/// Copying or comparing a variable, or looking at an operator.
pub(super) const VARIABLE_UNITS: usize = 8;

#[derive(Debug, Default)]
pub(super) struct Budget {
    spent: Cell<usize>,
    /// The searches that rank all parts of a pattern have an allowance of their own.
    spent_on_searches: Cell<usize>,
    /// Slots of the widest row.
    pub(super) width_max: Cell<usize>,
}

impl Budget {
    /// Charges work. The next [`Budget::check`] fails if the budget is exceeded.
    pub(super) fn spend(&self, units: usize) {
        self.spent.update(|spent| spent.saturating_add(units));
    }

    /// Counts a full search for a join order, unless it would exceed the allowance.
    pub(super) fn affords_search(&self, units: usize) -> bool {
        let spent = self.spent_on_searches.get().saturating_add(units);
        let is_affordable = spent <= UNITS_MAX;
        if is_affordable {
            self.spent_on_searches.set(spent);
        }
        is_affordable
    }

    /// What was spent, in the larger units of a meter.
    pub(super) fn work(&self) -> usize {
        self.spent.get().saturating_add(self.spent_on_searches.get()) / 32
    }

    pub(super) fn check(&self, at: usize) -> Result<(), Error> {
        if self.spent.get() <= UNITS_MAX {
            return Ok(());
        }
        let message =
            "The statement is too complex to plan: split it, or send its data as a parameter and UNWIND that";
        Err(Error::syntax("", at, message))
    }
}
