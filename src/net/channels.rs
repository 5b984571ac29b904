//! One gRPC channel to each other node, shared by everything that asks it something.

use std::{
    collections::BTreeMap,
    sync::{Mutex, OnceLock},
};

use kotoba_db_cluster_proto::v1::{
    cluster_service_client::ClusterServiceClient, read_service_client::ReadServiceClient,
    transaction_service_client::TransactionServiceClient, user_service_client::UserServiceClient,
};

use crate::{
    error::{ClusterError, ErrorCode},
    limits::{ANSWER_MESSAGE_BYTES_MAX, GRPC_MESSAGE_BYTES_MAX},
    net::{
        credentials::{Caller, Signature, Signed},
        serve::endpoint,
        tls::{Tls, whole_story},
    },
    types::config::NetworkTuning,
};

/// Addresses remembered at most. Members are few; more than that are stale ones.
const CHANNELS_MAX: usize = 1024;

/// A pool of channels by address. Channels connect when first used and reconnect by themselves.
#[derive(Debug)]
pub(crate) struct Channels {
    tls: Option<Tls>,
    network: NetworkTuning,
    signature: OnceLock<Signature>,
    pool: Mutex<BTreeMap<String, Signed>>,
}

impl Channels {
    pub(crate) fn new(tls: Option<Tls>, network: NetworkTuning) -> Self {
        Self { tls, network, signature: OnceLock::new(), pool: Mutex::default() }
    }

    /// Calls are those of the member with this data directory from now on.
    pub(crate) fn sign_as(&self, directory: [u8; 16]) {
        self.signature.get_or_init(|| Caller::Member(directory).signature());
        self.pool.lock().expect("no holder of this lock panics").clear();
    }

    /// A client of the services that applications use, at `HOST:PORT`.
    pub(crate) fn cluster(&self, address: &str) -> Result<ClusterServiceClient<Signed>, ClusterError> {
        let client = ClusterServiceClient::new(self.channel(address)?);
        let client = client.max_decoding_message_size(ANSWER_MESSAGE_BYTES_MAX);
        Ok(client.max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX))
    }

    /// A client of the service that nodes use for reads, at `HOST:PORT`.
    pub(crate) fn reads(&self, address: &str) -> Result<ReadServiceClient<Signed>, ClusterError> {
        let client = ReadServiceClient::new(self.channel(address)?);
        let client = client.max_decoding_message_size(ANSWER_MESSAGE_BYTES_MAX);
        Ok(client.max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX))
    }

    /// A client of the service for transactions, at `HOST:PORT`.
    pub(crate) fn transactions(
        &self,
        address: &str,
    ) -> Result<TransactionServiceClient<Signed>, ClusterError> {
        let client = TransactionServiceClient::new(self.channel(address)?);
        let client = client.max_decoding_message_size(ANSWER_MESSAGE_BYTES_MAX);
        Ok(client.max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX))
    }

    /// A client of the service for users, at `HOST:PORT`.
    pub(crate) fn users(&self, address: &str) -> Result<UserServiceClient<Signed>, ClusterError> {
        Ok(UserServiceClient::new(self.channel(address)?))
    }

    fn channel(&self, address: &str) -> Result<Signed, ClusterError> {
        let mut pool = self.pool.lock().expect("no holder of this lock panics");
        if let Some(channel) = pool.get(address) {
            return Ok(channel.clone());
        }
        let endpoint = endpoint(address, self.tls.as_ref(), &self.network).map_err(|error| {
            let what = format!("{address} is no address of a node: {}", whole_story(&error));
            ClusterError::new(ErrorCode::Network, what)
        })?;
        if pool.len() >= CHANNELS_MAX {
            pool.clear();
        }
        let channel = Signed::new(endpoint.connect_lazy(), self.signature.get().cloned().unwrap_or_default());
        pool.insert(address.to_owned(), channel.clone());
        Ok(channel)
    }
}
