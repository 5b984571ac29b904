//! Founds the partitions of clones, and checks that every other moment at which a founder could have done so gives the same rows.

use std::ops::ControlFlow;

use kotoba_db_cluster::{
    graph::{
        copy::{CloneRequest, Cloned, clone_partitions},
        digest::full_digest,
    },
    placement::{GroupIdExt as _, database::LayoutId},
    raft::{GroupId, Position, Term},
};
use kotoba_store::graph_store::{GraphStore as _, KeyRange, MemoryStore, MemoryView, Order, ReadView as _};

use super::{World, cluster::Partition};
use crate::{
    choice::Topic,
    situations::Situation,
    transactions::cluster::{Replica, intact},
};

/// The first state of a partition that was cloned.
pub(super) struct FirstState {
    request: CloneRequest,
    rows: MemoryView,
}

/// The first state that a founder beside this replica would make now.
fn first_state(source: &Replica, request: CloneRequest) -> Option<MemoryView> {
    let store = MemoryStore::from(source.memory_view());
    let Cloned::Founded(digest) = intact(clone_partitions(&store, &[request]))[0] else { return None };
    assert_eq!(intact(full_digest(&store, request.target)).0, digest, "the digest of a clone");
    intact(store.drop_group(request.source));
    Some(store.view())
}

fn rows_of(view: &MemoryView) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut rows = Vec::new();
    intact(view.scan(&KeyRange::prefix(&[]), Order::Ascending, &mut |key, row| {
        rows.push((key.to_vec(), row.to_vec()));
        ControlFlow::Continue(())
    }));
    rows
}

impl World {
    /// Gives the founders of a clone's partition a chance. Returns whether the partition exists.
    pub(super) fn found_clone(&mut self, group: GroupId) -> bool {
        let directory = self.cluster.directory();
        if !self.cluster.partitions.contains_key(&group)
            && let Some(index) = directory.first_index(group)
            && let Some(request) = CloneRequest::of(&directory, group, Position::new(index, Term(0)))
            && !self.choices.chance(Topic::Tardy, 1, self.profile.slow_founders.unwrap_or_default())
            && let Some(source) = self.cluster.partitions.get(&request.source)
            && let Some(rows) = first_state(&source.leader, request)
        {
            let partition = Partition::founded(index, || Replica::with_rows(group, rows.clone()));
            self.cluster.partitions.insert(group, partition);
            self.cluster.clones.push(FirstState { request, rows });
            self.situations.count(Situation::Cloned);
        }
        self.cluster.partitions.contains_key(&group)
    }

    /// Founders do not wait for the coordinator. One may also be late, and have a stale directory.
    pub(super) fn on_source_changed(&mut self, source: GroupId) {
        for (_, database) in self.cluster.directory().iter() {
            if let Some(copy) =
                database.copy.as_ref().filter(|copy| copy.source.layout() == Some(LayoutId::of(source)))
            {
                self.found_clone(copy.target.group(source.local()));
            }
        }
        let partitions = &self.cluster.partitions;
        let differs = |FirstState { request, rows }: &&FirstState| {
            request.source == source
                && partitions.contains_key(&request.target)
                && first_state(&partitions[&source].leader, *request)
                    .is_some_and(|late| rows_of(&late) != rows_of(rows))
        };
        let diverged = self.cluster.clones.iter().find(differs).map(|first| first.request.target);
        self.require(verdict!(diverged.is_none(), Invariant, "the founders of {diverged:?} differ"));
    }
}
