//! Searches all entities for a value. The index has only nodes with labels: the name catalogue tells whether those are all.

use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{GraphStore, KeyRange, StoreError};

use super::{CachingStore, NameCatalogue, lock, read_some};
use crate::{
    Value,
    read::{Entity, Page, PageOf, by_index},
    state::{
        index,
        rows::{self, NODE},
    },
};

impl<S: GraphStore> CachingStore<S> {
    /// Like [`by_property`](crate::read::by_property). `None`: the index cannot tell.
    pub fn by_index(
        &self,
        group: GroupId,
        name: &str,
        value: &Value,
        page: &Page,
    ) -> Result<Option<PageOf<Entity>>, StoreError> {
        let is_among_nodes = page.after.as_ref().is_none_or(|after| rows::table_of(after) == Some(NODE));
        let prefix = index::brief(value, None).and_then(|value| index::valued(group, name, &value));
        let Some(prefix) = prefix.filter(|_| is_among_nodes) else { return Ok(None) };
        // If nothing is indexed, building a name catalogue would be wasted.
        let any_value = KeyRange::prefix(&prefix[..prefix.len() - size_of::<index::ValueHash>()]);
        if read_some(&self.store, &any_value, 0, |_, _| {})?.is_none() {
            return Ok(None);
        }
        let state = self.group_state(group);
        let mut guard = lock(&state);
        let view = self.store.group_view(group);
        guard.begin(&view, group)?;
        let (is_idle, watch_count) = (guard.batches_in_flight == 0, guard.watch_count);
        let Some(watch) = guard.watch.as_mut().filter(|watch| is_idle || watch.catalogue.is_some()) else {
            return Ok(None);
        };
        let (mut catalogue, clock) =
            (watch.catalogue.get_or_insert_with(|| NameCatalogue::new(group)).clone(), watch.clock);
        drop(guard);
        if catalogue.read_on(&view, group, clock)? {
            let mut state = lock(&state);
            if state.watch_count == watch_count
                && let Some(known) = state.watch.as_mut().and_then(|watch| watch.catalogue.as_mut())
            {
                known.take(&catalogue);
            }
        }
        catalogue.is_indexed(name).then(|| by_index(&view, group, &prefix, (name, value), page)).transpose()
    }
}
