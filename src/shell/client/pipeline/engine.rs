//! The pipeline's event loop.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use kotoba_base::limits::STREAM_IN_FLIGHT_MAX;
use kotoba_db_cluster_proto::v1;
use kotoba_graph::Change;
use kotoba_placement::PartitionId;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::entities::change_from_wire,
};
use kotoba_runtime::Backoff;
use prost::Message as _;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until},
};

use super::{
    Completion, PipelineOptions, Refusals, Submission,
    lane::{Event, Lane},
    window::{InFlightWrite, Stage, Window},
};
use crate::{
    codec::EncodedRequest,
    connection::{Client, outcome_of},
    failure::{self, RequestName, RetryState},
};

/// The most events that are handled per iteration.
const EVENT_BATCH_MAX: usize = 512;
/// The sweep interval while writes wait for a retry.
const TICK_BUSY: Duration = Duration::from_millis(10);
/// The sweep interval otherwise, which detects timeouts.
const TICK_IDLE: Duration = Duration::from_millis(100);
/// The minimum interval between route refreshes.
const REFRESH_PAUSE: Duration = Duration::from_millis(100);
/// How long a node that did not answer in time gets no new writes.
const LANE_COOLDOWN: Duration = Duration::from_secs(1);

pub(super) struct Engine {
    client: Client,
    options: PipelineOptions,
    on_completion: Box<dyn FnMut(Completion, Option<Change>) + Send>,
    window: Window,
    pending: VecDeque<Submission>,
    lanes: Vec<Lane>,
    leaders: BTreeMap<PartitionId, usize>,
    preferred: usize,
    events: mpsc::Sender<Event>,
    inbox: mpsc::Receiver<Event>,
    refreshed: Option<Instant>,
    stopped: bool,
    has_waiting: bool,
}

impl Engine {
    pub(super) fn new(
        client: Client,
        mut options: PipelineOptions,
        on_completion: Box<dyn FnMut(Completion, Option<Change>) + Send>,
    ) -> Self {
        options.in_flight = options.in_flight.clamp(1, STREAM_IN_FLIGHT_MAX);
        let (events, inbox) = mpsc::channel(2 * EVENT_BATCH_MAX);
        let mut engine = Self {
            client,
            options,
            on_completion,
            window: Window::new(STREAM_IN_FLIGHT_MAX),
            pending: VecDeque::new(),
            lanes: Vec::new(),
            leaders: BTreeMap::new(),
            preferred: 0,
            events,
            inbox,
            refreshed: None,
            stopped: false,
            has_waiting: false,
        };
        engine.sync_routes();
        engine
    }

    pub(super) async fn run(mut self, mut jobs: mpsc::Receiver<Submission>) {
        let mut events = Vec::with_capacity(EVENT_BATCH_MAX);
        let mut taken = Vec::with_capacity(self.options.in_flight);
        let mut more = true;
        let mut tick = Instant::now() + TICK_IDLE;
        while more || self.window.open() > 0 || !self.pending.is_empty() {
            let room = self.room();
            tokio::select! {
                biased;
                _ = self.inbox.recv_many(&mut events, EVENT_BATCH_MAX) => {}
                count = jobs.recv_many(&mut taken, room), if more && room > 0 => more = count > 0,
                () = sleep_until(tick) => {
                    self.sweep(Instant::now());
                    tick = Instant::now() + if self.has_waiting { TICK_BUSY } else { TICK_IDLE };
                }
            }
            let now = Instant::now();
            if !taken.is_empty() || self.has_waiting {
                self.update_preferred_lane();
            }
            for event in events.drain(..) {
                self.handle(event, now);
            }
            self.pending.extend(taken.drain(..));
            self.admit(now);
            if self.stopped {
                jobs.close();
                more = false;
                self.pending.clear();
            }
            if self.has_waiting {
                tick = tick.min(now + TICK_BUSY);
            }
        }
    }

    fn room(&self) -> usize {
        if self.pending.is_empty() { self.options.in_flight.saturating_sub(self.window.open()) } else { 0 }
    }

    fn admit(&mut self, now: Instant) {
        while let Some(next) = self.pending.front() {
            if self.stopped || !self.window.admits(next.request_id) {
                return;
            }
            let Some(next) = self.pending.pop_front() else { return };
            let flight = InFlightWrite {
                message: next.message,
                partition: next.partition,
                began: now,
                stage: Stage::Waiting { until: now },
                backoff: Backoff::default(),
                retry: RetryState::default(),
            };
            self.window.insert(next.request_id, flight);
            self.send(next.request_id, now);
        }
    }

    fn handle(&mut self, event: Event, now: Instant) {
        match event {
            Event::Response { lane, response } => self.on_response(lane, response, now),
            Event::Broken { lane, generation, error } => self.on_broken(lane, generation, &error, now),
            Event::Refreshed => self.sync_routes(),
        }
    }

    fn on_response(&mut self, lane: usize, response: v1::ClientResponse, now: Instant) {
        let id = response.request_id;
        if id == 0 {
            return; // not a response to a write
        }
        if !response.leader_address.is_empty() {
            self.learn_leader(PartitionId(response.partition), &response.leader_address);
        }
        self.lanes[lane].backoff = Backoff::default();
        self.client.observe_timestamp(response.number);
        let (change, log_index) = (change_from_wire(response.change()), response.log_index);
        match outcome_of(response) {
            Err(error) if self.needs_retry(id, &error, log_index) => self.postpone(id, lane, error, now),
            Err(error)
                if self.options.refusals == Refusals::Stop && error.code() != ErrorCode::SessionExpired =>
            {
                self.stopped = true;
                if let Some(began) = self.window.hold(id) {
                    self.fail(id, error, now - began);
                }
            }
            outcome => {
                if let Some(flight) = self.window.remove(id) {
                    (self.on_completion)(
                        Completion { request_id: id, outcome, elapsed: now - flight.began },
                        change,
                    );
                }
            }
        }
    }

    fn needs_retry(&mut self, id: u64, error: &ClusterError, log_index: u64) -> bool {
        let Some(InFlightWrite { retry, message, .. }) = self.window.flight(id) else {
            return failure::is_retryable(error);
        };
        retry.needs_retry(error, log_index, || v1::ClientRequest::decode(&message[..]).ok()?.operation)
    }

    /// Schedules a retry after a backoff. A response from a lane that the write has left is stale, and is ignored.
    fn postpone(&mut self, id: u64, lane: usize, error: ClusterError, now: Instant) {
        let Some(flight) = self.window.flight(id) else { return };
        if !matches!(flight.stage, Stage::Sent { lane: current, .. } if current == lane) {
            return;
        }
        flight.retry.record_failure(error);
        flight.stage = Stage::Waiting { until: now + flight.backoff.next_pause() };
        self.has_waiting = true;
        self.refresh(now);
    }

    fn on_broken(&mut self, lane: usize, generation: u64, error: &ClusterError, now: Instant) {
        if self.lanes[lane].generation != generation {
            return;
        }
        let pause = self.lanes[lane].backoff.next_pause();
        self.lanes[lane].close(now + pause);
        self.leaders.retain(|_, leader| *leader != lane);
        self.client.avoid(&self.lanes[lane].address);
        self.refresh(now);
        let is_lost =
            |flight: &InFlightWrite| matches!(flight.stage, Stage::Sent { lane: on, .. } if on == lane);
        let lost: Vec<u64> =
            self.window.iter().filter(|(_, flight)| is_lost(flight)).map(|(id, _)| id).collect();
        let (is_denied, nodes) = (
            matches!(error.code(), ErrorCode::PermissionDenied | ErrorCode::DatabaseNotFound),
            self.lanes.len(),
        );
        for id in lost {
            let Some(flight) = self.window.flight(id) else { continue };
            flight.retry.record_failure(error.clone());
            flight.stage = Stage::Waiting { until: now };
            if is_denied && flight.retry.is_denial_final(nodes) {
                self.give_up(id, now);
            } else {
                self.send(id, now);
            }
        }
    }

    /// Sends the writes that are due, reroutes those that timed out, and fails those past their deadline.
    fn sweep(&mut self, now: Instant) {
        let attempt_timeout = self.client.shared.options.attempt_timeout;
        let (mut due, mut timed_out, mut expired) = (Vec::new(), Vec::new(), Vec::new());
        self.has_waiting = false;
        for (id, flight) in self.window.iter() {
            // An attempt in flight may still take effect, so its answer or its timeout decides what the error says.
            let is_undecided = matches!(flight.stage, Stage::Sent { .. }) && !flight.retry.is_in_doubt();
            if now - flight.began >= self.options.deadline && !is_undecided {
                expired.push(id);
                continue;
            }
            match flight.stage {
                Stage::Waiting { until } if until <= now => due.push(id),
                Stage::Waiting { .. } => self.has_waiting = true,
                Stage::Sent { lane, at } if now - at >= attempt_timeout => timed_out.push((id, lane)),
                Stage::Sent { .. } | Stage::Held => {}
            }
        }
        for id in expired {
            self.give_up(id, now);
        }
        for (id, lane) in timed_out {
            self.resend_elsewhere(id, lane, now);
        }
        for id in due {
            self.send(id, now);
        }
    }

    fn give_up(&mut self, id: u64, now: Instant) {
        if let Some(flight) = self.window.remove(id) {
            let request = RequestName { client_id: self.client.client_id(), request_id: id };
            let error = flight.retry.give_up(now - flight.began, &request);
            self.fail(id, error, now - flight.began);
        }
    }

    fn resend_elsewhere(&mut self, id: u64, lane: usize, now: Instant) {
        self.lanes[lane].cooldown_until = Some(now + LANE_COOLDOWN);
        self.client.avoid(&self.lanes[lane].address);
        self.refresh(now);
        let what = format!("node {} did not answer in time", self.lanes[lane].address);
        if let Some(flight) = self.window.flight(id) {
            flight.retry.record_failure(ClusterError::new(ErrorCode::UnknownOutcome, what));
            flight.stage = Stage::Waiting { until: now };
        }
        self.send(id, now);
    }

    fn fail(&mut self, request_id: u64, error: ClusterError, elapsed: Duration) {
        (self.on_completion)(Completion { request_id, outcome: Err(error), elapsed }, None);
    }

    fn send(&mut self, id: u64, now: Instant) {
        let acked_below = self.window.acked_below();
        let Some(flight) = self.window.flight(id) else { return };
        let (message, partition) = (flight.message.clone(), flight.partition);
        let is_in_time = now - flight.began <= self.options.deadline;
        let sent = self.lane_for(partition, now).filter(|_| is_in_time).filter(|&lane| {
            self.open(lane);
            self.lanes[lane].send(EncodedRequest { message, acked_below })
        });
        self.has_waiting |= sent.is_none();
        let Some(flight) = self.window.flight(id) else { return };
        flight.stage = match sent {
            Some(lane) => Stage::Sent { lane, at: now },
            None => Stage::Waiting { until: now + TICK_BUSY },
        };
    }

    /// Prefers the lane of the client's best node.
    fn update_preferred_lane(&mut self) {
        self.preferred = self.lane_of(&self.client.target(None)).unwrap_or(self.preferred);
    }

    /// The lane of the partition's leader, else any that can be used.
    fn lane_for(&self, partition: Option<PartitionId>, now: Instant) -> Option<usize> {
        let leader = partition.and_then(|partition| self.leaders.get(&partition).copied());
        let count = self.lanes.len();
        let others = (0..count).map(|step| (self.preferred + step) % count);
        leader.into_iter().chain(others).find(|&lane| self.lanes[lane].is_usable(now))
    }

    fn open(&mut self, lane: usize) {
        if self.lanes[lane].is_open() {
            return;
        }
        // An address that cannot be dialled never becomes a lane: see `sync_routes`.
        if let Ok(channel) = self.client.shared.channels.channel(&self.lanes[lane].address) {
            self.lanes[lane].open(lane, channel, self.events.clone());
        }
    }

    fn learn_leader(&mut self, partition: PartitionId, address: &str) {
        let known = self.leaders.get(&partition).map(|&lane| self.lanes[lane].address.as_str());
        if known == Some(address) {
            return;
        }
        self.client.routes().learn_leader(partition, address);
        if let Some(lane) = self.lane_of(address) {
            self.leaders.insert(partition, lane);
        }
    }

    fn lane_of(&mut self, address: &str) -> Option<usize> {
        if let Some(lane) = self.lanes.iter().position(|lane| lane.address == address) {
            return Some(lane);
        }
        self.client.shared.channels.channel(address).ok()?;
        self.lanes.push(Lane::new(address.to_owned()));
        Some(self.lanes.len() - 1)
    }

    /// Copies the nodes and leaders from the client's routes.
    fn sync_routes(&mut self) {
        let routes = self.client.routes().clone();
        for address in routes.addresses() {
            self.lane_of(address);
        }
        for partition in (0..routes.partition_count()).map(PartitionId) {
            let leader = routes.leader_of(partition).and_then(|address| self.lane_of(address));
            if let Some(lane) = leader {
                self.leaders.insert(partition, lane);
            }
        }
    }

    fn refresh(&mut self, now: Instant) {
        if self.refreshed.is_some_and(|last| now - last < REFRESH_PAUSE) {
            return;
        }
        self.refreshed = Some(now);
        let (client, events) = (self.client.clone(), self.events.clone());
        kotoba_runtime::spawn(async move {
            // If no node responds, the old routes stay. The engine may have stopped by then.
            let _ = client.refresh().await;
            let _ = events.send(Event::Refreshed).await;
        });
    }
}
