//! The gRPC service for the change feed, and for what a node knows of history.

pub(super) mod usage;

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt as _, stream};
use kotoba_db_cluster_proto::v1::{self, history_service_server::HistoryService};
use kotoba_graph::history::FeedPosition;
use kotoba_query::Value;
use kotoba_rpc::{
    error::ClusterError,
    wire::{errors, statements::datum},
};
use kotoba_session::{
    TransactionManager,
    history::{
        feed::{CHANGE_COLUMNS, FeedReader, change_row},
        point_in_time,
    },
};
use tokio::time::{Instant, sleep};
use tonic::{Request, Response, Status};

use super::{Answers, Services, access::Permit, answer};

/// The pause before a follower looks for further changes, and between two responses without any.
const POLL: Duration = Duration::from_millis(40);
const HEARTBEAT: Duration = Duration::from_secs(1);

#[tonic::async_trait]
impl HistoryService for Services {
    type ChangesStream = Answers<v1::ChangesResponse>;

    async fn changes(
        &self,
        request: Request<v1::ChangesRequest>,
    ) -> Result<Response<Self::ChangesStream>, Status> {
        answer(self.do_changes(request).await)
    }

    async fn get_history(
        &self,
        _: Request<v1::GetHistoryRequest>,
    ) -> Result<Response<v1::GetHistoryResponse>, Status> {
        answer(self.do_get_history().await)
    }

    async fn get_anchors(
        &self,
        _: Request<v1::GetAnchorsRequest>,
    ) -> Result<Response<v1::GetAnchorsResponse>, Status> {
        let anchors = async { Ok(self.serving()?.transactions.anchors().await) }.await;
        answer(anchors.map(|anchors| {
            let anchors = anchors.as_slice().iter();
            let anchors = anchors.map(|anchor| v1::TimeAnchor {
                timestamp: anchor.timestamp,
                unix_micros: anchor.unix_micros,
            });
            v1::GetAnchorsResponse { anchors: anchors.collect() }
        }))
    }
}

impl Services {
    async fn do_changes(
        &self,
        request: Request<v1::ChangesRequest>,
    ) -> Result<Answers<v1::ChangesResponse>, ClusterError> {
        let (serving, permit) = (self.serving()?, Permit::of(&request));
        let (v1::ChangesRequest { from, follow }, shell) =
            (request.into_inner(), Arc::clone(&serving.transactions));
        shell.drain.admit()?;
        let from =
            (!from.is_empty()).then(|| shell.point_in_time(&Value::String(from.into()))).transpose()?;
        let position = shell.feed_start(from).await?;
        let follower =
            Follower { shell, position, feed: None, follows: follow, sent_at: None, is_over: false };
        let responses = stream::try_unfold(Box::new(follower), |mut follower| async move {
            let response = follower.next().await.map_err(|error| errors::status(&error))?;
            Ok(response.map(|response| (response, follower)))
        });
        // A client that keeps its stream open does not keep the node from stopping.
        let commands = serving.router.handle.commands.clone();
        Ok(self
            .while_permitted(permit, Box::pin(responses.take_until(async move { commands.closed().await }))))
    }

    async fn do_get_history(&self) -> Result<v1::GetHistoryResponse, ClusterError> {
        let serving = self.serving()?;
        let (retention, usage) =
            (serving.transactions.retention()?, serving.usage.get(&serving.router).await);
        Ok(v1::GetHistoryResponse {
            retention_micros: retention.period,
            horizon: retention.horizon().0,
            versions: usage.map(|usage| usage.versions),
            bytes: usage.map(|usage| usage.bytes),
            erasure_pending: serving.transactions.scrubbed() < retention.erased,
        })
    }
}

/// One client's place in the feed.
struct Follower {
    shell: Arc<TransactionManager>,
    position: FeedPosition,
    feed: Option<FeedReader>,
    follows: bool,
    sent_at: Option<Instant>,
    is_over: bool,
}

impl Follower {
    async fn next(&mut self) -> Result<Option<v1::ChangesResponse>, ClusterError> {
        while !self.is_over {
            let feed = match &mut self.feed {
                Some(feed) => feed,
                none => none.insert(self.shell.follow_feed(self.position).await?),
            };
            let events = feed.next_page().await?;
            self.position = feed.position;
            let (cluster, mut changes) = (self.shell.cluster_id(), Vec::with_capacity(events.len()));
            if events.is_empty() {
                (self.feed, self.is_over) = (None, !self.follows);
                if self.follows && self.sent_at.is_some_and(|at| at.elapsed() < HEARTBEAT) {
                    sleep(POLL).await;
                    continue;
                }
            } else {
                let anchors = self.shell.anchors().await;
                for event in &events {
                    let fields = CHANGE_COLUMNS.iter().zip(change_row(event, &cluster, &anchors)?);
                    changes.push(v1::DatumMap {
                        entries: fields.map(|(name, value)| ((*name).to_owned(), datum(&value))).collect(),
                    });
                }
            }
            self.sent_at = Some(Instant::now());
            let cursor = point_in_time::cursor(self.position, &cluster);
            return Ok(Some(v1::ChangesResponse { changes, cursor, caught_up: events.is_empty() }));
        }
        Ok(None)
    }
}
