//! Register clients, which use the production client library, each on its own machine.
#![allow(clippy::disallowed_types, reason = "messages of the protocol hold hash maps")]

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use kotoba_db_cluster::{
    client::{Client, ClientOptions, ReadFrom, v1},
    error::{ClusterError, Effect},
    placement::PartitionId,
    raft::{GroupId, Index, ReadMode},
};
use madsim::{
    task::{JoinHandle, NodeId},
    time::{TimeHandle, sleep},
};

use super::{
    certificates::{Certificates, tls_files},
    cluster::Cluster,
    load::Load,
    profile::Profile,
    random::SharedChooser,
    registers::{FIRST, RegisterOperation, RegisterResponse},
};
use crate::{
    check::{Verdict, Violation, liveness::Liveness, real_time::RealTime},
    choice::{Chooser, Seeded, Topic},
    history::{End, History, Operation, TrueTime, nanos},
    workload,
};

/// The number of graph nodes that clients use as registers.
const REGISTERS: u64 = 4;
const PROPERTY: &str = "v";
/// The deadline of the observer client.
const DEADLINE: Duration = Duration::from_secs(8);

/// A node of the graph that holds one value.
#[derive(Clone, Debug)]
pub(super) struct Register {
    /// Its identity.
    pub(super) cid: String,
    /// Where it lives.
    pub(super) partition: PartitionId,
}

/// What clients did.
#[derive(Debug, Default)]
pub(super) struct ClientHistory {
    /// Writes, and reads that must be linearizable.
    pub(super) history: History<RegisterOperation, RegisterResponse>,
    /// Those, plus reads at session consistency.
    pub(super) sessions: History<RegisterOperation, RegisterResponse>,
    /// Values whose writes definitely failed, by register.
    pub(super) refused: BTreeMap<u64, Vec<String>>,
    /// The outcome of each node creation, by key.
    pub(super) created: BTreeMap<String, Fate>,
    /// The real-time order check over all logs.
    real_time: RealTime,
    /// Its first violation.
    pub(super) violation: Option<Violation>,
    /// Reads and writes that were answered.
    pub(super) answered: u64,
    /// The answers to writes and linearizable reads that began since the core became fault-free.
    liveness: Liveness,
    /// Reads and writes that got no answer, or were refused.
    pub(super) unanswered: u64,
    /// Reads from any replica that is not behind its client.
    pub(super) session_reads: u64,
}

/// What became of a write, as its client was told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// It took effect.
    Done,
    /// One node has queued it durably, and will deliver it.
    Queued,
    /// It may have taken effect, or may still.
    Unknown,
    /// It did not and will not take effect.
    Refused,
}

/// All clients of a run.
pub(super) struct Clients {
    /// The registers, in order.
    pub(super) registers: Vec<Register>,
    book: Arc<Mutex<ClientHistory>>,
    insist: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<()>>,
    /// Their machines.
    pub(super) machines: Vec<NodeId>,
}

/// The options of a production client in this run.
pub(super) fn options(profile: &Profile) -> ClientOptions {
    ClientOptions {
        deadline: DEADLINE,
        attempt_timeout: Duration::from_secs(2),
        tls: profile.tls.then(tls_files),
        ..ClientOptions::default()
    }
}

/// Creates the registers, with retries. This must succeed, since faults have not begun.
///
/// # Errors
/// What did not work within the client's deadline.
pub(super) async fn create_registers(client: &Client) -> Result<Vec<Register>, ClusterError> {
    let mut registers = Vec::new();
    for number in 0..REGISTERS {
        let receipt = client.execute(create(&format!("register-{number}"), FIRST), None).await?;
        registers.push(Register { cid: receipt.cid, partition: receipt.partition });
    }
    Ok(registers)
}

fn properties(value: &str) -> HashMap<String, v1::Value> {
    let kind = v1::value::Kind::StringValue(value.to_owned());
    HashMap::from([(PROPERTY.to_owned(), v1::Value { kind: Some(kind) })])
}

pub(super) fn create(key: &str, value: &str) -> v1::Operation {
    let kind =
        v1::operation::Kind::CreateNode(v1::CreateNode { properties: properties(value), key: key.into() });
    v1::Operation { kind: Some(kind) }
}

pub(super) fn update(cid: &str, value: &str) -> v1::Operation {
    let node = v1::UpdateNode { cid: cid.into(), properties: properties(value), ..v1::UpdateNode::default() };
    v1::Operation { kind: Some(v1::operation::Kind::UpdateNode(node)) }
}

pub(super) fn search(value: &str) -> v1::query_request::Query {
    v1::query_request::Query::ByProperty(v1::PropertyEquals {
        name: PROPERTY.into(),
        value: properties(value).remove(PROPERTY),
    })
}

/// The value among these properties.
pub(super) fn value_of(properties: &HashMap<String, v1::Value>) -> String {
    match properties.get(PROPERTY).and_then(|value| value.kind.as_ref()) {
        Some(v1::value::Kind::StringValue(value)) => value.clone(),
        other => format!("{other:?}"),
    }
}

impl Clients {
    /// Starts the clients.
    pub(super) fn start(
        cluster: &Arc<Cluster>,
        profile: &Profile,
        registers: &[Register],
        certificates: &Certificates,
        (random, load): (&SharedChooser, &Load),
    ) -> Self {
        let book = Arc::<Mutex<ClientHistory>>::default();
        let insist = Arc::<AtomicBool>::default();
        let start = |number: u8| {
            let one = One {
                number,
                serial: 0,
                seen: BTreeMap::new(),
                profile: profile.clone(),
                registers: registers.to_vec(),
                book: Arc::clone(&book),
                load: load.clone(),
                insist: Arc::clone(&insist),
                random: random.clone(),
                insisting: Chooser::new(Seeded::new(number.into())),
            };
            let addresses = cluster.nodes().iter().map(|node| node.address.to_string()).collect();
            let machine = cluster.client_machine(number, certificates);
            (machine.spawn(one.run(addresses)), machine.id())
        };
        let (tasks, machines) = (1..=profile.clients()).filter(|_| !registers.is_empty()).map(start).unzip();
        Self { registers: registers.to_vec(), book, insist, tasks, machines }
    }

    /// Waits until each has ended, once the load is closed. Returns what all of them did.
    pub(super) async fn stop(self) -> (Vec<Register>, ClientHistory) {
        for task in self.tasks {
            task.await.expect("nobody kills a client's machine");
        }
        let mut book = std::mem::take(&mut *lock(&self.book));
        book.sort();
        (self.registers, book)
    }

    /// Makes clients issue requests without idling, independent of the run's choices. Resets the liveness counters.
    pub(super) fn saturate(&self) {
        self.insist.store(true, Ordering::Relaxed);
        lock(&self.book).liveness = Liveness::since(now());
    }

    /// The groups of the registers.
    pub(super) fn groups(&self) -> BTreeSet<GroupId> {
        self.registers.iter().map(|register| register.partition.group()).collect()
    }

    /// The answers since the call of `saturate`.
    pub(super) fn liveness(&self) -> Liveness {
        lock(&self.book).liveness.clone()
    }

    /// How many operations were answered so far.
    pub(super) fn answered(&self) -> u64 {
        lock(&self.book).answered
    }
}

fn lock(book: &Mutex<ClientHistory>) -> MutexGuard<'_, ClientHistory> {
    book.lock().unwrap_or_else(PoisonError::into_inner)
}

/// One client.
struct One {
    number: u8,
    serial: u64,
    /// The highest log index of each partition that it has seen.
    seen: BTreeMap<PartitionId, u64>,
    profile: Profile,
    registers: Vec<Register>,
    book: Arc<Mutex<ClientHistory>>,
    load: Load,
    insist: Arc<AtomicBool>,
    random: SharedChooser,
    /// Its source of operations after `saturate`.
    insisting: Chooser,
}

/// The simulator's own time.
pub(super) fn now() -> TrueTime {
    nanos(TimeHandle::current().elapsed())
}

impl One {
    async fn run(mut self, addresses: Vec<String>) {
        let name = Some(format!("client-{}", self.number));
        let (attempt_timeout, attempts) = self.profile.shared.patience;
        let deadline = attempt_timeout * attempts;
        let options = ClientOptions { client_id: name, deadline, attempt_timeout, ..options(&self.profile) };
        let client = Client::connect(addresses, options).await.expect("addresses and certificates are good");
        while self.load.admit().await {
            let (number, think) = (u32::from(self.number), nanos(self.profile.shared.think));
            let (wait, asks) = self.random.with(|choices| workload::wake(choices, number, think));
            sleep(Duration::from_nanos(wait)).await;
            if !asks && !self.insist.load(Ordering::Relaxed) {
                continue;
            }
            self.serial += 1;
            match self.below(10) {
                0 => self.create(&client).await,
                1..6 => self.write(&client).await,
                6 => self.read(&client, v1::Consistency::Session).await,
                _ => self.read(&client, v1::Consistency::Strong).await,
            }
        }
    }

    fn below(&mut self, below: u64) -> u64 {
        let client = self.number.into();
        if self.insist.load(Ordering::Relaxed) {
            return self.insisting.below(Topic::Client, client, below);
        }
        self.random.below(Topic::Client, client, below)
    }

    fn register(&mut self) -> usize {
        let count = self.registers.len() as u64;
        usize::try_from(self.below(count)).expect("few")
    }

    async fn create(&mut self, client: &Client) {
        let key = format!("c{}-{}", self.number, self.serial);
        let create = create(&key, &key);
        // Every second creation is a queued write.
        let fate = if self.serial.is_multiple_of(2) {
            match fate_of(&client.queue(create, None).await) {
                Fate::Done => Fate::Queued,
                fate => fate,
            }
        } else {
            fate_of(&client.execute(create, None).await)
        };
        let mut book = lock(&self.book);
        book.created.insert(key, fate);
        book.count(fate);
    }

    async fn write(&mut self, client: &Client) {
        let at = self.register();
        let Register { cid, partition } = self.registers[at].clone();
        let value = format!("c{}-{}", self.number, self.serial);
        let begun = self.begin(self.log_of(at));
        let outcome = client.execute(update(&cid, &value), Some(partition)).await;
        let ask = RegisterOperation::Write { register: at as u64, value };
        match (fate_of(&outcome), outcome) {
            (Fate::Done, Ok(receipt)) => self.answered(begun, ask, RegisterResponse::Written, receipt.index),
            (Fate::Refused, _) => self.refused(ask),
            (Fate::Done | Fate::Queued | Fate::Unknown, _) => self.unanswered(begun, ask),
        }
    }

    async fn read(&mut self, client: &Client, consistency: v1::Consistency) {
        let at = self.register();
        let Register { cid, partition } = self.registers[at].clone();
        let min_index = match consistency {
            v1::Consistency::Session => self.seen.get(&self.log_of(at)).copied().unwrap_or_default(),
            v1::Consistency::Strong | v1::Consistency::Eventual => 0,
        };
        // Every second read uses a lease, if the run has leases.
        let leased = self.profile.shared.leased_reads > 0 && self.serial.is_multiple_of(2);
        let mode = if leased { ReadMode::Lease } else { ReadMode::Index };
        let from = ReadFrom { partition: Some(partition), min_index, mode, ..ReadFrom::with(consistency) };
        let begun = self.begin(self.log_of(at));
        let ask = RegisterOperation::Read { register: at as u64 };
        match client.entity_at(&cid, from).await {
            Ok((found, index)) => {
                let value = found.map_or_else(|| "nothing".into(), |entity| value_of(&entity.properties));
                if consistency == v1::Consistency::Strong {
                    self.answered(begun, ask, RegisterResponse::Found(value), index);
                } else {
                    self.answered_in_session(begun, ask, RegisterResponse::Found(value), index);
                }
            }
            Err(_) => lock(&self.book).unanswered += 1,
        }
    }

    /// Across a repartitioning, log indexes are comparable only within one register.
    fn log_of(&self, register: usize) -> PartitionId {
        if self.profile.swarm.has(super::swarm::Feature::Repartitioning) {
            PartitionId(register as u32)
        } else {
            self.registers[register].partition
        }
    }

    fn begin(&self, partition: PartitionId) -> Begun {
        let group = partition.group();
        let after = lock(&self.book).real_time.invoked(group);
        Begun { partition, after, invoked: now() }
    }

    fn operation(
        &self,
        begun: Begun,
        ask: RegisterOperation,
        end: End<RegisterResponse>,
    ) -> Operation<RegisterOperation, RegisterResponse> {
        Operation {
            client: self.number.into(),
            serial: self.serial,
            group: begun.partition.group(),
            operation: ask,
            invoked: begun.invoked,
            end,
        }
    }

    fn answered(&mut self, begun: Begun, ask: RegisterOperation, answer: RegisterResponse, index: u64) {
        self.seen.insert(begun.partition, index);
        let (group, index) = (begun.partition.group(), Index(index));
        let mut book = lock(&self.book);
        let verdict = match ask {
            RegisterOperation::Write { .. } => book.real_time.wrote(group, begun.after, index),
            RegisterOperation::Read { .. } => book.real_time.read(group, begun.after, index),
        };
        book.judge(verdict);
        match ask {
            RegisterOperation::Write { .. } => book.liveness.wrote(group, begun.invoked),
            RegisterOperation::Read { .. } => book.liveness.read(group, begun.invoked),
        }
        let operation = self.operation(begun, ask, End::Answered { at: now(), answer, index });
        book.sessions.operations.push(operation.clone());
        book.history.operations.push(operation);
        book.answered += 1;
    }

    fn answered_in_session(
        &mut self,
        begun: Begun,
        ask: RegisterOperation,
        answer: RegisterResponse,
        index: u64,
    ) {
        self.seen.insert(begun.partition, index);
        let end = End::Answered { at: now(), answer, index: Index(index) };
        let operation = self.operation(begun, ask, end);
        let mut book = lock(&self.book);
        book.sessions.operations.push(operation);
        book.answered += 1;
        book.session_reads += 1;
    }

    fn unanswered(&self, begun: Begun, ask: RegisterOperation) {
        let operation = self.operation(begun, ask, End::Unknown);
        let mut book = lock(&self.book);
        book.history.operations.push(operation);
        book.unanswered += 1;
    }

    fn refused(&self, ask: RegisterOperation) {
        let mut book = lock(&self.book);
        book.unanswered += 1;
        if let RegisterOperation::Write { register, value } = ask {
            book.refused.entry(register).or_default().push(value);
        }
    }
}

/// An operation in flight.
#[derive(Clone, Copy, Debug)]
struct Begun {
    partition: PartitionId,
    /// What was known of the partition's log.
    after: Index,
    invoked: TrueTime,
}

impl ClientHistory {
    fn judge(&mut self, verdict: Verdict) {
        if let Err(violation) = verdict {
            self.violation.get_or_insert(violation);
        }
    }

    /// Sorts the operations by invocation time.
    fn sort(&mut self) {
        for history in [&mut self.history, &mut self.sessions] {
            history.operations.sort_by_key(|operation| (operation.invoked, operation.client));
        }
    }

    fn count(&mut self, fate: Fate) {
        match fate {
            Fate::Done | Fate::Queued => self.answered += 1,
            Fate::Unknown | Fate::Refused => self.unanswered += 1,
        }
    }
}

fn fate_of<T>(outcome: &Result<T, ClusterError>) -> Fate {
    match outcome {
        Ok(_) => Fate::Done,
        Err(error) if error.code().effect() == Effect::Unknown => Fate::Unknown,
        Err(_) => Fate::Refused,
    }
}
