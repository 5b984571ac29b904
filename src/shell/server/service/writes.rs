//! Writes: one per call, or a stream of them.

use std::{future::ready, pin::pin, sync::Arc};

use futures_util::{FutureExt as _, Stream, StreamExt as _, stream::FuturesUnordered};
use kotoba_base::limits::STREAM_IN_FLIGHT_MAX;
use kotoba_db_cluster_proto::v1::{
    ClientRequest, ClientResponse, Consistency, ListRefusedRequest, ListRefusedResponse,
    SettleRefusedRequest, SettleRefusedResponse,
};
use kotoba_node::{
    handle::{
        Shared,
        calls::{Call, Ending},
    },
    queue::Queue,
    writes::{Pipeline, Session, failed},
};
use kotoba_rpc::{error::ClusterError, net::client_address, wire::errors};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, Streaming};

use super::{
    ResponseStream, Services, Serving,
    audit::{Entry, OK},
    timing::Stopwatch,
};

/// The responses that one stream may buffer. While the buffer is full, no more requests are read.
const RESPONSE_QUEUE_CAPACITY: usize = 1024;

impl Services {
    pub(super) async fn do_execute(
        &self,
        request: ClientRequest,
        user: &str,
    ) -> Result<ClientResponse, ClusterError> {
        let serving @ Serving { router, own_session, transactions, .. } = self.serving()?;
        let _work = transactions.drain.admit()?;
        if is_eventual(&request) {
            return Ok(Box::pin(serving.own_queue()?.take(request, user)).await);
        }
        if !request.client_id.is_empty() {
            return Ok(router.execute(request, user).await);
        }
        // A client that does not retry needs no session, so its write uses the node's own.
        let turn = own_session.turn().await?;
        let Session { client_id, request_id, acked_below } = turn.session();
        let prepared =
            router.prepare(ClientRequest { client_id, request_id, acked_below, ..request }, user)?;
        Ok(router.execute_prepared(prepared).await)
    }

    pub(super) fn do_execute_stream(
        &self,
        request: Request<Streaming<ClientRequest>>,
        user: String,
    ) -> Result<ResponseStream<ClientResponse>, ClusterError> {
        let serving = self.serving()?;
        let (router, queue) = (Arc::clone(&serving.router), serving.own_queue().cloned());
        // A stopping node accepts no more requests, and does not wait for idle clients.
        let work = serving.transactions.drain.admit()?;
        let (audit, database) = (serving.logs.audit.clone(), Arc::clone(&router.handle.database.name));
        let (address, author) = (client_address(request.extensions()), user.clone());
        let log = move |response: &Result<ClientResponse, Status>| {
            if let (Some(audit), Ok(ClientResponse { success, error_code, result_cid, .. })) =
                (&audit, response)
            {
                let outcome = if *success { OK } else { error_code };
                audit.push(&Entry {
                    event: "call",
                    user: author.clone(),
                    address,
                    protocol: "grpc",
                    database: &database,
                    outcome,
                    method: "ExecuteStream",
                    subject: result_cid,
                    ..Entry::default()
                });
            }
        };
        let requests = request.into_inner().take_until(serving.transactions.drain.begun());
        let shared = Arc::clone(&router.handle.shared);
        let pipeline = Pipeline::new(router).counted_as(Call::ExecuteStream);
        let (responses, stream) = mpsc::channel(RESPONSE_QUEUE_CAPACITY);
        kotoba_runtime::spawn(
            run_stream(shared, pipeline, queue, user, requests, responses).map(|()| drop(work)),
        );
        Ok(Box::pin(ReceiverStream::new(stream).inspect(log)))
    }

    pub(super) async fn do_list_refused(
        &self,
        request: ListRefusedRequest,
    ) -> Result<ListRefusedResponse, ClusterError> {
        Ok(ListRefusedResponse { writes: self.serving()?.own_queue()?.refused(request.from).await? })
    }

    pub(super) async fn do_settle_refused(
        &self,
        request: SettleRefusedRequest,
    ) -> Result<SettleRefusedResponse, ClusterError> {
        self.serving()?.own_queue()?.decide(request.number, request.again).await?;
        Ok(SettleRefusedResponse {})
    }
}

/// Whether a write is queued and applied later.
fn is_eventual(request: &ClientRequest) -> bool {
    request.consistency == i32::from(Consistency::Eventual)
}

/// Serves the stream until the client has closed its side and has all responses, or disconnects. Writes in flight are still applied, and
/// the session deduplicates a retry.
async fn run_stream(
    shared: Arc<Shared>,
    mut pipeline: Pipeline,
    queue: Result<Queue, ClusterError>,
    user: String,
    requests: impl Stream<Item = Result<ClientRequest, Status>>,
    responses: mpsc::Sender<Result<ClientResponse, Status>>,
) {
    let (mut requests, mut open) = (pin!(requests), true);
    let mut queued = FuturesUnordered::new();
    while open || pipeline.in_flight() + queued.len() > 0 {
        tokio::select! {
            biased;
            response = pipeline.next(), if pipeline.in_flight() > 0 => {
                if responses.send(Ok(response)).await.is_err() {
                    return;
                }
            }
            Some(response) = queued.next() => {
                if responses.send(Ok(response)).await.is_err() {
                    return;
                }
            }
            request = requests.next(), if open && pipeline.in_flight() + queued.len() < STREAM_IN_FLIGHT_MAX => {
                match request {
                    Some(Ok(request)) if is_eventual(&request) => {
                        let stopwatch = Stopwatch::start(&shared, Call::ExecuteStream);
                        let count = |response: &ClientResponse| stopwatch.stop(Ending::from_success(response.success));
                        let taking = match &queue {
                            Ok(queue) => queue.take(request, &user).left_future(),
                            Err(error) => {
                                let ClientRequest { client_id, request_id, acked_below, .. } = request;
                                ready(failed(&Session { client_id, request_id, acked_below }, error)).right_future()
                            }
                        };
                        queued.push(taking.inspect(count));
                    }
                    Some(Ok(request)) => pipeline.submit(request, &user),
                    None => open = false,
                    Some(Err(status)) => {
                        // The stream is malformed or broken, and cannot be read further.
                        let status = errors::of_transport(&status).unwrap_or(status);
                        let _ = responses.send(Err(status)).await;
                        return;
                    }
                }
            }
            () = responses.closed() => return,
        }
    }
}
