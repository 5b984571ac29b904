//! Proposes a transaction's entries to partitions, until their outcome is known.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use kotoba_consensus::raft::PeerId;
use kotoba_graph::{
    GraphError, RequestId,
    commit::Preamble,
    transaction::{Answer, Entry, entry_bytes, parse_answer},
};
use kotoba_isolation::memory::LARGE_ENCODED_BYTES;
use kotoba_node::{
    handle::{Applied, AppliedOutcome},
    peers::ForwardResponder,
    probe::Step,
    routing::{Route, Router},
    writes::{NodeSession, Session, Turn},
};
use kotoba_placement::PartitionId;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::left;
use kotoba_txn::{Outcome, WriteScope};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, timeout},
};

use crate::backoff;

/// How long to wait for one response.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// A step of a large commit may take this many times `request_timeout`: giving up costs much, and after a change of leader the
/// successor may have many chunks to apply.
pub(crate) const LARGE_STEP_FACTOR: u32 = 6;

/// Proposes the entries of all transactions that this node coordinates, in one session.
#[derive(Debug)]
pub(crate) struct Proposer {
    router: Arc<Router>,
    session: NodeSession,
}

impl Proposer {
    pub(crate) fn new(router: Arc<Router>) -> Self {
        Self { router, session: NodeSession::default() }
    }

    /// The deadline of a large commit's step that begins now.
    pub(crate) fn large_step_deadline(&self) -> Instant {
        Instant::now() + self.router.deadline * LARGE_STEP_FACTOR
    }

    /// Reserves a request number in the session.
    pub(crate) async fn turn(&self, until: Instant) -> Result<Turn<'_>, ClusterError> {
        let what = "too many steps of transactions are under way behind one that has no answer";
        let turn = timeout(left(until), self.session.turn()).await;
        turn.map_err(|_| ClusterError::new(ErrorCode::Busy, what))?
    }

    /// Proposes an entry as a new request of the session.
    pub(crate) async fn propose_once(
        &self,
        partition: PartitionId,
        entry: &Entry,
        until: Instant,
    ) -> Result<Outcome, ClusterError> {
        let turn = self.turn(until).await?;
        Step::of(entry)
            .run(
                partition.group(),
                self.propose(partition, in_session(&turn.session(), entry), WriteScope::All, until),
            )
            .await
    }

    /// Proposes an entry until its outcome is known. A retry returns the first outcome.
    pub(crate) async fn propose(
        &self,
        partition: PartitionId,
        bytes: bytes::Bytes,
        changes: WriteScope,
        until: Instant,
    ) -> Result<Outcome, ClusterError> {
        self.propose_answered(partition, bytes, changes, until)
            .await?
            .map_err(|error| refused(&error, partition))
    }

    /// Like `propose`, but returns a refusal by the entry's session as a value.
    pub(crate) async fn propose_answered(
        &self,
        partition: PartitionId,
        bytes: Bytes,
        changes: WriteScope,
        until: Instant,
    ) -> Result<Answer, ClusterError> {
        let mut leaders = self.router.handle.shared.changes.subscribe();
        let began = Instant::now();
        for attempt in 0.. {
            leaders.mark_unchanged();
            let route = self.router.route(partition.group(), attempt);
            let answer = async {
                match route {
                    Route::Here => {
                        match self
                            .router
                            .handle
                            .enter(partition.group(), bytes.clone(), changes, None)
                            .await
                            .ok()?
                        {
                            Applied { outcome: AppliedOutcome::Transaction(answer), .. } => Some(answer),
                            // The partition has not applied the cluster's feature level yet.
                            _ => None,
                        }
                    }
                    Route::Peer(peer) => self.forward(peer, partition, bytes.clone()).await,
                    Route::Nobody => None,
                }
            };
            let moved = async {
                while leaders.changed().await.is_ok() {
                    if self.router.route(partition.group(), attempt) != route {
                        return;
                    }
                }
                std::future::pending::<()>().await;
            };
            // A retry appends the entry again. A large one is probably slow, not lost, and a local leader reports a loss itself.
            let attempt_timeout = match route {
                _ if bytes.len() <= LARGE_ENCODED_BYTES => RESPONSE_TIMEOUT,
                Route::Here => left(until),
                Route::Peer(_) | Route::Nobody => RESPONSE_TIMEOUT.max(left(until) / 3),
            };
            let answer = timeout(left(until).min(attempt_timeout), async {
                tokio::select! {
                    biased;
                    answer = Step::Proposal.run(partition.group(), answer) => answer,
                    // The leader has changed, and the new one may respond sooner.
                    () = moved => None,
                }
            });
            // A response may be lost with its connection.
            if let Ok(Some(answer)) = answer.await {
                return Ok(answer);
            }
            if timeout(left(until), sleep(backoff::polling(began.elapsed()))).await.is_err() {
                break;
            }
        }
        let what = format!(
            "partition {} did not answer a step of a commit in time: it has no leader that a majority \
             answers, or its nodes are overloaded",
            partition.0
        );
        Err(ClusterError::new(ErrorCode::UnknownOutcome, what))
    }

    async fn forward(&self, peer: PeerId, partition: PartitionId, entry: bytes::Bytes) -> Option<Answer> {
        let (to, mut answers) = mpsc::unbounded_channel();
        self.router.forward(peer, partition, entry, ForwardResponder { id: 0, to });
        let (_, answer) = answers.recv().await?;
        let answer = answer.ok()?;
        if !answer.success {
            self.router.routing.learn(partition.group(), &answer.leader_address);
            return None;
        }
        parse_answer(&answer.transaction)
    }
}

/// Encodes an entry as a request of the session.
pub(crate) fn in_session(session: &Session, entry: &Entry) -> bytes::Bytes {
    entry_bytes(&session.client_id, RequestId(session.request_id), RequestId(session.acked_below), entry)
}

/// The error for an entry that a partition has rejected without applying it.
fn refused(error: &GraphError, partition: PartitionId) -> ClusterError {
    let code = match error {
        GraphError::TooManyClients => ErrorCode::Busy,
        _ => ErrorCode::UnknownOutcome,
    };
    ClusterError::new(code, format!("partition {} refused a step of a transaction: {error}", partition.0))
}

/// The [`Preamble`] of a commit's entries.
#[derive(Clone, Debug, Default)]
pub(crate) struct Committer {
    pub(crate) user: String,
    pub(crate) known: kotoba_txn::Timestamp,
    pub(crate) is_batch: bool,
}

impl Committer {
    pub(crate) fn before(&self, entry: Bytes) -> Bytes {
        Preamble { user: &self.user, known: self.known, is_batch: self.is_batch }.before(entry)
    }
}
