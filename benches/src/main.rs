//! KotobaDB Cluster and its peers, measured side by side: on the same machine, in the same run, in turns.
//!
//! Figures of different runs cannot be compared, and times of a shared machine mean little; what counts are the ratios
//! within a run.

mod allocations;
#[cfg(feature = "clusters")]
mod cluster;
mod core;
mod embed;
#[cfg(feature = "full")]
mod log;
#[cfg(feature = "full")]
mod scale;

use clap::{Parser, Subcommand, ValueEnum};

/// Measure KotobaDB Cluster beside its peers.
#[derive(Debug, Parser)]
struct Arguments {
    #[command(subcommand)]
    suite: Suite,
}

#[derive(Debug, Subcommand)]
enum Suite {
    /// The consensus engines alone: replicas in one thread, messages delivered at once, logs in memory
    Core(core::Options),
    /// The host layer, beside a plain loop over the low-level API and openraft
    Embed(embed::Options),
    /// The write-ahead log, beside writing and flushing alone
    #[cfg(feature = "full")]
    Log(log::Options),
    /// Three running processes, beside three of etcd where that is installed
    #[cfg(feature = "clusters")]
    Cluster(cluster::Options),
    /// The example that speaks etcd's API, beside etcd: writes, reads and restarts
    #[cfg(feature = "clusters")]
    Service(cluster::service::Options),
    /// How long nobody acknowledges a write after a leader was killed, there as well
    #[cfg(feature = "clusters")]
    Failover(cluster::failover::Options),
    /// A graph imported, searched and exported, beside an earlier version of the program
    #[cfg(feature = "clusters")]
    Release(cluster::release::Options),
    #[command(hide = true)]
    #[cfg(feature = "clusters")]
    FloorNode(cluster::FloorNode),
    /// How the cost of an entry grows with replicas, groups and state
    #[cfg(feature = "full")]
    Scale(scale::Options),
}

#[derive(Clone, Copy, Debug, Default, ValueEnum)]
enum Format {
    #[default]
    Table,
    /// A line for each figure.
    Json,
}

fn main() -> anyhow::Result<()> {
    match Arguments::parse().suite {
        Suite::Core(options) => core::run(&options),
        Suite::Embed(options) => embed::run(&options),
        #[cfg(feature = "full")]
        Suite::Log(options) => log::run(&options),
        #[cfg(feature = "clusters")]
        Suite::Cluster(options) => cluster::run(&options),
        #[cfg(feature = "clusters")]
        Suite::Failover(options) => cluster::failover::run(&options),
        #[cfg(feature = "clusters")]
        Suite::Release(options) => cluster::release::run(&options),
        #[cfg(feature = "clusters")]
        Suite::FloorNode(node) => cluster::run_floor_node(&node),
        #[cfg(feature = "clusters")]
        Suite::Service(options) => cluster::service::run(&options),
        #[cfg(feature = "full")]
        Suite::Scale(options) => scale::run(&options),
    }
}
