//! Many reads under way over one stream per node.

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

/// Streams to one node are opened this far apart, at least: it may be gone, or too old to have any.
const REOPEN_PAUSE: Duration = Duration::from_secs(1);

/// Reads entities over one stream per node: for whoever has many reads under way, to whom each costs a fraction of a
/// call. What a stream does not answer is asked for like any other read. Clones share the streams.
#[derive(Clone)]
pub struct Reader {
    client: Client,
    /// By address, and when each was opened.
    lanes: Arc<Mutex<BTreeMap<String, (Lane, Instant)>>>,
}

/// The way to one node.
type Lane = mpsc::Sender<Question>;

/// A request and who waits for its answer.
type Question = (v1::GetEntityRequest, Reply);
type Reply = oneshot::Sender<v1::GetEntityResponse>;

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").field("client", &self.client).finish_non_exhaustive()
    }
}

impl Client {
    /// A way to read many entities at a time.
    #[must_use]
    pub fn reader(&self) -> Reader {
        Reader { client: self.clone(), lanes: Arc::default() }
    }
}

impl Reader {
    /// The entity as it is now; `None` where there is none of this CID.
    ///
    /// # Errors
    /// A malformed CID, or no answer: neither from the stream within an attempt's time, nor then within the deadline.
    pub async fn entity(&self, cid: &str, from: ReadFrom) -> Result<Option<v1::Entity>, ClusterError> {
        let address = self.client.target(from.route());
        let request = v1::GetEntityRequest { cid: cid.into(), options: from.options(), id: 0 };
        match timeout(self.client.shared.options.attempt_timeout, self.ask(&address, request)).await {
            Ok(Some(answer)) if answer.error_code.is_empty() => {
                return Ok(answer.entity.filter(|_| answer.found));
            }
            Ok(Some(answer)) => {
                let error = ClusterError::from_wire(&answer.error_code, &answer.error_message);
                if !failure::is_retryable(&error) {
                    return Err(error);
                }
            }
            Ok(None) => {}
            Err(_) => self.client.avoid(&address),
        }
        self.client.entity(cid, from).await
    }

    /// Asks on the node's stream; `None` where there is none, or it ended.
    async fn ask(&self, address: &str, request: v1::GetEntityRequest) -> Option<v1::GetEntityResponse> {
        let (reply, answer) = oneshot::channel();
        let lane = self.lane(address)?;
        lane.send((request, reply)).await.ok()?;
        answer.await.ok()
    }

    fn lane(&self, address: &str) -> Option<Lane> {
        let mut lanes = self.lanes.lock().unwrap_or_else(PoisonError::into_inner);
        match lanes.get(address) {
            Some((lane, _)) if !lane.is_closed() => return Some(lane.clone()),
            Some((_, opened)) if opened.elapsed() < REOPEN_PAUSE => return None,
            Some(_) | None => {}
        }
        let service = self.client.shared.channels.service(address).ok()?;
        let (lane, questions) = mpsc::channel(STREAM_READS_MAX);
        kotoba_runtime::spawn(run(service, questions));
        lanes.insert(address.to_owned(), (lane.clone(), Instant::now()));
        Some(lane)
    }
}

/// Asks and hands out answers until the stream ends, or nobody can ask any more. Whoever waits then hears that there will
/// be no answer.
async fn run(mut service: Service, questions: mpsc::Receiver<Question>) {
    let waiting = Arc::new(Mutex::new(BTreeMap::<u64, Reply>::new()));
    let asked = Arc::clone(&waiting);
    let mut id = 0;
    let requests = ReceiverStream::new(questions).map(move |(request, reply)| {
        id += 1;
        asked.lock().unwrap_or_else(PoisonError::into_inner).insert(id, reply);
        v1::GetEntityRequest { id, ..request }
    });
    let Ok(answers) = service.get_entity_stream(requests).await else { return };
    let mut answers = answers.into_inner();
    while let Ok(Some(answer)) = answers.message().await {
        let reply = waiting.lock().unwrap_or_else(PoisonError::into_inner).remove(&answer.id);
        if let Some(reply) = reply {
            // Who stopped waiting does not want it.
            let _ = reply.send(answer);
        }
    }
}
