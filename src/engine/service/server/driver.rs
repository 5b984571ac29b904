//! The event loop: a task that owns a [`Service`] and performs its outputs. It has no protocol logic.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use kotoba_consensus::raft::{RoleKind, Term};
use kotoba_host::{Event, GroupId, ReplicaId, Response, SharedStorage};
use tokio::{
    sync::{mpsc, oneshot, watch},
    task::{JoinError, JoinSet},
    time::{Instant, sleep_until},
};

use super::{
    ServerEvent,
    clients::lock,
    transport::{Inbound, REPORT_PAUSE, Transport},
};
use crate::{Export, Output, Service, ServiceError, application::Application};

/// The capacity of each input channel, and so the most that one iteration drains from it.
pub(super) const QUEUE_LENGTH: usize = 1024;

pub(super) type Core<M> = Service<M, Responder<M>>;
pub(super) type Call<M> = Box<dyn FnOnce(&mut Core<M>) + Send>;

/// The tasks that serve clients; `None` once the member has stopped.
pub(super) type Listeners = Arc<Mutex<Option<JoinSet<()>>>>;

pub(super) enum Responder<M: Application> {
    Reply(oneshot::Sender<Result<Response<M::Reply>, ServiceError>>),
    Done(oneshot::Sender<Result<(), ServiceError>>),
    Served(oneshot::Sender<Vec<u8>>),
    Export(oneshot::Sender<Result<Export<M>, ServiceError>>),
}

pub(super) struct Driver<M: Application> {
    pub(super) service: Core<M>,
    pub(super) storage: SharedStorage,
    pub(super) transport: Transport,
    pub(super) epoch: Instant,
    pub(super) on_event: Arc<dyn Fn(&ServerEvent) + Send + Sync>,
    /// The first failure. The sender is dropped last, which signals that the directory and the port are free.
    pub(super) failure: watch::Sender<Option<String>>,
    /// The groups that this member leads.
    pub(super) terms_led: watch::Sender<BTreeMap<GroupId, Term>>,
    pub(super) listeners: Listeners,
    /// Each task returns the call that completes it.
    pub(super) tasks: JoinSet<Call<M>>,
    /// Each member's newest stream.
    pub(super) streams: BTreeMap<ReplicaId, u64>,
    pub(super) next_report: Instant,
}

impl<M: Application<Query: Send, Reply: Send, Snapshot: Send> + Send + 'static> Driver<M> {
    pub(super) async fn run(
        mut self,
        mut calls: mpsc::Receiver<Call<M>>,
        mut inbound: mpsc::Receiver<Inbound>,
    ) {
        let mut timer = Box::pin(sleep_until(self.epoch));
        while !self.service.is_shut_down {
            let now = Instant::now();
            let timeout = self.service.timeout(now - self.epoch);
            // Waking early costs less than resetting the timer in each iteration.
            if timer.is_elapsed() || now + timeout < timer.deadline() {
                timer.as_mut().reset(now + timeout);
            }
            tokio::select! {
                biased;
                call = calls.recv() => call.unwrap_or_else(|| Box::new(Service::shut_down))(&mut self.service),
                Some(done) = self.tasks.join_next() => self.complete(done),
                Some(packet) = inbound.recv() => self.receive(packet),
                () = &mut timer => {}
                () = async {}, if timeout.is_zero() => {}
            }
            // Yielding lets other tasks add to this iteration's batch, and send the previous one's packets.
            tokio::task::yield_now().await;
            (0..QUEUE_LENGTH).map_while(|_| inbound.try_recv().ok()).for_each(|packet| self.receive(packet));
            (0..QUEUE_LENGTH).map_while(|_| calls.try_recv().ok()).for_each(|call| call(&mut self.service));
            while let Some(done) = self.tasks.try_join_next() {
                self.complete(done);
            }
            while let Some(output) = self.service.poll(self.epoch.elapsed()) {
                self.perform(output);
            }
            while let Some((Responder::Served(to), response)) = self.service.poll_served() {
                _ = to.send(response);
            }
            while let Some((Responder::Export(to), result)) = self.service.poll_export() {
                _ = to.send(result);
            }
        }
        drop((calls, inbound, self.terms_led));
        let mut listeners = lock(&self.listeners).take().unwrap_or_default();
        listeners.shutdown().await;
        self.transport.close().await;
        while self.tasks.join_next().await.is_some() {}
        drop((self.service, self.storage));
        drop(self.failure);
    }

    fn complete(&mut self, done: Result<Call<M>, JoinError>) {
        match done {
            Ok(call) => call(&mut self.service),
            Err(error) => {
                self.fail(format!("a storage task has failed: {error}; next: restart"));
                self.service.shut_down();
            }
        }
    }

    fn fail(&self, reason: String) {
        self.failure.send_modify(|first| _ = first.get_or_insert(reason));
    }

    fn receive(&mut self, (stream, packet): Inbound) {
        match packet.map(|packet| self.service.receive(packet)) {
            Some(Ok(from)) => {
                let newest = self.streams.entry(from).or_default();
                *newest = stream.max(*newest);
            }
            Some(Err(error)) if self.next_report <= Instant::now() => {
                self.next_report = Instant::now() + REPORT_PAUSE;
                (self.on_event)(&ServerEvent::BadPacket(error));
            }
            Some(Err(_)) => {}
            None => self
                .streams
                .extract_if(.., |_, newest| *newest == stream)
                .for_each(|(id, _)| self.service.disconnected(id)),
        }
    }

    fn perform(&mut self, output: Output<M, Responder<M>>) {
        match output {
            Output::Send { to, packet } => {
                if let Some(address) = self.service.address(to) {
                    self.transport.send(to, address, packet);
                }
            }
            Output::Task(task) => {
                let storage = self.storage.clone();
                self.spawn(move || storage.run(task), Service::complete);
            }
            Output::Apply(task) => self.spawn(|| task.run(), Service::complete_apply),
            Output::Reply { tag: Responder::Reply(to), result } => _ = to.send(result),
            Output::Done { tag: Responder::Done(to), result } => _ = to.send(result),
            Output::Reply { .. } | Output::Done { .. } => {
                unreachable!("a request ends with its own kind of output")
            }
            Output::Event(event) => {
                if let Event::Failed(..) = *event {
                    self.fail(event.to_string());
                }
                if let Event::Role(group, _) | Event::Failed(group, _) | Event::GroupRemoved(group) = *event {
                    let term = match *event {
                        Event::Role(_, report) if report.role == RoleKind::Leader => Some(report.term),
                        _ => None,
                    };
                    self.terms_led.send_if_modified(|terms| match term {
                        Some(term) => terms.insert(group, term) != Some(term),
                        None => terms.remove(&group).is_some(),
                    });
                }
                (self.on_event)(&ServerEvent::Host(*event));
            }
        }
    }

    fn spawn<C: Send + 'static>(
        &mut self,
        work: impl FnOnce() -> C + Send + 'static,
        complete: fn(&mut Core<M>, C),
    ) {
        self.tasks.spawn_blocking(move || {
            let completion = work();
            Box::new(move |service| complete(service, completion))
        });
    }
}
