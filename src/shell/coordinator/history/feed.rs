//! Drives the [change feed](ChangeFeed) between a position and a timestamp, and describes its events.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use kotoba_graph::{
    Cid,
    history::{ChangeEvent, ChangeFeed, FeedPosition},
    mvcc::{Found, HistoryQuery, ReadOp, VersionChange},
};
use kotoba_isolation::{
    Locality, ReadSnapshot,
    errors::cluster_error,
    memory::Reservation,
    reader::{PartitionRead, partition_of},
    values,
};
use kotoba_placement::TimeAnchors;
use kotoba_query::{Map, Value};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::Timestamp;

use crate::{
    history::History,
    past::point_in_time::{self, PointInTime},
    supervision::activity::Activity,
    transaction::Transaction,
};

/// Events of one page, and about the bytes of their blocks.
const PAGE_EVENTS: usize = 1000;
const PAGE_BYTES: usize = 1 << 20;
/// The part of the query memory beyond which no further consumer begins to read.
const QUERY_BYTES_PER_FEED_BYTE: usize = 4;

/// The changes from a position on and below a timestamp.
#[derive(Debug)]
pub struct FeedReader {
    feed: ChangeFeed,
    reader: Transaction,
    /// For what the feed has read ahead.
    memory: Reservation,
    /// The position after the last event that was returned.
    pub position: FeedPosition,
}

impl<'a> History<'a> {
    /// Where a consumer begins. Without a point in time, that is the earliest change which all partitions have.
    pub fn feed_start(self, from: Option<PointInTime>) -> BoxFuture<'a, Result<FeedPosition, ClusterError>> {
        Box::pin(async move {
            if let Some(point) = from {
                return self.manager.locate_in_feed(point).await;
            }
            let mut reader = self.manager.reader_at(
                &self.manager.internal_activity(),
                self.manager.timestamps.allocate_timestamp(self.manager.router.deadline()).await?,
            );
            let responses =
                reader.core.fetch(reader.core.everywhere(ReadOp::History(HistoryQuery::Earliest))).await?;
            let earliest =
                responses.iter().filter_map(|response| HistoryQuery::earliest(response.resume.as_deref()?));
            // Collection may reach the horizon at any moment.
            Ok(FeedPosition::at(earliest.fold(self.manager.retention()?.horizon(), Timestamp::max)))
        })
    }

    /// `end` must have been issued. All partitions admit it, so no change can follow below it.
    pub(crate) async fn open_feed(
        self,
        activity: &Arc<Activity>,
        from: FeedPosition,
        end: Timestamp,
    ) -> FeedReader {
        let (mut admitted, mut changed): (_, Vec<_>) = Default::default();
        if from.timestamp < end {
            let admission = self.manager.closing.admit_any_round(end, from.timestamp).await;
            (admitted, changed) = (admission.admitted, admission.changed);
        }
        let reader = self
            .manager
            .reader(activity, ReadSnapshot::admitted(end, admitted, Locality::Distributed).historical());
        FeedReader {
            feed: ChangeFeed::new(
                from,
                changed.into_iter().map(|group| self.manager.layout().group(group)),
                self.manager.router.routing.level(),
            ),
            memory: reader.core.page_memory(),
            reader,
            position: from,
        }
    }

    /// The feed up to the present, for a consumer outside a statement. Those share a part of the query memory.
    pub fn follow_feed(self, from: FeedPosition) -> BoxFuture<'a, Result<FeedReader, ClusterError>> {
        Box::pin(async move {
            if self.manager.feed_pool.held_bytes()
                > self.manager.budget.query_bytes / QUERY_BYTES_PER_FEED_BYTE
            {
                let what = "other consumers of the change feed hold its share of --query-memory on this node";
                return Err(ClusterError::new(ErrorCode::Busy, what));
            }
            let activity = self.manager.feed_activity();
            let reader = self.manager.begin_current(&activity, None).await?;
            Ok(History::of(&reader.manager).open_feed(&activity, from, reader.core.timestamp()).await)
        })
    }
}

impl FeedReader {
    /// Charges what a consumer makes of the events.
    pub fn reserve(&self, bytes: usize) -> Result<Reservation, ClusterError> {
        let mut memory = self.reader.core.page_memory();
        memory.add(bytes).map(|()| memory).map_err(cluster_error)
    }

    /// The next events for a consumer. After an empty page the position is the feed's end.
    pub fn next_page(&mut self) -> BoxFuture<'_, Result<Vec<ChangeEvent>, ClusterError>> {
        Box::pin(async move {
            loop {
                let versions = self.next_versions().await?;
                let is_end = versions.is_empty();
                let events = self.reader.retain_live_edges(versions).await?;
                if is_end || !events.is_empty() {
                    return Ok(events);
                }
            }
        })
    }

    /// Like `next_page`, but includes the versions of edges that no snapshot has.
    pub(crate) fn next_versions(&mut self) -> BoxFuture<'_, Result<Vec<ChangeEvent>, ClusterError>> {
        Box::pin(async move {
            if !self.position.holds_in(self.reader.manager.layout().id) {
                return Err(super::refusal(format!(
                    "the cursor is within a commit, and the database was repartitioned since; next: go on from timestamp {}, which repeats that commit",
                    self.position.timestamp
                )));
            }
            let (mut events, mut bytes) = (Vec::new(), 0);
            while events.len() < bound!(PAGE_EVENTS, 2) && bytes < bound!(PAGE_BYTES, 512) {
                if let Some(event) = self.feed.pop() {
                    bytes += event.change.after.len() + event.change.before.as_ref().map_or(0, Vec::len);
                    events.push(event);
                    continue;
                }
                let requests = self.feed.requests();
                if requests.is_empty() {
                    break;
                }
                let mut reads = Vec::with_capacity(requests.len());
                for request in &requests {
                    let read = PartitionRead::new(partition_of(request.partition)?, request.read_op.clone());
                    reads.push(PartitionRead { after: request.after.clone(), limit: request.limit, ..read });
                }
                for (request, response) in requests.into_iter().zip(self.reader.core.fetch(reads).await?) {
                    self.feed.on_response(request, response)?;
                }
                self.memory = self.reader.core.page_memory();
                self.memory.add(bytes + self.feed.buffered_bytes()).map_err(cluster_error)?;
            }
            let end = FeedPosition::at(self.reader.core.timestamp());
            self.position = events.last().map_or(self.position.max(end), |event| event.position);
            Ok(events)
        })
    }
}

/// What a version has done to its entity. `was_live`: its predecessor is no deletion.
pub(crate) fn operation(entity: &Found, change: &VersionChange, was_live: bool) -> &'static str {
    match (change.is_truncated, entity.deleted, was_live) {
        (true, ..) => "erase",
        (false, true, _) => "delete",
        (false, false, true) => "update",
        (false, false, false) => "create",
    }
}

pub(crate) fn text(text: &str) -> Value {
    Value::String(text.into())
}

pub(crate) fn element_id(identity: [u8; 32]) -> Value {
    Cid::from_digest(identity).with_text(text)
}

fn kind_of(entity: &Found) -> Value {
    text(if entity.edge.is_some() { "relationship" } else { "node" })
}

/// The commit and the user of a version, or nulls.
pub(crate) fn authorship(change: &VersionChange) -> [Value; 2] {
    let user = change.authorship.as_ref().map(|authorship| &authorship.user).filter(|user| !user.is_empty());
    [change.commit().map(|commit| commit.to_string()).as_ref(), user]
        .map(|name| name.map_or(Value::Null, |name| text(name)))
}

/// The labels and the properties in a block.
pub(crate) fn contents(block: &[u8]) -> Result<[Value; 2], ClusterError> {
    let node = Arc::unwrap_or_clone(values::node_of([0; 32], block)?);
    let labels = node.labels.into_iter().map(Value::String).collect();
    Ok([Value::List(Arc::new(labels)), Value::Map(Arc::new(node.properties))])
}

/// The columns of `db.changes`.
pub const CHANGE_COLUMNS: [&str; 14] = [
    "cursor",
    "timestamp",
    "time",
    "operation",
    "kind",
    "elementId",
    "version",
    "type",
    "start",
    "end",
    "before",
    "after",
    "commit",
    "user",
];

/// An event, in the order of [`CHANGE_COLUMNS`].
pub fn change_row(
    event: &ChangeEvent,
    cluster: &str,
    anchors: &TimeAnchors,
) -> Result<Vec<Value>, ClusterError> {
    let ChangeEvent { position, entity, change } = event;
    let timestamp = change
        .timestamp
        .ok_or_else(|| ClusterError::new(ErrorCode::Internal, "a change has no timestamp"))?;
    let state = |block: Option<&Vec<u8>>| {
        let Some([labels, properties]) = block.map(|block| contents(block)).transpose()? else {
            return Ok::<_, ClusterError>(Value::Null);
        };
        let labels = entity.edge.is_none().then(|| ("labels".into(), labels));
        Ok(Value::Map(Arc::new(Map::from_iter(
            labels.into_iter().chain([("properties".into(), properties)]),
        ))))
    };
    let (edge, [commit, user]) = (entity.edge.as_ref(), authorship(change));
    Ok(vec![
        text(&point_in_time::cursor(*position, cluster)),
        point_in_time::integer(timestamp),
        point_in_time::time_of(timestamp, anchors),
        text(operation(entity, change, change.before.is_some())),
        kind_of(entity),
        element_id(entity.identity),
        element_id(entity.version),
        edge.map_or(Value::Null, |edge| text(&edge.label)),
        edge.map_or(Value::Null, |edge| element_id(edge.source)),
        edge.map_or(Value::Null, |edge| element_id(edge.target)),
        state(change.before.as_ref())?,
        state((!entity.deleted).then_some(&change.after))?,
        commit,
        user,
    ])
}
