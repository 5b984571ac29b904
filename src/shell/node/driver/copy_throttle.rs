//! Throttles the writers of a partition that is being repartitioned, so that the copy catches up with them. The copy's coordinator
//! chooses the budgets.

use std::{collections::BTreeMap, time::Duration};

use kotoba_consensus::raft::{GroupId, Instant};
use kotoba_graph::is_client_write;

/// A budget lapses after this long, because its coordinator may have died. It is shorter than a request's timeout.
const BUDGET_LIFETIME: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct CopyThrottle(BTreeMap<GroupId, Budget>);

#[derive(Debug)]
struct Budget {
    /// The bytes that may still be proposed, or a debt.
    left: i64,
    granted: Instant,
}

impl CopyThrottle {
    /// Replaces a group's budget. A debt is carried over.
    pub(super) fn set(&mut self, now: Instant, group: GroupId, bytes: Option<u64>) {
        self.0.retain(|_, budget| now.since(budget.granted) < BUDGET_LIFETIME);
        let debt = self.0.remove(&group).map_or(0, |budget| budget.left.min(0));
        self.0.extend(
            bytes.map(|bytes| (group, Budget { left: debt.saturating_add_unsigned(bytes), granted: now })),
        );
    }

    /// Whether an entry may be proposed. Only clients' writes are limited, so that locks are released promptly.
    pub(super) fn admits(&mut self, now: Instant, group: GroupId, entry: &[u8]) -> bool {
        let budget = self.0.get_mut(&group).filter(|budget| now.since(budget.granted) < BUDGET_LIFETIME);
        let Some(budget) = budget.filter(|_| is_client_write(group, entry)) else { return true };
        let is_admitted = budget.left > 0;
        if is_admitted {
            budget.left = budget.left.saturating_sub_unsigned(entry.len() as u64);
        }
        is_admitted
    }
}
