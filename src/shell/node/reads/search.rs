//! Queries that name no entity: every partition is read, in the order of their numbers, and each in the order of its keys. So
//! an answer that holds no more can say where the next one begins, to whichever node is asked then.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::Bytes;
use kotoba_base::{
    InsertAll as _,
    limits::{ANSWER_BYTES_MAX, ANSWER_ENTITIES_MAX},
};
use kotoba_consensus::raft::GroupId;
use kotoba_graph::Cid;
use kotoba_placement::{GroupIdExt as _, PartitionId, database::LayoutId};
use kotoba_rpc::{
    error::ClusterError,
    types::{Entity, EntityKind, Query, QueryResult},
    wire::{errors, size},
};
use kotoba_runtime::tasks::JoinSet;
use tokio::time::Instant;

use super::{
    PAGE_ENTITIES, Reads,
    context::ReadContext,
    remote::{self, blocking},
};
use crate::state::local::{LocalPage, ScanFilter};

/// Where a search goes on.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Position {
    layout: LayoutId,
    partition: PartitionId,
    /// Behind this key; empty: from the partition's beginning.
    after: Bytes,
}

impl Position {
    fn from_bytes(bytes: &[u8], layout: LayoutId, partitions: u32) -> Result<Self, ClusterError> {
        let split = bytes
            .split_first_chunk()
            .map(|(partition, after)| (GroupId(u32::from_le_bytes(*partition).wrapping_add(1)), after));
        match split {
            None if bytes.is_empty() => Ok(Self { layout, partition: PartitionId(0), after: Bytes::new() }),
            Some((group, _)) if LayoutId::of(group) < layout => {
                Err(kotoba_rpc::net::database::repartitioned())
            }
            Some((group, after))
                if LayoutId::of(group) == layout && (1..=partitions).contains(&group.local().0) =>
            {
                Ok(Self {
                    layout,
                    partition: PartitionId(group.local().0 - 1),
                    after: Bytes::copy_from_slice(after),
                })
            }
            Some(_) | None => Err(errors::malformed("the query's resume is not what an answer said")),
        }
    }

    /// Names the partition by its global group id, less one.
    fn to_bytes(&self) -> Bytes {
        [&(self.layout.group(self.partition.group()).0 - 1).to_le_bytes()[..], &self.after].concat().into()
    }
}

/// The beginning of the next partition, which is read while this one is being answered.
#[derive(Default)]
struct Ahead(Option<(PartitionId, JoinSet<Result<LocalPage, ClusterError>>)>);

impl Ahead {
    fn begin(&mut self, reads: &Reads, query: &Query, partition: PartitionId) {
        if self.0.as_ref().is_some_and(|(begun, _)| *begun == partition) {
            return;
        }
        let (from, wanted, mut reading) = (Arc::clone(&reads.router.reads), wanted(query), JoinSet::new());
        reading.spawn(blocking(move || from.page(partition, &wanted, &[], PAGE_ENTITIES)));
        self.0 = Some((partition, reading));
    }

    /// What was read of a partition's beginning.
    async fn take(&mut self, partition: PartitionId) -> Option<Result<LocalPage, ClusterError>> {
        let (_, mut reading) = self.0.take_if(|(begun, _)| *begun == partition)?;
        // A task that failed is no loss: the same is read again.
        reading.join_next().await?.ok()
    }
}

/// What one look at a partition gave.
struct Part {
    found: Vec<Entity>,
    /// More than fits was there: only so many of the page's entities may be looked at, to find what does.
    overflows_at: Option<usize>,
    /// Where the partition goes on.
    after: Option<Bytes>,
}

impl Reads {
    pub(super) async fn search(
        &self,
        query: &Query,
        resume: &[u8],
        limit: usize,
        patience: Option<Duration>,
        context: ReadContext<'_>,
    ) -> Result<QueryResult, ClusterError> {
        let limit = if limit == 0 { ANSWER_ENTITIES_MAX } else { limit.min(ANSWER_ENTITIES_MAX) };
        let partitions: Vec<PartitionId> = self.partitions().collect();
        let mut at =
            Position::from_bytes(resume, self.router.handle.layout.id, self.router.handle.layout.partitions)?;
        let only = context.partition.filter(|_| context.forwarded);
        if let Some(partition) = only.filter(|only| *only != at.partition) {
            at = Position { partition, after: Bytes::new(), ..at };
        }
        let until = patience.map(|patience| Instant::now() + patience);
        let concerned = partitions.into_iter().filter(|partition| match only {
            Some(only) => *partition == only,
            None => *partition >= at.partition,
        });
        let here = concerned.filter(|partition| self.router.routing.is_here(partition.group()));
        let mut fresh: BTreeSet<PartitionId> = here.insert_all();
        self.freshen_those_here(fresh.iter().copied(), context).await?;

        let last = only.map_or_else(|| self.partitions().last(), Some);
        let mut found = Matches { entities: Vec::new(), known: BTreeSet::new(), bytes: 0, limit };
        let (mut size, mut ahead) = (PAGE_ENTITIES, Ahead::default());
        loop {
            // A replica may have come here meanwhile.
            if self.answers_here(at.partition, context)? && fresh.insert(at.partition) {
                self.freshen(at.partition, context).await?;
            }
            let begun = match at.after.is_empty() && size == PAGE_ENTITIES {
                true => ahead.take(at.partition).await.transpose()?,
                false => None,
            };
            let next = PartitionId(at.partition.0 + 1);
            if only.is_none() && fresh.contains(&next) && self.answers_here(next, context)? {
                ahead.begin(self, query, next);
            }
            let part = self.part(query, &at, size, begun, &found, context).await?;
            match part.overflows_at {
                Some(0) => return Ok(found.into_result(Some(&at))),
                // What comes before is still wanted.
                Some(fitting) => {
                    size = fitting;
                    continue;
                }
                None => found.extend(part.found),
            }
            size = PAGE_ENTITIES;
            at = match part.after {
                Some(after) => Position { after, ..at },
                None if Some(at.partition) == last => return Ok(found.into_result(None)),
                None => Position { partition: PartitionId(at.partition.0 + 1), after: Bytes::new(), ..at },
            };
            if until.is_some_and(|until| until <= Instant::now()) {
                return Ok(found.into_result(Some(&at)));
            }
        }
    }

    /// What there is from a position on: in the next `size` entities where the partition is here, else as much as another
    /// node's answer holds.
    async fn part(
        &self,
        query: &Query,
        at: &Position,
        size: usize,
        begun: Option<LocalPage>,
        before: &Matches,
        context: ReadContext<'_>,
    ) -> Result<Part, ClusterError> {
        let Position { partition, after, .. } = at.clone();
        if !self.answers_here(partition, context)? {
            let resume = if after.is_empty() { Bytes::new() } else { at.to_bytes() };
            // Asked for one entity alone it would tell an edge without the node that it leaves.
            let least = if matches!(query, Query::ByLabel(_)) && !before.entities.is_empty() { 2 } else { 1 };
            let limit = before.limit.saturating_sub(before.entities.len()).max(least);
            let (mut found, resume) = remote::search(self, partition, query, resume, limit, context).await?;
            // A node comes with each part of its edges.
            found.retain(|entity| !before.known.contains(&entity.cid));
            let fits = before.has_room_for(found.len(), bytes_of(&found));
            let overflows_at = (!before.entities.is_empty() && !fits).then_some(0);
            let after = resume.map(|resume| resume.slice(size_of::<u32>().min(resume.len())..));
            return Ok(Part { found, overflows_at, after });
        }
        let page = match begun {
            Some(page) => self.shown_page(partition, page, context).await?,
            None => self.whole_page(partition, wanted(query), after, size, context).await?,
        };
        let (mut found, mut bytes) = (Vec::new(), 0);
        for (at, entity) in page.entities.into_iter().enumerate() {
            if entity.deleted || !matches(query, &entity) {
                continue;
            }
            let taken = found.len();
            if let (Query::ByLabel(_), EntityKind::Edge { source, .. }) = (query, &entity.kind) {
                let is_known =
                    before.known.contains(source) || found.iter().any(|node: &Entity| node.cid == *source);
                if !is_known && let Some(node) = self.router.reads.entity(partition, source)? {
                    found.extend(self.shown(partition, vec![node], context).await?);
                }
            }
            found.push(entity);
            bytes += bytes_of(&found[taken..]);
            if !before.has_room_for(found.len(), bytes) {
                if at == 0 && before.entities.is_empty() {
                    // One is always held, if need be without the node that it leaves.
                    let found = found.pop().into_iter().collect();
                    return Ok(Part { found, overflows_at: (size > 1).then_some(1), after: page.resume });
                }
                found.truncate(taken);
                return Ok(Part { found, overflows_at: Some(at), after: page.resume });
            }
        }
        Ok(Part { found, overflows_at: None, after: page.resume })
    }
}

/// What a search has found so far.
struct Matches {
    entities: Vec<Entity>,
    known: BTreeSet<Cid>,
    bytes: usize,
    limit: usize,
}

impl Matches {
    fn has_room_for(&self, more: usize, bytes: usize) -> bool {
        let alone = self.entities.is_empty() && more <= 1;
        alone || (self.entities.len() + more <= self.limit && self.bytes + bytes <= ANSWER_BYTES_MAX)
    }

    fn extend(&mut self, found: Vec<Entity>) {
        self.bytes += bytes_of(&found);
        self.known.extend(found.iter().map(|entity| entity.cid));
        self.entities.extend(found);
    }

    fn into_result(self, rest: Option<&Position>) -> QueryResult {
        QueryResult {
            entities: self.entities,
            neighbors: Vec::new(),
            cut: rest.is_some(),
            resume: rest.map(Position::to_bytes).unwrap_or_default(),
        }
    }
}

fn bytes_of(entities: &[Entity]) -> usize {
    entities.iter().map(size::of_entity).sum()
}

/// What a partition is scanned for.
fn wanted(query: &Query) -> ScanFilter {
    match query {
        Query::ByLabel(label) => ScanFilter::Label(label.clone()),
        Query::ByProperty { name, value } => {
            ScanFilter::Property { name: name.clone(), value: value.clone() }
        }
        Query::Get(_) | Query::Neighbors { .. } => ScanFilter::All,
    }
}

fn matches(query: &Query, entity: &Entity) -> bool {
    match query {
        Query::ByLabel(wanted) => matches!(&entity.kind, EntityKind::Edge { label, .. } if label == wanted),
        Query::ByProperty { name, value } => entity.properties.get(name) == Some(value),
        Query::Get(cid) => entity.cid == *cid,
        Query::Neighbors { .. } => false,
    }
}
