//! A run from beginning to end, as it happens inside the simulation.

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
    availability,
    certificates::Certificates,
    clients::{self, Book, Clients, Register},
    cluster::Cluster,
    dice::Dice,
    disk::Disks,
    drills::Drills,
    false_alarms::FalseAlarms,
    faults::Chaos,
    host::Ears,
    operator::Operator,
    overseer::Overseer,
    profile::{Conditions, Profile},
    regions,
    registers::Ask,
    scaling,
    transactions::Workload,
    upgrade,
    verdict::{self, Judged},
    wire::Wires,
};
use crate::{
    atlas,
    check::{Check, Violation, liveness},
    madsim::outcome::Failure,
    profile,
};

/// The number of the client that only looks.
pub(super) const OBSERVER: u8 = 200;
/// How long clients go on when everything is healed.
const AFTERMATH: Duration = Duration::from_secs(5);
/// How often it is looked at.
const GLANCE: Duration = Duration::from_millis(200);

/// What a run is made of.
pub(super) struct Run {
    pub(super) profile: Profile,
    pub(super) conditions: Conditions,
    pub(super) dice: Dice,
    pub(super) false_alarms: FalseAlarms,
    pub(super) certificates: Certificates,
    /// A file for what clients asked and were told.
    pub(super) history: Option<PathBuf>,
}

/// What the run itself found.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) failure: Option<Failure>,
    pub(super) faults: BTreeMap<&'static str, u64>,
    pub(super) situations: BTreeMap<&'static str, u64>,
}

/// Plays a run: faults, a core that must get by alone, everything healed, and the verdict.
pub(super) async fn scenario(handle: Handle, run: Run, (ears, overseer): (Ears, Overseer)) -> Report {
    tracing::info!(target: "kotoba_sim", "{:?}", run.profile);
    let is_halted = Arc::new(|node| simulator::<Disks>().has_halted(node));
    simulator::<Wires>().ask(is_halted, run.conditions.clone());
    let cluster = Cluster::start(&run.profile, handle, (ears, overseer.clone()), &run.certificates);
    madsim::task::spawn(Arc::clone(&cluster).look_after());
    if run.profile.regions {
        let failure = regions::play(&cluster, &run.certificates).await.err();
        return Report { faults: cluster.faults(), situations: met(&cluster), failure };
    }
    if run.profile.scaling {
        let failure = scaling::play(&cluster, &run.certificates).await.err();
        return Report { faults: cluster.faults(), situations: met(&cluster), failure };
    }
    if let Some(trial) = run.profile.trial {
        let failure = availability::play(trial, &cluster, &overseer, &run).await.err();
        return Report { faults: cluster.faults(), situations: met(&cluster), failure };
    }
    let stage = Stage { cluster: Arc::clone(&cluster), overseer: overseer.clone(), run };
    let judged = tokio::select! {
        biased;
        judged = stage.play() => judged,
        failure = first_violation(&overseer) => Err(failure),
    };
    let mut report = Report { faults: cluster.faults(), situations: met(&cluster), failure: None };
    match judged {
        Ok((book, judged)) => {
            let name = match judged {
                Judged::Explained => "histories-explained",
                Judged::Undecided => "histories-not-decided",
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

async fn first_violation(overseer: &Overseer) -> Failure {
    loop {
        sleep(GLANCE).await;
        if let Some(failure) = overseer.failure() {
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

/// Where a run is played.
struct Stage {
    cluster: Arc<Cluster>,
    overseer: Overseer,
    run: Run,
}

impl Stage {
    async fn play(self) -> Result<(Book, Judged), Failure> {
        let Run { profile, dice, certificates, .. } = &self.run;
        let observer = self.cluster.client_machine(OBSERVER, certificates);
        let (registers, client) = self.open(&observer).await?;
        if super::cluster::has_small_storage(profile) && profile.first_level == FeatureLevel::CURRENT {
            let (cluster, overseer) = (Arc::clone(&self.cluster), self.overseer.clone());
            let drills = Drills { cluster, overseer, dice: dice.clone(), client: client.clone() };
            observer.spawn(drills.run()).await.expect("nobody kills the observer")?;
        }
        // Before the transactions: their first reader is to meet writes while the feature level reaches the partitions.
        let clients = Clients::start(&self.cluster, profile, &registers, certificates, dice);
        let mut workload = match profile.transactions {
            true => Some(Workload::start(&self.cluster, &self.overseer, &self.run).await?),
            false => None,
        };
        self.run.conditions.ask(|now| now.clone_from(&profile.shared));
        let operator = Operator { machine: observer.clone(), client: client.clone() };
        let chaos = Chaos {
            cluster: Arc::clone(&self.cluster),
            overseer: self.overseer.clone(),
            dice: dice.clone(),
            profile: profile.shared.clone(),
            operator: operator.clone(),
            clients: clients
                .machines
                .iter()
                .copied()
                .chain(workload.iter().flat_map(Workload::machines))
                .collect(),
        };
        let is_upgraded = profile.first_level < FeatureLevel::CURRENT;
        if is_upgraded {
            upgrade::begin(&self.cluster, dice, profile.shared.chaos);
            observer.spawn(upgrade::watch(Arc::clone(&self.cluster), client.clone()));
        }
        let falsified = self.run.false_alarms.during(chaos.run()).await;
        workload.iter().for_each(Workload::end_faults);
        self.cluster.count([("measurements-falsified", falsified)].into());
        if upgrade::has_risen(&self.cluster) {
            self.cluster.note("levels-raised-among-faults", "");
        }
        self.run_core(&clients, workload.as_ref()).await?;
        let client = self.heal(&observer, client, &clients).await?;
        operator.restore(&self.cluster).await?;
        let (registers, book) = clients.stop().await;
        if let Some(workload) = &mut workload {
            workload.stop().await;
        }
        self.export(&book);
        let cluster = Arc::clone(&self.cluster);
        let disks_lost = self.cluster.has_lost_disks();
        let judging = observer.spawn(async move {
            if is_upgraded {
                upgrade::ends(&client).await?;
            }
            verdict::delivers(&client).await?;
            if let Some(workload) = workload {
                cluster.count(workload.check(&cluster, &client).await?);
            }
            verdict::converges(&client).await?;
            let judged = verdict::explains(&client, &registers, &book, disks_lost).await?;
            Ok((book, judged))
        });
        judging.await.expect("nobody kills the observer")
    }

    /// Waits until the cluster serves, and makes registers.
    async fn open(&self, observer: &NodeHandle) -> Result<(Vec<Register>, Client), Failure> {
        let name = Some("beginning".to_owned());
        let options = ClientOptions { client_id: name, ..clients::options(&self.run.profile) };
        let addresses = self.cluster.nodes().iter().map(|node| node.address.to_string()).collect();
        let opening = observer.spawn(async move {
            let client = Client::connect(addresses, options).await;
            let client = client.expect("addresses and certificates are good");
            verdict::serves(&client).await?;
            let registers = clients::create_registers(&client).await.map_err(|error| {
                Failure::from(Violation::new(Check::Liveness, format!("before there were faults: {error}")))
            })?;
            Ok((registers, client))
        });
        opening.await.expect("nobody kills the observer")
    }

    /// Only machines that hold a quorum of every group live on, undisturbed; they must serve.
    async fn run_core(&self, clients: &Clients, workload: Option<&Workload>) -> Result<(), Failure> {
        let cluster = &self.cluster;
        let sound = cluster.nodes().iter().filter(|node| !cluster.is_damaged(node)).map(|node| node.id);
        let enough = |core: &[NodeId]| self.overseer.have_quorum(core);
        let drawn = self.run.dice.with(|choices| atlas::draw_core(choices, sound.collect(), enough));
        let Some(core) = drawn else {
            // Only what disks lose can leave no quorum, and the atlas keeps that to a minority.
            let what = "no set of sound nodes holds a quorum of every group";
            return Err(Violation::new(Check::Liveness, what).into());
        };
        let inside = cluster.nodes().iter().filter(|node| core.contains(&node.id));
        let numbers: Vec<_> = inside.map(|node| node.number).collect();
        cluster.tell("core", &format!("{numbers:?}"));
        self.run.conditions.ask(profile::Profile::calm_down);
        cluster.leave_only(&core);
        cluster.mend();
        // What was about to be mended by itself is mended twice; what was about to break is not yet.
        sleep(AFTERMATH).await;
        cluster.mend();
        clients.insist();
        workload.into_iter().for_each(Workload::insist);
        // A core cannot raise the feature level without the others.
        let workload =
            workload.filter(|_| self.run.profile.begins_with_transactions() || upgrade::has_risen(cluster));
        let commits = || workload.map_or(Ok(()), Workload::is_served);
        let end = TimeHandle::current().elapsed() + liveness::WAIT_TIMEOUT;
        while clients.liveness().first_idle(clients.groups()).is_some() || commits().is_err() {
            if !self.overseer.have_quorum(&core) {
                // A change of members that was under way when the core was drawn needs somebody else by now.
                cluster.note("cores-outgrown", &format!("{numbers:?}"));
                return Ok(());
            }
            if TimeHandle::current().elapsed() >= end {
                let core = format!("nodes {numbers:?}");
                let replicas = |idle| self.overseer.describe(idle);
                clients.liveness().check(clients.groups(), &core, replicas)?;
                return Ok(commits()?);
            }
            sleep(GLANCE).await;
        }
        Ok(())
    }

    /// Mends everything, and waits until the cluster says that all is well and answers its clients.
    async fn heal(
        &self,
        observer: &NodeHandle,
        client: Client,
        clients: &Clients,
    ) -> Result<Client, Failure> {
        self.cluster.tell("healed", "everything");
        self.cluster.heal();
        sleep(AFTERMATH).await;
        self.cluster.heal();
        let answered = clients.answered();
        let healing = observer.spawn(async move { verdict::serves(&client).await.map(|()| client) });
        let client = healing.await.expect("nobody kills the observer")?;
        sleep(AFTERMATH).await;
        if clients.answered() > answered {
            return Ok(client);
        }
        let what = format!("no client was answered within {AFTERMATH:?} of a healthy cluster");
        Err(Violation::new(Check::Liveness, what).into())
    }

    /// Writes down what clients asked and were told, where somebody wants that.
    fn export(&self, book: &Book) {
        let Some(path) = &self.run.history else { return };
        let written = File::create(path)
            .and_then(|file| book.history.write_json_lines(Ask::register, &mut BufWriter::new(file)));
        if let Err(error) = written {
            tracing::error!(target: "kotoba_sim", "{} cannot be written: {error}", path.display());
        }
    }
}
