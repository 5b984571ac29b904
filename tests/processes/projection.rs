//! Statements have the same results on the projection as on the store, with any writer and after the loss of any node.

use std::{fs::File, process::Command};

use parquet::file::reader::{FileReader as _, SerializedFileReader};

use crate::{
    bolt::{BEGIN, Driver, map},
    harness::{Cluster, WAIT_TIMEOUT, eventually},
    metrics::{scrape, series},
    program,
};

/// Each returns one value `x`.
const READS: [&str; 8] = [
    "MATCH (n) RETURN count(n) AS x",
    "MATCH (p:P) WHERE p.i >= 3 RETURN sum(p.i * size(p.text)) AS x",
    "MATCH (a:P)-[r:R]->(b:P) RETURN sum(a.i * b.i + r.w) AS x",
    "MATCH (a:P)-[:R]->(b)-[:R]->(c), (a)-[:R]->(c) RETURN count(*) AS x",
    "MATCH (:P {i: 2})-[:R*1..3]-(b) RETURN count(DISTINCT b) AS x",
    "MATCH (p:P) WHERE NOT (p)<-[:R]-(:Odd) RETURN count(p) AS x",
    "MATCH (p:P) WITH p ORDER BY p.i DESC, p.text LIMIT 3 RETURN reduce(s = '', t IN collect(p.text) | s + t) AS x",
    "MATCH ()-[r:single]->() RETURN count(r) AS x",
];

const GRAPH: &str =
    "UNWIND range(0, 299) AS i CREATE (p:P {i: i, text: reduce(s = '', j IN range(1, 200) | s + i)})
    WITH collect(p) AS l UNWIND l AS a UNWIND [1, 2, 7] AS step
    WITH a, step, l[(a.i + step) % 300] AS b CREATE (a)-[:R {w: step}]->(b)";

/// One node for each list of flags. Returns their Bolt addresses too.
async fn start(flags: &[&[&str]]) -> (Cluster, Vec<String>) {
    let mut cluster = Cluster::prepare(flags.len(), 8);
    for (node, flags) in flags.iter().enumerate() {
        let mut command = Command::new(program());
        command.args(*flags);
        cluster.launch_by(node, command, &cluster.command_line(node));
    }
    cluster.until_serving().await;
    cluster.command(&["query", GRAPH]).await.success();
    let nodes = cluster.status().await.expect("it serves").nodes;
    let bolt = |address: &String| nodes.iter().find(|node| node.address == *address).unwrap().bolt.clone();
    let bolt = cluster.addresses().iter().map(bolt).collect();
    (cluster, bolt)
}

fn driver(address: &str) -> Driver {
    Driver::log_on(address, "", "").expect("there are no users")
}

fn value(driver: &mut Driver, read: &str) -> Result<String, String> {
    let told = driver.run(&format!("CALL {{ {read} }} RETURN '<<' + toString(x) + '>>'"), &[])?;
    Ok(told.split_once("<<").unwrap().1.split_once(">>").unwrap().0.to_owned())
}

fn metric(cluster: &Cluster, node: usize, name: &str) -> f64 {
    series(&scrape(&cluster.addresses()[node]).1)[&*format!("kotoba_projection_{name}")]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn five_nodes_with_any_memory_give_the_answers_of_the_store() {
    // No projection; all of it; no room for the texts; no room at all.
    let sizes = ["0", "64MiB", "180KiB", "8KiB", "64MiB"].map(|size| format!("--projection-memory={size}"));
    let flags = sizes.each_ref().map(|flag| [flag.as_str()]);
    let (mut cluster, bolt) = start(&flags.each_ref().map(|flags| &flags[..])).await;
    let mut drivers: Vec<_> = bolt[..4].iter().map(|address| driver(address)).collect();
    let mut compare = |edges: &str| {
        for read in READS {
            let values: Vec<_> = drivers.iter_mut().map(|driver| value(driver, read).unwrap()).collect();
            assert!(values.iter().all(|value| *value == values[0]), "{read}: {values:?}");
            assert!(!read.contains("single") || values[0] == edges, "{read}: {values:?}");
        }
    };
    compare("0");
    for write in [
        "MATCH (p:P) WHERE p.i % 2 = 1 SET p:Odd, p.i = p.i + 1000",
        "MATCH (p:P) WHERE p.i % 7 = 0 DETACH DELETE p",
        "MATCH (:Odd)-[r:R {w: 2}]->() DELETE r",
        "MATCH (p:P)-[r:R]->() WHERE p.i < 50 SET r.w = -p.i REMOVE p.text",
    ] {
        cluster.command(&["query", write]).await.success();
        compare("0");
    }
    // A single write deletes a node without its edges, and another brings the node back without them.
    let create = async |key| {
        cluster.command(&["node", "create", "--key", key]).await.success().stdout.trim().to_owned()
    };
    let (a, b) = (create("a").await, create("b").await);
    for end in [&a, &b] {
        cluster.command(&["edge", "create", &a, "single", &b]).await.success();
        compare("1");
        cluster.command(&["node", "delete", end]).await.success();
        assert_eq!([create("a").await, create("b").await], [&*a, &*b]);
        compare("0");
    }
    cluster.kill(4);
    cluster.command(&["query", "MATCH (p:Odd) REMOVE p:Odd"]).await.success();
    compare("0");
    let used = [0, 1, 2, 3].map(|node| metric(&cluster, node, "hits_total") > 40.0);
    assert_eq!(used, [false, true, true, false]);
    let [all, some] = [1, 2].map(|node| metric(&cluster, node, "columns_bytes"));
    assert!(2.0 * some < all, "{some} and {all} bytes of columns");
    cluster.until_logged(3, "--projection-memory").await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_of_a_fenced_graph_sees_the_next_write_of_any_kind() {
    const COUNT: &str = "MATCH (n) RETURN count(n) AS x";
    let (mut cluster, bolt) = start(&[&[][..]; 5]).await;
    let mut reader = driver(&bolt[0]);
    let writes = [
        &["query", "CREATE ()"][..],
        &["node", "create", "--key=a"],
        &["node", "create", "--key=b"],
        &["query", "CREATE ()"],
    ];
    for (before, write) in (300..).zip(writes) {
        let fenced = metric(&cluster, 0, "fenced_reads_total");
        eventually("fence", WAIT_TIMEOUT, async || {
            assert_eq!(value(&mut reader, COUNT), Ok(before.to_string()));
            (metric(&cluster, 0, "fenced_reads_total") > fenced).then_some(()).ok_or_else(String::new)
        })
        .await;
        if before == 302 {
            // New leaders know nothing of the fence.
            cluster.kill(4);
        }
        cluster.command(write).await.success();
        assert_eq!(value(&mut reader, COUNT), Ok((before + 1).to_string()));
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn without_a_full_copy_a_node_loses_its_projection_with_its_first_partition() {
    const PLAN: &str = "EXPLAIN MATCH (p:P)-->() RETURN count(*)";
    let (mut cluster, bolt) = start(&[&["--full-copy=never"][..], &["--full-copy=always"], &[]]).await;
    let mut drivers = [0, 1].map(|node| driver(&bolt[node]));
    assert!(drivers[0].run(PLAN, &[]).unwrap().contains("in the projection"));
    let before = value(&mut drivers[0], READS[2]).unwrap();
    let fourth = cluster.add_node("n4");
    cluster.launch(fourth);
    eventually("freed projection", WAIT_TIMEOUT, async || {
        (metric(&cluster, 0, "topology_bytes") < 1.0).then_some(()).ok_or_else(String::new)
    })
    .await;
    assert!(drivers[0].run(PLAN, &[]).unwrap().contains("(on the store: --full-copy is never"));
    assert!(drivers[1].run(PLAN, &[]).unwrap().contains("in the projection"));
    assert_eq!(drivers.each_mut().map(|driver| value(driver, READS[2]).unwrap()), [&*before; 2]);
    let status = cluster.command(&["status"]).await.stdout;
    for line in ["and this node lacks some partitions): n1\n", "a projection (--full-copy is always): n2\n"] {
        assert!(status.contains(line), "{status}");
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_transactions_keep_their_snapshots_until_those_take_too_much_memory() {
    const SUM: &str = "MATCH (p:P) RETURN sum(p.round) AS x";
    let (cluster, bolt) = start(&[&["--query-memory=8MiB"]]).await;
    let (mut writer, mut readers) = (driver(&bolt[0]), Vec::new());
    for round in 0..32 {
        // The projection passes the transaction's timestamp before its first statement.
        let mut reader = driver(&bolt[0]);
        reader.ask(BEGIN, &[map(&[])]).unwrap();
        writer.run(&format!("MATCH (p:P) WHERE p.i < 100 SET p.round = {round} + 1"), &[]).unwrap();
        assert_eq!(value(&mut writer, SUM), Ok((100 * (round + 1)).to_string()));
        assert_eq!(value(&mut reader, SUM), Ok((100 * round).to_string()));
        readers.push(reader);
    }
    assert!(metric(&cluster, 0, "old_snapshots_bytes") > 0.0);
    assert!(value(&mut readers[0], SUM).unwrap_err().contains("kept an old snapshot"));
    assert_eq!(value(&mut readers[30], SUM).unwrap(), "3000");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_parquet_export_has_a_table_for_each_label_and_type() {
    let (cluster, _) = start(&[&[]]).await;
    let directory = cluster.path("graph");
    let line = ["export", "--format", "parquet", "--directory", directory.to_str().unwrap()];
    assert!(cluster.command(&line).await.success().stdout.contains("900 rows"));
    let shape = |path| {
        let reader = SerializedFileReader::new(File::open(directory.join(path)).unwrap()).unwrap();
        let file = reader.metadata().file_metadata();
        (
            file.num_rows(),
            Vec::from_iter(file.schema().get_fields().iter().map(|field| field.name())).join(" "),
        )
    };
    assert_eq!(shape("nodes/P.parquet"), (300, "_id _labels i text".to_owned()));
    assert_eq!(shape("relationships/R.parquet"), (900, "_id _type _start _end w".to_owned()));
    assert!(cluster.command(&line).await.stderr.contains("is not empty"));
    cluster.finish();
}
