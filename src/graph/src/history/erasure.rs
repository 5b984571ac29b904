//! Erasure. An entity's versions give way to one tombstone, which keeps its generation: otherwise the same content would begin
//! generation 1 again, and regain old edges.

use kotoba_consensus::raft::Index;
use kotoba_storage::graph_store::StoreError;
use kotoba_txn::Outcome;

use crate::{
    Cid, Properties, VersionBlock,
    changes::ChangeRow,
    machine::Applying,
    stored::{Next, Rows as _, Stored},
    transaction::RowKey,
};

impl Applying<'_> {
    pub(super) fn erase(&mut self, places: &[RowKey], keeps_current: bool) -> Result<Outcome, StoreError> {
        for place in places.iter().filter(|_| !mutant!(M378)) {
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
            self.truncate(&mut entity, &dropped, kept)?;
            // A version block without a predecessor is how the change feed knows an erasure.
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

    fn append_tombstone(&mut self, entity: &mut Stored) -> Result<(), StoreError> {
        let (identity, previous, generation) = (entity.identity, entity.version(), entity.head.generation);
        let block =
            VersionBlock { identity, previous, generation, deleted: true, properties: Properties::new() };
        let block = block.encode().expect("a block without properties always encodes");
        self.prepare_single_write(false)?;
        let (when, activation) = (self.when(self.clock), self.activation);
        self.living.remove(identity);
        let next = Next { version: Cid::of(&block), generation, deleted: true, when, activation };
        entity.append(self.group, next, block, &mut self.overlay, &mut self.sums)
    }
}
