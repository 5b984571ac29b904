//! Read consistency at every node: strong reads by read index and by lease, local or at the leader, session reads, and bounded staleness.

use std::time::{Duration, Instant};

use kotoba_db_cluster_proto::v1;

use crate::{
    harness::{Cluster, eventually, service},
    refused_values::{Asker, named},
};

const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

async fn ask(address: &str, cid: &str, options: v1::ReadOptions) -> v1::GetEntityResponse {
    let request = v1::GetEntityRequest { cid: cid.to_owned(), options: Some(options), id: 0 };
    service(address).get_entity(request).await.expect("an answer").into_inner()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_honours_the_requested_read_consistency() {
    let cluster = Cluster::start(4).await;
    let addresses = cluster.addresses();
    let mut asker = Asker { address: addresses[0].clone(), request_id: 1 };
    for round in 0..10 {
        let receipt = asker.done(named(&format!("node {round}"))).await;
        let acknowledged = Instant::now();
        for address in &addresses {
            // The node may be arbitrarily stale, but the staleness that it reports must be true.
            let eventual =
                v1::ReadOptions { consistency: v1::Consistency::Eventual.into(), ..Default::default() };
            let asked = Instant::now();
            let answer = ask(address, &receipt.result_cid, eventual).await;
            let age = answer.staleness.expect("it may be stale").age_millis.map(Duration::from_millis);
            let complete = age.and_then(|age| asked.checked_sub(age));
            assert!(answer.found || complete.is_none_or(|since| since <= acknowledged), "{address} is wrong");

            let session = [(receipt.partition, receipt.log_index)].into();
            let session = v1::ReadOptions {
                consistency: v1::Consistency::Session.into(),
                session,
                ..Default::default()
            };
            assert!(
                ask(address, &receipt.result_cid, session).await.found,
                "{address} has what the session wrote"
            );

            for mode in [v1::ReadMode::Index, v1::ReadMode::Lease] {
                for place in [v1::ReadPlace::Here, v1::ReadPlace::LeaderNode] {
                    let strong =
                        v1::ReadOptions { mode: mode.into(), place: place.into(), ..Default::default() };
                    let answer = ask(address, &receipt.result_cid, strong).await;
                    assert!(answer.found && answer.staleness.is_none(), "{address} {mode:?} {place:?}");
                }
            }
        }
    }
    // Repeated reads get a staleness, which the node obtains from its leader.
    let receipt = asker.done(named("the last")).await;
    for address in &addresses {
        eventually("an answer that knows its age", WAIT_TIMEOUT, async || {
            let eventual =
                v1::ReadOptions { consistency: v1::Consistency::Eventual.into(), ..Default::default() };
            let answer = ask(address, &receipt.result_cid, eventual).await;
            let staleness = answer.staleness.expect("it may be stale");
            let young = staleness.age_millis.is_some_and(|age| age < 1_000);
            if answer.found && young && staleness.entries == 0 {
                Ok(())
            } else {
                Err(format!("{staleness:?}"))
            }
        })
        .await;
    }
    cluster.finish();
}
