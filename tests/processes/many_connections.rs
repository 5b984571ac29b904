//! Connections beyond a node's file descriptor limit do not disturb its other work.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    time::Duration,
};

use kotoba_db_cluster::client::v1;

use crate::{
    harness::{Cluster, WAIT_TIMEOUT, eventually, service},
    metrics::scrape,
};

/// Files that each node may have open.
const FILES: u32 = 256;
/// Idle connections to each node.
const IDLE: usize = 300;
/// Writes during the flood, which fill several segments of the log.
const WRITES: usize = 60;
const VALUE_BYTES: usize = 200_000;
/// Idle connections do not time out during the test.
const SETTINGS: &str = "[log]\nsegment_bytes = 4194304\n[network]\nkeep_alive_timeout = \"10m\"\n";

fn large_write(number: usize) -> v1::Operation {
    let text = v1::value::Kind::StringValue(number.to_string().repeat(VALUE_BYTES));
    let properties = [("value".to_owned(), v1::Value { kind: Some(text) })].into();
    let create = v1::CreateNode { properties, key: String::new() };
    v1::Operation { kind: Some(v1::operation::Kind::CreateNode(create)) }
}

fn connect_to_all(cluster: &Cluster) -> Vec<TcpStream> {
    let connect = |address: String| TcpStream::connect(address).expect("the system takes connections");
    (0..IDLE).flat_map(|_| cluster.addresses()).map(connect).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_connections_leave_files_for_everything_else() {
    let mut cluster = Cluster::prepare(3, 4);
    for node in 0..3 {
        cluster.launch_with_files(node, FILES, SETTINGS);
    }
    cluster.until_serving().await;
    let client = cluster.client(Duration::from_secs(20)).await;
    let write = async |number| client.execute(large_write(number), None).await;
    write(0).await.expect("the cluster serves");

    let idle = connect_to_all(&cluster);
    for number in 1..=WRITES {
        write(number).await.expect("who was there before is served");
    }
    let mut newest = service(&cluster.nodes[0].address);
    let refused = newest.get_cluster_config(v1::GetClusterConfigRequest {}).await;
    let refused = refused.expect_err("clients have all places");
    assert!(refused.message().contains("connections"), "{refused}");
    assert_eq!(refused.metadata().get("kdb-error-code").expect("a code"), "KDB-0017");

    // Peers do not count against the client limit, so a restarted member reaches nodes that are full of clients.
    assert_eq!(cluster.terminate(2).await, 0);
    cluster.launch_with_files(2, FILES, SETTINGS);
    eventually("connections between all members", WAIT_TIMEOUT, async || {
        let status = cluster.status_of(2).await?;
        let all_up = status.nodes.len() == 3 && status.nodes.iter().all(|node| node.state == "up");
        if all_up { Ok(()) } else { Err(format!("{:?}", status.nodes)) }
    })
    .await;
    let (_, figures) = scrape(&cluster.nodes[0].address);
    let of_refused = figures.lines().find_map(|line| line.strip_prefix("kotoba_connections_refused_total "));
    let refused: usize = of_refused.expect("the figure").parse().expect("a number");
    assert!(refused >= IDLE - FILES as usize, "{refused}");
    assert_eq!(cluster.log_of(0).matches("others are refused").count(), 1, "one line for all of them");

    drop(idle);
    eventually("place for new clients", WAIT_TIMEOUT, async || {
        let created = cluster.command(&["node", "create", "a=1"]).await;
        if created.code == 0 { Ok(()) } else { Err(created.stderr) }
    })
    .await;
    for node in 0..3 {
        assert!(!cluster.log_of(node).contains("ERROR"), "{}", cluster.log_of(node));
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_connections_end() {
    let mut cluster = Cluster::prepare(1, 1);
    cluster.launch_with_settings(
        0,
        "[network]\nkeep_alive_interval = \"100ms\"\nkeep_alive_timeout = \"400ms\"\n",
    );
    cluster.until_serving().await;
    let say = |words: &str| {
        let mut stream = TcpStream::connect(&cluster.nodes[0].address).expect("it listens");
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).expect("a socket");
        stream.write_all(words.as_bytes()).expect("it reads");
        stream
    };
    let mut scraper = say("GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n");
    let beginnings = ["", "PRI * HT", "GET /metrics HT", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"];
    for (words, mut stream) in beginnings.map(|words| (words, say(words))) {
        stream.read_to_end(&mut Vec::new()).unwrap_or_else(|error| panic!("after {words:?}: {error}"));
    }
    scraper
        .write_all(b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n")
        .expect("one that has asked has more time");
    let mut answers = String::new();
    scraper.read_to_string(&mut answers).expect("text");
    assert_eq!(answers.matches(" 200 OK").count(), 2);
    cluster.finish();
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_can_open_no_file_goes_on_when_it_can_again() {
    use rustix::process::{Resource, Rlimit, getrlimit, prlimit};

    let mut cluster = Cluster::prepare(1, 1);
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", "ulimit -Sn 64 && exec \"$0\" \"$@\""]).arg(crate::program());
    let settings = cluster.path("settings.toml");
    std::fs::write(&settings, format!("{SETTINGS}[store]\nwrite_buffer_bytes = 1048576\n"))
        .expect("a file of ours");
    cluster.launch_by(
        0,
        shell,
        &[cluster.command_line(0), vec![format!("--config={}", settings.display())]].concat(),
    );
    cluster.until_serving().await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    client.execute(large_write(0), None).await.expect("it serves");

    let limit = |limit| prlimit(Some(cluster.pid(0)), Resource::Nofile, limit).expect("a child of ours");
    let raised = limit(Rlimit { current: Some(0), ..getrlimit(Resource::Nofile) });
    assert_eq!(raised.current, raised.maximum, "the node has raised its limit");
    let writing = async {
        for number in 1..=30 {
            client.execute(large_write(number), None).await.expect("it waits for files");
        }
    };
    let relief = async {
        let _waiting = TcpStream::connect(&cluster.nodes[0].address).expect("the system takes it");
        // Time to run into the limit; the test holds with any.
        tokio::time::sleep(Duration::from_secs(2)).await;
        cluster.until_logged(0, "Too many open files").await;
        limit(raised);
    };
    tokio::join!(writing, relief);
    cluster.until_caught_up(0).await;
    assert!(!cluster.log_of(0).contains("KDB-0026"), "{}", cluster.log_of(0));
    cluster.finish();
}
