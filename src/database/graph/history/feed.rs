//! The change feed: merges the partitions' change rows into one order. No I/O.
//!
//! Changes are ordered by timestamp. Within one, nodes come before edges, so that a consumer has an edge's endpoints; then they are
//! ordered by log index and identity. A copy keeps both, so a position outlives a failover and a repartitioning.
//!
//! Below feature level 11 the partition comes before the log index, and a position within a timestamp holds only in its layout. A feed
//! that resumes from such a position keeps that order until the timestamp ends.

use std::{
    cmp::Reverse,
    collections::{BTreeSet, BinaryHeap, VecDeque},
};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::GroupId;
use kotoba_placement::{GroupIdExt as _, database::LayoutId};
use kotoba_store::graph_store::StoreError;
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{
    model::block::Identity,
    read::mvcc::{Found, HistoryQuery, ReadOp, ReadResponse, VersionChange},
    state::changes,
};

/// Change rows in a stream's first page. Each further page doubles that, up to its share of [`BUFFERED_ROWS`].
const FIRST_PAGE_ROWS: u32 = 16;
const BUFFERED_ROWS: u32 = 16_384;
/// A stream's pages stop growing at its share of these bytes.
const BUFFERED_BYTES: usize = 8 << 20;

/// Stands for the partition in a position that holds in every layout. No layout has this group, so release 0.2.1 refuses the position.
const ANY_PARTITION: GroupId = GroupId(u32::MAX);

/// A place in the feed. Changes up to it were delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FeedPosition {
    /// All changes below this timestamp.
    pub timestamp: Timestamp,
    /// And those at it up to this one.
    last: Option<(StreamId, u64, Identity)>,
}

/// The nodes or the edges of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct StreamId {
    of_edges: bool,
    partition: GroupId,
}

impl StreamId {
    /// What orders the stream's changes at a timestamp.
    fn at(self, timestamp: Timestamp, by_partition_below: Timestamp) -> Self {
        if timestamp < by_partition_below { self } else { Self { partition: ANY_PARTITION, ..self } }
    }
}

impl FeedPosition {
    /// Whether it is a place in a layout's feed.
    #[doc(hidden)]
    #[must_use]
    pub fn holds_in(&self, layout: LayoutId) -> bool {
        self.partition().is_none_or(|partition| LayoutId::of(partition) == layout)
    }

    /// The partition of a position in the order of feature level 10.
    fn partition(&self) -> Option<GroupId> {
        self.last.map(|(stream, ..)| stream.partition).filter(|partition| *partition != ANY_PARTITION)
    }

    /// Where a consumer continues that has the snapshot at a timestamp.
    #[must_use]
    pub const fn at(timestamp: Timestamp) -> Self {
        Self { timestamp, last: None }
    }

    /// Whether all changes with the last delivered timestamp were delivered, and so whole transactions.
    #[must_use]
    pub const fn is_snapshot(&self) -> bool {
        self.last.is_none()
    }
}

/// A version, as the feed delivers it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeEvent {
    /// The position from which the feed resumes after it.
    pub position: FeedPosition,
    /// The entity in this version, without a block.
    pub entity: Found,
    /// The blocks.
    pub change: VersionChange,
}

impl ChangeEvent {
    /// Its approximate size in memory.
    #[must_use]
    pub fn bytes(&self) -> usize {
        size_of::<Self>() + self.change.after.len() + self.change.before.as_ref().map_or(0, Vec::len)
    }
}

/// A read that the caller serves at the feed's end timestamp, resolving any locks.
#[derive(Clone, Debug)]
pub struct FeedRequest {
    /// The partition to read.
    pub partition: GroupId,
    /// The read operation.
    pub read_op: ReadOp,
    /// Where the previous page ended.
    pub after: Option<Vec<u8>>,
    /// The size of the page.
    pub limit: u32,
    stream: usize,
}

#[derive(Debug)]
struct Stream {
    /// The next read. `None`: all pages were read.
    request: Option<FeedRequest>,
    id: StreamId,
    /// Their positions are their own.
    events: VecDeque<ChangeEvent>,
}

/// The changes from a position up to a timestamp.
#[derive(Debug)]
pub struct ChangeFeed {
    streams: Vec<Stream>,
    /// The first buffered event of each stream that has one.
    heads: BinaryHeap<Reverse<(FeedPosition, usize)>>,
    /// Streams without a buffered event that may have more.
    starved: BTreeSet<usize>,
    /// The next event. It waits for the one after it, which tells whether its timestamp is complete.
    pending: Option<ChangeEvent>,
    buffered_bytes: usize,
    /// The changes below this timestamp are in the order of feature level 10.
    by_partition_below: Timestamp,
}

impl ChangeFeed {
    /// `changed` has the global ids of the partitions that may have a version or an intent from the position's timestamp on.
    pub fn new(from: FeedPosition, changed: impl IntoIterator<Item = GroupId>, level: FeatureLevel) -> Self {
        let by_partition_below = match from.partition() {
            // The node that made the position may have learned of the level first.
            None if level >= FeatureLevel::AUTOMATIC_PARTITIONS || from.last.is_some() => Timestamp::ZERO,
            Some(_) if level >= FeatureLevel::AUTOMATIC_PARTITIONS => from.timestamp.including(),
            _ => Timestamp(u64::MAX),
        };
        let ids = changed
            .into_iter()
            .flat_map(|partition| [false, true].map(|of_edges| StreamId { of_edges, partition }));
        let stream = |(stream, id): (usize, StreamId)| {
            let place = id.at(from.timestamp, by_partition_below);
            let (since, after) = match from.last {
                Some((last, ..)) if place < last || mutant!(FeedResumesAtNextTimestamp) => {
                    (from.timestamp.including(), None)
                }
                Some((last, index, identity)) if place == last => (
                    from.timestamp,
                    Some(changes::key(id.partition, from.timestamp, index, &identity).to_vec()),
                ),
                _ => (from.timestamp, None),
            };
            let read_op = ReadOp::History(HistoryQuery::Changes { since, of_edges: id.of_edges });
            let limit = bound!(FIRST_PAGE_ROWS, 2);
            let request =
                Some(FeedRequest { partition: id.partition.local(), read_op, after, limit, stream });
            Stream { request, id, events: VecDeque::new() }
        };
        let streams = Vec::from_iter(ids.enumerate().map(stream));
        Self {
            starved: (0..streams.len()).collect(),
            streams,
            heads: BinaryHeap::new(),
            pending: None,
            buffered_bytes: 0,
            by_partition_below,
        }
    }

    /// The reads that the next event waits for. If there are none and [`Self::pop`] has nothing, the feed is at its end.
    #[must_use]
    pub fn requests(&self) -> Vec<FeedRequest> {
        if self.starved.is_empty() {
            return Vec::new();
        }
        // Streams that are about to run dry share the round trip.
        let is_low =
            |stream: &Stream, request: &FeedRequest| stream.events.len() <= request.limit as usize / 4;
        let wanted = |stream: &Stream| stream.request.clone().filter(|request| is_low(stream, request));
        self.streams.iter().filter_map(wanted).collect()
    }

    /// Takes the response to a request.
    ///
    /// # Errors
    /// If the response cannot be decoded.
    pub fn on_response(&mut self, request: FeedRequest, response: ReadResponse) -> Result<(), StoreError> {
        let limit_max = (bound!(BUFFERED_ROWS, 2) / self.streams.len() as u32).max(request.limit);
        let (number, share) = (request.stream, BUFFERED_BYTES / self.streams.len());
        let page_bytes = response.found.iter().map(|found| found.block.len()).sum::<usize>();
        let limit = match page_bytes {
            _ if page_bytes > 2 * share => request.limit.div_ceil(2),
            _ if page_bytes > share => request.limit,
            _ => limit_max.min(2 * request.limit),
        };
        let stream = &mut self.streams[number];
        for mut entity in response.found {
            let change = entity.take_change()?;
            let timestamp = change.timestamp.ok_or(StoreError::Damaged("a change without a timestamp"))?;
            let position = FeedPosition {
                timestamp,
                last: Some((stream.id.at(timestamp, self.by_partition_below), change.index, entity.identity)),
            };
            let event = ChangeEvent { position, entity, change };
            self.buffered_bytes += event.bytes();
            stream.events.push_back(event);
        }
        stream.request = response.resume.map(|resume| FeedRequest { after: Some(resume), limit, ..request });
        if self.starved.remove(&number) {
            self.schedule(number);
        }
        Ok(())
    }

    /// The next event, unless it waits for [requests](Self::requests) or there is none.
    pub fn pop(&mut self) -> Option<ChangeEvent> {
        while self.starved.is_empty() {
            let next = self.heads.pop().and_then(|Reverse((_, number))| {
                let event = self.streams[number].events.pop_front();
                self.schedule(number);
                event
            });
            let next_timestamp = next.as_ref().map(|next| next.position.timestamp);
            let Some(mut event) = std::mem::replace(&mut self.pending, next) else {
                next_timestamp?;
                continue;
            };
            // Such a position stays valid after the event itself is collected.
            if next_timestamp != Some(event.position.timestamp) {
                event.position = FeedPosition::at(event.position.timestamp.including());
            }
            self.buffered_bytes -= event.bytes();
            return Some(event);
        }
        None
    }

    /// The memory of the events that were read ahead.
    #[must_use]
    pub const fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    fn schedule(&mut self, number: usize) {
        let stream = &self.streams[number];
        match stream.events.front() {
            Some(event) => self.heads.push(Reverse((event.position, number))),
            None if stream.request.is_some() => _ = self.starved.insert(number),
            None => {}
        }
    }
}
