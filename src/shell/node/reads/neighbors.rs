//! The edges of a node, page by page.
//!
//! Outgoing edges are in the node's partition. Incoming edges are with their sources, in any partition. The outgoing edges are read first,
//! then the incoming ones partition by partition, each in row order. A page resumes from a [`NeighborCursor`], so its cost does not depend
//! on the node's degree. Each page meets the caller's freshness by itself, and changes between pages may or may not be seen.

use std::sync::Arc;

use bytes::Bytes;
use kotoba_base::limits::{ANSWER_BYTES_MAX, ANSWER_NEIGHBORS_MAX, LABEL_BYTES_MAX, NEIGHBORS_MAX};
use kotoba_graph::{
    Cid,
    read::{self, EDGE_BYTES},
};
use kotoba_placement::PartitionId;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::{Direction, EntityKind, Neighbor},
    wire::errors,
};

use super::{
    Reads,
    context::{Freshness, ReadContext},
    remote::{self, blocking},
};
use crate::state::local::LocalEdge;

/// The edges of a node that a read selects.
#[derive(Clone, Copy, Debug)]
pub struct NeighborQuery<'a> {
    pub node: Cid,
    pub direction: Direction,
    pub label: Option<&'a str>,
}

/// A reader's position among a node's edges.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NeighborCursor {
    side: Side,
    partition: PartitionId,
    /// The last row read; empty at the start.
    after: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    Outgoing,
    Incoming,
}

/// Some of a node's edges.
#[derive(Clone, Debug)]
pub struct NeighborPage {
    pub neighbors: Vec<Neighbor>,
    /// Where the next page begins; `None`: there is none. A page that is not the last may be short, or
    /// empty.
    pub resume: Option<NeighborCursor>,
}

impl NeighborCursor {
    fn start(side: Side, partition: PartitionId) -> Self {
        Self { side, partition, after: Bytes::new() }
    }

    fn is_of(&self, other: &Self) -> bool {
        (self.side, self.partition) == (other.side, other.partition)
    }

    pub(crate) fn partition(&self) -> PartitionId {
        self.partition
    }

    /// Opaque bytes for the wire.
    pub fn to_bytes(&self) -> Bytes {
        let side = match self.side {
            Side::Outgoing => 0,
            Side::Incoming => 1,
        };
        [&[side], self.partition.0.to_le_bytes().as_slice(), &self.after].concat().into()
    }

    /// Decodes a cursor; `None` if the bytes are empty.
    ///
    /// # Errors
    /// If the bytes are not a cursor.
    pub fn from_bytes(bytes: &Bytes) -> Result<Option<Self>, ClusterError> {
        let Some((&side, rest)) = bytes.split_first() else { return Ok(None) };
        let side = match side {
            0 => Some(Side::Outgoing),
            1 => Some(Side::Incoming),
            _ => None,
        };
        match (side, rest.split_first_chunk()) {
            (Some(side), Some((partition, after))) => {
                let partition = PartitionId(u32::from_le_bytes(*partition));
                Ok(Some(Self { side, partition, after: bytes.slice_ref(after) }))
            }
            (Some(_), None) | (None, _) => Err(errors::malformed("the request's resume is no position")),
        }
    }
}

impl Side {
    fn direction(self) -> Direction {
        match self {
            Self::Outgoing => Direction::Out,
            Self::Incoming => Direction::In,
        }
    }

    fn neighbor(self, edge: LocalEdge) -> Neighbor {
        let (incoming, node) = match self {
            Self::Outgoing => (false, edge.ends.target),
            Self::Incoming => (true, edge.ends.source),
        };
        Neighbor { edge: edge.cid, label: edge.label, incoming, node }
    }
}

impl Reads {
    /// All neighbours, sorted.
    ///
    /// # Errors
    /// If there is no such node, it has too many neighbours for one response, or a required cluster node does not respond.
    pub async fn neighbors(
        &self,
        selection: NeighborQuery<'_>,
        context: ReadContext<'_>,
    ) -> Result<Vec<Neighbor>, ClusterError> {
        let (mut neighbors, mut from) = (Vec::new(), None);
        loop {
            let page = self.neighbors_page(selection, from, ANSWER_NEIGHBORS_MAX, context).await?;
            neighbors.extend(page.neighbors);
            if neighbors.len() > NEIGHBORS_MAX {
                let what = format!("node {} has more than {NEIGHBORS_MAX} neighbours", selection.node);
                return Err(ClusterError::new(ErrorCode::TooLarge, what));
            }
            from = page.resume;
            if from.is_none() {
                neighbors.sort_unstable();
                return Ok(neighbors);
            }
        }
    }

    /// The first neighbours, and whether there are more.
    pub(super) async fn first_neighbors(
        &self,
        selection: NeighborQuery<'_>,
        limit: usize,
        context: ReadContext<'_>,
    ) -> Result<(Vec<Neighbor>, bool), ClusterError> {
        let (mut neighbors, mut from) = (Vec::new(), None);
        loop {
            let page = self.neighbors_page(selection, from, limit - neighbors.len(), context).await?;
            neighbors.extend(page.neighbors);
            from = page.resume;
            if from.is_none() || neighbors.len() >= limit {
                return Ok((neighbors, from.is_some()));
            }
        }
    }

    /// At most `limit` neighbours, at least 1, from a cursor on.
    ///
    /// # Errors
    /// If there is no such node, or a required cluster node does not respond.
    pub async fn neighbors_page(
        &self,
        selection: NeighborQuery<'_>,
        from: Option<NeighborCursor>,
        limit: usize,
        context: ReadContext<'_>,
    ) -> Result<NeighborPage, ClusterError> {
        let home = self.home(&selection.node);
        // A session's index belongs to the named partition, or else to the node's.
        let indexed = context.partition.unwrap_or(home);
        let context_for = |partition| if partition == indexed { context } else { context.elsewhere() };
        if !context.forwarded {
            self.check_is_node(selection.node, ReadContext { partition: Some(home), ..context_for(home) })
                .await?;
        }
        let mut cursors = self.cursors(selection.direction, home, from, context)?.into_iter();
        let mut page = NeighborPage { neighbors: Vec::new(), resume: None };
        let (mut bytes, mut incoming_is_fresh) = (0, false);
        while let Some(cursor) = cursors.next() {
            if cursor.side == Side::Incoming && !incoming_is_fresh {
                incoming_is_fresh = true;
                let partitions = std::iter::once(&cursor).chain(cursors.as_slice());
                self.await_local_fresh(partitions.map(|cursor| cursor.partition), context).await?;
            }
            let budget =
                PageBudget { neighbors: limit - page.neighbors.len(), bytes: ANSWER_BYTES_MAX - bytes };
            let found = self.neighbors_at(selection, &cursor, budget, context_for(cursor.partition)).await?;
            let more: usize = found.neighbors.iter().map(weight).sum();
            if !page.neighbors.is_empty() && bytes + more > ANSWER_BYTES_MAX + NEIGHBOR_BYTES_MAX {
                // A remote node's page does not account for what this page already holds.
                page.resume = Some(cursor);
                return Ok(page);
            }
            bytes = (bytes + more).min(ANSWER_BYTES_MAX);
            page.neighbors.extend(found.neighbors);
            page.resume = found.resume;
            if page.resume.is_none() && (page.neighbors.len() >= limit || bytes == ANSWER_BYTES_MAX) {
                page.resume = cursors.next();
                return Ok(page);
            }
            if page.resume.is_some() {
                return Ok(page);
            }
        }
        Ok(page)
    }

    async fn check_is_node(&self, cid: Cid, context: ReadContext<'_>) -> Result<(), ClusterError> {
        let found = self.entity(cid, context).await?;
        let (code, what) = match found.map(|found| found.value.kind) {
            Some(EntityKind::Node { .. }) => return Ok(()),
            Some(EntityKind::Edge { .. }) => (ErrorCode::WrongKind, format!("{cid} is no node but an edge")),
            None => (ErrorCode::NotFound, format!("there is no node {cid}")),
        };
        Err(ClusterError::new(code, what))
    }

    /// The cursors that remain to be read, in order.
    fn cursors(
        &self,
        direction: Direction,
        home: PartitionId,
        from: Option<NeighborCursor>,
        context: ReadContext<'_>,
    ) -> Result<Vec<NeighborCursor>, ClusterError> {
        let only = context.partition.filter(|_| context.forwarded);
        let mut cursors = Vec::new();
        if direction != Direction::In && only.is_none_or(|only| only == home) {
            cursors.push(NeighborCursor::start(Side::Outgoing, home));
        }
        if direction != Direction::Out {
            let all = self.partitions().filter(|partition| only.is_none_or(|only| only == *partition));
            cursors.extend(all.map(|partition| NeighborCursor::start(Side::Incoming, partition)));
        }
        let Some(from) = from else { return Ok(cursors) };
        let Some(at) = cursors.iter().position(|cursor| cursor.is_of(&from)) else {
            return Err(errors::malformed("the request's resume is a position of another request"));
        };
        cursors.drain(..at);
        cursors[0] = from;
        Ok(cursors)
    }

    /// The neighbours of one direction in one partition, from a cursor on.
    async fn neighbors_at(
        &self,
        selection: NeighborQuery<'_>,
        cursor: &NeighborCursor,
        budget: PageBudget,
        context: ReadContext<'_>,
    ) -> Result<NeighborPage, ClusterError> {
        let partition = cursor.partition;
        if !self.serves_locally(partition, context)? {
            let selection = NeighborQuery { direction: cursor.side.direction(), ..selection };
            return remote::neighbors(self, selection, cursor, budget.neighbors, context).await;
        }
        if cursor.side == Side::Outgoing || matches!(context.freshness, Freshness::Session(_)) {
            self.await_fresh(partition, context).await?;
        }
        let page = read::Page {
            after: (!cursor.after.is_empty()).then(|| cursor.after.to_vec()),
            bytes: budget.bytes.max(1),
            ..read::Page::first(budget.neighbors)
        };
        let (reads, side, node) = (Arc::clone(&self.router.reads), cursor.side, selection.node);
        let label = selection.label.map(str::to_owned);
        let found = blocking(move || match side {
            Side::Outgoing => reads.out_edges(partition, &node, label.as_deref(), &page),
            Side::Incoming => reads.in_edges(partition, &node, label.as_deref(), &page),
        })
        .await?;
        let edges = self.visible_edges(found.items, context).await?;
        Ok(NeighborPage {
            neighbors: edges.into_iter().map(|edge| side.neighbor(edge)).collect(),
            resume: found.resume.map(|after| NeighborCursor { after: after.into(), ..cursor.clone() }),
        })
    }
}

/// What still fits into a page.
#[derive(Clone, Copy, Debug)]
struct PageBudget {
    neighbors: usize,
    bytes: usize,
}

/// The maximum encoded size of a neighbour.
const NEIGHBOR_BYTES_MAX: usize = LABEL_BYTES_MAX + EDGE_BYTES;

/// An upper bound of a neighbour's encoded size: its label, two CIDs and framing.
fn weight(neighbor: &Neighbor) -> usize {
    neighbor.label.len() + EDGE_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_round_trips() {
        let after = Bytes::from_static(b"a row");
        for side in [Side::Outgoing, Side::Incoming] {
            let cursor = NeighborCursor { side, partition: PartitionId(258), after: after.clone() };
            assert_eq!(NeighborCursor::from_bytes(&cursor.to_bytes()).unwrap(), Some(cursor));
        }
        assert_eq!(NeighborCursor::from_bytes(&Bytes::new()).unwrap(), None);
        for nonsense in [&b"\x02\0\0\0\0"[..], b"\0\0\0\0", b"\x01"] {
            let refused = NeighborCursor::from_bytes(&Bytes::copy_from_slice(nonsense)).unwrap_err();
            assert_eq!(refused.code(), ErrorCode::MalformedValue);
        }
    }
}
