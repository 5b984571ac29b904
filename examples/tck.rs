//! openCypher's test suite against a cluster of three nodes: `cargo run --release --example tck -- DIRECTORY --output json`.
//!
//! Every `.feature` file below the directory is run. Each statement is a transaction of its own, at another node than the one
//! before. With `--output json` the last line is `{"scenarios", "passed", "failed": [{"feature", "scenario", "why"}]}`;
//! without, there is a table by folder.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "an example talks to its reader")]

use std::{
    collections::BTreeMap,
    error::Error,
    io::{self, IsTerminal},
    net::{Ipv4Addr, SocketAddr, TcpListener},
    path::{Path, PathBuf},
};

use clap::Parser;
use kotoba_db_cluster::{
    ClusterConfig, ClusterError, ErrorCode, KotobaCluster, NodeId, Parameters, Transaction, query::Failure,
};

use self::tck::{Outcome, Scene};

#[path = "../tests/cypher/tck/mod.rs"]
mod tck;

#[derive(Parser)]
struct Arguments {
    /// Where the `.feature` files are.
    directory: PathBuf,
    /// How the result is printed.
    #[arg(long, default_value = "table")]
    output: Output,
}

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
enum Output {
    Table,
    Json,
}

/// The cluster, whose graph is empty when a scenario begins.
struct OnCluster<'c> {
    nodes: &'c [KotobaCluster],
    next: usize,
}

fn failure(error: &ClusterError) -> Failure {
    let code = match error.code() {
        // A commit reports a deleted node that still has relationships as `Statement`.
        ErrorCode::Constraint | ErrorCode::Statement => "Neo.ClientError.Schema.ConstraintValidationFailed",
        _ => "Neo.DatabaseError.General.UnknownError",
    };
    Failure { code, message: error.to_string() }
}

impl Scene for OnCluster<'_> {
    type Graph = Transaction;

    async fn begin(&mut self) -> Result<Transaction, Failure> {
        self.next += 1;
        self.nodes[self.next % self.nodes.len()].begin().await.map_err(|error| failure(&error))
    }

    async fn commit(&mut self, transaction: Transaction) -> Result<(), Failure> {
        transaction.commit().await.map_err(|error| failure(&error))
    }
}

async fn start(directory: &Path) -> Result<Vec<KotobaCluster>, Box<dyn Error>> {
    let listeners = [0; 3].map(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)));
    let mut addresses: Vec<SocketAddr> = Vec::new();
    for listener in listeners {
        addresses.push(listener?.local_addr()?);
    }
    let mut nodes = Vec::new();
    for (address, name) in addresses.iter().zip(["node-1", "node-2", "node-3"]) {
        let others = addresses.iter().filter(|other| *other != address).map(ToString::to_string);
        let config = ClusterConfig { partition_count: 8, ..ClusterConfig::default() };
        let builder = KotobaCluster::builder(NodeId(name.to_owned())).config(config).peers(others);
        let mut node = builder.data_dir(directory.join(name)).build().await?;
        node.start(*address).await?;
        nodes.push(node);
    }
    nodes[0].ready().await?;
    Ok(nodes)
}

/// Scenarios by folder: how many there are, and how many passed.
fn by_folder(outcomes: &[Outcome]) -> BTreeMap<&Path, (usize, usize)> {
    let mut folders = BTreeMap::new();
    for Outcome { file, problem, .. } in outcomes {
        let (all, passed) = folders.entry(file.parent().unwrap_or(file)).or_default();
        *all += 1;
        *passed += usize::from(problem.is_none());
    }
    folders
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let Arguments { directory, output } = Arguments::parse();
    let data = tempfile::tempdir()?;
    let mut nodes = start(data.path()).await?;
    let mut begun = 0;
    let shows_progress = io::stderr().is_terminal();
    let outcomes = tck::run(&directory, async || {
        begun += 1;
        if shows_progress {
            eprint!("\rscenario {begun}");
        }
        let emptied = nodes[0].query("MATCH (n) DETACH DELETE n", Parameters::new()).await;
        emptied.map(|_| OnCluster { nodes: &nodes, next: begun }).map_err(|error| failure(&error))
    })
    .await?;
    if shows_progress {
        eprintln!();
    }

    let passed = outcomes.iter().filter(|outcome| outcome.problem.is_none()).count();
    if output == Output::Json {
        let failed = outcomes.iter().filter_map(|Outcome { file, scenario, problem }| {
            Some(serde_json::json!({ "feature": file, "scenario": scenario, "why": problem.as_ref()? }))
        });
        let failed: Vec<_> = failed.collect();
        println!(
            "{}",
            serde_json::json!({ "scenarios": outcomes.len(), "passed": passed, "failed": failed })
        );
    } else {
        for Outcome { file, scenario, problem } in &outcomes {
            if let Some(problem) = problem {
                println!("{}: {scenario}: {problem}", file.display());
            }
        }
        println!("| folder | scenarios | passed |\n|---|---|---|");
        for (folder, (all, passed)) in by_folder(&outcomes) {
            println!("| {} | {all} | {passed} |", folder.display());
        }
        println!("| all | {} | {passed} |", outcomes.len());
    }
    for node in &mut nodes {
        node.stop().await?;
    }
    Ok(())
}
