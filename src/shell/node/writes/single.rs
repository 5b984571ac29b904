//! The fast path for a write that is a call of its own.
//!
//! Usually this node leads the partition and the first attempt succeeds, which takes one channel and one timer. All other cases continue in
//! a [`Pipeline`].

use std::sync::Arc;

use futures_util::future::BoxFuture;
use kotoba_db_cluster_proto::v1::{ClientRequest, ClientResponse};
use kotoba_placement::PartitionId;
use kotoba_rpc::error::Effect;
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::{Instant, timeout},
};

use super::{
    Pipeline,
    outcome::{self, Attempt},
    prepare::{Need, Prepared, Session, Write},
};
use crate::{
    handle::{Command, ProposalResult, RequestError, Responder},
    routing::{Route, Router},
};

impl Router {
    /// Carries out one write and waits for its outcome.
    pub async fn execute(self: &Arc<Self>, request: ClientRequest, user: &str) -> ClientResponse {
        let (client_id, request_id) = (request.client_id.clone(), request.request_id);
        match self.prepare(request, user) {
            Ok(prepared) => self.execute_prepared(prepared).await,
            Err(failure) => outcome::failed(&Session { client_id, request_id, acked_below: 0 }, &failure),
        }
    }

    /// Carries out one well-formed write.
    pub async fn execute_write(self: &Arc<Self>, write: Write) -> ClientResponse {
        self.execute_prepared(self.prepare_write(write)).await
    }

    pub async fn execute_prepared(self: &Arc<Self>, prepared: Prepared) -> ClientResponse {
        let leads = |partition: &PartitionId| self.routing.route(partition.group(), 0) == Route::Here;
        let (write, partition, command) = match prepared {
            Prepared { write, need: Need::Nothing { partition, command } }
                if leads(&partition) && self.check_room(partition, &write).is_ok() =>
            {
                (write, partition, command)
            }
            prepared => return self.in_pipeline(|pipeline| pipeline.admit(prepared)).await,
        };
        let deadline = Instant::now() + self.deadline;
        // Subscribe before proposing, so that no later leader change is missed.
        let leaders = self.handle.shared.changes.subscribe();
        let (to, answer) = oneshot::channel();
        let proposal = Command::Propose {
            group: partition.group(),
            entry: command.clone(),
            responder: Responder::One(to),
        };
        let attempt = match self.handle.try_send(proposal) {
            Ok(()) => {
                match timeout(self.deadline, self.answer_or_successor(partition, answer, leaders)).await {
                    Ok(result) => outcome::of_proposal(&write.session, partition, result),
                    Err(_) => {
                        let failure = outcome::timed_out(&write.session, Effect::Unknown, None);
                        let response = outcome::failed(&write.session, &failure);
                        Attempt::Answered(ClientResponse { partition: partition.0, ..response })
                    }
                }
            }
            Err(mpsc::error::TrySendError::Full(_)) => Attempt::busy(),
            Err(mpsc::error::TrySendError::Closed(_)) => Attempt::stopping(),
        };
        match attempt {
            Attempt::Answered(mut response) if response.success => {
                self.add_routing_hints(&mut response);
                response
            }
            attempt => {
                self.in_pipeline(|pipeline| {
                    pipeline.take_over(write, (partition, command), deadline, attempt);
                })
                .await
            }
        }
    }

    /// Boxed, because a call's future is copied several times, and few calls need this part.
    fn in_pipeline(
        self: &Arc<Self>,
        begin: impl FnOnce(&mut Pipeline),
    ) -> BoxFuture<'static, ClientResponse> {
        let mut pipeline = Pipeline::new(Arc::clone(self));
        begin(&mut pipeline);
        Box::pin(async move { pipeline.next().await })
    }

    /// Waits for a proposal's result, but only while this node leads: the next leader may respond sooner, and the session makes the retry
    /// safe.
    async fn answer_or_successor(
        &self,
        partition: PartitionId,
        mut answer: oneshot::Receiver<ProposalResult>,
        mut leaders: watch::Receiver<u64>,
    ) -> ProposalResult {
        loop {
            tokio::select! {
                biased;
                result = &mut answer => return result.unwrap_or(Err(RequestError::Stopping)),
                changed = leaders.changed() => {
                    if changed.is_err() || self.routing.is_led_elsewhere(partition.group()) {
                        return Err(RequestError::OutcomeUnknown);
                    }
                }
            }
        }
    }
}
