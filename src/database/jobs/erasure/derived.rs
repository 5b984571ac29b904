//! Repeats an erasure in the databases that derive from the erased one, and finds the relatives that still hold its entities.
//!
//! The directory decides by lineage which databases those are. It is asked again after each one, because a branch that is taken from a
//! database before its erasure has the entities too.

use std::{collections::BTreeSet, sync::Arc};

use kotoba_base::level::FeatureLevel;
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::mvcc::{HistoryQuery, Identity, ReadOp};
use kotoba_isolation::{
    Transaction,
    reader::{NAMED_MAX, PartitionRead},
};
use kotoba_placement::database::{Database, DatabaseId, DatabaseStatus, Directory};

use super::{
    Erasure, Request, Target,
    targets::{stored_edges_of, stored_entities},
};
use crate::{Jobs, Layout};

/// What an erasure has found in other databases. Each has its id, and the name that a user knows it by.
#[derive(Debug, Default)]
pub struct Propagation {
    /// The databases in which something was erased.
    pub erased_in: Vec<(DatabaseId, String)>,
    /// The related databases that still have an entity, or may have.
    pub held_by: Vec<(DatabaseId, String)>,
    /// The targets that only derived databases knew.
    pub found: BTreeSet<Target>,
}

/// Several dropped databases may have one name.
fn labelled(directory: &Directory, id: DatabaseId) -> (DatabaseId, String) {
    let name = directory.name(id);
    (id, if directory.named(name) == Some(id) { name.to_owned() } else { format!("{name} ID {id}") })
}

impl Jobs<'_> {
    /// Repeats a database's erasure in derived ones.
    pub async fn erase_derived(self, id: DatabaseId, erasure: &Erasure) -> Result<Propagation, ClusterError> {
        let (node, began) = (self.node, self.node.elapsed());
        let (mut outcome, mut visited) = (Propagation::default(), BTreeSet::new());
        // A key resolves to the node that has it in this database. Only an unknown key is looked up again.
        let requests = Vec::from_iter(erasure.calls.iter().map(|(request, resolved)| {
            let known = resolved.entities.iter().copied().map(Target::Identity);
            Request { targets: known.chain(resolved.unknown.clone()).collect(), ..*request }
        }));
        let own = self.layout(id.home())?;
        loop {
            node.catch_up().await?;
            let mut derived = node.directory().derived(id).into_iter();
            let Some(next) =
                derived.find(|other| !mutant!(ErasureSkipsDerivedDatabases) && visited.insert(*other))
            else {
                break;
            };
            // A copy that began before the erasure may have read the entities.
            let is_settled =
                |database: &Database| database.status == DatabaseStatus::Failed || !database.is_incomplete();
            let limit = erasure.wait.max(node.settings().request_timeout).saturating_sub(self.since(began));
            self.wait_until(limit, &|directory| directory.get(next).is_none_or(is_settled)).await;
            let directory = node.directory();
            let Some(database) = directory.get(next).filter(|it| it.status != DatabaseStatus::Failed) else {
                continue;
            };
            let Some(layout) = self.readable(next, database) else {
                outcome.held_by.push(labelled(&directory, next));
                continue;
            };
            // A predecessor may have been imported separately, so its node with the same key may have another identity.
            let is_predecessor = database.kept_until.is_some() && database.name == directory.name(id);
            let mut requests = requests.clone();
            requests.extend(erasure.calls.keys().filter(|_| is_predecessor).cloned());
            let repeating = async {
                let repeated = self.repeat_erasure(&*layout, &requests, &mut outcome.found).await?;
                let has_erased = repeated.calls.values().any(|resolved| !resolved.entities.is_empty());
                // The erased database may have collected an entity that still lives in this one.
                let kept = Vec::from_iter(
                    if mutant!(CollectedEntityNotReported) { erasure } else { &repeated }.entities(true),
                );
                Ok::<_, ClusterError>((has_erased, self.keeps_other_versions(&*layout, &*own, &kept).await?))
            };
            match Box::pin(repeating).await {
                Ok((has_erased, keeps_others)) => {
                    outcome.held_by.extend(keeps_others.then(|| labelled(&directory, next)));
                    outcome.erased_in.extend(has_erased.then(|| labelled(&directory, next)));
                }
                Err(_) if node.directory().is_purged(next) => {}
                // Several of its nodes have a key.
                Err(error) if error.code() == ErrorCode::Statement => {
                    outcome.held_by.push(labelled(&directory, next));
                }
                Err(error) => return Err(error),
            }
        }
        let directory = node.directory();
        // The lineage has gone with the database, so an empty result would be no proof that the entities are gone.
        if directory.is_purged(id) {
            let what = "the database was destroyed during the erasure; next: repeat the erasure in its source and its branches";
            return Err(ClusterError::new(ErrorCode::DatabaseNotFound, what));
        }
        let entities = requests.iter().flat_map(|request| &request.targets).filter_map(Target::identity);
        let entities = Vec::from_iter(entities.collect::<BTreeSet<_>>());
        for relative in directory.relatives(id) {
            let Some(database) = directory.get(relative).filter(|it| it.status != DatabaseStatus::Failed)
            else {
                continue;
            };
            // A relative that does not answer must not fail an erasure that is complete.
            let may_hold = match self.readable(relative, database) {
                Some(layout) => self.holds_any(&*layout, &entities).await.unwrap_or(true),
                None => true,
            };
            outcome.held_by.extend(may_hold.then(|| labelled(&directory, relative)));
        }
        Ok(outcome)
    }

    fn readable(self, id: DatabaseId, database: &Database) -> Option<Arc<dyn Layout>> {
        // Below feature level 11 the seal of a drop refuses erasures too.
        let serves_erasures =
            database.kept_until.is_none() || self.node.settings().level >= FeatureLevel::LINEAGE;
        self.node.layout(id.home()).filter(|_| serves_erasures && !database.is_incomplete())
    }

    /// Returns the targets as this database has resolved them, and adds those that it had to `found`.
    async fn repeat_erasure(
        self,
        any: &(dyn Layout + 'static),
        requests: &[Request],
        found: &mut BTreeSet<Target>,
    ) -> Result<Erasure, ClusterError> {
        any.begin_erasing();
        let mut erasure = Erasure::default();
        for request in requests {
            let resolved = self.resolve_targets(any, request).await?;
            found.extend(request.targets.difference(&resolved.unknown).cloned());
            erasure.calls.insert(request.clone(), resolved);
        }
        any.drop_named_graphs().await?;
        // The files and the archive may have an entity that is collected, so this runs in any case.
        self.erase(&*any.serving().await, &erasure).await?;
        Ok(erasure)
    }

    /// Whether the current version of an entity, which an erasure of its history keeps, is not the one in another database. It may
    /// then have a value that the other has removed.
    async fn keeps_other_versions(
        self,
        any: &dyn Layout,
        other: &dyn Layout,
        entities: &[Identity],
    ) -> Result<bool, ClusterError> {
        for entities in entities.chunks(bound!(NAMED_MAX)) {
            if !self
                .live_versions(any, entities)
                .await?
                .is_subset(&self.live_versions(other, entities).await?)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn live_versions(
        self,
        any: &dyn Layout,
        entities: &[Identity],
    ) -> Result<BTreeSet<Identity>, ClusterError> {
        any.begin_erasing();
        let reading = |layout: Arc<dyn Layout>| async move {
            stored_entities(&mut *layout.fresh_reader().await?, entities).await
        };
        let (nodes, edges) = self.across_layouts(any, reading).await?;
        Ok(nodes.iter().chain(&edges).filter(|entity| !entity.deleted).map(|entity| entity.version).collect())
    }

    pub(crate) async fn holds_any(
        self,
        any: &dyn Layout,
        entities: &[Identity],
    ) -> Result<bool, ClusterError> {
        any.begin_erasing();
        let reading = |layout: Arc<dyn Layout>| async move {
            has_contents(&mut *layout.fresh_reader().await?, entities).await
        };
        self.across_layouts(any, reading).await
    }
}

/// Whether an entity or an edge of it is live, or has an earlier version. An erased one has only its tombstone.
async fn has_contents(reader: &mut Transaction, entities: &[Identity]) -> Result<bool, ClusterError> {
    for entities in entities.chunks(bound!(NAMED_MAX)) {
        let (nodes, edges) = stored_entities(reader, entities).await?;
        // A single write that deletes a node leaves its edges, also when its own versions are collected.
        let may_dangle = nodes.iter().all(|node| node.deleted) && !mutant!(DanglingEdgesNotReported);
        let incident = if may_dangle { stored_edges_of(reader, &nodes).await? } else { Vec::new() };
        for entity in nodes.iter().chain(&edges).chain(&incident) {
            if !entity.deleted {
                return Ok(true);
            }
            let reads = reader.everywhere(ReadOp::History(HistoryQuery::Versions(entity.identity)));
            let pages = reader
                .fetch(reads.into_iter().map(|read| PartitionRead { limit: 2, ..read }).collect())
                .await?;
            if pages
                .iter()
                .any(|page| page.found.len() > 1 || page.found.iter().any(|version| !version.deleted))
            {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
