//! The cost of the host layer: [`layer`] beside a [`plain`] loop over `Replica` and `GroupLog`, and openraft.
//!
//! Three replicas share one thread, and packets arrive at once. A batch is proposed together and ends when the leader has
//! answered all of it. Time is virtual, so that no replica notices the turns of the others.

mod layer;
mod plain;

use std::{path::PathBuf, time::Duration};

use clap::{Args, ValueEnum, value_parser};
use kotoba_db_cluster::{
    host::{Disks, ReplicaId},
    storage::disk::AppendDisk,
};
use rustix::time::{ClockId, clock_gettime};

use crate::{
    Format,
    core::{Group, OpenRaft, Payloads},
};

const IDS: [ReplicaId; 3] = [ReplicaId(1), ReplicaId(2), ReplicaId(3)];
/// The virtual time of one batch.
const STEP: Duration = Duration::from_micros(100);
/// Enough steps for a heartbeat, which tells the followers the commit index.
const FINISH_STEPS: usize = 3000;
const BATCHES_PER_ROUND: u32 = 100;

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Where logs are stored.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = [Medium::Memory, Medium::Files])]
    disk: Vec<Medium>,
    /// Files are written to a temporary directory in this one.
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    /// Bytes of a command.
    #[arg(long, value_delimiter = ',', default_values_t = [16, 256])]
    payload: Vec<usize>,
    /// Proposals in flight.
    #[arg(long, default_value_t = 64, value_parser = value_parser!(u16).range(1..=1024))]
    depth: u16,
    /// Interleaved rounds of 100 batches. All of them count, so compactions do.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// How results are printed.
    #[arg(long, value_enum, default_value_t)]
    output: Format,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Medium {
    /// Measured in CPU time of the thread.
    Memory,
    /// Measured in wall time.
    Files,
}

pub(crate) fn run(options: &Options) -> anyhow::Result<()> {
    if matches!(options.output, Format::Table) {
        println!("3 replicas, {} proposals in flight, thousand commands a second", options.depth);
        println!("disk     bytes     plain     layer  layer/plain  openraft");
    }
    for &medium in &options.disk {
        for &payload in &options.payload {
            let (disk, rates) = match medium {
                Medium::Memory => {
                    let mut groups = contenders(|_| Ok(Disks::in_memory()))?;
                    groups.push(Box::new(OpenRaft::new(3, options.depth.into())));
                    ("memory", measure(options, groups, payload, ClockId::ThreadCPUTime)?)
                }
                Medium::Files => {
                    let directory = tempfile::tempdir_in(&options.dir)?;
                    let groups = contenders(|name| Ok(Disks::directory(directory.path().join(name))?))?;
                    ("files", measure(options, groups, payload, ClockId::Monotonic)?)
                }
            };
            match options.output {
                Format::Table => {
                    let (plain, layer) = (rates[0] / 1e3, rates[1] / 1e3);
                    let openraft = rates.get(2).map_or("-".to_owned(), |rate| format!("{:.0}", rate / 1e3));
                    println!(
                        "{disk:<7}{payload:>7}{plain:>10.0}{layer:>10.0}{:>13.2}{openraft:>10}",
                        layer / plain
                    );
                }
                Format::Json => {
                    for (peer, per_s) in ["plain", "layer", "openraft"].into_iter().zip(rates) {
                        let row = serde_json::json!({
                            "suite": "embed", "peer": peer, "disk": disk, "payload": payload,
                            "depth": options.depth, "per_s": per_s,
                        });
                        println!("{row}");
                    }
                }
            }
        }
    }
    Ok(())
}

/// The plain loop and the layer, on equal disks.
fn contenders<D: AppendDisk + 'static>(
    open: impl Fn(String) -> anyhow::Result<Disks<D>>,
) -> anyhow::Result<Vec<Box<dyn Group>>> {
    Ok(vec![
        Box::new(plain::Plain::new(|id| open(format!("plain-{}", id.0)))?),
        Box::new(layer::Layer::new(|id| open(format!("layer-{}", id.0)))?),
    ])
}

/// Commands a second, for each group.
fn measure(
    options: &Options,
    mut groups: Vec<Box<dyn Group>>,
    payload: usize,
    clock: ClockId,
) -> anyhow::Result<Vec<f64>> {
    let payloads = Payloads::new(payload, options.depth.into());
    let now = || Duration::try_from(clock_gettime(clock));
    let mut times = vec![Duration::ZERO; groups.len()];
    let mut order: Vec<_> = (0..groups.len()).collect();
    // The first round only warms up.
    for round in 0..=options.rounds {
        for &at in &order {
            let began = now()?;
            (0..BATCHES_PER_ROUND).for_each(|_| groups[at].commit(&payloads));
            if round > 0 {
                times[at] += now()? - began;
            }
        }
        order.swap(0, 1);
    }
    let expected = payloads.sum() * u64::from(BATCHES_PER_ROUND) * (u64::from(options.rounds) + 1);
    for sums in groups.iter_mut().map(|group| group.finish()) {
        anyhow::ensure!(sums == [expected; 3], "the replicas have {sums:?}, not {expected}");
    }
    let commands = f64::from(options.rounds) * f64::from(BATCHES_PER_ROUND) * f64::from(options.depth);
    Ok(times.iter().map(|time| commands / time.as_secs_f64()).collect())
}
