//! Members in one thread, with a network and disks that a test can stop.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use kotoba_db_cluster::{
    host::*,
    storage::wal::{MemDisk, ReadDisk as _},
};

/// All commands, in order. Replies count them.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Journal {
    pub(crate) commands: Vec<Bytes>,
    /// Set for a journal that stands for a machine with its own storage.
    pub(crate) durable: Option<Index>,
}

impl StateMachine for Journal {
    type Query = ();
    type Reply = usize;
    type Snapshot = Self;

    fn apply(&mut self, position: Position, command: &Bytes) -> usize {
        self.commands.push(command.clone());
        self.durable = self.durable.and(Some(position.index));
        self.commands.len()
    }

    fn apply_batch(
        &mut self,
        commands: &[(Position, Bytes)],
        replies: &mut Vec<usize>,
    ) -> Result<(), ApplyError> {
        replies.extend(commands.iter().map(|(position, command)| self.apply(*position, command)));
        if commands.iter().any(|(_, command)| command == "fail") { Err("no space".into()) } else { Ok(()) }
    }

    fn query(&self, (): &()) -> usize {
        self.commands.len()
    }

    fn snapshot(&self) -> Self {
        self.clone()
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        self.commands.clear();
        while snapshot.remaining() > 0 {
            self.commands.push(snapshot.record()?.into());
        }
        self.durable = self.durable.and(Some(snapshot.position().index));
        Ok(())
    }

    fn durable_index(&self) -> Option<Index> {
        self.durable
    }
}

impl Snapshot for Journal {
    fn write(self, out: &mut SnapshotWriter<'_>) -> Result<(), SnapshotError> {
        Ok(self.commands.iter().try_for_each(|command| out.put_record(command))?)
    }
}

pub(crate) fn config() -> Config {
    let mut config = Config::new("test");
    (config.segment_bytes, config.retain_bytes) = (64 << 10, 0);
    config
}

pub(crate) struct Process {
    pub(crate) member: Member<Journal, u64>,
    pub(crate) storage: Storage<MemDisk>,
    pub(crate) tasks: Vec<Task<Journal>>,
    pub(crate) failure: Option<ReplicaError>,
}

pub(crate) struct Cluster {
    pub(crate) config: Config,
    pub(crate) now: Duration,
    pub(crate) processes: BTreeMap<u64, Process>,
    /// Members whose packets are lost, both ways.
    pub(crate) isolated: BTreeSet<u64>,
    /// Members whose snapshot tasks do not run.
    pub(crate) slow_snapshots: BTreeSet<u64>,
    /// Members whose restores do not run.
    pub(crate) slow_restores: BTreeSet<u64>,
    pub(crate) outcomes: BTreeMap<u64, Result<usize, RequestError>>,
    pub(crate) events: Vec<(u64, Event)>,
    pub(crate) log_tasks: usize,
    pub(crate) last_packet: Option<(u64, Vec<u8>)>,
    /// The state of a generator that alters some packets under a valid checksum.
    pub(crate) forger: Option<u64>,
    tags: u64,
}

impl Cluster {
    pub(crate) fn of(size: u64) -> Self {
        Self::with(size, config(), &Journal::default())
    }

    pub(crate) fn with(size: u64, config: Config, machine: &Journal) -> Self {
        let mut cluster = Self {
            config,
            now: Duration::ZERO,
            processes: BTreeMap::new(),
            isolated: BTreeSet::new(),
            slow_snapshots: BTreeSet::new(),
            slow_restores: BTreeSet::new(),
            outcomes: BTreeMap::new(),
            events: Vec::new(),
            log_tasks: 0,
            last_packet: None,
            forger: None,
            tags: 0,
        };
        for id in 1..=size {
            let start = Start::Bootstrap((1..=size).map(ReplicaId).collect());
            cluster.open(id, start, machine.clone(), Disks::in_memory()).unwrap();
        }
        cluster
    }

    pub(crate) fn open(
        &mut self,
        id: u64,
        start: Start,
        machine: Journal,
        disks: Disks<MemDisk>,
    ) -> Result<(), StartError> {
        let (member, storage) =
            Member::open(self.config.clone(), ReplicaId(id), start, machine, disks, self.now)?;
        self.processes.insert(id, Process { member, storage, tasks: Vec::new(), failure: None });
        Ok(())
    }

    pub(crate) fn resume(&mut self, id: u64, disks: Disks<MemDisk>) -> Result<(), StartError> {
        self.open(id, Start::Resume, Journal::default(), disks)
    }

    pub(crate) fn close(&mut self, id: u64) -> Disks<MemDisk> {
        self.processes.remove(&id).unwrap().storage.close().unwrap()
    }

    pub(crate) fn process(&mut self, id: u64) -> &mut Process {
        self.processes.get_mut(&id).unwrap()
    }

    /// Runs all work that needs no time. Tasks run newest first, since the host promises them no order.
    pub(crate) fn settle(&mut self) {
        let ids: Vec<_> = self.processes.keys().copied().collect();
        while ids.iter().map(|&id| self.turn(id)).sum::<usize>() > 0 {}
    }

    fn turn(&mut self, id: u64) -> usize {
        let mut process = self.processes.remove(&id).unwrap();
        let mut work = 0;
        while let Ok(Some(action)) =
            process.member.poll(self.now).map_err(|error| process.failure = Some(error))
        {
            work += 1;
            match action {
                Action::Send { to, packet } => {
                    assert!(packet.len() <= PACKET_BYTES_MAX);
                    let passes = !self.isolated.contains(&id) && !self.isolated.contains(&to.0);
                    if let Some(other) = self.processes.get_mut(&to.0).filter(|_| passes) {
                        if let Some(forged) = self.forger.as_mut().and_then(|state| forge(state, &packet)) {
                            _ = other.member.receive(forged);
                        }
                        assert_eq!(other.member.receive(packet.clone()), Ok(ReplicaId(id)));
                    }
                    self.last_packet = Some((to.0, packet));
                }
                Action::Task(task) => process.tasks.insert(0, task),
                Action::Reply { tag, result } => self.end(tag, result.map(|response| response.value)),
                Action::Reconfigured { tag, result } => self.end(tag, result.map(|()| 0)),
                Action::Event(event) => self.events.push((id, *event)),
            }
        }
        let is_restoring = process.member.machine().is_none();
        let is_slow = self.slow_snapshots.contains(&id) || is_restoring && self.slow_restores.contains(&id);
        for task in process.tasks.extract_if(.., |task| !is_slow || matches!(task, Task::Log(_))) {
            work += 1;
            self.log_tasks += usize::from(matches!(task, Task::Log(_)));
            process.member.complete(process.storage.run(task));
        }
        self.processes.insert(id, process);
        work
    }

    fn end(&mut self, tag: u64, result: Result<usize, RequestError>) {
        assert_eq!(self.outcomes.insert(tag, result), None, "request {tag} ends twice");
    }

    /// Advances the clock from one timeout to the next.
    #[track_caller]
    pub(crate) fn run_until(&mut self, done: impl Fn(&Self) -> bool) {
        let limit = self.now + Duration::from_secs(700);
        self.settle();
        while !done(self) {
            let timeout = self.processes.values().map(|process| process.member.timeout(self.now)).min();
            self.now += timeout.unwrap().max(Duration::from_micros(100));
            assert!(
                self.now < limit,
                "{:#?}",
                self.processes.values().map(|it| &it.member).collect::<Vec<_>>()
            );
            self.settle();
        }
    }

    pub(crate) fn leader(&mut self) -> u64 {
        let find = |cluster: &Self| {
            let leads = |id: &u64| cluster.processes[id].member.leader() == Some(ReplicaId(*id));
            cluster.processes.keys().copied().find(|id| leads(id) && !cluster.isolated.contains(id))
        };
        self.run_until(|cluster| find(cluster).is_some());
        find(self).unwrap()
    }

    pub(crate) fn follower(&mut self) -> u64 {
        let leader = self.leader();
        *self.processes.keys().find(|id| **id != leader).unwrap()
    }

    /// Submits a request, and returns its tag.
    pub(crate) fn begin(&mut self, id: u64, request: impl FnOnce(&mut Member<Journal, u64>, u64)) -> u64 {
        self.tags += 1;
        let tag = self.tags;
        request(&mut self.process(id).member, tag);
        tag
    }

    #[track_caller]
    pub(crate) fn outcome(&mut self, tag: u64) -> Result<usize, RequestError> {
        self.run_until(|cluster| cluster.outcomes.contains_key(&tag));
        self.outcomes[&tag]
    }

    #[track_caller]
    pub(crate) fn ask(
        &mut self,
        id: u64,
        request: impl FnOnce(&mut Member<Journal, u64>, u64),
    ) -> Result<usize, RequestError> {
        let tag = self.begin(id, request);
        self.outcome(tag)
    }

    #[track_caller]
    pub(crate) fn write(&mut self, command: impl Into<Bytes>) -> usize {
        let leader = self.leader();
        self.ask(leader, |member, tag| member.propose(command, tag)).unwrap()
    }

    /// Waits until all connected members hold the same `count` commands.
    #[track_caller]
    pub(crate) fn converge(&mut self, count: usize) {
        self.run_until(|cluster| {
            let connected = cluster.processes.iter().filter(|(id, _)| !cluster.isolated.contains(id));
            let states: Vec<_> =
                connected.map(|(_, it)| it.member.machine().map(|state| &state.commands)).collect();
            states
                .iter()
                .all(|state| state.is_some_and(|commands| commands.len() == count) && *state == states[0])
        });
    }

    pub(crate) fn compact(&mut self) {
        self.processes.values_mut().for_each(|process| process.member.compact());
        self.settle();
    }

    pub(crate) fn saw(&self, id: u64, wanted: impl Fn(&Event) -> bool) -> bool {
        self.events.iter().any(|(at, event)| *at == id && wanted(event))
    }
}

fn forge(state: &mut u64, packet: &[u8]) -> Option<Vec<u8>> {
    *state = xxhash_rust::xxh3::xxh3_64(&state.to_le_bytes());
    let [chance, at, bit, ..] = state.to_le_bytes();
    let mut body = packet[4..].to_vec();
    body[usize::from(at) % (packet.len() - 4)] ^= 1 << (bit % 8);
    (chance < 64).then(|| [&crc32fast::hash(&body).to_le_bytes()[..], &body].concat())
}

/// Flips a bit in every stored copy of `pattern`.
pub(crate) fn damage(disk: &mut MemDisk, pattern: &[u8]) {
    let find = |name: String| {
        let at = disk.contents(&name)?.windows(pattern.len()).position(|bytes| bytes == pattern)?;
        Some((name, at))
    };
    let copies: Vec<_> = disk.list().unwrap().into_iter().filter_map(find).collect();
    assert!(!copies.is_empty());
    copies.into_iter().for_each(|(name, at)| disk.flip_bit(&name, at + 1, 0));
}
