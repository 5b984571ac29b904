//! Read RPCs, for clients and for other nodes.

use std::time::Duration;

use futures_util::StreamExt as _;
use kotoba_base::{
    InsertAll as _,
    limits::{
        ANSWER_BYTES_MAX, ANSWER_NEIGHBORS_MAX, GROUPS_PER_NODE_MAX, STREAM_IN_FLIGHT_MAX, STREAM_READS_MAX,
    },
};
use kotoba_consensus::raft::{GroupId, Index, ReadMode};
use kotoba_db_cluster_proto::v1;
use kotoba_graph::{Kind, read::IfTruncated};
use kotoba_node::{
    handle::{ReadUntil, calls::Call},
    reads::{
        context::{ReadContext, ReadRequest},
        neighbors::{NeighborCursor, NeighborQuery},
    },
    state::local,
};
use kotoba_placement::PartitionId;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::{
        convert,
        entities::{
            direction_from_wire, entity_to_wire, marks_to_wire, neighbor_to_wire, query_from_wire,
            version_to_wire,
        },
        errors,
    },
};
use kotoba_runtime::tasks::JoinSet;
use prost::Message;
use tonic::Streaming;

use super::{ResponseStream, Services};

/// How long a query may scan before it returns a partial result.
const SEARCH_MAX: Duration = Duration::from_secs(1);

impl Services {
    pub(super) async fn do_get_entity(
        &self,
        request: v1::GetEntityRequest,
    ) -> Result<v1::GetEntityResponse, ClusterError> {
        let (cid, read) = (convert::cid(&request.cid)?, self.read_request(request.options)?);
        let found = self.serving()?.reads.entity(cid, read.context()).await?;
        let staleness = read.staleness_to_wire();
        let Some(found) = found else {
            let (partition, index) = read.missing_from().unwrap_or((PartitionId(0), Index::ZERO));
            return Ok(v1::GetEntityResponse {
                partition: partition.0,
                log_index: index.0,
                staleness,
                ..v1::GetEntityResponse::default()
            });
        };
        Ok(v1::GetEntityResponse {
            number: self.serving()?.router.handle.database.known().0,
            found: true,
            entity: Some(entity_to_wire(found.value)),
            partition: found.partition.0,
            log_index: found.index.0,
            staleness,
            ..v1::GetEntityResponse::default()
        })
    }

    /// Serves many reads concurrently. An error is returned in that read's response, and does not end the stream.
    pub(super) fn do_get_entity_stream(
        &self,
        requests: Streaming<v1::GetEntityRequest>,
    ) -> Result<ResponseStream<v1::GetEntityResponse>, ClusterError> {
        let commands = self.serving()?.router.handle.commands.clone();
        let services = self.clone();
        // A client that keeps its stream open does not keep the node from stopping.
        let requests = requests.take_until(async move { commands.closed().await });
        let responses = requests.map(move |request| {
            let services = services.clone();
            async move {
                let request = request.map_err(|status| errors::of_transport(&status).unwrap_or(status))?;
                let id = request.id;
                let stopwatch = services.stopwatch(Call::GetEntityStream)?;
                let answer =
                    stopwatch.stop_with(services.do_get_entity(request).await).unwrap_or_else(|error| {
                        let (error_code, error_message) = (error.code().to_string(), error.to_string());
                        v1::GetEntityResponse {
                            error_code,
                            error_message,
                            ..v1::GetEntityResponse::default()
                        }
                    });
                Ok(v1::GetEntityResponse { id, ..answer })
            }
        });
        Ok(Box::pin(responses.buffer_unordered(STREAM_READS_MAX)))
    }

    pub(super) async fn do_get_block(
        &self,
        request: v1::GetBlockRequest,
    ) -> Result<v1::GetBlockResponse, ClusterError> {
        let (cid, read) = (convert::cid(&request.cid)?, self.read_request(request.options)?);
        let truncated = if request.outline { IfTruncated::Outline } else { IfTruncated::Nothing };
        let found = self.serving()?.reads.block(cid, truncated, read.context()).await?;
        Ok(v1::GetBlockResponse {
            found: found.is_some(),
            block: found.map(|found| found.value).unwrap_or_default(),
            staleness: read.staleness_to_wire(),
        })
    }

    pub(super) async fn do_history(
        &self,
        request: v1::HistoryRequest,
    ) -> Result<v1::HistoryResponse, ClusterError> {
        let (cid, read) = (convert::cid(&request.cid)?, self.read_request(request.options)?);
        let found = self.serving()?.reads.history(cid, request.skip, read.context()).await?;
        let staleness = read.staleness_to_wire();
        let Some(found) = found else {
            return Ok(v1::HistoryResponse { staleness, ..v1::HistoryResponse::default() });
        };
        let total = found.value.total;
        let rest = found.value.versions.into_iter().map(version_to_wire);
        let (versions, _) = fill(rest, usize::MAX, Message::encoded_len);
        Ok(v1::HistoryResponse { found: true, versions, total, staleness })
    }

    pub(super) async fn do_neighbors(
        &self,
        request: v1::NeighborsRequest,
    ) -> Result<v1::NeighborsResponse, ClusterError> {
        let direction = direction_from_wire(request.direction)?;
        let (cid, read) = (convert::cid(&request.cid)?, self.read_request(request.options)?);
        let label = (!request.label.is_empty()).then_some(request.label.as_str());
        let limit = match request.limit as usize {
            0 => ANSWER_NEIGHBORS_MAX,
            limit => limit.min(ANSWER_NEIGHBORS_MAX),
        };
        let from = NeighborCursor::from_bytes(&request.resume)?;
        let neighbor_query = NeighborQuery { node: cid, direction, label };
        let page = self.serving()?.reads.neighbors_page(neighbor_query, from, limit, read.context()).await?;
        Ok(v1::NeighborsResponse {
            neighbors: page.neighbors.into_iter().map(neighbor_to_wire).collect(),
            resume: page.resume.as_ref().map(NeighborCursor::to_bytes).unwrap_or_default(),
            staleness: read.staleness_to_wire(),
        })
    }

    pub(super) async fn do_query(
        &self,
        request: v1::QueryRequest,
    ) -> Result<v1::QueryResponse, ClusterError> {
        let query = request.query.ok_or_else(|| errors::malformed("the query is empty"))?;
        let (query, read) = (query_from_wire(query)?, self.read_request(request.options)?);
        let (resume, limit) = (request.resume, request.limit as usize);
        let context = read.context();
        // The caller has a deadline, so a forwarded query gets only part of the time.
        let time_limit = Some(if context.forwarded { SEARCH_MAX / 2 } else { SEARCH_MAX });
        let result = self.serving()?.reads.query(&query, &resume, limit, time_limit, context).await?;
        let neighbors = result.neighbors.into_iter().map(neighbor_to_wire);
        let (neighbors, cut) = fill(neighbors, ANSWER_NEIGHBORS_MAX, Message::encoded_len);
        Ok(v1::QueryResponse {
            entities: result.entities.into_iter().map(entity_to_wire).collect(),
            neighbors,
            cut: cut || result.cut,
            resume: result.resume,
            staleness: read.staleness_to_wire(),
        })
    }

    pub(super) async fn do_scan(&self, request: v1::ScanRequest) -> Result<v1::ScanResponse, ClusterError> {
        let read = self.read_request(request.options.clone())?;
        let serving = self.serving()?;
        let partition = serving.router.checked_partition(request.partition)?;
        let kind = match request.kind.as_str() {
            "" => None,
            name => {
                Some(Kind::named(name).ok_or_else(|| errors::malformed("a kind is \"node\" or \"edge\""))?)
            }
        };
        if request.snapshot > 0 {
            let kind = kind.filter(|_| request.keys.is_empty());
            let kind =
                kind.ok_or_else(|| errors::malformed("a scan of a snapshot takes a kind, and no keys"))?;
            return Box::pin(serving.scan_snapshot(partition, kind, request, read.context())).await;
        }
        let limit = request.limit as usize;
        let filter = match kind {
            _ if !request.keys.is_empty() => local::ScanFilter::Keys(request.keys.into_iter().insert_all()),
            Some(kind) => local::ScanFilter::Kind(kind),
            None => local::ScanFilter::All,
        };
        let page = serving.reads.page(partition, filter, request.resume, limit, read.context()).await?;
        Ok(v1::ScanResponse {
            entities: page.entities.into_iter().map(entity_to_wire).collect(),
            marks: page
                .marks
                .into_iter()
                .map(|(cid, marks)| (cid.to_string(), marks_to_wire(marks)))
                .collect(),
            done: page.resume.is_none(),
            resume: page.resume.unwrap_or_default(),
            staleness: read.staleness_to_wire(),
            snapshot: 0,
        })
    }

    /// Confirms leadership of many groups, all at once.
    pub(super) async fn do_confirm(
        &self,
        request: v1::ConfirmRequest,
    ) -> Result<v1::ConfirmResponse, ClusterError> {
        if request.groups.len() > GROUPS_PER_NODE_MAX {
            return Err(errors::malformed("more groups than a node has are to be confirmed"));
        }
        let router = &self.member()?.router;
        let mut rounds = JoinSet::new();
        for (position, &group) in request.groups.iter().enumerate() {
            let handle = router.handle.clone();
            let leads = router.routing.leads(GroupId(group));
            rounds.spawn(async move {
                let read = handle.read(GroupId(group), ReadMode::Index, ReadUntil::Applied);
                let index = if leads { read.await.ok() } else { None };
                (position, index)
            });
        }
        let mut confirmations: Vec<_> = request
            .groups
            .iter()
            .map(|&group| v1::Confirmation { group, ..v1::Confirmation::default() })
            .collect();
        while let Some(round) = rounds.join_next().await {
            let (position, index) =
                round.map_err(|panicked| ClusterError::new(ErrorCode::Internal, panicked.to_string()))?;
            match index {
                Some(index) => confirmations[position].index = index.0,
                None => {
                    let group = GroupId(confirmations[position].group);
                    confirmations[position].leader_address = router.routing.leader_address(group);
                }
            }
        }
        Ok(v1::ConfirmResponse { confirmations })
    }

    pub(super) async fn do_lookup(
        &self,
        request: v1::LookupRequest,
    ) -> Result<v1::LookupResponse, ClusterError> {
        if request.cids.len() > STREAM_IN_FLIGHT_MAX * 4 {
            let what = format!("{} nodes are to be looked up at once", request.cids.len());
            return Err(ClusterError::new(ErrorCode::TooLarge, what));
        }
        let serving = self.serving()?;
        let partition = serving.router.checked_partition(request.partition)?;
        let read = self.read_request(request.options)?;
        let context = ReadContext { forwarded: true, ..read.context() };
        let cids = request.cids.iter().map(|text| convert::cid(text)).collect::<Result<Vec<_>, _>>()?;
        let mut generations = serving.reads.generations(partition, &cids, context).await?;
        if !request.numbers.is_empty() {
            // The replica is local, and has caught up by now.
            let targets: Vec<_> = cids.into_iter().zip(request.numbers).collect();
            generations = serving.router.reads.target_lives(partition, &targets)?;
        }
        let clock = serving.router.reads.clock(partition)?.0;
        Ok(v1::LookupResponse { generations, staleness: read.staleness_to_wire(), clock })
    }

    /// Decodes a request's read options.
    fn read_request(&self, options: Option<v1::ReadOptions>) -> Result<ReadRequest, ClusterError> {
        let router = &self.serving()?.router;
        ReadRequest::of_wire(options, router)
    }
}

/// Takes as many items as fit in one response, and at least one. Also returns whether any were left.
pub(super) fn fill<T>(
    items: impl Iterator<Item = T>,
    limit: usize,
    size: impl Fn(&T) -> usize,
) -> (Vec<T>, bool) {
    let (mut page, mut bytes) = (Vec::new(), 0_usize);
    for item in items {
        bytes += size(&item);
        if page.len() >= limit || (bytes > ANSWER_BYTES_MAX && !page.is_empty()) {
            return (page, true);
        }
        page.push(item);
    }
    (page, false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_holds_what_fits_and_at_least_one_item() {
        let fill = |sizes: &[usize], limit| fill(sizes.iter().copied(), limit, |size| *size);
        let half = ANSWER_BYTES_MAX / 2;
        assert_eq!(fill(&[], 9), (vec![], false));
        assert_eq!(fill(&[1, 2, 3], 3), (vec![1, 2, 3], false));
        assert_eq!(fill(&[1, 2, 3], 2), (vec![1, 2], true));
        assert_eq!(fill(&[half, half, 1], 9), (vec![half, half], true));
        assert_eq!(fill(&[3 * half, 1], 9), (vec![3 * half], true));
    }

    #[test]
    fn a_number_that_means_nothing_is_refused() {
        assert_eq!(convert::known(2, "direction"), Ok(v1::Direction::Both));
        let refused = convert::known::<v1::Direction>(9, "direction").map_err(|error| error.code());
        assert_eq!(refused, Err(ErrorCode::MalformedValue));
    }
}
