//! Five nodes in three zones: no partition has two replicas in one zone, so any zone may fail.

use std::collections::BTreeSet;

use crate::{
    harness::{Cluster, WAIT_TIMEOUT, eventually},
    load::counter_named,
};

const PARTITIONS: u32 = 8;
const ZONES: [&str; 5] = ["a", "a", "b", "b", "c"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_whole_zone_may_fail() {
    let mut cluster = Cluster::prepare(5, PARTITIONS);
    for (node, zone) in ZONES.into_iter().enumerate() {
        let mut line = cluster.command_line(node);
        line.push(format!("--zone={zone}"));
        cluster.launch_with(node, &line);
    }
    cluster.until_serving().await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    eventually("copy of each partition in every zone", WAIT_TIMEOUT, async || {
        let members = client.members().await.map_err(|error| error.to_string())?.members;
        let known = members.iter().map(|member| member.zone.as_str());
        let on_its_way: u32 = members.iter().map(|member| member.to_receive + member.to_give).sum();
        if !known.eq(ZONES) || on_its_way > 0 {
            return Err(format!("{members:?}"));
        }
        let map = client.refresh().await.map_err(|error| error.to_string())?;
        let zone_of =
            |id: &String| ZONES[cluster.nodes.iter().position(|node| node.id == *id).expect("ours")];
        for partition in &map.partitions {
            let zones: BTreeSet<_> = partition.nodes.iter().map(zone_of).collect();
            if partition.nodes.len() != 3 || zones.len() != 3 {
                return Err(format!("{partition:?}"));
            }
        }
        Ok(())
    })
    .await;

    cluster.kill(0);
    cluster.kill(1);
    let mut written = BTreeSet::new();
    for number in 0.. {
        let receipt =
            client.execute(counter_named(&format!("{number}")), None).await.expect("two copies of three");
        written.insert(receipt.partition.0);
        if written.len() == PARTITIONS as usize {
            break;
        }
    }
    cluster.finish();
}
