//! Builds the madsim program, and runs it once for each seed.

use std::{
    env,
    io::{self, IsTerminal as _},
    ops::Range,
    os::unix::process::ExitStatusExt as _,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
        mpsc,
    },
    thread,
    time::{Duration, Instant},
};

use thiserror::Error;

use super::{
    outcome::{Failure, Outcome},
    scenarios::{FAULT_SECONDS, Scenario},
};
use crate::{
    check::{Check, Violation},
    choice::Schedule,
    probe::Recorded,
    profile::{Scale, Setup},
};

/// The program that runs one seed.
pub const PROGRAM: &str = "kotoba-sim-madsim";
/// The lines of a crashed process's output that a failure quotes.
const LINES_QUOTED: usize = 20;
/// Time between two progress lines of a build.
const HEARTBEAT: Duration = Duration::from_secs(10);
/// The variable that names a prebuilt engine, which replaces the release build.
const ENGINE_VARIABLE: &str = "KOTOBA_SIM_ENGINE";
/// The variable that replaces [`CPU_SECONDS_MAX`].
const CPU_LIMIT_VARIABLE: &str = "KOTOBA_SIM_CPU_LIMIT";
/// The CPU limit of one seed, which usually takes less than a second. It ends a loop that never yields, and which the engine's own
/// work limit therefore cannot see.
const CPU_SECONDS_MAX: u64 = 300;
/// How many times higher the limit is for a debug build.
const DEBUG_SLOWDOWN: u64 = 20;
/// The signal at the CPU limit, on Linux, macOS and the BSDs.
const SIGXCPU: i32 = 24;

/// What every run of an engine has in common.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct Settings {
    /// A mutant that the product is built with and runs as.
    pub mutant: Option<String>,
    /// The run's size, and how often replication fails.
    pub setup: Setup,
    /// How the engine is built.
    pub build: Build,
}

/// How the engine is built. A seed is the same run in every build.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Build {
    /// Fast.
    #[default]
    Release,
    /// With overflow checks, and without optimisations.
    Debug,
}

/// Why nothing was run.
#[derive(Debug, Error)]
pub enum LaunchError {
    /// Cargo could not be started.
    #[error("cannot start cargo: {0}; next: run it from a checkout, with cargo in the PATH")]
    NoCargo(io::Error),
    /// The engine does not build.
    #[error("the engine could not be built; cargo said why above")]
    Unbuilt,
    /// A process could not be started.
    #[error("cannot start {}: {error}", program.display())]
    Unstarted {
        /// The program.
        program: PathBuf,
        /// The cause.
        error: io::Error,
    },
}

/// The workspace's directory.
pub(crate) fn workspace() -> PathBuf {
    let manifest = env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
    Path::new(&manifest).parent().map_or_else(PathBuf::new, Path::to_owned)
}

/// Cargo's options for the profile. Level 2 takes longer to build than level "s", and runs seeds faster.
/// A CI host runs too few to gain from that, or from optimising [`LARGEST`].
fn profile_options() -> Vec<String> {
    let (level, largest) = match env::var_os("CI") {
        Some(_) => ("opt-level=\"s\"", &LARGEST[..]),
        None => ("opt-level=2", &[][..]),
    };
    let settings = [level, "debug=false", "lto=\"off\""].map(str::to_owned).into_iter();
    let unoptimised = UNOPTIMISED.iter().chain(largest).map(|name| format!("package.{name}.opt-level=0"));
    settings.chain(unoptimised).map(|setting| format!("--config=profile.release.{setting}")).collect()
}

/// Large dependencies in which a simulated node spends little time.
const UNOPTIMISED: [&str; 8] =
    ["bitpacking", "nom", "rayon", "regex", "tantivy", "tantivy-columnar", "tantivy-fst", "time"];

/// The crates that take longest to optimise.
const LARGEST: [&str; 4] =
    ["kotoba-db-cluster-query", "kotoba-db-cluster-coordinator", "kotoba-db-cluster-server", "kotoba-sim"];

/// The crates that change most often and finish last. They are compiled incrementally, and on all cores.
const INCREMENTAL: [&str; 4] =
    ["kotoba-db-cluster-node", "kotoba-db-cluster-coordinator", "kotoba-db-cluster-server", "kotoba-sim"];

/// Cargo's options for [`INCREMENTAL`]. Without incremental compilation, several codegen units would only repeat inlined code.
fn incremental_options() -> Vec<String> {
    if env::var_os("CARGO_INCREMENTAL").is_some_and(|value| value == "0") {
        return vec!["--config=profile.release.package.kotoba-sim.codegen-units=1".to_owned()];
    }
    let options = |name| {
        ["incremental=true", "codegen-units=16"]
            .map(|setting| format!("--config=profile.release.package.{name}.{setting}"))
    };
    INCREMENTAL.map(options).concat()
}

/// The CPU priority of a build.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Priority {
    Normal,
    /// Seeds run meanwhile, and have the terminal's progress bar.
    Background,
}

/// Builds the default engine at a low priority. [`Engine::build`] waits for this, and repeats a failed build to report it.
pub(crate) fn build_in_background(progress: fn(&str)) {
    _ = program(&Settings::default(), Priority::Background, progress);
}

/// The engine's program. Cargo is called once for each kind of build.
fn program(settings: &Settings, priority: Priority, progress: fn(&str)) -> Result<PathBuf, LaunchError> {
    static BUILT: Mutex<Vec<((bool, Build), PathBuf)>> = Mutex::new(Vec::new());
    if settings.build == Build::Release
        && let Some(prebuilt) = env::var_os(ENGINE_VARIABLE).filter(|path| !path.is_empty())
    {
        return Ok(Path::new(".").join(prebuilt));
    }
    // Inactive mutants change no run, so a launcher with mutants needs only one build.
    let with_mutants = cfg!(kotoba_mutants) || settings.mutant.is_some();
    let kind = (with_mutants, settings.build);
    let mut built = BUILT.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((_, program)) = built.iter().find(|(known, _)| *known == kind) {
        return Ok(program.clone());
    }
    let program = build(with_mutants, settings.build, priority, progress)?;
    built.push((kind, program.clone()));
    Ok(program)
}

fn cpu_seconds_max(build: Build) -> io::Result<u64> {
    let seconds = match env::var(CPU_LIMIT_VARIABLE) {
        Err(_) => CPU_SECONDS_MAX,
        Ok(text) => text.parse().ok().filter(|seconds| *seconds > 0).ok_or_else(|| {
            io::Error::other(format!(
                "{CPU_LIMIT_VARIABLE} is {text:?}; next: set it to a positive number of seconds"
            ))
        })?,
    };
    Ok(if build == Build::Debug { seconds.saturating_mul(DEBUG_SLOWDOWN) } else { seconds })
}

/// Has cargo build the engine, in a target directory of its own, because every crate is built
/// another way. Returns the program.
fn build(
    with_mutants: bool,
    build: Build,
    priority: Priority,
    progress: fn(&str),
) -> Result<PathBuf, LaunchError> {
    let workspace = workspace();
    let (name, flags) = match with_mutants {
        false => ("madsim", "--cfg madsim"),
        true => ("madsim-mutants", "--cfg madsim --cfg kotoba_mutants"),
    };
    let target = workspace.join("target").join(name);
    let (profile, directory) = match build {
        Build::Release => ("release", "release"),
        Build::Debug => ("dev", "debug"),
    };
    let program = target.join(directory).join(PROGRAM);
    let first = if program.exists() { "" } else { " (the first time this takes some minutes)" };
    progress(&format!("building {PROGRAM} with {flags:?} in target/{name}/{directory}{first}"));
    let path = env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut cargo = Command::new(&path);
    if priority == Priority::Background {
        cargo = Command::new("nice");
        cargo.arg(path).env("CARGO_TERM_PROGRESS_WHEN", "never");
    }
    cargo
        .args(["build", "--profile", profile, "--package", "kotoba-sim", "--bin", PROGRAM])
        .args(["--features", "madsim"])
        .args(profile_options())
        .args(incremental_options())
        .arg("--target-dir")
        .arg(&target)
        .current_dir(&workspace)
        .env("RUSTFLAGS", flags)
        .env_remove("CARGO_ENCODED_RUSTFLAGS")
        .stdin(Stdio::null());
    // `cargo run` sets these, and `ring`'s build script watches them. A launcher started without it would rebuild the engine.
    for (name, _) in env::vars_os() {
        if ["CARGO_MANIFEST_", "CARGO_PKG_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            cargo.env_remove(name);
        }
    }
    let has_progress_bar = priority == Priority::Normal && io::stderr().is_terminal();
    let built = if has_progress_bar { cargo.status() } else { with_heartbeat(progress, || cargo.status()) };
    if built.map_err(LaunchError::NoCargo)?.success() { Ok(program) } else { Err(LaunchError::Unbuilt) }
}

/// Reports the elapsed time while `build` runs. Without its progress bar, cargo is silent for the minutes that a large crate takes.
fn with_heartbeat<T>(progress: fn(&str), build: impl FnOnce() -> T) -> T {
    thread::scope(|scope| {
        let (_building, done) = mpsc::channel::<()>();
        scope.spawn(move || {
            let mut elapsed = Duration::ZERO;
            while done.recv_timeout(HEARTBEAT) == Err(mpsc::RecvTimeoutError::Timeout) {
                elapsed += HEARTBEAT;
                progress(&format!("  {} s: still building {PROGRAM}", elapsed.as_secs()));
            }
        });
        build()
    })
}

/// The engine, built.
#[derive(Clone, Debug)]
pub struct Engine {
    program: PathBuf,
    options: Vec<String>,
    cpu_seconds_max: u64,
}

/// A run, with the log lines of its process.
#[derive(Clone, Debug)]
pub struct LoggedRun {
    /// Its outcome and choices.
    pub outcome: Outcome,
    /// Faults and violations.
    pub lines: Vec<String>,
}

impl Engine {
    /// Builds the engine with cargo, unless `KOTOBA_SIM_ENGINE` names one. `progress` receives progress messages.
    ///
    /// # Errors
    /// If it cannot be built.
    pub fn build(settings: &Settings, progress: fn(&str)) -> Result<Self, LaunchError> {
        let program = program(settings, Priority::Normal, progress)?;
        let cpu_seconds_max = cpu_seconds_max(settings.build)
            .map_err(|error| LaunchError::Unstarted { program: program.clone(), error })?;
        let mut options = Vec::new();
        if let Some(mutant) = &settings.mutant {
            options.push(format!("--mutant={mutant}"));
        }
        if settings.setup.scale == Scale::Benchmark {
            options.push("--benchmark".to_owned());
        }
        options.push(format!("--failure-rate={}", settings.setup.failure_rate));
        Ok(Self { program, options, cpu_seconds_max })
    }

    /// Adds clients that run transactions.
    #[must_use]
    pub fn with_transactions(mut self) -> Self {
        self.options.push("--transactions".to_owned());
        self
    }

    /// Uses a cluster of one node.
    pub(crate) fn on_one_node(mut self) -> Self {
        self.options.push("--one-node".to_owned());
        self
    }

    /// Adds databases that are created, copied and dropped.
    pub(crate) fn with_databases(mut self) -> Self {
        self.options.push("--databases".to_owned());
        self
    }

    /// Adds a rolling upgrade during the faults.
    pub(crate) fn with_upgrade(mut self) -> Self {
        self.options.push("--upgrade".to_owned());
        self
    }

    /// Runs in three regions, without drawn faults.
    pub(crate) fn in_regions(mut self) -> Self {
        self.options.push("--regions".to_owned());
        self
    }

    /// Runs on this many healthy nodes, and counts their messages.
    pub(crate) fn scaled_to(mut self, nodes: u8) -> Self {
        self.cpu_seconds_max = self.cpu_seconds_max.saturating_mul(nodes.into());
        self.options.push(format!("--scaling={nodes}"));
        self
    }

    /// Injects one lasting fault instead of drawn faults.
    pub(crate) fn in_scenario(mut self, scenario: Scenario, fault_seconds: u64) -> Self {
        self.cpu_seconds_max = self.cpu_seconds_max.saturating_mul(1 + fault_seconds / FAULT_SECONDS);
        self.options
            .extend([format!("--availability={scenario}"), format!("--fault-seconds={fault_seconds}")]);
        self
    }

    fn unstarted(&self, error: io::Error) -> LaunchError {
        LaunchError::Unstarted { program: self.program.clone(), error }
    }

    /// Runs one seed in a process of its own.
    pub(crate) fn run(&self, seed: u64) -> Result<Outcome, LaunchError> {
        self.run_with(seed, None)
    }

    /// Like `run`, with the choices of a schedule if there is one.
    pub(crate) fn run_with(&self, seed: u64, schedule: Option<&Schedule>) -> Result<Outcome, LaunchError> {
        Ok(self.execute(seed, schedule, self.command(seed))?.outcome)
    }

    /// Runs each seed once, in parallel processes. `finished` is called as each ends.
    ///
    /// # Errors
    /// If no process can be started. A run that crashes is an [`Outcome`] with a failure.
    pub fn run_all(
        &self,
        seeds: Range<u64>,
        jobs: usize,
        mut finished: impl FnMut(Outcome),
    ) -> Result<(), LaunchError> {
        let next = AtomicU64::new(seeds.start);
        let unstarted = Mutex::new(None);
        let (logged, outcomes) = mpsc::channel();
        thread::scope(|scope| {
            for _ in 0..jobs.max(1) {
                let (logged, next, unstarted) = (logged.clone(), &next, &unstarted);
                scope.spawn(move || {
                    loop {
                        let seed = next.fetch_add(1, Ordering::Relaxed);
                        if seed >= seeds.end {
                            return;
                        }
                        match self.run(seed) {
                            // The receiver is only gone if another process could not be started.
                            Ok(outcome) => drop(logged.send(outcome)),
                            Err(error) => {
                                let mut first = unstarted.lock().unwrap_or_else(PoisonError::into_inner);
                                first.get_or_insert(error);
                                return;
                            }
                        }
                    }
                });
            }
            drop(logged);
            outcomes.into_iter().for_each(&mut finished);
        });
        match unstarted.into_inner().unwrap_or_else(PoisonError::into_inner) {
            None => Ok(()),
            Some(error) => Err(error),
        }
    }

    /// Runs a seed, with its own choices or a schedule's, and returns its events and choices. The client history is written to `history`.
    ///
    /// # Errors
    /// If no process can be started.
    pub fn tell(
        &self,
        seed: u64,
        schedule: Option<&Schedule>,
        history: Option<&Path>,
    ) -> Result<LoggedRun, LaunchError> {
        let mut command = self.command(seed);
        // Callers need the simulator's own events, whatever else the user asks for.
        let filter = format!("kotoba_sim=info,{}", env::var("KOTOBA_LOG").unwrap_or_default());
        command.arg("--tell-choices").env("KOTOBA_LOG", filter);
        if let Some(path) = history {
            command.arg("--history").arg(path);
        }
        self.execute(seed, schedule, command)
    }

    fn execute(
        &self,
        seed: u64,
        schedule: Option<&Schedule>,
        mut command: Command,
    ) -> Result<LoggedRun, LaunchError> {
        #[allow(
            clippy::disallowed_methods,
            reason = "real time bounds the CPU time of a process that crashes"
        )]
        let began = Instant::now();
        let output = Self::start(schedule, &mut command).map_err(|error| self.unstarted(error))?;
        let lines: Vec<_> = String::from_utf8_lossy(&output.stderr).lines().map(str::to_owned).collect();
        let last = output.stdout.rsplit(|&byte| byte == b'\n').find(|line| !line.is_empty());
        if let Some(Ok(outcome)) = last.map(serde_json::from_slice) {
            last.into_iter().flat_map(serde_json::from_slice).for_each(Recorded::merge);
            return Ok(LoggedRun { outcome, lines });
        }
        let quoted = lines[lines.len().saturating_sub(LINES_QUOTED)..].join("\n");
        // The engine refused its options, or the shell could not execute it: no seed ran, so none failed.
        if matches!(output.status.code(), Some(2 | 126 | 127)) {
            return Err(self.unstarted(io::Error::other(quoted)));
        }
        let limit = self.cpu_seconds_max;
        let failure = if output.status.signal() == Some(SIGXCPU) {
            let message =
                format!("livelock: the run did not end within {limit} CPU seconds ({CPU_LIMIT_VARIABLE})");
            Violation::new(Check::Bounds, message).into()
        } else {
            Failure::assertion(format!("the process ended with {} and no outcome: {quoted}", output.status))
        };
        let cpu_seconds = began.elapsed().min(Duration::from_secs(limit)).as_secs_f64();
        Ok(LoggedRun {
            outcome: Outcome { failure: Some(failure), cpu_seconds, ..Outcome::blank(seed) },
            lines,
        })
    }

    fn command(&self, seed: u64) -> Command {
        // A shell is the portable way to limit a child without `unsafe`.
        let script = format!(r#"ulimit -c 0; ulimit -S -t {}; exec "$0" "$@""#, self.cpu_seconds_max);
        let mut command = Command::new("/bin/sh");
        command.args(["-c", &script]).arg(&self.program);
        command.arg(seed.to_string()).args(&self.options);
        command
    }

    fn start(schedule: Option<&Schedule>, command: &mut Command) -> io::Result<Output> {
        let Some(schedule) = schedule else { return command.stdin(Stdio::null()).output() };
        command.arg("--scheduled").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = command.spawn()?;
        if let Some(mut input) = process.stdin.take() {
            serde_json::to_writer(&mut input, schedule)?;
        }
        process.wait_with_output()
    }
}
