//! Files become a cluster without passing through a log, and a backup becomes one of another number of partitions.

use std::{collections::BTreeSet, fs, path::Path};

use kotoba_db_cluster::ErrorCode;

use crate::{
    command::{Finished, run},
    harness::{Cluster, WAIT_TIMEOUT, eventually},
    load::{count_to, counter_named},
};

const PEOPLE: &str =
    "id:ID,born:date,:LABEL\nann,1984-10-11,Person\nbob,,Person;Admin\nann,1984-10-11,Person\n";
const KNOWS: &str = "source,target,since\nann,bob,2020\nann,bob,2020\nbob,n7,\n";

fn text(path: &Path) -> &str {
    path.to_str().expect("a path of ours")
}

impl Cluster {
    /// Restores a backup for the only node, and starts it.
    pub(crate) async fn start_from(&mut self, backup: &Path, flags: &[&str]) -> Finished {
        let node = &self.nodes[0];
        let line =
            ["restore", text(backup), "--node-id", &node.id, "--address", &node.address, "--output=json"];
        let restored =
            run(&[&line, &["--data-dir", text(&node.data_dir)][..], flags].concat()).await.success();
        let ready =
            |cluster: &Self| cluster.log_of(0).lines().filter(|line| line.starts_with("ready ")).count();
        let before = ready(self);
        self.launch(0);
        // Its status may need a password.
        eventually("ready node", WAIT_TIMEOUT, async || {
            (ready(self) > before).then_some(()).ok_or_else(String::new)
        })
        .await;
        restored
    }

    async fn lines_of(&self, command: &[&str]) -> BTreeSet<String> {
        self.command(command).await.success().stdout.lines().map(str::to_owned).collect()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_offline_import_makes_the_graph_of_an_online_one() {
    let mut cluster = Cluster::start(4).await;
    let generated = run(&["generate", "--nodes=300", "--edges=900"]).await.success().stdout;
    let paths =
        [("g.jsonl", &generated[..]), ("people.csv", PEOPLE), ("knows.csv", KNOWS)].map(|(name, content)| {
            fs::write(cluster.path(name), content).unwrap();
            cluster.path(name)
        });
    let import = [&["import", "--output=json"][..], &paths.each_ref().map(|path| text(path))].concat();
    let identities = [
        "query",
        "MATCH (a)-[r]->(b) RETURN elementId(a), elementId(r), elementId(b) ORDER BY elementId(r)",
        "--output=json",
    ];
    // It waits for the feature level of labels.
    cluster.command(&identities).await.success();
    let online = cluster.command(&import).await.success().json();
    let expected = (cluster.lines_of(&["export"]).await, cluster.lines_of(&identities).await);

    let backup = cluster.path("backup");
    let to_backup = ["--to-backup", text(&backup), "--partitions=5"];
    let dangling = run(&[&["import", text(&paths[1]), text(&paths[2])][..], &to_backup].concat()).await;
    dangling.refused(1, "KDB-0007");
    assert!(dangling.stderr.contains("knows.csv: line 4: \"n7\"") && !backup.exists(), "{dangling:?}");
    let offline = run(&[&import[..], &to_backup].concat()).await.success().json();
    assert_eq!((&offline["nodes"], &offline["edges"]), (&online["nodes"], &online["edges"]));
    run(&[&import[..], &to_backup].concat()).await.refused(2, "KDB-0002");

    cluster.begin_anew();
    assert_eq!(cluster.start_from(&backup, &[]).await.json()["partitions"], 5);
    assert_eq!((cluster.lines_of(&["export"]).await, cluster.lines_of(&identities).await), expected);
    assert_eq!(cluster.command(&import).await.success().json()["unchanged"], online["operations"]);
    for id in ["n4", "n5"] {
        let node = cluster.add_node(id);
        cluster.launch(node);
    }
    cluster.until_copied(5).await;
    cluster.command(&["verify"]).await.success();
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_constraints_users_and_outcomes_survive_repartitioning() {
    let mut cluster = Cluster::start(8).await;
    for statement in [
        "CREATE CONSTRAINT one FOR (u:U) REQUIRE u.v IS UNIQUE",
        "UNWIND range(1, 40) AS v CREATE (:U {v: v})-[:HAS {v: v}]->(:Item {v: v})",
        "MATCH (u:U)-[r]->() SET u.seen = true, r.v = -r.v",
        "MATCH (i:Item) WHERE i.v % 4 = 0 DETACH DELETE i",
    ] {
        cluster.command(&["query", statement]).await.success();
    }
    let client = cluster.client(WAIT_TIMEOUT).await;
    let counter = client.execute(counter_named("counter"), None).await.unwrap().cid.to_string();
    let session = client.session(Some("repeats".to_owned())).unwrap();
    let first = session.execute_as(5, count_to(&counter, 1), None).await.unwrap();
    session.execute_as(6, count_to(&counter, 2), None).await.unwrap();
    let history = ["node", "history", &counter, "--output=json"];
    let pairs = ["query", "MATCH (u:U)-[r]->(i) RETURN u.v, r.v, i.v ORDER BY u.v", "--output=json"];
    let state = async |cluster: &Cluster| {
        [
            cluster.lines_of(&["export"]).await,
            cluster.lines_of(&history).await,
            cluster.lines_of(&pairs).await,
        ]
    };
    let expected = state(&cluster).await;
    let password = cluster.path("password");
    fs::write(&password, "a long secret").unwrap();
    let as_ann = ["--user=ann", "--password-file", text(&password)];

    let mut digests = BTreeSet::new();
    for partitions in ["1", "8", "3"] {
        cluster.command(&["user", "add", "ann", "--new-password-file", text(&password)]).await.success();
        let backup = cluster.path(&format!("before-{partitions}"));
        cluster.command(&[&["backup", text(&backup)][..], &as_ann].concat()).await.success();
        cluster.begin_anew();
        let restored = cluster.start_from(&backup, &["--partitions", partitions]).await.json();
        digests.insert(restored["repartitioned"]["digest"].as_str().unwrap().to_owned());

        cluster.command(&["export"]).await.refused(1, "KDB-0048");
        cluster.command(&[&["user", "remove", "ann", "--last"][..], &as_ann].concat()).await.success();
        let client = cluster.client(WAIT_TIMEOUT).await;
        assert_eq!(client.partitions().await.unwrap().to_string(), partitions);
        let session = client.session(Some("repeats".to_owned())).unwrap();
        let repeated = session.execute_as(5, count_to(&counter, 1), None).await.unwrap();
        assert_eq!((&repeated.version, repeated.index), (&first.version, first.index));
        let reused = session.execute_as(6, count_to(&counter, 3), None).await.unwrap_err();
        assert_eq!(reused.code(), ErrorCode::RequestReused);
        for breach in [&["query", "CREATE (:U {v: 7})"][..], &["node", "create", "--label=U", "v:=7"]] {
            let refused = cluster.command(breach).await;
            assert!(refused.stderr.contains("KDB-0046"), "{refused:?}");
        }
        assert_eq!(state(&cluster).await, expected, "with {partitions} partitions");
        cluster.command(&["verify"]).await.success();
    }
    assert_eq!(digests.len(), 1, "the history does not depend on the partitions");
    cluster.command(&["query", "MATCH (u:U) SET u.v = u.v + 100"]).await.success();
    cluster.finish();
}
