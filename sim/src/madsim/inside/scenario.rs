//! The phases of a run inside the simulation.

use std::{collections::BTreeMap, fs::File, io::BufWriter, path::PathBuf, sync::Arc, time::Duration};

use kotoba_db_cluster::{
    FeatureLevel,
    client::{Client, ClientOptions},
};
use madsim::{
    plugin::simulator,
    runtime::{Handle, NodeHandle},
    task::NodeId,
    time::{TimeHandle, sleep},
};

use super::{
    auditor::Auditor,
    availability,
    capacity::Shortage,
    certificates::Certificates,
    clients::{self, ClientHistory, Clients, Register},
    cluster::Cluster,
    databases::{
        access,
        repartitioning::{self, Repartitioning},
        tenants::Tenants,
    },
    disk::Disks,
    drills::Drills,
    false_alarms::{self, FalseAlarms},
    faults::Chaos,
    host::Ears,
    load::Load,
    operator::Operator,
    profile::{Conditions, Profile},
    random::SharedChooser,
    regions,
    registers::RegisterOperation,
    scaling,
    swarm::Feature,
    transactions::Workload,
    upgrade,
    verdict::{self, SearchResult},
    wire::Wires,
};
use crate::{
    atlas,
    check::{Check, Violation, liveness},
    choice::{Chooser, Topic},
    history::nanos,
    madsim::outcome::Failure,
    profile,
};

/// The number of the observer client.
pub(super) const OBSERVER: u8 = 200;
/// How soon a healthy cluster must answer a client.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(50);
/// No new cluster serves sooner, and asking is costly.
const FIRST_ELECTIONS: Duration = Duration::from_millis(500);
/// A fault strikes within this time of its burst's beginning.
const STRIKE_WITHIN: Duration = Duration::from_millis(60);
/// Rounds in which an upgraded cluster may raise its feature level.
const UPGRADE_ROUNDS_MAX: u32 = 12;

/// The parameters of a run.
pub(super) struct Run {
    pub(super) profile: Profile,
    pub(super) conditions: Conditions,
    pub(super) random: SharedChooser,
    pub(super) load: Load,
    pub(super) false_alarms: FalseAlarms,
    pub(super) certificates: Certificates,
    /// A file for the client history.
    pub(super) history: Option<PathBuf>,
}

/// The scenario's own findings.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) failure: Option<Failure>,
    pub(super) faults: BTreeMap<&'static str, u64>,
    pub(super) situations: BTreeMap<&'static str, u64>,
}

/// Plays a run: rounds of operations and faults, then everything healed, and the verdict.
pub(super) async fn scenario(handle: Handle, run: Run, (ears, auditor): (Ears, Auditor)) -> Report {
    tracing::info!(target: "kotoba_sim", "{:?}", run.profile);
    let is_halted = Arc::new(|node| simulator::<Disks>().has_halted(node));
    simulator::<Wires>().ask(is_halted, run.conditions.clone());
    let cluster = Cluster::start(&run.profile, handle, (ears, auditor.clone()), &run.certificates);
    madsim::task::spawn(Arc::clone(&cluster).supervise());
    if run.profile.regions {
        let failure = regions::play(&cluster, &run.certificates).await.err();
        return Report { faults: cluster.faults(), situations: met(&cluster), failure };
    }
    if run.profile.scaling {
        let failure = scaling::play(&cluster, &run.certificates).await.err();
        return Report { faults: cluster.faults(), situations: met(&cluster), failure };
    }
    if let Some(trial) = run.profile.trial {
        let failure = availability::play(trial, &cluster, &auditor, &run).await.err();
        return Report { faults: cluster.faults(), situations: met(&cluster), failure };
    }
    let stage = Stage { cluster: Arc::clone(&cluster), auditor: auditor.clone(), run };
    let judged = tokio::select! {
        biased;
        judged = stage.play() => judged,
        failure = first_violation(&auditor) => Err(failure),
    };
    let mut report = Report { faults: cluster.faults(), situations: met(&cluster), failure: None };
    match judged {
        Ok((book, judged)) => {
            let name = match judged {
                SearchResult::Explained => "histories-explained",
                SearchResult::Undecided => "histories-not-decided",
            };
            report.situations.insert(name, 1);
            report.situations.insert("session-reads", book.session_reads);
            report.situations.insert("operations-answered", book.answered);
            report.situations.insert("operations-unanswered", book.unanswered);
        }
        Err(mut failure) => {
            for trouble in cluster.troubles() {
                failure.message.push_str("; ");
                failure.message.push_str(&trouble);
            }
            report.failure = Some(failure);
        }
    }
    report
}

async fn first_violation(auditor: &Auditor) -> Failure {
    loop {
        sleep(POLL).await;
        if let Some(failure) = auditor.failure() {
            return failure;
        }
    }
}

fn met(cluster: &Cluster) -> BTreeMap<&'static str, u64> {
    let (mut operations, mut failed, mut refused) = (0, 0, 0);
    for disk in cluster.nodes().iter().map(|node| simulator::<Disks>().figures(node.id)) {
        operations += disk.operations;
        failed += disk.failed_syncs;
        refused += disk.refused;
    }
    let mut met = cluster.events();
    met.extend([
        ("segments-sent", simulator::<Wires>().segments()),
        ("alarms-raised", cluster.alarms.all().iter().map(|alarm| u64::from(alarm.times_raised)).sum()),
        ("disk-operations", operations),
        ("flushes-failed", failed),
        ("writes-refused-full", refused),
        ("starts-failed", cluster.troubles().len() as u64),
    ]);
    met
}

/// The environment of a run.
struct Stage {
    cluster: Arc<Cluster>,
    auditor: Auditor,
    run: Run,
}

impl Stage {
    async fn play(self) -> Result<(ClientHistory, SearchResult), Failure> {
        let Run { profile, random, load, certificates, .. } = &self.run;
        let observer = self.cluster.client_machine(OBSERVER, certificates);
        let (registers, client) = self.open(&observer).await?;
        let is_upgraded = profile.first_level < FeatureLevel::CURRENT;
        let repartitions = profile.swarm.has(Feature::Repartitioning);
        let tenants = match profile.databases && !repartitions {
            true => Some(Tenants::create(&self.cluster, &self.run).await?),
            false => None,
        };
        if profile.databases {
            let emptying = super::emptied::play(
                Arc::clone(&self.cluster),
                self.auditor.clone(),
                random.clone(),
                client.clone(),
            );
            observer.spawn(emptying).await.expect("nobody kills the observer")?;
        }
        if profile.swarm.has(Feature::StorageDrills)
            && super::cluster::has_small_storage(profile)
            && !is_upgraded
        {
            let (cluster, auditor) = (Arc::clone(&self.cluster), self.auditor.clone());
            let conditions = self.run.conditions.clone();
            let (random, client, loses_map) =
                (random.clone(), client.clone(), profile.swarm.has(Feature::LostPlacementMap));
            let drills = Drills { cluster, auditor, conditions, random, client, loses_map };
            observer.spawn(drills.run()).await.expect("nobody kills the observer")?;
        }
        let clients = Clients::start(&self.cluster, profile, &registers, certificates, (random, load));
        let mut workload = match profile.transactions {
            true => Some(Workload::start(&self.cluster, &self.auditor, &self.run).await?),
            false => None,
        };
        let operator = Operator { machine: observer.clone(), client: client.clone() };
        let shortage = match profile.swarm.has(Feature::FiniteDisks) {
            true => Some(Shortage::begin(&self.cluster, &operator, random).await?),
            false => None,
        };
        self.run.conditions.ask(|now| now.clone_from(&profile.shared));
        let chaos = Chaos {
            cluster: Arc::clone(&self.cluster),
            auditor: self.auditor.clone(),
            random: random.clone(),
            profile: profile.shared.clone(),
            operator: operator.clone(),
            clients: clients
                .machines
                .iter()
                .copied()
                .chain(workload.iter().flat_map(Workload::machines))
                .collect(),
        };
        if is_upgraded {
            observer.spawn(upgrade::watch(Arc::clone(&self.cluster), client.clone()));
        }
        let tenants = tenants.map(Tenants::start);
        let admin = repartitions.then(|| Repartitioning::start(&self.cluster, &self.auditor, &self.run));
        self.run_rounds(&chaos, workload.as_ref(), shortage.as_ref()).await;
        if let Some(admin) = &admin {
            admin.stop().await;
        }
        if let Some(shortage) = shortage {
            shortage.end(load).await?;
        }
        // A core that was drawn for the groups of one moment may lack a quorum of the next database.
        if profile.swarm.has(Feature::BareQuorum) && !profile.databases {
            self.run_core(&clients, workload.as_ref()).await?;
        }
        let client = self.heal(&observer, client, &clients).await?;
        operator.restore(&self.cluster).await?;
        // Operations that the faults have held up meet new leaders and cold caches.
        load.drain(ANSWER_TIMEOUT).await;
        load.close();
        let (registers, book) = clients.stop().await;
        if let Some(workload) = &mut workload {
            workload.stop().await;
        }
        if let Some(tenants) = tenants {
            tenants.finish(&self.auditor).await?;
        }
        if let Some(admin) = admin {
            admin.finish().await?;
        }
        self.export(&book);
        let (cluster, auditor) = (Arc::clone(&self.cluster), self.auditor.clone());
        cluster.tell("verdict", "");
        let (disks_lost, profile, random) = (self.cluster.has_lost_disks(), profile.clone(), random.clone());
        let judging = observer.spawn(async move {
            let client =
                if repartitions { repartitioning::connect(&cluster, &profile).await } else { client };
            if is_upgraded {
                upgrade::ends(&client).await?;
            }
            verdict::delivers(&client).await?;
            if let Some(workload) = workload {
                cluster.count(workload.check(&cluster, &auditor, &client).await?);
            }
            verdict::converges(&client).await?;
            let judged = verdict::explains(&client, &registers, &book, disks_lost).await?;
            if profile.databases && !repartitions {
                access::check(&cluster, &profile, &random).await?;
            }
            verdict::rests(&cluster).await?;
            Ok((book, judged))
        });
        judging.await.expect("nobody kills the observer")
    }

    /// Waits until the cluster serves, and makes registers.
    async fn open(&self, observer: &NodeHandle) -> Result<(Vec<Register>, Client), Failure> {
        let name = Some("beginning".to_owned());
        let options = ClientOptions { client_id: name, ..clients::options(&self.run.profile) };
        let addresses = self.cluster.nodes().iter().map(|node| node.address.to_string()).collect();
        let has_registers = self.run.profile.swarm.has(Feature::Registers);
        let opening = observer.spawn(async move {
            let client = Client::connect(addresses, options).await;
            let client = client.expect("addresses and certificates are good");
            sleep(FIRST_ELECTIONS).await;
            verdict::serves(&client).await?;
            if !has_registers {
                return Ok((Vec::new(), client));
            }
            let registers = clients::create_registers(&client).await.map_err(|error| {
                Failure::from(Violation::new(Check::Liveness, format!("before there were faults: {error}")))
            })?;
            Ok((registers, client))
        });
        opening.await.expect("nobody kills the observer")
    }

    /// Each round is a burst of operations and a fault. Slow operations and faults last into later rounds.
    async fn run_rounds(&self, chaos: &Chaos, workload: Option<&Workload>, shortage: Option<&Shortage>) {
        let (Run { profile, false_alarms, .. }, cluster) = (&self.run, &self.cluster);
        chaos.begin();
        if profile.swarm.has(Feature::FalseAlarms) {
            false_alarms.begin();
            sleep(false_alarms::EPOCH / 2).await;
        }
        let mut rounds = profile.swarm.rounds;
        if profile.first_level < FeatureLevel::CURRENT {
            // The older level's own protocols need rounds too.
            if workload.is_some() {
                for _ in 0..std::mem::replace(&mut rounds, 1) - 1 {
                    self.run_round(chaos, workload).await;
                    cluster.reconnect();
                }
            }
            upgrade::begin(cluster, &self.run.random, 3 * profile.shared.election);
            // The level rises only when all nodes meet, so these faults are short.
            for _ in (0..UPGRADE_ROUNDS_MAX).take_while(|_| !upgrade::has_risen(cluster)) {
                self.run_round(chaos, workload).await;
                cluster.reconnect();
                for _ in 0..10 {
                    self.run.load.sustain();
                    sleep(POLL).await;
                }
            }
            if upgrade::has_risen(cluster) {
                cluster.note("levels-raised-among-faults", "");
            }
        }
        for _ in 0..rounds {
            shortage.inspect(|shortage| shortage.crowd());
            self.run_round(chaos, workload).await;
        }
        if let Some(workload) = workload {
            workload.end_faults().await;
        }
        self.run.conditions.ask(profile::Profile::disable_faults);
        cluster.end_faults().await;
        cluster.count([("measurements-falsified", false_alarms.end())].into());
    }

    async fn run_round(&self, chaos: &Chaos, workload: Option<&Workload>) {
        let Run { profile, random, load, .. } = &self.run;
        let up_to = |longest| Duration::from_nanos(random.below(Topic::FaultTime, 1, nanos(longest)));
        self.cluster.tell("round", "");
        let is_quiet = match workload {
            Some(workload) => workload.read_quiet_graph().await,
            None => false,
        };
        // The fault then meets fenced or hibernating groups, and the operations meet their new leaders.
        if random.below(Topic::FaultTime, 1, if is_quiet { 2 } else { 12 }) == 1 {
            chaos.strike_next();
            sleep(up_to(4 * profile.shared.election)).await;
        }
        let is_aimed = workload.is_some_and(Workload::begin_round);
        load.add(profile.swarm.operations_per_round);
        sleep(up_to(STRIKE_WITHIN)).await;
        if is_aimed {
            random.with(Chooser::next_turn_of_faults);
        } else {
            chaos.strike_next();
        }
        load.drain(10 * profile.shared.election).await;
        // Without a pause, the next fault may come before this one has had an effect.
        if random.below(Topic::FaultTime, 1, 4) == 1 {
            sleep(up_to(3 * profile.shared.election)).await;
        }
    }

    /// The liveness phase: only a core of machines with a quorum of every group stays up, and it must serve.
    async fn run_core(&self, clients: &Clients, workload: Option<&Workload>) -> Result<(), Failure> {
        let cluster = &self.cluster;
        let sound = cluster.nodes().iter().filter(|node| !cluster.is_damaged(node)).map(|node| node.id);
        let enough = |core: &[NodeId]| self.auditor.have_quorum(core);
        let drawn = self.run.random.with(|choices| atlas::draw_core(choices, sound.collect(), enough));
        let Some(core) = drawn else {
            // Only data loss can destroy a quorum, and the atlas limits that to a minority.
            let what = "no set of sound nodes holds a quorum of every group";
            return Err(Violation::new(Check::Liveness, what).into());
        };
        let inside = cluster.nodes().iter().filter(|node| core.contains(&node.id));
        let numbers: Vec<_> = inside.map(|node| node.number).collect();
        cluster.tell("core", &format!("{numbers:?}"));
        cluster.leave_only(&core);
        cluster.reconnect();
        clients.saturate();
        workload.into_iter().for_each(Workload::saturate);
        let commits = || workload.map_or(Ok(()), Workload::is_served);
        let end = TimeHandle::current().elapsed() + liveness::WAIT_TIMEOUT;
        while clients.liveness().first_idle(clients.groups()).is_some() || commits().is_err() {
            if !self.auditor.have_quorum(&core) {
                // A membership change that was in progress when the core was drawn now needs a node outside it.
                cluster.note("cores-outgrown", &format!("{numbers:?}"));
                return Ok(());
            }
            if TimeHandle::current().elapsed() >= end {
                let core = format!("nodes {numbers:?}");
                let replicas = |idle| self.auditor.describe(idle);
                clients.liveness().check(clients.groups(), &core, replicas)?;
                return Ok(commits()?);
            }
            self.run.load.sustain();
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Heals all faults, and waits until the cluster reports itself healthy and answers clients.
    async fn heal(
        &self,
        observer: &NodeHandle,
        client: Client,
        clients: &Clients,
    ) -> Result<Client, Failure> {
        self.cluster.tell("healed", "everything");
        self.cluster.heal();
        let healing = observer.spawn(async move { verdict::serves(&client).await.map(|()| client) });
        let client = healing.await.expect("nobody kills the observer")?;
        let (answered, end) = (clients.answered(), TimeHandle::current().elapsed() + ANSWER_TIMEOUT);
        while !clients.registers.is_empty() && clients.answered() == answered {
            if TimeHandle::current().elapsed() >= end {
                let what = format!("no client was answered within {ANSWER_TIMEOUT:?} of a healthy cluster");
                return Err(Violation::new(Check::Liveness, what).into());
            }
            self.run.load.sustain();
            sleep(POLL).await;
        }
        Ok(client)
    }

    /// Writes the client history, if it was requested.
    fn export(&self, book: &ClientHistory) {
        let Some(path) = &self.run.history else { return };
        let written = File::create(path).and_then(|file| {
            book.history.write_json_lines(RegisterOperation::register, &mut BufWriter::new(file))
        });
        if let Err(error) = written {
            tracing::error!(target: "kotoba_sim", "{} cannot be written: {error}", path.display());
        }
    }
}
