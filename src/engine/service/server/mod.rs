//! [`Server`]: a [`Service`] on tokio and tonic.

mod clients;
mod config;
mod driver;
mod grpc;
mod leader;
mod tls;
mod transport;

use std::{
    collections::BTreeMap,
    fmt,
    fs::DirBuilder,
    os::unix::fs::DirBuilderExt as _,
    panic,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use kotoba_consensus::raft::{RoleKind, Term};
use kotoba_host::{
    DiskError, Disks, GroupId, GroupMetrics, Index, LogBackend, ReplicaId, Response, SharedStorage,
    SnapshotError, Start, StartError,
};
use kotoba_storage::disk::{OsDisk, ReadDisk as _};
use tokio::{
    sync::{mpsc, oneshot, watch},
    task::{JoinSet, spawn_blocking},
    time::{Instant, timeout},
};

pub use self::{
    clients::ClientService,
    config::{Security, ServerConfig, ServerError, ServerEvent},
    leader::Leader,
};
use self::{
    driver::{Call, Core, Driver, Listeners, QUEUE_LENGTH, Responder},
    grpc::parse_address,
    tls::Certificates,
    transport::Transport,
};
use crate::{
    Change, ReadConsistency, Service, ServiceError, Settings,
    application::{Application, Encode},
    requests::{Caller, Session},
};

/// A handle to a running member. Its requests go to one group, initially `GroupId(1)`.
///
/// Clones are cheap, and the member stops when the last one is dropped. Dropping a request's future does not cancel the request.
pub struct Server<M: Application> {
    calls: mpsc::Sender<Call<M>>,
    shared: Arc<Shared>,
    group: GroupId,
}

struct Shared {
    failure: watch::Receiver<Option<String>>,
    terms_led: watch::Receiver<BTreeMap<GroupId, Term>>,
    certificates: watch::Receiver<Option<Certificates>>,
    listen: Option<String>,
    listeners: Listeners,
    on_event: Arc<dyn Fn(&ServerEvent) + Send + Sync>,
}

#[expect(
    clippy::disallowed_methods,
    reason = "an emptied or copied directory must not repeat an incarnation, nor a client a session"
)]
fn random() -> u128 {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).expect("the operating system gives random numbers");
    u128::from_le_bytes(bytes)
}

async fn blocking<R: Send + 'static>(work: impl FnOnce() -> R + Send + 'static) -> R {
    spawn_blocking(work).await.unwrap_or_else(|error| panic::resume_unwind(error.into_panic()))
}

impl<M: Application<Query: Send, Reply: Send, Snapshot: Send> + Send + 'static> Server<M> {
    /// Starts a member with one group. This call does not wait for the other members; requests do.
    ///
    /// # Errors
    /// Those of [`open`](Self::open), or if the replica's data is missing or beyond repair.
    pub async fn start(config: ServerConfig, start: Start, machine: M) -> Result<Self, ServerError> {
        let directory = config.directory.clone();
        let server = Self::open(config).await?;
        if let Err(error) = server.add_group(server.group, start, machine).await {
            server.shut_down().await;
            return Err(ServerError::Replica(format!("{}: {error}", directory.display())));
        }
        Ok(server)
    }

    /// Starts a member without starting any group.
    ///
    /// # Errors
    /// If a setting, the port, a TLS file or the directory is unusable.
    pub async fn open(config: ServerConfig) -> Result<Self, ServerError> {
        let open = |settings, disks| {
            Service::open(settings, disks, Duration::ZERO)
                .map(|(service, storage)| (service, storage.shared()))
        };
        Self::launch(config, open).await
    }

    /// Like [`open`](Self::open), with the log in a store of your own. The directory keeps the snapshots.
    ///
    /// # Errors
    /// Those of `open`, or if the directory has a built-in log.
    pub async fn open_with_log(
        config: ServerConfig,
        log: impl LogBackend + Send + 'static,
    ) -> Result<Self, ServerError> {
        let open = |settings, disks: Disks<OsDisk>| {
            if !disks.log.list().map_err(StartError::Disk)?.is_empty() {
                return Err(StartError::Config(
                    "the directory has a built-in log; use Server::open, or empty the directory",
                ));
            }
            let (service, storage) = Service::open_with_log(settings, log, disks.snapshots, Duration::ZERO)?;
            Ok((service, storage.shared()))
        };
        Self::launch(config, open).await
    }

    /// Like [`start`](Self::start), for a founder of a new cluster whose initial state is an [`export`](Self::export). All founders need
    /// the same one. A directory that has imported it before is resumed.
    ///
    /// # Errors
    /// Those of `start`, or if the export is missing or damaged, or the directory has other data.
    pub async fn import(
        config: ServerConfig,
        export: impl Into<PathBuf>,
        machine: M,
    ) -> Result<Self, ServerError> {
        let (settings, directory, export) =
            (config.settings.clone(), config.directory.clone(), export.into());
        let import = move || {
            let failed = |reason: &dyn fmt::Display| {
                StartError::Disk(DiskError::Failed(format!("{}: {reason}", export.display())))
            };
            export.read_dir().map_err(|error| failed(&error))?;
            let source = OsDisk::open(&export).map_err(|error| failed(&error))?;
            crate::import(&settings, GroupId(1), &source, Disks::directory(directory)?).map(drop)
        };
        blocking(import).await.map_err(ServerError::Start)?;
        Self::start(config, Start::Resume, machine).await
    }

    async fn launch(
        config: ServerConfig,
        open: impl FnOnce(Settings, Disks<OsDisk>) -> Result<(Core<M>, SharedStorage), StartError>
        + Send
        + 'static,
    ) -> Result<Self, ServerError> {
        config.settings.validate().map_err(ServerError::Start)?;
        let ((calls, arriving), (packets, inbound)) =
            (mpsc::channel(QUEUE_LENGTH), mpsc::channel(QUEUE_LENGTH));
        let transport = Transport::bind(&config, packets).await.map_err(ServerError::Network)?;
        let ServerConfig { mut settings, directory, on_event, listen, .. } = config;
        settings.host.seed ^= random() as u64;
        let (service, storage) = match blocking(|| open(settings, Disks::directory(directory)?)).await {
            Ok(opened) => opened,
            Err(error) => {
                transport.close().await;
                return Err(ServerError::Start(error));
            }
        };
        let (failure, terms_led, epoch) =
            (watch::Sender::default(), watch::Sender::default(), Instant::now());
        let listeners = Arc::new(Mutex::new(Some(JoinSet::new())));
        let shared = Shared {
            failure: failure.subscribe(),
            terms_led: terms_led.subscribe(),
            certificates: transport.certificates.clone(),
            listen,
            listeners: Arc::clone(&listeners),
            on_event: Arc::clone(&on_event),
        };
        let (tasks, streams, next_report) = (JoinSet::new(), BTreeMap::new(), epoch);
        let driver = Driver {
            service,
            storage,
            transport,
            epoch,
            on_event,
            failure,
            terms_led,
            listeners,
            tasks,
            streams,
            next_report,
        };
        tokio::spawn(driver.run(arriving, inbound));
        Ok(Self { calls, shared: Arc::new(shared), group: GroupId(1) })
    }

    /// A handle to the same member whose requests go to another group.
    #[must_use]
    pub fn group(&self, group: GroupId) -> Self {
        Self { group, ..self.clone() }
    }

    /// Applies a command at most once, across any number of leader changes.
    ///
    /// # Errors
    /// See [`ServiceError`]. After `Unknown`, another call may apply it twice.
    pub async fn propose(
        &self,
        command: impl Encode<M::Command>,
    ) -> Result<Response<M::Reply>, ServiceError> {
        let command = command.encode_command();
        self.call(|service, group, to| {
            service.submit_command(group, Session::Member, command, Caller::Local(Responder::Reply(to)));
        })
        .await?
    }

    /// Proposes in a client session: within the session timeout, a retry at any member gets the first reply. Increment `sequence` by
    /// one for each command. Concurrent commands may be applied in any order.
    ///
    /// # Errors
    /// See [`ServiceError`].
    pub async fn propose_once(
        &self,
        client: &str,
        sequence: u64,
        command: impl Encode<M::Command>,
    ) -> Result<Response<M::Reply>, ServiceError> {
        let (client, command) = (client.to_owned(), command.encode_command());
        self.call(move |service, group, to| {
            service.submit_command(
                group,
                service.named_session(&client, sequence),
                command,
                Caller::Local(Responder::Reply(to)),
            );
        })
        .await?
    }

    /// A linearizable read of the local replica.
    ///
    /// # Errors
    /// See [`ServiceError`].
    pub async fn read(&self, query: M::Query) -> Result<Response<M::Reply>, ServiceError> {
        self.call(|service, group, to| service.read(group, query, Responder::Reply(to))).await?
    }

    /// A read of the local replica that may be stale, as far as `consistency` allows.
    ///
    /// # Errors
    /// See [`ServiceError`].
    pub async fn read_with(
        &self,
        query: M::Query,
        consistency: ReadConsistency,
    ) -> Result<Response<M::Reply>, ServiceError> {
        self.call(move |service, group, to| {
            service.read_with(group, query, consistency, Responder::Reply(to));
        })
        .await?
    }

    /// Writes the group's current state into a new or empty directory, while the group goes on. Returns the last entry that it includes.
    ///
    /// # Errors
    /// Those of a read, or `Refused` if the directory cannot be written.
    pub async fn export(&self, directory: impl AsRef<Path>) -> Result<Index, ServiceError> {
        let directory = directory.as_ref().to_owned();
        let export = self.call(|service, group, to| service.export(group, Responder::Export(to))).await??;
        blocking(move || {
            let write = || -> Result<_, SnapshotError> {
                DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
                export.write(&mut OsDisk::open(&std::path::absolute(&directory)?)?)
            };
            write().map_err(|error| {
                ServiceError::Refused(format!("cannot export to {}: {error}", directory.display()))
            })
        })
        .await
    }

    /// Changes the group's members or leader.
    ///
    /// # Errors
    /// See [`ServiceError`]. It is safe to retry.
    pub async fn change(&self, change: Change) -> Result<(), ServiceError> {
        if let Change::AddVoter(_, address) | Change::AddLearner(_, address) = &change {
            parse_address(address).map_err(ServiceError::Refused)?;
        }
        self.call(|service, group, to| service.change(group, change, Responder::Done(to))).await?
    }

    /// Starts this member's replica of a new or stored group.
    ///
    /// # Errors
    /// If the replica already runs or was removed, or its data is missing or beyond repair.
    pub async fn add_group(&self, group: GroupId, start: Start, machine: M) -> Result<(), ServiceError> {
        self.call(move |service, _, to| service.add_group(group, start, machine, Responder::Done(to))).await?
    }

    /// Permanently deletes this member's replica of a group. If the group continues elsewhere, first use [`Change::Remove`].
    ///
    /// # Errors
    /// If the group is being added or removed, or the log fails. The call waits while the disk is full.
    pub async fn remove_group(&self, group: GroupId) -> Result<(), ServiceError> {
        self.call(move |service, _, to| service.remove_group(group, Responder::Done(to))).await?
    }

    /// The stored groups, started or not.
    ///
    /// # Errors
    /// If the member has stopped.
    pub async fn groups(&self) -> Result<Vec<GroupId>, ServiceError> {
        self.call(|service, _, to| _ = to.send(service.groups())).await
    }

    /// The group's leader, members, progress, lag and silence; `None` if it does not run here.
    pub async fn metrics(&self) -> Option<GroupMetrics> {
        self.call(|service, group, to| _ = to.send(service.metrics(group))).await.ok()?
    }

    /// A member's latest known address.
    pub async fn address(&self, id: ReplicaId) -> Option<String> {
        self.call(move |service, _, to| _ = to.send(service.address(id).map(str::to_owned))).await.ok()?
    }

    /// Starts compacting the group's log.
    pub async fn compact(&self) {
        let group = self.group;
        _ = self.calls.send(Box::new(move |service| service.compact(group))).await;
    }

    /// Waits until a replica has failed, in recovery or later, or the member has stopped. Report the error and restart.
    pub async fn failure(&self) -> ServerError {
        let reason = self
            .shared
            .failure
            .clone()
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|reason| reason.clone());
        ServerError::Replica(reason.unwrap_or_else(|| "the member has shut down or panicked".into()))
    }

    /// Transfers all leaderships, fails the pending requests, and frees the directory and the port. Exiting without this call is safe.
    pub async fn shut_down(&self) {
        let transfers = self.call(|service, _, to| {
            let mut results = Vec::new();
            for group in service.groups() {
                if service.metrics(group).is_some_and(|it| it.status.role.role == RoleKind::Leader) {
                    let (done, result) = oneshot::channel();
                    service.change(group, Change::TransferLeadership(None), Responder::Done(done));
                    results.push(result);
                }
            }
            _ = to.send((service.settings.host.timing.election, results));
        });
        if let Ok((election, results)) = transfers.await {
            let all = async {
                for result in results {
                    _ = result.await;
                }
            };
            _ = timeout(election, all).await;
        }
        _ = self.calls.send(Box::new(Service::shut_down)).await;
        _ = self.shared.failure.clone().wait_for(|_| false).await;
    }

    async fn call<R: Send + 'static>(
        &self,
        call: impl FnOnce(&mut Core<M>, GroupId, oneshot::Sender<R>) + Send + 'static,
    ) -> Result<R, ServiceError> {
        let ((to, result), group) = (oneshot::channel(), self.group);
        self.calls
            .send(Box::new(move |service| call(service, group, to)))
            .await
            .map_err(|_| ServiceError::NotHere)?;
        result.await.map_err(|_| ServiceError::Unknown)
    }
}

impl<M: Application> Clone for Server<M> {
    fn clone(&self) -> Self {
        Self { calls: self.calls.clone(), shared: Arc::clone(&self.shared), group: self.group }
    }
}

impl<M: Application> fmt::Debug for Server<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("group", &self.group).finish_non_exhaustive()
    }
}
