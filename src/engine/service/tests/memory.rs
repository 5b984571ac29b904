//! Three members of a service in one thread, with the disks, the network and the clock in memory.

use std::{collections::BTreeMap, time::Duration};

use kotoba_db_cluster_service::{application::Application, *};
use kotoba_host::{ApplyTask, Storage};
use kotoba_storage::disk::MemDisk;

pub(crate) const GROUP: GroupId = GroupId(1);
const STEP: Duration = Duration::from_millis(5);

pub(crate) type Outcome = Result<u64, ServiceError>;

pub(crate) struct Node<M: Application> {
    pub(crate) service: Service<M, u64>,
    pub(crate) storage: Storage<MemDisk>,
    /// Its `apply` does not return.
    pub(crate) is_stalled: bool,
    pub(crate) is_down: bool,
    held: Vec<ApplyTask<Deduplicated<M>>>,
}

pub(crate) struct Cluster<M: Application> {
    pub(crate) nodes: Vec<Node<M>>,
    pub(crate) now: Duration,
    pub(crate) events: Vec<(usize, Event)>,
    pub(crate) largest_packet: usize,
    results: BTreeMap<u64, Outcome>,
    configure: fn(&mut Settings),
    tags: u64,
}

impl<M: Application<Query = (), Reply = u64> + Default> Cluster<M> {
    pub(crate) fn new(configure: fn(&mut Settings)) -> Self {
        Self::of([(); 3].map(|()| M::default()), configure)
    }

    pub(crate) fn of(machines: [M; 3], configure: fn(&mut Settings)) -> Self {
        let (nodes, now, events, largest_packet, results, tags) = Default::default();
        let mut cluster = Self { nodes, now, events, largest_packet, results, configure, tags };
        for (at, machine) in machines.into_iter().enumerate() {
            cluster.nodes.push(cluster.open(at, Disks::in_memory(), machine));
        }
        cluster.run(3);
        cluster
    }

    /// Starts a member as on its first day.
    pub(crate) fn open(&self, at: usize, disks: Disks<MemDisk>, machine: M) -> Node<M> {
        let members = (0..3).map(|n| (ReplicaId(n), format!("m{n}")));
        let mut settings = Settings::new("test", ReplicaId(at as u64), members);
        settings.host.segment_bytes = 1 << 20;
        (self.configure)(&mut settings);
        let start = settings.bootstrap();
        let (mut service, storage) = Service::open(settings, disks, self.now).unwrap();
        service.add_group(GROUP, start, machine, 0);
        Node { service, storage, is_stalled: false, is_down: false, held: Vec::new() }
    }

    pub(crate) fn restart(&mut self, at: usize, machine: M) {
        let disks = self.nodes.remove(at).storage.close().unwrap();
        self.nodes.insert(at, self.open(at, disks, machine));
    }

    /// The leader and the two others.
    pub(crate) fn roles(&self) -> [usize; 3] {
        let leader = |node: &Node<M>| node.service.metrics(GROUP)?.status.role.leader;
        let leads =
            |at: &usize| !self.nodes[*at].is_down && leader(&self.nodes[*at]) == Some(ReplicaId(*at as u64));
        let at = (0..3).find(leads).expect("a member leads");
        [at, (at + 1) % 3, (at + 2) % 3]
    }

    pub(crate) fn run(&mut self, seconds: u64) {
        let end = self.now + Duration::from_secs(seconds);
        while self.now < end {
            self.step();
        }
    }

    pub(crate) fn step(&mut self) {
        self.now += STEP;
        for at in 0..self.nodes.len() {
            while !self.nodes[at].is_down {
                let node = &mut self.nodes[at];
                while !node.is_stalled
                    && let Some(task) = node.held.pop()
                {
                    node.service.complete_apply(task.run());
                }
                match node.service.poll(self.now) {
                    None => break,
                    Some(Output::Send { to, packet }) => {
                        self.largest_packet = self.largest_packet.max(packet.len());
                        if let Some(to) = self.nodes.get_mut(to.0 as usize).filter(|to| !to.is_down) {
                            to.service.receive(packet).unwrap();
                        }
                    }
                    Some(Output::Task(task)) => node.service.complete(node.storage.run(task)),
                    Some(Output::Apply(task)) => node.held.push(task),
                    Some(Output::Reply { tag, result }) => {
                        _ = self.results.insert(tag, result.map(|it| it.value));
                    }
                    Some(Output::Done { tag, result }) => _ = self.results.insert(tag, result.map(|()| 0)),
                    Some(Output::Event(event)) => self.events.push((at, *event)),
                }
            }
        }
    }

    pub(crate) fn begin(&mut self, at: usize, request: impl FnOnce(&mut Service<M, u64>, u64)) -> u64 {
        self.tags += 1;
        request(&mut self.nodes[at].service, self.tags);
        self.tags
    }

    pub(crate) fn wait(&mut self, tag: u64) -> Outcome {
        while !self.results.contains_key(&tag) {
            self.step();
        }
        self.results.remove(&tag).unwrap()
    }

    pub(crate) fn call(&mut self, at: usize, request: impl FnOnce(&mut Service<M, u64>, u64)) -> Outcome {
        let tag = self.begin(at, request);
        self.wait(tag)
    }

    pub(crate) fn propose(&mut self, at: usize, command: impl application::Encode<M::Command>) -> Outcome {
        self.call(at, |service, tag| service.propose(GROUP, command, tag))
    }

    pub(crate) fn read(&mut self, at: usize) -> Outcome {
        self.call(at, |service, tag| service.read(GROUP, (), tag))
    }

    pub(crate) fn change(&mut self, at: usize, change: Change) -> Outcome {
        self.call(at, |service, tag| service.change(GROUP, change, tag))
    }
}
