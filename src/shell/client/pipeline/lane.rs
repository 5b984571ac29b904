//! One stream of writes to one node.

use kotoba_base::limits::{GRPC_MESSAGE_BYTES_MAX, STREAM_IN_FLIGHT_MAX};
use kotoba_db_cluster_proto::v1;
use kotoba_rpc::{error::ClusterError, net::credentials::Signed};
use kotoba_runtime::Backoff;
use tokio::{sync::mpsc, time::Instant};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, codegen::http::uri::PathAndQuery};

use crate::{
    codec::{EncodedRequest, StreamCodec},
    failure::CallKind,
};

const EXECUTE_STREAM: &str = "/kotoba.cluster.v1.ClusterService/ExecuteStream";

/// Events for the engine.
#[derive(Debug)]
pub(super) enum Event {
    /// A response arrived on this lane.
    Response { lane: usize, response: v1::ClientResponse },
    /// The lane's stream of this generation has ended.
    Broken { lane: usize, generation: u64, error: ClusterError },
    /// A route refresh has finished, successfully or not.
    Refreshed,
}

/// The engine's view of one node.
#[derive(Debug)]
pub(super) struct Lane {
    pub(super) address: String,
    stream: Option<mpsc::Sender<EncodedRequest>>,
    pub(super) generation: u64,
    /// The lane is not used before this time, after a failure or a timeout.
    pub(super) cooldown_until: Option<Instant>,
    pub(super) backoff: Backoff,
}

impl Lane {
    pub(super) fn new(address: String) -> Self {
        Self { address, stream: None, generation: 0, cooldown_until: None, backoff: Backoff::default() }
    }

    pub(super) fn is_usable(&self, now: Instant) -> bool {
        self.cooldown_until.is_none_or(|until| until <= now)
    }

    /// Sends on the open stream, and returns whether that succeeded.
    pub(super) fn send(&mut self, request: EncodedRequest) -> bool {
        self.stream.as_ref().is_some_and(|stream| stream.try_send(request).is_ok())
    }

    pub(super) fn is_open(&self) -> bool {
        self.stream.is_some()
    }

    pub(super) fn open(&mut self, index: usize, channel: Signed, events: mpsc::Sender<Event>) {
        // Room for a full window and for its retries.
        let (stream, requests) = mpsc::channel(2 * STREAM_IN_FLIGHT_MAX);
        self.stream = Some(stream);
        self.generation += 1;
        let (generation, address) = (self.generation, self.address.clone());
        kotoba_runtime::spawn(async move {
            let ended = run_stream(index, channel, requests, &events).await;
            let error = CallKind::Write.failure(&ended, &address);
            // This fails only if the engine has stopped.
            let _ = events.send(Event::Broken { lane: index, generation, error }).await;
        });
    }

    pub(super) fn close(&mut self, until: Instant) {
        self.stream = None;
        self.cooldown_until = Some(until);
    }
}

/// Runs the stream to its end and says why it ended.
async fn run_stream(
    lane: usize,
    channel: Signed,
    requests: mpsc::Receiver<EncodedRequest>,
    events: &mpsc::Sender<Event>,
) -> Status {
    let mut grpc = tonic::client::Grpc::new(channel).max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX);
    if let Err(error) = grpc.ready().await {
        return Status::from_error(error.into());
    }
    let path = PathAndQuery::from_static(EXECUTE_STREAM);
    let request = Request::new(ReceiverStream::new(requests));
    let mut responses = match grpc.streaming(request, path, StreamCodec).await {
        Ok(response) => response.into_inner(),
        Err(status) => return status,
    };
    loop {
        match responses.message().await {
            Ok(Some(response)) => {
                if events.send(Event::Response { lane, response }).await.is_err() {
                    return Status::cancelled("the pipeline has ended");
                }
            }
            Ok(None) => return Status::unavailable("the node ended the stream"),
            Err(status) => return status,
        }
    }
}
