//! Scans all partitions for an export, and goes on in the new ones if the database is repartitioned meanwhile.

use std::collections::VecDeque;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use kotoba_base::limits::ANSWER_ENTITIES_MAX;
use kotoba_client::{Client, ReadFrom, v1};
use kotoba_graph::{Block, Cid, Kind};
use kotoba_placement::{PartitionId, partition_of};
use kotoba_rpc::{error::ClusterError, wire::convert};
use tokio::sync::mpsc;

use super::Line;
use crate::connect::is_repartitioned;

/// The largest page that a response may hold.
const PAGE: u32 = ANSWER_ENTITIES_MAX as u32;
/// Partitions that are read ahead of the one being written.
const READ_AHEAD_PARTITIONS: usize = 3;
const BLOCKS_IN_FLIGHT: usize = 32;

/// A scan of a database's nodes or edges.
#[derive(Clone)]
pub(super) struct Scan {
    pub(super) client: Client,
    pub(super) kind: Kind,
    pub(super) from: ReadFrom,
    /// `None`: each page is an eventual read of a replica, which needs no majority.
    pub(super) snapshot: Option<u64>,
    /// The key of a changed edge costs a request of its own.
    pub(super) wants_edge_keys: bool,
}

/// Sorts like the rows of a partition.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SortKey {
    /// The node itself, or an edge's source. It determines the partition.
    node: Cid,
    label: (usize, String),
    entity: Cid,
}

impl SortKey {
    fn of(Line { entity, .. }: &Line) -> Result<Self, ClusterError> {
        let node = if entity.source.is_empty() { &entity.cid } else { &entity.source };
        let label = (entity.label.len(), entity.label.clone());
        Ok(Self { node: convert::cid(node)?, label, entity: convert::cid(&entity.cid)? })
    }
}

/// How far the scan of one layout has come.
#[derive(Debug)]
struct Position {
    partitions: u32,
    partition: PartitionId,
    last: Option<SortKey>,
}

impl Position {
    fn has_passed(&self, key: &SortKey) -> bool {
        let partition = partition_of(&key.node.to_bytes(), self.partitions);
        (partition, Some(key)) <= (self.partition, self.last.as_ref())
    }
}

type Pages = mpsc::Receiver<Result<Vec<Line>, ClusterError>>;

impl Scan {
    /// Passes each entity to `write` once.
    pub(super) async fn run(
        mut self,
        mut write: impl FnMut(Line) -> Result<(), ClusterError>,
    ) -> Result<(), ClusterError> {
        let mut interrupted = Vec::<Position>::new();
        loop {
            self.client = self.client.in_current_layout().await?;
            let partitions = self.client.partitions().await?;
            let mut position = Position { partitions, partition: PartitionId(0), last: None };
            let write_new = |line| {
                let key = (!interrupted.is_empty()).then(|| SortKey::of(&line)).transpose()?;
                let is_written = key.is_some_and(|key| interrupted.iter().any(|it| it.has_passed(&key)));
                if is_written { Ok(()) } else { write(line) }
            };
            match self.scan_layout(&mut position, write_new).await? {
                Err(error) if is_repartitioned(&self.client, partitions, &error).await => {
                    interrupted.push(position);
                }
                ended => return ended,
            }
        }
    }

    /// The inner error is that of a read, after which `position` tells what was written.
    async fn scan_layout(
        &self,
        position: &mut Position,
        mut write: impl FnMut(Line) -> Result<(), ClusterError>,
    ) -> Result<Result<(), ClusterError>, ClusterError> {
        let mut scans = (0..position.partitions).map(PartitionId).map(|it| (it, self.clone().begin(it)));
        let mut ahead = VecDeque::from_iter(scans.by_ref().take(READ_AHEAD_PARTITIONS));
        while let Some((partition, mut pages)) = ahead.pop_front() {
            ahead.extend(scans.next());
            (position.partition, position.last) = (partition, None);
            while let Some(page) = pages.recv().await {
                let page = match page {
                    Ok(page) => page,
                    Err(error) => return Ok(Err(error)),
                };
                position.last = page.last().map(SortKey::of).transpose()?.or(position.last.take());
                page.into_iter().try_for_each(&mut write)?;
            }
        }
        Ok(Ok(()))
    }

    async fn page(&self, partition: PartitionId, at: Bytes) -> Result<v1::ScanResponse, ClusterError> {
        let mut page = match self.snapshot {
            Some(snapshot) => self.client.scan_snapshot(partition, self.kind, at, PAGE, snapshot).await?,
            None => self.client.scan_kind(partition, self.kind, at, PAGE, self.from.clone()).await?,
        };
        // Only an edge's first block has its key.
        let changed = page.entities.iter().filter(|entity| {
            self.wants_edge_keys && entity.kind == Kind::Edge.name() && entity.version != entity.cid
        });
        let key_of = |cid: String| async move {
            let from = ReadFrom { partition: Some(partition), ..self.from.clone() };
            let first = self.client.block_or_outline(&cid, from).await?;
            Ok::<_, ClusterError>((
                cid,
                first.and_then(|block| Block::decode_with_marks(&block).ok()?.1.edge_key),
            ))
        };
        let mut keys = stream::iter(Vec::from_iter(changed.map(|edge| edge.cid.clone())))
            .map(key_of)
            .buffer_unordered(BLOCKS_IN_FLIGHT);
        while let Some((cid, key)) = keys.try_next().await? {
            if let Some(key) = key {
                page.marks.entry(cid).or_default().edge_key = key;
            }
        }
        Ok(page)
    }

    /// Reads a partition ahead, in a background task.
    fn begin(self, partition: PartitionId) -> Pages {
        let (pages, read) = mpsc::channel(1);
        kotoba_runtime::spawn(async move {
            let mut resume = Some(Bytes::new());
            while let Some(at) = resume.take() {
                let page = self.page(partition, at).await;
                let page = page.and_then(|mut page| {
                    resume = (!page.done).then_some(page.resume);
                    page.entities
                        .into_iter()
                        .map(|entity| Line::of(page.marks.remove(&entity.cid), entity))
                        .collect()
                });
                // The receiver is dropped when an export fails.
                if pages.send(page).await.is_err() {
                    return;
                }
            }
        });
        read
    }
}
