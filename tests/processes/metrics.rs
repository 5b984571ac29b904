//! `/metrics`, as Prometheus and curl read it.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{Read as _, Write as _},
    net::TcpStream,
};

use futures_util::future::join_all;

use crate::{
    archive::until,
    bolt::Driver,
    exclusive::transfers::rows,
    harness::{Cluster, WAIT_TIMEOUT, eventually},
    history,
};

const PAGE: &str = include_str!("../../docs/reference/metrics.md");
const EXPIRY: &str = "kotoba_tls_certificate_expiry_timestamp_seconds";
/// Exported only while there is such a problem.
const PROBLEMS: [&str; 2] = ["kotoba_node_sick", "kotoba_link_broken"];

/// A scrape over HTTP/1: the status line and the text.
pub(crate) fn scrape(address: &str) -> (String, String) {
    let mut stream = TcpStream::connect(address).expect("the node listens");
    let request = format!("GET /metrics HTTP/1.0\r\nHost: {address}\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("a request");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("text");
    let (head, text) = answer.split_once("\r\n\r\n").expect("headers and a body");
    (head.lines().next().unwrap_or_default().to_owned(), text.to_owned())
}

/// The value of every series.
pub(crate) fn series(text: &str) -> BTreeMap<&str, f64> {
    let rows = text.lines().filter(|line| !line.starts_with('#'));
    rows.filter_map(|row| row.rsplit_once(' '))
        .map(|(name, value)| (name, value.parse().unwrap_or_else(|_| panic!("{name} is {value}"))))
        .collect()
}

/// Every name with its type.
fn names(text: &str) -> BTreeSet<(&str, &str)> {
    text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' ')).collect()
}

/// The same, as the page's tables have them.
fn documented() -> BTreeSet<(&'static str, &'static str)> {
    let row = |line: &'static str| {
        let (name, rest) = line.strip_prefix("| `")?.split_once("` | ")?;
        Some((name, rest.split(" | ").next()?))
    };
    // These nodes have no certificates.
    PAGE.lines().filter_map(row).filter(|(name, _)| *name != EXPIRY && !PROBLEMS.contains(name)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_match_the_manual_and_track_activity() {
    let began = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs_f64().floor();
    let mut cluster = Cluster::prepare(3, 4);
    cluster.launch(0);
    let address = cluster.nodes[0].address.clone();
    eventually("answer of a node that waits for others", WAIT_TIMEOUT, async || {
        match TcpStream::connect(&address) {
            Ok(_) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    })
    .await;
    let (status, text) = scrape(&address);
    assert!(status.contains("503") && text.contains("KDB-"), "{status}: {text}");

    cluster.launch(1);
    cluster.launch(2);
    cluster.until_serving().await;
    for number in 0..20 {
        cluster.command(&["node", "create", &format!("number:={number}")]).await.success();
    }

    let sum = |named: &str| -> f64 {
        let addresses = cluster.addresses();
        let texts = addresses.iter().map(|address| scrape(address).1);
        texts.map(|text| series(&text).get(named).copied().unwrap_or_default()).sum()
    };
    assert!(sum("kotoba_raft_proposals_total") >= 20.0);
    assert!(sum("kotoba_raft_commit_duration_seconds_count") >= 20.0);
    assert!(sum("kotoba_wal_fsync_duration_seconds_count") >= 20.0);
    for group in ["meta", "0", "1", "2", "3"] {
        assert_eq!(sum(&format!("kotoba_raft_leader{{group=\"{group}\"}}")), 1.0, "leaders of {group}");
    }
    eventually("figure of every kind", WAIT_TIMEOUT, async || {
        // Only leaders report followers, and a node that has just started knows no peers, so the test uses the union of all nodes' metrics.
        let scraped = cluster.addresses().into_iter().map(|address| scrape(&address));
        let texts: Vec<String> = scraped
            .map(|(status, text)| {
                assert!(status.contains("200"), "{status}");
                text
            })
            .collect();
        let found: BTreeSet<_> = texts.iter().flat_map(|text| names(text)).collect();
        let differing: Vec<_> = found.symmetric_difference(&documented()).copied().collect();
        if differing.is_empty() { Ok(()) } else { Err(format!("not on both sides: {differing:?}")) }
    })
    .await;

    let requests = |call: &str| {
        let of = |name: &str| sum(&format!("kotoba_request_{name}{{call=\"{call}\"}}"));
        (of("duration_seconds_count"), of("failures_total"))
    };
    assert!(requests("ExecuteOperation").0 >= 20.0);
    let file = cluster.path("nodes.csv");
    std::fs::write(&file, "id,name\n1,a\n2,b\n3,c\n4,d\n5,e\n").unwrap();
    cluster.command(&["import", file.to_str().unwrap()]).await.success();
    assert!(requests("ImportBatch").0 >= 1.0);
    // Now they are updates.
    cluster.command(&["import", file.to_str().unwrap()]).await.success();
    assert!(requests("ExecuteStream").0 >= 5.0, "each write of a stream counts");
    cluster.command(&["query", "RETURN 1"]).await.success();
    assert!(requests("TransactRun").0 >= 1.0);
    let mut driver = Driver::log_on(&cluster.status().await.unwrap().nodes[0].bolt, "", "").unwrap();
    driver.run("RETURN 1", &[]).unwrap();
    driver.run("RETURN 1 / 0", &[]).unwrap_err();
    assert_eq!(requests("BoltRun"), (2.0, 1.0));
    let connections = |port: &str| sum(&format!("kotoba_connections{{port=\"{port}\"}}"));
    assert!(connections("bolt") == 1.0 && connections("grpc") > 3.0);
    drop(driver);
    eventually("end of the connections of driver and commands", WAIT_TIMEOUT, async || {
        let open = (connections("bolt"), connections("grpc"));
        if open.0 == 0.0 && open.1 < 40.0 { Ok(()) } else { Err(format!("{open:?}")) }
    })
    .await;
    assert!(sum("kotoba_disk_free_bytes") > 1e6 && sum("kotoba_process_resident_memory_bytes") > 1e6);
    assert!((15.0..sum("kotoba_process_max_fds")).contains(&sum("kotoba_process_open_fds")));
    assert!(sum("kotoba_process_cpu_seconds_total") > 0.0);
    assert!(sum("kotoba_process_start_time_seconds") / 3.0 >= began);
    assert_eq!(sum("kotoba_transaction_conflicts_total"), 0.0);
    let (client, parameters) = (cluster.client(WAIT_TIMEOUT).await, Default::default());
    let increment = "MATCH (n {number: 1}) SET n.x = coalesce(n.x, 0) + 1";
    eventually("conflict", WAIT_TIMEOUT, async || {
        join_all((0..8).map(|_| rows(&client, increment, &parameters))).await;
        if sum("kotoba_transaction_conflicts_total") > 0.0 { Ok(()) } else { Err("none".to_owned()) }
    })
    .await;

    cluster.kill(2);
    eventually("node less", WAIT_TIMEOUT, async || {
        let (_, text) = scrape(&address);
        let series = series(&text);
        assert_eq!([series["kotoba_cluster_nodes"], series["kotoba_cluster_nodes_total"]], [3.0; 2]);
        let active = series["kotoba_cluster_nodes_active"];
        if active == 2.0 { Ok(()) } else { Err(format!("{active} nodes are active")) }
    })
    .await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_reports_its_expiry() {
    let mut cluster = Cluster::prepare(1, 1);
    let (key, mut params) = (rcgen::KeyPair::generate().unwrap(), rcgen::CertificateParams::default());
    params.not_after = rcgen::date_time_ymd(2100, 1, 1);
    let file = cluster.path("bolt.pem");
    std::fs::write(&file, params.self_signed(&key).unwrap().pem() + &key.serialize_pem()).unwrap();
    cluster.launch_with_settings(0, &format!("bolt_tls_cert = {file:?}\nbolt_tls_key = {file:?}\n"));
    cluster.until_serving().await;
    let (_, text) = scrape(&cluster.nodes[0].address);
    assert_eq!(series(&text)[format!("{EXPIRY}{{certificate=\"bolt\"}}").as_str()], 4_102_444_800.0);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pending_erasure_and_a_lost_quorum_show_for_any_database() {
    let (mut cluster, client) = history::start(1).await;
    cluster.until_serving().await;
    let address = cluster.nodes[0].address.clone();
    let value = |name: &str| series(&scrape(&address).1)[name];
    history::rows(&client, "CREATE DATABASE acme").await;
    let acme = client.database("acme").await.unwrap();
    history::rows(&acme, "CREATE (:Person)").await;
    // The former partitions are kept for a minute, and have the erased node.
    history::rows(&client, "ALTER DATABASE acme SET OPTION partitions 2").await;
    assert_eq!(value("kotoba_erasure_pending"), 0.0);
    let erase = "MATCH (p:Person) CALL db.erase(p, {wait: duration('PT0S')}) YIELD nodes RETURN nodes";
    history::rows(&acme, erase).await;
    until("pending erasure", || value("kotoba_erasure_pending") == 1.0).await;

    until("leaders", || value("kotoba_database_replicas_leaderless") == 0.0).await;
    (1..3).for_each(|node| cluster.kill(node));
    until("replicas without a leader", || value("kotoba_database_replicas_leaderless") >= 3.0).await;
    cluster.finish();
}
