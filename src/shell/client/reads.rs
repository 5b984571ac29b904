//! Reads. Each may be repeated at will, so each is tried on other nodes until the deadline.

use std::collections::BTreeSet;

use kotoba_consensus::raft::ReadMode;
use kotoba_db_cluster_proto::v1;
use kotoba_graph::Kind;
use kotoba_placement::PartitionId;
use kotoba_rpc::{
    error::ClusterError,
    types::SessionToken,
    wire::{
        self, convert,
        projection::{self, ProjectionReports},
    },
};

use super::{channels::Service, connection::Client, failure::Purpose};

/// How fresh a read must be, what it may rest on, and where the entity lives.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadFrom {
    /// How fresh: strong unless told otherwise.
    pub consistency: v1::Consistency,
    /// For session consistency: the log index, of this partition, that the answer must include.
    pub min_index: u64,
    /// For session consistency: what the answer must include of any partition.
    pub session: SessionToken,
    /// For strong consistency: what the answer may rest on.
    pub mode: ReadMode,
    /// Who is asked for a strong answer, where the partition is known.
    pub asked: Asked,
    /// The partition the entity lives in, where known.
    pub partition: Option<PartitionId>,
}

/// Who is asked for a strong answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Asked {
    /// The partition's leader: the shortest way.
    #[default]
    Leader,
    /// Any node: a follower asks its leader for an index only, and spares it the rest.
    Any,
}

impl ReadFrom {
    /// A read of this freshness.
    #[must_use]
    pub fn with(consistency: v1::Consistency) -> Self {
        Self { consistency, ..Self::default() }
    }

    #[doc(hidden)]
    pub fn options(&self) -> Option<v1::ReadOptions> {
        Some(v1::ReadOptions {
            consistency: self.consistency.into(),
            min_index: self.min_index,
            partition: self.partition.map(|partition| partition.0),
            forwarded: false,
            mode: wire::read_mode_to_wire(self.mode).into(),
            place: v1::ReadPlace::Here.into(),
            session: self.session.iter().map(|(partition, index)| (partition.0, index)).collect(),
        })
    }

    /// Only a strong read gains from going to the leader.
    pub(super) fn route(&self) -> Option<PartitionId> {
        let leader = self.consistency == v1::Consistency::Strong && self.asked == Asked::Leader;
        self.partition.filter(|_| leader)
    }
}

macro_rules! call {
    ($method:ident, $request:expr) => {
        |mut service: Service| {
            let request = $request.clone();
            async move { service.$method(request).await }
        }
    };
}

impl Client {
    /// The entity as it is now; `None` where there is none of this CID.
    ///
    /// # Errors
    /// A malformed CID, or no answer within the deadline.
    pub async fn entity(&self, cid: &str, from: ReadFrom) -> Result<Option<v1::Entity>, ClusterError> {
        Ok(self.entity_at(cid, from).await?.0)
    }

    /// The same, and how far the log of the entity's partition was applied where it was read: a later read
    /// with session consistency of this index sees no less.
    ///
    /// # Errors
    /// A malformed CID, or no answer within the deadline.
    pub async fn entity_at(
        &self,
        cid: &str,
        from: ReadFrom,
    ) -> Result<(Option<v1::Entity>, u64), ClusterError> {
        let answer = self.entity_answer(cid, from).await?;
        Ok((answer.entity, answer.log_index))
    }

    /// All that a node says of an entity: also how old the answer may be. Without an entity there is none of
    /// this CID.
    ///
    /// # Errors
    /// A malformed CID, or no answer within the deadline.
    pub async fn entity_answer(
        &self,
        cid: &str,
        from: ReadFrom,
    ) -> Result<v1::GetEntityResponse, ClusterError> {
        let request = v1::GetEntityRequest { cid: cid.into(), options: from.options(), id: 0 };
        let answer = self.ask(from.route(), call!(get_entity, request)).await?;
        self.hear_of_number(answer.number);
        Ok(v1::GetEntityResponse { entity: answer.entity.filter(|_| answer.found), ..answer })
    }

    /// The bytes of a block; `None` where there is none of this CID.
    ///
    /// # Errors
    /// A malformed CID, or no answer within the deadline.
    pub async fn block(&self, cid: &str, from: ReadFrom) -> Result<Option<bytes::Bytes>, ClusterError> {
        self.get_block(v1::GetBlockRequest { cid: cid.into(), options: from.options(), outline: false }, from)
            .await
    }

    /// An entity's first block, or its outline if that block is not stored. Both have the entity's key.
    #[doc(hidden)]
    pub async fn block_or_outline(
        &self,
        cid: &str,
        from: ReadFrom,
    ) -> Result<Option<bytes::Bytes>, ClusterError> {
        self.get_block(v1::GetBlockRequest { cid: cid.into(), options: from.options(), outline: true }, from)
            .await
    }

    async fn get_block(
        &self,
        request: v1::GetBlockRequest,
        from: ReadFrom,
    ) -> Result<Option<bytes::Bytes>, ClusterError> {
        let answer = self.ask(from.route(), call!(get_block, request)).await?;
        Ok(answer.found.then_some(answer.block))
    }

    /// The edges of a node and the nodes at their other ends, in order of the edges' CIDs. An empty label
    /// means any. Many come in several answers, each as fresh as asked for: what changes in between may be
    /// seen or not.
    ///
    /// # Errors
    /// A malformed CID, no such node, or no answer within the deadline.
    pub async fn neighbors(
        &self,
        cid: &str,
        direction: v1::Direction,
        label: &str,
        from: ReadFrom,
    ) -> Result<Vec<v1::Neighbor>, ClusterError> {
        let mut request = v1::NeighborsRequest {
            cid: cid.into(),
            direction: direction.into(),
            label: label.into(),
            options: from.options(),
            ..v1::NeighborsRequest::default()
        };
        let mut neighbors = Vec::new();
        loop {
            let answer = self.ask(from.route(), call!(neighbors, request)).await?;
            neighbors.extend(answer.neighbors);
            if answer.resume.is_empty() || answer.resume == request.resume {
                return Ok(neighbors);
            }
            request.resume = answer.resume;
        }
    }

    /// All versions of an entity, oldest first; `None` where there is none of this CID.
    ///
    /// # Errors
    /// A malformed CID, or no answer within the deadline.
    pub async fn history(&self, cid: &str, from: ReadFrom) -> Result<Option<Vec<v1::Version>>, ClusterError> {
        let mut request =
            v1::HistoryRequest { cid: cid.into(), options: from.options(), ..v1::HistoryRequest::default() };
        let mut versions = Vec::new();
        loop {
            let answer = self.ask(from.route(), call!(history, request)).await?;
            if !answer.found {
                return Ok(None);
            }
            let last = answer.versions.is_empty();
            versions.extend(answer.versions);
            request.skip = versions.len() as u64;
            if last || request.skip >= answer.total {
                return Ok(Some(versions));
            }
        }
    }

    /// What a query finds; `cut` in the answer says that there is more than one answer holds, and `resume` where it begins.
    ///
    /// # Errors
    /// A malformed query, or no answer within the deadline.
    pub async fn query(&self, request: v1::QueryRequest) -> Result<v1::QueryResponse, ClusterError> {
        if let Some(v1::query_request::Query::ByProperty(wanted)) = &request.query {
            wanted.value.as_ref().map_or(Ok(()), convert::check_value_depth)?;
        }
        self.ask(None, call!(query, request)).await
    }

    /// One page of a partition's living entities, in key order. `resume` is empty to begin with.
    ///
    /// # Errors
    /// No answer within the deadline.
    pub async fn scan(
        &self,
        partition: PartitionId,
        resume: bytes::Bytes,
        limit: u32,
        from: ReadFrom,
    ) -> Result<v1::ScanResponse, ClusterError> {
        self.scan_for(partition, None, resume, limit, from).await
    }

    /// The same for all nodes, or all edges, alone.
    ///
    /// # Errors
    /// See [`Client::scan`].
    pub async fn scan_kind(
        &self,
        partition: PartitionId,
        kind: Kind,
        resume: bytes::Bytes,
        limit: u32,
        from: ReadFrom,
    ) -> Result<v1::ScanResponse, ClusterError> {
        let mut page = self.scan_for(partition, Some(kind), resume, limit, from).await?;
        // A node of release 0.1 does not know the question.
        page.entities.retain(|entity| entity.kind == kind.name());
        Ok(page)
    }

    /// The same in the snapshot at a timestamp of `db.timestamp()`.
    ///
    /// # Errors
    /// No answer within the deadline, or the snapshot has expired.
    #[doc(hidden)]
    pub async fn scan_snapshot(
        &self,
        partition: PartitionId,
        kind: Kind,
        resume: bytes::Bytes,
        limit: u32,
        snapshot: u64,
    ) -> Result<v1::ScanResponse, ClusterError> {
        let kind = kind.name().to_owned();
        let request =
            v1::ScanRequest { partition: partition.0, resume, limit, kind, snapshot, ..Default::default() };
        let page = self.scan_page(Some(partition), &request).await?;
        if page.snapshot != snapshot {
            let what =
                "a node runs an earlier version, which cannot scan a snapshot: finish the upgrade first";
            return Err(ClusterError::new(kotoba_rpc::error::ErrorCode::ProtocolVersion, what));
        }
        Ok(page)
    }

    async fn scan_for(
        &self,
        partition: PartitionId,
        kind: Option<Kind>,
        resume: bytes::Bytes,
        limit: u32,
        from: ReadFrom,
    ) -> Result<v1::ScanResponse, ClusterError> {
        let from = ReadFrom { partition: Some(partition), ..from };
        let (partition, options) = (partition.0, from.options());
        let kind = kind.map_or("", Kind::name).to_owned();
        let request = v1::ScanRequest { partition, resume, limit, options, kind, ..Default::default() };
        self.scan_page(from.route(), &request).await
    }

    async fn scan_page(
        &self,
        route: Option<PartitionId>,
        request: &v1::ScanRequest,
    ) -> Result<v1::ScanResponse, ClusterError> {
        let call = |mut service: Service| async move {
            service.scan(self.with_partition_count(tonic::Request::new(request.clone()))).await
        };
        self.ask(route, call).await
    }

    /// The living nodes of one partition that have one of these keys.
    ///
    /// # Errors
    /// No answer within the deadline.
    pub async fn nodes_by_keys(
        &self,
        partition: PartitionId,
        keys: &BTreeSet<String>,
        from: ReadFrom,
    ) -> Result<Vec<v1::Entity>, ClusterError> {
        let from = ReadFrom { partition: Some(partition), ..from };
        let mut request = v1::ScanRequest {
            partition: partition.0,
            options: from.options(),
            kind: Kind::Node.name().to_owned(),
            keys: keys.iter().cloned().collect(),
            ..v1::ScanRequest::default()
        };
        let (mut nodes, mut is_done) = (Vec::new(), keys.is_empty());
        while !is_done {
            let page = self.scan_page(from.route(), &request).await?;
            // A node of an earlier version does not know the question.
            nodes.extend(page.entities.into_iter().filter(|node| keys.contains(&node.key)));
            (is_done, request.resume) = (page.done, page.resume);
        }
        Ok(nodes)
    }

    /// The cluster's state, from any node.
    ///
    /// # Errors
    /// No answer within the deadline.
    pub async fn status(&self) -> Result<v1::StatusResponse, ClusterError> {
        let request = v1::StatusRequest { local: false };
        self.ask(None, call!(status, request)).await
    }

    /// What every known node says of the cluster when asked once; no retries.
    ///
    /// # Errors
    /// Where no node answers: what the last one failed with.
    pub async fn status_now(&self) -> Result<v1::StatusResponse, ClusterError> {
        Ok(self.status_with_projections().await?.0)
    }

    /// [`Client::status_now`], and each node's report of its projection.
    #[doc(hidden)]
    pub async fn status_with_projections(
        &self,
    ) -> Result<(v1::StatusResponse, ProjectionReports), ClusterError> {
        let call = |mut service: Service| async move {
            let answer = service.status(v1::StatusRequest { local: false }).await?;
            let reports = projection::reports_in(&answer);
            Ok(answer.map(|status| (status, reports)))
        };
        let mut last = None;
        for address in self.addresses_to_try() {
            match self.ask_node(&address, &call).await {
                Ok(status) => return Ok(status),
                Err(error) => last = Some(error),
            }
        }
        if let Some(error) = last.as_ref().filter(|error| super::failure::is_shut_out(error)) {
            return Err(error.clone());
        }
        let what = last.map_or_else(String::new, |error| error.what());
        Err(ClusterError::Unavailable(format!("no node answers: {what}")))
    }

    /// Marks a position in a partition's log at which every member keeps its state for a while.
    ///
    /// # Errors
    /// No answer within the deadline.
    pub async fn start_verify(&self, partition: PartitionId) -> Result<u64, ClusterError> {
        let request = v1::StartVerifyRequest { partition: partition.0, forwarded: false };
        Ok(self.ask(Some(partition), call!(start_verify, request)).await?.log_index)
    }

    /// One member's digest at such a position: asked of the node at `address`, once.
    ///
    /// # Errors
    /// Where that node does not answer or no longer keeps that state.
    pub async fn verify_digest(
        &self,
        address: &str,
        partition: PartitionId,
        log_index: u64,
    ) -> Result<v1::VerifyDigestResponse, ClusterError> {
        let request = v1::VerifyDigestRequest {
            partition: partition.0,
            log_index,
            ..v1::VerifyDigestRequest::default()
        };
        self.ask_node(address, &call!(verify_digest, request)).await
    }

    /// The same without a timeout, because the node reads the whole partition.
    #[doc(hidden)]
    pub async fn await_digest(
        &self,
        address: &str,
        partition: PartitionId,
        log_index: u64,
    ) -> Result<v1::VerifyDigestResponse, ClusterError> {
        let request = v1::VerifyDigestRequest { partition: partition.0, log_index, ..Default::default() };
        let answer = self.shared.channels.service(address)?.verify_digest(request).await;
        answer.map(tonic::Response::into_inner).map_err(|status| Purpose::Read.failure(&status, address))
    }

    /// The writes of the node at `address` that partitions refused after it had taken them: as many as one answer
    /// holds, from this number on.
    ///
    /// # Errors
    /// Where that node does not answer.
    pub async fn refused(&self, address: &str, from: u64) -> Result<Vec<v1::RefusedWrite>, ClusterError> {
        let request = v1::ListRefusedRequest { from };
        Ok(self.ask_node(address, &call!(list_refused, request)).await?.writes)
    }

    /// Forgets one of them, or has it carried out `again`, as a new write.
    ///
    /// # Errors
    /// Where that node does not answer or has no such write.
    pub async fn settle_refused(&self, address: &str, number: u64, again: bool) -> Result<(), ClusterError> {
        let request = v1::SettleRefusedRequest { number, again };
        self.ask_node_for(Purpose::Write, address, &call!(settle_refused, request)).await.map(drop)
    }

    /// What makes the partitions that are saved from now on one state.
    ///
    /// # Errors
    /// Where no node can tell.
    #[doc(hidden)]
    pub async fn begin_backup(
        &self,
        readable: kotoba_base::level::FeatureLevel,
    ) -> Result<v1::BeginBackupResponse, ClusterError> {
        let mut last = ClusterError::NoLeader;
        for address in self.addresses_to_try() {
            let mut service = self.shared.channels.transactions(&address)?;
            let call = service.begin_backup(wire::backup::request(v1::BeginBackupRequest {}, readable));
            last = match tokio::time::timeout(self.shared.options.deadline, call).await {
                Ok(Ok(begun)) => return Ok(begun.into_inner()),
                // A node of release 0.1, whose cluster has no transactions.
                Ok(Err(status))
                    if status.code() == tonic::Code::Unimplemented
                        && self.status().await?.feature_level
                            < kotoba_base::level::FeatureLevel::TRANSACTIONS.number() =>
                {
                    return Ok(Default::default());
                }
                Ok(Err(status)) => Purpose::Read.failure(&status, &address),
                Err(_) => Purpose::Read.no_answer(&address),
            };
        }
        Err(last)
    }

    /// A partition's whole state, of the node at `address`, which must hold a replica.
    ///
    /// # Errors
    /// Where that node does not answer or has none.
    #[doc(hidden)]
    pub async fn backup_partition(
        &self,
        address: &str,
        partition: PartitionId,
        readable: kotoba_base::level::FeatureLevel,
    ) -> Result<tonic::Streaming<v1::BackupPart>, ClusterError> {
        let request = v1::BackupPartitionRequest { partition: partition.0 };
        let call = |mut service: Service| async move {
            service
                .backup_partition(self.with_partition_count(wire::backup::request(request, readable)))
                .await
        };
        self.ask_node(address, &call).await
    }

    /// One page of one member's state at such a position: asked of the node at `address`, once.
    ///
    /// # Errors
    /// Where that node does not answer or no longer keeps that state.
    pub async fn verify_scan(
        &self,
        address: &str,
        request: v1::VerifyScanRequest,
    ) -> Result<v1::VerifyScanResponse, ClusterError> {
        self.ask_node(address, &call!(verify_scan, request)).await
    }
}
