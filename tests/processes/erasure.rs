//! After `erase`, the data is in no file of any node.

use std::path::{Path, PathBuf};

use crate::{
    harness::{Cluster, WAIT_TIMEOUT, eventually},
    history::{integer, now, rows, start, start_alone, text, until_ok},
};

/// No four bytes of these occur elsewhere, so LZ4 keeps the first one in each block of a table as it is.
const ERASED: &str = "qzjxwvkqpzgx7jvq9wkzq";
const KEPT: &str = "hbyfmuh3ybmfu5hdyfbm";

pub(crate) fn files_below(path: &Path) -> Vec<PathBuf> {
    match path.read_dir() {
        Ok(entries) => entries.flatten().flat_map(|entry| files_below(&entry.path())).collect(),
        Err(_) => vec![path.to_owned()],
    }
}

pub(crate) fn files_with(marker: &str, path: &Path) -> Vec<PathBuf> {
    let has_marker =
        |file: &PathBuf| String::from_utf8_lossy(&std::fs::read(file).unwrap_or_default()).contains(marker);
    files_below(path).into_iter().filter(has_marker).collect()
}

async fn restart(cluster: &mut Cluster, node: usize) {
    assert_eq!(cluster.terminate(node).await, 0);
    cluster.launch(node);
    cluster.until_serving().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn erased_data_leaves_all_files_and_a_node_that_was_away_follows() {
    let (mut cluster, client) = start(4).await;
    rows(&client, "CREATE FULLTEXT INDEX mails FOR (n:Person) ON EACH [n.mail]").await;
    let create = format!(
        "CREATE (a:Person {{mail: '{ERASED}', notes: reduce(s = '', i IN range(1, 30) | s + ' {ERASED}')}}), (b:Person {{mail: '{ERASED}', i: 2}}),
         (a)-[:KNOWS {{note: '{ERASED}'}}]->(b), (b)-[:KNOWS {{note: '{ERASED}'}}]->(a) RETURN elementId(a), elementId(b)"
    );
    let ids = Vec::from_iter(rows(&client, &create).await[0].iter().map(text));
    rows(&client, "CALL db.awaitIndexes()").await;
    // A stop writes the tables.
    for node in 0..3 {
        restart(&mut cluster, node).await;
    }
    until_ok(&client, "MATCH (n:Person) SET n.seen = true").await;
    rows(&client, &format!("MATCH (n:Person {{i: 2}}) SET n.mail = '{KEPT}'")).await;
    let directories = Vec::from_iter(cluster.nodes.iter().map(|node| node.data_dir.clone()));
    for part in directories.iter().flat_map(|directory| ["tables", "wal"].map(|part| directory.join(part))) {
        assert_ne!(files_with(ERASED, &part), [] as [PathBuf; 0], "{}", part.display());
    }
    // An index stores its terms in an automaton, where no text can be found.
    let indexes = directories.iter().flat_map(|directory| files_below(&directory.join("search")));
    let indexes = Vec::from_iter(indexes.filter(|file| file.is_file()));
    assert!(!indexes.is_empty() || !cfg!(feature = "fulltext"), "there are index files to remove");

    let (mut reader, mails) = (client.statements().await.unwrap(), "MATCH (n:Person) RETURN n.mail");
    reader.begin().await.unwrap();
    reader.query(mails, &Default::default()).await.unwrap();
    let erased = cluster.command(&["erase", &ids[0], "--output", "json"]).await.success().json();
    assert_eq!([&erased["nodes"], &erased["relationships"]], [1, 2]);
    let read = reader.query(mails, &Default::default()).await;
    assert!(!format!("{read:?}").contains(ERASED), "{read:?}");
    cluster.kill(2);
    until_ok(&client, "MATCH (n) RETURN count(n)").await;
    let pending = cluster.command(&["erase", &ids[1], "--history-only"]).await;
    assert!(pending.code == 3 && pending.stderr.contains(&cluster.nodes[2].id), "{pending:?}");
    for directory in &directories[..2] {
        assert_eq!(files_with(ERASED, directory), [] as [PathBuf; 0]);
        assert_ne!(files_with(KEPT, &directory.join("tables")), [] as [PathBuf; 0]);
    }
    cluster.launch(2);
    eventually("erasure", WAIT_TIMEOUT, async || match &files_with(ERASED, &directories[2])[..] {
        [] => Ok(()),
        files => Err(format!("{files:?}")),
    })
    .await;
    assert_eq!(indexes.iter().find(|file| file.exists()), None);

    let search =
        |word| format!("CALL db.index.fulltext.queryNodes('mails', '{word}') YIELD node RETURN count(*)");
    assert_eq!([integer(&client, &search(ERASED)).await, integer(&client, &search(KEPT)).await], [0, 1]);
    assert!(!cluster.command(&["changes"]).await.success().stdout.contains(ERASED));
    let backup = cluster.path("backup");
    cluster.command(&["backup", backup.to_str().unwrap()]).await.success();
    assert!(files_with(ERASED, &backup).is_empty() && !files_with(KEPT, &backup).is_empty());
    cluster.until_caught_up(2).await;
    cluster.command(&["verify"]).await.success();
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erasure_follows_a_relationship_through_reverts_and_takes_keys() {
    let (cluster, client) = start_alone(4, "").await;
    rows(&client, &format!("CREATE (:Patient)-[:TREATED {{note: '{ERASED}'}}]->(:Clinic)")).await;
    let before = now(&client).await;
    rows(&client, "MATCH (p:Patient) DETACH DELETE p").await;
    rows(&client, &format!("CALL db.revert({before})")).await;
    rows(&client, "MATCH ()-[r]->() CALL db.erase(r) YIELD relationships RETURN relationships").await;
    rows(&client, &format!("CALL db.revert({before})")).await;
    for past in [String::new(), format!("AS OF {before}")] {
        assert_eq!(integer(&client, &format!("{past} MATCH ()-[r]->() RETURN count(r)")).await, 0);
    }

    let created = cluster.command(&["node", "create", "--key", ERASED]).await.success();
    cluster.command(&["node", "delete", created.stdout.trim()]).await.success();
    assert_eq!(cluster.command(&["erase", ERASED, "--output=json"]).await.success().json()["nodes"], 1);
    let backup = cluster.path("backup");
    cluster.command(&["backup", backup.to_str().unwrap()]).await.success();
    assert_eq!(files_with(ERASED, &backup), [] as [PathBuf; 0]);
    cluster.finish();
}
