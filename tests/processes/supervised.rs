//! Nodes as a container has them: listening everywhere, known by a name, logging JSON, and restarted when they end.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
};

use rustix::process::{Signal, kill_process};

use crate::{
    harness::{Cluster, WAIT_TIMEOUT, eventually},
    metrics::{scrape, series},
};

fn probe(address: &str, path: &str) -> std::io::Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer.split(' ').nth(1).unwrap_or_default().to_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_known_by_its_advertised_address_and_stays_down_when_removed() {
    let mut cluster = Cluster::prepare(2, 1);
    let listen = cluster.nodes[1].address.replace("127.0.0.1", "0.0.0.0");
    let named = listen.replace("0.0.0.0", "localhost");
    cluster.nodes[1].address.clone_from(&named);
    let mut line = cluster.command_line(1);
    line.retain(|flag| !flag.starts_with("--address"));
    line.extend([
        format!("--address={listen}"),
        format!("--advertised-address={named}"),
        "--log-format=json".into(),
        "--insecure".into(),
    ]);
    cluster.launch(0);
    cluster.launch_with(1, &[&line[..], &["--when-removed=wait".into()]].concat());
    cluster.until_serving().await;
    cluster.until_logged(1, "\"message\":\"ready ").await;

    let warning = format!("other machines can reach {listen} without TLS");
    cluster.until_logged(1, &warning).await;
    let table = eventually("warning in the status", WAIT_TIMEOUT, async || {
        let table = cluster.command(&["status"]).await.stdout;
        if table.contains(&format!("warning: n2: {warning}")) { Ok(table) } else { Err(table) }
    })
    .await;
    assert!(table.contains(&named) && !table.contains("warning: n1"), "{table}");
    let missing = [0, 1].map(|node| series(&scrape(&cluster.nodes[node].address).1)["kotoba_tls_missing"]);
    assert_eq!(missing, [0.0, 1.0]);

    cluster.command(&["member", "remove", "n2", "--replicas=1"]).await.success();
    cluster.until_logged(1, "waiting to be stopped").await;
    let alive = async || probe(&named, "/livez").map_err(|error| error.to_string());
    assert_eq!(eventually("answer to a probe", WAIT_TIMEOUT, alive).await, "200");
    assert_eq!(probe(&named, "/readyz").unwrap(), "503");
    let endpoints = format!("--endpoints={named},{}", cluster.nodes[0].address);
    crate::command::run(&["node", "create", "a=1", &endpoints]).await.success();
    assert_eq!(cluster.terminate(1).await, 0);
    cluster.launch_with(1, &line);
    assert_eq!(cluster.ended(1).await, 0);

    let log = cluster.log_of(1);
    let lines: Vec<serde_json::Value> =
        log.lines().map(|line| serde_json::from_str(line).expect(line)).collect();
    assert!(lines.iter().all(|line| line["timestamp"].is_string() && line["level"].is_string()), "{log}");
    assert_eq!(lines.iter().filter(|line| line["code"] == "KDB-0042").count(), 2, "{log}");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hangup_is_no_success_for_the_supervisor() {
    // A node inherits `nohup`, unless its parent has a handler.
    let _handler = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::hangup()).unwrap();
    let mut cluster = Cluster::prepare(1, 1);
    cluster.launch(0);
    cluster.until_serving().await;
    kill_process(cluster.pid(0), Signal::HUP).unwrap();
    assert_eq!(cluster.ended(0).await, 129);
    cluster.finish();
}
