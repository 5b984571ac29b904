//! Clients for databases other than the default one.

use std::time::Duration;

use kotoba_db_cluster_proto::v1::copy_service_client::CopyServiceClient;
use kotoba_rpc::{
    error::ClusterError,
    net::{
        credentials::Signed,
        database::{DatabaseRef, PARTITIONS_HEADER, split_id},
    },
};
use kotoba_runtime::Backoff;

use super::{
    Client,
    failure::{self, CallKind, RetryState},
};

/// The minimum time for which a bulk load's call is retried. One hung node uses up a whole deadline.
const LOAD_RETRIES: Duration = Duration::from_mins(1);

impl Client {
    /// Adds the partition count, so that a node refuses the request after a repartitioning.
    pub(super) fn with_partition_count<M>(&self, mut request: tonic::Request<M>) -> tonic::Request<M> {
        if let Some(count) = self.routes().first_count {
            request.metadata_mut().insert(PARTITIONS_HEADER, count.into());
        }
        request
    }

    /// A new client of the same database, which may scan the partitions that a repartitioning has made. This client's scans are refused
    /// from then on, because its caller may still count the old partitions.
    ///
    /// # Errors
    /// No answer within the deadline.
    pub async fn in_current_layout(&self) -> Result<Self, ClusterError> {
        let signature = self.shared.channels.signature.clone();
        let client = Self::unconnected(self.addresses_to_try(), self.shared.options.clone(), signature)?;
        if let Some(name) = self.shared.database.get() {
            client.shared.database.get_or_init(|| name.clone());
        }
        client.refresh().await?;
        Ok(client)
    }

    /// Makes an idempotent call of a bulk load, and retries on other nodes.
    #[doc(hidden)]
    pub async fn call_load<T, F>(
        &self,
        call: impl Fn(CopyServiceClient<Signed>) -> F,
    ) -> Result<T, ClusterError>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let (began, time_limit) =
            (tokio::time::Instant::now(), self.shared.options.deadline.max(LOAD_RETRIES));
        let (mut retry, mut backoff) = (RetryState::default(), Backoff::default());
        loop {
            let address = self.target(None);
            let error = match self
                .call_once(CallKind::Write, &address, call(self.shared.channels.copies(&address)?))
                .await
            {
                Err(error) if failure::is_retryable(&error) => error,
                settled => return settled,
            };
            retry.record_failure(error.clone());
            if began.elapsed() >= time_limit || retry.is_denial_final(self.routes().addresses().len()) {
                return Err(retry.into_last().unwrap_or(error));
            }
            self.avoid(&address);
            tokio::time::sleep(backoff.next_pause()).await;
        }
    }

    /// A client of a database of the same cluster, with this one's options and credentials. It has its own connections and session.
    ///
    /// It is bound to the database and not to its name: after a drop it fails, even if the name is used again. The roles that it
    /// grants and revokes are those in this database.
    ///
    /// # Errors
    ///
    /// [`ErrorCode::DatabaseNotFound`](kotoba_rpc::error::ErrorCode::DatabaseNotFound), also if the user has no role in it; or if no node
    /// answers.
    pub async fn database(&self, name: &str) -> Result<Self, ClusterError> {
        let of = |database: &DatabaseRef| {
            let signature = self.shared.channels.signature.clone().with_database(database);
            Self::unconnected(self.addresses_to_try(), self.shared.options.clone(), signature)
        };
        let named = DatabaseRef::name(name);
        let config = of(&named)?.refresh().await?;
        let id = split_id(&config.cluster_id).1;
        // In the header, this prefix would name a database by its id.
        if name.starts_with('#') {
            return Err(named.not_found());
        }
        let client = of(&DatabaseRef::Id(id))?;
        client.shared.database.get_or_init(|| name.to_ascii_lowercase());
        client.routes().learn(&config);
        Ok(client)
    }
}
