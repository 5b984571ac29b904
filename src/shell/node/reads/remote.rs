//! Forwards reads of partitions without a local replica, once, to a node that has one.

use bytes::Bytes;
use kotoba_consensus::raft::Index;
use kotoba_db_cluster_proto::v1;
use kotoba_graph::{
    Cid, Kind,
    read::{HistoryPage, IfTruncated},
};
use kotoba_placement::PartitionId;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net,
    types::{Entity, Query, Version},
    wire::{
        convert,
        entities::{
            direction_to_wire, entity_from_wire, marks_from_wire, neighbor_from_wire, query_to_wire,
            version_from_wire,
        },
        errors,
    },
};
use kotoba_runtime::tasks;

use super::{
    Found, Page, Reads,
    context::ReadContext,
    neighbors::{NeighborCursor, NeighborPage, NeighborQuery},
};
use crate::state::local::ScanFilter;

/// Calls `$call` of the client service on a node that has the partition.
macro_rules! ask {
    ($reads:expr, $partition:expr, $call:ident, $request:expr) => {{
        let (router, request) = (&$reads.router, $request);
        router
            .call_replicas($partition, |address| {
                let (client, request) = (router.channels.cluster(&address), request.clone());
                async move {
                    let mut client = client?;
                    let call = |request| async move { client.$call(request).await };
                    let answer = net::within(router.deadline, request, call).await;
                    answer.map(tonic::Response::into_inner).map_err(|status| errors::of_status(&status))
                }
            })
            .await
    }};
}

pub(super) async fn entity(
    reads: &Reads,
    partition: PartitionId,
    cid: Cid,
    context: ReadContext<'_>,
) -> Result<Option<Found<Entity>>, ClusterError> {
    let request =
        v1::GetEntityRequest { cid: cid.to_string(), options: Some(context.to_wire(partition)), id: 0 };
    let response = ask!(reads, partition, get_entity, request)?;
    context.note_wire(response.staleness);
    let index = Index(response.log_index);
    let Some(entity) = response.entity.filter(|_| response.found) else {
        context.note_missing(partition, index);
        return Ok(None);
    };
    Ok(Some(Found { value: entity_from_wire(entity, partition)?, partition, index }))
}

pub(super) async fn block(
    reads: &Reads,
    partition: PartitionId,
    cid: Cid,
    truncated: IfTruncated,
    context: ReadContext<'_>,
) -> Result<Option<Found<Bytes>>, ClusterError> {
    let request = v1::GetBlockRequest {
        cid: cid.to_string(),
        options: Some(context.to_wire(partition)),
        outline: truncated == IfTruncated::Outline,
    };
    let response = ask!(reads, partition, get_block, request)?;
    context.note_wire(response.staleness);
    Ok(response.found.then_some(Found { value: response.block, partition, index: Index::ZERO }))
}

pub(super) async fn history(
    reads: &Reads,
    partition: PartitionId,
    cid: Cid,
    skip: u64,
    context: ReadContext<'_>,
) -> Result<Option<Found<HistoryPage<Version>>>, ClusterError> {
    let request =
        v1::HistoryRequest { cid: cid.to_string(), options: Some(context.to_wire(partition)), skip };
    let response = ask!(reads, partition, history, &request)?;
    context.note_wire(response.staleness);
    let versions = response.versions.into_iter().map(version_from_wire).collect::<Result<_, _>>()?;
    let value = HistoryPage { versions, total: response.total };
    Ok(response.found.then_some(Found { value, partition, index: Index::ZERO }))
}

pub(super) async fn neighbors(
    reads: &Reads,
    selection: NeighborQuery<'_>,
    cursor: &NeighborCursor,
    limit: usize,
    context: ReadContext<'_>,
) -> Result<NeighborPage, ClusterError> {
    let partition = cursor.partition();
    let request = v1::NeighborsRequest {
        cid: selection.node.to_string(),
        direction: direction_to_wire(selection.direction).into(),
        label: selection.label.unwrap_or_default().to_owned(),
        options: Some(context.to_wire(partition)),
        limit: u32::try_from(limit).unwrap_or(u32::MAX),
        resume: cursor.to_bytes(),
    };
    let response = ask!(reads, partition, neighbors, &request)?;
    context.note_wire(response.staleness);
    let neighbors = response.neighbors.into_iter().map(neighbor_from_wire);
    Ok(NeighborPage {
        neighbors: neighbors.collect::<Result<_, _>>()?,
        resume: NeighborCursor::from_bytes(&response.resume)?,
    })
}

pub(super) async fn search(
    reads: &Reads,
    partition: PartitionId,
    query: &Query,
    resume: Bytes,
    limit: usize,
    context: ReadContext<'_>,
) -> Result<(Vec<Entity>, Option<Bytes>), ClusterError> {
    let request = v1::QueryRequest {
        query: Some(query_to_wire(query)),
        options: Some(context.to_wire(partition)),
        limit: u32::try_from(limit).unwrap_or(u32::MAX),
        resume,
    };
    let response = ask!(reads, partition, query, request)?;
    context.note_wire(response.staleness);
    let entities = response.entities.into_iter().map(|entity| entity_from_wire(entity, partition));
    let resume = Some(response.resume).filter(|resume| !resume.is_empty());
    Ok((entities.collect::<Result<_, _>>()?, resume))
}

pub(super) async fn page(
    reads: &Reads,
    partition: PartitionId,
    wanted: ScanFilter,
    resume: Bytes,
    limit: usize,
    context: ReadContext<'_>,
) -> Result<Page, ClusterError> {
    let (kind, keys) = match wanted {
        ScanFilter::Kind(kind) => (Some(kind), Vec::new()),
        ScanFilter::Keys(keys) => (Some(Kind::Node), keys.into_iter().collect()),
        ScanFilter::All | ScanFilter::Property { .. } | ScanFilter::Label(_) => (None, Vec::new()),
    };
    let request = v1::ScanRequest {
        keys,
        partition: partition.0,
        resume,
        limit: u32::try_from(limit).unwrap_or(u32::MAX),
        options: Some(context.to_wire(partition)),
        kind: kind.map_or("", Kind::name).to_owned(),
        snapshot: 0,
    };
    let response = ask!(reads, partition, scan, request)?;
    context.note_wire(response.staleness);
    let entities = response.entities.into_iter().map(|entity| entity_from_wire(entity, partition));
    let marks =
        response.marks.into_iter().map(|(cid, marks)| Ok((convert::cid(&cid)?, marks_from_wire(marks))));
    Ok(Page {
        marks: marks.collect::<Result<_, ClusterError>>()?,
        entities: entities.collect::<Result<_, _>>()?,
        resume: (!response.done).then_some(response.resume),
    })
}

/// Runs a read that may block on the disk, without holding up other requests.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ClusterError> + Send + 'static,
) -> Result<T, ClusterError> {
    match tasks::blocking(work).await {
        Ok(result) => result,
        Err(panicked) => Err(ClusterError::new(ErrorCode::Internal, format!("a read failed: {panicked}"))),
    }
}
