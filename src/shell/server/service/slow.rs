//! The latest slow statements of a node, in memory. Their literals, comments and parameters are not kept.

use std::{collections::VecDeque, sync::Mutex, time::Duration};

use kotoba_base::limits::SLOW_STATEMENTS_MAX;
use kotoba_node::handle::calls::{Call, Ending};
use kotoba_runtime::{MutexExt as _, clock};

#[derive(Clone, Debug)]
pub(super) struct SlowStatement {
    /// The end time, since the Unix epoch.
    pub(super) ended: Duration,
    pub(super) took: Duration,
    pub(super) call: Call,
    pub(super) ending: Ending,
    pub(super) outline: String,
}

#[derive(Debug, Default)]
pub(super) struct SlowStatements(Mutex<VecDeque<SlowStatement>>);

impl SlowStatements {
    /// Keeps a statement that has just ended.
    pub(super) fn note(&self, outline: &str, call: Call, took: Duration, ending: Ending) {
        let statement =
            SlowStatement { ended: clock::time_of_day(), took, call, ending, outline: outline.to_owned() };
        let mut kept = self.0.locked();
        kept.push_front(statement);
        kept.truncate(SLOW_STATEMENTS_MAX);
    }

    /// The latest first.
    pub(super) fn latest(&self) -> Vec<SlowStatement> {
        self.0.locked().iter().cloned().collect()
    }
}
