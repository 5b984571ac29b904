//! Reading and changing a control group's [`Registers`] from any node.
//!
//! `DatabaseState::registers` has what a node knows. Each timestamp comes with the latest registers.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use kotoba_base::limits::OPERATION_BYTES_MAX;
use kotoba_consensus::raft::GroupId;
use kotoba_db_cluster_proto::v1;
use kotoba_node::routing::{Route, Router};
use kotoba_placement::{LevelCommand, Register, RegisterChange, Registers};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net,
    wire::errors,
};
use kotoba_runtime::left;
use tokio::time::{sleep, timeout};

use crate::{
    backoff::PAUSE, commit::proposal::RESPONSE_TIMEOUT, manager::random_bytes,
    timestamp::client::TimestampClient,
};

/// A node's access to the registers.
#[derive(Debug)]
pub(crate) struct RegisterClient {
    router: Arc<Router>,
    timestamps: Arc<TimestampClient>,
}

impl RegisterClient {
    pub(crate) fn new(router: Arc<Router>, timestamps: Arc<TimestampClient>) -> Self {
        Self { router, timestamps }
    }

    /// The registers with every change that was acknowledged before the call.
    ///
    /// # Errors
    /// If the meta group has no leader.
    pub(crate) fn latest_registers(&self) -> BoxFuture<'_, Result<Arc<Registers>, ClusterError>> {
        Box::pin(async move {
            let until = self.router.deadline();
            self.timestamps.allocate_timestamp(until).await?;
            Ok(self.router.handle.database.registers())
        })
    }

    /// Replaces a register by compare-and-set. `change` is called again after a concurrent change. Returns false if it changes
    /// nothing.
    ///
    /// # Errors
    /// That of `change`, or if the meta group does not respond.
    pub(crate) async fn change_register(
        &self,
        register: Register,
        mut change: impl FnMut(&[u8]) -> Result<Option<Vec<u8>>, ClusterError> + Send,
    ) -> Result<bool, ClusterError> {
        // Each lost round was won by another change, so there is progress.
        loop {
            let known = self.latest_registers().await?;
            let Some(value) = change(known.get(register))? else { return Ok(false) };
            if value.len() > OPERATION_BYTES_MAX {
                let what = format!(
                    "{register:?} would have {} bytes, {OPERATION_BYTES_MAX} are possible",
                    value.len()
                );
                return Err(ClusterError::new(ErrorCode::TooLarge, what));
            }
            let writer = u64::from_le_bytes(random_bytes()?);
            if self.is_made(&RegisterChange { register, read: known.version(), writer, value }).await? {
                return Ok(true);
            }
        }
    }

    /// A version of the registers that no other call gets, on any node. It changes no value.
    ///
    /// # Errors
    /// If the meta group does not respond.
    pub(crate) async fn claim_register_version(&self) -> Result<u64, ClusterError> {
        loop {
            let (known, register) = (self.latest_registers().await?, Register::Catalogue);
            let (read, writer) = (known.version(), u64::from_le_bytes(random_bytes()?));
            if self
                .is_made(&RegisterChange { register, read, writer, value: known.get(register).to_vec() })
                .await?
            {
                return Ok(read);
            }
        }
    }

    /// Proposes a change until the registers show its outcome.
    async fn is_made(&self, change: &RegisterChange) -> Result<bool, ClusterError> {
        let outcome = || async { self.latest_registers().await.ok()?.has(change) };
        self.propose_until(&LevelCommand::Set(change.clone()), outcome).await
    }

    /// Proposes a compare-and-set until `outcome` knows whether it was made.
    pub(crate) async fn propose_until<F: Future<Output = Option<bool>>>(
        &self,
        command: &LevelCommand,
        outcome: impl Fn() -> F,
    ) -> Result<bool, ClusterError> {
        let request = v1::SetRegisterRequest { change: command.encode().into() };
        let (until, mut attempt) = (self.router.deadline(), 0);
        while !left(until).is_zero() {
            // The response may be lost, and says less than the registers do.
            let _ = timeout(RESPONSE_TIMEOUT, self.propose_change(request.clone(), attempt)).await;
            if let Some(is_made) = outcome().await {
                return Ok(is_made);
            }
            attempt += 1;
            sleep(PAUSE).await;
        }
        let what = "whether the meta group has made the change is not known";
        Err(ClusterError::new(ErrorCode::UnknownOutcome, what))
    }

    async fn propose_change(&self, request: v1::SetRegisterRequest, attempt: u32) -> Option<()> {
        let routing = &self.router.routing;
        match routing.route(GroupId::META, attempt) {
            Route::Here => self.serve_set_register(request).await.ok().map(drop),
            Route::Peer(peer) => {
                let mut client = self.router.channels.transactions(&routing.address(peer)?).ok()?;
                let call = |request| async move { client.set_register(request).await };
                net::within(RESPONSE_TIMEOUT, request, call).await.ok().map(drop)
            }
            Route::Nobody => None,
        }
    }

    /// Proposes a change to the meta group, which this node leads.
    pub(crate) fn serve_set_register(
        &self,
        request: v1::SetRegisterRequest,
    ) -> BoxFuture<'_, Result<v1::SetRegisterResponse, ClusterError>> {
        Box::pin(async move {
            match LevelCommand::decode(&request.change) {
                Ok(LevelCommand::Set(change)) if change.value.len() <= OPERATION_BYTES_MAX => {}
                Ok(LevelCommand::Directory(_) | LevelCommand::Inherit(_))
                    if request.change.len() <= OPERATION_BYTES_MAX => {}
                _ => return Err(errors::malformed("a change of a register cannot be read")),
            }
            let applied = self.router.handle.propose(GroupId::META, request.change).await;
            applied.map(|_| v1::SetRegisterResponse {}).map_err(|_| ClusterError::NoLeader)
        })
    }
}
