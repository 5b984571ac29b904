//! Pipelines the concurrent writes of one client stream or call.
//!
//! One task owns all writes of a pipeline, so a write needs no task, lock or channel of its own. A write goes straight to the local driver,
//! or into the next frame to its leader, and results return over two shared channels. Only lookups (whether an edge's target is live, where
//! an edge is) leave the task, and those are batched.
//!
//! A failed attempt is retried under the same session id until the deadline. So at most one attempt takes effect, and the response is the
//! first outcome. After the deadline, the response says whether an attempt *may* still take effect.

mod targets;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use kotoba_consensus::raft::PeerId;
use kotoba_db_cluster_proto::v1::{ClientRequest, ClientResponse};
use kotoba_graph::{Cid, single::Extras};
use kotoba_placement::PartitionId;
use kotoba_rpc::{
    error::{ClusterError, Effect, ErrorCode},
    wire::errors,
};
use kotoba_txn::Timestamp;
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, Interval, MissedTickBehavior},
};

use self::targets::{Target, TargetAnswer, TargetChecks};
use super::{
    outcome::{self, Attempt},
    prepare::{Need, Prepared, Session, Write},
};
use crate::{
    handle::{
        Command, ProposalResult, Responder,
        calls::{Call, Ending},
    },
    peers::{ForwardResponder, ForwardResult},
    routing::{EdgePlace, Route, Router, hooks::TransactionHook},
};

/// The timer resolution for retries and deadlines.
const TICK: Duration = Duration::from_millis(10);
/// The retry delay while no leader is known. An election takes several of them.
const NO_LEADER_PAUSE: Duration = Duration::from_millis(20);
/// The longest pause between two attempts.
const PAUSE_MAX: Duration = Duration::from_millis(160);

/// A channel that belongs to this pipeline alone.
type Channel<T> = (mpsc::UnboundedSender<T>, mpsc::UnboundedReceiver<T>);

/// The result of a lookup or hook that a write waits for.
enum Event {
    TransactionHook(u64, Result<(), ClusterError>),
    /// The generations of edge targets in one partition; 0 for a node that is not live.
    Targets(PartitionId, TargetAnswer),
    /// An edge's partition and target; `None` if no partition has it.
    Edge(u64, Result<Option<EdgePlace>, ClusterError>),
    /// What the CID of a missing node names instead, if anything.
    Kind(u64, Result<Option<(PartitionId, ClusterError)>, ClusterError>),
}

/// Writes in flight, and their responses.
pub struct Pipeline {
    router: Arc<Router>,
    writes: BTreeMap<u64, InFlight>,
    next_token: u64,
    answers: VecDeque<ClientResponse>,
    retries: BTreeSet<(Instant, u64)>,
    targets: TargetChecks,
    applied: Channel<(u64, ProposalResult)>,
    forwarded: Channel<(u64, ForwardResult)>,
    events: Channel<Event>,
    leaders: watch::Receiver<u64>,
    tick: Interval,
    /// The metrics label of its writes, unless its owner counts them.
    call: Option<Call>,
}

struct InFlight {
    write: Write,
    /// The destination, once it is known.
    partition: Option<PartitionId>,
    /// The entry to propose, once it is complete.
    command: Option<Bytes>,
    deadline: Instant,
    attempts: u32,
    /// The node that has the current attempt.
    sent_to: Option<PeerId>,
    /// An attempt ended with an unknown outcome.
    uncertain: bool,
    /// `uncertain` before the write was last handed to a transaction.
    was_uncertain: bool,
    last: Option<ClusterError>,
    /// The response, unless the CID turns out to be an edge's or a version's.
    refused: Option<ClientResponse>,
    target: Option<Box<Target>>,
}

impl InFlight {
    fn new(write: Write, deadline: Instant) -> Self {
        Self {
            write,
            partition: None,
            command: None,
            refused: None,
            target: None,
            deadline,
            attempts: 0,
            sent_to: None,
            uncertain: false,
            was_uncertain: false,
            last: None,
        }
    }
}

impl std::fmt::Debug for Pipeline {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pipeline").field("in_flight", &self.writes.len()).finish_non_exhaustive()
    }
}

impl Pipeline {
    pub fn new(router: Arc<Router>) -> Self {
        let mut tick = tokio::time::interval_at(Instant::now() + TICK, TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut leaders = router.handle.shared.changes.subscribe();
        leaders.mark_unchanged();
        Self {
            router,
            writes: BTreeMap::new(),
            next_token: 0,
            answers: VecDeque::new(),
            retries: BTreeSet::new(),
            targets: TargetChecks::default(),
            applied: mpsc::unbounded_channel(),
            forwarded: mpsc::unbounded_channel(),
            events: mpsc::unbounded_channel(),
            leaders,
            tick,
            call: None,
        }
    }

    /// Counts its writes in the metrics.
    pub fn counted_as(self, call: Call) -> Self {
        Self { call: Some(call), ..self }
    }

    /// Records a finished write. Its start time follows from its deadline.
    fn count(&self, deadline: Option<Instant>, ending: Ending) {
        let Some(call) = self.call else { return };
        let took = deadline.map(|deadline| (deadline - self.router.deadline).elapsed());
        self.router.handle.shared.metrics.calls.count(call, took.unwrap_or_default(), ending);
    }

    /// Writes and answers not yet handed out. Bounded by the caller, who stops submitting.
    pub fn in_flight(&self) -> usize {
        self.writes.len() + self.answers.len()
    }

    /// Submits a request. Responses come from [`Pipeline::next`], in any order.
    pub fn submit(&mut self, request: ClientRequest, user: &str) {
        let (client_id, request_id) = (request.client_id.clone(), request.request_id);
        match self.router.prepare(request, user) {
            Ok(prepared) => self.admit(prepared),
            Err(failure) => {
                let session = Session { client_id, request_id, acked_below: 0 };
                self.count(None, Ending::Failed);
                self.answers.push_back(outcome::failed(&session, &failure));
            }
        }
    }

    /// Submits a validated request.
    pub(crate) fn admit(&mut self, prepared: Prepared) {
        let Prepared { write, need } = prepared;
        let token = self.add(InFlight::new(write, Instant::now() + self.router.deadline));
        self.provide(token, need);
        self.send_target_checks();
    }

    /// Takes over a write whose first attempt has ended.
    pub(super) fn take_over(
        &mut self,
        write: Write,
        (partition, command): (PartitionId, Bytes),
        deadline: Instant,
        attempt: Attempt,
    ) {
        let new = InFlight::new(write, deadline);
        let token = self.add(InFlight { partition: Some(partition), command: Some(command), ..new });
        self.settle(token, attempt);
    }

    fn add(&mut self, in_flight: InFlight) -> u64 {
        let token = self.next_token;
        self.next_token += 1;
        self.writes.insert(token, in_flight);
        token
    }

    /// The next response. It is pending while nothing is in flight, and is cancel-safe.
    pub async fn next(&mut self) -> ClientResponse {
        loop {
            if let Some(answer) = self.answers.pop_front() {
                return answer;
            }
            if self.writes.is_empty() {
                std::future::pending::<()>().await;
            }
            tokio::select! {
                biased;
                // Poll the timer first: under load the other branches are always ready.
                _ = self.tick.tick() => {
                    self.follow_layout();
                    self.expire();
                    self.retry(&Due::Now);
                }
                Some((token, result)) = self.applied.1.recv() => self.on_applied(token, result),
                Some((token, result)) = self.forwarded.1.recv() => self.on_forwarded(token, result),
                Some(event) = self.events.1.recv() => self.on_event(event),
                Ok(()) = self.leaders.changed() => self.on_leaders_changed(),
            }
            self.drain();
        }
    }

    /// After a repartitioning, resends all writes to the new partitions, which have their sessions. Late responses of the old ones are
    /// dropped.
    fn follow_layout(&mut self) {
        let Some(router) = self.router.successor() else { return };
        let Self { writes, answers, next_token, call, .. } = std::mem::replace(self, Self::new(router));
        (self.answers, self.next_token, self.call) = (answers, next_token, call);
        for (token, InFlight { write, deadline, uncertain, sent_to, last, .. }) in writes {
            let uncertain = uncertain || sent_to.is_some();
            self.writes.insert(
                token,
                InFlight { uncertain, last, ..InFlight::new(Write { hint: None, ..write }, deadline) },
            );
            self.resume(token);
        }
    }

    /// Submits a validated write, and finds its partition.
    pub(crate) fn admit_write(&mut self, write: Write) {
        self.admit(self.router.prepare_write(write));
    }

    /// Handles all queued results, so that retries and lookups are batched.
    fn drain(&mut self) {
        while let Ok((token, result)) = self.applied.1.try_recv() {
            self.on_applied(token, result);
        }
        while let Ok((token, result)) = self.forwarded.1.try_recv() {
            self.on_forwarded(token, result);
        }
        while let Ok(event) = self.events.1.try_recv() {
            self.on_event(event);
        }
        self.send_target_checks();
    }

    /// Performs the next step that a write needs before its proposal.
    fn provide(&mut self, token: u64, need: Need) {
        let Some(in_flight) = self.writes.get_mut(&token) else { return };
        match need {
            Need::Nothing { partition, command } => {
                in_flight.partition = Some(partition);
                in_flight.command = Some(command);
                self.attempt(token);
            }
            Need::Target { partition, target, target_partition } => {
                in_flight.partition = Some(partition);
                self.check_target(token, target, target_partition);
            }
            Need::IssuedTimestamp => self.run_hook(token, TransactionHook::LearnTimestamp),
            Need::RecentTimestamp => self.run_hook(token, TransactionHook::RefreshTimestamp),
            Need::Migration => {
                let what = "the cluster has not raised its feature level yet";
                self.schedule_retry(token, Attempt::not_done(ErrorCode::Unavailable, what));
            }
            Need::Edge { edge, hint } => {
                let (router, events) = (Arc::clone(&self.router), self.events.0.clone());
                kotoba_runtime::spawn(async move {
                    let found = router.find_edge(edge, hint).await;
                    // The pipeline may have been dropped.
                    let _ = events.send(Event::Edge(token, found));
                });
            }
        }
    }

    /// Checks whether the CID of a missing node is an edge's or a version's.
    fn look_up_kind(&self, token: u64, cid: Cid) {
        let (router, events) = (Arc::clone(&self.router), self.events.0.clone());
        kotoba_runtime::spawn(async move {
            let why = router.why_no_node(cid).await;
            let _ = events.send(Event::Kind(token, why));
        });
    }

    /// Runs a transaction hook in the background.
    fn run_hook(&self, token: u64, hook: TransactionHook) {
        let (router, events) = (Arc::clone(&self.router), self.events.0.clone());
        kotoba_runtime::spawn(async move {
            let _ = events.send(Event::TransactionHook(token, router.hook(hook).await));
        });
    }

    /// Sends a write to its partition's leader, or schedules a retry.
    fn attempt(&mut self, token: u64) {
        let Some(in_flight) = self.writes.get_mut(&token) else { return };
        let (Some(partition), Some(command)) = (in_flight.partition, in_flight.command.clone()) else {
            return;
        };
        if let Err(full) = self.router.check_room(partition, &in_flight.write) {
            return self.give_up(token, &full);
        }
        let group = partition.group();
        match self.router.routing.route(group, in_flight.attempts) {
            Route::Here => {
                in_flight.sent_to = Some(self.router.handle.shared.peer);
                let responder = Responder::Many(token, self.applied.0.clone());
                let proposal = Command::Propose { group, entry: command, responder };
                match self.router.handle.try_send(proposal) {
                    Ok(()) => {}
                    Err(mpsc::error::TrySendError::Full(_)) => self.schedule_retry(token, Attempt::busy()),
                    Err(mpsc::error::TrySendError::Closed(_)) => {
                        self.schedule_retry(token, Attempt::stopping());
                    }
                }
            }
            Route::Peer(peer) => {
                in_flight.sent_to = Some(peer);
                let responder = ForwardResponder { id: token, to: self.forwarded.0.clone() };
                self.router.forward(peer, partition, command, responder);
            }
            Route::Nobody => match self.router.routing.permanent_failure(group) {
                Some(failure) => self.give_up(token, &failure),
                None => self.schedule_retry(token, Attempt::no_leader(partition)),
            },
        }
    }

    /// Fails a write that no retry can help.
    fn give_up(&mut self, token: u64, failure: &ClusterError) {
        let Some(in_flight) = self.writes.get(&token) else { return };
        let failure = if in_flight.uncertain {
            outcome::timed_out(&in_flight.write.session, Effect::Unknown, Some(failure))
        } else {
            failure.clone()
        };
        self.fail(token, &failure);
    }

    fn on_applied(&mut self, token: u64, result: ProposalResult) {
        let Some(in_flight) = self.writes.get(&token) else { return };
        let Some(partition) = in_flight.partition else { return };
        let attempt = outcome::of_proposal(&in_flight.write.session, partition, result);
        self.settle(token, attempt);
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Targets(partition, answer) => self.on_targets(partition, answer),
            Event::TransactionHook(token, done) => self.on_hook_done(token, done),
            Event::Edge(token, found) => self.on_edge(token, found),
            Event::Kind(token, why) => self.on_kind(token, why),
        }
    }

    fn on_forwarded(&mut self, token: u64, result: ForwardResult) {
        let Some(in_flight) = self.writes.get(&token) else { return };
        let Some(partition) = in_flight.partition else { return };
        if let Ok(response) = &result {
            self.router.routing.learn(partition.group(), &response.leader_address);
        }
        let attempt = outcome::of_forward(&in_flight.write.session, partition, result);
        self.settle(token, attempt);
    }

    /// Resumes a write after its hook. The partition decides the outcome, whatever the hook's result.
    fn on_hook_done(&mut self, token: u64, done: Result<(), ClusterError>) {
        let Some(in_flight) = self.writes.get_mut(&token) else { return };
        match done {
            // A timestamp that this node still does not know is from another cluster.
            Ok(()) => in_flight.write.extras.after = Timestamp::ZERO,
            Err(broken) if broken.code() == ErrorCode::Constraint => {
                in_flight.write.extras.breaks_constraint = true;
                (in_flight.command, in_flight.last) = (None, Some(broken));
            }
            // The constraint check exceeded a memory limit and wrote nothing. It may fit a moment later; if it never does,
            // a time-out would hide the reason and have the write retried for ever.
            Err(failure) if failure.code() == ErrorCode::TooLarge => {
                in_flight.uncertain = in_flight.was_uncertain;
                if Instant::now() + self.router.deadline * 3 / 4 >= in_flight.deadline {
                    return self.give_up(token, &failure);
                }
                return self.schedule_retry(token, Attempt::Retry { failure, uncertain: false });
            }
            Err(failure) => return self.schedule_retry(token, Attempt::Retry { failure, uncertain: false }),
        }
        self.resume(token);
    }

    fn on_edge(&mut self, token: u64, found: Result<Option<EdgePlace>, ClusterError>) {
        let Some(in_flight) = self.writes.get_mut(&token) else { return };
        match found {
            Ok(Some(EdgePlace { partition, target: Some((target, target_partition)) })) => {
                self.provide(token, Need::Target { partition, target, target_partition });
            }
            Ok(Some(EdgePlace { partition, target: None })) => {
                // The CID is not an edge's. The state machine reports that, and records it in the session.
                let command = self.router.entry(&in_flight.write, in_flight.write.command(), Timestamp::ZERO);
                self.provide(token, Need::Nothing { partition, command });
            }
            Ok(None) => {
                let failure = in_flight.write.not_found();
                self.give_up(token, &failure);
            }
            Err(failure) => self.on_lookup_failed(token, failure),
        }
    }

    /// Responds to a write whose node was not found, saying what its CID names instead if that is known.
    fn on_kind(&mut self, token: u64, why: Result<Option<(PartitionId, ClusterError)>, ClusterError>) {
        let Some(in_flight) = self.writes.get_mut(&token) else { return };
        let Some(mut refused) = in_flight.refused.take() else { return };
        if let Ok(Some((partition, why))) = why {
            outcome::set_wrong_kind(&mut refused, partition, &why);
        }
        self.answer(token, refused);
    }

    /// Retries or fails a write whose lookup has failed.
    fn on_lookup_failed(&mut self, token: u64, failure: ClusterError) {
        if errors::is_transient(&failure) {
            self.schedule_retry(token, Attempt::Retry { failure, uncertain: false });
        } else {
            self.give_up(token, &failure);
        }
    }

    fn settle(&mut self, token: u64, attempt: Attempt) {
        let Some(in_flight) = self.writes.get_mut(&token) else { return };
        let mut response = match attempt {
            Attempt::Answered(response) => response,
            Attempt::Retry { ref failure, .. } => {
                // The partition may have refused a new edge because its target was checked too long ago.
                let is_unwritten = in_flight.target.as_ref().is_some_and(|target| target.written.is_none());
                if failure.code() == ErrorCode::Busy && is_unwritten {
                    in_flight.command = None;
                }
                return self.schedule_retry(token, attempt);
            }
        };
        in_flight.sent_to = None;
        if response.success {
            return self.confirm_target(token, response);
        }
        if !response.transaction.is_empty() {
            in_flight.was_uncertain = std::mem::replace(&mut in_flight.uncertain, true);
            let (partition, user) = (PartitionId(response.partition), in_flight.write.user.clone());
            return self.run_hook(token, TransactionHook::Commit(partition, user, response.transaction));
        }
        if let Some(cid) = in_flight.write.node_missing(&response) {
            in_flight.refused = Some(response);
            return self.look_up_kind(token, cid);
        }
        if outcome::is(&response, ErrorCode::MalformedValue)
            && in_flight.command.as_deref().is_some_and(Extras::are_in)
        {
            // A leader of the previous release accepts a write before it has raised the partition's feature level.
            return self.provide(token, Need::Migration);
        }
        if outcome::is(&response, ErrorCode::Constraint)
            && let Some(broken) = in_flight.last.take_if(|last| last.code() == ErrorCode::Constraint)
        {
            response.error_message = broken.to_string();
        }
        self.answer(token, response);
    }

    fn answer(&mut self, token: u64, mut response: ClientResponse) {
        self.router.add_routing_hints(&mut response);
        let deadline = self.writes.remove(&token).map(|in_flight| in_flight.deadline);
        self.count(deadline, Ending::from_success(response.success));
        self.answers.push_back(response);
    }

    fn schedule_retry(&mut self, token: u64, attempt: Attempt) {
        let Attempt::Retry { failure, uncertain } = attempt else { return };
        let Some(in_flight) = self.writes.get_mut(&token) else { return };
        let pause = NO_LEADER_PAUSE.saturating_mul(1 << in_flight.attempts.min(8)).min(PAUSE_MAX);
        in_flight.attempts = in_flight.attempts.saturating_add(1);
        in_flight.uncertain |= uncertain;
        in_flight.last = Some(failure);
        in_flight.sent_to = None;
        self.retries.insert((Instant::now() + pause, token));
    }

    fn retry(&mut self, due: &Due) {
        let later = match due {
            Due::Now => self.retries.split_off(&(Instant::now() + Duration::from_nanos(1), 0)),
            Due::All => BTreeSet::new(),
        };
        // Attempts that fail at once schedule new retries, which wait for the next round.
        for (_, token) in std::mem::replace(&mut self.retries, later) {
            self.resume(token);
        }
    }

    /// Retries the waiting writes at once, and resends those that went to a former leader. A partitioned or paused node may never respond,
    /// and the session makes a second proposal safe.
    fn on_leaders_changed(&mut self) {
        self.retry(&Due::All);
        let moved: Vec<u64> =
            self.writes.iter().filter_map(|(&token, write)| self.has_moved(token, write)).collect();
        for token in moved {
            if let Some(in_flight) = self.writes.get_mut(&token) {
                in_flight.uncertain = true;
            }
            self.attempt(token);
        }
    }

    fn has_moved(&self, token: u64, in_flight: &InFlight) -> Option<u64> {
        let sent_to = in_flight.sent_to?;
        let leader = self.router.routing.leader(in_flight.partition?.group())?;
        (leader != sent_to).then_some(token)
    }

    /// Resumes a write where it stopped.
    fn resume(&mut self, token: u64) {
        let Some(in_flight) = self.writes.get(&token) else { return };
        if in_flight.command.is_some() {
            self.attempt(token);
            return;
        }
        let need = self.router.need(&in_flight.write);
        self.provide(token, need);
    }

    /// Gives up on writes past their deadline.
    fn expire(&mut self) {
        let now = Instant::now();
        // Tokens and deadlines rise together.
        while let Some((&token, in_flight)) = self.writes.first_key_value() {
            if in_flight.deadline > now {
                break;
            }
            if let Some(refused) = in_flight.refused.clone() {
                self.answer(token, refused);
                continue;
            }
            // An attempt that is still in flight may take effect as well.
            let uncertain = in_flight.uncertain || in_flight.sent_to.is_some();
            let effect = if uncertain { Effect::Unknown } else { Effect::Nothing };
            let failure = outcome::timed_out(&in_flight.write.session, effect, in_flight.last.as_ref());
            self.fail(token, &failure);
        }
    }

    fn fail(&mut self, token: u64, failure: &ClusterError) {
        let Some(in_flight) = self.writes.remove(&token) else { return };
        self.count(Some(in_flight.deadline), Ending::Failed);
        let mut response = outcome::failed(&in_flight.write.session, failure);
        response.partition = in_flight.partition.map_or(0, |partition| partition.0);
        self.router.add_routing_hints(&mut response);
        self.answers.push_back(response);
    }
}

/// Which scheduled retries to run.
enum Due {
    /// Those whose delay has passed.
    Now,
    /// All of them, because there may be a new leader.
    All,
}
