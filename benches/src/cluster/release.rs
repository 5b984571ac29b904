//! This program beside an earlier one: three nodes of each, in turns, import, search and export a graph, and take single writes.

use std::{
    fs::File,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread::sleep,
    time::Duration,
};

use anyhow::ensure;
use clap::Args;

use super::{
    Load, Op, build_database, median_of,
    servers::{Kotoba, Servers as _},
};

/// Longer than a store waits before it merges what an import has left: up to two of its intervals of three seconds.
const REST: Duration = Duration::from_secs(8);
/// Shorter than that wait. On a slow machine a store may still get so little in it that it merges.
const TURN: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// The earlier program.
    earlier: PathBuf,
    /// The program to measure. Without it, it is built.
    #[arg(long)]
    program: Option<PathBuf>,
    /// Nodes of the graph.
    #[arg(long, default_value_t = 64_000)]
    nodes: u32,
    /// Edges of the graph.
    #[arg(long, default_value_t = 300_000)]
    edges: u32,
    /// How long 64 clients send single writes of 256 bytes, to a cluster of their own.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Runs of each side, in turns; the median counts.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
}

/// What one side did with the graph.
struct Run {
    import: Duration,
    import_cpu: Duration,
    state_cpu: Duration,
    written: u64,
    memory: u64,
    find: Duration,
    export: Duration,
    singles: Singles,
}

/// What one side did with single writes. Times are microseconds for one write.
struct Singles {
    per_s: f64,
    cpu: f64,
    state_cpu: f64,
}

/// What is printed, and how it is taken from a run.
type Figure<'a> = (&'a str, &'a dyn Fn(&Run) -> f64);

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let program = options.program.clone().map_or_else(build_database, Ok)?;
    let directory = tempfile::tempdir()?;
    let graph = directory.path().join("graph.jsonl");
    let (nodes, edges) = (options.nodes.to_string(), options.edges.to_string());
    let generated = Command::new(&program)
        .args(["generate", "--nodes", &nodes, "--edges", &edges, "--value-bytes", "200", "--seed", "1"])
        .stdout(File::create(&graph)?)
        .status()?;
    ensure!(generated.success(), "no graph was generated");
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for round in 1..=options.rounds {
        eprintln!("round {round} of {}", options.rounds);
        let programs = [options.earlier.as_path(), &program];
        let singles = write_singly(programs, Duration::from_secs(options.seconds))?;
        for ((runs, program), singles) in [&mut theirs, &mut ours].into_iter().zip(programs).zip(singles) {
            runs.push(measure(program, &graph, singles)?);
        }
    }
    let lines = f64::from(options.nodes + options.edges);
    let figures: [Figure<'_>; 11] = [
        ("single writes/s", &|run| run.singles.per_s),
        ("single writes, cpu µs", &|run| run.singles.cpu),
        ("  of it state machines, store", &|run| run.singles.state_cpu),
        ("import, lines/s", &|run| lines / run.import.as_secs_f64()),
        ("import, cpu µs/line", &|run| run.import_cpu.as_secs_f64() * 1e6 / lines),
        ("  of it state machines, store", &|run| run.state_cpu.as_secs_f64() * 1e6 / lines),
        ("import, disk bytes/line", &|run| run.written as f64 / lines),
        ("memory of a node, MiB", &|run| run.memory as f64 / f64::from(1 << 20)),
        ("find, s", &|run| run.find.as_secs_f64()),
        ("export, s", &|run| run.export.as_secs_f64()),
        ("export, lines/s", &|run| lines / run.export.as_secs_f64()),
    ];
    println!("{:<32}{:>12}{:>12}{:>8}", "", "earlier", "this", "ratio");
    for (name, figure) in figures {
        let (earlier, this) = (median_of(&theirs, figure), median_of(&ours, figure));
        println!("{name:<32}{earlier:>12.2}{this:>12.2}{:>8.2}", this / earlier);
    }
    Ok(())
}

/// Both clusters take their writes in short turns: a shared machine is not the same for two minutes.
fn write_singly(programs: [&Path; 2], time: Duration) -> anyhow::Result<Vec<Singles>> {
    let clusters = [Kotoba::start(programs[0])?, Kotoba::start(programs[1])?];
    sleep(REST);
    let used = |cluster: &Kotoba| anyhow::Ok((cluster.cpu()?, cluster.state_cpu()?));
    let before = [used(&clusters[0])?, used(&clusters[1])?];
    let (turns, mut writes) = (time.as_secs().div_ceil(TURN.as_secs()).max(1), [0.0; 2]);
    for _ in 0..turns {
        for (cluster, writes) in clusters.iter().zip(&mut writes) {
            let figures =
                cluster.load(Load { op: Op::Put, stream: false, clients: 64, payload: 256 }, TURN)?;
            ensure!(figures.errors == 0, "{} writes failed", figures.errors);
            *writes += figures.per_s * TURN.as_secs_f64();
        }
    }
    clusters.iter().try_for_each(await_merges)?;
    let sides = clusters.iter().zip(before).zip(writes).map(|((cluster, before), writes)| {
        let (after, each) = (used(cluster)?, |used: Duration| used.as_secs_f64() * 1e6 / writes);
        let per_s = writes / (turns * TURN.as_secs()) as f64;
        Ok(Singles { per_s, cpu: each(after.0 - before.0), state_cpu: each(after.1 - before.1) })
    });
    sides.collect()
}

fn measure(program: &Path, graph: &Path, singles: Singles) -> anyhow::Result<Run> {
    let cluster = Kotoba::start(program)?;
    // A new cluster still finds out what its members can do.
    sleep(REST);
    let (cpu, state_cpu, written) = (cluster.cpu()?, cluster.state_cpu()?, cluster.written()?);
    let import = cluster.time(&["import", &graph.to_string_lossy()], Stdio::null())?;
    let import_cpu = cluster.cpu()? - cpu;
    await_merges(&cluster)?;
    let (state_cpu, written) = (cluster.state_cpu()? - state_cpu, cluster.written()? - written);
    let find = cluster.time(&["find", "number:=999"], Stdio::null())?;
    let export = cluster.time(&["export"], Stdio::null())?;
    let memory = cluster.memory()?;
    Ok(Run { import, import_cpu, state_cpu, written, memory, find, export, singles })
}

/// Tables are merged when the writing is over, and that is a part of its cost.
fn await_merges(cluster: &Kotoba) -> anyhow::Result<()> {
    loop {
        let before = cluster.state_cpu()?;
        sleep(REST);
        if cluster.state_cpu()? - before < REST / 50 {
            return Ok(());
        }
    }
}
