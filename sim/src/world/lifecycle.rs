//! The lifecycle of processes: starts, crashes, restarts and lost data directories.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kotoba_db_cluster::{
    host::{
        ClusterId, Config, Disks, GroupConfig, Start,
        engine::{self, Recovered},
    },
    multiraft::NodeInput,
    raft::{
        BootEpoch, ConfigurationEntry, GroupId, HardState, Index, PeerId, Position, ReplicaId, Restored,
        SnapshotMeta, Term, Timing,
    },
    storage::wal::{MemDisk, Recovery},
};

use super::{
    World,
    adapter::Adapter,
    aimed::changes_in,
    event::Event,
    host::{Damage, Host, Hosted, LastBatch, Process, Stored},
    outcomes::{TicketId, Tickets},
    storage::OLD_TOKENS_MAX,
    tasks::{Durability, without_flips},
};
use crate::{
    atlas::InForce,
    check::{
        Check,
        answers::Answers,
        monotonicity::Marks,
        promise,
        recovery::{self, Kept},
        state_machine_safety::Ledger,
    },
    choice::Topic,
    faults,
    history::TrueTime,
    machine::StateMachine,
    situations::Situation,
    trace::{Detail, Kind},
};

/// The initial position of every group.
pub(super) const GENESIS: Position = Position::new(Index(1), Term(1));
pub(super) const CLUSTER: ClusterId = ClusterId(0);
/// One process in this many dies without its machine.
const DIES_ALONE_ONE_IN: u64 = 3;

impl<M: StateMachine> World<M> {
    /// Starts a host's process from what its disk holds.
    pub(super) fn start(&mut self, at: usize) {
        if self.hosts[at].process.is_some() || self.hosts[at].damage == Damage::Known {
            return;
        }
        let config = self.config(at);
        let groups: Vec<_> =
            self.hosts[at].groups.keys().map(|&group| self.group_config(at, group)).collect();
        let host = &mut self.hosts[at];
        host.life += 1;
        let disks = std::mem::take(&mut host.disks);
        let untouched = (host.damage != Damage::None).then(|| disks.clone());
        // Founders may include witnesses, which `Start::Bootstrap` cannot say.
        let first_state = |config: &GroupConfig<Adapter<M>>| match config.start {
            Start::Bootstrap(_) => Some(Restored {
                hard_state: HardState { term: GENESIS.term, ..HardState::default() },
                start: SnapshotMeta { position: GENESIS, configuration: self.genesis[&config.group].clone() },
                ..Restored::default()
            }),
            Start::Join => Some(Restored::default()),
            Start::Resume => None,
        };
        let recovered = match (engine::open(config, host.peer, disks, &groups, first_state), untouched) {
            (Ok(recovered), _) => recovered,
            (Err(error), Some(untouched)) => {
                host.disks = untouched;
                return self.know_damage(at, &error.to_string());
            }
            (Err(error), None) => return self.fail(Check::Recovery, format!("host {at}: {error}")),
        };
        let found = recovered.log_before.as_ref().unwrap_or(&recovered.log);
        if found.torn.is_some() {
            self.situations.count(Situation::TornTail);
        }
        let verdict = self.check_recovery(at, found);
        self.judge(verdict);
        let host = &mut self.hosts[at];
        let before = std::mem::replace(&mut host.boot, recovered.log.boot);
        let verdict = recovery::opened(host.number, before, found.boot);
        self.judge(verdict);
        self.launch(at, recovered, groups);
    }

    fn config(&self, at: usize) -> Config {
        let profile = &self.profile;
        let mut config = Config::new("");
        config.cluster = CLUSTER;
        config.timing = Timing {
            heartbeat: profile.heartbeat,
            election: profile.election,
            election_delay: profile.election_delay * (self.hosts[at].number % 2),
            hibernation: profile.hibernation,
            lease: profile.clock.lease,
            ..Timing::default()
        };
        config.limits = profile.limits;
        config.request_timeout = self.hosting.request_timeout;
        config.catch_up_timeout = self.hosting.request_timeout;
        config.compact_after_bytes = self.hosting.compact_after_bytes;
        config.retain_bytes = profile.retained_bytes;
        config.cache_bytes = profile.cache_bytes;
        config.segment_bytes = profile.segment_bytes;
        config.apply_batch = usize::try_from(profile.apply_batch).expect("small");
        config
    }

    fn group_config(&self, at: usize, group: GroupId) -> GroupConfig<Adapter<M>> {
        let (stored, founders) = (&self.hosts[at].groups[&group], &self.genesis[&group]);
        let is_founder = founders.is_voter(stored.replica);
        let start = match (stored.begun, is_founder) {
            (true, _) => Start::Resume,
            (false, true) => Start::Bootstrap(founders.voters.clone()),
            (false, false) => Start::Join,
        };
        let mut config = GroupConfig::witness(group, stored.replica, start);
        config.routes = Some(self.routes(group));
        config.danger_discard = !stored.begun && self.hosts[at].boot > BootEpoch(0);
        if !self.is_witness_host(at) {
            let (applied, state) = match &stored.durable {
                Some((position, state)) => (position.index, Some(state.restarted())),
                None => (Index::ZERO, (is_founder || M::HOST_FAULTS).then(|| M::create(group, GENESIS))),
            };
            config.machine = Some(Adapter {
                group,
                state,
                applied,
                durable: (self.hosting.durability != Durability::InMemory).then_some(applied),
                flushes_restores: self.hosting.durability == Durability::OwnStorage,
                padding: self.profile.snapshot_padding / 2,
                fails: false,
            });
        }
        config
    }

    fn check_recovery(&mut self, at: usize, recovery: &Recovery) -> crate::check::Verdict {
        let host = &self.hosts[at];
        let Some((before, after)) = &host.kept else { return Ok(()) };
        let verdict = recovery::recovered(host.number, before, after, recovery);
        if verdict.is_ok() && before != after && recovery.torn.is_none() {
            self.situations.count(Situation::UnreportedKept);
        }
        verdict
    }

    fn launch(
        &mut self,
        at: usize,
        mut recovered: Recovered<Adapter<M>, TicketId, MemDisk>,
        groups: Vec<GroupConfig<Adapter<M>>>,
    ) {
        if self.hosts[at].damage == Damage::Spoilt {
            self.hosts[at].damage = Damage::Repairing;
        }
        let mut hosted = BTreeMap::new();
        for config in groups {
            let group = config.group;
            hosted.extend(self.recover_group(at, &mut recovered, config).map(|state| (group, state)));
            self.configurations.remove(&(at, group));
            self.orphans.remove(&(at, group));
            self.checks.pre_votes.remove(&(at, group));
        }
        let verdict = self.refinement.check(self.hosts[at].damage == Damage::Hidden);
        self.judge(verdict);
        let host = &mut self.hosts[at];
        host.process = Some(Process {
            engine: recovered.engine,
            storage: recovered.storage,
            groups: hosted,
            queued: Vec::new(),
            writing: None,
            flush_fails: false,
            batch: 0,
            tasks: 0,
            tickets: Tickets::default(),
            built: BTreeSet::new(),
            failed_reads: BTreeMap::new(),
            cached_flips: Vec::new(),
        });
        for (&group, stored) in &host.groups {
            let replica = host.process.as_ref().and_then(|process| process.node().replica(group));
            if replica.is_some_and(|replica| replica.lacking().next().is_some()) || host.is_damaged(group) {
                self.forgetful.insert((group, stored.replica));
            }
        }
        if host.damage == Damage::Hidden
            && let Some(process) = &host.process
        {
            // Only payloads that peers also hold were damaged.
            let lacking = process.node().groups().flat_map(|(group, replica)| {
                let term = move |index| process.engine.log().term_at(group, index);
                replica.lacking().filter_map(move |index| Some((group, Position::new(index, term(index)?))))
            });
            host.spoilt.extend(lacking);
            host.damage = if host.spoilt.is_empty() { Damage::Hidden } else { Damage::Repairing };
        }
        host.kept = None;
        host.paused_until = 0;
        host.timers_from = 0;
        let (number, boot) = (host.number, host.boot);
        self.show(Kind::Process, at, Detail::Started, || format!("starts, life {}", boot.0));
        self.show_first_roles(at);
        self.trace.event(self.now, number, &("start", boot));
        let process = self.hosts[at].process.as_mut().expect("just made");
        let configurations = process.groups.keys().filter_map(|&group| {
            let status = process.node().replica(group)?.status();
            let (index, configuration) = (status.configuration_index, status.configuration);
            Some(((at, group), ConfigurationEntry { index, configuration }))
        });
        self.configurations.extend(configurations);
        for group in self.genesis.keys().copied().collect::<Vec<_>>() {
            self.audit_replica(at, group);
            self.check_state(at, group);
            if let applied @ Index(1..) = self.process(at).applied(group) {
                self.check_durable_state(at, group, applied);
            }
        }
        if self.hosts[at].full_until > self.now {
            self.process(at).storage.log.writer.disk_mut().refuse_writes(true);
        }
        // Wakes it, and plans its first deadline.
        self.call(at, |_, _| Some(NodeInput::Tick));
        self.check_repaired(at);
    }

    fn recover_group(
        &mut self,
        at: usize,
        recovered: &mut Recovered<Adapter<M>, TicketId, MemDisk>,
        config: GroupConfig<Adapter<M>>,
    ) -> Option<Hosted<M>> {
        let (group, host) = (config.group, &mut self.hosts[at]);
        let (number, now) = (host.number, host.clock.now(self.now));
        let (damaged, spoilt) = (host.damage != Damage::None, !host.spoilt.is_empty());
        host.groups.get_mut(&group).expect("asked for its groups").begun = true;
        let before = config.machine.as_ref().map(|machine| machine.applied);
        match recovered.start(now, config, self.choices.below(Topic::Seed, number, u64::MAX)) {
            Ok(()) => {}
            Err(error) if damaged => self.know_damage(at, &format!("{group}: {error}")),
            Err(error) => self.fail(Check::Recovery, format!("host {number} {group}: {error}")),
        }
        let (replica, running) = (recovered.engine.node().replica(group)?, recovered.engine.group(group)?);
        if !damaged && !spoilt && replica.lacking().next().is_some() {
            self.fail(Check::Recovery, format!("host {number} {group}: entries are spoilt, yet nothing was"));
        }
        if recovered.engine.replicas().is_damaged(group) {
            self.situations.count(Situation::BeganDamaged);
            self.judge(promise::begins_damaged(group, replica.clone(), now));
        }
        if let Some(machine) = running.machine().filter(|_| Some(running.applied().index) > before) {
            if machine.durable.is_some() && Some(machine.applied) > before {
                self.situations.count(Situation::InstallFinished);
            }
            self.keep_restored(at, running.applied(), machine);
        }
        Some(Hosted {
            flushing: None,
            checked: running.applied().index,
            marks: Marks::default(),
            start: replica.status().start.index,
            led_at: self.now,
            answered: BTreeMap::new(),
            answers: Answers::default(),
        })
    }

    /// A restart found damage: an operator will wipe the directory.
    fn know_damage(&mut self, at: usize, what: &str) {
        self.situations.count(Situation::DamageFound);
        self.say(Kind::Fault, Some(at), || format!("finds damage: {what}"));
        self.hosts[at].damage = Damage::Known;
    }

    /// A running process finds that a group's log cannot be read: it runs on without the group.
    pub(super) fn refuse_group(&mut self, at: usize, group: GroupId) {
        if self.hosts[at].damage == Damage::Spoilt {
            self.restart_spoilt(at);
        } else {
            self.know_damage(at, &format!("{group}: committed entries cannot be read"));
        }
        self.process(at).groups.remove(&group);
    }

    /// Kills a process. If the machine dies too, unflushed sectors may be lost. Otherwise the next process reads all unflushed data, which
    /// a later power failure may still lose.
    pub(super) fn crash(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        let number = host.number;
        let Some(mut process) = host.process.take() else { return };
        host.life += 1;
        self.wakes[at] = u64::MAX;
        host.earlier.extend(std::mem::take(&mut host.asked));
        while host.earlier.len() > OLD_TOKENS_MAX {
            host.earlier.pop_front();
        }
        let groups: Vec<_> = host.groups.keys().copied().collect();
        let before = Kept::of(&process.storage.log.writer, groups.iter().copied());
        let mut after = before.clone().with(&std::mem::take(&mut host.in_doubt));
        self.situations.count(Situation::Crashed);
        let unreported = process.queued.iter().chain(process.writing.iter().flat_map(|batch| &batch.tokens));
        host.old_tokens.extend(unreported.map(|plan| (plan.group, plan.token)).take(OLD_TOKENS_MAX));
        if let Some(batch) = process.writing.take() {
            self.situations.count(Situation::CrashedWriting);
            // A writer whose disk failed before writes nothing any more.
            if after == before {
                after = after.with(&batch.writes);
            }
            // Zero means that the disk had not begun. A batch takes few operations, and starting a segment takes many.
            let most = [12, 5][usize::from(self.choices.below(Topic::Crash, number, 2) == 1)];
            let mut reached = self.choices.below(Topic::Crash, number, most);
            if std::mem::take(&mut host.torn) {
                let (changes, situation) = changes_in(&process.storage.log.writer, &batch.writes);
                situation.into_iter().for_each(|situation| self.situations.count(situation));
                reached = 1 + self.choices.below(Topic::Tear, number, changes);
            }
            if reached > 0 {
                process.storage.log.writer.disk_mut().cut_power_at(reached - 1);
                // The result is never reported, whether the write failed or finished in time.
                let _unreported = process.storage.log.writer.write(&batch.writes);
            }
        }
        let disk = std::mem::take(process.storage.log.writer.disk_mut());
        let snapshots =
            without_flips(std::mem::take(&mut process.storage.snapshots.disk), &process.cached_flips);
        let choices = &mut self.choices;
        let disks = if choices.below(Topic::Crash, number, DIES_ALONE_ONE_IN) == 1 {
            self.situations.count(Situation::DiedAlone);
            Disks { log: disk.process_died(), snapshots: snapshots.process_died() }
        } else {
            let mut disk = disk.crash(|versions| {
                usize::try_from(choices.below(Topic::Crash, number, versions as u64)).expect("few versions")
            });
            self.damage_in_crash(at, &mut disk);
            Disks { log: disk, snapshots: self.crash_snapshots(at, snapshots) }
        };
        // The store may have kept more than it was asked to.
        for &group in process.groups.keys() {
            let lucky = self.choices.below(Topic::Crash, number, 3) == 1;
            if lucky
                && self.hosting.durability != Durability::InMemory
                && let Some(copy) = process.copy_of(group)
            {
                let stored = self.hosts[at].groups.get_mut(&group).expect("hosts know their groups");
                stored.durable = Some(copy);
            }
        }
        let host = &mut self.hosts[at];
        host.disks = disks;
        host.earlier_origin = Some(process.engine.origin());
        host.kept = Some((before, after));
        host.disk_full = false;
        host.torn = false;
        host.mirrored = 0;
        self.trace.event(self.now, number, &"crash");
        self.show(Kind::Process, at, Detail::Killed, || "is killed".to_owned());
        self.notify_peers(at);
        let down = faults::downtime(&mut self.choices, number);
        self.agenda.plan(self.now + down, Event::Start { host: at });
    }

    /// May notify other hosts that their connections closed.
    fn notify_peers(&mut self, at: usize) {
        let about = self.hosts[at].peer;
        for other in 0..self.hosts.len() {
            if other != at && self.choices.chance(Topic::Hearsay, self.hosts[other].number, HINT_CHANCE) {
                let wait = 50_000 + self.choices.below(Topic::Hearsay, self.hosts[other].number, 5_000_000);
                self.agenda.plan(self.now + wait, Event::Hint { host: other, about });
            }
        }
    }

    /// Wipes a data directory. The host returns as a new peer, with new replicas replacing the old ones.
    pub(super) fn wipe(&mut self, at: usize) {
        if self.hosts[at].process.is_none() {
            // A host that damage kept from starting has no start scheduled.
            self.agenda.plan(self.now + faults::DOWN_MIN, Event::Start { host: at });
        }
        self.crash(at);
        let peer = self.mint_peer(at);
        let host = &mut self.hosts[at];
        host.life += 1;
        host.peer = peer;
        host.boot = BootEpoch(0);
        host.disks = Disks::in_memory();
        let kept = host.kept.take().map(|(kept, _)| kept).unwrap_or_default();
        let kept = (host.damage == Damage::None).then_some(kept);
        host.damage = Damage::None;
        host.spoilt.clear();
        host.full_until = 0;
        host.old_tokens.clear();
        host.earlier.clear();
        host.last_batch = LastBatch::default();
        host.batches_before.clear();
        let groups: Vec<_> = host.groups.keys().copied().collect();
        for group in groups {
            let old = self.hosts[at].groups[&group].replica;
            self.lost.insert((group, old), kept.clone());
            self.maybe_unlist(group, old);
            let wanted = self.wanted[&group].contains(&old);
            if wanted {
                let new = self.mint_replica(group, at);
                let list = self.wanted.get_mut(&group).expect("every group has wanted voters");
                list.retain(|replica| *replica != old);
                list.push(new);
            } else {
                self.hosts[at].groups.remove(&group);
            }
        }
        self.situations.count(Situation::Wiped);
        self.show(Kind::Process, at, Detail::Wiped, || "loses its data directory".to_owned());
        self.spread_routes();
    }

    /// Gives a host a replica of a group, under a number that was never used before.
    pub(super) fn mint_replica(&mut self, group: GroupId, at: usize) -> ReplicaId {
        let count = self.replicas.entry(group).or_default();
        *count += 1;
        let replica = ReplicaId(*count);
        let peer = self.hosts[at].peer;
        self.places.entry(group).or_default().push((replica, peer));
        let stored = Stored { replica, durable: None, begun: false };
        self.hosts[at].groups.insert(group, stored);
        replica
    }

    fn mint_peer(&mut self, at: usize) -> PeerId {
        let peer = PeerId(self.peers_minted + 1);
        self.peers_minted += 1;
        self.peers.insert(peer, at);
        peer
    }

    /// The host a replica lives on, unless it was wiped.
    pub(super) fn host_of(&self, group: GroupId, replica: ReplicaId) -> Option<usize> {
        self.hosts
            .iter()
            .position(|host| host.groups.get(&group).is_some_and(|stored| stored.replica == replica))
    }

    /// Makes the hosts of a new run. None of them runs yet.
    pub(super) fn found(&mut self, hosts: u32, spare: u32) {
        for number in 0..hosts + spare {
            let at = number as usize;
            let drift = faults::drift(&mut self.choices, number, &self.profile);
            let offset = 1 + self.choices.below(Topic::Clock, number, 3_600_000_000_000);
            let wall = self.profile.clock.wall.then(|| {
                let far = if self.profile.clock.false_wall { 10_000_000_000 } else { 0 };
                if far > 0 { self.choices.below(Topic::Clock, number, far) } else { 0 }
            });
            let peer = self.mint_peer(at);
            self.wakes.push(u64::MAX);
            self.hosts.push(Host {
                number,
                peer,
                clock: super::clock::HostClock::new(offset, drift, wall),
                boot: BootEpoch(0),
                life: 0,
                process: None,
                disks: Disks::in_memory(),
                earlier_origin: None,
                groups: BTreeMap::new(),
                paused_until: 0,
                timers_from: 0,
                disk_full: false,
                full_until: 0,
                stalled_until: 0,
                kept: None,
                damage: Damage::None,
                spoilt: Vec::new(),
                in_doubt: Vec::new(),
                old_tokens: VecDeque::new(),
                earlier: VecDeque::new(),
                asked: BTreeMap::new(),
                last_batch: LastBatch::default(),
                batches_before: VecDeque::new(),
                mirrored: 0,
                torn: false,
            });
        }
        for group in (1..=self.profile.groups).map(GroupId) {
            let voters: Vec<_> = (0..hosts as usize).map(|at| self.mint_replica(group, at)).collect();
            let configuration = self.members_of(group, &voters);
            configuration.check().expect("profiles make groups");
            self.wanted.insert(group, voters);
            let ledger = Ledger::new(group, GENESIS, configuration.clone());
            self.in_force.insert(group, InForce::new(ledger.configuration().clone()));
            self.ledgers.insert(group, ledger);
            self.genesis.insert(group, configuration);
        }
    }

    /// Whether every disk is healthy, and every group has its desired members.
    pub(super) fn all_sound(&self) -> bool {
        self.hosts.iter().all(|host| host.damage == Damage::None)
            && self.wanted.keys().all(|&group| self.is_settled(group))
    }

    /// Pauses a process while its clock keeps running.
    pub(super) fn pause(&mut self, at: usize, length: TrueTime) {
        let number = self.hosts[at].number;
        let host = &mut self.hosts[at];
        if host.process.is_none() {
            return;
        }
        host.paused_until = self.now + length;
        // Queued inputs may be handled before timers.
        if self.choices.below(Topic::Process, number, 2) == 1 {
            host.timers_from = host.paused_until + TIMERS_BEHIND;
        }
        self.wakes[at] = self.wakes[at].max(host.paused_until).max(host.timers_from);
        self.situations.count(Situation::Paused);
        let detail = Detail::Paused(self.now + length);
        self.show(Kind::Process, at, detail, || format!("stands still for {} ms", length / 1_000_000));
    }
}

/// How long after a pause a process's timers may fire.
const TIMERS_BEHIND: u64 = 20_000_000;
/// Chance that a host hears of another's death.
const HINT_CHANCE: u32 = 300;
