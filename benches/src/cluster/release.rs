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
    Load, Op, build, median_of,
    servers::{Kotoba, Servers as _},
};

/// Longer than a store waits before it merges what an import has left: up to two of its intervals of three seconds.
const REST: Duration = Duration::from_secs(8);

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
    let program = options.program.clone().map_or_else(build, Ok)?;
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
        for (runs, program) in [(&mut theirs, &options.earlier), (&mut ours, &program)] {
            let singles = write_singly(program, Duration::from_secs(options.seconds))?;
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

fn write_singly(program: &Path, time: Duration) -> anyhow::Result<Singles> {
    let cluster = Kotoba::start(program)?;
    sleep(REST);
    let (cpu, state_cpu) = (cluster.cpu()?, cluster.state_cpu()?);
    let figures = cluster.load(Load { op: Op::Put, stream: false, clients: 64, payload: 256 }, time)?;
    ensure!(figures.errors == 0, "{} writes failed", figures.errors);
    await_merges(&cluster)?;
    let each = |used: Duration| used.as_secs_f64() * 1e6 / (figures.per_s * time.as_secs_f64());
    let (cpu, state_cpu) = (each(cluster.cpu()? - cpu), each(cluster.state_cpu()? - state_cpu));
    Ok(Singles { per_s: figures.per_s, cpu, state_cpu })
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
