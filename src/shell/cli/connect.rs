//! Builds a client from flags and the environment.

use std::{env, path::PathBuf, time::Duration};

use kotoba_client::{Client, ClientOptions};
use kotoba_graph::Cid;
use kotoba_placement::PartitionId;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::config::TlsConfig,
};

use super::args::{ConnectArgs, RequestArgs, TlsArgs};

const ENDPOINTS: &str = "KOTOBA_ENDPOINTS";
pub(super) const DEFAULT_ADDRESS: &str = "127.0.0.1:8080";

/// A client for one command.
pub(super) async fn connect(args: ConnectArgs) -> Result<Client, ClusterError> {
    connect_with(args, ClientOptions::default()).await
}

/// A client for one write. A retry uses the ids of the original request.
pub(super) async fn connect_to_write(
    args: ConnectArgs,
    request: &RequestArgs,
) -> Result<Client, ClusterError> {
    let options = ClientOptions { client_id: request.client_id.clone(), ..ClientOptions::default() };
    connect_with(args, options).await
}

/// A client with a short timeout, for status commands.
pub(super) async fn connect_briefly(args: ConnectArgs) -> Result<Client, ClusterError> {
    let options = ClientOptions { deadline: Duration::from_secs(3), ..ClientOptions::default() };
    connect_with(args, options).await
}

async fn connect_with(args: ConnectArgs, mut options: ClientOptions) -> Result<Client, ClusterError> {
    let database = args.database_name();
    options.tls = tls(args.tls)?;
    let endpoints = args.endpoints.unwrap_or_else(|| endpoints_from(env::var(ENDPOINTS).ok()));
    let client = match super::password::credentials(args.user, args.password_file)? {
        Some(credentials) => Client::connect_as(endpoints, options, credentials).await,
        None => Client::connect(endpoints, options).await,
    }?;
    match database {
        Some(name) => client.database(&name).await,
        None => Ok(client),
    }
}

impl ConnectArgs {
    pub(super) fn database_name(&self) -> Option<String> {
        self.database.clone().or_else(|| env::var("KOTOBA_DATABASE").ok().filter(|name| !name.is_empty()))
    }
}

fn endpoints_from(environment: Option<String>) -> Vec<String> {
    let listed = environment.unwrap_or_default();
    let endpoints: Vec<String> =
        listed.split(',').map(str::trim).filter(|endpoint| !endpoint.is_empty()).map(str::to_owned).collect();
    if endpoints.is_empty() { vec![DEFAULT_ADDRESS.to_owned()] } else { endpoints }
}

/// All three files or none.
pub(super) fn tls(args: TlsArgs) -> Result<Option<TlsConfig>, ClusterError> {
    let file = |flag: Option<PathBuf>, name: &str| flag.or_else(|| env::var_os(name).map(Into::into));
    let tls = TlsConfig::from_parts(
        file(args.tls_cert, "KOTOBA_TLS_CERT"),
        file(args.tls_key, "KOTOBA_TLS_KEY"),
        file(args.tls_ca, "KOTOBA_TLS_CA"),
    );
    Ok(tls?)
}

/// Parses a CID, so that a bad one fails before any request.
pub(super) fn cid(text: &str) -> Result<Cid, ClusterError> {
    text.parse()
        .map_err(|error| ClusterError::new(ErrorCode::MalformedCid, format!("{text:?} is no CID: {error}")))
}

pub(super) fn partition(number: Option<u32>) -> Option<PartitionId> {
    number.map(PartitionId)
}

/// Whether a request has failed because the database no longer has so many partitions.
pub(super) async fn is_repartitioned(client: &Client, partitions: u32, error: &ClusterError) -> bool {
    error.what().contains(&*kotoba_rpc::net::database::repartitioned().what())
        || client.refresh().await.is_ok_and(|cluster| cluster.partition_count != partitions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_come_from_the_environment_or_are_the_default() {
        assert_eq!(endpoints_from(Some("a:1, b:2,".into())), ["a:1", "b:2"]);
        assert_eq!(endpoints_from(Some(" ".into())), [DEFAULT_ADDRESS]);
        assert_eq!(endpoints_from(None), [DEFAULT_ADDRESS]);
    }
}
