//! Running clusters: three processes of ours beside three of etcd, on the same machine, in turns.
//!
//! Each client sends its next operation when its last one is answered. Both clusters make a write durable on a majority before
//! they answer, with the settings they come with. Processor time and flushes are those of the three servers together.

#![expect(clippy::disallowed_methods, reason = "a measurement lives in real time")]

mod etcd;
pub(crate) mod failover;
mod floor;
pub(crate) mod release;
mod servers;
pub(crate) mod service;

use std::{
    io::{IsTerminal as _, stderr},
    path::PathBuf,
    process::Command,
    time::Duration,
};

use anyhow::{Context as _, ensure};
use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};

pub(crate) use floor::{Node as FloorNode, run as run_floor_node};
use servers::{Etcd, Kotoba, PutServers, Servers};

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Clients at the same time.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 64, 256, 1000])]
    clients: Vec<u32>,
    /// Only these operations.
    #[arg(long, value_delimiter = ',')]
    op: Vec<Op>,
    #[command(flatten)]
    method: Method,
    /// Partitions of our cluster, if not the default. etcd is one Raft group.
    #[arg(long)]
    partitions: Option<u32>,
    /// The program to measure. Without it, it is built.
    #[arg(long)]
    program: Option<PathBuf>,
    /// How results are printed.
    #[arg(long, value_enum, default_value_t)]
    output: crate::Format,
}

#[derive(Debug, Args)]
struct Method {
    /// Bytes of a value.
    #[arg(long, default_value_t = 256)]
    payload: usize,
    /// Runs of each side, in turns; the median counts.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Seconds of one run.
    #[arg(long, default_value_t = 2)]
    seconds: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Op {
    /// New values.
    Put,
    /// The latest values.
    Get,
    /// Values as the node that is asked has them.
    GetEventual,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Peer {
    Kotoba,
    Etcd,
    /// Copies and flushes over gRPC, and no database.
    Floor,
    /// The example `examples/etcd`.
    Service,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
enum Mode {
    /// A call for each operation.
    Unary,
    /// One stream to each node for all operations.
    Stream,
}

/// What one run saw.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
pub(crate) struct Figures {
    #[serde(rename = "ops_per_s")]
    per_s: f64,
    p50_ms: f64,
    p99_ms: f64,
    errors: u64,
    #[serde(skip)]
    cpu_us_per_op: f64,
    #[serde(skip)]
    fsyncs_per_op: Option<f64>,
}

/// One line of results, as JSON has it.
#[derive(Debug, Serialize)]
struct Row {
    suite: &'static str,
    peer: Peer,
    nodes: usize,
    payload: usize,
    clients: u32,
    op: Op,
    mode: Mode,
    per_s: f64,
    p50_ms: f64,
    p99_ms: f64,
    cpu_us_per_op: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    fsyncs_per_op: Option<f64>,
}

/// Someone to measure: his servers, and how they are asked.
type Contender<'a> = (Peer, Mode, &'a dyn Servers);

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let program = options.program.clone().map_or_else(build_database, Ok)?;
    let ours = Kotoba::with_partitions(&program, options.partitions)?;
    let etcd = Etcd::start()?;
    if etcd.is_none() {
        eprintln!("etcd is not installed, so only our side is measured; next: apt-get install etcd-server");
    }
    let floor = PutServers::floor()?;
    let ops = if options.op.is_empty() { Op::value_variants() } else { &options.op };
    for &op in ops {
        let mut contenders: Vec<Contender<'_>> =
            vec![(Peer::Kotoba, Mode::Unary, &ours), (Peer::Kotoba, Mode::Stream, &ours)];
        if op == Op::Put {
            contenders.push((Peer::Floor, Mode::Unary, &floor));
        }
        if let Some(etcd) = &etcd {
            contenders.push((Peer::Etcd, Mode::Unary, etcd));
        }
        if matches!(options.output, crate::Format::Table) {
            println!("\n{op:?}, {} bytes\n{:>8}  {HEADINGS}", options.method.payload, "clients");
        }
        for &clients in &options.clients {
            let rows = measure(&options.method, op, clients, &contenders)?;
            print(options.output, &rows)?;
        }
    }
    Ok(())
}

const HEADINGS: &str = "who                  ops/s   p50 ms   p99 ms   cpu µs/op   fsyncs/op   to etcd";

fn build_database() -> anyhow::Result<PathBuf> {
    build(".", "kotoba-cluster")
}

/// Builds a program of the workspace in this directory of the repository.
fn build(workspace: &str, program: &str) -> anyhow::Result<PathBuf> {
    let root = PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/..")).join(workspace);
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    let status = cargo.args(["build", "--release", "--bin", program]).current_dir(&root).status()?;
    ensure!(status.success(), "{program} cannot be built");
    let target = std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), PathBuf::from);
    Ok(target.join("release").join(program))
}

fn measure(options: &Method, op: Op, clients: u32, contenders: &[Contender<'_>]) -> anyhow::Result<Vec<Row>> {
    let mut runs = vec![Vec::new(); contenders.len()];
    // The first round only warms up.
    for round in 0..=options.rounds {
        for ((peer, mode, servers), runs) in contenders.iter().zip(&mut runs) {
            if stderr().is_terminal() {
                eprint!("\r{clients} clients, round {round} of {}: {peer:?} {mode:?}    \r", options.rounds);
            }
            let load = Load { op, stream: *mode == Mode::Stream, clients, payload: options.payload };
            let time = Duration::from_secs(options.seconds);
            let (cpu, fsyncs) = (servers.cpu()?, servers.fsyncs()?);
            let mut figures = servers.load(load, time).with_context(|| format!("{peer:?}"))?;
            ensure!(figures.per_s > 0.0, "{peer:?} answered nothing");
            ensure!(figures.errors == 0, "{peer:?}: {} operations failed", figures.errors);
            let operations = figures.per_s * time.as_secs_f64();
            figures.cpu_us_per_op = (servers.cpu()? - cpu).as_secs_f64() * 1e6 / operations;
            let flushed = servers.fsyncs()?.zip(fsyncs).map(|(after, before)| after - before);
            figures.fsyncs_per_op = flushed.map(|count| count as f64 / operations);
            if round > 0 {
                runs.push(figures);
            }
        }
    }
    if stderr().is_terminal() {
        eprint!("{:60}\r", "");
    }
    let row = |(&(peer, mode, _), runs): (&Contender<'_>, &Vec<Figures>)| Row {
        suite: "cluster",
        peer,
        nodes: 3,
        payload: options.payload,
        clients,
        op,
        mode,
        per_s: median(runs, |run| run.per_s),
        p50_ms: median(runs, |run| run.p50_ms),
        p99_ms: median(runs, |run| run.p99_ms),
        cpu_us_per_op: median(runs, |run| run.cpu_us_per_op),
        fsyncs_per_op: runs[0]
            .fsyncs_per_op
            .map(|_| median(runs, |run| run.fsyncs_per_op.unwrap_or_default())),
    };
    Ok(contenders.iter().zip(&runs).map(row).collect())
}

fn median(runs: &[Figures], of: impl Fn(&Figures) -> f64) -> f64 {
    median_of(runs, of)
}

fn median_of<T>(runs: &[T], of: impl Fn(&T) -> f64) -> f64 {
    let mut values: Vec<f64> = runs.iter().map(of).collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn print(format: crate::Format, rows: &[Row]) -> anyhow::Result<()> {
    let etcd = rows.iter().find(|row| row.peer == Peer::Etcd).map(|row| row.per_s);
    for row in rows {
        if matches!(format, crate::Format::Json) {
            println!("{}", serde_json::to_string(row)?);
            continue;
        }
        let who = format!("{:?} {:?}", row.peer, row.mode).to_lowercase();
        let fsyncs = row.fsyncs_per_op.map_or_else(|| "-".to_owned(), |count| format!("{count:.2}"));
        let ratio = etcd.map_or_else(String::new, |etcd| format!("{:.2}×", row.per_s / etcd));
        println!(
            "{:>8}  {who:<16}{:>10.0}{:>9.2}{:>9.2}{:>12.1}{fsyncs:>12}{ratio:>10}",
            row.clients, row.per_s, row.p50_ms, row.p99_ms, row.cpu_us_per_op
        );
    }
    Ok(())
}

/// What clients do in one run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    op: Op,
    stream: bool,
    clients: u32,
    payload: usize,
}
