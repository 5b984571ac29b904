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

use kotoba_base::limits::CLIENT_ID_BYTES_MAX;
use kotoba_db_cluster_proto::v1;
use kotoba_graph::{Change, Marks};
use kotoba_placement::PartitionId;
use kotoba_rpc::{
    error::{ClusterError, Effect, ErrorCode},
    net::{
        credentials::{Caller, Credentials, Signature},
        failure::{DeliveryState, how_far},
    },
    wire::{
        convert,
        entities::{change_from_wire, marks_to_wire},
    },
};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::{
    backoff::Backoff,
    channels::{Channels, Service, check_address},
    failure::{self, Purpose, RequestName, Trace},
    health::PROBE_INTERVAL,
    options::ClientOptions,
    routes::Routes,
    session::{RequestIds, random_client_id},
};

/// What a write came to. Prints as the entity's CID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The entity's identity: the CID of its first block.
    pub cid: String,
    /// The CID of its content now.
    pub version: String,
    /// Where the entity lives; a write or read that says so saves the cluster a look-up.
    pub partition: PartitionId,
    /// The write's position in the log of that partition.
    pub index: u64,
}

impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cid)
    }
}

/// What is known of a write that a node took and has yet to deliver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Queued {
    /// The entity's identity. That of a new edge is not known before: it depends on the nodes at its ends.
    pub cid: Option<String>,
}

impl Queued {
    fn of(taken: Receipt) -> Self {
        Self { cid: Some(taken.cid).filter(|cid| !cid.is_empty()) }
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

#[doc(hidden)]
pub fn no_marks() -> ClusterError {
    let what = "labels, types and equal edges need feature level 4: a member runs an earlier version, is away, or holds the level down";
    ClusterError::new(ErrorCode::ProtocolVersion, what)
}

/// A connection to a cluster. Cheap to clone; the clones are one session.
#[derive(Clone, Debug)]
pub struct Client {
    /// Shared by the handles that the application holds, and not by probes, which would keep each other alive.
    _owner: Option<Arc<()>>,
    session: Arc<Session>,
    pub(super) shared: Arc<Shared>,
}

/// What belongs to one session.
#[derive(Debug)]
struct Session {
    client_id: String,
    ids: Mutex<RequestIds>,
    /// The largest number that an answer has named.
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
        Ok(Self { client_id, ids: Mutex::default(), after: AtomicU64::new(0) })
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
    /// The cluster is being asked for its nodes.
    refreshing: AtomicBool,
    owner: std::sync::Weak<()>,
    /// A task probes the nodes in the background.
    is_probing: AtomicBool,
    takes_marks: AtomicBool,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // A holder never leaves these small values half changed.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Client {
    /// Prepares to talk to the cluster that these nodes (`HOST:PORT`) belong to, and asks one of them
    /// for the others. A cluster that does not answer now is no error yet: every call tries again.
    ///
    /// # Errors
    /// Where an address, the client id or a TLS file cannot be used.
    pub async fn connect(endpoints: Vec<String>, options: ClientOptions) -> Result<Self, ClusterError> {
        Self::connect_signed(endpoints, options, Signature::default()).await
    }

    /// The same as a user. A cluster without users takes any.
    ///
    /// # Errors
    /// As of [`Client::connect`]. A wrong password is the error of each call: [`ErrorCode::Unauthenticated`].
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
        let patience = client.shared.options.connect_timeout;
        // Best effort: without it the first calls take one hop more.
        let _ = timeout(patience, client.refresh()).await;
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
            takes_marks: AtomicBool::new(false),
        };
        Ok(Self { _owner: Some(owner), session: Arc::new(session), shared: Arc::new(shared) })
    }

    /// Another session over the same connections: of this name, else of a random one.
    ///
    /// # Errors
    /// Where the name is empty or too long.
    pub fn session(&self, client_id: Option<String>) -> Result<Self, ClusterError> {
        Ok(Self { session: Arc::new(Session::new(client_id)?), ..self.clone() })
    }

    /// The session's name.
    #[must_use]
    pub fn client_id(&self) -> &str {
        &self.session.client_id
    }

    /// Every node's address that the client knows.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        self.routes().addresses().to_vec()
    }

    /// The partitions of the cluster, where a node has told them.
    #[must_use]
    pub fn partition_count(&self) -> Option<u32> {
        Some(self.routes().partition_count()).filter(|count| *count > 0)
    }

    /// Where the node that is believed to lead a partition listens.
    #[must_use]
    pub fn leader_of(&self, partition: PartitionId) -> Option<String> {
        self.routes().leader_of(partition).map(str::to_owned)
    }

    /// Carries out one write. `partition` is where the entity lives, as its receipt said, where known.
    ///
    /// # Errors
    /// A refusal is definite. [`ErrorCode::UnknownOutcome`]: it may have taken effect. Everything whose
    /// exit status is *unavailable* besides: it has not.
    pub async fn execute(
        &self,
        operation: v1::Operation,
        partition: Option<PartitionId>,
    ) -> Result<Receipt, ClusterError> {
        self.write(None, operation, partition, v1::Consistency::Strong).await
    }

    /// Carries out one write under a request id of the caller's own, above 0. To repeat a request whose
    /// outcome is unknown, give its id and the same operation, in a session of the same client id: it takes
    /// effect at most once, and what comes back is the first outcome. The session tells the cluster that a
    /// request is done with only when its outcome is known.
    ///
    /// # Errors
    /// As of [`Client::execute`]; an id that was used for another operation.
    pub async fn execute_as(
        &self,
        request_id: u64,
        operation: v1::Operation,
        partition: Option<PartitionId>,
    ) -> Result<Receipt, ClusterError> {
        self.write(Some(request_id), operation, partition, v1::Consistency::Strong).await
    }

    /// Carries out one write with labels, types of properties or an edge's key, under a request id of the caller's own where
    /// one is given. Also tells whether the entity was created, changed or there already, which a cluster below feature level 4
    /// may not know.
    ///
    /// # Errors
    /// As of [`Client::execute_as`]; marks where the cluster has a lower level.
    pub async fn execute_marked(
        &self,
        request_id: Option<u64>,
        operation: v1::Operation,
        marks: Marks,
        partition: Option<PartitionId>,
    ) -> Result<(Receipt, Option<Change>), ClusterError> {
        if !marks.is_empty() && !self.takes_marks().await? {
            return Err(no_marks());
        }
        self.write_marked(request_id, operation, marks, partition, v1::Consistency::Strong).await
    }

    /// Whether all members can do feature level 4. One that cannot would leave marks out without a word.
    #[doc(hidden)]
    pub async fn takes_marks(&self) -> Result<bool, ClusterError> {
        if self.shared.takes_marks.load(Ordering::Relaxed) {
            return Ok(true);
        }
        let (status, needed) = (self.status().await?, kotoba_base::level::FeatureLevel::CATALOGUE.number());
        let is_about_to = status.nodes.iter().all(|node| node.feature_level >= needed);
        self.shared.takes_marks.store(status.feature_level >= needed, Ordering::Relaxed);
        Ok(status.feature_level >= needed || is_about_to)
    }

    /// Later writes come after it.
    pub(super) fn hear_of_number(&self, number: u64) {
        self.session.after.fetch_max(number, Ordering::Relaxed);
    }

    pub(super) fn after(&self) -> u64 {
        self.session.after.load(Ordering::Relaxed)
    }

    /// Gives a write to whichever node takes it, without waiting until it is carried out: also where a partition has no
    /// quorum. Until it is delivered it is as safe as that node's disk. Writes on one entity that the same node took
    /// take effect in their order.
    ///
    /// # Errors
    /// As of [`Client::execute`]. What the partition refuses later, only the node tells: `kotoba-cluster refused list`.
    pub async fn queue(
        &self,
        operation: v1::Operation,
        partition: Option<PartitionId>,
    ) -> Result<Queued, ClusterError> {
        self.write(None, operation, partition, v1::Consistency::Eventual).await.map(Queued::of)
    }

    /// The same under a request id of the caller's own: see [`Client::execute_as`].
    ///
    /// # Errors
    /// As of [`Client::queue`]; an id that was used for another operation.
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
        let ids = &self.session.ids;
        let (request_id, abandoned) = match request_id {
            Some(0) => return Err(ClusterError::new(ErrorCode::MalformedValue, "request ids begin at 1")),
            Some(request_id) => {
                lock(ids).begin_as(request_id);
                (request_id, Abandoned::Keep)
            }
            None => (lock(ids).begin(), Abandoned::End),
        };
        let mut under_way = UnderWay { ids, request_id, abandoned };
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
        // Any node takes what may be carried out later.
        let leads = partition.filter(|_| consistency != v1::Consistency::Eventual);
        let outcome = self.repeat_until_answered(request, leads).await;
        let unknown = outcome.as_ref().is_err_and(|error| error.code().effect() == Effect::Unknown);
        under_way.abandoned = if unknown { Abandoned::Keep } else { Abandoned::End };
        outcome
    }

    async fn repeat_until_answered(
        &self,
        mut request: v1::ClientRequest,
        partition: Option<PartitionId>,
    ) -> Result<(Receipt, Option<Change>), ClusterError> {
        let began = Instant::now();
        let (mut trace, mut backoff) = (Trace::default(), Backoff::default());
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
                Err(error) if trace.needs_retry(&error, log_index, || request.operation.clone()) => {
                    trace.note(error);
                    self.avoid(&address);
                }
                settled => return settled,
            }
            let pause = backoff.next();
            let too_late = began.elapsed() + pause >= self.shared.options.deadline;
            if too_late || trace.is_hopeless(self.routes().addresses().len()) {
                let request = RequestName { client_id: &request.client_id, request_id: request.request_id };
                return Err(trace.give_up(began.elapsed(), &request));
            }
            sleep(pause).await;
        }
    }

    async fn attempt_write(
        &self,
        address: &str,
        request: v1::ClientRequest,
    ) -> Result<v1::ClientResponse, ClusterError> {
        self.greet(address).await?;
        let mut service = self.shared.channels.service(address)?;
        let call = service.execute_operation(request);
        let response = match timeout(self.shared.options.attempt_timeout, call).await {
            Err(_) => return Err(Purpose::Write.no_answer(address)),
            Ok(Err(status)) => return Err(self.failed(Purpose::Write, &status, address).await),
            Ok(Ok(response)) => response.into_inner(),
        };
        self.hear_of_epoch(response.map_epoch);
        if response.success || !response.leader_address.is_empty() {
            self.routes().learn_leader(PartitionId(response.partition), &response.leader_address);
        }
        self.hear_of_number(response.number);
        Ok(response)
    }

    /// Asks nodes, one after the other, until one answers.
    pub(super) async fn ask<T, C, F>(
        &self,
        partition: Option<PartitionId>,
        call: C,
    ) -> Result<T, ClusterError>
    where
        C: Fn(Service) -> F,
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        self.ask_for(Purpose::Read, partition, call).await
    }

    /// The same for a change of the cluster, which may be asked for any number of times.
    pub(super) async fn ask_for_change<T, C, F>(&self, call: C) -> Result<T, ClusterError>
    where
        C: Fn(Service) -> F,
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        self.ask_for(Purpose::Write, None, call).await
    }

    async fn ask_for<T, C, F>(
        &self,
        purpose: Purpose,
        partition: Option<PartitionId>,
        call: C,
    ) -> Result<T, ClusterError>
    where
        C: Fn(Service) -> F,
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        let began = Instant::now();
        let (mut trace, mut backoff) = (Trace::default(), Backoff::default());
        loop {
            let address = self.target(partition);
            match self.ask_node_for(purpose, &address, &call).await {
                Err(error) if failure::is_retryable(&error) => trace.note(error),
                settled => return settled,
            }
            self.avoid(&address);
            let pause = backoff.next();
            let too_late = began.elapsed() + pause >= self.shared.options.deadline;
            if too_late || trace.is_hopeless(self.routes().addresses().len()) {
                return Err(match purpose {
                    Purpose::Read => failure::unanswered_read(trace.into_last(), began.elapsed()),
                    Purpose::Write => failure::unanswered_change(trace, began.elapsed()),
                });
            }
            sleep(pause).await;
        }
    }

    /// Makes sure that a node accepts this side before it is sent anything that takes effect.
    pub(super) async fn greet(&self, address: &str) -> Result<(), ClusterError> {
        if !self.shared.channels.may_be_refused(address) {
            return Ok(());
        }
        let call = |mut service: Service| async move {
            service.get_cluster_config(v1::GetClusterConfigRequest {}).await
        };
        self.ask_node(address, &call).await.map(drop)
    }

    /// Asks this one node once.
    pub(super) async fn ask_node<T, C, F>(&self, address: &str, call: &C) -> Result<T, ClusterError>
    where
        C: Fn(Service) -> F,
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        self.ask_node_for(Purpose::Read, address, call).await
    }

    /// The same for a call that may change something.
    pub(super) async fn ask_node_for<T, C, F>(
        &self,
        purpose: Purpose,
        address: &str,
        call: &C,
    ) -> Result<T, ClusterError>
    where
        C: Fn(Service) -> F,
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        let service = self.shared.channels.service(address)?;
        match timeout(self.shared.options.attempt_timeout, call(service)).await {
            Err(_) => Err(purpose.no_answer(address)),
            Ok(Err(status)) => Err(self.failed(purpose, &status, address).await),
            Ok(Ok(response)) => {
                self.shared.channels.has_answered(address);
                Ok(response.into_inner())
            }
        }
    }

    /// The error behind a failed call. A connection that ended may have ended for want of TLS, which the
    /// call itself does not tell. One who speaks TLS only cannot have taken what was sent without it.
    async fn failed(&self, purpose: Purpose, status: &Status, address: &str) -> ClusterError {
        let error = purpose.failure(status, address);
        let never_taken = match how_far(status) {
            DeliveryState::ClosedBeforeSending => true,
            DeliveryState::PerhapsSent => {
                let channels = &self.shared.channels;
                status.source().is_some() && (!channels.is_secure() || channels.may_be_refused(address))
            }
            DeliveryState::NoConnection | DeliveryState::NoSecureConnection => false,
        };
        if never_taken && let Some(reason) = self.shared.channels.why_closed(address).await {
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
        let config = self.ask(None, call).await?;
        self.routes().learn(&config);
        Ok(config.partition_count)
    }

    /// Learns nodes, partitions and leaders anew.
    ///
    /// # Errors
    /// Where no node answers.
    pub async fn refresh(&self) -> Result<v1::ClusterConfig, ClusterError> {
        let mut last = None;
        for address in self.addresses_to_try() {
            match self.config_at(&address).await {
                Ok((config, health)) => {
                    self.routes().hear(&address, health);
                    self.routes().learn(&config);
                    return Ok(config);
                }
                Err(error) => last = Some(error),
            }
        }
        Err(failure::unanswered_read(last, self.shared.options.attempt_timeout))
    }

    /// Nodes may have come and gone since this client heard of them: it must know the new ones before the
    /// last one of the old is gone.
    fn hear_of_epoch(&self, epoch: u64) {
        if epoch <= self.routes().epoch() || self.shared.refreshing.swap(true, Ordering::AcqRel) {
            return;
        }
        let client = self.clone();
        kotoba_runtime::spawn(async move {
            // Where no node answers, what is known stays.
            let _ = client.refresh().await;
            client.shared.refreshing.store(false, Ordering::Release);
        });
    }

    pub(super) fn for_probe(&self) -> Self {
        Self { _owner: None, ..self.clone() }
    }

    /// Brings an idle client back too: its first endpoint may be much nearer than the other nodes.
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

/// What becomes of a request id whose call ends.
#[derive(Clone, Copy, Debug)]
enum Abandoned {
    /// Nobody will send it again.
    End,
    /// Its outcome is not known, and may be asked for again.
    Keep,
}

/// Settles a request id, also where the caller drops the call half way.
struct UnderWay<'a> {
    ids: &'a Mutex<RequestIds>,
    request_id: u64,
    abandoned: Abandoned,
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        let mut ids = lock(self.ids);
        match self.abandoned {
            Abandoned::End => ids.end(self.request_id),
            Abandoned::Keep => ids.give_up(self.request_id),
        }
    }
}
