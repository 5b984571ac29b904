//! The engines alone: replicas of one group in one thread, messages delivered at once, payloads in memory. An entry
//! counts when the leader has applied it: its state machine has looked at the payload. The others do so as well, as soon as the
//! next message tells them that they may.
//!
//! Each engine is used in its best way: entries are proposed together, payloads are shared and never copied.

mod floor;
mod instructions;
mod kotoba;
#[cfg(feature = "full")]
mod omnipaxos;
mod openraft;
mod payloads;
#[cfg(feature = "full")]
mod raft_rs;

use std::time::{Duration, Instant};

use clap::{Args, ValueEnum};
use serde::Serialize;

use crate::{Format, allocations};
pub(crate) use kotoba::Kotoba;
pub(crate) use openraft::OpenRaft;
pub(crate) use payloads::{Payloads, look};

/// Entries that a log keeps before it forgets its beginning.
const KEPT_MAX: u64 = 1 << 16;

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Replicas of the group.
    #[arg(long, value_delimiter = ',', default_values_t = [3])]
    nodes: Vec<u64>,
    /// Bytes of a payload.
    #[arg(long, value_delimiter = ',', default_values_t = [16, 256, 4096])]
    payload: Vec<usize>,
    /// Entries under way at the same time.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 64, 256, 1024])]
    depth: Vec<usize>,
    /// Only these engines.
    #[arg(long, value_delimiter = ',')]
    peer: Vec<Peer>,
    /// Runs of each engine, in turns; the median counts.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Milliseconds of one run.
    #[arg(long, default_value_t = 100)]
    millis: u64,
    /// Count instructions, too: slow, and needs valgrind.
    #[arg(long)]
    instructions: bool,
    /// Commit so many batches with each engine, and nothing else.
    #[arg(long, hide = true)]
    batches: Option<usize>,
    /// How results are printed.
    #[arg(long, value_enum, default_value_t)]
    output: Format,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
enum Peer {
    /// Nothing but payloads that are handed from one log to the others.
    Floor,
    Kotoba,
    #[cfg(feature = "full")]
    Omnipaxos,
    Openraft,
    #[cfg(feature = "full")]
    RaftRs,
}

/// Replicas of one group.
pub(crate) trait Group {
    /// Proposes entries together, and returns when the leader has applied them.
    fn commit(&mut self, payloads: &Payloads);

    /// Lets every replica apply everything. Returns what each state machine made of the payloads.
    fn finish(&mut self) -> Vec<u64>;
}

impl Peer {
    fn group(self, nodes: u64, depth: usize) -> Box<dyn Group> {
        match self {
            Self::Floor => Box::new(floor::Floor::new(nodes)),
            Self::Kotoba => Box::new(Kotoba::new(nodes)),
            #[cfg(feature = "full")]
            Self::Omnipaxos => Box::new(omnipaxos::Paxos::new(nodes, depth)),
            Self::Openraft => Box::new(OpenRaft::new(nodes, depth)),
            #[cfg(feature = "full")]
            Self::RaftRs => Box::new(raft_rs::RaftRs::new(nodes)),
        }
    }
}

/// One figure, as a line of JSON.
#[derive(Debug, Serialize)]
struct Row {
    suite: &'static str,
    peer: Peer,
    nodes: u64,
    payload: usize,
    depth: usize,
    per_s: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    allocs_per_entry: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    instructions_per_entry: Option<f64>,
}

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    let peers = if options.peer.is_empty() { Peer::value_variants().to_vec() } else { options.peer.clone() };
    for &nodes in &options.nodes {
        for &payload in &options.payload {
            if matches!(options.output, Format::Table) && options.batches.is_none() {
                print!("\n{nodes} replicas, {payload} bytes, million entries a second\n{:>6}", "depth");
                peers.iter().for_each(|peer| print!("{:>12}", format!("{peer:?}").to_lowercase()));
                println!("   ours to the best peer");
            }
            for &depth in &options.depth {
                if let Some(batches) = options.batches {
                    let payloads = Payloads::new(payload, depth);
                    for peer in &peers {
                        let mut group = peer.group(nodes, depth);
                        (0..batches).for_each(|_| group.commit(&payloads));
                    }
                    continue;
                }
                let rows = measure(options, &peers, (nodes, payload, depth))?;
                match options.output {
                    Format::Table => print_line(depth, &rows),
                    Format::Json => {
                        for row in &rows {
                            println!("{}", serde_json::to_string(row)?);
                        }
                    }
                }
            }
        }
    }
    Ok(())
}

/// So many batches are committed between two looks at the clock.
const BETWEEN_LOOKS: usize = 8;

#[expect(clippy::disallowed_methods, reason = "measuring takes a clock")]
fn measure(
    options: &Options,
    peers: &[Peer],
    (nodes, payload, depth): (u64, usize, usize),
) -> anyhow::Result<Vec<Row>> {
    let payloads = Payloads::new(payload, depth);
    let mut groups: Vec<_> = peers.iter().map(|peer| (peer.group(nodes, depth), Vec::new())).collect();
    let time = Duration::from_millis(options.millis);
    let mut allocated = vec![None; groups.len()];
    // The first round only warms up.
    for round in 0..=options.rounds {
        for (at, (group, rates)) in groups.iter_mut().enumerate() {
            let (begun, before, mut entries) = (Instant::now(), allocations::so_far(), 0);
            while begun.elapsed() < time {
                // Looking at the clock costs as much as a part of an entry.
                for _ in 0..BETWEEN_LOOKS {
                    group.commit(&payloads);
                }
                entries += BETWEEN_LOOKS * depth;
            }
            if round > 0 {
                rates.push(entries as f64 / begun.elapsed().as_secs_f64());
                let counted = allocations::so_far().zip(before).map(|(after, before)| after - before);
                allocated[at] = counted.map(|count| count as f64 / entries as f64);
            }
        }
    }
    let rows = groups.into_iter().zip(peers).zip(allocated).map(
        |(((mut group, mut rates), &peer), allocs_per_entry)| {
            let sums = group.finish();
            anyhow::ensure!(
                sums.iter().all(|&sum| sum > 0 && sum == sums[0]),
                "{peer:?}: replicas differ: {sums:?}"
            );
            rates.sort_by(f64::total_cmp);
            let per_s = rates[rates.len() / 2];
            let counted = options.instructions.then(|| instructions::per_entry(peer, nodes, payload, depth));
            let instructions_per_entry = counted.transpose()?;
            Ok(Row {
                suite: "core",
                peer,
                nodes,
                payload,
                depth,
                per_s,
                allocs_per_entry,
                instructions_per_entry,
            })
        },
    );
    rows.collect()
}

fn print_line(depth: usize, rows: &[Row]) {
    print!("{depth:>6}");
    rows.iter().for_each(|row| print!("{:>12.2}", row.per_s / 1e6));
    let of = |is_ours: bool| {
        let rows = rows.iter().filter(|row| row.peer != Peer::Floor && (row.peer == Peer::Kotoba) == is_ours);
        rows.map(|row| row.per_s).reduce(f64::max)
    };
    if let (Some(ours), Some(best)) = (of(true), of(false)) {
        print!("{:>12.2}×", ours / best);
    }
    println!();
    if rows.iter().any(|row| row.allocs_per_entry.is_some()) {
        print!("{:>6}", "allocs");
        rows.iter().for_each(|row| print!("{:>12.2}", row.allocs_per_entry.unwrap_or_default()));
        println!();
    }
    if rows.iter().any(|row| row.instructions_per_entry.is_some()) {
        print!("{:>6}", "instr");
        rows.iter().for_each(|row| print!("{:>12.0}", row.instructions_per_entry.unwrap_or_default()));
        println!();
    }
}
