//! Remembers which outcomes of the sources' sessions a copier has loaded.
//!
//! A session has up to 4,096 outcomes, and goes to many targets. So the sessions are copied before the pause, and during it only their
//! new outcomes are. A target merges the parts into what the whole session would have given.

use std::collections::BTreeMap;

use kotoba_placement::PartitionId;

use super::SessionCopy;

#[derive(Debug, Default)]
pub(super) struct CopiedSessions(BTreeMap<(PartitionId, String), Copied>);

#[derive(Debug)]
struct Copied {
    open_from: u64,
    /// Ascending.
    request_ids: Vec<u64>,
}

impl CopiedSessions {
    /// Removes the outcomes that were copied before. Returns whether the rest adds anything.
    pub(super) fn keep_new(&mut self, source: PartitionId, session: &mut SessionCopy) -> bool {
        let request_ids = session.outcomes.iter().map(|(id, _)| *id).collect();
        let copied = Copied { open_from: session.open_from, request_ids };
        let Some(before) = self.0.insert((source, session.client_id.clone()), copied) else { return true };
        session.outcomes.retain(|(id, _)| before.request_ids.binary_search(id).is_err());
        !session.outcomes.is_empty() || session.open_from != before.open_from
    }
}
