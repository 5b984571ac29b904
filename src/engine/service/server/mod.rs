//! [`Server`]: a [`Service`] on tokio and tonic.

mod config;
mod driver;
mod transport;

use std::{collections::BTreeMap, fmt, panic, time::Duration};

use bytes::Bytes;
use kotoba_consensus::raft::RoleKind;
use kotoba_host::{Disks, GroupId, GroupMetrics, ReplicaId, Response, Start};
use tokio::{
    sync::{mpsc, oneshot, watch},
    task::{JoinSet, spawn_blocking},
    time::{Instant, timeout},
};

pub use self::config::{Security, ServerConfig, ServerError, ServerEvent};
use self::{
    driver::{Call, Core, Driver, QUEUE_LENGTH, Responder},
    transport::{Transport, parse_address},
};
use crate::{Change, Service, ServiceError, ServiceMachine};

/// A handle to a running member. Its requests go to one group, initially `GroupId(1)`.
///
/// Clones are cheap, and the member stops when the last one is dropped. Dropping a request's future does not cancel the request.
pub struct Server<M: ServiceMachine> {
    calls: mpsc::Sender<Call<M>>,
    failure: watch::Receiver<Option<String>>,
    group: GroupId,
}

impl<M: ServiceMachine<Query: Send, Reply: Send, Snapshot: Send> + Send + 'static> Server<M> {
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
        config.settings.validate().map_err(ServerError::Start)?;
        #[expect(
            clippy::disallowed_methods,
            reason = "a directory that was copied back must not repeat a session"
        )]
        let entropy = getrandom::u64()
            .map_err(|error| ServerError::Replica(format!("the system gives no random numbers: {error}")))?;
        let ((calls, arriving), (packets, inbound)) =
            (mpsc::channel(QUEUE_LENGTH), mpsc::channel(QUEUE_LENGTH));
        let transport = Transport::bind(&config, packets).await?;
        let ServerConfig { mut settings, directory, on_event, .. } = config;
        settings.host.seed ^= entropy;
        let opened =
            spawn_blocking(|| Service::open(settings, Disks::directory(directory)?, Duration::ZERO)).await;
        let (service, storage) = match opened.unwrap_or_else(|error| panic::resume_unwind(error.into_panic()))
        {
            Ok((service, storage)) => (service, storage.shared()),
            Err(error) => {
                transport.close().await;
                return Err(ServerError::Start(error));
            }
        };
        let ((failure, watcher), epoch) = (watch::channel(None), Instant::now());
        let (tasks, streams) = (JoinSet::new(), BTreeMap::new());
        let driver = Driver {
            service,
            storage,
            transport,
            epoch,
            on_event,
            failure,
            tasks,
            streams,
            next_report: epoch,
        };
        tokio::spawn(driver.run(arriving, inbound));
        Ok(Self { calls, failure: watcher, group: GroupId(1) })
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
    pub async fn propose(&self, command: impl AsRef<[u8]>) -> Result<Response<M::Reply>, ServiceError> {
        let command = Bytes::copy_from_slice(command.as_ref());
        self.call(|service, group, to| service.propose(group, command, Responder::Reply(to))).await?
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
        command: impl AsRef<[u8]>,
    ) -> Result<Response<M::Reply>, ServiceError> {
        let (client, command) = (client.to_owned(), Bytes::copy_from_slice(command.as_ref()));
        self.call(move |service, group, to| {
            service.propose_once(group, &client, sequence, command, Responder::Reply(to));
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
        let reason =
            self.failure.clone().wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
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
        _ = self.failure.clone().wait_for(|_| false).await;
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

impl<M: ServiceMachine> Clone for Server<M> {
    fn clone(&self) -> Self {
        Self { calls: self.calls.clone(), failure: self.failure.clone(), group: self.group }
    }
}

impl<M: ServiceMachine> fmt::Debug for Server<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("group", &self.group).finish_non_exhaustive()
    }
}
