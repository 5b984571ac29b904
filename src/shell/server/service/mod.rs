//! A node's gRPC services, for clients and for other nodes' reads.
//!
//! [`Services`] exists before the node has a cluster. Until `Services::open`, `Status` reports what the node is waiting for, and other
//! calls get `UNAVAILABLE`. While an old cluster migrates, only status and membership calls are served. This file only dispatches calls; each subject has its own module.

mod absence;
mod access;
pub mod audit;
mod backup;
#[cfg(not(madsim))]
pub mod bolt;
pub(crate) mod config;
mod consensus;
pub(crate) mod consistency_checker;
mod copies;
mod database_files;
mod databases;
mod fairness;
mod fitness;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod http;
mod levels;
mod member_keys;
mod members;
pub(crate) mod membership;
pub(crate) mod metrics;
mod reads_service;
mod recorder;
pub(crate) mod replica_repair;
mod replication;
mod scrubber;
mod slow;
pub(crate) mod snapshot_scan;
mod state_repair;
pub(crate) mod status;
mod timing;
mod transact;
pub(crate) mod upgrade;
mod users;
mod verify;
mod writes;

use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::{Arc, Mutex, OnceLock},
};

use kotoba_base::limits::{ANSWER_MESSAGE_BYTES_MAX, GRPC_MESSAGE_BYTES_MAX};
use kotoba_consensus::raft::GroupId;
use kotoba_coordinator::{Databases, TransactionManager};
use kotoba_db_cluster_proto::{
    DESCRIPTORS,
    v1::{
        self, cluster_service_server::ClusterService, read_service_server::ReadService,
        transaction_service_server::TransactionService, user_service_server::UserServiceServer,
    },
};
use kotoba_node::{
    handle::calls::{Call, Ending},
    queue::Queue,
    reads::Reads,
    routing::Router,
    state::views::VerifyViews,
    users::Users,
    writes::NodeSession,
};
use kotoba_placement::{NodeId, database::LayoutId};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::errors::status as refused,
};
use kotoba_runtime::MutexExt as _;
use tokio::sync::Notify;
use tokio_stream::Stream;
use tonic::{Request, Response, Status, Streaming};

pub(crate) use self::access::Access;
use self::{
    access::Permit,
    audit::{CallDetails, Logs},
    members::Hop,
    slow::SlowStatements,
};

/// A gRPC response stream. Methods name this type directly: for each `Self::…Stream` in a signature, rustc would spend seconds proving
/// again that `Self` is `Send`.
type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// What a node's services need for one database, once it is in a cluster.
#[derive(Debug)]
pub struct Serving {
    pub router: Arc<Router>,
    pub(crate) reads: Reads,
    pub(crate) verify: Arc<dyn VerifyViews>,
    /// It delivers to the default database only.
    pub(crate) queue: Queue,
    pub databases: Arc<Databases>,
    pub(crate) transactions: Arc<TransactionManager>,
    /// The client session for writes that come without one.
    pub(crate) own_session: Arc<NodeSession>,
    users: Arc<Users>,
    slow: Arc<SlowStatements>,
    logs: Logs,
    /// The history usage of this database, and of all databases.
    usage: Arc<history::usage::UsageMeter>,
    node_usage: Arc<history::usage::UsageMeter>,
}

impl Serving {
    pub(crate) fn new(
        router: Arc<Router>,
        own_session: Arc<NodeSession>,
        verify: Arc<dyn VerifyViews>,
        queue: Queue,
        databases: Arc<Databases>,
        logs: Logs,
    ) -> Self {
        let transactions = Arc::clone(&databases.default);
        let reads = Reads::new(Arc::clone(&router));
        let users = Arc::clone(&transactions.users);
        Self {
            router,
            reads,
            verify,
            queue,
            databases,
            transactions,
            own_session,
            users,
            slow: Arc::default(),
            logs,
            usage: Arc::default(),
            node_usage: Arc::default(),
        }
    }
}

/// A node's gRPC services. Clones share them.
#[derive(Clone, Debug)]
pub struct Services(
    Arc<Inner>,
    /// The layout that they serve, unless it is the genesis layout.
    Option<Arc<Serving>>,
);

#[derive(Debug)]
struct Inner {
    node_id: NodeId,
    address: String,
    access: Access,
    serving: OnceLock<Serving>,
    others: Mutex<BTreeMap<LayoutId, Arc<Serving>>>,
    waiting_for: Mutex<Vec<String>>,
    opened: Notify,
    /// Serializes membership changes on the meta group's leader.
    membership_lock: tokio::sync::Mutex<()>,
    /// Why damaged replicas here are not replaced yet.
    repair_blockers: Mutex<BTreeMap<GroupId, String>>,
}

impl Services {
    /// The services of a node that has no cluster yet.
    pub(crate) fn new(node_id: NodeId, address: String, access: Access) -> Self {
        let waiting_for = Mutex::new(Vec::new());
        Self(
            Arc::new(Inner {
                node_id,
                address,
                access,
                serving: OnceLock::new(),
                waiting_for,
                opened: Notify::new(),
                membership_lock: tokio::sync::Mutex::default(),
                repair_blockers: Mutex::default(),
                others: Mutex::default(),
            }),
            None,
        )
    }

    /// Sets the readable reasons why the node has no cluster yet.
    pub(crate) fn wait_for(&self, what: Vec<String>) {
        *self.0.waiting_for.locked() = what;
    }

    /// Begins to serve.
    pub(crate) fn open(&self, serving: Serving) {
        self.wait_for(Vec::new());
        let opened = self.0.serving.set(serving);
        assert!(opened.is_ok(), "a node begins to serve once");
        self.0.opened.notify_waiters();
    }

    /// Waits until the node serves clients.
    pub(crate) async fn opened(&self) -> &Serving {
        let serving = self.joined().await;
        serving.router.handle.shared.migrated().await;
        serving
    }

    /// Waits until the node has a cluster.
    pub(crate) async fn joined(&self) -> &Serving {
        loop {
            let opened = self.0.opened.notified();
            tokio::pin!(opened);
            // Register before checking, so that no notification is lost.
            opened.as_mut().enable();
            if let Ok(serving) = self.member() {
                return serving;
            }
            opened.await;
        }
    }

    /// The state that calls need.
    ///
    /// # Errors
    /// While the node has no cluster, or the cluster migrates.
    pub fn serving(&self) -> Result<&Serving, ClusterError> {
        let serving = self.member()?;
        let Some(reason) = serving.migration_blocker() else { return Ok(serving) };
        let what = format!(
            "node {} at {} does not serve yet: it waits for {reason}",
            self.0.node_id, self.0.address
        );
        Err(ClusterError::new(ErrorCode::Unavailable, what))
    }

    /// Like [`Self::serving`], for the calls that a migration needs: status, membership and consensus.
    ///
    /// # Errors
    /// While the node has no cluster.
    pub(crate) fn member(&self) -> Result<&Serving, ClusterError> {
        self.1.as_deref().or(self.0.serving.get()).ok_or_else(|| {
            let waiting = self.waiting_for();
            let reason = if waiting.is_empty() { "it is starting".to_owned() } else { waiting.join(", ") };
            let what = format!("node {} at {} does not serve yet: {reason}", self.0.node_id, self.0.address);
            ClusterError::new(ErrorCode::Unavailable, what)
        })
    }

    fn audit_log(&self) -> Option<&audit::LineBuffer> {
        self.0.serving.get()?.logs.audit.as_deref()
    }

    pub(crate) fn waiting_for(&self) -> Vec<String> {
        self.0.waiting_for.locked().clone()
    }

    pub(crate) fn node_id(&self) -> &NodeId {
        &self.0.node_id
    }

    pub(crate) fn address(&self) -> &str {
        &self.0.address
    }

    /// Where drivers reach this node now.
    pub fn bolt_address(&self, serving: &Serving) -> Option<String> {
        if serving.users.exist() {
            return serving.router.peers.bolt_address(serving.router.handle.shared.peer);
        }
        self.0.access.local_bolt.map(|address| address.to_string())
    }

    /// Adds these services and reflection to a node's routes.
    ///
    /// # Errors
    /// If the reflection descriptors cannot be decoded, which is a build error.
    pub(crate) fn add_to(&self, routes: &mut tonic::service::RoutesBuilder) -> Result<(), ClusterError> {
        let reflection = || {
            tonic_reflection::server::Builder::configure()
                .register_encoded_file_descriptor_set(DESCRIPTORS)
                .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        };
        let broken = |error: tonic_reflection::server::Error| {
            ClusterError::new(ErrorCode::Internal, error.to_string())
        };
        routes
            .add_service(v1::replication_service_server::ReplicationServiceServer::new(self.clone()))
            .add_service(UserServiceServer::new(self.clone()))
            .add_service(
                v1::copy_service_server::CopyServiceServer::new(self.clone())
                    .max_decoding_message_size(kotoba_base::limits::TRANSACTION_BYTES_MAX),
            )
            .add_service(
                v1::history_service_server::HistoryServiceServer::new(self.clone())
                    .max_encoding_message_size(ANSWER_MESSAGE_BYTES_MAX),
            )
            .add_service(reflection().build_v1().map_err(broken)?)
            // Older clients use this version of the same service.
            .add_service(reflection().build_v1alpha().map_err(broken)?)
            .add_service(
                v1::cluster_service_server::ClusterServiceServer::new(self.clone())
                    .max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
                    .max_encoding_message_size(ANSWER_MESSAGE_BYTES_MAX),
            )
            .add_service(
                v1::read_service_server::ReadServiceServer::new(self.clone())
                    .max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
                    .max_encoding_message_size(ANSWER_MESSAGE_BYTES_MAX),
            )
            .add_service(transact::TransactionRoutes::new(self.clone()));
        Ok(())
    }
}

/// Converts a handler's result to a gRPC response.
fn answer<T>(result: Result<T, ClusterError>) -> Result<Response<T>, Status> {
    result.map(Response::new).map_err(|error| refused(&error))
}

#[tonic::async_trait]
impl ClusterService for Services {
    type ExecuteStreamStream = ResponseStream<v1::ClientResponse>;

    async fn execute_operation(
        &self,
        request: Request<v1::ClientRequest>,
    ) -> Result<Response<v1::ClientResponse>, Status> {
        let stopwatch = self.stopwatch(Call::ExecuteOperation)?;
        let user = Permit::user_of(&request);
        let details = CallDetails::of(&request);
        let result = self.of(&request).do_execute(request.into_inner(), &user).await;
        stopwatch.stop(Ending::from_success(result.as_ref().is_ok_and(|response| response.success)));
        if let (Some(details), Ok(response)) = (details, &result) {
            _ = details.subject.set(response.result_cid.clone());
            _ = details.error_code.set(response.error_code.clone());
        }
        answer(result)
    }

    async fn execute_stream(
        &self,
        request: Request<Streaming<v1::ClientRequest>>,
    ) -> Result<Response<ResponseStream<v1::ClientResponse>>, Status> {
        let (permit, services) = (Permit::of(&request), self.of(&request));
        answer(
            services
                .do_execute_stream(request, permit.login.name())
                .map(|responses| services.while_permitted(permit, responses)),
        )
    }

    async fn get_entity(
        &self,
        request: Request<v1::GetEntityRequest>,
    ) -> Result<Response<v1::GetEntityResponse>, Status> {
        answer(
            self.stopwatch(Call::GetEntity)?
                .stop_with(self.of(&request).do_get_entity(request.into_inner()).await),
        )
    }

    type GetEntityStreamStream = ResponseStream<v1::GetEntityResponse>;

    async fn get_entity_stream(
        &self,
        request: Request<Streaming<v1::GetEntityRequest>>,
    ) -> Result<Response<ResponseStream<v1::GetEntityResponse>>, Status> {
        let (permit, services) = (Permit::of(&request), self.of(&request));
        answer(
            services
                .do_get_entity_stream(request.into_inner())
                .map(|responses| services.while_current(permit, responses)),
        )
    }

    async fn get_block(
        &self,
        request: Request<v1::GetBlockRequest>,
    ) -> Result<Response<v1::GetBlockResponse>, Status> {
        answer(
            self.stopwatch(Call::GetBlock)?
                .stop_with(self.of(&request).do_get_block(request.into_inner()).await),
        )
    }

    async fn neighbors(
        &self,
        request: Request<v1::NeighborsRequest>,
    ) -> Result<Response<v1::NeighborsResponse>, Status> {
        answer(
            self.stopwatch(Call::Neighbors)?
                .stop_with(self.of(&request).do_neighbors(request.into_inner()).await),
        )
    }

    async fn history(
        &self,
        request: Request<v1::HistoryRequest>,
    ) -> Result<Response<v1::HistoryResponse>, Status> {
        answer(
            self.stopwatch(Call::History)?
                .stop_with(self.of(&request).do_history(request.into_inner()).await),
        )
    }

    async fn query(&self, request: Request<v1::QueryRequest>) -> Result<Response<v1::QueryResponse>, Status> {
        answer(self.stopwatch(Call::Query)?.stop_with(self.of(&request).do_query(request.into_inner()).await))
    }

    async fn scan(&self, request: Request<v1::ScanRequest>) -> Result<Response<v1::ScanResponse>, Status> {
        let services = self.of(&request);
        if request.get_ref().options.as_ref().is_none_or(|options| !options.forwarded) {
            services.check_partition_count(request.metadata()).map_err(|error| refused(&error))?;
        }
        answer(self.stopwatch(Call::Scan)?.stop_with(services.do_scan(request.into_inner()).await))
    }

    async fn status(
        &self,
        request: Request<v1::StatusRequest>,
    ) -> Result<Response<v1::StatusResponse>, Status> {
        self.of(&request).do_status(request.into_inner()).await.map_err(|error| refused(&error))
    }

    async fn get_cluster_config(
        &self,
        request: Request<v1::GetClusterConfigRequest>,
    ) -> Result<Response<v1::ClusterConfig>, Status> {
        answer(self.of(&request).cluster_config()).map(|response| self.with_fitness(response))
    }

    async fn join_cluster(
        &self,
        mut request: Request<v1::JoinRequest>,
    ) -> Result<Response<v1::JoinResponse>, Status> {
        let hop = Hop::of(request.metadata());
        if let Err(error) = self.authorize_join(&mut request) {
            return answer(Err(error));
        }
        answer(self.do_join(request.into_inner(), hop).await)
    }

    async fn leave_cluster(
        &self,
        request: Request<v1::LeaveRequest>,
    ) -> Result<Response<v1::LeaveResponse>, Status> {
        let hop = Hop::of(request.metadata());
        answer(self.do_leave(request.into_inner(), hop).await)
    }

    async fn assign_duty(
        &self,
        request: Request<v1::AssignDutyRequest>,
    ) -> Result<Response<v1::AssignDutyResponse>, Status> {
        let hop = Hop::of(request.metadata());
        answer(self.do_assign_role(request.into_inner(), hop).await)
    }

    async fn repair_replica(
        &self,
        request: Request<v1::RepairReplicaRequest>,
    ) -> Result<Response<v1::RepairReplicaResponse>, Status> {
        let (hop, meta_replica) = (Hop::of(request.metadata()), members::meta_replica(request.metadata()));
        answer(self.of(&request).do_repair_replica(request.into_inner(), meta_replica, hop).await)
    }

    async fn list_refused(
        &self,
        request: Request<v1::ListRefusedRequest>,
    ) -> Result<Response<v1::ListRefusedResponse>, Status> {
        answer(self.of(&request).do_list_refused(request.into_inner()).await)
    }

    async fn settle_refused(
        &self,
        request: Request<v1::SettleRefusedRequest>,
    ) -> Result<Response<v1::SettleRefusedResponse>, Status> {
        answer(self.of(&request).do_settle_refused(request.into_inner()).await)
    }

    async fn list_members(
        &self,
        _request: Request<v1::ListMembersRequest>,
    ) -> Result<Response<v1::ListMembersResponse>, Status> {
        self.do_list_members().await.map_err(|error| refused(&error))
    }

    async fn request_vote(
        &self,
        request: Request<v1::VoteRequest>,
    ) -> Result<Response<v1::VoteResponse>, Status> {
        answer(self.do_request_vote(request.into_inner()).await)
    }

    async fn append_entries(
        &self,
        request: Request<v1::AppendEntriesRequest>,
    ) -> Result<Response<v1::AppendEntriesResponse>, Status> {
        answer(self.do_append_entries(request.into_inner()).await)
    }

    async fn heartbeat(
        &self,
        request: Request<v1::HeartbeatRequest>,
    ) -> Result<Response<v1::HeartbeatResponse>, Status> {
        answer(self.do_heartbeat(&request.into_inner()).await)
    }

    async fn start_verify(
        &self,
        request: Request<v1::StartVerifyRequest>,
    ) -> Result<Response<v1::StartVerifyResponse>, Status> {
        answer(self.of(&request).do_start_verify(request.into_inner()).await)
    }

    async fn verify_digest(
        &self,
        request: Request<v1::VerifyDigestRequest>,
    ) -> Result<Response<v1::VerifyDigestResponse>, Status> {
        answer(self.of(&request).do_verify_digest(request.into_inner()).await)
    }

    type BackupPartitionStream = ResponseStream<v1::BackupPart>;

    async fn backup_partition(
        &self,
        request: Request<v1::BackupPartitionRequest>,
    ) -> Result<Response<ResponseStream<v1::BackupPart>>, Status> {
        let (permit, services) = (Permit::of(&request), self.of(&request));
        answer(services.do_backup_partition(request).await.map(|parts| services.while_current(permit, parts)))
    }

    async fn verify_scan(
        &self,
        request: Request<v1::VerifyScanRequest>,
    ) -> Result<Response<v1::VerifyScanResponse>, Status> {
        answer(self.of(&request).do_verify_scan(request.into_inner()).await)
    }
}

#[tonic::async_trait]
impl ReadService for Services {
    async fn confirm(
        &self,
        request: Request<v1::ConfirmRequest>,
    ) -> Result<Response<v1::ConfirmResponse>, Status> {
        answer(self.of(&request).do_confirm(request.into_inner()).await)
    }

    async fn lookup(
        &self,
        request: Request<v1::LookupRequest>,
    ) -> Result<Response<v1::LookupResponse>, Status> {
        answer(self.of(&request).do_lookup(request.into_inner()).await)
    }
}

#[tonic::async_trait]
impl TransactionService for Services {
    type TransactStream = ResponseStream<v1::TransactResponse>;

    async fn transact(
        &self,
        _: Request<Streaming<v1::TransactRequest>>,
    ) -> Result<Response<ResponseStream<v1::TransactResponse>>, Status> {
        unreachable!("`TransactionRoutes` serves this call")
    }

    async fn draw(&self, request: Request<v1::DrawRequest>) -> Result<Response<v1::DrawResponse>, Status> {
        let drawn =
            async { self.of(&request).serving()?.transactions.serve_timestamp_request(request).await };
        drawn.await.map_err(|error| refused(&error))
    }

    async fn begin_backup(
        &self,
        request: Request<v1::BeginBackupRequest>,
    ) -> Result<Response<v1::BeginBackupResponse>, Status> {
        answer(self.of(&request).do_begin_backup(request).await)
    }

    async fn set_register(
        &self,
        request: Request<v1::SetRegisterRequest>,
    ) -> Result<Response<v1::SetRegisterResponse>, Status> {
        answer(
            async {
                self.of(&request).serving()?.transactions.serve_set_register(request.into_inner()).await
            }
            .await,
        )
    }

    async fn look(
        &self,
        request: Request<v1::SnapshotReadRequest>,
    ) -> Result<Response<v1::SnapshotReadResponse>, Status> {
        answer(async { self.of(&request).serving()?.transactions.answer(request).await }.await)
    }
}
