//! The key-value store of the examples on `service::Server` with default settings, behind etcd's `Put` call.

#[path = "../../../examples/kv/store.rs"]
mod store;

use std::{convert::Infallible, net::SocketAddr, path::PathBuf};

use clap::Args;
use kotoba_db_cluster::service::{Change, ReplicaId, Server, ServerConfig, Settings};
use tonic::{Request, Response, Status, body::Body, codegen::http};
use tonic_prost::ProstCodec;
use tower::service_fn;

use self::store::Store;
use super::etcd::{Nothing, PutRequest};

/// One of the three processes.
#[derive(Debug, Args)]
pub(crate) struct Node {
    #[arg(long)]
    id: u64,
    #[arg(long)]
    directory: PathBuf,
    /// The members' addresses, from id 0 on.
    #[arg(long, value_delimiter = ',')]
    members: Vec<String>,
    /// Where member 0 takes calls, once it leads.
    #[arg(long)]
    address: SocketAddr,
}

pub(crate) fn run(node: Node) -> anyhow::Result<()> {
    tokio::runtime::Runtime::new()?.block_on(async {
        let settings = Settings::new("bench", ReplicaId(node.id), (0..).map(ReplicaId).zip(node.members));
        let start = settings.bootstrap();
        let server =
            Server::start(ServerConfig::new(settings, node.directory), start, Store::default()).await?;
        if node.id > 0 {
            return Err(server.failure().await.into());
        }
        server.read("".into()).await?;
        server.change(Change::TransferLeadership(Some(ReplicaId(0)))).await?;
        let service = service_fn(move |request| call(server.clone(), request));
        Ok(tonic::transport::Server::builder().serve(node.address, service).await?)
    })
}

async fn call(
    server: Server<Store>,
    request: http::Request<Body>,
) -> Result<http::Response<Body>, Infallible> {
    let put = service_fn(|request: Request<PutRequest>| put(&server, request.into_inner()));
    Ok(tonic::server::Grpc::new(ProstCodec::<Nothing, PutRequest>::default()).unary(put, request).await)
}

async fn put(
    server: &Server<Store>,
    PutRequest { key, value }: PutRequest,
) -> Result<Response<Nothing>, Status> {
    let done = server.propose([b"put", &key[..], &value].join(&b' ')).await;
    done.map(|_| Response::new(Nothing {})).map_err(|error| Status::unavailable(error.to_string()))
}
