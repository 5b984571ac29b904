//! Requests from a node to a Raft group, and the faults that strike at them.

use std::sync::{Arc, Mutex};

use kotoba_error::{ClusterError, ErrorCode};

use super::{
    World,
    executor::{sleep, spawn, unless, until, with},
    node::Host,
};
use crate::{choice::Topic, situations::Situation, trace::Kind};

pub(super) const NODES: usize = 3;
/// How long a node repeats a request.
pub(super) const REQUEST_TIMEOUT: u64 = 3_000;
const RETRY: u64 = 100;

#[derive(Debug, Default)]
pub(super) struct NodeState {
    /// Counts its crashes.
    incarnation: u64,
    /// The version of the directory that it has applied, and until when it applies no later one by itself.
    pub(super) view: usize,
    pub(super) lags_until: u64,
    paused_until: u64,
    /// Until when it believes that it leads, although another node has been elected.
    pub(super) leads_until: u64,
    /// How far its wall clock is ahead, in seconds.
    pub(super) clock_error: u64,
}

impl World {
    /// Whether a fault of this rate happens now.
    pub(super) fn fault(&mut self, topic: Topic, permille: u32) -> bool {
        self.has_faults && self.choices.chance(topic, 0, permille)
    }

    pub(super) fn heal(&mut self) {
        self.has_faults = false;
        self.log(Kind::Phase, 0, format_args!("faults end"));
    }

    /// One node leads all groups. Its predecessor notices late.
    pub(super) fn elect(&mut self, leader: usize) {
        let noticed = self.time + self.choices.one_of(Topic::Stale, 0, &[0, 500, 8_000]);
        self.nodes.iter_mut().for_each(|node| node.leads_until = node.leads_until.min(noticed));
        self.nodes[leader].leads_until = u64::MAX;
    }

    /// May pause or crash a node, and elect another one.
    pub(super) fn strike(&mut self, node: usize, pauses: u32) {
        let situation = if self.fault(Topic::Tardy, pauses) {
            self.nodes[node].paused_until =
                self.time + self.choices.one_of(Topic::Down, 0, &[300, 3_000, 7_000]);
            Situation::Paused
        } else if self.fault(Topic::Crash, self.profile.crashes) {
            self.nodes[node].incarnation += 1;
            Situation::Crashed
        } else {
            return;
        };
        self.situations.count(situation);
        self.log(Kind::Fault, node, format_args!("{}", situation.name()));
        if self.nodes[node].leads_until == u64::MAX && self.choices.chance(Topic::Elected, 0, 700) {
            self.elect((node + 1) % NODES);
        }
    }

    fn latency(&mut self) -> u64 {
        match self.fault(Topic::Late, self.profile.delays) {
            true => self.choices.one_of(Topic::Delay, 0, &[30, 100, 300, 800, 5_000]),
            false => 1 + self.choices.below(Topic::Delay, 1, 8),
        }
    }
}

impl Host {
    /// Runs work on this node, until the node crashes.
    pub(super) async fn run<T>(self, work: impl Future<Output = T>) -> Option<T> {
        let incarnation = with(|world| world.nodes[self.0].incarnation);
        unless(|world| world.nodes[self.0].incarnation != incarnation, work).await
    }

    /// Sends a request once. It is served after a delay, even if its sender has given up or crashed by then.
    pub(super) async fn send<T: 'static>(
        self,
        serve: impl FnOnce(&mut World) -> Result<T, ClusterError> + 'static,
    ) -> Result<T, ClusterError> {
        with(|world| world.strike(self.0, world.profile.pauses));
        until(|world| world.time >= world.nodes[self.0].paused_until).await;
        let (there, back, is_lost) = with(|world| {
            (world.latency(), world.latency(), world.fault(Topic::Message, world.profile.losses))
        });
        let response = Arc::new(Mutex::new(None));
        let slot = Arc::clone(&response);
        spawn(async move {
            sleep(there).await;
            *slot.lock().expect("a panic ends the run") = Some(with(serve));
        });
        sleep(REQUEST_TIMEOUT.min(there + back) / if there + back > REQUEST_TIMEOUT { 3 } else { 1 }).await;
        let response = response.lock().expect("a panic ends the run").take().filter(|_| !is_lost);
        response
            .unwrap_or_else(|| Err(ClusterError::new(ErrorCode::UnknownOutcome, "no response has arrived")))
    }

    /// Repeats an idempotent request while it gets no response.
    pub(super) async fn call<T: 'static>(
        self,
        serve: impl FnOnce(&mut World) -> Result<T, ClusterError> + Clone + 'static,
    ) -> Result<T, ClusterError> {
        let deadline = with(|world| world.time) + REQUEST_TIMEOUT;
        loop {
            match self.send(serve.clone()).await {
                Err(error) if is_unanswered(&error) && with(|world| world.time < deadline) => {}
                response => return response,
            }
            sleep(RETRY).await;
        }
    }
}

fn is_unanswered(error: &ClusterError) -> bool {
    matches!(error, ClusterError::NoLeader) || error.code() == ErrorCode::UnknownOutcome
}
