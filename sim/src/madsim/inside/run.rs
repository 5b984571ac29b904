//! Sets up and runs one seed in this process, and reports its outcome.

use std::{
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind},
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
    thread,
    time::Duration,
};

use madsim::{Config, runtime::Runtime, time::TimeHandle};

use super::{
    auditor::Auditor,
    availability::Trial,
    certificates::Certificates,
    clock::Clocks,
    cluster,
    disk::Disks,
    false_alarms::FalseAlarms,
    host::{Ears, World},
    load::Load,
    profile::{Conditions, Profile},
    random::SharedChooser,
    scenario::{OBSERVER, Report, Run, scenario},
    stream::Stream,
    wire::Wires,
    work_limit::{self, LIVELOCK},
};
use crate::{
    check::{Check, Violation},
    choice::{Chooser, Recorded, Recorder, Schedule, Seeded, Source},
    madsim::outcome::{Failure, Outcome},
    profile::{Scale, Setup},
};

/// A run that exceeds this simulated time counts as hung.
const TIME_LIMIT: Duration = Duration::from_secs(1_800);

/// What is run.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The seed.
    pub seed: u64,
    /// The run's size, and how often replication fails.
    pub setup: Setup,
    /// Whether there are clients that run transactions.
    pub transactions: bool,
    /// Whether the run is that of three regions.
    pub regions: bool,
    /// The schedule, if it overrides the seed's choices.
    pub schedule: Option<Schedule>,
    /// A file for the client history.
    pub history: Option<PathBuf>,
}

/// Messages of panics, wherever they were caught.
static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Runs a seed. Call it only once in a process, because a run's leftover state would change the next.
#[must_use]
pub fn run(settings: &Settings) -> Outcome {
    run_on(Nodes::default(), settings)
}

/// How the nodes differ from those that are drawn.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Nodes {
    pub(super) only_one: bool,
    pub(super) to_be_upgraded: bool,
    pub(super) has_databases: bool,
    pub(super) trial: Option<Trial>,
    /// The number of nodes in a run that counts messages.
    pub(super) scaling: Option<u8>,
}

/// Like `run`, with other node settings.
pub(super) fn run_on(nodes: Nodes, settings: &Settings) -> Outcome {
    let seed = settings.seed;
    let previous = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        PANICS.lock().unwrap_or_else(PoisonError::into_inner).push(panic.to_string());
        previous(panic);
    }));
    let servers = (1..=9).map(|number| cluster::address(number).ip());
    let addresses = servers.chain((1..=OBSERVER).map(cluster::client_ip));
    let [certificates, again] =
        [addresses.clone(), addresses].map(|ips| Certificates::make(ips).expect("certificates can be made"));
    assert!(certificates == again, "random certificates would change about one trace in 256");
    // A thread of its own: the first hash map of a thread decides how all of them iterate.
    let thread = thread::Builder::new().name("run".into()).stack_size(64 << 20);
    let own = settings.clone();
    let running = thread.spawn(move || simulate(own, nodes, certificates));
    let run = running.expect("the system has a thread").join();
    let (mut outcome, report) = run.unwrap_or_else(|_| (Outcome::blank(seed), Report::default()));
    let panics = std::mem::take(&mut *PANICS.lock().unwrap_or_else(PoisonError::into_inner));
    outcome.failure = match panics.into_iter().next() {
        Some(message) if message.contains(LIVELOCK) => Some(Violation::new(Check::Bounds, message).into()),
        Some(message) => Some(Failure::assertion(message)),
        None => report.failure,
    };
    outcome.cpu_seconds = cpu_seconds();
    outcome
}

fn cpu_seconds() -> f64 {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime);
    #[expect(clippy::cast_precision_loss, reason = "a figure for people")]
    let seconds = time.tv_sec as f64 + time.tv_nsec as f64 / 1e9;
    seconds
}

fn simulate(settings: Settings, nodes: Nodes, certificates: Certificates) -> (Outcome, Report) {
    let Settings { seed, setup, transactions, regions, schedule, history } = settings;
    Stream::seed_all(seed);
    // The first call asks pthread for the stack's size, which madsim refuses. Every statement would then map a new stack.
    stacker::remaining_stack();
    let source: Box<dyn Source> = match &schedule {
        Some(schedule) => Box::new(Recorded::new(schedule)),
        None => Box::new(Seeded::new(seed)),
    };
    let (recorder, notes) = Recorder::new(source);
    let mut choices = Chooser::new(recorder);
    let profile = Profile::draw(&mut choices, setup, nodes, transactions);
    let profile = if regions { Profile::of_regions() } else { profile };
    let profile = nodes.trial.map_or(profile, Profile::of_trial);
    let profile = nodes.scaling.map_or(profile, Profile::of_scaling);
    let is_long = profile.swarm.rounds == 0 || setup.scale == Scale::Benchmark;
    work_limit::multiply(if is_long { 10 } else { 1 } * nodes.scaling.map_or(1, u64::from));
    let _bounds = kotoba_db_cluster::bounds::shrink(profile.bounds);
    let (random, conditions) = (SharedChooser::new(choices), Conditions::new(profile.shared.clone()));
    let ears = Ears::default();
    let auditor = Auditor::default();
    let false_alarms = FalseAlarms::new(seed);
    let world = Arc::new(World {
        ears: ears.clone(),
        auditor: auditor.clone(),
        conditions: conditions.clone(),
        random: random.clone(),
        false_alarms: false_alarms.clone(),
        entropy: Stream::named("entropy"),
        job_times: Stream::named("job times"),
        replication_failures: Stream::named("replication failures"),
    });
    kotoba_db_cluster::runtime::install(Arc::<World>::clone(&world));
    kotoba_db_cluster::watcher::install(world);
    let mut runtime = Runtime::with_seed_and_config(seed, Config::default());
    runtime.set_time_limit(TIME_LIMIT);
    runtime.add_simulator::<Clocks>();
    runtime.add_simulator::<Disks>();
    runtime.add_simulator::<Wires>();
    let handle = runtime.handle().clone();
    let elapsed = Arc::new(Mutex::new(Duration::ZERO));
    let scenario = {
        let (watchers, elapsed) = ((ears.clone(), auditor.clone()), Arc::clone(&elapsed));
        async move {
            let run =
                Run { profile, conditions, random, load: Load::new(), false_alarms, certificates, history };
            let report = scenario(handle, run, watchers).await;
            *elapsed.lock().unwrap_or_else(PoisonError::into_inner) = TimeHandle::current().elapsed();
            report
        }
    };
    // A panic is in the list of panics already.
    let mut report = catch_unwind(AssertUnwindSafe(|| runtime.block_on(scenario))).unwrap_or_default();
    // The first violation is the most informative.
    report.failure = auditor.failure().or(report.failure);
    match auditor.replay() {
        Ok(inputs) => drop(report.situations.insert("inputs-replayed", inputs)),
        Err(failure) => drop(report.failure.get_or_insert(failure)),
    }
    report.situations.extend(auditor.counts());
    tracing::debug!(target: "kotoba_sim", "work in all, and in the busiest second: {:?}", work_limit::done());
    let (hash, events) = ears.digest();
    let named = |counts: &BTreeMap<&'static str, u64>| {
        counts.iter().map(|(&name, &count)| (name.to_owned(), count)).collect()
    };
    let outcome = Outcome {
        simulated_seconds: elapsed.lock().unwrap_or_else(PoisonError::into_inner).as_secs_f64(),
        events,
        trace: format!("{hash:016x}"),
        faults: named(&report.faults),
        situations: named(&report.situations),
        choices: notes.schedule(),
        ..Outcome::blank(seed)
    };
    // Tasks that are left would be dropped outside their runtime.
    std::mem::forget(runtime);
    (outcome, report)
}
