//! A database without a stated partition count begins with one, and is repartitioned when more nodes can share it.

use std::{
    io::Read as _,
    process::{Command, Stdio},
    time::Duration,
};

use kotoba_db_cluster::{client::Client, query::Value};

use crate::{
    command::{Killed, without_settings},
    harness::{AUTOMATIC, Cluster, WAIT_TIMEOUT, eventually},
    history::{rows, start_alone},
    load::Load,
};

/// Each database's name, partition count, and whether that is automatic.
async fn counts(client: &Client) -> String {
    let listing = "SHOW DATABASES YIELD name, partitions, automaticPartitions WHERE name <> 'system' \
                   RETURN name + ' ' + toString(partitions) + ' ' + toString(automaticPartitions) AS line";
    Vec::from_iter(rows(client, listing).await.iter().map(|row| text(&row[0]))).join(", ")
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.to_string(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fourth_node_gets_a_share_of_the_databases_without_a_stated_count() {
    let mut cluster = Cluster::start(AUTOMATIC).await;
    let client = cluster.client(Duration::from_secs(30)).await;
    for statement in [
        "CALL db.settings.set('repartition_after', '1s')",
        "CALL db.settings.set('repartition_above_mib', 1)",
        "CREATE DATABASE large",
        "CREATE DATABASE small",
        "CREATE DATABASE stated OPTIONS {partitions: 1}",
    ] {
        rows(&client, statement).await;
    }
    for database in ["stated", "large", "neo4j"] {
        let text = "reduce(text = '', j IN range(1, 300) | text + randomUUID())";
        rows(&client, &format!("USE {database} UNWIND range(1, 200) AS i CREATE (:Text {{text: {text}}})"))
            .await;
    }
    assert_eq!(counts(&client).await, "neo4j 1 true, large 1 true, small 1 true, stated 1 false");

    let load = Load::start(&cluster, 2, 2).await;
    let fourth = cluster.add_node("n4");
    cluster.launch(fourth);
    eventually("two repartitionings", 3 * WAIT_TIMEOUT, async || {
        let counts = counts(&client).await;
        (counts == "neo4j 12 true, large 12 true, small 1 true, stated 1 false").then_some(()).ok_or(counts)
    })
    .await;
    load.until_more(None, 20).await;
    let ledgers = load.stop().await;
    cluster.check_all(&ledgers).await;
    assert_eq!(rows(&client, "USE large MATCH (n:Text) RETURN 1").await.len(), 200);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_and_backups_keep_whether_the_count_is_stated() {
    let (mut cluster, client) = start_alone(AUTOMATIC, "").await;
    let backup = cluster.path("backup").display().to_string();
    rows(&client, "CREATE ()").await;
    rows(&client, "CREATE DATABASE branch FROM neo4j").await;
    rows(&client, "CREATE DATABASE fixed FROM neo4j").await;
    rows(&client, "ALTER DATABASE fixed SET OPTION partitions 1").await;
    rows(&client, "CREATE DATABASE freed OPTIONS {partitions: 2}").await;
    rows(&client, "ALTER DATABASE freed REMOVE OPTION partitions").await;
    let saved = "neo4j 1 true, branch 1 true, fixed 1 false, freed 2 true";
    assert_eq!(counts(&client).await, saved);

    cluster.command(&["backup", &backup]).await.success();
    cluster.command(&["load", &backup, "loaded"]).await.success();
    cluster.command(&["load", &backup, "stated", "--partitions=1"]).await.success();
    assert_eq!(counts(&client).await, format!("{saved}, loaded 1 true, stated 1 false"));

    for (flags, expected) in
        [(&[][..], saved.to_owned()), (&["--partitions=1"], saved.replacen("true", "false", 1))]
    {
        cluster.terminate(0).await;
        cluster.wipe(0);
        let line = cluster.command_line(0);
        let words = ["restore", &backup]
            .into_iter()
            .chain(line.iter().map(String::as_str))
            .chain(flags.iter().copied());
        crate::command::run(&Vec::from_iter(words)).await.success();
        cluster.launch(0);
        cluster.until_serving().await;
        assert_eq!(counts(&cluster.client(Duration::from_secs(30)).await).await, expected);
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cursor_within_a_commit_outlives_repartitionings() {
    let (cluster, client) = start_alone(3, "").await;
    rows(&client, "UNWIND range(1, 30) AS i CREATE ()-[:R]->()").await;
    let all = rows(&client, "CALL db.changes(0) YIELD cursor, elementId").await;
    assert_eq!(all.len(), 90);
    for partitions in [1, 5] {
        rows(&client, &format!("ALTER DATABASE neo4j SET OPTION partitions {partitions}")).await;
        for read in [1, 37, 60, 75] {
            let rest = format!("CALL db.changes('{}') YIELD cursor, elementId", text(&all[read - 1][0]));
            assert_eq!(rows(&client, &rest).await, all[read..]);
        }
    }
    cluster.finish();
}

/// The export stalls on its full pipe: among the nodes, and then among the relationships.
#[tokio::test(flavor = "multi_thread")]
async fn an_export_outlives_repartitionings() {
    let (cluster, client) = start_alone(9, "").await;
    let create = "UNWIND range(1, 2000) AS i WITH i, reduce(text = '', j IN range(1, 30) | text + '0123456789') AS text \
                  CREATE ({i: i, text: text})-[:R {i: i, text: text}]->()";
    rows(&client, create).await;
    let expected = cluster.export().await;
    let mut command = Command::new(crate::program());
    without_settings(
        command.args(["export", "--endpoints", &cluster.nodes[0].address]).stdout(Stdio::piped()),
    );
    let mut export = Killed(command.spawn().unwrap());
    let (mut pipe, mut exported) = (export.0.stdout.take().unwrap(), String::new());
    for (bytes, partitions) in [(100_000, 14), (950_000, 4)] {
        (&mut pipe).take(bytes).read_to_string(&mut exported).unwrap();
        rows(&client, &format!("ALTER DATABASE neo4j SET OPTION partitions {partitions}")).await;
    }
    pipe.read_to_string(&mut exported).unwrap();
    assert!(export.0.wait().unwrap().success());
    let mut lines = Vec::from_iter(exported.lines().map(crate::checks::canonical));
    lines.sort();
    assert!(lines.iter().eq(&expected), "{} lines of {}", lines.len(), expected.len());
    cluster.finish();
}

/// The export stalls on its full pipe until the layout in which it began is deleted.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_cypher_export_outlives_its_layout() {
    let (cluster, client) = start_alone(1, "").await;
    let create = "UNWIND range(1, 2000) AS i WITH i, reduce(text = '', j IN range(1, 300) | text + '0123456789') AS text \
                  CREATE ({i: i, text: text})-[:R {i: i, text: text}]->()";
    rows(&client, create).await;
    let mut command = Command::new(crate::program());
    command.args(["export", "--format=cypher", "--endpoints", &cluster.nodes[0].address]);
    without_settings(command.stdout(Stdio::piped()));
    let mut export = Killed(command.spawn().unwrap());
    let (mut pipe, mut exported) = (export.0.stdout.take().unwrap(), String::new());
    (&mut pipe).take(100_000).read_to_string(&mut exported).unwrap();
    rows(&client, "ALTER DATABASE neo4j SET OPTION partitions 3").await;
    tokio::time::sleep(Duration::from_secs(70)).await;
    pipe.read_to_string(&mut exported).unwrap();
    assert!(export.0.wait().unwrap().success());
    assert_eq!(["{id: ", "{from: "].map(|row| exported.matches(row).count()), [4000, 2000]);
    cluster.finish();
}
