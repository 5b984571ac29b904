//! The fast engine: a single-threaded discrete-event simulation of hosts that run the sans-IO Raft node, with a network, disks, clocks,
//! clients and faults. A [`World`] can be cloned in the middle of a run.
//!
//! The code under test is the engine as it ships: the `host` layer, `multiraft` with its replicas, the log and the snapshot files on
//! simulated disks, and the state machine with its sessions. This module replaces its production surroundings: sockets, threads and
//! scheduling.
//!
//! | file | subject |
//! |---|---|
//! | `agenda`, `event` | the event queue |
//! | `host`, `lifecycle` | disks and processes: starting, crashing, wiping |
//! | `scheduler`, `adapter` | driving the host layer, and the state machine in it |
//! | `process` | checks of what the core does |
//! | `messages` | message delivery |
//! | `aimed` | targeted faults |
//! | `damage`, `harm` | disk corruption, and which disks may suffer it |
//! | `spoilt` | corrupted entries that peers repair |
//! | `storage`, `tasks`, `apply` | log writes, snapshot files, states |
//! | `routes` | routing tables |
//! | `network`, `packet`, `clock` | links, messages, clocks |
//! | `clients`, `outcomes` | client requests and their outcomes |
//! | `faults`, `members` | fault injection and membership changes |
//! | `phases`, `deadline` | a run from beginning to end, and how long recovery may take |
//! | `drills` | sequences of faults after the last phase |
//! | `audit`, `work` | comparisons with the disks, the work limit |
//! | `picture` | trace lines for the report's timeline |

mod adapter;
mod aimed;
mod apply;
mod audit;
mod clients;
mod clock;
mod damage;
mod deadline;
mod drills;
mod event;
mod faults;
mod harm;
mod held;
mod host;
mod lifecycle;
mod members;
mod messages;
mod network;
mod outcomes;
mod packet;
mod phases;
mod picture;
mod process;
mod routes;
mod scheduler;
mod spoilt;
mod storage;
mod tasks;
mod witnesses;
mod work;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Bound,
};

use kotoba_base::hashed::{HashMap, HashSet};
use kotoba_db_cluster::{
    multiraft::NodeInput,
    raft::{Configuration, ConfigurationEntry, GroupId, Index, Input, PeerId, ReplicaId, Term},
};

use crate::{
    atlas::InForce,
    check::{
        Check, Verdict, Violation,
        exactly_once::ExactlyOnce,
        hearing::{Hearing, SentMessages},
        log_matching::LogMatching,
        lost_acknowledgements::Losses,
        pre_vote::PreVote,
        real_time::RealTime,
        recovery::Kept,
        resending::Resending,
        state_machine_safety::Ledger,
    },
    choice::{Chooser, Topic},
    faults::FIRST_FAULT,
    history::{History, TrueTime},
    machine::StateMachine,
    profile::{Profile, Scale, Setup},
    refinement::Refinement,
    situations::Situations,
    trace::{Detail, Kind, Line, Trace},
};
pub(crate) use clients::FIRST_WAY;

use crate::{agenda::Agenda, choice::first_wake};
use clients::Clients;
use deadline::TransferAllowance;
use event::Event;
use host::Host;
use network::Network;
use tasks::Hosting;

/// The checks that keep state.
#[derive(Clone, Debug)]
struct Checks<A> {
    log_matching: LogMatching,
    real_time: RealTime,
    resending: Resending,
    losses: Losses,
    exactly_once: ExactlyOnce<A>,
    /// By host.
    pre_votes: HashMap<(usize, GroupId), PreVote>,
    /// The messages sent since the last one arrived.
    said: SentMessages,
}

/// A simulated cluster and everything around it.
#[derive(Clone, Debug)]
pub struct World<M: StateMachine> {
    profile: Profile,
    hosting: Hosting,
    choices: Chooser,
    now: TrueTime,
    /// The number of scheduler steps so far.
    steps: u64,
    /// The latest instant, and the work done in it.
    instant_work: (TrueTime, u64),
    /// Short runs and benchmarks have none.
    has_drills: bool,
    held: Vec<held::Held>,
    agenda: Agenda<Event<M>>,
    /// Events to run next, without advancing time.
    at_once: VecDeque<Event<M>>,
    hosts: Vec<Host<M>>,
    /// When each host's process wants to be woken.
    wakes: Vec<TrueTime>,
    network: Network,
    clients: Clients<M>,
    /// The host each data directory is, or was, on.
    peers: HashMap<PeerId, usize>,
    peers_minted: u64,
    /// Replica numbers used up, and where each replica lives.
    replicas: HashMap<GroupId, u64>,
    places: BTreeMap<GroupId, Vec<(ReplicaId, PeerId)>>,
    /// Replicas that were removed from the routing tables.
    unlisted: HashSet<(GroupId, ReplicaId)>,
    /// Replicas that hibernate under a former leader, and since when.
    orphans: HashMap<(usize, GroupId), TrueTime>,
    /// Replicas whose disks have lost acknowledged data.
    forgetful: HashSet<(GroupId, ReplicaId)>,
    genesis: BTreeMap<GroupId, Configuration>,
    /// The desired voters of each group.
    wanted: BTreeMap<GroupId, Vec<ReplicaId>>,
    /// The configuration in effect at each host.
    configurations: HashMap<(usize, GroupId), ConfigurationEntry>,
    /// The configurations of each group that may be in effect.
    in_force: BTreeMap<GroupId, InForce>,
    /// The contents of wiped directories. `None` if they were damaged, and so unknown.
    lost: HashMap<(GroupId, ReplicaId), Option<Kept>>,
    /// Each group's most recently elected leader.
    leaders: HashMap<GroupId, (usize, Term)>,
    ledgers: BTreeMap<GroupId, Ledger<M>>,
    /// The highest index that leaders have committed. Durability is checked at that time, because a later wipe destroys a copy.
    decided: HashMap<GroupId, Index>,
    checks: Checks<M::Answer>,
    refinement: Refinement,
    situations: Situations,
    trace: Trace,
    violation: Option<Violation>,
    /// The checks pending for the messages of the current packet. Empty between events.
    heard: Vec<(GroupId, Option<Hearing>)>,
    /// Clients are idle until then.
    quiet_until: TrueTime,
    /// Faults are over.
    calm: bool,
    /// If set, clients never idle and draw from this fixed source, so that every group is written and read even in the calmest run.
    insist: Option<Chooser>,
    /// Whether operators reconcile the membership.
    operators: bool,
    /// Hosts that stay down.
    excluded: BTreeSet<usize>,
    transfer_allowance: TransferAllowance,
}

impl<M: StateMachine> World<M> {
    /// Creates a world at the start of a run.
    pub fn new(mut choices: Chooser, setup: impl Into<Setup>, trace: Trace) -> Self {
        let setup = setup.into();
        let mut profile = Profile::of(&mut choices, setup);
        let hosting = if M::HOST_FAULTS { Hosting::draw(&mut choices, &mut profile) } else { Hosting::PLAIN };
        if setup.scale != Scale::Benchmark {
            profile.network.holds =
                profile.network.holds.max(choices.one_of(Topic::Core, 3, &[0, 0, 10, 50]));
        }
        let spare = if profile.administration.resizes > 0 { 2 } else { 0 };
        let mut world = Self {
            now: 0,
            steps: 0,
            instant_work: (0, 0),
            has_drills: setup.scale == Scale::Drawn,
            held: Vec::new(),
            agenda: Agenda::default(),
            at_once: VecDeque::new(),
            hosts: Vec::new(),
            wakes: Vec::new(),
            network: Network::new((profile.hosts + spare) as usize),
            clients: Clients::new(profile.clients),
            peers: HashMap::default(),
            peers_minted: 0,
            replicas: HashMap::default(),
            places: BTreeMap::new(),
            unlisted: HashSet::default(),
            orphans: HashMap::default(),
            forgetful: HashSet::default(),
            genesis: BTreeMap::new(),
            wanted: BTreeMap::new(),
            configurations: HashMap::default(),
            in_force: BTreeMap::new(),
            lost: HashMap::default(),
            leaders: HashMap::default(),
            ledgers: BTreeMap::new(),
            decided: HashMap::default(),
            checks: Checks {
                log_matching: LogMatching::default(),
                real_time: RealTime::default(),
                resending: Resending::default(),
                losses: Losses::default(),
                exactly_once: ExactlyOnce::default(),
                pre_votes: HashMap::default(),
                said: SentMessages::default(),
            },
            refinement: Refinement::default(),
            situations: Situations::default(),
            trace,
            violation: None,
            heard: Vec::new(),
            quiet_until: 0,
            calm: false,
            insist: None,
            operators: true,
            excluded: BTreeSet::new(),
            transfer_allowance: TransferAllowance::default(),
            profile,
            hosting,
            choices,
        };
        world.found(world.profile.hosts, spare);
        for at in 0..world.hosts.len() {
            world.agenda.plan(0, Event::Start { host: at });
        }
        for client in 0..world.profile.clients {
            world.agenda.plan(first_wake(client), Event::Wake { client });
        }
        world.agenda.plan(FIRST_FAULT, Event::Fault);
        world.agenda.plan(500_000_000, Event::Administer);
        world
    }

    /// How the run is set up.
    pub fn profile(&self) -> &Profile {
        &self.profile
    }

    /// Simulated time so far.
    pub fn now(&self) -> TrueTime {
        self.now
    }

    /// The first violation, if any.
    pub fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// The event trace.
    pub fn trace(&self) -> &Trace {
        &self.trace
    }

    /// The counts of situations.
    pub fn situations(&self) -> &Situations {
        &self.situations
    }

    /// The clients' history.
    pub fn history(&self) -> &History<M::Operation, M::Answer> {
        &self.clients.history
    }

    /// The log index of the operation at this position in the history, if it has one. Clients do not know this.
    pub fn effect(&self, at: usize) -> Option<Index> {
        let operation = &self.clients.history.operations[at];
        let request = (operation.client, operation.serial);
        let (index, answer) = self.checks.exactly_once.effect(operation.group, request)?;
        answer.map(|_| index)
    }

    /// The number of hosts.
    pub fn hosts(&self) -> usize {
        self.hosts.len()
    }

    /// Runs until the given time, or until a check fails.
    pub fn run_until(&mut self, until: TrueTime) {
        while self.violation.is_none() {
            self.count_step();
            if let Some(event) = self.at_once.pop_front() {
                self.happen(event);
                continue;
            }
            let wake = self.wakes.iter().copied().zip(0..).min();
            let (wake_at, host) = wake.unwrap_or((TrueTime::MAX, 0));
            let planned_at = self.agenda.next_at().unwrap_or(TrueTime::MAX);
            let next = wake_at.min(planned_at);
            if next > until {
                break;
            }
            self.now = self.now.max(next);
            self.choices.now(self.now);
            if wake_at <= planned_at {
                self.tick(host);
            } else if let Some((_, event)) = self.agenda.pop() {
                self.happen(event);
            }
        }
        if self.violation.is_none() {
            self.now = self.now.max(until);
        }
    }

    fn tick(&mut self, at: usize) {
        self.input(at, NodeInput::Tick);
        self.check_groups(at);
        self.check_transfers(at);
    }

    fn check_groups(&mut self, at: usize) {
        let mut next = self.genesis.keys().next().copied();
        while let Some(group) = next {
            self.check_group(at, group);
            next = self
                .genesis
                .range((Bound::Excluded(group), Bound::Unbounded))
                .next()
                .map(|(&group, _)| group);
        }
    }

    /// The host and incarnation of an event that belongs to a process.
    fn process_of(event: &Event<M>) -> Option<(usize, Option<u64>)> {
        match event {
            Event::DiskDone { host, life, .. }
            | Event::Flushed { host, life, .. }
            | Event::Stale { host, life }
            | Event::Probe { host, life, .. }
            | Event::Hasty { host, life, .. }
            | Event::Step { host, life, .. }
            | Event::Gather { host, life, .. }
            | Event::Build { host, life, .. }
            | Event::Task { host, life, .. }
            | Event::TaskDone { host, life, .. }
            | Event::Campaign { host, life, .. }
            | Event::Listed { host, life }
            | Event::End { host, life }
            | Event::Kill { host, life } => Some((*host, Some(*life))),
            Event::Hint { host, .. } | Event::Request { host, .. } | Event::Reuse { host, .. } => {
                Some((*host, None))
            }
            Event::Deliver { .. }
            | Event::Start { .. }
            | Event::Wake { .. }
            | Event::Reply { .. }
            | Event::Timeout { .. }
            | Event::Administer
            | Event::Fault
            | Event::Unclog { .. }
            | Event::Reconnect { .. }
            | Event::Flap { .. }
            | Event::Room { .. } => None,
        }
    }

    fn happen(&mut self, event: Event<M>) {
        if let Event::Deliver { from, to, peer, .. } = &event {
            let (from, to, peer) = (*from, *to, *peer);
            let through = self.network.arrives(from, to)
                // With lone copies, an excluded host's messages could announce entries that only it holds.
                && !(self.excluded.contains(&from) && self.relies_on_lone_copies());
            let host = &self.hosts[to];
            if !through || host.process.is_none() || host.peer != peer {
                return self.show_lost(&event);
            }
        }
        let addressee = match &event {
            Event::Deliver { to, .. } => Some((*to, None)),
            event => Self::process_of(event),
        };
        if let Some((at, life)) = addressee {
            let host = &self.hosts[at];
            if host.process.is_none() || life.is_some_and(|life| life != host.life) {
                return;
            }
            if host.paused_until > self.now {
                return self.postpone(at, event);
            }
        }
        match event {
            Event::Deliver { from, to, sent, packet, .. } => self.deliver(from, to, sent, packet),
            Event::DiskDone { host, batch, .. } => self.disk_done(host, batch),
            Event::Flushed { host, group, .. } => self.flushed(host, group),
            Event::Stale { host, .. } => self.stale_completion(host),
            Event::Probe { host, group, .. } => self.begin_read(host, group, None),
            Event::Hasty { host, group, .. } => self.hasty(host, group),
            Event::Step { host, step, .. } => self.run_step(host, step),
            Event::Task { host, job, .. } => self.run_task(host, job),
            Event::TaskDone { host, outcome, .. } => self.finish_task(host, outcome),
            Event::Gather { host, peer, message, .. } => self.gather(host, peer, *message),
            Event::Build { host, group, at_least, .. } => self.build(host, group, at_least),
            Event::Campaign { host, group, .. } => {
                self.group_input(host, group, Input::Campaign);
                self.check_group(host, group);
            }
            Event::Listed { host, .. } => self.hear_routes(host),
            Event::Hint { host, about } => {
                self.close(host, about);
                self.check_groups(host);
            }
            Event::Start { host } => {
                if !self.excluded.contains(&host) {
                    self.start(host);
                }
            }
            Event::Kill { host, .. } => self.crash(host),
            Event::End { host, .. } => self.end(host),
            Event::Wake { client } => self.wake(client),
            Event::Request { host, askers } => self.request(host, askers),
            Event::Reuse { host, group, payload } => self.propose(host, group, vec![None], vec![payload]),
            Event::Reply { host, asker, answer } => self.on_reply(host, asker, answer),
            Event::Timeout { asker, attempt } => self.timeout(asker, attempt),
            Event::Administer => {
                self.agenda.plan(self.now + members::EVERY_NANOS, Event::Administer);
                if self.operators {
                    self.administer();
                }
            }
            Event::Fault => {
                if !self.calm {
                    self.fault();
                }
            }
            Event::Unclog { from, to } => self.unclog(from, to),
            Event::Reconnect { from, to } => self.reconnect(from, to),
            Event::Flap { from, to, until } => self.flap(from, to, until),
            Event::Room { host } => self.room(host),
        }
    }

    /// Defers an event until a paused process resumes.
    fn postpone(&mut self, at: usize, event: Event<M>) {
        let until = self.hosts[at].paused_until;
        if let Event::Deliver { from, to, .. } = &event {
            self.network.keep(*from, *to);
        }
        self.agenda.plan(until, event);
    }

    /// Records a check's result. The first violation ends the run.
    #[inline]
    fn judge(&mut self, verdict: Verdict) {
        if let Err(violation) = verdict {
            self.violated(violation);
        }
    }

    #[cold]
    fn violated(&mut self, violation: Violation) {
        self.say(Kind::Violation, None, || violation.to_string());
        self.violation.get_or_insert(violation);
    }

    fn fail(&mut self, check: Check, message: impl Into<String>) {
        self.violated(Violation::new(check, message));
    }

    fn say(&mut self, kind: Kind, at: Option<usize>, text: impl FnOnce() -> String) {
        if self.trace.is_read() {
            let host = at.map(|at| self.hosts[at].number);
            self.trace.line(Line {
                at: self.now,
                kind,
                host,
                from: None,
                sent: None,
                detail: Detail::None,
                text: text(),
            });
        }
    }
}
