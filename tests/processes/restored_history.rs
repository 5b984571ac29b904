//! A restored cluster has the times, commits and schema of its backup, and serves the drivers of the old one.

use std::time::Duration;

use tokio::time::sleep;

use crate::{
    bolt::{self, Driver, bookmark_in},
    exclusive::draining::bolt_address,
    harness::WAIT_TIMEOUT,
    history::{attempt, integer, rows, start_alone, wall_clock},
};

const VERSIONS: &str = "MATCH (p:Price) CALL db.history(p) YIELD time, commit RETURN toString(time), commit";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_keeps_times_commits_constraints_and_bookmarks() {
    let (mut cluster, client) = start_alone(4, "").await;
    rows(&client, "CREATE CONSTRAINT one_price FOR (p:Price) REQUIRE p.v IS UNIQUE").await;
    rows(&client, "CREATE (:Price {v: 1})").await;
    sleep(Duration::from_millis(300)).await;
    let then = wall_clock(&client).await;
    sleep(Duration::from_millis(300)).await;
    rows(&client, "DROP CONSTRAINT one_price").await;
    rows(&client, "CREATE INDEX later FOR (p:Price) ON (p.w)").await;
    rows(&client, "MATCH (p:Price) SET p.v = 2").await;
    let (versions, backup) = (rows(&client, VERSIONS).await, cluster.path("backup"));
    cluster.command(&["backup", backup.to_str().unwrap()]).await.success();
    let told =
        Driver::log_on(&bolt_address(&cluster, 0).await, "", "").unwrap().run("CREATE (:Lost)", &[]).unwrap();
    let bookmark = bookmark_in(&told);

    cluster.begin_anew();
    std::fs::create_dir_all(cluster.nodes[0].data_dir.join("lost+found")).unwrap();
    cluster.start_from(&backup, &[]).await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    assert_eq!(rows(&client, VERSIONS).await, versions);
    assert_eq!(integer(&client, &format!("AS OF '{then}' MATCH (p:Price) RETURN p.v")).await, 1);
    let mut driver = Driver::log_on(&bolt_address(&cluster, 0).await, "", "").unwrap();
    driver.run("MATCH (n) RETURN n", &[("bookmarks", [vec![0x91], bolt::text(bookmark)].concat())]).unwrap();

    cluster.begin_anew();
    cluster.start_from(&backup, &["--as-of", &then, "--partitions=2"]).await;
    let client = cluster.client(WAIT_TIMEOUT).await;
    assert_eq!(rows(&client, VERSIONS).await, versions[..1]);
    assert!(
        attempt(&client, "CREATE (:Price {v: 1})")
            .await
            .is_err_and(|error| error.what().contains("one_price"))
    );
    assert_eq!(rows(&client, "SHOW INDEXES YIELD name WHERE name = 'later'").await.len(), 0);
    cluster.finish();
}
