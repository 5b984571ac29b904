//! Search indexes on real nodes: killed leaders, restarts, damaged files and dropped definitions.

use std::{path::PathBuf, time::Duration};

use kotoba_db_cluster::{Parameters, client::Client, error::ClusterError, query::Value};

use crate::{
    harness::{Cluster, Group, WAIT_TIMEOUT, eventually},
    metrics::{scrape, series},
};

/// Note `i` at its `$version`.
const SET: &str = "SET n.text = 'note v' + $version + ' ' + ['otter', 'heron', 'newt'][(n.i + $version) % 3],
    n.v = [n.i * 1.01 + $version % 7, $version % 5]";
/// Whether each search equals a scan.
const COMPARISONS: [&str; 2] = [
    "CALL db.index.fulltext.queryNodes('words', 'otter') YIELD node WITH node.i AS i ORDER BY i WITH collect(i) AS found
     RETURN found <> [] AND found = COLLECT { MATCH (n:Note) WHERE n.text ENDS WITH 'otter' RETURN n.i ORDER BY n.i }",
    "CALL db.index.vector.queryNodes('near', 9, [20, 1]) YIELD score WITH collect(score) AS found
     RETURN size(found) = 9 AND found = COLLECT {
         MATCH (n:Note) RETURN vector.similarity.euclidean(n.v, [20, 1]) AS score ORDER BY score DESC LIMIT 9 }",
];

fn version(number: i64) -> Parameters {
    [("version".into(), Value::Integer(number))].into()
}

async fn start() -> (Cluster, Client) {
    let cluster = Cluster::start(4).await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    for statement in [
        "CREATE FULLTEXT INDEX words IF NOT EXISTS FOR (n:Note) ON EACH [n.text]",
        "CREATE VECTOR INDEX near IF NOT EXISTS FOR (n:Note) ON n.v
         OPTIONS {indexConfig: {`vector.similarity_function`: 'euclidean'}}",
        &format!("UNWIND range(0, 199) AS i MERGE (n:Note {{i: i}}) {SET}"),
    ] {
        // A new cluster reaches its feature level a moment after it serves.
        let run = async || client.cypher(statement, &version(0)).await.map_err(|error| error.to_string());
        eventually("index", WAIT_TIMEOUT, run).await;
    }
    let clash =
        client.cypher("CREATE INDEX near FOR (n:Note) ON (n.text)", &Parameters::new()).await.unwrap_err();
    assert!(clash.what().contains("is named near"), "{clash}");
    (cluster, client)
}

async fn client_of(cluster: &Cluster, node: usize) -> Client {
    Client::connect(vec![cluster.nodes[node].address.clone()], Default::default()).await.unwrap()
}

/// Compares searches with scans without a write, and after one that is rolled back. A write after the searches would conflict.
async fn compare(client: &Client, number: i64) -> Result<(), ClusterError> {
    let mut session = client.statements().await?;
    for write in ["RETURN 1".to_owned(), format!("MATCH (n:Note) WHERE n.i % 9 = 2 {SET}")] {
        session.begin().await?;
        session.query(&write, &version(number)).await?;
        for comparison in COMPARISONS {
            let rows = session.query(comparison, &Parameters::new()).await?.rows;
            assert_eq!(rows, [[Value::Boolean(true)]], "{comparison}");
        }
        session.roll_back().await?;
    }
    Ok(())
}

fn metric(cluster: &Cluster, node: usize, name: &str) -> f64 {
    series(&scrape(&cluster.addresses()[node]).1)[&*format!("kotoba_search_index_{name}_total")]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn indexes_and_the_projection_outlive_repartitionings() {
    let (cluster, client) = crate::history::start_alone(2, "").await;
    let rows = async |statement: &str| client.cypher(statement, &version(0)).await.unwrap().rows;
    let projections = || series(&scrape(&cluster.addresses()[0]).1)["kotoba_projection_builds_total"];
    rows("CREATE FULLTEXT INDEX words FOR (n:Note) ON EACH [n.text]").await;
    rows("CALL db.awaitIndexes()").await;
    rows("UNWIND range(1, 200) AS i CREATE (:Note {text: 'old'})-[:R]->()").await;
    let counts = "RETURN COUNT { CALL db.index.fulltext.queryNodes('words', 'old') YIELD node RETURN node }, \
                  COUNT { (:Note)-->() }";
    for (left, partitions) in [(200, 3), (199, 1)] {
        assert_eq!(rows(counts).await, [[left, left].map(Value::Integer)]);
        eventually("a projection", WAIT_TIMEOUT, async || {
            (projections() > 0.0).then_some(()).ok_or_else(String::new)
        })
        .await;
        rows("MATCH (n:Note) WITH n LIMIT 1 DETACH DELETE n").await;
        rows(&format!("ALTER DATABASE neo4j SET OPTION partitions {partitions}")).await;
    }
    assert_eq!(rows(counts).await, [[198, 198].map(Value::Integer)]);
    let hits = || series(&scrape(&cluster.addresses()[0]).1)["kotoba_projection_hits_total"];
    let before = hits();
    assert_eq!(rows("MATCH (n:Note)-->()<--(n) RETURN count(*)").await, [[Value::Integer(0)]]);
    assert_eq!(
        [hits() - before, projections(), metric(&cluster, 0, "builds")].map(|count| count as u64),
        [1; 3]
    );
    cluster.finish();
}

fn index_files(cluster: &Cluster, node: usize) -> Vec<PathBuf> {
    let entries = |path: PathBuf| path.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    entries(cluster.nodes[node].data_dir.join("search")).flat_map(entries).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn searches_equal_scans_and_find_each_acknowledged_write_while_leaders_die() {
    let (mut cluster, client) = start().await;
    let writer = client.clone();
    let writing = tokio::spawn(async move {
        let statement =
            format!("MATCH (n:Note) WHERE n.i % 11 = $version % 11 AND n.i > 0 AND n.i % 9 <> 2 {SET}");
        for number in 1000..1_000_000 {
            // Its outcome may be unknown.
            drop(writer.cypher(&statement, &version(number)).await);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    for (number, group) in (1..).zip([Group::Partition(0), Group::Meta, Group::Partition(3)]) {
        let victim = cluster.leader_of(group).await;
        cluster.kill(victim);
        for is_back in [false, true] {
            if is_back {
                cluster.launch(victim);
                cluster.until_serving().await;
            }
            let (number, write) =
                (10 * number + i64::from(is_back), format!("MATCH (n:Note {{i: 0}}) {SET}"));
            let write =
                async || client.cypher(&write, &version(number)).await.map_err(|error| error.to_string());
            eventually("write", WAIT_TIMEOUT, write).await;
            for node in cluster.running() {
                let reader = client_of(&cluster, node).await;
                let search = async || {
                    let find =
                        "CALL db.index.fulltext.queryNodes('words', 'v' + $version) YIELD node RETURN node.i";
                    assert_eq!(reader.cypher(find, &version(number)).await?.rows, [[Value::Integer(0)]]);
                    compare(&reader, 500 + number).await
                };
                eventually("search", WAIT_TIMEOUT, async || {
                    search().await.map_err(|error| error.to_string())
                })
                .await;
            }
        }
    }
    writing.abort();
    assert!(cluster.running().into_iter().all(|node| metric(&cluster, node, "hits") > 0.0));
    cluster.finish();
}

#[cfg(feature = "fulltext")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn index_files_outlive_a_restart_are_rebuilt_when_damaged_and_go_with_their_index() {
    let (mut cluster, client) = start().await;
    let none = Parameters::new();
    for (number, builds) in [(1, 0.0), (2, 2.0)] {
        client_of(&cluster, 0).await.cypher("CALL db.awaitIndexes()", &none).await.unwrap();
        let is_saved = async || {
            let files = index_files(&cluster, 0);
            files.iter().any(|file| file.ends_with("vectors")).then_some(()).ok_or(format!("{files:?}"))
        };
        eventually("save", WAIT_TIMEOUT, is_saved).await;
        cluster.kill(0);
        for file in index_files(&cluster, 0).into_iter().filter(|_| builds > 0.0) {
            let mut bytes = std::fs::read(&file).unwrap();
            let middle = bytes.len() / 2;
            bytes.iter_mut().skip(middle).take(1).for_each(|byte| *byte ^= 4);
            std::fs::write(file, bytes).unwrap();
        }
        let write = format!("MATCH (n:Note) WHERE n.i % 2 = 0 {SET}");
        let write = async || client.cypher(&write, &version(number)).await.map_err(|error| error.to_string());
        eventually("write", WAIT_TIMEOUT, write).await;
        cluster.launch(0);
        cluster.until_serving().await;
        let reader = client_of(&cluster, 0).await;
        let is_served = async || {
            let hits = metric(&cluster, 0, "hits");
            compare(&reader, 3).await.map_err(|error| error.to_string())?;
            (metric(&cluster, 0, "hits") == hits + 4.0).then_some(()).ok_or("a search has scanned".to_owned())
        };
        eventually("search", WAIT_TIMEOUT, is_served).await;
        assert_eq!(metric(&cluster, 0, "builds"), builds);
    }
    cluster.kill(2);
    for statement in ["DROP INDEX words IF EXISTS", "DROP INDEX near IF EXISTS"] {
        let run = async || client.cypher(statement, &none).await.map_err(|error| error.to_string());
        eventually("drop", WAIT_TIMEOUT, run).await;
    }
    cluster.launch(2);
    let are_gone = async || {
        let files = Vec::from_iter((0..3).flat_map(|node| index_files(&cluster, node)));
        files.is_empty().then_some(()).ok_or(format!("{files:?}"))
    };
    eventually("deletion", WAIT_TIMEOUT, are_gone).await;
    cluster.finish();
}
