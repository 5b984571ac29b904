//! The client and its single writes.

use std::{
    error::Error as _,
    fmt,
    future::Future,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use kotoba_base::limits::{CLIENT_ID_BYTES_MAX, SESSION_OUTCOMES_MAX};
use kotoba_db_cluster_proto::v1;
use kotoba_graph::{Change, Marks};
use kotoba_placement::PartitionId;
use kotoba_rpc::{
    error::{ClusterError, Effect, ErrorCode},
    net::{
        credentials::{Caller, Credentials, Signature},
        failure::{DeliveryState, delivery_state},
    },
    wire::{
        convert,
        entities::{change_from_wire, marks_to_wire},
    },
};
use kotoba_runtime::Backoff;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::{
    channels::{Channels, Service, check_address},
    failure::{self, CallKind, RequestName, RetryState},
    health::PROBE_INTERVAL,
    options::ClientOptions,
    routes::Routes,
    session::{RequestIds, random_client_id},
};

/// The result of a write. Prints as the entity's CID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The entity's identity: the CID of its first block.
    pub cid: String,
    /// The CID of its current version.
    pub version: String,
    /// The entity's partition. Passing it to later calls saves the cluster a lookup.
    pub partition: PartitionId,
    /// The write's position in the log of that partition.
    pub index: u64,
}

impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cid)
    }
}

/// A write that a node has queued and not yet delivered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Queued {
    /// The entity's identity. Unknown for a new edge, whose CID depends on its endpoints.
    pub cid: Option<String>,
}

impl Queued {
    fn of(receipt: Receipt) -> Self {
        Self { cid: Some(receipt.cid).filter(|cid| !cid.is_empty()) }
    }
}

/// The receipt or the error that a response holds.
pub(super) fn outcome_of(response: v1::ClientResponse) -> Result<Receipt, ClusterError> {
    if !response.success {
        return Err(ClusterError::from_wire(&response.error_code, &response.error_message));
    }
    Ok(Receipt {
        cid: response.result_cid,
        version: response.version_cid,
        partition: PartitionId(response.partition),
        index: response.log_index,
    })
}

/// A connection to a cluster. Cheap to clone; the clones are one session.
#[derive(Clone, Debug)]
pub struct Client {
    /// Shared by the handles that the application holds, and not by probes, which would keep each other alive.
    _owner: Option<Arc<()>>,
    session: Arc<Session>,
    pub(super) shared: Arc<Shared>,
}

/// The state of one client session.
#[derive(Debug)]
struct Session {
    client_id: String,
    ids: Mutex<RequestIds>,
    /// Notified when a request is answered or abandoned.
    settled: tokio::sync::Notify,
    /// The highest timestamp seen in a response.
    after: AtomicU64,
}

impl Session {
    fn new(client_id: Option<String>) -> Result<Self, ClusterError> {
        let client_id = match client_id {
            Some(id) if id.is_empty() || id.len() > CLIENT_ID_BYTES_MAX => {
                let what = format!("a client id has 1 to {CLIENT_ID_BYTES_MAX} bytes, not {}", id.len());
                return Err(ClusterError::new(ErrorCode::TooLarge, what));
            }
            Some(id) => id,
            None => random_client_id()?,
        };
        Ok(Self {
            client_id,
            ids: Mutex::default(),
            settled: tokio::sync::Notify::new(),
            after: AtomicU64::new(0),
        })
    }
}

/// What all sessions over the same connections share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) options: ClientOptions,
    pub(super) channels: Channels,
    /// The name that [`Client::database`] was given.
    pub(super) database: OnceLock<String>,
    routes: Mutex<Routes>,
    /// Whether a route refresh is in flight.
    refreshing: AtomicBool,
    owner: std::sync::Weak<()>,
    /// A task probes the nodes in the background.
    is_probing: AtomicBool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // These small values are never left half updated, so poisoning is harmless.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Client {
    /// Creates a client from seed addresses (`HOST:PORT`), and discovers the other nodes. An unreachable cluster is not an error yet: every
    /// call retries.
    ///
    /// # Errors
    /// If an address, the client id or a TLS file cannot be used.
    pub async fn connect(endpoints: Vec<String>, options: ClientOptions) -> Result<Self, ClusterError> {
        Self::connect_signed(endpoints, options, Signature::default()).await
    }

    /// Like [`Client::connect`], authenticated as a user. A cluster without users accepts any credentials.
    ///
    /// # Errors
    /// As for [`Client::connect`]. With a wrong password, each call fails with [`ErrorCode::Unauthenticated`].
    pub async fn connect_as(
        endpoints: Vec<String>,
        options: ClientOptions,
        credentials: Credentials,
    ) -> Result<Self, ClusterError> {
        Self::connect_signed(endpoints, options, Caller::User(credentials).signature()).await
    }

    async fn connect_signed(
        endpoints: Vec<String>,
        options: ClientOptions,
        signature: Signature,
    ) -> Result<Self, ClusterError> {
        let client = Self::unconnected(endpoints, options, signature)?;
        let time_limit = client.shared.options.connect_timeout;
        // Best effort: without routes, the first calls take an extra hop.
        let _ = timeout(time_limit, client.refresh()).await;
        Ok(client)
    }

    pub(super) fn unconnected(
        endpoints: Vec<String>,
        options: ClientOptions,
        signature: Signature,
    ) -> Result<Self, ClusterError> {
        if endpoints.is_empty() {
            return Err(ClusterError::new(ErrorCode::Usage, "no endpoint was given"));
        }
        endpoints.iter().try_for_each(|endpoint| check_address(endpoint))?;
        let session = Session::new(options.client_id.clone())?;
        let channels = Channels::new(options.connect_timeout, options.tls.as_ref(), signature)?;
        let routes = Routes::new(endpoints);
        let refreshing = AtomicBool::new(false);
        let owner = Arc::new(());
        let shared = Shared {
            owner: Arc::downgrade(&owner),
            options,
            channels,
            database: OnceLock::new(),
            routes: Mutex::new(routes),
            refreshing,
            is_probing: AtomicBool::new(false),
        };
        Ok(Self { _owner: Some(owner), session: Arc::new(session), shared: Arc::new(shared) })
    }

    /// Opens another session over the same connections, with this client id or a random one.
    ///
    /// # Errors
    /// If the id is empty or too long.
    pub fn session(&self, client_id: Option<String>) -> Result<Self, ClusterError> {
        Ok(Self { session: Arc::new(Session::new(client_id)?), ..self.clone() })
    }

    /// The session's client id.
    #[must_use]
    pub fn client_id(&self) -> &str {
        &self.session.client_id
    }

    /// Every node's address that the client knows.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        self.routes().addresses().to_vec()
    }

    /// The partition count, once a node has reported it.
    #[must_use]
    pub fn partition_count(&self) -> Option<u32> {
        Some(self.routes().partition_count()).filter(|count| *count > 0)
    }

    /// The address of a partition's last known leader.
    #[must_use]
    pub fn leader_of(&self, partition: PartitionId) -> Option<String> {
        self.routes().leader_of(partition).map(str::to_owned)
    }

    /// Executes one write. `partition` is the entity's partition from an earlier receipt, if known.
    ///
    /// # Errors
    /// A refusal is definite. After [`ErrorCode::UnknownOutcome`] the write may have taken effect. After any other error whose exit status
    /// is *unavailable*, it has not.
    pub async fn execute(
        &self,
        operation: v1::Operation,
        partition: Option<PartitionId>,
    ) -> Result<Receipt, ClusterError> {
        self.write(None, operation, partition, v1::Consistency::Strong).await
    }

    /// Executes one write with the caller's request id, which must be above 0. To retry a request whose outcome is unknown, pass the same
    /// id and operation in a session with the same client id: it takes effect at most once, and returns the first outcome. The session
    /// acknowledges a request to the cluster only once its outcome is known.
    ///
    /// # Errors
    /// As for [`Client::execute`], and if the id was used for another operation.
    pub async fn execute_as(
        &self,
        request_id: u64,
        operation: v1::Operation,
        partition: Option<PartitionId>,
    ) -> Result<Receipt, ClusterError> {
        self.write(Some(request_id), operation, partition, v1::Consistency::Strong).await
    }

    /// Executes one write with labels, property types or an edge key, optionally with the caller's request id. Also reports whether the
    /// entity was created, changed or already present, which a cluster below feature level 4 may not know.
    ///
    /// # Errors
    /// As for [`Client::execute_as`], and if there are marks and the cluster is below level 4.
    pub async fn execute_marked(
        &self,
        request_id: Option<u64>,
        operation: v1::Operation,
        marks: Marks,
        partition: Option<PartitionId>,
    ) -> Result<(Receipt, Option<Change>), ClusterError> {
        self.write_marked(request_id, operation, marks, partition, v1::Consistency::Strong).await
    }

    /// Orders this session's later writes after `timestamp`.
    pub(super) fn observe_timestamp(&self, timestamp: u64) {
        self.session.after.fetch_max(timestamp, Ordering::Relaxed);
    }

    pub(super) fn after(&self) -> u64 {
        self.session.after.load(Ordering::Relaxed)
    }

    /// Queues a write on any node without waiting for it to be applied, so it works without a quorum. Until delivery it is only as durable
    /// as that node's disk. Writes to one entity through the same node apply in order.
    ///
    /// # Errors
    /// As for [`Client::execute`]. If the partition refuses the write later, only that node reports it: `kotoba-cluster refused list`.
    pub async fn queue(
        &self,
        operation: v1::Operation,
        partition: Option<PartitionId>,
    ) -> Result<Queued, ClusterError> {
        self.write(None, operation, partition, v1::Consistency::Eventual).await.map(Queued::of)
    }

    /// Like [`Client::queue`], with the caller's request id: see [`Client::execute_as`].
    ///
    /// # Errors
    /// As for [`Client::queue`], and if the id was used for another operation.
    pub async fn queue_as(
        &self,
        request_id: u64,
        operation: v1::Operation,
        partition: Option<PartitionId>,
    ) -> Result<Queued, ClusterError> {
        self.write(Some(request_id), operation, partition, v1::Consistency::Eventual).await.map(Queued::of)
    }

    async fn write(
        &self,
        request_id: Option<u64>,
        operation: v1::Operation,
        partition: Option<PartitionId>,
        consistency: v1::Consistency,
    ) -> Result<Receipt, ClusterError> {
        Ok(self.write_marked(request_id, operation, Marks::default(), partition, consistency).await?.0)
    }

    async fn write_marked(
        &self,
        request_id: Option<u64>,
        operation: v1::Operation,
        marks: Marks,
        partition: Option<PartitionId>,
        consistency: v1::Consistency,
    ) -> Result<(Receipt, Option<Change>), ClusterError> {
        convert::check_depth(&operation)?;
        let (request_id, on_drop) = match request_id {
            Some(0) => return Err(ClusterError::new(ErrorCode::MalformedValue, "request ids begin at 1")),
            Some(request_id) => {
                lock(&self.session.ids).begin_as(request_id);
                (request_id, OnDrop::Keep)
            }
            None => (self.next_request_id().await, OnDrop::End),
        };
        let mut guard = RequestIdGuard { session: &self.session, request_id, on_drop };
        let request = v1::ClientRequest {
            client_id: self.session.client_id.clone(),
            request_id,
            operation: Some(operation),
            partition: partition.map(|partition| partition.0),
            consistency: consistency.into(),
            after: self.after(),
            marks: (!marks.is_empty()).then(|| marks_to_wire(marks)),
            ..Default::default()
        };
        // Any node can queue a write, so it need not go to the leader.
        let route = partition.filter(|_| consistency != v1::Consistency::Eventual);
        let outcome = self.write_with_retries(request, route).await;
        let unknown = outcome.as_ref().is_err_and(|error| error.code().effect() == Effect::Unknown);
        guard.on_drop = if unknown { OnDrop::Keep } else { OnDrop::End };
        outcome
    }

    /// Waits while a new request could make a partition forget one that is still being retried.
    async fn next_request_id(&self) -> u64 {
        // Requests spread over the partitions by their hashes.
        let span =
            SESSION_OUTCOMES_MAX as u64 * u64::from(self.routes().partition_count().div_ceil(2).max(1));
        loop {
            let settled = self.session.settled.notified();
            if let Some(id) = { lock(&self.session.ids).begin_within(span) } {
                return id;
            }
            settled.await;
        }
    }

    async fn write_with_retries(
        &self,
        mut request: v1::ClientRequest,
        partition: Option<PartitionId>,
    ) -> Result<(Receipt, Option<Change>), ClusterError> {
        let began = Instant::now();
        let (mut retry, mut backoff) = (RetryState::default(), Backoff::default());
        loop {
            request.acked_below = lock(&self.session.ids).acked_below();
            request.map_epoch = self.routes().epoch();
            let address = self.target(partition);
            let response = self.attempt_write(&address, request.clone()).await;
            let log_index = response.as_ref().map_or(0, |response| response.log_index);
            let outcome = response.and_then(|response| {
                let change = change_from_wire(response.change());
                Ok((outcome_of(response)?, change))
            });
            match outcome {
                Err(error) if retry.needs_retry(&error, log_index, || request.operation.clone()) => {
                    retry.record_failure(error);
                    self.avoid(&address);
                }
                settled => return settled,
            }
            let pause = backoff.next_pause();
            let too_late = began.elapsed() + pause >= self.shared.options.deadline;
            if too_late || retry.is_denial_final(self.routes().addresses().len()) {
                let request = RequestName { client_id: &request.client_id, request_id: request.request_id };
                return Err(retry.give_up(began.elapsed(), &request));
            }
            sleep(pause).await;
        }
    }

    async fn attempt_write(
        &self,
        address: &str,
        request: v1::ClientRequest,
    ) -> Result<v1::ClientResponse, ClusterError> {
        self.confirm_handshake(address).await?;
        let mut service = self.shared.channels.service(address)?;
        let call = service.execute_operation(request);
        let response = match timeout(self.shared.options.attempt_timeout, call).await {
            Err(_) => return Err(CallKind::Write.timeout_error(address)),
            Ok(Err(status)) => return Err(self.failed(CallKind::Write, &status, address).await),
            Ok(Ok(response)) => response.into_inner(),
        };
        self.observe_epoch(response.map_epoch);
        if response.success || !response.leader_address.is_empty() {
            self.routes().learn_leader(PartitionId(response.partition), &response.leader_address);
        }
        self.observe_timestamp(response.number);
        Ok(response)
    }

    /// Makes a read-only call, and retries on other nodes until the deadline.
    pub(super) async fn call_read<T, C, F>(
        &self,
        partition: Option<PartitionId>,
        call: C,
    ) -> Result<T, ClusterError>
    where
        C: Fn(Service) -> F,
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        self.call_with_retries(CallKind::Read, partition, call).await
    }

    /// Like `call_read`, for an idempotent change to the cluster.
    pub(super) async fn call_write<T, C, F>(&self, call: C) -> Result<T, ClusterError>
    where
        C: Fn(Service) -> F,
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        self.call_with_retries(CallKind::Write, None, call).await
    }

    async fn call_with_retries<T, C, F>(
        &self,
        call_kind: CallKind,
        partition: Option<PartitionId>,
        call: C,
    ) -> Result<T, ClusterError>
    where
        C: Fn(Service) -> F,
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        let began = Instant::now();
        let (mut retry, mut backoff) = (RetryState::default(), Backoff::default());
        loop {
            let address = self.target(partition);
            match self.call_node_as(call_kind, &address, &call).await {
                Err(error) if failure::is_retryable(&error) => retry.record_failure(error),
                settled => return settled,
            }
            self.avoid(&address);
            let pause = backoff.next_pause();
            let too_late = began.elapsed() + pause >= self.shared.options.deadline;
            if too_late || retry.is_denial_final(self.routes().addresses().len()) {
                return Err(match call_kind {
                    CallKind::Read => failure::read_deadline_error(retry.into_last(), began.elapsed()),
                    CallKind::Write => failure::write_deadline_error(retry, began.elapsed()),
                });
            }
            sleep(pause).await;
        }
    }

    /// Confirms that a node accepts this client's certificate, before anything with an effect is sent.
    pub(super) async fn confirm_handshake(&self, address: &str) -> Result<(), ClusterError> {
        if !self.shared.channels.may_be_refused(address) {
            return Ok(());
        }
        let call = |mut service: Service| async move {
            service.get_cluster_config(v1::GetClusterConfigRequest {}).await
        };
        self.call_node(address, &call).await.map(drop)
    }

    /// Makes one read-only call to one node.
    pub(super) async fn call_node<T, C, F>(&self, address: &str, call: &C) -> Result<T, ClusterError>
    where
        C: Fn(Service) -> F,
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        self.call_node_as(CallKind::Read, address, call).await
    }

    /// Like `call_node`, for a call that may be a write.
    pub(super) async fn call_node_as<T, C, F>(
        &self,
        call_kind: CallKind,
        address: &str,
        call: &C,
    ) -> Result<T, ClusterError>
    where
        C: Fn(Service) -> F,
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        let service = self.shared.channels.service(address)?;
        match timeout(self.shared.options.attempt_timeout, call(service)).await {
            Err(_) => Err(call_kind.timeout_error(address)),
            Ok(Err(status)) => Err(self.failed(call_kind, &status, address).await),
            Ok(Ok(response)) => {
                self.shared.channels.record_response(address);
                Ok(response.into_inner())
            }
        }
    }

    /// Classifies a failed call. A closed connection may be due to a TLS mismatch, which the status does not show. A node that requires TLS
    /// cannot have accepted a plaintext request.
    async fn failed(&self, call_kind: CallKind, status: &Status, address: &str) -> ClusterError {
        let error = call_kind.failure(status, address);
        let never_taken = match delivery_state(status) {
            DeliveryState::ClosedBeforeSending => true,
            DeliveryState::MaybeSent => {
                let channels = &self.shared.channels;
                status.source().is_some() && (!channels.is_secure() || channels.may_be_refused(address))
            }
            DeliveryState::NoConnection | DeliveryState::NoSecureConnection => false,
        };
        if never_taken && let Some(reason) = self.shared.channels.diagnose_close(address).await {
            return ClusterError::new(ErrorCode::Tls, format!("node {address} {reason}"));
        }
        error
    }

    /// How many partitions the cluster has. Waits for a node that knows.
    ///
    /// # Errors
    /// No answer within the deadline.
    pub async fn partitions(&self) -> Result<u32, ClusterError> {
        let call = |mut service: Service| async move {
            let config = service.get_cluster_config(v1::GetClusterConfigRequest {}).await?;
            match config.get_ref().partition_count {
                0 => Err(Status::unavailable("the node is in no cluster yet")),
                _ => Ok(config),
            }
        };
        let config = self.call_read(None, call).await?;
        self.routes().learn(&config);
        Ok(config.partition_count)
    }

    /// Reloads the nodes, partitions and leaders.
    ///
    /// # Errors
    /// If no node answers.
    pub async fn refresh(&self) -> Result<v1::ClusterConfig, ClusterError> {
        let mut last = None;
        for address in self.addresses_to_try() {
            match self.config_at(&address).await {
                Ok((config, health)) => {
                    self.routes().update_health(&address, health);
                    self.routes().learn(&config);
                    return Ok(config);
                }
                Err(error) => last = Some(error),
            }
        }
        Err(failure::read_deadline_error(last, self.shared.options.attempt_timeout))
    }

    /// Refreshes the routes on a newer epoch: the client must learn of new nodes before the last old one leaves.
    fn observe_epoch(&self, epoch: u64) {
        if epoch <= self.routes().epoch() || self.shared.refreshing.swap(true, Ordering::AcqRel) {
            return;
        }
        let client = self.clone();
        kotoba_runtime::spawn(async move {
            // If no node responds, the old routes stay.
            let _ = client.refresh().await;
            client.shared.refreshing.store(false, Ordering::Release);
        });
    }

    pub(super) fn for_probe(&self) -> Self {
        Self { _owner: None, ..self.clone() }
    }

    /// Probes until the client is back on its first endpoint, even when idle: that endpoint may be much nearer than the other nodes.
    pub(super) fn probe_while_away(&self) {
        if !self.routes().is_away() || self.shared.is_probing.swap(true, Ordering::AcqRel) {
            return;
        }
        let client = self.for_probe();
        kotoba_runtime::spawn(async move {
            sleep(PROBE_INTERVAL).await;
            if client.shared.owner.strong_count() == 0 {
                return;
            }
            client.shared.is_probing.store(false, Ordering::Release);
            client.start_probes();
            client.probe_while_away();
        });
    }

    pub(super) fn routes(&self) -> MutexGuard<'_, Routes> {
        lock(&self.shared.routes)
    }
}

/// What happens to a request id when its call ends.
#[derive(Clone, Copy, Debug)]
enum OnDrop {
    /// It will not be sent again.
    End,
    /// Its outcome is unknown, so it may be retried.
    Keep,
}

/// Settles a request id, even if the caller cancels the call.
struct RequestIdGuard<'a> {
    session: &'a Session,
    request_id: u64,
    on_drop: OnDrop,
}

impl Drop for RequestIdGuard<'_> {
    fn drop(&mut self) {
        let mut ids = lock(&self.session.ids);
        match self.on_drop {
            OnDrop::End => ids.end(self.request_id),
            OnDrop::Keep => ids.give_up(self.request_id),
        }
        drop(ids);
        self.session.settled.notify_waiters();
    }
}
