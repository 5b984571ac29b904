//! `db.revert`: an ordinary transaction that writes the contents from before some changes as new versions.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kotoba_base::InsertAll as _;
use kotoba_graph::{
    Cid,
    history::lineage,
    mvcc::{Edge, Ends, Found, IdQuery, Identity, ReadOp},
    numeric_id,
};
use kotoba_isolation::{ReadSnapshot, constraints::violation::Subject, values};
use kotoba_query::{Monitor as _, NodeId, Relationship, RelationshipId, Value};
use kotoba_rpc::error::ClusterError;

use super::{
    feed::{element_id, text},
    net_changes::{Contents, NetChange, Selection},
    refusal,
};
use crate::{manager::random_bytes, transaction::Transaction};

/// Entities that are compared at a time, and that a refusal names.
const ENTITIES_AT_ONCE: usize = 4096;
const NAMED_IN_REFUSAL: usize = 5;

/// What a revert does to an entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Nothing,
    /// It was changed afterwards.
    Conflict,
    Delete,
    Update,
    Restore,
}

/// Decides by an entity's contents before the changes, after them, and now.
fn decide([before, after, now]: [Option<Contents>; 3]) -> Action {
    match (before, now) {
        _ if before == after || before == now => Action::Nothing,
        _ if after != now => Action::Conflict,
        (Some(_), Some(_)) => Action::Update,
        (Some(_), None) => Action::Restore,
        (None, _) => Action::Delete,
    }
}

/// An edge that was live before the changes, its block, and the generation of its source.
type Incarnation<'c> = (Identity, &'c [u8], u64);

/// The incarnations of one relationship, and what the changes did to it.
struct Lineage<'c> {
    members: BTreeSet<Identity>,
    ends: &'c Edge,
    before: Option<Incarnation<'c>>,
    after: Option<Contents>,
}

/// A revert in progress.
struct Revert<'t> {
    now: &'t mut Transaction,
    /// The same snapshot, for reads that would conflict with every write.
    reader: Transaction,
    /// Below feature level 10: the snapshot after the changes.
    after_unnamed: Option<Transaction>,
    deleted_nodes: Vec<Identity>,
    conflicts: BTreeSet<Identity>,
    rows: Vec<Vec<Value>>,
}

impl Transaction {
    /// Returns a row for each entity that it changes.
    pub(crate) async fn revert(
        &mut self,
        selection: &Selection,
        is_dry_run: bool,
    ) -> Result<Vec<Vec<Value>>, ClusterError> {
        let range = selection.range();
        if range.start > range.end {
            return Err(refusal(format!(
                "the range of db.revert begins at {}, after its end at {}",
                range.start, range.end
            )));
        }
        if !self.core.write_set().is_empty() {
            return Err(refusal("db.revert must be the first write of its transaction"));
        }
        let changes = self.net_changes(selection).await?;
        if changes.has_unnamed && range.end == range.start.including() {
            let description = format!(
                "The changes at timestamp {} are older than feature level 10, and may belong to several commits. All of them are reverted.",
                range.start
            );
            self.warn("History.SharedTimestamp", "Other commits may share the timestamp.", description);
        }
        self.warn_of_erasure(range.start)?;
        let after_unnamed = changes.has_unnamed.then(|| self.manager.reader_at(&self.activity, range.end));
        if !is_dry_run {
            return Revert::new(self, after_unnamed).run(&changes.entities).await;
        }
        let mut scratch = self.manager.at(&self.activity, ReadSnapshot::at(self.core.timestamp()), None);
        scratch.core.expect_writes();
        let rows = Revert::new(&mut scratch, after_unnamed).run(&changes.entities).await?;
        self.record_all_changes();
        scratch.core.check(&self.manager.schema.current()?.constraints).await.map(|()| rows)
    }
}

fn by_identity(found: Vec<Found>) -> BTreeMap<Identity, Found> {
    found.into_iter().map(|found| (found.identity, found)).insert_all()
}

impl<'t> Revert<'t> {
    fn new(now: &'t mut Transaction, after_unnamed: Option<Transaction>) -> Self {
        let (reader, (deleted_nodes, conflicts, rows)) =
            (now.manager.reader_at(&now.activity, now.core.timestamp()), Default::default());
        Self { now, reader, after_unnamed, deleted_nodes, conflicts, rows }
    }

    async fn run(mut self, changes: &BTreeMap<Identity, NetChange>) -> Result<Vec<Vec<Value>>, ClusterError> {
        self.now.activity.reads_all_properties();
        let nodes = Vec::from_iter(changes.iter().filter(|(_, change)| change.edge.is_none()));
        for nodes in nodes.chunks(bound!(ENTITIES_AT_ONCE)) {
            self.revert_nodes(nodes).await?;
        }
        for lineages in self.lineages(changes).await?.chunks(bound!(ENTITIES_AT_ONCE)) {
            self.revert_edges(lineages).await?;
        }
        // A later relationship depends on a node that the changes have created.
        for edge in self.now.edges_of(&self.deleted_nodes).await? {
            if !self.now.core.write_set().has_deleted_edge(&edge.identity) {
                self.conflicts.insert(edge.identity);
            }
        }
        if self.conflicts.is_empty() {
            return Ok(self.rows);
        }
        Err(refusal(format!(
            "db.revert has changed nothing, because later changes depend on the reverted ones. {} entities are in the way, among \
             them {}; next: revert the later changes first, or end the range later",
            self.conflicts.len(),
            self.describe_conflicts().await?.join(", ")
        )))
    }

    /// The element ids of the first conflicting entities, each with its present contents.
    async fn describe_conflicts(&mut self) -> Result<Vec<String>, ClusterError> {
        let ids: BTreeSet<_> = self.conflicts.iter().take(NAMED_IN_REFUSAL).copied().insert_all();
        let mut found = self.reader.core.edges(ids.iter().map(|id| (*id, None)).insert_all()).await?;
        found.extend(self.reader.core.read_with_tombstones(ids.clone()).await?);
        let describe = |id: Identity| {
            let contents = match found.iter().find(|entity| entity.identity == id && !entity.deleted) {
                Some(edge) if edge.edge.is_some() => Subject::Edge(&*values::relationship(edge)?).to_string(),
                Some(node) => Subject::Node(&*values::node_of(id, &node.block)?).to_string(),
                None => "(deleted)".to_owned(),
            };
            Ok(format!("{} {contents}", Cid::from_digest(id)))
        };
        ids.into_iter().map(describe).collect()
    }

    async fn revert_nodes(&mut self, nodes: &[(&Identity, &NetChange)]) -> Result<(), ClusterError> {
        let now = by_identity(
            self.now.core.read_with_tombstones(nodes.iter().map(|(id, _)| **id).insert_all()).await?,
        );
        for (id, change) in nodes {
            let (stored, before, write_set) =
                (now.get(*id), change.before.as_deref(), self.now.core.write_set_mut());
            let live = stored.filter(|node| !node.deleted).map(|node| Contents::of(&node.block));
            let action = decide([before.map(Contents::of), change.after, live]);
            stored.inspect(|stored| write_set.keep_base(stored));
            match (action, before) {
                (Action::Delete, _) => {
                    write_set.delete_node(NodeId(**id));
                    self.deleted_nodes.push(**id);
                }
                (Action::Update | Action::Restore, Some(block)) => {
                    let node = Arc::unwrap_or_clone(values::node_of(**id, block)?);
                    if action == Action::Update {
                        write_set.set_node(node);
                    } else {
                        write_set.revive_node(node);
                    }
                    write_set.restore_nulls(**id, block);
                }
                _ => {}
            }
            self.note(action, "node", **id, None)?;
        }
        Ok(())
    }

    async fn lineages<'c>(
        &mut self,
        changes: &'c BTreeMap<Identity, NetChange>,
    ) -> Result<Vec<Lineage<'c>>, ClusterError> {
        let edges = Vec::from_iter(
            changes.iter().filter_map(|(id, change)| Some((*id, change, change.edge.as_ref()?))),
        );
        let mut lineages = BTreeMap::new();
        for edges in edges.chunks(bound!(ENTITIES_AT_ONCE)) {
            let named = edges.iter().map(|(identity, _, (ends, _))| Found {
                of: 0,
                identity: *identity,
                version: *identity,
                generation: 0,
                deleted: false,
                edge: Some(ends.clone()),
                block: Vec::new(),
                id: None,
            });
            let incarnations = self.reader.core.incarnations(named.collect()).await?;
            for ((id, change, (ends, source_generation)), members) in edges.iter().zip(incarnations) {
                let members: BTreeSet<_> = members.iter().map(|edge| edge.identity).chain([*id]).insert_all();
                let first = *members.first().expect("the edge itself is one");
                let lineage =
                    lineages.entry(first).or_insert(Lineage { members, ends, before: None, after: None });
                if let Some(block) = &change.before {
                    (lineage.ends, lineage.before) = (ends, Some((*id, &block[..], *source_generation)));
                }
                lineage.after = lineage.after.or(change.after);
            }
        }
        Ok(lineages.into_values().collect())
    }

    async fn revert_edges(&mut self, lineages: &[Lineage<'_>]) -> Result<(), ClusterError> {
        let members = lineages
            .iter()
            .flat_map(|lineage| lineage.members.iter().map(|id| (*id, Some(lineage.ends.source))));
        let (now, mut lost) = (by_identity(self.now.core.edges(members.insert_all()).await?), Vec::new());
        for lineage in lineages {
            let live = lineage.members.iter().find_map(|id| now.get(id));
            let before = lineage.before.map(|(_, block, _)| Contents::of(block));
            let action = decide([before, lineage.after, live.map(|edge| Contents::of(&edge.block))]);
            live.inspect(|live| self.now.core.write_set_mut().keep_base(live));
            let known = lineage.before.map(|(id, ..)| id).or(live.map(|edge| edge.identity));
            let (known, mut new) =
                (known.or(lineage.members.first().copied()).expect("a lineage has a member"), None);
            match (action, lineage.before, live) {
                (Action::Delete, _, Some(live)) => {
                    self.now.core.write_set_mut().delete_edge(RelationshipId(live.identity));
                }
                (Action::Update, Some((_, block, _)), Some(live)) => {
                    self.now.core.write_set_mut().set_edge(Arc::unwrap_or_clone(relationship(
                        live.identity,
                        lineage.ends,
                        block,
                    )?));
                    self.now.core.write_set_mut().restore_nulls(live.identity, block);
                    new = Some(live.identity).filter(|live| *live != known);
                }
                (Action::Restore, Some(before), _) => {
                    lost.push((lineage.ends, before));
                    continue;
                }
                _ => {}
            }
            self.note(action, "relationship", known, new)?;
        }
        self.restore_edges(&lost).await
    }

    async fn restore_edges(&mut self, lost: &[(&Edge, Incarnation<'_>)]) -> Result<(), ClusterError> {
        let endpoints = lost.iter().flat_map(|(ends, _)| [ends.source, ends.target]).insert_all();
        self.now
            .core
            .living(endpoints)
            .await?
            .iter()
            .for_each(|node| self.now.core.write_set_mut().keep_base(node));
        let named = Vec::from_iter(lost.iter().map(|(ends, (id, ..))| (ends.source, *id)));
        let tombstones = by_identity(self.now.core.read_edges(&named, ReadOp::Edges).await?);
        let allocated = by_identity(
            self.reader.core.read_edges(&named, |ids| ReadOp::NumericIds(IdQuery::OfEdges(ids))).await?,
        );
        let replacements = self.replacements(named.iter().map(|(source, _)| *source).insert_all()).await?;
        for (ends, (id, block, source_generation)) in lost {
            let (edge, mut action, mut new) = (relationship(*id, ends, block)?, Action::Restore, None);
            // A concurrent revert may restore it too.
            let partition = self.now.manager.router.partition_of_node(&Cid::from_digest(ends.source));
            let siblings = Ends { nodes: vec![ends.source], labels: vec![ends.label.clone()] };
            self.now.core.record([partition], &ReadOp::Out(siblings));
            let generations =
                [ends.source, ends.target].map(|node| self.now.core.write_set().live_generation(&node));
            let is_replaced = replacements.get(&(edge.start, edge.end)).is_some_and(|later| {
                later.iter().any(|later| (&later.kind, &later.properties) == (&edge.kind, &edge.properties))
            });
            if generations.contains(&None) {
                action = Action::Conflict;
            } else if is_replaced {
                action = Action::Nothing;
            } else if let Some(tombstone) = tombstones.get(id)
                && generations == [*source_generation, ends.target_generation].map(Some)
            {
                self.now.core.write_set_mut().keep_base(tombstone);
                self.now.core.write_set_mut().revive_edge(&edge);
                self.now.core.write_set_mut().restore_nulls(*id, block);
            } else {
                let lineage = lineage(id, allocated.get(id).and_then(Found::allocated_id));
                let key = Some(numeric_id::generated_key(lineage, random_bytes()?));
                let Relationship { kind, start, end, properties, .. } = Arc::unwrap_or_clone(edge);
                let created = self.now.core.new_edge(kind, [start, end], properties, key).await?.id.0;
                self.now.core.write_set_mut().restore_nulls(created, block);
                new = Some(created);
            }
            self.note(action, "relationship", *id, new)?;
        }
        Ok(())
    }

    /// The edges that were created at some sources since changes from below feature level 10, by their endpoints. A revert of that
    /// time has left no lineage.
    async fn replacements(
        &mut self,
        sources: BTreeSet<Identity>,
    ) -> Result<BTreeMap<(NodeId, NodeId), Vec<Arc<Relationship>>>, ClusterError> {
        let mut later = BTreeMap::<_, Vec<_>>::new();
        let Some(after) = &mut self.after_unnamed else { return Ok(later) };
        let sources = Vec::from_iter(
            sources.into_iter().filter(|source| !self.now.core.write_set().is_revived(source)),
        );
        let earlier = by_identity(after.edges_of(&sources).await?);
        for edge in
            self.now.edges_of(&sources).await?.iter().filter(|edge| !earlier.contains_key(&edge.identity))
        {
            let edge = values::relationship(edge)?;
            later.entry((edge.start, edge.end)).or_default().push(edge);
        }
        Ok(later)
    }

    fn note(
        &mut self,
        action: Action,
        kind: &str,
        id: Identity,
        new: Option<Identity>,
    ) -> Result<(), ClusterError> {
        let operation = match action {
            Action::Nothing => return Ok(()),
            Action::Conflict => return Ok(_ = self.conflicts.insert(id)),
            Action::Delete => "delete",
            Action::Update => "update",
            Action::Restore => "restore",
        };
        self.rows.push(vec![
            text(operation),
            text(kind),
            element_id(id),
            new.map_or(Value::Null, element_id),
        ]);
        let advice =
            |_| "db.revert does not fit in a transaction: revert a shorter range, or use `backup --as-of`";
        self.now.core.write_set_mut().check("db.revert").map_err(advice).map_err(refusal)
    }
}

fn relationship(identity: Identity, ends: &Edge, block: &[u8]) -> Result<Arc<Relationship>, ClusterError> {
    values::relationship_of(identity, &ends.label, [ends.source, ends.target], block)
}

#[cfg(test)]
mod tests {
    use kotoba_graph::NodeBlock;

    use super::*;

    #[test]
    fn a_change_is_undone_once_unless_the_entity_has_other_contents_by_now() {
        let node = |x: i64, key: &str| {
            let block = NodeBlock { key: Some(key.into()), properties: [("x".to_owned(), x.into())].into() };
            Some(Contents::of(&block.encode().unwrap()))
        };
        let (one, two, two_again, three) = (node(1, "a"), node(2, "a"), node(2, "b"), node(3, "a"));
        for (versions, action) in [
            ([one, two, two_again], Action::Update),
            ([one, two, three], Action::Conflict),
            ([one, two, None], Action::Conflict),
            ([two, two_again, three], Action::Nothing),
            ([one, None, None], Action::Restore),
            ([one, None, one], Action::Nothing),
            ([one, None, two], Action::Conflict),
            ([None, two, two], Action::Delete),
            ([None, two, None], Action::Nothing),
        ] {
            assert_eq!(decide(versions), action);
        }
    }
}
