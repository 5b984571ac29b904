//! Removes an entity's oldest versions. The remaining rows equal those that an import of the remaining versions writes.

use std::collections::BTreeSet;

use bytes::Bytes;
use kotoba_consensus::raft::Index;
use kotoba_store::graph_store::{KeyRange, StoreError};

use crate::{
    Cid, Kind, NodeBlock,
    apply::Applying,
    state::{
        changes::ChangeRow,
        digest::{id_sum, version_sum},
        index, numeric_id,
        rows::{self, When},
        shared_values,
        stored::{Rows as _, Stored},
    },
};

/// History rows that are read at once.
const ROWS_AT_ONCE: usize = 256;

/// A version, with the keys of its index rows.
struct Version {
    when: When,
    block: Bytes,
    index_keys: BTreeSet<Vec<u8>>,
}

impl Applying<'_> {
    /// The log indexes of an entity's superseded versions below an index, in ascending order.
    pub(crate) fn superseded(&mut self, entity: &Stored, below: Index) -> Result<Vec<Index>, StoreError> {
        let (start, end) = (rows::history_prefix(&entity.key), rows::history_key(&entity.key, below));
        let (mut range, mut indexes) = (KeyRange { start, end: Some(end) }, Vec::new());
        while entity.head.version.is_some() && !range.is_empty() {
            let page = self.overlay.scan_graph(&range, bound!(ROWS_AT_ONCE, 2))?;
            for (key, _) in &page {
                indexes.push(rows::parse_history_key(key)?);
            }
            let Some((last, _)) = page.last().filter(|_| page.len() == bound!(ROWS_AT_ONCE, 2)) else {
                break;
            };
            range = range.after(last);
        }
        Ok(indexes)
    }

    /// Removes the versions at `dropped`, which are all that precede the one at `kept`.
    pub(crate) fn truncate(
        &mut self,
        entity: &mut Stored,
        dropped: &[Index],
        kept: Index,
    ) -> Result<(), StoreError> {
        let Some((first, rest)) = dropped.split_first() else { return Ok(()) };
        let mut version = self.version_at(entity, *first)?;
        if !entity.head.is_truncated {
            if entity.head.kind() == Kind::Edge {
                let key =
                    NodeBlock::key_of(&version.block).map_err(|_| StoreError::Damaged("a first block"))?;
                entity.head.key = key.map(str::to_owned);
            }
            entity.head.is_truncated = true;
            entity.write_head(&mut self.overlay, false);
        }
        for index in rest.iter().chain([&kept]) {
            let successor = self.version_at(entity, *index)?;
            self.remove_version(entity, &version, &successor)?;
            version = successor;
        }
        Ok(())
    }

    fn version_at(&mut self, entity: &Stored, index: Index) -> Result<Version, StoreError> {
        let (when, block) = entity.version_at(index, &mut |key| self.overlay.peek(key))?;
        Ok(Version { when, index_keys: self.index_keys(entity, &block), block })
    }

    fn index_keys(&self, entity: &Stored, block: &[u8]) -> BTreeSet<Vec<u8>> {
        match entity.head.kind() {
            Kind::Node => index::keys(self.group, entity.identity, block),
            Kind::Edge => BTreeSet::new(),
        }
    }

    fn remove_version(
        &mut self,
        entity: &Stored,
        version: &Version,
        successor: &Version,
    ) -> Result<(), StoreError> {
        let (cid, when) = (Cid::of(&version.block), version.when);
        self.overlay.unset(&rows::history_key(&entity.key, when.index));
        if cid != entity.identity {
            self.overlay.unset(&rows::version_key(self.group, cid));
        }
        let change =
            ChangeRow { identity: entity.identity, kind: entity.head.kind(), when, predecessor: None };
        if let Some(key) = self.stored_change_key(change) {
            self.overlay.unset(&key);
        }
        let lost = version.index_keys.difference(&successor.index_keys);
        if let Some(timestamp) =
            self.activation.and_then(|activation| activation.timestamp_of(successor.when))
        {
            lost.for_each(|key| self.overlay.unset(&index::retired_key(key, timestamp)));
            for key in shared_values::keys(&entity.key, &version.block) {
                let row = self.overlay.peek(&key)?;
                if row.is_some_and(|row| shared_values::last_user(&row) == Some(when.index)) {
                    self.overlay.unset(&key);
                }
            }
        } else {
            // Before the activation, index rows stayed in place.
            let current = self.index_keys(entity, &entity.block);
            lost.filter(|key| !current.contains(*key)).for_each(|key| self.overlay.unset(key));
        }
        self.digest -= version_sum(cid, when);
        Ok(())
    }

    /// The key of a version's change row, if it has one that is not collected.
    pub(crate) fn stored_change_key(&self, change: ChangeRow) -> Option<Vec<u8>> {
        change.key(self.group, self.activation).filter(|key| !self.horizon.has_collected(key)).map(Vec::from)
    }

    /// Removes an edge of which only a deletion is left. An intent that revives it needs its row.
    pub(crate) fn remove_if_deleted_edge(&mut self, edge: &Stored) -> Result<(), StoreError> {
        if edge.head.kind() == Kind::Edge && edge.head.deleted && self.holder_of(&edge.key)?.is_none() {
            self.remove_entity(edge)?;
        }
        Ok(())
    }

    /// Removes an entity that has one version, no change row and no index rows.
    pub(crate) fn remove_entity(&mut self, entity: &Stored) -> Result<(), StoreError> {
        let (group, identity, mut keys) = (self.group, entity.identity, entity.key_rows(self.group));
        keys.push(entity.key.clone());
        keys.extend(entity.head.id.map(|id| numeric_id::stored_row_key(group, id, identity).to_vec()));
        keys.extend(entity.head.version.map(|version| rows::version_key(group, version)));
        if let Some(target) = entity.head.target {
            let (_, label, _) = rows::parse_edge_key(&entity.key)?;
            keys.extend([rows::edge_key(group, identity), rows::in_key(group, target.node, label, identity)]);
        } else {
            keys.push(rows::ended_key(group, identity));
        }
        keys.iter().for_each(|key| self.overlay.unset(key));
        let sum = version_sum(entity.version(), entity.head.when())
            .wrapping_add(id_sum(&entity.key, entity.head.id));
        self.digest -= sum;
        Ok(())
    }
}
