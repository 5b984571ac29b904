//! A connection pool with one shared gRPC channel per peer.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex, MutexGuard, OnceLock},
};

use bytes::Bytes;
use kotoba_base::limits::{ANSWER_MESSAGE_BYTES_MAX, GRPC_MESSAGE_BYTES_MAX};
use kotoba_db_cluster_proto::v1::{
    cluster_service_client::ClusterServiceClient, copy_service_client::CopyServiceClient,
    read_service_client::ReadServiceClient, replication_service_client::ReplicationServiceClient,
    transaction_service_client::TransactionServiceClient, user_service_client::UserServiceClient,
};
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_placement::database::{DatabaseId, LayoutId};
use kotoba_runtime::MutexExt as _;
use tokio::sync::watch;
use tonic::transport::Channel;

use super::database::DatabaseRef;
use crate::{
    net::{
        credentials::{Caller, Signature, Signed},
        path::{Path, Tunnel},
        secret::ClusterSecret,
        serve::endpoint,
        tls::{Tls, error_chain},
    },
    types::config::NetworkTuning,
};

/// The pool's capacity. Clusters are small, so a larger pool would hold stale addresses.
const CHANNELS_MAX: usize = 1024;

/// Proves a member's identity to the others.
pub trait Prover: fmt::Debug + Send + Sync {
    /// `None`: no member is known at that address.
    fn proof_for(&self, address: &str) -> Option<Bytes>;
}

/// A pool of channels by address. Channels connect when first used and reconnect by themselves.
#[derive(Debug)]
pub struct Channels {
    tls: Option<Tls>,
    network: NetworkTuning,
    signature: OnceLock<Signature>,
    prover: OnceLock<Arc<dyn Prover>>,
    pool: Arc<Mutex<Pool>>,
}

#[derive(Debug, Default)]
struct Pool {
    channels: BTreeMap<String, PooledChannel>,
    /// Tunnels for the addresses that are not dialled directly.
    tunnels: BTreeMap<String, Arc<dyn Tunnel>>,
}

#[derive(Debug)]
struct PooledChannel {
    channel: Channel,
    abandon: watch::Sender<bool>,
    was_used: bool,
}

impl Channels {
    pub fn new(tls: Option<Tls>, network: NetworkTuning) -> Self {
        Self { tls, network, signature: OnceLock::new(), prover: OnceLock::new(), pool: Arc::default() }
    }

    /// Shares this pool, but addresses calls to one database layout.
    #[must_use]
    pub fn of_layout(&self, layout: LayoutId) -> Self {
        // Between members, the database header carries a layout id.
        let id = DatabaseId(layout.0);
        let signature = self.signature.get().cloned().unwrap_or_default().with_database(&DatabaseRef::Id(id));
        Self {
            tls: self.tls.clone(),
            network: self.network.clone(),
            signature: signature.into(),
            prover: self.prover.clone(),
            pool: Arc::clone(&self.pool),
        }
    }

    /// Authenticates later calls as the member with this data directory.
    pub fn sign_as(&self, directory: [u8; 16], secret: Option<&ClusterSecret>, prover: Arc<dyn Prover>) {
        self.prover.get_or_init(|| prover);
        self.signature.get_or_init(|| Caller::Member(directory).signature().with_secret(secret));
    }

    /// The proof that calls to an address carry.
    pub fn proof_for(&self, address: &str) -> Option<Bytes> {
        self.prover.get()?.proof_for(address)
    }

    /// Routes calls to `address` through `tunnel`, and fails those in flight on the broken path. `None` restores the direct path and lets
    /// calls in flight finish.
    pub fn reroute(&self, address: &str, tunnel: Option<Arc<dyn Tunnel>>) {
        let mut pool = self.pool();
        if let Some(former) = pool.channels.remove(address) {
            former.abandon.send_replace(tunnel.is_some());
        }
        pool.tunnels.remove(address);
        pool.tunnels.extend(tunnel.map(|tunnel| (address.to_owned(), tunnel)));
    }

    /// Returns and clears the flag that says whether `address` was called.
    pub fn take_used(&self, address: &str) -> bool {
        self.pool().channels.get_mut(address).is_some_and(|pooled| std::mem::take(&mut pooled.was_used))
    }

    /// A client of the services that applications use, at `HOST:PORT`.
    pub fn cluster(&self, address: &str) -> Result<ClusterServiceClient<Signed>, ClusterError> {
        let client = ClusterServiceClient::new(self.channel(address)?);
        let client = client.max_decoding_message_size(ANSWER_MESSAGE_BYTES_MAX);
        Ok(client.max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX))
    }

    /// A client of the service that nodes use for reads, at `HOST:PORT`.
    pub fn reads(&self, address: &str) -> Result<ReadServiceClient<Signed>, ClusterError> {
        let client = ReadServiceClient::new(self.channel(address)?);
        let client = client.max_decoding_message_size(ANSWER_MESSAGE_BYTES_MAX);
        Ok(client.max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX))
    }

    pub fn copies(&self, address: &str) -> Result<CopyServiceClient<Signed>, ClusterError> {
        Ok(CopyServiceClient::new(self.channel(address)?).max_decoding_message_size(ANSWER_MESSAGE_BYTES_MAX))
    }

    /// A client of the service for transactions, at `HOST:PORT`.
    pub fn transactions(&self, address: &str) -> Result<TransactionServiceClient<Signed>, ClusterError> {
        let client = TransactionServiceClient::new(self.channel(address)?);
        let client = client.max_decoding_message_size(ANSWER_MESSAGE_BYTES_MAX);
        Ok(client.max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX))
    }

    /// A client of the replication status service at `HOST:PORT`.
    pub fn replication(&self, address: &str) -> Result<ReplicationServiceClient<Signed>, ClusterError> {
        Ok(ReplicationServiceClient::new(self.channel(address)?))
    }

    /// A client of the service for users, at `HOST:PORT`.
    pub fn users(&self, address: &str) -> Result<UserServiceClient<Signed>, ClusterError> {
        Ok(UserServiceClient::new(self.channel(address)?))
    }

    fn channel(&self, address: &str) -> Result<Signed, ClusterError> {
        let mut signature = self.signature.get().cloned().unwrap_or_default();
        if let Some(proof) = self.proof_for(address) {
            signature = signature.with_proof(&proof);
        }
        Ok(Signed::new(self.pooled(address)?, signature))
    }

    fn pooled(&self, address: &str) -> Result<Channel, ClusterError> {
        let mut pool = self.pool();
        if let Some(pooled) = pool.channels.get_mut(address) {
            pooled.was_used = true;
            return Ok(pooled.channel.clone());
        }
        let endpoint = endpoint(address, self.tls.as_ref(), &self.network).map_err(|error| {
            let what = format!("{address} is no address of a node: {}", error_chain(&error));
            ClusterError::new(ErrorCode::Network, what)
        })?;
        if pool.channels.len() >= CHANNELS_MAX {
            pool.channels.clear();
        }
        let (abandon, abandoned) = watch::channel(false);
        let path = Path { tunnel: pool.tunnels.get(address).cloned(), abandoned: Some(abandoned) };
        let channel = endpoint.over(path).connect_lazy();
        pool.channels
            .insert(address.to_owned(), PooledChannel { channel: channel.clone(), abandon, was_used: true });
        Ok(channel)
    }

    fn pool(&self) -> MutexGuard<'_, Pool> {
        self.pool.locked()
    }
}
