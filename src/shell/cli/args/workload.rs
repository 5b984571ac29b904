//! The commands that generate data or load.

use clap::{Args, ValueEnum};

use super::client::{ConnectArgs, ConsistencyArgs, OutputArgs};

#[derive(Debug, Args)]
pub(crate) struct DemoArgs {
    /// Stop the nodes at the end. Exits with 0 if all checks passed, else with 1.
    #[arg(long)]
    pub(crate) once: bool,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct GenerateArgs {
    /// Number of nodes.
    #[arg(long, value_name = "N")]
    pub(crate) nodes: u64,
    /// Number of edges.
    #[arg(long, value_name = "M")]
    pub(crate) edges: u64,
    /// Bytes of each node's property `value`.
    #[arg(long, value_name = "B", default_value_t = 256)]
    pub(crate) value_bytes: usize,
    /// The seed of the graph.
    #[arg(long, value_name = "S", default_value_t = 0)]
    pub(crate) seed: u64,
}

/// What is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum BenchOp {
    /// Creating nodes.
    Put,
    /// Reading nodes.
    Get,
}

/// How operations are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum BenchMode {
    /// One call per operation.
    Unary,
    /// One stream per node.
    Stream,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct BenchArgs {
    /// Operations in flight: each client sends its next one when the last is answered.
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub(crate) clients: u32,
    /// How long to measure.
    #[arg(long, value_name = "S", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    pub(crate) seconds: u64,
    /// Bytes of each value.
    #[arg(long, value_name = "B", default_value_t = 256)]
    pub(crate) value_bytes: usize,
    /// What is measured.
    #[arg(long, value_enum, default_value = "put")]
    pub(crate) op: BenchOp,
    /// How operations are sent.
    #[arg(long, value_enum, default_value = "unary")]
    pub(crate) mode: BenchMode,
    #[command(flatten)]
    pub(crate) consistency: ConsistencyArgs,
    #[command(flatten)]
    pub(crate) connect: ConnectArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}
