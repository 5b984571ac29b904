//! Queries that name no entity. They scan the partitions in order, each in key order, so a full response can return a resume position that
//! works on any node.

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

/// The resume position of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Position {
    layout: LayoutId,
    partition: PartitionId,
    /// The search resumes after this key; empty at the start of the partition.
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
            Some(_) | None => Err(errors::malformed("the query's cursor is invalid")),
        }
    }

    /// Names the partition by its global group id, less one.
    fn to_bytes(&self) -> Bytes {
        [&(self.layout.group(self.partition.group()).0 - 1).to_le_bytes()[..], &self.after].concat().into()
    }
}

/// Decodes a cursor of a database with two partitions, and encodes it again.
#[cfg(feature = "fuzzing")]
pub fn recode_search_cursor(bytes: &[u8]) -> Option<Bytes> {
    Some(Position::from_bytes(bytes, LayoutId::default(), 2).ok()?.to_bytes())
}

/// Prefetches the first page of the next partition while the current one is processed.
#[derive(Default)]
struct Prefetch(Option<(PartitionId, JoinSet<Result<LocalPage, ClusterError>>)>);

impl Prefetch {
    fn begin(&mut self, reads: &Reads, query: &Query, partition: PartitionId) {
        if self.0.as_ref().is_some_and(|(begun, _)| *begun == partition) {
            return;
        }
        let (from, wanted, mut reading) = (Arc::clone(&reads.router.reads), wanted(query), JoinSet::new());
        reading.spawn(blocking(move || from.page(partition, &wanted, &[], PAGE_ENTITIES)));
        self.0 = Some((partition, reading));
    }

    /// Takes the prefetched page of a partition.
    async fn take(&mut self, partition: PartitionId) -> Option<Result<LocalPage, ClusterError>> {
        let (_, mut reading) = self.0.take_if(|(begun, _)| *begun == partition)?;
        // If the task has failed, the page is simply read again.
        reading.join_next().await?.ok()
    }
}

/// The result of one scan step in a partition.
struct Part {
    found: Vec<Entity>,
    /// The matches overflow the response: only this many of the page's entities may be scanned.
    overflows_at: Option<usize>,
    /// The partition's resume key.
    after: Option<Bytes>,
}

impl Reads {
    pub(super) async fn search(
        &self,
        query: &Query,
        resume: &[u8],
        limit: usize,
        time_limit: Option<Duration>,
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
        let until = time_limit.map(|time_limit| Instant::now() + time_limit);
        let concerned = partitions.into_iter().filter(|partition| match only {
            Some(only) => *partition == only,
            None => *partition >= at.partition,
        });
        let here = concerned.filter(|partition| self.router.routing.is_here(partition.group()));
        let mut fresh: BTreeSet<PartitionId> = here.insert_all();
        self.await_local_fresh(fresh.iter().copied(), context).await?;

        let last = only.map_or_else(|| self.partitions().last(), Some);
        let mut found = Matches { entities: Vec::new(), known: BTreeSet::new(), bytes: 0, limit };
        let (mut size, mut prefetch) = (PAGE_ENTITIES, Prefetch::default());
        loop {
            // A replica may have come here meanwhile.
            if self.serves_locally(at.partition, context)? && fresh.insert(at.partition) {
                self.await_fresh(at.partition, context).await?;
            }
            let begun = match at.after.is_empty() && size == PAGE_ENTITIES {
                true => prefetch.take(at.partition).await.transpose()?,
                false => None,
            };
            let next = PartitionId(at.partition.0 + 1);
            if only.is_none() && fresh.contains(&next) && self.serves_locally(next, context)? {
                prefetch.begin(self, query, next);
            }
            let part = self.part(query, &at, size, begun, &found, context).await?;
            match part.overflows_at {
                Some(0) => return Ok(found.into_result(Some(&at))),
                // The entities before the overflow are still needed.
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

    /// Scans from a position: the next `size` entities of a local partition, or one response's worth of a remote one.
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
        if !self.serves_locally(partition, context)? {
            let resume = if after.is_empty() { Bytes::new() } else { at.to_bytes() };
            // With a limit of one, the remote node would return an edge without its source.
            let least = if matches!(query, Query::ByLabel(_)) && !before.entities.is_empty() { 2 } else { 1 };
            let limit = before.limit.saturating_sub(before.entities.len()).max(least);
            let (mut found, resume) = remote::search(self, partition, query, resume, limit, context).await?;
            // A node is repeated with each page of its edges.
            found.retain(|entity| !before.known.contains(&entity.cid));
            let fits = before.has_room_for(found.len(), bytes_of(&found));
            let overflows_at = (!before.entities.is_empty() && !fits).then_some(0);
            let after = resume.map(|resume| resume.slice(size_of::<u32>().min(resume.len())..));
            return Ok(Part { found, overflows_at, after });
        }
        let page = match begun {
            Some(page) => self.resolve_page(partition, page, context).await?,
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
                    found.extend(self.resolve_visibility(partition, vec![node], context).await?);
                }
            }
            found.push(entity);
            bytes += bytes_of(&found[taken..]);
            if !before.has_room_for(found.len(), bytes) {
                if at == 0 && before.entities.is_empty() {
                    // Always return one entity, if necessary without its source.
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

/// The scan filter for a query.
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
