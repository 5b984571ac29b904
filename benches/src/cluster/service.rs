//! The example `examples/etcd` beside etcd, with the same client: writes, linearizable reads, and restarts.

use std::{path::PathBuf, time::Duration};

use anyhow::Context as _;
use clap::Args;

use super::{
    Contender, HEADINGS, Method, Mode, Op, Peer, build, measure, median_of, print,
    servers::{Etcd, EtcdExample},
};
use crate::Format;

/// The size of the values that fill the state before the restarts.
const FILL_VALUE_BYTES: usize = 1000;
const SMALL_MEGABYTES: u64 = 10;
const RESTARTS: usize = 15;

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Clients at the same time.
    #[arg(long, value_delimiter = ',', default_values_t = [64, 256])]
    clients: Vec<u32>,
    #[command(flatten)]
    method: Method,
    /// The large state, whose restart is compared with that of 10 MB. It takes about six times as much disk.
    #[arg(long, default_value_t = 1000)]
    megabytes: u64,
    /// The example's program. Without it, it is built.
    #[arg(long)]
    program: Option<PathBuf>,
}

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let program = options.program.clone().map_or_else(|| build("examples/etcd", "kotoba-etcd"), Ok)?;
    let etcd = Etcd::start()?.context("etcd is not installed; next: put conda-forge's etcd on the PATH")?;
    let ours = EtcdExample::start(&program)?;
    let contenders: [Contender<'_>; 2] =
        [(Peer::Service, Mode::Unary, &ours), (Peer::Etcd, Mode::Unary, &etcd)];
    let mut summary = Vec::new();
    for (op, name) in [(Op::Put, "durable writes"), (Op::Get, "linearizable reads")] {
        println!("\n{op:?}, {} bytes\n{:>8}  {HEADINGS}", options.method.payload, "clients");
        for &clients in &options.clients {
            let rows = measure(&options.method, op, clients, &contenders)?;
            print(Format::Table, &rows)?;
            summary.push((format!("{name}, {clients} clients, to etcd"), rows[0].per_s / rows[1].per_s));
        }
    }
    drop((ours, etcd));

    println!("\nFrom the start of a killed follower to its first linearizable read");
    let sizes = [SMALL_MEGABYTES, options.megabytes];
    let mut clusters = Vec::new();
    for megabytes in sizes {
        let cluster = EtcdExample::start(&program)?;
        cluster.fill(megabytes * 1_000_000 / FILL_VALUE_BYTES as u64, FILL_VALUE_BYTES)?;
        clusters.push((cluster, Vec::new()));
    }
    for _ in 0..RESTARTS {
        for (cluster, times) in &mut clusters {
            times.push(cluster.restart_follower()?);
        }
    }
    let medians = Vec::from_iter(clusters.iter().map(|(_, times)| median_of(times, Duration::as_secs_f64)));
    for (megabytes, seconds) in sizes.iter().zip(&medians) {
        println!("{megabytes:>8} MB{:>9.1} ms", seconds * 1e3);
    }
    summary.push((
        format!("restart, {} MB to {SMALL_MEGABYTES} MB", options.megabytes),
        medians[1] / medians[0],
    ));

    println!();
    for (name, ratio) in summary {
        println!("{name:<44}{ratio:.2}×");
    }
    Ok(())
}
