//! What a commit or a range of time has done to each entity, from the change feed.

use std::{collections::BTreeMap, ops::Range};

use kotoba_graph::{
    Block, Cid, Marks, NodeBlock,
    commit::CommitId,
    history::{ChangeEvent, FeedPosition},
    mvcc::{Edge, Ends, Found, Identity, ReadOp, ReadResponse},
};
use kotoba_isolation::{
    errors::cluster_error,
    memory::Reservation,
    reader::{NAMED_MAX, PartitionRead},
};
use kotoba_placement::PartitionId;
use kotoba_rpc::error::ClusterError;
use kotoba_txn::Timestamp;

use super::refusal;
use crate::{history::History, transaction::Transaction};

/// The memory of an entity while it is planned, with its row and without its block.
const ENTITY_BYTES: usize = 512;
/// Commits that a refusal names.
const NAMED_IN_REFUSAL: usize = 10;

/// The changes that a revert undoes.
#[derive(Clone, Debug)]
pub(crate) enum Selection {
    Range(Range<Timestamp>),
    Commit(CommitId),
}

impl Selection {
    pub(crate) fn range(&self) -> Range<Timestamp> {
        match self {
            Self::Range(range) => range.clone(),
            Self::Commit(commit) => commit.timestamp..commit.timestamp.including(),
        }
    }
}

/// A hash of a version's labels and properties. A revert makes new versions, so only contents tell whether a change was undone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Contents(Cid);

impl Contents {
    pub(crate) fn of(block: &[u8]) -> Self {
        let canonical = Block::decode_with_marks(block).ok().and_then(|(block, marks)| {
            let node = NodeBlock { key: None, properties: block.into_properties() };
            node.encode_with(&Marks { edge_key: None, ..marks }).ok()
        });
        Self(Cid::of(canonical.as_deref().unwrap_or(block)))
    }
}

/// An entity before its first selected change, and after its last. `None`: it was not live.
#[derive(Debug)]
pub(crate) struct NetChange {
    pub(crate) before: Option<Vec<u8>>,
    pub(crate) after: Option<Contents>,
    /// An edge's endpoints, and the generation of its source. That is 0 if it is not known, and then an endpoint has been deleted.
    pub(crate) edge: Option<(Edge, u64)>,
}

#[derive(Debug)]
pub(crate) struct NetChanges {
    pub(crate) entities: BTreeMap<Identity, NetChange>,
    /// Some of the changes are older than feature level 10.
    pub(crate) has_unnamed: bool,
    /// The last generation of each node that has ended.
    ended: BTreeMap<Identity, u64>,
    memory: Reservation,
}

impl NetChanges {
    fn add(&mut self, ChangeEvent { entity, change, .. }: ChangeEvent) -> Result<(), ClusterError> {
        self.has_unnamed |= change.authorship.is_none();
        if change.is_truncated && !entity.deleted {
            // What preceded this version is erased.
            return Ok(());
        }
        if entity.deleted && entity.edge.is_none() {
            self.ended.insert(entity.identity, entity.generation);
        }
        let after = (!entity.deleted).then(|| Contents::of(&change.after));
        let edge = entity.edge.map(|edge| (edge, change.source_generation));
        self.insert(entity.identity, NetChange { before: change.before, after, edge })?.after = after;
        Ok(())
    }

    /// Keeps an earlier change of the entity.
    fn insert(&mut self, identity: Identity, change: NetChange) -> Result<&mut NetChange, ClusterError> {
        if !self.entities.contains_key(&identity) {
            self.memory
                .add(ENTITY_BYTES + change.before.as_ref().map_or(0, Vec::len))
                .map_err(cluster_error)?;
        }
        Ok(self.entities.entry(identity).or_insert(change))
    }
}

/// Whether an edge belongs to one of the generations that have ended.
fn is_detached(ended: &BTreeMap<Identity, u64>, edge: &Edge, source_generation: u64) -> bool {
    [(edge.source, source_generation), (edge.target, edge.target_generation)]
        .iter()
        .any(|(node, generation)| ended.get(node) >= Some(generation))
}

impl Transaction {
    /// # Errors
    /// Also if a range of one timestamp has several commits: its user has most likely meant one of them.
    pub(crate) async fn net_changes(&self, selection: &Selection) -> Result<NetChanges, ClusterError> {
        let (entities, ended) = Default::default();
        let mut changes = NetChanges { entities, has_unnamed: false, ended, memory: self.core.page_memory() };
        let (range, mut commits, mut has_others) = (selection.range(), BTreeMap::new(), false);
        self.each_change(range.clone(), &mut |event| {
            match (selection, event.change.commit().zip(event.change.authorship.as_ref())) {
                (Selection::Commit(wanted), own) if own.is_none_or(|(own, _)| own != *wanted) => {
                    has_others = true;
                    return Ok(());
                }
                (_, Some((commit, authorship))) if range.end == range.start.including() => {
                    commits.entry(commit).or_insert_with(|| (authorship.user.clone(), 0_usize)).1 += 1;
                }
                _ => {}
            }
            changes.add(event)
        })
        .await?;
        match selection {
            Selection::Commit(commit) if commits.is_empty() => {
                return Err(refusal(format!(
                    "the history has no change of {commit}: db.changes lists the commits"
                )));
            }
            Selection::Range(_) if commits.len() > 1 && !mutant!(RevertUndoesSharedTimestamp) => {
                return Err(shared_timestamp(range.start, &commits));
            }
            _ => {}
        }
        // A single write deletes a node's edges without versions.
        for change in changes.entities.values_mut() {
            let edge = change.edge.as_ref();
            change
                .after
                .take_if(|_| edge.is_some_and(|(edge, source)| is_detached(&changes.ended, edge, *source)));
        }
        if has_others && !changes.ended.is_empty() {
            let mut latest = BTreeMap::new();
            self.each_change(range.clone(), &mut |ChangeEvent { entity, change, .. }| {
                if let Some(edge) =
                    entity.edge.filter(|edge| is_detached(&changes.ended, edge, change.source_generation))
                {
                    let before = (!entity.deleted).then_some(change.after);
                    latest.insert(entity.identity, NetChange { before, after: None, edge: Some((edge, 0)) });
                }
                Ok(())
            })
            .await?;
            latest
                .into_iter()
                .try_for_each(|(identity, change)| changes.insert(identity, change).map(drop))?;
        }
        let was_live =
            |node: &Identity| changes.entities.get(node).is_some_and(|change| change.before.is_some());
        let deleted = Vec::from_iter(changes.ended.keys().copied().filter(was_live));
        for found in self.manager.reader_at(&self.activity, range.start).edges_of(&deleted).await? {
            let edge = found.edge.map(|edge| (edge, 0));
            changes.insert(found.identity, NetChange { before: Some(found.block), after: None, edge })?;
        }
        Ok(changes)
    }

    async fn each_change(
        &self,
        range: Range<Timestamp>,
        visit: &mut (dyn FnMut(ChangeEvent) -> Result<(), ClusterError> + Send),
    ) -> Result<(), ClusterError> {
        let mut feed = History::of(&self.manager)
            .open_feed(&self.activity, FeedPosition::at(range.start), range.end)
            .await;
        loop {
            let events = feed.next_versions().await?;
            if events.is_empty() {
                return Ok(());
            }
            events.into_iter().try_for_each(&mut *visit)?;
        }
    }

    /// The live edges of nodes, in both directions.
    pub(crate) async fn edges_of(&mut self, nodes: &[Identity]) -> Result<Vec<Found>, ClusterError> {
        let mut edges = Vec::new();
        for nodes in nodes.chunks(bound!(NAMED_MAX)) {
            let mut by_partition = BTreeMap::<PartitionId, Vec<Identity>>::new();
            for node in nodes {
                by_partition
                    .entry(self.manager.router.partition_of_node(&Cid::from_digest(*node)))
                    .or_default()
                    .push(*node);
            }
            let ends = |nodes| Ends { nodes, labels: Vec::new() };
            let mut reads = self.core.everywhere(ReadOp::In(ends(nodes.to_vec())));
            reads.extend(
                by_partition
                    .into_iter()
                    .map(|(partition, nodes)| PartitionRead::new(partition, ReadOp::Out(ends(nodes)))),
            );
            let found = self.core.read_to_end(reads).await?;
            edges.extend(
                self.core.with_live_targets(vec![ReadResponse { found, ..ReadResponse::default() }]).await?,
            );
        }
        Ok(edges)
    }
}

fn shared_timestamp(timestamp: Timestamp, commits: &BTreeMap<CommitId, (String, usize)>) -> ClusterError {
    let named = commits.iter().take(NAMED_IN_REFUSAL).map(|(commit, (user, changes))| {
        let by = if user.is_empty() { String::new() } else { format!(" by {user}") };
        format!("'{commit}' ({changes} {}{by})", if *changes == 1 { "change" } else { "changes" })
    });
    refusal(format!(
        "db.revert has changed nothing, because {} commits share the timestamp {timestamp}. Pass it one of them, as db.changes lists \
         them: {}",
        commits.len(),
        Vec::from_iter(named).join(", ")
    ))
}
