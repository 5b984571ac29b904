//! Streams the change feed to one gRPC client, within the node's memory budget.

use std::{
    collections::VecDeque,
    sync::{Arc, LazyLock},
    time::Duration,
};

use kotoba_coordinator::{
    TransactionManager,
    history::{
        History,
        feed::{CHANGE_COLUMNS, FeedReader, change_row},
    },
    past::point_in_time,
};
use kotoba_db_cluster_proto::v1;
use kotoba_graph::history::{ChangeEvent, FeedPosition};
use kotoba_isolation::memory::Reservation;
use kotoba_query::Value;
use kotoba_rpc::{
    error::ClusterError,
    wire::{errors, json::write_line, statements::datum},
};
use prost::Message as _;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// The polling interval for new changes, and the interval between empty responses.
const POLL: Duration = Duration::from_millis(40);
const HEARTBEAT: Duration = Duration::from_secs(1);
/// How long a client may stall before its read-ahead is dropped.
const STALL_MAX: Duration = Duration::from_secs(1);
/// The encoded changes of a response, unless it has only one. Clients accept 4 MiB by default.
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// The memory of a response in flight, as a multiple of its encoded size.
const RESPONSE_COPIES: usize = 3;
/// Responses that the channel and the transport hold for a client that does not read.
const RESPONSES_IN_FLIGHT: usize = 2;

/// The positions of the columns in the order of their names, which is that of a JSON object's members.
static SORTED_COLUMNS: LazyLock<[usize; CHANGE_COLUMNS.len()]> = LazyLock::new(|| {
    let mut columns = std::array::from_fn(|column| column);
    columns.sort_by_key(|column| CHANGE_COLUMNS[*column]);
    columns
});

/// The responses from a position on.
pub(super) fn start(
    manager: Arc<TransactionManager>,
    position: FeedPosition,
    follows: bool,
    wants_json: bool,
) -> ReceiverStream<Result<v1::ChangesResponse, Status>> {
    let (responses, stream) = mpsc::channel(1);
    let (feed, events, sent, sent_at) = Default::default();
    let mut follower = Follower { manager, position, feed, events, sent, follows, wants_json, sent_at };
    kotoba_runtime::spawn(async move {
        loop {
            let permit = if let Ok(permit) = timeout(STALL_MAX, responses.reserve()).await {
                permit
            } else {
                (follower.feed, follower.events) = Default::default();
                responses.reserve().await
            };
            let Ok(permit) = permit else { return };
            let response = tokio::select! {
                biased;
                () = responses.closed() => return,
                response = follower.next() => response,
            };
            let is_last = response.as_ref().map_or(true, |response| response.caught_up && !follows);
            permit.send(response.map_err(|error| errors::status(&error)));
            if is_last {
                return;
            }
        }
    });
    ReceiverStream::new(stream)
}

/// One client's position in the feed.
struct Follower {
    manager: Arc<TransactionManager>,
    /// The position after the last change that was sent.
    position: FeedPosition,
    feed: Option<FeedReader>,
    /// What is left of the feed's last page.
    events: VecDeque<ChangeEvent>,
    sent: VecDeque<Reservation>,
    follows: bool,
    wants_json: bool,
    sent_at: Option<Instant>,
}

impl Follower {
    async fn next(&mut self) -> Result<v1::ChangesResponse, ClusterError> {
        let (cluster, mut page) = (self.manager.cluster_id(), Page::default());
        let memory = loop {
            let feed = match &mut self.feed {
                Some(feed) => feed,
                none => none.insert(History::of(&self.manager).follow_feed(self.position).await?),
            };
            if self.events.is_empty() {
                self.events = feed.next_page().await?.into();
            }
            if self.events.is_empty() {
                (self.position, self.feed) = (feed.position, None);
                if self.follows && self.sent_at.is_some_and(|at| at.elapsed() < HEARTBEAT) {
                    sleep(POLL).await;
                    continue;
                }
                break None;
            }
            let anchors = self.manager.anchors().await;
            while let Some(event) = self.events.front() {
                let row = change_row(event, &cluster, &anchors)?;
                if !(if self.wants_json { page.add_line(&row) } else { page.add_map(&row) }) {
                    break;
                }
                self.position = event.position;
                self.events.pop_front();
            }
            break Some(feed.reserve(RESPONSE_COPIES * page.bytes)?);
        };
        if self.sent.len() == RESPONSES_IN_FLIGHT || memory.is_none() {
            self.sent.pop_front();
        }
        self.sent.extend(memory);
        self.sent_at = Some(Instant::now());
        Ok(v1::ChangesResponse {
            caught_up: page.bytes == 0,
            changes: page.maps,
            json_lines: page.lines.into(),
            cursor: point_in_time::cursor(self.position, &cluster),
        })
    }
}

/// The changes of one response. Adding one returns false if it does not fit.
#[derive(Default)]
struct Page {
    maps: Vec<v1::DatumMap>,
    lines: Vec<u8>,
    bytes: usize,
}

impl Page {
    fn add_map(&mut self, row: &[Value]) -> bool {
        let fields = CHANGE_COLUMNS.iter().zip(row).map(|(name, value)| ((*name).to_owned(), datum(value)));
        let change = v1::DatumMap { entries: fields.collect() };
        let fits = self.grow_to(self.bytes + change.encoded_len());
        self.maps.extend(fits.then_some(change));
        fits
    }

    fn add_line(&mut self, row: &[Value]) -> bool {
        write_line(&mut self.lines, SORTED_COLUMNS.map(|column| (CHANGE_COLUMNS[column], &row[column])));
        let fits = self.grow_to(self.lines.len());
        self.lines.truncate(self.bytes);
        fits
    }

    fn grow_to(&mut self, bytes: usize) -> bool {
        let fits = bytes <= RESPONSE_BYTES_MAX || self.bytes == 0;
        self.bytes = if fits { bytes } else { self.bytes };
        fits
    }
}
