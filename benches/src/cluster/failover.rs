//! From `kill -9` of a leader to the next write that is acknowledged, each time on a cluster that began anew. On our side the
//! program measures it itself (`kotoba-cluster demo --once`), with clients at work.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, ensure};
use clap::Args;
use serde::Serialize;

use super::{Peer, servers::Etcd};
use crate::Format;

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Leaders that are killed on each side.
    #[arg(long, default_value_t = 10)]
    kills: usize,
    /// The program to measure. Without it, it is built.
    #[arg(long)]
    program: Option<PathBuf>,
    /// How results are printed.
    #[arg(long, value_enum, default_value_t)]
    output: Format,
}

/// One line of results, as JSON has it.
#[derive(Debug, Serialize)]
struct Row {
    suite: &'static str,
    peer: Peer,
    nodes: usize,
    op: &'static str,
    p50_ms: f64,
    max_ms: f64,
}

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let program = options.program.clone().map_or_else(super::build_database, Ok)?;
    let (mut ours, mut etcd) = (Vec::new(), Vec::new());
    for _ in 0..options.kills {
        ours.push(of_ours(&program)?);
        if let Some(cluster) = Etcd::start()? {
            etcd.push(cluster.fail_over()?.as_secs_f64() * 1e3);
        }
    }
    if matches!(options.output, Format::Table) {
        println!(
            "\nFailover, {} kills of a leader\n{:<10}{:>12}{:>12}",
            options.kills, "who", "median ms", "longest ms"
        );
    }
    for (peer, mut times) in [(Peer::Kotoba, ours), (Peer::Etcd, etcd)] {
        times.sort_by(f64::total_cmp);
        let Some(&max_ms) = times.last() else { continue };
        let row =
            Row { suite: "cluster", peer, nodes: 3, op: "failover", p50_ms: times[times.len() / 2], max_ms };
        match options.output {
            Format::Table => {
                println!(
                    "{:<10}{:>12.0}{:>12.0}",
                    format!("{peer:?}").to_lowercase(),
                    row.p50_ms,
                    row.max_ms
                );
            }
            Format::Json => println!("{}", serde_json::to_string(&row)?),
        }
    }
    Ok(())
}

fn of_ours(program: &Path) -> anyhow::Result<f64> {
    let output = Command::new(program).args(["demo", "--once", "--output", "json"]).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout)?;
    let told: serde_json::Value = serde_json::from_str(text.lines().last().unwrap_or_default())?;
    told["failover_ms"].as_f64().context("the demo tells how long it took")
}
