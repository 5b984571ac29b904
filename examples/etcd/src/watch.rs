//! The Watch service. The engine's events only wake a stream, which then reads the stored history. A slow client, a restart or a
//! snapshot therefore causes no gap.

use std::{collections::BTreeMap, mem, time::Duration};

use kotoba_db_cluster::service::{Bytes, Index, Subscription};
use prost::Message;
use tokio::time::{Instant, interval_at};
use tonic::{Status, Streaming};

use crate::{
    Etcd, Member, Query,
    grpc::{REQUEST_BYTES_MAX, Responses, decode},
    machine::encode,
    proto::*,
};

/// The default of etcd's `--watch-progress-notify-interval`.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(600);
/// The id in a response that concerns no single watch.
const NO_WATCH: i64 = -1;

struct Stream<'a> {
    member: &'a Member,
    responses: &'a Responses,
    /// Each watch's `start_revision` is the next revision that it needs.
    watches: BTreeMap<i64, WatchCreateRequest>,
    next_id: i64,
    /// The revision up to which all events have been sent.
    revision: i64,
    is_progress_requested: bool,
}

pub(crate) async fn serve(
    member: &Member,
    mut requests: Streaming<Bytes>,
    responses: &Responses,
) -> Result<(), Status> {
    let watches = BTreeMap::new();
    let mut stream =
        Stream { member, responses, watches, next_id: 0, revision: 0, is_progress_requested: false };
    let mut index = stream.catch_up().await?;
    let mut subscription = member.server.subscribe(index);
    let mut progress = interval_at(Instant::now() + PROGRESS_INTERVAL, PROGRESS_INTERVAL);
    // A client may close its half of the stream, and go on receiving.
    let mut is_open = true;
    loop {
        tokio::select! {
            request = requests.message(), if is_open => match request? {
                Some(request) => stream.handle(decode(request)?).await?,
                None => is_open = false,
            },
            () = revision_after(index, member, &mut subscription) => {}
            _ = progress.tick() => stream.notify_progress().await,
        }
        index = stream.catch_up().await?;
    }
}

/// Waits until an entry after `index` may have made a revision.
async fn revision_after(index: Index, member: &Member, subscription: &mut Subscription<Etcd>) {
    while let Ok(event) = subscription.next().await {
        if event.index > index {
            return;
        }
    }
    *subscription = member.server.subscribe(index);
}

impl Stream<'_> {
    async fn handle(&mut self, request: WatchRequest) -> Result<(), Status> {
        if let Some(watch) = request.create {
            self.create(watch).await?;
        } else if let Some(Id { id }) = request.cancel
            && self.watches.remove(&id).is_some()
        {
            self.send(WatchResponse { canceled: true, ..self.response(id) }).await;
        }
        self.is_progress_requested |= request.progress.is_some();
        Ok(())
    }

    async fn create(&mut self, mut watch: WatchCreateRequest) -> Result<(), Status> {
        if watch.key.is_empty() {
            watch.key = Bytes::from_static(&[0]);
        }
        let refusal = if watch.start_revision < 0 {
            "etcdserver: mvcc: required revision has been compacted"
        } else if !matches!(*watch.range_end, [] | [0]) && watch.key >= watch.range_end {
            "mvcc: watcher range is empty"
        } else if watch.watch_id != 0 && self.watches.contains_key(&watch.watch_id) {
            "mvcc: duplicate watch ID provided on the WatchStream"
        } else if watch.filters().count() < watch.filters.len() {
            "etcdserver: unknown watch filter"
        } else {
            ""
        };
        if !refusal.is_empty() {
            let response = WatchResponse { created: true, canceled: true, ..self.response(NO_WATCH) };
            self.send(WatchResponse { cancel_reason: refusal.into(), ..response }).await;
            return Ok(());
        }
        if watch.watch_id == 0 {
            watch.watch_id =
                (self.next_id..).find(|id| !self.watches.contains_key(id)).expect("ids are left");
            self.next_id = watch.watch_id + 1;
        }
        // A watch "from now" must not start in the past of a member that lags.
        let is_from_now = watch.start_revision == 0;
        let HeaderOnly { header } = decode(self.member.read(!is_from_now, Query::Revision).await?.value)?;
        if is_from_now {
            watch.start_revision = header.revision + 1;
        }
        self.send(WatchResponse { header, created: true, ..self.response(watch.watch_id) }).await;
        self.watches.insert(watch.watch_id, watch);
        Ok(())
    }

    /// Sends all events up to this member's current revision, and returns the log index of that state.
    async fn catch_up(&mut self) -> Result<Index, Status> {
        let now = self.member.read(true, Query::Revision).await?;
        self.revision = decode::<HeaderOnly>(now.value)?.header.revision;
        'watches: for (id, mut watch) in mem::take(&mut self.watches) {
            while watch.start_revision <= self.revision {
                let query = Query::Events(watch.clone(), self.revision);
                let page: WatchResponse = decode(self.member.read(true, query).await?.value)?;
                if page.canceled {
                    self.send(page).await;
                    continue 'watches;
                }
                watch.start_revision = page.header.revision + 1;
                self.send_events(page, watch.fragment).await;
            }
            self.watches.insert(id, watch);
        }
        if self.is_progress_requested && self.watches.values().all(|watch| self.has_reached(watch)) {
            self.is_progress_requested = false;
            self.send(self.response(NO_WATCH)).await;
        }
        Ok(now.index)
    }

    /// A client resumes from the revision of a progress notification, so an older one than it has seen would repeat events.
    fn has_reached(&self, watch: &WatchCreateRequest) -> bool {
        watch.start_revision == self.revision + 1
    }

    async fn notify_progress(&self) {
        for watch in self.watches.values().filter(|watch| watch.progress_notify && self.has_reached(watch)) {
            self.send(self.response(watch.watch_id)).await;
        }
    }

    async fn send_events(&self, mut page: WatchResponse, may_fragment: bool) {
        let is_fragmented = may_fragment && page.encoded_len() > REQUEST_BYTES_MAX;
        let events = mem::take(&mut page.events);
        let mut chunks = events.chunks(if is_fragmented { 1 } else { usize::MAX });
        while let Some(chunk) = chunks.next() {
            self.send(WatchResponse { events: chunk.into(), fragment: chunks.len() > 0, ..page.clone() })
                .await;
        }
    }

    fn response(&self, watch_id: i64) -> WatchResponse {
        WatchResponse { header: ResponseHeader::at(self.revision), watch_id, ..WatchResponse::default() }
    }

    /// Waits while the client is slow. If it is gone, the stream's task is about to end.
    async fn send(&self, response: WatchResponse) {
        _ = self.responses.send(Ok(encode(response))).await;
    }
}
