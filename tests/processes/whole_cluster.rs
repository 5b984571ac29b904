//! A command without `--database` covers every database, or is refused. An export is one snapshot.

use std::fs;

use kotoba_db_cluster::query::Value;

use crate::{
    backup::restore,
    command::run,
    harness::{Cluster, WAIT_TIMEOUT, eventually},
    history::{rows, start, start_alone},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_has_all_databases_with_their_roles_and_quotas() {
    let (mut cluster, client) = start_alone(2, "").await;
    for statement in
        ["CREATE DATABASE acme FROM neo4j OPTIONS {quotaMiB: 9}", "USE acme CREATE (), ()", "CREATE ()"]
    {
        rows(&client, statement).await;
    }
    rows(&client, "CREATE USER boss SET PASSWORD 'long enough'").await;
    let (password, backup) = (cluster.path("password").display().to_string(), cluster.path("nightly"));
    fs::write(&password, "long enough").unwrap();
    let command = async |cluster: &Cluster, user, words: &[&str]| {
        cluster
            .command(&[words, &["--user", user, "--password-file", &password, "--output=json"]].concat())
            .await
    };
    for statement in
        ["CREATE USER app SET PASSWORD 'long enough'", "GRANT ROLE reader ON DATABASE acme TO app"]
    {
        command(&cluster, "boss", &["query", statement]).await.success();
    }
    let saved = command(&cluster, "boss", &["backup", &backup.to_string_lossy()]).await.success();
    assert_eq!(saved.json()["further_databases"][0], "acme");
    let verified = command(&cluster, "boss", &["verify"]).await.success();
    assert_eq!(verified.json()["further_databases"]["acme"]["equal"], true);

    assert_eq!(cluster.terminate(0).await, 0);
    run(&["recover", "plan", &cluster.nodes[0].data_dir.to_string_lossy()]).await.refused(2, "KDB-0001");
    cluster.wipe(0);
    restore(&backup, &cluster, 0).await.success();
    cluster.launch(0);
    let counted = eventually("the restored database", WAIT_TIMEOUT, async || {
        let counted = command(&cluster, "app", &["query", "USE acme MATCH (n) RETURN count(n) AS n"]).await;
        if counted.code == 0 { Ok(counted.stdout) } else { Err(counted.stderr) }
    })
    .await;
    assert!(counted.contains('2'), "{counted}");
    assert_ne!(command(&cluster, "app", &["query", "MATCH (n) RETURN n"]).await.code, 0);
    let quota = command(&cluster, "boss", &["query", "SHOW DATABASE acme YIELD quotaMiB, branchOf"]).await;
    assert!(quota.stdout.contains('9') && quota.stdout.contains("neo4j"), "{quota:?}");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retention_holds_for_all_databases_but_those_with_their_own() {
    let (cluster, client) = start_alone(1, "").await;
    for name in ["early", "own", "legal"] {
        rows(&client, &format!("CREATE DATABASE {name}")).await;
    }
    cluster.command(&["retention", "400d", "--database=own"]).await.success();
    cluster.command(&["retention", "forever", "--database=legal"]).await.success();
    cluster.command(&["retention", "30d"]).await.success();
    rows(&client, "CREATE DATABASE late").await;
    let periods = async |words: &[&str]| {
        let all = cluster.command(&[&["retention", "--output=json"], words].concat()).await.success().json();
        ["early", "late", "own", "legal"]
            .map(|name| all["further_databases"][name]["period"].as_str().unwrap_or("").to_owned())
    };
    assert_eq!(periods(&[]).await, ["P30D", "P30D", "P400D", ""]);
    assert_eq!(periods(&["forever"]).await, ["", "", "P400D", ""]);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_beside_a_writer_has_whole_transactions() {
    let (cluster, client) = start(8).await;
    cluster.command(&["node", "create", "--key=bank", "balance:=0"]).await.success();
    rows(&client, "UNWIND range(0, 49) AS i CREATE (:Account {id: i, balance: 0})").await;
    let writing = async {
        for round in 0.. {
            let transfer = format!(
                "MATCH (a:Account {{id: {}}}), (b) WHERE b.id IS NULL AND b.balance IS NOT NULL \
                 SET a.balance = a.balance - 7, b.balance = b.balance + 7 CREATE (a)-[:PAID]->() RETURN b.balance",
                round % 50
            );
            assert_eq!(rows(&client, &transfer).await, [[Value::Integer(7 * (round + 1))]]);
        }
    };
    let exporting = async {
        let mut sizes = Vec::new();
        while sizes.len() < 5 || sizes.first() == sizes.last() {
            let export = cluster.command(&["export"]).await.success().stdout;
            let lines = Vec::from_iter(
                export.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap()),
            );
            let has_node = |name: &serde_json::Value| lines.iter().any(|line| line["node"] == *name);
            assert_eq!(
                lines.iter().filter_map(|line| line["properties"]["balance"].as_i64()).sum::<i64>(),
                0
            );
            assert!(has_node(&"bank".into()) && lines.iter().filter_map(|line| line.get("to")).all(has_node));
            sizes.push(lines.len());
        }
    };
    tokio::select! {
        biased;
        () = exporting => {}
        () = writing => {}
    }
    cluster.finish();
}
