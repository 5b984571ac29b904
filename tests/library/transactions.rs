//! Transactions and statements on clusters of three nodes and of one.

use std::{
    io::{Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use kotoba_db_cluster::{
    ClusterConfig, ErrorCode, KotobaCluster, NodeId, Operation, Parameters, ResourceLimits,
    limits::ENTITY_BYTES_MAX, query::Value,
};
use tempfile::TempDir;

/// Nodes in this process.
struct Cluster {
    nodes: Vec<Arc<KotobaCluster>>,
    _directory: TempDir,
}

impl Cluster {
    async fn of(count: usize) -> Self {
        Self::with_partitions(count, 8).await
    }

    async fn with_partitions(count: usize, partition_count: usize) -> Self {
        Self::with_limits(count, partition_count, ResourceLimits::default()).await
    }

    async fn with_limits(count: usize, partition_count: usize, limits: ResourceLimits) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let listeners: Vec<TcpListener> =
            (0..count).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port")).collect();
        let addresses: Vec<SocketAddr> =
            listeners.iter().map(|listener| listener.local_addr().expect("an address")).collect();
        drop(listeners);
        let mut nodes = Vec::new();
        for (number, address) in addresses.iter().enumerate() {
            let others = addresses.iter().filter(|other| *other != address).map(ToString::to_string);
            let name = format!("node-{number}");
            let config = ClusterConfig { partition_count, ..ClusterConfig::default() };
            let builder = KotobaCluster::builder(NodeId(name.clone()))
                .config(config)
                .limits(limits.clone())
                .peers(others);
            let mut node =
                builder.data_dir(directory.path().join(name)).build().await.expect("it can be built");
            node.start(*address).await.expect("it starts");
            nodes.push(Arc::new(node));
        }
        for node in &nodes {
            node.ready().await.expect("it serves");
        }
        Self { nodes, _directory: directory }
    }

    fn node(&self, number: usize) -> Arc<KotobaCluster> {
        Arc::clone(&self.nodes[number % self.nodes.len()])
    }
}

async fn rows(node: &KotobaCluster, statement: &str) -> Vec<Vec<Value>> {
    let table = node.query(statement, Parameters::new()).await;
    table.unwrap_or_else(|error| panic!("{statement}: {error}")).rows
}

async fn number(node: &KotobaCluster, statement: &str) -> i64 {
    match rows(node, statement).await[..] {
        [ref row] => match row[..] {
            [Value::Integer(number)] => number,
            ref other => panic!("{statement}: {other:?}"),
        },
        ref other => panic!("{statement}: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn statements_see_what_was_committed_on_any_node() {
    let cluster = Cluster::of(3).await;
    let [a, b] = [cluster.node(0), cluster.node(1)];
    rows(&a, "CREATE (:Person {name: 'Ann', born: date('1984-10-11')})-[:KNOWS {since: 3}]->(:Person {name: 'Bob'})").await;
    let found =
        rows(&b, "MATCH (a:Person {name: 'Ann'})-[k:KNOWS]->(b) RETURN b.name, k.since, a.born.year").await;
    assert_eq!(found, [[Value::String("Bob".into()), Value::Integer(3), Value::Integer(1984)]]);
    assert_eq!(
        number(&b, "MATCH (b:Person {name: 'Bob'})<-[:KNOWS]-(a) SET b.age = 7 RETURN b.age").await,
        7
    );
    assert_eq!(number(&a, "MATCH (n:Person) WHERE n.age = 7 RETURN count(n)").await, 1);
    rows(&a, "MATCH (n:Person {name: 'Ann'}) DETACH DELETE n").await;
    assert_eq!(number(&b, "MATCH (n)-[r]-(m) RETURN count(r)").await, 0);
    assert_eq!(number(&b, "MATCH (n) RETURN count(n)").await, 1);
}

/// These readers come when the cluster has the feature level of transactions, and its partitions do not have it yet.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_transactions_of_a_cluster_do_not_see_later_writes() {
    let cluster = Cluster::of(3).await;
    let (written, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
    let writing = (0..9).map(async |writer| {
        while !is_over.load(Relaxed) {
            let id = kotoba_db_cluster::Value::String(written.fetch_add(1, Relaxed).to_string());
            let properties = [("id".to_owned(), id), ("on".to_owned(), kotoba_db_cluster::Value::Bool(true))];
            let create = Operation::CreateNode { properties: properties.into() };
            cluster.node(writer).execute_operation(create).await.expect("it is written");
        }
    });
    let reading = async {
        let (mut open, count) = (Vec::new(), "MATCH (n {on: true}) RETURN count(n)");
        for reader in 0..6 {
            let mut transaction = cluster.node(reader).begin().await.expect("it begins");
            let before = transaction.run(count, Parameters::new()).await.expect("it reads");
            open.push((transaction, before.rows));
        }
        let enough = written.load(Relaxed) + 50;
        while written.load(Relaxed) < enough {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
        is_over.store(true, Relaxed);
        for (mut transaction, before) in open {
            assert_eq!(transaction.run(count, Parameters::new()).await.expect("it reads").rows, before);
        }
    };
    tokio::join!(futures_util::future::join_all(writing), reading);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn eight_clients_create_one_node_and_count_together() {
    let cluster = Cluster::of(3).await;
    let counting = (0..8).map(|client| {
        let node = cluster.node(client);
        tokio::spawn(async move {
            for _ in 0..25 {
                let count = "MERGE (n:M {id: 1}) ON CREATE SET n.c = 1 ON MATCH SET n.c = n.c + 1";
                while let Err(error) = node.query(count, Parameters::new()).await {
                    assert_eq!(error.code(), ErrorCode::Conflict, "{error}");
                }
            }
        })
    });
    for client in counting.collect::<Vec<_>>() {
        client.await.expect("it counts");
    }
    assert_eq!(number(&cluster.node(0), "MATCH (n:M) RETURN count(n)").await, 1);
    assert_eq!(number(&cluster.node(0), "MATCH (n:M) RETURN n.c").await, 200);
}

/// A commit is acknowledged while rows outside its home are still locked.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_operations_come_after_an_acknowledged_transaction() {
    let cluster = Cluster::of(3).await;
    for round in 0..30 {
        let (writer, other) = (cluster.node(round), cluster.node(round / 3));
        let create = format!("UNWIND range(1, 16) AS i CREATE (n:N {{round: {round}}}) RETURN elementId(n)");
        let created = rows(&writer, &create).await;
        let following = created.iter().enumerate().map(async |(nth, row)| {
            let Value::String(cid) = &row[0] else { panic!("{row:?}") };
            let cid = cid.parse().expect("a CID");
            let properties = [("seen".to_owned(), kotoba_db_cluster::Value::Bool(true))].into();
            let write = match nth % 3 {
                0 => return assert!(other.get_node(&cid).await.expect("it answers").is_some(), "{cid}"),
                1 => Operation::UpdateNode { cid, properties },
                _ => {
                    Operation::CreateEdge { source_cid: cid, target_cid: cid, label: "l".into(), properties }
                }
            };
            other.execute_operation(write).await.expect("the node is there");
        });
        futures_util::future::join_all(following).await;
    }
}

/// The first operator of a statement's plan, and what it got from the graph.
async fn beginning(node: &KotobaCluster, statement: &str) -> (String, u64) {
    let table = node.query(&format!("PROFILE {statement}"), Parameters::new()).await.expect(statement);
    let first = table.summary.plan.expect("a plan").remove(0);
    (first.details, first.hits.expect("a profile"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cached_reads_are_never_stale_and_join_the_read_set() {
    let cluster = Cluster::of(3).await;
    let [a, b] = [cluster.node(0), cluster.node(1)];
    rows(&b, "CREATE (:A {id: 1})-[:R {w: 1}]->(:B {id: 2, x: 1})").await;
    let out = "MATCH (:A {id: 1})-[r]->(n) RETURN sum(r.w * n.x)";
    let into = "MATCH (:B {id: 2})<--(n) RETURN count(n)";
    let pushed = "MATCH (n:B) RETURN sum(n.x)";
    let scan = "UNWIND [1] AS one MATCH (n:B) RETURN sum(n.x)";
    for (read, before, change, after) in [
        (out, 1, "MATCH (n:B) SET n.x = 2", 2),
        (out, 2, "MATCH ()-[r]->() SET r.w = 3", 6),
        (into, 1, "MATCH (n:B) CREATE (:C)-[:R]->(n)", 2),
        (into, 2, "MATCH (n:C) DETACH DELETE n", 1),
        (pushed, 2, "CREATE (:B {x: 5})", 7),
        (scan, 7, "MATCH (n:B {x: 5}) REMOVE n:B", 2),
        (out, 6, "CREATE (:Unrelated)", 6),
        (out, 6, "MATCH ()-[r]->() DELETE r", 0),
    ] {
        assert_eq!([number(&a, read).await, number(&a, read).await], [before; 2], "{change}");
        let (mut writer, mut older) = (a.begin().await.unwrap(), a.begin().await.unwrap());
        assert_eq!(writer.run(read, Parameters::new()).await.unwrap().rows, [[Value::Integer(before)]]);
        rows(&b, change).await;
        assert_eq!(number(&a, read).await, after, "{change}");
        assert_eq!(older.run(read, Parameters::new()).await.unwrap().rows, [[Value::Integer(before)]]);
        writer.run("CREATE (:Result)", Parameters::new()).await.unwrap();
        let refusal = writer.commit().await.err().map(|error| error.code());
        assert_eq!(refusal, (before != after).then_some(ErrorCode::Conflict), "{change}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scans_are_pushed_down_to_the_partitions() {
    let mut without_projection = ResourceLimits::default();
    without_projection.projection_memory_bytes = Some(0);
    let cluster = Cluster::with_limits(3, 8, without_projection).await;
    let node = cluster.node(0);
    let create = "UNWIND range(1, 200) AS i CREATE (:N {i: i, g: [1, 1.0, 'a'][i % 4], `a``b`: [i],
                  day: date('2020-01-01') + duration({days: i}), took: [duration({days: 2})][i - 1]})";
    rows(&node, create).await;
    rows(&node, "MATCH (n:N {day: date('2020-01-03')}) CREATE (n)-[:R]->(:Rare)").await;
    for rest in [
        "RETURN n.g = 1 AS g, count(*), count(n.g), sum(n.i), avg(n.i), min(n.day), max(-n.i) ORDER BY g",
        "RETURN sum(n.took), avg(n.took), sum(n.none), avg(n.none)",
        "WHERE n.i < 0 RETURN count(*), min(n.i)",
        "RETURN count(DISTINCT n.g), percentileDisc(n.i, 0.5)",
        "WHERE 3 < n.i - 1 - 1 <= 9 AND NOT n.g IS NULL RETURN n, n.`a``b`[0] ORDER BY n.i",
        "WHERE n.day > date('2020-03-01') RETURN toString(n.day) ORDER BY n.i % 7 DESC, n.i SKIP 2 LIMIT 3",
        "WITH DISTINCT n.i % 5 AS rest LIMIT 4 RETURN count(*)",
        "WHERE n.i < 5 MATCH (n)-->(m) RETURN n.i, labels(m)",
    ] {
        let statement = format!("MATCH (n:N) {rest}");
        assert!(beginning(&node, &statement).await.0.contains("at the data"), "{rest}");
        let plain = rows(&node, &format!("UNWIND [1] AS one {statement}")).await;
        assert!(!plain.is_empty(), "{rest}");
        assert_eq!(rows(&node, &statement).await, plain, "{rest}");
    }
    assert!(beginning(&node, "MATCH (n:N) RETURN count(*)").await.1 < 200, "counts come, not nodes");
    assert!(beginning(&node, "MATCH (n:N)-->(r:Rare) RETURN n").await.0.starts_with("(r:Rare)"));
    let failed = node.query("MATCH (n:N) RETURN sum(1 / (n.i - 9))", Parameters::new()).await;
    assert_eq!(failed.unwrap_err().code(), ErrorCode::Statement);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_are_committed_one_after_the_other() {
    let cluster = Cluster::of(1).await;
    let node = cluster.node(0);
    rows(&node, "CREATE (:Sum {x: 0})").await;
    let add =
        "MATCH (n:Sum) UNWIND range(1, 7) AS i CALL (n, i) { SET n.x = n.x + i } IN TRANSACTIONS OF 2 ROWS";
    tokio::join!(rows(&node, add), rows(&node, add));
    assert_eq!(number(&node, "MATCH (n:Sum) RETURN n.x").await, 56);
    let fails = "UNWIND [1, 1, 1, 0] AS i CALL (i) { CREATE (:Part {x: 1 / i}) } IN TRANSACTIONS OF 2 ROWS";
    let error = node.query(fails, Parameters::new()).await.unwrap_err();
    assert!(error.to_string().contains("first 2 rows are committed"), "{error}");
    assert_eq!(number(&node, "MATCH (n:Part) RETURN count(n)").await, 2);
    let error = node.begin().await.unwrap().run(add, Parameters::new()).await.unwrap_err();
    assert!(error.to_string().contains("outside of a transaction"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_that_share_a_snapshot_on_one_node_see_every_acknowledged_write() {
    let cluster = Cluster::of(1).await;
    let (node, other) = (cluster.node(0), cluster.node(0));
    rows(&node, "CREATE (:Hub {id: 0})").await;
    // Makes snapshots while writes are under way.
    let reading = tokio::spawn(async move {
        loop {
            assert_eq!(number(&other, "MATCH (:Hub {id: 0})-->(n) RETURN count(n)").await % 2, 0);
            tokio::task::yield_now().await;
        }
    });
    // From the third reader on the snapshot is shared.
    let stays = async |statement: &str, expected| {
        for _ in 0..4 {
            assert_eq!(number(&node, statement).await, expected, "{statement}");
        }
    };
    for id in 1..=20 {
        let sought = format!("MATCH (n:Leaf {{id: {id}}}) RETURN count(n)");
        stays(&sought, 0).await;
        rows(&node, &format!("MATCH (h:Hub) CREATE (:Leaf {{id: {id}}})<-[:TO]-(h)-[:TO]->(:Leaf)")).await;
        stays(&sought, 1).await;
        stays("MATCH (:Hub {id: 0})-->(n) RETURN count(n)", 2 * id).await;
        let properties = [("single".to_owned(), kotoba_db_cluster::Value::Int(id))].into();
        node.execute_operation(Operation::CreateNode { properties }).await.expect("it is written");
        stays("MATCH (n) RETURN count(n.single)", id).await;
    }
    reading.abort();
    assert!(reading.await.is_err_and(|ended| ended.is_cancelled()));
}

/// Entries that the node has appended to its logs.
fn appended(node: &KotobaCluster) -> u64 {
    let (mut stream, mut answer) = (TcpStream::connect(node.address().unwrap()).unwrap(), String::new());
    stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
    stream.read_to_string(&mut answer).unwrap();
    let count =
        answer.lines().find_map(|line| line.strip_prefix("kotoba_raft_proposals_total ")?.parse().ok());
    count.unwrap_or_else(|| panic!("{answer}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_commits_without_locks_while_nothing_that_was_read_may_have_changed() {
    let cluster = Cluster::of(1).await;
    let node = cluster.node(0);
    rows(&node, "UNWIND range(0, 9) AS id CREATE (:P {id: id})").await;
    let link = |a, b| format!("MATCH (a:P {{id: {a}}}), (b:P {{id: {b}}}) CREATE (a)-[:R]->(b)");
    let mut entries = Vec::new();
    for _ in 0..9 {
        let mut transaction = node.begin().await.unwrap();
        transaction.run(&link(0, 1), Parameters::new()).await.unwrap();
        // It has read no edges.
        rows(&node, &link(1, 0)).await;
        let before = appended(&node);
        transaction.commit().await.unwrap();
        entries.push(appended(&node) - before);
    }
    // With locks there are at least two. The node's own entries may come between.
    entries.sort_unstable();
    assert_eq!(entries[4], 1, "{entries:?}");
    let mut transaction = node.begin().await.unwrap();
    transaction.run("MATCH (n:P {id: 9}) DELETE n", Parameters::new()).await.unwrap();
    let before = appended(&node);
    transaction.commit().await.unwrap();
    assert!(appended(&node) - before >= 2, "single writes of edges rely on the lock");
    for (statement, meanwhile) in [
        (link(2, 3), "MATCH (n:P {id: 3}) DELETE n".to_owned()),
        ("MATCH (n:P {id: 4}) DELETE n".to_owned(), link(2, 4)),
        ("MERGE (:P {id: 10})".to_owned(), "CREATE (:P {id: 10})".to_owned()),
        ("MATCH (a:P {id: 5}), (b:P {id: 6}) MERGE (a)-[:R]->(b)".to_owned(), link(5, 6)),
    ] {
        let mut transaction = node.begin().await.unwrap();
        transaction.run(&statement, Parameters::new()).await.unwrap();
        rows(&node, &meanwhile).await;
        let refusal = transaction.commit().await.err().map(|error| error.code());
        assert_eq!(refusal, Some(ErrorCode::Conflict), "{statement}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_of_one_node_merge_each_node_and_relationship_once() {
    let cluster = Cluster::of(1).await;
    let merging = (0..6).map(|_| {
        let node = cluster.node(0);
        tokio::spawn(async move {
            for id in 0..30 {
                rows(&node, &format!("MERGE (:P {{id: {id}}})")).await;
                rows(&node, &format!("MATCH (a:P {{id: {id}}}), (b:P {{id: 0}}) MERGE (a)-[:ONE]->(b)"))
                    .await;
                rows(&node, &format!("MATCH (a:P {{id: {id}}}), (b:P {{id: 0}}) CREATE (a)-[:EACH]->(b)"))
                    .await;
            }
        })
    });
    futures_util::future::try_join_all(merging).await.unwrap();
    for (pattern, count) in [("(:P)", 30), ("()-[:ONE]->()", 30), ("()-[:EACH]->()", 180)] {
        assert_eq!(
            number(&cluster.node(0), &format!("MATCH {pattern} RETURN count(*)")).await,
            count,
            "{pattern}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_finds_from_memory_the_nodes_that_have_a_value_now() {
    let cluster = Cluster::of(1).await;
    let node = cluster.node(0);
    for (change, count) in [
        ("CREATE (:P {x: 1})", 1),
        ("CREATE (:Q {x: 1}), (:P {y: 1})", 1),
        ("MATCH (n:P {x: 1}) SET n.x = 2", 0),
        ("MATCH (n:Q) SET n:P", 1),
        ("UNWIND range(1, 30) AS i CREATE (:P {x: 1.0})", 31),
        ("MATCH (n:P) DELETE n", 0),
    ] {
        rows(&node, change).await;
        // From the third reader on the snapshot is shared.
        for statement in ["MATCH (n:P {x: 1})", "UNWIND [1] AS x MATCH (n:P {x: x})"].repeat(3) {
            assert_eq!(number(&node, &format!("{statement} RETURN count(n)")).await, count, "{change}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_another_label_with_the_same_value_is_not_read_by_a_look_up() {
    let cluster = Cluster::of(1).await;
    let node = cluster.node(0);
    rows(&node, "CREATE (:A {id: 1}), (:B {id: 1})").await;
    let find = "MATCH (a:A {id: 1})";
    for (statement, meanwhile, refusal) in [
        (format!("{find} SET a.x = 1"), "SET b.y = 1", None),
        (format!("{find} SET a.x = 2"), "SET b.y = 2", None),
        (format!("{find} SET a.x = 3"), "SET b.y = 3", None),
        // Unless it is read for itself, before or afterwards, or comes to have the label.
        (
            format!("MATCH (b:B {{id: 1}}) WITH b {find} SET a.x = 10 + b.y"),
            "SET b.y = 4",
            Some(ErrorCode::Conflict),
        ),
        (
            format!("{find} WITH a MATCH (b:B {{id: 1}}) SET a.x = b.y"),
            "SET b.y = 5",
            Some(ErrorCode::Conflict),
        ),
        (format!("{find} SET a.x = 6"), "SET b:A", Some(ErrorCode::Conflict)),
    ] {
        let mut transaction = node.begin().await.unwrap();
        transaction.run(&statement, Parameters::new()).await.unwrap();
        rows(&node, &format!("MATCH (b:B {{id: 1}}) {meanwhile}")).await;
        assert_eq!(transaction.commit().await.err().map(|error| error.code()), refusal, "{statement}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_may_write_more_in_a_partition_than_a_log_entry_holds() {
    let cluster = Cluster::with_partitions(3, 1).await;
    let text = Parameters::from([("text".into(), Value::String("x".repeat(100_000).into()))]);
    let create = "UNWIND range(1, 100) AS i CREATE (:Page {i: i, text: $text})";
    cluster.node(0).query(create, text).await.expect("it commits");
    assert_eq!(number(&cluster.node(1), "MATCH (p:Page) RETURN sum(size(p.text))").await, 10_000_000);
    rows(&cluster.node(2), "MATCH (p:Page) SET p.i = -p.i").await;
    assert_eq!(number(&cluster.node(0), "MATCH (p:Page) RETURN sum(p.i)").await, -5050);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entity_beyond_the_size_limit_is_refused() {
    let cluster = Cluster::with_partitions(3, 1).await;
    let text = |bytes| Parameters::from([("text".into(), Value::String("x".repeat(bytes).into()))]);
    rows(&cluster.node(0), "CREATE (:Old)-[:OLD]->()").await;
    for statement in [
        "CREATE ({text: $text})",
        "CREATE ()-[:NEW {text: $text}]->()",
        "CREATE (n) SET n.text = $text",
        "MATCH (n:Old) SET n.text = $text",
        "MATCH ()-[r:OLD]->() SET r.text = $text",
    ] {
        let refusal = cluster.node(0).query(statement, text(ENTITY_BYTES_MAX)).await.unwrap_err();
        assert!(refusal.to_string().contains("4194304 are possible"), "{statement}: {refusal}");
    }
    // The largest write has two blocks. Two of the nodes forward it.
    for node in 0..3 {
        let statement = "CREATE (n:Large {text: $text}) SET n.i = 1";
        cluster.node(node).query(statement, text(ENTITY_BYTES_MAX - 256)).await.expect("it commits");
    }
    assert_eq!(number(&cluster.node(0), "MATCH (n) RETURN count(n)").await, 5);
}

/// Eight clients run these statements 12 times each, without retries. Returns the results of the last statements that committed.
async fn contend(statements: &'static [&'static str]) -> Vec<i64> {
    let cluster = Cluster::of(3).await;
    rows(&cluster.node(0), "CREATE (:Counter {k: 1, n: 0})").await;
    let client = async |client| {
        let (node, mut results) = (cluster.node(client), Vec::new());
        for _ in 0..12 {
            let (mut transaction, mut last) = (node.begin().await.expect("it begins"), Value::Null);
            let attempt = async {
                for statement in statements {
                    let table = transaction.run(statement, [("last".into(), last.clone())].into()).await?;
                    last = table.rows[0][0].clone();
                }
                transaction.commit().await
            };
            match (attempt.await, last) {
                (Ok(()), Value::Integer(result)) => results.push(result),
                (Err(error), _) if error.code() == ErrorCode::Conflict => {}
                other => panic!("{other:?}"),
            }
        }
        results
    };
    let mut results = futures_util::future::join_all((0..8).map(client)).await.concat();
    results.sort_unstable();
    let count = results.len() as i64;
    assert_eq!(results, Vec::from_iter(1..=count), "each commit saw the one before");
    assert_eq!(number(&cluster.node(0), "MATCH (c:Counter) RETURN c.n").await, count);
    let orders = number(&cluster.node(0), "MATCH (o:Order) RETURN count(o)").await;
    assert_eq!(orders, if statements[0].contains("Order") { count } else { 0 });
    results
}

/// Optimistic clients would lose seven commits of eight. Only those abort that began before the key was hot.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn transactions_queue_for_a_hot_counter() {
    const INCREMENT: &str = "MATCH (c:Counter {k: 1}) SET c.n = c.n + 1 RETURN c.n";
    for statements in [
        &[INCREMENT][..],
        &["CREATE (:Order) RETURN 0", INCREMENT],
        &["MATCH (c:Counter {k: 1}) RETURN c.n", "MATCH (c:Counter {k: 1}) SET c.n = $last + 1 RETURN c.n"],
    ] {
        let committed = contend(statements).await.len();
        assert!(committed >= 64, "{committed} of 96 committed: {statements:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_writer_commits_beside_short_ones_that_never_pause() {
    let cluster = Cluster::of(3).await;
    rows(&cluster.node(0), "UNWIND range(0, 999) AS k CREATE (:Person {k: k, visits: 0})").await;
    let (visits, is_over) = (AtomicU64::new(0), AtomicBool::new(false));
    let short = (1..3).map(async |node| {
        while !is_over.load(Relaxed) {
            let k = visits.fetch_add(1, Relaxed) % 1000;
            rows(&cluster.node(node), &format!("MATCH (p:Person {{k: {k}}}) SET p.visits = p.visits + 1"))
                .await;
        }
    });
    let long = async {
        let committed =
            cluster.node(0).query("MATCH (p:Person) SET p.checked = true", Parameters::new()).await;
        is_over.store(true, Relaxed);
        committed.expect("it is not starved");
    };
    tokio::join!(futures_util::future::join_all(short), long);
    let totals =
        rows(&cluster.node(1), "MATCH (p:Person {checked: true}) RETURN count(p), sum(p.visits)").await;
    assert_eq!(totals, [[1000, visits.into_inner() as i64].map(Value::Integer)]);
}
