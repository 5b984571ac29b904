//! A starved node, as an operator sees it. The simulator has the other faults.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use rustix::process::{Signal, kill_process};
use tokio::time::sleep;

use crate::{
    harness::{Cluster, Group, WAIT_TIMEOUT, eventually, rows},
    http::get,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_starved_node_is_named_everywhere_leads_nothing_and_recovers() {
    let cluster = Cluster::start(6).await;
    let sick = cluster.leader_of(Group::Meta).await;
    let (pid, is_over) = (cluster.pid(sick), Arc::new(AtomicBool::new(false)));
    let starving = tokio::spawn({
        let is_over = Arc::clone(&is_over);
        async move {
            // Shorter than the election timeout: Raft alone would not act.
            while !is_over.load(Relaxed) {
                kill_process(pid, Signal::STOP).unwrap();
                sleep(Duration::from_millis(310)).await;
                kill_process(pid, Signal::CONT).unwrap();
                sleep(Duration::from_millis(60)).await;
            }
        }
    });
    let (node, other) = (&cluster.nodes[sick], (sick + 1) % 3);
    let scrape = || get(&cluster.nodes[other].address, "/metrics").1;
    eventually("verdict", WAIT_TIMEOUT, async || {
        let status = cluster.status_of(other).await?;
        let (shown, ready) = (&status.nodes[sick], get(&node.address, "/readyz"));
        let holds = shown.state == "up"
            && shown.warnings.iter().any(|warning| warning.starts_with("sick (starved)"))
            && rows(shown).all(|(_, row)| row.role != "leader")
            && (ready.0, ready.1.contains("starved")) == (503, true)
            && scrape().contains(&format!("kotoba_node_sick{{node=\"{}\",cause=\"starved\"}} 1", node.id));
        if holds { Ok(()) } else { Err(format!("{ready:?}, {shown:?}")) }
    })
    .await;
    cluster.until_logged(other, &format!("node {} is sick", node.id)).await;

    is_over.store(true, Relaxed);
    starving.await.unwrap();
    eventually("recovery", WAIT_TIMEOUT, async || {
        let ready = get(&node.address, "/readyz");
        if ready.0 == 200 && !scrape().contains("kotoba_node_sick") { Ok(()) } else { Err(ready.1) }
    })
    .await;
    cluster.finish();
}
