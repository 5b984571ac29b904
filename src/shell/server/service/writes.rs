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
    Answers, Services, Serving,
    audit::{Entry, OK},
    timing::Stopwatch,
};

/// Answers that wait for the network, of one stream. When it does not take them the stream stops
/// reading requests.
const ANSWERS_WAITING_MAX: usize = 1024;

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
        // A client that does not repeat requests needs no session: it goes under the node's own.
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
    ) -> Result<Answers<ClientResponse>, ClusterError> {
        let serving = self.serving()?;
        let (router, queue) = (Arc::clone(&serving.router), serving.own_queue().cloned());
        // A node that stops takes nothing more, and does not wait for clients that have nothing to say.
        let work = serving.transactions.drain.admit()?;
        let (audit, database) = (serving.logs.audit.clone(), Arc::clone(&router.handle.database.name));
        let (address, author) = (client_address(request.extensions()), user.clone());
        let log = move |answer: &Result<ClientResponse, Status>| {
            if let (Some(audit), Ok(ClientResponse { success, error_code, result_cid, .. })) =
                (&audit, answer)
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
        let (answers, stream) = mpsc::channel(ANSWERS_WAITING_MAX);
        kotoba_runtime::spawn(
            run_stream(shared, pipeline, queue, user, requests, answers).map(|()| drop(work)),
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

/// Whether a write is to be taken at once and carried out later.
fn is_eventual(request: &ClientRequest) -> bool {
    request.consistency == i32::from(Consistency::Eventual)
}

/// Takes requests and gives answers until the client has closed its side and has all answers, or
/// is gone. What it left under way is carried out all the same: its session tells, if it asks again.
async fn run_stream(
    shared: Arc<Shared>,
    mut pipeline: Pipeline,
    queue: Result<Queue, ClusterError>,
    user: String,
    requests: impl Stream<Item = Result<ClientRequest, Status>>,
    answers: mpsc::Sender<Result<ClientResponse, Status>>,
) {
    let (mut requests, mut open) = (pin!(requests), true);
    let mut queued = FuturesUnordered::new();
    while open || pipeline.in_flight() + queued.len() > 0 {
        tokio::select! {
            biased;
            answer = pipeline.next(), if pipeline.in_flight() > 0 => {
                if answers.send(Ok(answer)).await.is_err() {
                    return;
                }
            }
            Some(answer) = queued.next() => {
                if answers.send(Ok(answer)).await.is_err() {
                    return;
                }
            }
            request = requests.next(), if open && pipeline.in_flight() + queued.len() < STREAM_IN_FLIGHT_MAX => {
                match request {
                    Some(Ok(request)) if is_eventual(&request) => {
                        let stopwatch = Stopwatch::start(&shared, Call::ExecuteStream);
                        let count = |answer: &ClientResponse| stopwatch.stop(Ending::done_if(answer.success));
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
                        // Malformed or broken: nothing more can be read from it.
                        let status = errors::of_transport(&status).unwrap_or(status);
                        let _ = answers.send(Err(status)).await;
                        return;
                    }
                }
            }
            () = answers.closed() => return,
        }
    }
}
