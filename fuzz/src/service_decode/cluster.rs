//! Three members in memory, and a client's network to them.

use std::{
    future::ready,
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use kotoba_db_cluster::{
    host::Storage,
    service::{BoxFuture, Bytes, CallError, Disks, GroupId, Network, Output, ReplicaId, Service, Settings},
    storage::wal::MemDisk,
};

use super::{
    forger::{Forger, Site},
    machine::Counter,
};
use crate::Situations;

pub(super) const GROUP: GroupId = GroupId(1);
const STEP: Duration = Duration::from_millis(50);
/// The last byte of a packet of the host layer, which `raft_step` and `wire_decode` cover.
const HOST_PACKET: u8 = 0;
/// A subscriber that has been given a forged cursor polls for ever.
const CALLS_MAX: u64 = 60;

type Member = (Service<Counter, u64>, Storage<MemDisk>);

pub(super) struct Cluster {
    members: [Option<Member>; 3],
    now: Duration,
    calls: u64,
    pub(super) forger: Forger,
    pub(super) reached: Situations,
}

impl Cluster {
    pub(super) fn new(forger: Forger) -> Self {
        let (members, now, calls, reached) = Default::default();
        let mut cluster = Self { members, now, calls, forger, reached };
        (0..3).for_each(|at| cluster.open(at, Disks::in_memory()));
        cluster.run(Duration::from_millis(1_500));
        cluster
    }

    fn open(&mut self, at: usize, disks: Disks<MemDisk>) {
        let mut settings =
            Settings::new("fuzz", ReplicaId(at as u64), (0..3).map(|n| (ReplicaId(n), n.to_string())));
        settings.host.segment_bytes = 32 << 10;
        let start = settings.bootstrap();
        self.members[at] = Service::open(settings, disks, self.now).ok();
        if let Some((service, _)) = &mut self.members[at] {
            service.add_group(GROUP, start, Counter::default(), 0);
            service.advertise(at.to_string());
        }
    }

    pub(super) fn restart(&mut self, at: usize) {
        let (_, storage) = self.members[at].take().expect("it has started");
        let mut disks = storage.close().expect("the disk is sound");
        for name in ["addresses", "admissions"] {
            if let Some(file) = disks.snapshots.contents(name) {
                let forged = self.forger.pass_sealed(Site::File, file);
                disks.snapshots.put(name, forged);
            }
        }
        self.open(at, disks);
        let is_open = self.members[at].is_some();
        assert!(is_open || self.forger.site == Site::File, "a member opens its own files");
        self.reached.reach_if(
            self.forger.site == Site::File,
            if is_open { "an accepted file" } else { "a refused file" },
        );
        self.run(Duration::from_secs(1));
    }

    pub(super) fn has_events(&self) -> bool {
        self.members.iter().flatten().any(|(service, _)| service.machine(GROUP).is_some_and(|it| it.sum > 0))
    }

    fn run(&mut self, duration: Duration) {
        let end = self.now + duration.max(STEP);
        while self.now < end {
            self.now += STEP;
            (0..3).cycle().take(9).for_each(|at| self.poll(at));
        }
    }

    fn poll(&mut self, at: usize) {
        while let Some((service, storage)) = &mut self.members[at] {
            match service.poll(self.now) {
                None => return,
                Some(Output::Send { to, packet }) => self.deliver(to, &packet),
                Some(Output::Task(task)) => service.complete(storage.run(task)),
                Some(Output::Apply(task)) => service.complete_apply(task.run()),
                Some(Output::Reply { .. } | Output::Done { .. } | Output::Event(_)) => {}
            }
        }
    }

    fn deliver(&mut self, to: ReplicaId, packet: &[u8]) {
        let Some(Some((service, _))) = self.members.get_mut(to.0 as usize) else { return };
        let (&kind, sealed) = packet.split_last().expect("a packet has a kind");
        let forged = match kind {
            HOST_PACKET => packet.to_vec(),
            _ => [self.forger.pass_sealed(Site::Packet, sealed), vec![kind]].concat(),
        };
        let (is_forged, result) = (forged != packet, service.receive(forged));
        assert!(is_forged || result.is_ok(), "a member reads another's packet: {result:?}");
        self.reached
            .reach_if(is_forged, if result.is_ok() { "an accepted packet" } else { "a refused packet" });
    }

    fn call(&mut self, address: &str, request: &[u8], timeout: Duration) -> Result<Bytes, CallError> {
        let at = address.parse().ok().filter(|at| *at < 3 && self.calls < CALLS_MAX);
        let (end, request) = (self.now + timeout, self.forger.pass(Site::Request, request.to_vec()));
        self.calls += 1;
        if let Some((service, _)) = at.and_then(|at: usize| self.members[at].as_mut()) {
            service.serve(&request.into(), self.calls);
        }
        loop {
            self.run(STEP);
            let (service, _) =
                at.and_then(|at| self.members[at].as_mut()).ok_or(CallError::NotSent("no member".into()))?;
            match std::iter::from_fn(|| service.poll_served()).find(|(tag, _)| *tag == self.calls) {
                Some((_, response)) => return Ok(self.forger.pass(Site::Response, response).into()),
                None if self.now >= end => return Err(CallError::Lost("timeout".into())),
                None => {}
            }
        }
    }
}

pub(super) struct Link(pub(super) Mutex<Cluster>);

impl Link {
    pub(super) fn cluster(&self) -> MutexGuard<'_, Cluster> {
        self.0.lock().expect("a panic ends the run")
    }
}

impl Network for Link {
    fn call<'a>(
        &'a self,
        address: &'a str,
        request: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Bytes, CallError>> {
        Box::pin(ready(self.cluster().call(address, &request, timeout)))
    }

    fn send(&self, address: &str, request: Bytes) {
        // A client that is dropped by a panic finds the lock poisoned.
        _ = self.0.lock().map(|mut cluster| cluster.call(address, &request, STEP));
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'_, ()> {
        self.cluster().run(duration);
        Box::pin(ready(()))
    }

    fn now(&self) -> Duration {
        self.cluster().now
    }

    /// Each client begins with calls of its own.
    fn unique(&self) -> u128 {
        let mut cluster = self.cluster();
        cluster.calls = 0;
        cluster.now.as_nanos()
    }
}
