//! Multiplexed reads: many in flight over one stream per node.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use futures_util::StreamExt as _;
use kotoba_base::limits::STREAM_READS_MAX;
use kotoba_db_cluster_proto::v1;
use kotoba_rpc::error::ClusterError;
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, timeout},
};
use tokio_stream::wrappers::ReceiverStream;

use super::{channels::Service, connection::Client, failure, reads::ReadFrom};

/// The minimum interval between streams to one node, which may be down or too old to support them.
const REOPEN_PAUSE: Duration = Duration::from_secs(1);

/// Reads entities over one stream per node, which is much cheaper than a call each when many reads are in flight. A read that the stream
/// does not answer falls back to an ordinary call. Clones share the streams.
#[derive(Clone)]
pub struct Reader {
    client: Client,
    /// By address, and when each was opened.
    lanes: Arc<Mutex<BTreeMap<String, (Lane, Instant)>>>,
}

/// The queue of one node's stream.
type Lane = mpsc::Sender<PendingRead>;

/// A request and its reply channel.
type PendingRead = (v1::GetEntityRequest, Reply);
type Reply = oneshot::Sender<v1::GetEntityResponse>;

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").field("client", &self.client).finish_non_exhaustive()
    }
}

impl Client {
    /// Creates a reader for many concurrent reads.
    #[must_use]
    pub fn reader(&self) -> Reader {
        Reader { client: self.clone(), lanes: Arc::default() }
    }
}

impl Reader {
    /// The entity's current version, or `None` if no entity has this CID.
    ///
    /// # Errors
    /// If the CID is malformed, or the stream times out and the fallback reaches its deadline.
    pub async fn entity(&self, cid: &str, from: ReadFrom) -> Result<Option<v1::Entity>, ClusterError> {
        let address = self.client.target(from.route());
        let request = v1::GetEntityRequest { cid: cid.into(), options: from.options(), id: 0 };
        match timeout(self.client.shared.options.attempt_timeout, self.read_on_stream(&address, request))
            .await
        {
            Ok(Some(response)) if response.error_code.is_empty() => {
                return Ok(response.entity.filter(|_| response.found));
            }
            Ok(Some(response)) => {
                let error = ClusterError::from_wire(&response.error_code, &response.error_message);
                if !failure::is_retryable(&error) {
                    return Err(error);
                }
            }
            Ok(None) => {}
            Err(_) => self.client.avoid(&address),
        }
        self.client.entity(cid, from).await
    }

    /// Reads over the node's stream. `None` if there is no stream, or it ended.
    async fn read_on_stream(
        &self,
        address: &str,
        request: v1::GetEntityRequest,
    ) -> Option<v1::GetEntityResponse> {
        let (reply, response) = oneshot::channel();
        let lane = self.lane(address)?;
        lane.send((request, reply)).await.ok()?;
        response.await.ok()
    }

    fn lane(&self, address: &str) -> Option<Lane> {
        let mut lanes = self.lanes.lock().unwrap_or_else(PoisonError::into_inner);
        match lanes.get(address) {
            Some((lane, _)) if !lane.is_closed() => return Some(lane.clone()),
            Some((_, opened)) if opened.elapsed() < REOPEN_PAUSE => return None,
            Some(_) | None => {}
        }
        let service = self.client.shared.channels.service(address).ok()?;
        let (lane, reads) = mpsc::channel(STREAM_READS_MAX);
        kotoba_runtime::spawn(run(service, reads));
        lanes.insert(address.to_owned(), (lane.clone(), Instant::now()));
        Some(lane)
    }
}

/// Sends requests and dispatches responses until the stream ends or all senders are dropped. Pending reads then fail.
async fn run(mut service: Service, reads: mpsc::Receiver<PendingRead>) {
    let waiting = Arc::new(Mutex::new(BTreeMap::<u64, Reply>::new()));
    let in_flight = Arc::clone(&waiting);
    let mut id = 0;
    let requests = ReceiverStream::new(reads).map(move |(request, reply)| {
        id += 1;
        in_flight.lock().unwrap_or_else(PoisonError::into_inner).insert(id, reply);
        v1::GetEntityRequest { id, ..request }
    });
    let Ok(responses) = service.get_entity_stream(requests).await else { return };
    let mut responses = responses.into_inner();
    while let Ok(Some(response)) = responses.message().await {
        let reply = waiting.lock().unwrap_or_else(PoisonError::into_inner).remove(&response.id);
        if let Some(reply) = reply {
            // The caller may have stopped waiting.
            let _ = reply.send(response);
        }
    }
}
