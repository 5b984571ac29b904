//! Reads the entities that have changed between two timestamps, from the [change rows](crate::state::changes).

use kotoba_store::graph_store::StoreError;
use kotoba_txn::{Holder, Timestamp};
use serde::{Deserialize, Serialize};

use super::executor::Executor;
use crate::{
    Kind,
    state::{
        changes::{self, ChangeRow, ChangeScan},
        level,
        transaction::first_intents,
    },
};

/// A request for the entities with a version from `since` on and below the reader's timestamp. Each is returned once, in the
/// version that the reader sees, deleted or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeQuery {
    /// The timestamp of the snapshot that the reader has.
    pub since: Timestamp,
    /// Which entities it wants.
    pub entities: Entities,
}

/// A choice among nodes and edges.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entities {
    /// Both.
    All,
    /// Only nodes.
    Nodes,
    /// Only edges.
    Edges,
}

impl ChangeQuery {
    /// The `resume` of a partition whose change rows do not reach back to `since`.
    pub const EXPIRED: &[u8] = &[];
}

impl Executor<'_> {
    pub(crate) fn changes(&mut self, ChangeQuery { since, entities }: ChangeQuery) -> Result<(), StoreError> {
        let (view, request) = (self.view, self.request);
        let is_complete =
            level::has_changes_since(view, self.group, since)? || mutant!(ProjectionIgnoresActivation);
        if !is_complete {
            self.response.resume = Some(ChangeQuery::EXPIRED.to_vec());
            return Ok(());
        }
        let range = changes::range(self.group, since, request.timestamp);
        let mut rows = ChangeScan::new(view, range, request.after.as_deref(), self.hints.changes.as_deref());
        while let Some((key, row)) = rows.next()? {
            if self.is_beyond_end(&key) {
                break;
            }
            let change = ChangeRow::parse(&key, &row)?;
            let visible = match (change.kind, entities) {
                (Kind::Node, Entities::All | Entities::Nodes) => self.reader.node(change.identity)?,
                (Kind::Edge, Entities::All | Entities::Edges) => self.reader.edge(change.identity)?,
                _ => None,
            };
            if let Some(visible) = visible.filter(|visible| visible.head.index == change.when.index) {
                self.add_as_seen(0, &visible)?;
            }
            if self.ends_page_at(key) {
                break;
            }
        }
        Ok(())
    }

    /// The holders of all intents that may commit below the reader. One intent that was locked after the reader's admission
    /// proves that its transaction commits above, so a large commit costs one seek.
    pub(crate) fn all_blocking_holders(&self) -> Result<Vec<Holder>, StoreError> {
        let intents = first_intents(self.view, self.group, self.hints.first_locks.as_ref())?.into_iter();
        let intents = intents.filter(|intent| {
            intent.since <= self.request.admitted.0 && !self.request.ignored.contains(&intent.holder.attempt)
        });
        Ok(intents.map(|intent| intent.holder).collect())
    }
}
