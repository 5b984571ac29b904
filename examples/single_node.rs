//! The README's Rust example: a database of one node inside a program. `.ci/readme` checks that the two are the same.
#![allow(
    clippy::disallowed_types,
    clippy::print_stdout,
    clippy::wildcard_imports,
    reason = "an application's code"
)]

use kotoba_db_cluster::*;
use std::collections::HashMap;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut cluster = KotobaCluster::new(NodeId("node-1".into()), ClusterConfig::default()).await?;
    cluster.start("127.0.0.1:9090".parse()?).await?;
    let properties = HashMap::from([("name".to_string(), Value::String("Alice".to_string()))]);
    let receipt = cluster.execute_operation(Operation::CreateNode { properties }).await?;
    println!("created {receipt}");
    cluster.stop().await?;
    Ok(())
}
