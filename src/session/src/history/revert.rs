//! `db.revert`: an ordinary transaction that writes the contents at the start of a range as new versions.
//!
//! The change feed names the entities. Three snapshots give their contents: at the start, at the end, and now.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kotoba_base::InsertAll as _;
use kotoba_consensus::placement::PartitionId;
use kotoba_graph::{
    Block, Cid, Marks, NodeBlock,
    history::FeedPosition,
    mvcc::{Ends, Found, Identity, ReadOp, ReadResponse},
};
use kotoba_query::{Monitor as _, NodeId, Relationship, RelationshipId, Value};
use kotoba_rpc::error::ClusterError;
use kotoba_txn::Timestamp;

use super::{
    feed::{element_id, kind_of, text},
    refusal,
};
use crate::{
    Access, Transaction,
    read::requests::{NAMED_MAX, PartitionRead},
    statement::values,
    supervision::reservation::{Reservation, cluster_error},
};

/// Entities that are compared at a time, and that a refusal names.
const ENTITIES_AT_ONCE: usize = 4096;
const NAMED_IN_REFUSAL: usize = 5;
/// The memory of an entity while it is planned, with its row.
const ENTITY_BYTES: usize = 512;

/// What a revert does to an entity.
#[derive(Debug, PartialEq)]
enum Action<'f> {
    Nothing,
    /// It was changed after the range.
    Conflict,
    Delete(&'f Found),
    Update(&'f Found),
    Restore(&'f Found),
}

/// Decides by an entity's live versions at the start of the range, at its end, and now.
fn decide<'f>([before, after, now]: [Option<&'f Found>; 3]) -> Action<'f> {
    // A revert makes new versions, so only contents tell whether a later change was undone.
    let contents = |found: &Found| {
        let (block, marks) = Block::decode_with_marks(&found.block).ok()?;
        NodeBlock { key: None, properties: block.into_properties() }
            .encode_with(&Marks { edge_key: None, ..marks })
            .ok()
    };
    let is_same = |one: Option<&Found>, other: Option<&Found>| match (one, other) {
        (Some(one), Some(other)) => one.version == other.version || contents(one) == contents(other),
        _ => one.is_none() && other.is_none(),
    };
    match (before, now) {
        _ if is_same(before, after) => Action::Nothing,
        _ if !is_same(after, now) => Action::Conflict,
        (Some(before), Some(_)) => Action::Update(before),
        (Some(before), None) => Action::Restore(before),
        (None, Some(now)) => Action::Delete(now),
        (None, None) => Action::Nothing,
    }
}

/// A revert in progress.
struct Revert<'t> {
    /// The snapshots at the start and at the end of the range.
    before: Transaction,
    after: Transaction,
    now: &'t mut Transaction,
    /// The edges to compare, with their sources.
    edges: BTreeMap<Identity, Option<Identity>>,
    deleted_nodes: Vec<Identity>,
    conflicts: BTreeSet<Identity>,
    rows: Vec<Vec<Value>>,
    memory: Reservation,
}

impl Transaction {
    /// Undoes the changes from `from` on and below `to`. Returns a row for each entity that it changes.
    pub(super) async fn revert(
        &mut self,
        from: Timestamp,
        to: Timestamp,
        is_dry_run: bool,
    ) -> Result<Vec<Vec<Value>>, ClusterError> {
        if from > to {
            return Err(refusal(format!("the range of db.revert begins at {from}, after its end at {to}")));
        }
        if !self.write_set.is_empty() {
            return Err(refusal("db.revert must be the first write of its transaction"));
        }
        if !is_dry_run {
            return Revert::new(self, from, to).run().await;
        }
        let mut scratch =
            Transaction { access: Access::Writing, ..self.manager.at(&self.activity, self.timestamp, None) };
        let rows = Revert::new(&mut scratch, from, to).run().await?;
        scratch.check(&self.manager.catalogue()?).await.map(|()| rows)
    }

    /// The live edges of nodes, in both directions.
    async fn edges_of(&mut self, nodes: &[Identity]) -> Result<Vec<Found>, ClusterError> {
        let mut edges = Vec::new();
        for nodes in nodes.chunks(bound!(NAMED_MAX)) {
            let mut by_partition = BTreeMap::<PartitionId, Vec<Identity>>::new();
            for node in nodes {
                by_partition
                    .entry(self.manager.partition_of_node(&Cid::from_digest(*node)))
                    .or_default()
                    .push(*node);
            }
            let ends = |nodes| Ends { nodes, labels: Vec::new() };
            let mut reads = self.everywhere(ReadOp::In(ends(nodes.to_vec())));
            reads.extend(
                by_partition
                    .into_iter()
                    .map(|(partition, nodes)| PartitionRead::new(partition, ReadOp::Out(ends(nodes)))),
            );
            let found = self.read_to_end(reads).await?;
            edges.extend(
                self.with_living_targets(vec![ReadResponse { found, ..ReadResponse::default() }]).await?,
            );
        }
        Ok(edges)
    }
}

fn by_identity(found: Vec<Found>) -> BTreeMap<Identity, Found> {
    found.into_iter().map(|found| (found.identity, found)).insert_all()
}

impl<'t> Revert<'t> {
    fn new(now: &'t mut Transaction, from: Timestamp, to: Timestamp) -> Self {
        let [before, after] = [from, to].map(|timestamp| now.manager.reader_at(&now.activity, timestamp));
        let (edges, deleted_nodes, conflicts, rows) = Default::default();
        Self { before, after, memory: now.page_memory(), now, edges, deleted_nodes, conflicts, rows }
    }

    async fn run(mut self) -> Result<Vec<Vec<Value>>, ClusterError> {
        self.now.activity.reads_all_properties();
        let nodes = Vec::from_iter(self.changed_nodes().await?);
        for nodes in nodes.chunks(bound!(ENTITIES_AT_ONCE)) {
            self.revert_nodes(nodes).await?;
        }
        for edges in Vec::from_iter(std::mem::take(&mut self.edges)).chunks(bound!(ENTITIES_AT_ONCE)) {
            self.revert_edges(edges.iter().copied().insert_all()).await?;
        }
        // A later relationship depends on a node that the range has created.
        for edge in self.now.edges_of(&self.deleted_nodes).await? {
            if self.now.write_set.edges.get(&edge.identity).is_none_or(|changed| changed.now.is_some()) {
                self.conflicts.insert(edge.identity);
            }
        }
        if self.conflicts.is_empty() {
            return Ok(self.rows);
        }
        let named =
            self.conflicts.iter().take(NAMED_IN_REFUSAL).map(|entity| Cid::from_digest(*entity).to_string());
        Err(refusal(format!(
            "db.revert has changed nothing, because later changes or erasures depend on the range. Revert those first, or end the \
             range later. {} entities are in the way, among them {}",
            self.conflicts.len(),
            Vec::from_iter(named).join(", ")
        )))
    }

    /// Also notes the changed edges.
    async fn changed_nodes(&mut self) -> Result<BTreeSet<Identity>, ClusterError> {
        let (from, mut nodes) = (FeedPosition::at(self.before.timestamp), BTreeSet::new());
        // Erasure removes an entity's changes from the range. Only the version that it has kept tells, which may be later.
        let has_erasure = self.now.manager.retention()?.erased > from.timestamp;
        let end = if has_erasure { self.now.timestamp } else { self.after.timestamp };
        let mut feed = self.now.manager.open_feed(&self.now.activity, from, end).await;
        loop {
            let events = feed.next_page().await?;
            if events.is_empty() {
                return Ok(nodes);
            }
            for event in events {
                let Found { identity, deleted, edge, .. } = event.entity;
                self.conflicts.extend((event.change.is_truncated && !deleted).then_some(identity));
                if event.change.timestamp >= Some(self.after.timestamp) {
                    continue;
                }
                let is_new = match edge {
                    Some(edge) => self.edges.insert(identity, Some(edge.source)).is_none(),
                    None => nodes.insert(identity),
                };
                self.memory.add(usize::from(is_new) * ENTITY_BYTES).map_err(cluster_error)?;
            }
        }
    }

    async fn revert_nodes(&mut self, nodes: &[Identity]) -> Result<(), ClusterError> {
        let named = nodes.iter().copied().insert_all::<BTreeSet<_>>();
        let before = by_identity(self.before.living(named.clone()).await?);
        let after = by_identity(self.after.living(named.clone()).await?);
        let now = by_identity(self.now.read_with_tombstones(named).await?);
        let mut detached = Vec::new();
        for id in nodes {
            let (stored, [before, after]) = (now.get(id), [&before, &after].map(|all| all.get(id)));
            // A single operation deletes a node's edges without versions.
            if before.is_some_and(|before| after.is_none_or(|after| after.generation != before.generation)) {
                detached.push(*id);
            }
            let action = decide([before, after, stored.filter(|node| !node.deleted)]);
            let write_set = &mut self.now.write_set;
            stored.inspect(|stored| write_set.rest_on(stored));
            match action {
                Action::Nothing | Action::Conflict => {}
                Action::Delete(_) => {
                    write_set.delete_node(NodeId(*id));
                    self.deleted_nodes.push(*id);
                }
                Action::Update(node) => write_set.set_node(Arc::unwrap_or_clone(values::node(node)?)),
                Action::Restore(node) => write_set.revive_node(Arc::unwrap_or_clone(values::node(node)?)),
            }
            self.note(*id, &action, None)?;
        }
        for edge in self.before.edges_of(&detached).await? {
            if self.edges.insert(edge.identity, edge.edge.map(|ends| ends.source)).is_none() {
                self.memory.add(ENTITY_BYTES).map_err(cluster_error)?;
            }
        }
        Ok(())
    }

    async fn revert_edges(
        &mut self,
        named: BTreeMap<Identity, Option<Identity>>,
    ) -> Result<(), ClusterError> {
        let before = by_identity(self.before.edges(named.clone()).await?);
        let after = by_identity(self.after.edges(named.clone()).await?);
        let now = by_identity(self.now.edges(named.clone()).await?);
        let lost = before
            .values()
            .filter(|edge| !now.contains_key(&edge.identity))
            .filter_map(|edge| edge.edge.as_ref());
        let endpoints = lost.flat_map(|ends| [ends.source, ends.target]).insert_all::<BTreeSet<_>>();
        let earlier = by_identity(self.before.living(endpoints.clone()).await?);
        self.now.living(endpoints).await?.iter().for_each(|node| self.now.write_set.rest_on(node));
        let tombstones = by_identity(self.now.edge_tombstones(&before, &now).await?);
        let replacements = self.replacements(&before, &now).await?;
        for id in named.keys() {
            let (mut action, mut new) = (decide([&before, &after, &now].map(|all| all.get(id))), None);
            now.get(id).inspect(|stored| self.now.write_set.rest_on(stored));
            match action {
                Action::Nothing | Action::Conflict => {}
                Action::Delete(_) => self.now.write_set.delete_edge(RelationshipId(*id)),
                Action::Update(edge) => {
                    self.now.write_set.set_edge(Arc::unwrap_or_clone(values::relationship(edge)?));
                }
                Action::Restore(edge) => {
                    let edge = values::relationship(edge)?;
                    let generations =
                        [edge.start, edge.end].map(|node| self.now.write_set.live_generation(&node.0));
                    let were =
                        [edge.start, edge.end].map(|node| earlier.get(&node.0).map(|node| node.generation));
                    let is_replaced = replacements.get(&(edge.start, edge.end)).is_some_and(|later| {
                        later
                            .iter()
                            .any(|later| (&later.kind, &later.properties) == (&edge.kind, &edge.properties))
                    });
                    if generations.contains(&None) || is_replaced {
                        action = Action::Conflict;
                    } else if let Some(tombstone) = tombstones.get(id).filter(|_| generations == were) {
                        self.now.write_set.rest_on(tombstone);
                        self.now.write_set.revive_edge(&edge);
                    } else {
                        // An edge's block names the generations of its endpoints.
                        let creating = self.now.new_edge(
                            Arc::clone(&edge.kind),
                            edge.start,
                            edge.end,
                            edge.properties.clone(),
                        );
                        new = Some(creating.await?.id.0);
                    }
                }
            }
            self.note(*id, &action, new)?;
        }
        Ok(())
    }

    /// The edges that were created since the range at the sources of lost ones, by their endpoints. An earlier run of this revert
    /// may have restored a lost edge under a new identity.
    async fn replacements(
        &mut self,
        before: &BTreeMap<Identity, Found>,
        live: &BTreeMap<Identity, Found>,
    ) -> Result<BTreeMap<(NodeId, NodeId), Vec<Arc<Relationship>>>, ClusterError> {
        let lost = before
            .values()
            .filter(|edge| !live.contains_key(&edge.identity))
            .filter_map(|edge| edge.edge.as_ref());
        let sources = lost.map(|ends| ends.source).filter(|source| !self.now.write_set.is_revived(source));
        let sources = Vec::from_iter(BTreeSet::from_iter(sources));
        let (earlier, mut later) =
            (by_identity(self.after.edges_of(&sources).await?), BTreeMap::<_, Vec<_>>::new());
        for edge in
            self.now.edges_of(&sources).await?.iter().filter(|edge| !earlier.contains_key(&edge.identity))
        {
            let edge = values::relationship(edge)?;
            later.entry((edge.start, edge.end)).or_default().push(edge);
        }
        Ok(later)
    }

    fn note(&mut self, id: Identity, action: &Action<'_>, new: Option<Identity>) -> Result<(), ClusterError> {
        let (operation, entity) = match action {
            Action::Nothing => return Ok(()),
            Action::Conflict => return Ok(_ = self.conflicts.insert(id)),
            Action::Delete(entity) => ("delete", entity),
            Action::Update(entity) => ("update", entity),
            Action::Restore(entity) => ("restore", entity),
        };
        self.rows.push(vec![
            text(operation),
            kind_of(entity),
            element_id(id),
            new.map_or(Value::Null, element_id),
        ]);
        let advice =
            |_| "db.revert does not fit in a transaction: revert a shorter range, or use `backup --as-of`";
        self.now.write_set.check("db.revert").map_err(advice).map_err(refusal)
    }
}

impl Transaction {
    /// The stored versions of edges that are no longer live.
    async fn edge_tombstones(
        &mut self,
        before: &BTreeMap<Identity, Found>,
        live: &BTreeMap<Identity, Found>,
    ) -> Result<Vec<Found>, ClusterError> {
        let mut by_partition = BTreeMap::<PartitionId, Vec<Identity>>::new();
        for (id, ends) in before
            .iter()
            .filter(|(id, _)| !live.contains_key(*id))
            .filter_map(|(id, edge)| Some((id, edge.edge.as_ref()?)))
        {
            by_partition
                .entry(self.manager.partition_of_node(&Cid::from_digest(ends.source)))
                .or_default()
                .push(*id);
        }
        let reads = by_partition.iter().flat_map(|(partition, ids)| {
            ids.chunks(bound!(NAMED_MAX))
                .map(|ids| PartitionRead::new(*partition, ReadOp::Edges(ids.to_vec())))
        });
        self.read_to_end(reads.collect()).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_undone_unless_the_entity_has_other_contents_by_now() {
        let node = |x: i64, key: &str| {
            let block = NodeBlock { key: Some(key.into()), properties: [("x".to_owned(), x.into())].into() }
                .encode()
                .unwrap();
            let version = *Cid::of(&block).digest();
            Found {
                of: 0,
                identity: [0; 32],
                version,
                generation: 1,
                deleted: false,
                edge: None,
                block: block.into(),
            }
        };
        let (one, two, two_again, three) = (node(1, "a"), node(2, "a"), node(2, "b"), node(3, "a"));
        for (versions, action) in [
            ([Some(&one), Some(&two), Some(&two_again)], Action::Update(&one)),
            ([Some(&one), Some(&two), Some(&three)], Action::Conflict),
            ([Some(&one), Some(&two), None], Action::Conflict),
            ([Some(&two), Some(&two_again), Some(&three)], Action::Nothing),
            ([Some(&one), None, None], Action::Restore(&one)),
            ([Some(&one), None, Some(&one)], Action::Conflict),
            ([None, Some(&two), Some(&two)], Action::Delete(&two)),
        ] {
            assert_eq!(decide(versions), action);
        }
    }
}
