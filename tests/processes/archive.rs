//! The archive in a directory: its end at a stop and at a drop, expiry, losses and modes. `tests/operations/archive.py` has restores under load.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use kotoba_db_cluster::{client::Client, query::Value};

use crate::{
    command::{Finished, run},
    harness::{Cluster, Group, WAIT_TIMEOUT, eventually},
    history::{attempt, integer, rows, until_ok},
    metrics::{scrape, series},
};

/// No second round comes within a test.
const RARELY: &[&str] = &["--archive-interval=1h"];
pub(crate) const OFTEN: &[&str] = &["--archive-interval=100ms"];
const EXPIRING: &[&str] = &["--archive-interval=100ms", "--archive-full-interval=1s", "--archive-keep=1s"];

pub(crate) struct Archived {
    pub(crate) cluster: Cluster,
    pub(crate) client: Client,
    archive: PathBuf,
}

impl Archived {
    pub(crate) async fn start(nodes: usize, flags: &[&str]) -> Self {
        let mut cluster = Cluster::prepare(nodes, 2);
        let archive = cluster.path("archive");
        fs::create_dir(&archive).unwrap();
        for node in 0..nodes {
            let mut line = cluster.command_line(node);
            line.push(format!("--archive={}", archive.display()));
            line.extend(flags.iter().map(ToString::to_string));
            cluster.launch_with(node, &line);
        }
        cluster.until_serving().await;
        let client = cluster.client(WAIT_TIMEOUT).await;
        until_ok(&client, "CALL db.timestamp()").await;
        Self { cluster, client, archive }
    }

    pub(crate) async fn command(&self, command: &str, words: &[&str]) -> Finished {
        run(&[&["archive", command, self.archive.to_str().unwrap()], words].concat()).await
    }

    /// Makes a backup of a database's newest archived state.
    pub(crate) async fn fetch(&self, database: &str, name: &str) -> PathBuf {
        let backup = self.cluster.path(name);
        self.command("fetch", &[backup.to_str().unwrap(), "--database", database]).await.success();
        backup
    }

    /// Loads that as a new database.
    pub(crate) async fn load(&self, database: &str, name: &str) -> Client {
        let backup = self.fetch(database, name).await;
        self.cluster.command(&["load", backup.to_str().unwrap(), name]).await.success();
        self.client.database(name).await.unwrap()
    }

    pub(crate) async fn until_archived(&self, database: &str) {
        let now = integer(&self.client, &format!("USE {database} CALL db.timestamp()")).await;
        eventually("archive that has the present", WAIT_TIMEOUT, async || {
            let listed = self.command("list", &["--database", database, "--output=json"]).await;
            let end = |listed: &Finished| {
                listed.json()[0]["periods"].as_array()?.last()?["to"]["timestamp"].as_i64()
            };
            (listed.code == 0 && end(&listed) >= Some(now)).then_some(()).ok_or(listed.stdout)
        })
        .await;
    }

    async fn create(&self, database: &str) -> Client {
        rows(&self.client, &format!("CREATE DATABASE {database} OPTIONS {{partitions: 2}}")).await;
        self.client.database(database).await.unwrap()
    }

    /// The folder of the database with an id.
    fn folder(&self, id: u32) -> PathBuf {
        entries(&self.archive)[0].join(id.to_string())
    }

    pub(crate) fn metric(&self, node: usize, name: &str) -> f64 {
        series(&scrape(&self.cluster.nodes[node].address).1)[name]
    }
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    Vec::from_iter(fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path()))
}

pub(crate) async fn until(what: &str, holds: impl Fn() -> bool) {
    eventually(what, WAIT_TIMEOUT, async || holds().then_some(()).ok_or_else(String::new)).await;
}

async fn names(client: &Client) -> Vec<Value> {
    rows(client, "MATCH (p:Person) RETURN p.name ORDER BY p.name").await.concat()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_stops_its_followers_first_archives_all_databases() {
    let mut nodes = Archived::start(3, RARELY).await;
    let acme = nodes.create("acme").await;
    for client in [&nodes.client, &acme] {
        rows(client, "UNWIND range(1, 10) AS i CREATE (:Order {i: i})").await;
    }
    let leader = nodes.cluster.leader_of(Group::Meta).await;
    for step in 1..=3 {
        assert_eq!(nodes.cluster.terminate((leader + step) % 3).await, 0);
    }
    nodes.command("verify", &[]).await.success();
    nodes.cluster.begin_anew();
    let own = &nodes.cluster.nodes[0];
    let flags =
        ["--node-id", &own.id, "--address", &own.address, "--data-dir", own.data_dir.to_str().unwrap()];
    nodes.command("restore", &flags).await.success();
    nodes.cluster.launch(0);
    let client = nodes.cluster.client(WAIT_TIMEOUT).await;
    for database in ["neo4j", "acme"] {
        let count = format!("USE {database} MATCH (o:Order) RETURN count(o)");
        assert_eq!(until_ok(&client, &count).await, [[Value::Integer(10)]], "{database}");
    }
    nodes.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_destroyed_database_is_archived_with_its_last_writes_and_erasures() {
    let nodes = Archived::start(3, RARELY).await;
    let acme = nodes.create("acme").await;
    rows(&acme, "CREATE (:Person {name: 'Ann'}), (:Person {name: 'Bo'})").await;
    rows(&nodes.client, "CREATE DATABASE early FROM acme").await;
    rows(&nodes.client, "DROP DATABASE early").await;
    rows(&nodes.client, "PURGE DATABASE early").await;
    assert_eq!(names(&nodes.load("early", "early-back").await).await.len(), 2);

    rows(&acme, "MATCH (p:Person {name: 'Ann'}) CALL db.erase(p) YIELD nodes RETURN nodes").await;
    rows(&acme, "CREATE (:Person {name: 'Cy'})").await;
    let last = names(&acme).await;
    rows(&nodes.client, "DROP DATABASE acme DESTROY DATA").await;
    assert_eq!(names(&nodes.load("acme", "back").await).await, last);
    nodes.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_erasure_is_archived_when_it_returns_and_says_when_its_bytes_expire() {
    let nodes = Archived::start(1, &[RARELY[0], "--archive-keep=30d"]).await;
    rows(&nodes.client, "CREATE (:Person {name: 'Ann'}), (:Person {name: 'Bo'})").await;
    let erase = "MATCH (p:Person {name: 'Ann'}) CALL db.erase(p) YIELD pending, archivedUntil \
                 RETURN size(pending), duration.inDays(datetime() - duration('PT1H'), archivedUntil).days";
    assert_eq!(rows(&nodes.client, erase).await, [[Value::Integer(0), Value::Integer(32)]]);
    assert_eq!(names(&nodes.load("neo4j", "back").await).await, names(&nodes.client).await);
    nodes.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_waits_for_the_store_and_no_restore_has_what_was_erased_meanwhile() {
    let nodes = Archived::start(1, OFTEN).await;
    let acme = nodes.create("acme").await;
    rows(&acme, "CREATE (:Person {name: 'Ann'}), (:Person {name: 'Bo'})").await;
    nodes.until_archived("acme").await;
    let away = nodes.cluster.path("unmounted");
    fs::rename(&nodes.archive, &away).unwrap();
    let erase =
        "MATCH (p:Person {name: 'Ann'}) CALL db.erase(p) YIELD pending RETURN pending = ['the archive']";
    assert_eq!(rows(&acme, erase).await, [[Value::Boolean(true)]]);
    let last = names(&acme).await;
    rows(&nodes.client, "DROP DATABASE acme DESTROY DATA").await;
    let refusal = attempt(&nodes.client, "PURGE DATABASE acme").await.unwrap_err().what();
    assert!(refusal.contains("the archive lacks its end"), "{refusal}");

    fs::rename(&away, &nodes.archive).unwrap();
    eventually("purge", WAIT_TIMEOUT, async || {
        rows(&nodes.client, "SHOW DROPPED DATABASES").await.is_empty().then_some(()).ok_or_else(String::new)
    })
    .await;
    assert_eq!(names(&nodes.load("acme", "back").await).await, last);
    assert_eq!(nodes.metric(0, "kotoba_archive_objects_lost"), 0.0);
    nodes.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn drops_among_transactions_and_undrops_leave_one_complete_chain() {
    let nodes = Archived::start(3, OFTEN).await;
    let acme = nodes.create("acme").await;
    nodes.until_archived("acme").await;
    let count = "MATCH (n:Row) RETURN count(n)";
    for _ in 0..2 {
        let write = async || while attempt(&acme, "UNWIND range(1, 10) AS i CREATE (:Row)").await.is_ok() {};
        let drop = async {
            nodes.until_archived("acme").await;
            rows(&nodes.client, "DROP DATABASE acme").await;
        };
        tokio::join!(write(), write(), write(), drop);
        // The sealed database is archived while it is kept.
        let checkpoint = || fs::read(nodes.folder(1).join("checkpoint.json")).unwrap();
        let before = checkpoint();
        until("round in the dropped database", || checkpoint() != before).await;
        rows(&nodes.client, "UNDROP DATABASE acme").await;
    }
    let written = until_ok(&acme, count).await;
    rows(&nodes.client, "DROP DATABASE acme DESTROY DATA").await;
    assert_eq!(rows(&nodes.load("acme", "back").await, count).await, written);
    let listed = nodes.command("list", &["--database=acme", "--output=json"]).await.success().json();
    assert_eq!(listed[0]["periods"].as_array().unwrap().len(), 1);
    nodes.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn destroyed_databases_and_unfinished_objects_expire() {
    let nodes = Archived::start(1, EXPIRING).await;
    for database in ["acme", "kept"] {
        nodes.create(database).await;
        nodes.until_archived(database).await;
    }
    let folders = entries(&entries(&nodes.archive)[0]).len();
    let unfinished =
        ["00000000000000000009-0.part#1", "checkpoint.json#2"].map(|name| nodes.folder(0).join(name));
    unfinished.iter().for_each(|path| fs::write(path, "left by a crash").unwrap());
    rows(&nodes.client, "DROP DATABASE kept").await;
    rows(&nodes.client, "DROP DATABASE acme DESTROY DATA").await;
    until("expiry of the destroyed database", || !nodes.folder(1).exists()).await;
    until("expiry of unfinished objects", || unfinished.iter().all(|path| !path.exists())).await;
    assert_eq!(entries(&entries(&nodes.archive)[0]).len(), folders - 1);
    nodes.command("verify", &[]).await.success();
    nodes.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_object_is_reported_and_a_new_full_backup_follows() {
    let nodes = Archived::start(1, OFTEN).await;
    nodes.until_archived("neo4j").await;
    assert_eq!(nodes.metric(0, "kotoba_archive_objects_lost"), 0.0);
    let full_backups = || {
        let is_full = |path: &PathBuf| path.extension().is_some_and(|kind| kind == "full");
        Vec::from_iter(entries(&nodes.folder(0)).into_iter().filter(is_full))
    };
    full_backups().iter().for_each(|path| fs::remove_file(path).unwrap());
    rows(&nodes.client, "CREATE (:Person {name: 'Ann'})").await;
    until("new full backup", || !full_backups().is_empty()).await;
    assert_eq!(nodes.metric(0, "kotoba_archive_objects_lost"), 1.0);
    let status = nodes.cluster.command(&["status"]).await;
    assert!((status.stdout + &status.stderr).contains(".full is missing"));
    assert_eq!(names(&nodes.load("neo4j", "back").await).await.len(), 1);
    nodes.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn other_accounts_have_no_access_even_to_folders_that_were_open() {
    let nodes = Archived::start(1, OFTEN).await;
    nodes.until_archived("neo4j").await;
    let is_private = |path: &PathBuf| path.metadata().map_or(true, |it| it.permissions().mode() & 0o077 == 0);
    let folders = [entries(&nodes.archive).remove(0), nodes.folder(0)];
    assert!(folders.iter().chain(&entries(&folders[1])).all(is_private));
    folders.iter().for_each(|folder| fs::set_permissions(folder, Permissions::from_mode(0o755)).unwrap());
    rows(&nodes.client, "CREATE ()").await;
    until("closed folders", || folders.iter().all(is_private)).await;
    nodes.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_keeps_the_lineage_of_branches_and_the_ids_of_entities() {
    const ENTITIES: &str = "USE nested MATCH (a)-[r]->(b) RETURN [x IN [a, r, b] | [id(x), elementId(x), properties(x)]] ORDER BY id(r)";
    let mut nodes = Archived::start(1, OFTEN).await;
    nodes.create("shop").await;
    rows(&nodes.client, "USE shop CREATE (p:Person)-[r:HAS]->() SET p.name = 'Ann', r.since = 1").await;
    let file = nodes.cluster.path("edges.csv");
    fs::write(&file, "from,to\na,b\nb,c\n").unwrap();
    nodes
        .cluster
        .command(&[
            "import",
            "--database=shop",
            "--type=TO",
            "--missing-nodes=create",
            file.to_str().unwrap(),
        ])
        .await
        .success();
    for statement in
        ["CREATE DATABASE trial FROM shop", "CREATE DATABASE nested FROM trial", "DROP DATABASE trial"]
    {
        rows(&nodes.client, statement).await;
    }
    nodes.until_archived("nested").await;
    rows(&nodes.client, "USE nested MATCH (a)-[r]->() MERGE (a)-[s:ALSO]->(a) SET s.x = 1, r.x = 1").await;
    let before = rows(&nodes.client, ENTITIES).await;
    assert_eq!(before.len(), 6);
    assert_eq!(nodes.cluster.terminate(0).await, 0);

    nodes.cluster.begin_anew();
    let line = nodes.cluster.command_line(0);
    nodes.command("restore", &[&line[0], &line[1], &line[2]]).await.success();
    nodes.cluster.launch(0);
    let client = nodes.cluster.client(WAIT_TIMEOUT).await;
    assert_eq!(until_ok(&client, ENTITIES).await, before);
    for name in 0..8 {
        nodes
            .cluster
            .command(&["node", "create", "--database=nested", &format!("name={name}")])
            .await
            .success();
    }
    let distinct = "USE nested CALL { MATCH (x) RETURN id(x) AS id UNION MATCH ()-[x]->() RETURN id(x) AS id } RETURN count(id)";
    assert_eq!(integer(&client, distinct).await, 5 + 6 + 8);
    let erase = "USE shop MATCH (p:Person) CALL db.erase(p) YIELD erasedIn RETURN 'nested' IN erasedIn";
    assert_eq!(rows(&client, erase).await, [[Value::Boolean(true)]]);
    nodes.cluster.finish();
}
