//! `demo`: three processes with real disks and connections. The leader of the busiest partition is killed while clients
//! write; then every acknowledged write is looked for.

mod check;
mod load;
mod processes;

use std::{process::ExitCode, time::Duration};

use kotoba_client::{Client, ClientOptions};
use kotoba_placement::PartitionId;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use serde_json::{Value as Json, json};
use tokio::time::{Instant, sleep};

use self::{
    check::Findings,
    load::{Load, Probe},
    processes::{NodeIndex, Processes},
};
use super::{
    args::{DemoArgs, Output},
    import, output, query,
    serve::stop_signal,
    verify,
};

/// A program's dependency graph, from `cargo metadata`.
const GRAPH: &str = include_str!("cargo_metadata.json");
/// The demo's final query.
const QUERY: &str = "MATCH (a)-[:depends_on]->(b) RETURN b.name AS package, count(DISTINCT a) AS users ORDER BY users DESC, package LIMIT 5";
const WRITERS: usize = 8;
/// How long clients write before the kill, and after the failover.
const LOAD_DURATION: Duration = Duration::from_secs(2);
/// How long the cluster may take to serve, and the killed node to catch up.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);

pub(super) async fn run(args: DemoArgs) -> Result<ExitCode, ClusterError> {
    let stop = stop_signal()?;
    tokio::pin!(stop);
    let commentary = Commentary { output: args.output.output };
    let mut processes = Processes::prepare()?;
    let acted = tokio::select! {
        biased;
        _ = &mut stop => None,
        acted = act(&mut processes, &commentary) => Some(acted?),
    };
    let Some(result) = acted else {
        processes.stop().await;
        return Err(ClusterError::new(ErrorCode::NotRunning, "the demo was interrupted"));
    };
    output::print(commentary.output, &result.json(), || result.sentence())?;
    let code = if result.passed() { ExitCode::SUCCESS } else { ExitCode::from(1) };
    if !args.once {
        commentary.say(&processes.connection_hint());
        commentary.say(&format!(
            "Change this one: [:depends_on*1..3] counts indirect users too, b.license ranks licences.\n\n  \
             kotoba-cluster query \"{QUERY}\"\n"
        ));
        // A signal is the normal way to end the demo, so its exit status does not count.
        _ = stop.await;
    }
    processes.stop().await;
    Ok(code)
}

/// Prints the demo's commentary, on standard output if the format is `table`.
struct Commentary {
    output: Output,
}

impl Commentary {
    fn say(&self, text: &str) {
        match self.output {
            // A closed pipe does not stop the demo.
            Output::Table => drop(output::line(text)),
            Output::Json => output::message(text),
        }
    }
}

#[derive(Debug)]
struct Outcome {
    findings: Findings,
    killed: String,
    failover: Duration,
    digests_equal: bool,
}

impl Outcome {
    fn passed(&self) -> bool {
        self.findings.are_clean() && self.digests_equal
    }

    fn json(&self) -> Json {
        json!({
            "acknowledged": self.findings.acknowledged,
            "lost": self.findings.lost,
            "duplicated": self.findings.duplicated,
            "killed": self.killed,
            "failover_ms": milliseconds(self.failover),
            "digests_equal": self.digests_equal,
        })
    }

    fn sentence(&self) -> String {
        let verdict = if self.passed() { "Passed" } else { "FAILED" };
        format!(
            "{verdict}: {} writes acknowledged, {} lost, {} duplicated, {} out of order; {} was killed, {:.0} ms until \
             the next write; digests {}.",
            self.findings.acknowledged,
            self.findings.lost,
            self.findings.duplicated,
            self.findings.out_of_order,
            self.killed,
            milliseconds(self.failover),
            if self.digests_equal { "equal on all members" } else { "DIFFER" },
        )
    }
}

fn milliseconds(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 10_000.0).round() / 10.0
}

async fn act(processes: &mut Processes, commentary: &Commentary) -> Result<Outcome, ClusterError> {
    commentary.say(&format!("Starting three nodes, data under {} …", processes.directory().display()));
    processes.start_all()?;
    let options = ClientOptions { deadline: WAIT_TIMEOUT, ..ClientOptions::default() };
    let client = Client::connect(processes.addresses(), options).await?;
    let began = Instant::now();
    serving(&client, processes).await?;
    commentary.say(&format!("They serve after {:.0} ms.", milliseconds(began.elapsed())));

    let lines = import::lines_of_cargo_metadata(GRAPH)?;
    let (report, nodes) = import::import_text(&client, &lines).await?;
    commentary.say(&format!(
        "Imported the dependency graph of a program: {} operations in {:.2} s, {} fsyncs.",
        report.acknowledged, report.seconds, report.fsyncs
    ));

    let load = Load::start(&client, nodes, WRITERS)?;
    sleep(LOAD_DURATION).await;
    let (partition, writes) = load.busiest();
    let leader = leader_of(&client, processes, partition).await?;
    let probe = Probe::prepare(&client, partition).await?;
    commentary.say(&format!(
        "{WRITERS} clients update it; partition {} is the busiest ({writes} writes), led by {}.",
        partition.0,
        processes.name(leader)
    ));
    commentary.say(&format!("kill -9 {} ({})", processes.pid(leader)?, processes.name(leader)));
    let killed_at = Instant::now();
    processes.kill(leader)?;
    let probed = probe.write_until_acknowledged(killed_at).await?;
    let new_leader = leader_of(&client, processes, partition).await?;
    commentary.say(&format!(
        "{:.0} ms later partition {} acknowledged the next write; its leader is {}.",
        milliseconds(probed.failover),
        partition.0,
        processes.name(new_leader)
    ));
    sleep(LOAD_DURATION).await;
    commentary.say(&format!("Restarting {} while the clients go on …", processes.name(leader)));
    let restarted = Instant::now();
    processes.start(leader)?;
    sleep(LOAD_DURATION / 2).await;
    let mut written = load.stop().await?;
    written.push(probed.written);
    caught_up(&client, processes).await?;
    commentary.say(&format!("It caught up {:.1} s after its start.", restarted.elapsed().as_secs_f64()));

    let findings = check::check(&client, &written).await?;
    commentary.say(&format!(
        "Searched the histories for every acknowledged write: {} found.",
        findings.acknowledged - findings.lost
    ));
    let digests_equal = verify::verify(&client).await?.equal();
    let table = query::table(&client, QUERY).await?;
    commentary.say(&format!(
        "\nWhich packages do most others depend on?\n\n$ kotoba-cluster query \"{QUERY}\"\n{table}"
    ));
    Ok(Outcome { findings, killed: processes.name(leader), failover: probed.failover, digests_equal })
}

async fn serving(client: &Client, processes: &mut Processes) -> Result<(), ClusterError> {
    wait_until(processes, "the cluster did not begin to serve", async || {
        Ok(client.status_now().await?.serving)
    })
    .await?;
    client.refresh().await.map(drop)
}

async fn caught_up(client: &Client, processes: &mut Processes) -> Result<(), ClusterError> {
    wait_until(processes, "the restarted node did not catch up", async || {
        let status = client.status_now().await?;
        let is_level = |node: &kotoba_client::v1::NodeStatus| {
            node.state == "up"
                && !node.partitions.is_empty()
                && node.partitions.iter().all(|row| row.lag == 0)
        };
        Ok(status.serving && status.nodes.len() == processes::NODES && status.nodes.iter().all(is_level))
    })
    .await
}

/// Polls a condition. An unreachable node counts as false, and a process that has exited is an error.
async fn wait_until(
    processes: &mut Processes,
    what: &str,
    question: impl AsyncFn() -> Result<bool, ClusterError>,
) -> Result<(), ClusterError> {
    let began = Instant::now();
    while !question().await.unwrap_or(false) {
        processes.check_alive()?;
        if began.elapsed() >= WAIT_TIMEOUT {
            let what = format!(
                "{what} within {} s; the nodes' logs are under {}",
                WAIT_TIMEOUT.as_secs(),
                processes.keep().display()
            );
            return Err(ClusterError::new(ErrorCode::Unavailable, what));
        }
        sleep(POLL).await;
    }
    Ok(())
}

async fn leader_of(
    client: &Client,
    processes: &Processes,
    partition: PartitionId,
) -> Result<NodeIndex, ClusterError> {
    let began = Instant::now();
    loop {
        let cluster = client.refresh().await?;
        let row = cluster.partitions.iter().find(|row| row.partition == partition.0);
        if let Some(leader) = row.and_then(|row| processes.named(&row.leader)) {
            return Ok(leader);
        }
        if began.elapsed() >= WAIT_TIMEOUT {
            return Err(ClusterError::NoLeader);
        }
        sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_embedded_graph_is_valid_and_has_no_machine_details() {
        let lines = import::lines_of_cargo_metadata(GRAPH).unwrap();
        assert!(lines.lines().count() > 500, "{}", lines.lines().count());
        for trace in ["file://", "registry+", "/home/", "/root/"] {
            assert!(!GRAPH.contains(trace), "{trace}");
        }
    }
}
