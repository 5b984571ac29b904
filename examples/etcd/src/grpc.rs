//! etcd's gRPC methods, as commands and queries of the engine. Any member serves any request.

use std::{convert::Infallible, net::SocketAddr, sync::Arc, time::Duration};

use bytes::{Buf, BufMut};
use kotoba_db_cluster::service::{self, *};
use prost::Message;
use tokio::{
    sync::{mpsc, watch},
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Request, Status, Streaming,
    body::Body,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    codegen::http,
    server::Grpc,
};
use tower::service_fn;

use crate::{
    Etcd, Query,
    error::{no_leader, write_failed},
    machine::encode,
    proto::*,
};

/// The default of etcd's `--max-request-bytes`.
pub(crate) const REQUEST_BYTES_MAX: usize = 3 << 19;
/// How long a member may know no leader before it turns away the clients that require one.
const LEADERLESS_MAX: Duration = Duration::from_secs(3);

pub(crate) type Responses = mpsc::Sender<Result<Bytes, Status>>;

/// A running member.
pub struct Member {
    pub server: Server<Etcd>,
    /// The fields of a response's header that the state machine does not know.
    header: watch::Receiver<ResponseHeader>,
    has_leader: watch::Receiver<bool>,
}

impl Member {
    /// Founds the cluster, resumes from the directory, or rejoins after its loss: the engine finds out which.
    pub async fn start(mut config: ServerConfig, machine: Etcd) -> Result<Arc<Self>, ServerError> {
        let (cluster_id, member_id) = (config.settings.host.cluster.0, config.settings.id.0);
        let (set_header, header) =
            watch::channel(ResponseHeader { cluster_id, member_id, ..Default::default() });
        let (set_has_leader, has_leader) = watch::channel(false);
        let log = config.on_event;
        config.on_event = Arc::new(move |event| {
            if let ServerEvent::Host(service::Event::Role(_, role)) = event {
                set_header.send_modify(|header| header.raft_term = role.term.0);
                set_has_leader.send_replace(role.leader.is_some());
            }
            log(event);
        });
        let start = config.settings.bootstrap();
        Ok(Arc::new(Self { server: Server::start(config, start, machine).await?, header, has_leader }))
    }

    /// Serves etcd's clients, without TLS or authentication.
    pub async fn serve(self: Arc<Self>, address: SocketAddr) -> Result<(), tonic::transport::Error> {
        let service = service_fn(move |request| Arc::clone(&self).route(request));
        tonic::transport::Server::builder().serve(address, service).await
    }

    async fn route(
        self: Arc<Self>,
        request: http::Request<Body>,
    ) -> Result<http::Response<Body>, Infallible> {
        let needs_leader = request.headers().get("hasleader").is_some_and(|value| value == "true");
        if needs_leader && !self.await_leader().await {
            return Ok(no_leader().into_http());
        }
        let uri = request.uri().clone();
        let method = uri.path().strip_prefix("/etcdserverpb.").unwrap_or_default();
        let mut grpc = Grpc::new(BytesCodec(self.header.clone()));
        Ok(if let "Watch/Watch" | "Lease/LeaseKeepAlive" = method {
            let open = service_fn(|request: Request<_>| {
                let responses = Arc::clone(&self).stream(method, request.into_inner(), needs_leader);
                async { Ok(tonic::Response::new(responses)) }
            });
            grpc.streaming(open, request).await
        } else {
            let call = service_fn(|request: Request<_>| async {
                self.unary(method, request.into_inner()).await.map(tonic::Response::new)
            });
            grpc.unary(call, request).await
        })
    }

    async fn unary(&self, method: &str, request: Bytes) -> Result<Bytes, Status> {
        let command = match method {
            "KV/Range" => {
                let range: RangeRequest = decode(request)?;
                return Ok(self.read(range.serializable, Query::Range(range)).await?.value);
            }
            "KV/Txn" => {
                let txn: TxnRequest = decode(request)?;
                if txn.only_ranges(|_| true) {
                    // Comparisons alone do not ask for a stale read.
                    let has_ops = !txn.only_ranges(|_| false);
                    let serializable = has_ops && txn.only_ranges(|range| range.serializable);
                    return Ok(self.read(serializable, Query::Txn(txn)).await?.value);
                }
                Command::Txn(txn)
            }
            "KV/Put" => Command::Put(decode(request)?),
            "KV/DeleteRange" => Command::DeleteRange(decode(request)?),
            "KV/Compact" => Command::Compact(decode(request)?),
            "Lease/LeaseGrant" => Command::Grant(decode(request)?),
            "Lease/LeaseRevoke" => Command::Revoke(decode(request)?),
            "Lease/LeaseTimeToLive" => Command::TimeToLive(decode(request)?),
            "Lease/LeaseLeases" => return Ok(self.read(false, Query::Leases).await?.value),
            "Maintenance/Status" => return self.status().await,
            _ => return Err(Status::unimplemented("only KV, Watch, Lease and Status are served")),
        };
        self.write(command).await
    }

    async fn write(&self, command: Command) -> Result<Bytes, Status> {
        let entry = LogEntry { command: Some(command) }.encode_to_vec();
        if entry.len() > REQUEST_BYTES_MAX {
            return Err(Status::invalid_argument("etcdserver: request is too large"));
        }
        Ok(self.server.propose(entry).await.map_err(write_failed)?.value?)
    }

    pub(crate) async fn read(&self, serializable: bool, query: Query) -> Result<Response<Bytes>, Status> {
        let consistency = if serializable { ReadConsistency::Stale } else { ReadConsistency::Linearizable };
        let response = self.server.read_with(query, consistency).await;
        let Response { index, value } = response.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response { index, value: value? })
    }

    async fn status(&self) -> Result<Bytes, Status> {
        let HeaderOnly { header } = decode(self.read(true, Query::Revision).await?.value)?;
        let status = self.server.metrics().await.ok_or_else(no_leader)?.status;
        Ok(encode(StatusResponse {
            header,
            leader: status.role.leader.map_or(0, |leader| leader.0),
            raft_index: status.commit.0,
            raft_term: status.role.term.0,
            raft_applied_index: status.applied.0,
        }))
    }

    /// Serves a stream in a task, which ends with the client's connection.
    fn stream(
        self: Arc<Self>,
        method: &str,
        requests: Streaming<Bytes>,
        needs_leader: bool,
    ) -> ReceiverStream<Result<Bytes, Status>> {
        let (is_watch, (responses, receiver)) = (method == "Watch/Watch", mpsc::channel(16));
        tokio::spawn(async move {
            let serve = async {
                match is_watch {
                    true => crate::watch::serve(&self, requests, &responses).await,
                    false => self.keep_alive(requests, &responses).await,
                }
            };
            let result = tokio::select! {
                result = serve => result,
                () = self.leader_lost(), if needs_leader => Err(no_leader()),
                () = responses.closed() => Ok(()),
            };
            if let Err(status) = result {
                _ = responses.send(Err(status)).await;
            }
        });
        ReceiverStream::new(receiver)
    }

    async fn keep_alive(&self, mut requests: Streaming<Bytes>, responses: &Responses) -> Result<(), Status> {
        while let Some(request) = requests.message().await? {
            _ = responses.send(Ok(self.write(Command::KeepAlive(decode(request)?)).await?)).await;
        }
        Ok(())
    }

    async fn await_leader(&self) -> bool {
        matches!(timeout(LEADERLESS_MAX, self.has_leader.clone().wait_for(|has| *has)).await, Ok(Ok(_)))
    }

    async fn leader_lost(&self) {
        while self.await_leader().await {
            _ = self.has_leader.clone().wait_for(|has| !has).await;
        }
    }
}

pub(crate) fn decode<M: Message + Default>(message: Bytes) -> Result<M, Status> {
    M::decode(message).map_err(|error| Status::invalid_argument(error.to_string()))
}

/// Passes on encoded messages, and completes the header of each response.
#[derive(Clone)]
struct BytesCodec(watch::Receiver<ResponseHeader>);

impl Codec for BytesCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        self.clone()
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

impl Encoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    /// Protobuf merges a field that occurs twice, so the response need not be decoded for this.
    fn encode(&mut self, response: Bytes, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put(response);
        HeaderOnly { header: self.0.borrow().clone() }
            .encode(out)
            .map_err(|it| Status::internal(it.to_string()))
    }
}

impl Decoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, request: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(request.copy_to_bytes(request.remaining())))
    }
}
