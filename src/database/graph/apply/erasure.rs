//! Erasure replaces an entity's versions with one tombstone, which keeps its generation. Otherwise the same content would begin generation
//! 1 again, and regain old edges.

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::Index;
use kotoba_store::graph_store::StoreError;
use kotoba_txn::Outcome;

use crate::{
    Cid, Properties, VersionBlock,
    apply::Applying,
    model::block::is_initial_version,
    state::{
        changes::ChangeRow,
        stored::{Next, Rows as _, Stored},
        transaction::RowKey,
    },
};

impl Applying<'_> {
    pub(crate) fn erase(&mut self, places: &[RowKey], keeps_current: bool) -> Result<Outcome, StoreError> {
        for place in places.iter().filter(|_| !mutant!(ErasureIgnoresLocks)) {
            // The intent may hold erased values, and would bring them back.
            if let Some(holder) = self.holder_of(&place.row(self.group))? {
                return Ok(Outcome::Met(holder));
            }
        }
        for place in places {
            let Some(mut entity) = self.current(place)? else { continue };
            if !keeps_current {
                self.append_tombstone(&mut entity)?;
            }
            let (dropped, kept) = (self.superseded(&entity, Index(u64::MAX))?, entity.head.index);
            if dropped.is_empty() {
                continue;
            }
            self.break_pins()?;
            if keeps_current && self.level >= FeatureLevel::ASSIGNED_IDS {
                self.remember_creation(&mut entity, dropped[0])?;
            }
            self.truncate(&mut entity, &dropped, kept)?;
            // The change feed recognizes an erasure by a version block without a predecessor.
            let (identity, kind, when) = (entity.identity, entity.head.kind(), entity.head.when());
            let change = ChangeRow { identity, kind, when, predecessor: None };
            if let Some(key) = self.stored_change_key(change) {
                self.overlay.set(&key, &[&change.kind_byte()], false);
            }
            if !keeps_current {
                entity.forget_key(self.group, &mut self.overlay);
            }
            self.horizon.unerased = self.clock.including();
        }
        Ok(Outcome::Done)
    }

    /// Keeps the timestamp of an entity's first version, so that a branch or a restore of an earlier time can leave the entity out.
    fn remember_creation(&mut self, entity: &mut Stored, oldest: Index) -> Result<(), StoreError> {
        let (when, block) = entity.version_at(oldest, &mut |key| self.overlay.peek(key))?;
        if !entity.head.is_truncated || is_initial_version(&block) {
            entity.head.created = when.timestamp;
            entity.write_head(&mut self.overlay, false);
        }
        Ok(())
    }

    fn append_tombstone(&mut self, entity: &mut Stored) -> Result<(), StoreError> {
        let (identity, previous, generation) = (entity.identity, entity.version(), entity.head.generation);
        let block =
            VersionBlock { identity, previous, generation, deleted: true, properties: Properties::new() };
        let block = block.encode().expect("a block without properties always encodes");
        self.prepare_single_write(false)?;
        let (when, activation) = (self.when(self.clock), self.activation);
        self.live_nodes.remove(identity);
        let next = Next { version: Cid::of(&block), generation, deleted: true, when, activation };
        entity.append(self.group, next, block, &mut self.overlay, &mut self.digest)
    }
}
