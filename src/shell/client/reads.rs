//! Single reads. They are idempotent, so each is retried on other nodes until the deadline.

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

use super::{channels::Service, connection::Client, failure::CallKind};

/// The consistency and routing options of a read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReadFrom {
    /// The consistency level. The default is strong.
    pub consistency: v1::Consistency,
    /// For session consistency: the log index, of this partition, that the answer must include.
    pub min_index: u64,
    /// For session consistency: what the answer must include of any partition.
    pub session: SessionToken,
    /// For strong consistency: how the read is confirmed.
    pub mode: ReadMode,
    /// Which node gets a strong read, if the partition is known.
    pub asked: Asked,
    /// The entity's partition, if known.
    pub partition: Option<PartitionId>,
}

/// Which node gets a strong read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Asked {
    /// The partition's leader, which takes the fewest hops.
    #[default]
    Leader,
    /// Any node. A follower only asks its leader for a read index, which offloads the leader.
    Any,
}

impl ReadFrom {
    /// A read at this consistency level.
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
    /// The entity's current version, or `None` if no entity has this CID.
    ///
    /// # Errors
    /// A malformed CID, or no answer within the deadline.
    pub async fn entity(&self, cid: &str, from: ReadFrom) -> Result<Option<v1::Entity>, ClusterError> {
        Ok(self.entity_at(cid, from).await?.0)
    }

    /// Like [`Client::entity`], with the applied index of the replica that was read. A later session read with this index sees at least as
    /// much.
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

    /// The full response for an entity, including its staleness. It has no entity if none has this CID.
    ///
    /// # Errors
    /// A malformed CID, or no answer within the deadline.
    pub async fn entity_answer(
        &self,
        cid: &str,
        from: ReadFrom,
    ) -> Result<v1::GetEntityResponse, ClusterError> {
        let request = v1::GetEntityRequest { cid: cid.into(), options: from.options(), id: 0 };
        let answer = self.call_read(from.route(), call!(get_entity, request)).await?;
        self.observe_timestamp(answer.number);
        Ok(v1::GetEntityResponse { entity: answer.entity.filter(|_| answer.found), ..answer })
    }

    /// The bytes of a block, or `None` if no block has this CID.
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
        let answer = self.call_read(from.route(), call!(get_block, request)).await?;
        Ok(answer.found.then_some(answer.block))
    }

    /// A node's edges and their other endpoints, ordered by edge CID. An empty label matches any. Large results are paged. Each page has
    /// the requested consistency, but changes between pages may or may not be seen.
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
            let answer = self.call_read(from.route(), call!(neighbors, request)).await?;
            neighbors.extend(answer.neighbors);
            if answer.resume.is_empty() || answer.resume == request.resume {
                return Ok(neighbors);
            }
            request.resume = answer.resume;
        }
    }

    /// All versions of an entity, oldest first, or `None` if no entity has this CID.
    ///
    /// # Errors
    /// A malformed CID, or no answer within the deadline.
    pub async fn history(&self, cid: &str, from: ReadFrom) -> Result<Option<Vec<v1::Version>>, ClusterError> {
        let mut request =
            v1::HistoryRequest { cid: cid.into(), options: from.options(), ..v1::HistoryRequest::default() };
        let mut versions = Vec::new();
        loop {
            let answer = self.call_read(from.route(), call!(history, request)).await?;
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

    /// Runs a query. If the result is truncated, `cut` is set and `resume` is the cursor for the rest.
    ///
    /// # Errors
    /// A malformed query, or no answer within the deadline.
    pub async fn query(&self, request: v1::QueryRequest) -> Result<v1::QueryResponse, ClusterError> {
        if let Some(v1::query_request::Query::ByProperty(wanted)) = &request.query {
            wanted.value.as_ref().map_or(Ok(()), convert::check_value_depth)?;
        }
        self.call_read(None, call!(query, request)).await
    }

    /// One page of a partition's live entities, in key order. `resume` is empty for the first page.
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

    /// Like [`Client::scan`], for only nodes or only edges.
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
        self.scan_for(partition, Some(kind), resume, limit, from).await
    }

    /// Like [`Client::scan_kind`], in the snapshot at a timestamp from `db.timestamp()`.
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
        self.scan_page(Some(partition), &request).await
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
        self.call_read(route, call).await
    }

    /// The live nodes of one partition that have one of these keys.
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
            nodes.extend(page.entities);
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
        self.call_read(None, call!(status, request)).await
    }

    /// The cluster's status from the first node that responds. Each known node is tried once.
    ///
    /// # Errors
    /// The last node's error, if none responds.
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
            match self.call_node(&address, &call).await {
                Ok(status) => return Ok(status),
                Err(error) => last = Some(error),
            }
        }
        if let Some(error) = last.as_ref().filter(|error| super::failure::is_access_denied(error)) {
            return Err(error.clone());
        }
        let what = last.map_or_else(String::new, |error| error.what());
        Err(ClusterError::Unavailable(format!("no node answers: {what}")))
    }

    /// Marks a log index at which every replica of the partition keeps a snapshot for a while.
    ///
    /// # Errors
    /// No answer within the deadline.
    pub async fn start_verify(&self, partition: PartitionId) -> Result<u64, ClusterError> {
        let request = v1::StartVerifyRequest { partition: partition.0, forwarded: false };
        Ok(self.call_read(Some(partition), call!(start_verify, request)).await?.log_index)
    }

    /// The digest at such an index from the node at `address`, without retries.
    ///
    /// # Errors
    /// If that node does not respond or no longer has that snapshot.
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
        self.call_node(address, &call!(verify_digest, request)).await
    }

    /// Like [`Client::verify_digest`] without a timeout, because the node reads the whole partition.
    #[doc(hidden)]
    pub async fn await_digest(
        &self,
        address: &str,
        partition: PartitionId,
        log_index: u64,
    ) -> Result<v1::VerifyDigestResponse, ClusterError> {
        let request = v1::VerifyDigestRequest { partition: partition.0, log_index, ..Default::default() };
        let answer = self.shared.channels.service(address)?.verify_digest(request).await;
        answer.map(tonic::Response::into_inner).map_err(|status| CallKind::Read.failure(&status, address))
    }

    /// One page of the writes that the node at `address` queued and a partition then refused, starting at number `from`.
    ///
    /// # Errors
    /// If that node does not answer.
    pub async fn refused(&self, address: &str, from: u64) -> Result<Vec<v1::RefusedWrite>, ClusterError> {
        let request = v1::ListRefusedRequest { from };
        Ok(self.call_node(address, &call!(list_refused, request)).await?.writes)
    }

    /// Discards a refused write or, with `again`, resubmits it as a new write.
    ///
    /// # Errors
    /// If that node does not answer or has no such write.
    pub async fn settle_refused(&self, address: &str, number: u64, again: bool) -> Result<(), ClusterError> {
        let request = v1::SettleRefusedRequest { number, again };
        self.call_node_as(CallKind::Write, address, &call!(settle_refused, request)).await.map(drop)
    }

    /// Begins a backup, so that the partitions that are saved afterwards form one consistent snapshot.
    ///
    /// # Errors
    /// If no node can begin it.
    #[doc(hidden)]
    pub async fn begin_backup(&self) -> Result<v1::BeginBackupResponse, ClusterError> {
        let mut last = ClusterError::NoLeader;
        for address in self.addresses_to_try() {
            let mut service = self.shared.channels.transactions(&address)?;
            let call = service.begin_backup(wire::backup::request(v1::BeginBackupRequest {}));
            last = match tokio::time::timeout(self.shared.options.deadline, call).await {
                Ok(Ok(begun)) => return Ok(begun.into_inner()),
                Ok(Err(status)) => CallKind::Read.failure(&status, &address),
                Err(_) => CallKind::Read.timeout_error(&address),
            };
        }
        Err(last)
    }

    /// Streams a partition's snapshot from the node at `address`, which must hold a replica.
    ///
    /// # Errors
    /// If that node does not answer or has none.
    #[doc(hidden)]
    pub async fn backup_partition(
        &self,
        address: &str,
        partition: PartitionId,
    ) -> Result<tonic::Streaming<v1::BackupPart>, ClusterError> {
        let request = v1::BackupPartitionRequest { partition: partition.0 };
        let call = |mut service: Service| async move {
            service.backup_partition(self.with_partition_count(wire::backup::request(request))).await
        };
        self.call_node(address, &call).await
    }

    /// One page of a replica's snapshot at a verification index, from the node at `address`, without retries.
    ///
    /// # Errors
    /// If that node does not respond or no longer has that snapshot.
    pub async fn verify_scan(
        &self,
        address: &str,
        request: v1::VerifyScanRequest,
    ) -> Result<v1::VerifyScanResponse, ClusterError> {
        self.call_node(address, &call!(verify_scan, request)).await
    }
}
