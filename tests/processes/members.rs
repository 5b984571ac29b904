//! Membership changes while clients write.

use std::time::Duration;

use serde_json::Value;

use crate::{
    command::{Finished, run_within},
    harness::{Cluster, Draws},
    load::Load,
};

/// How long a command may take that waits for partitions to move.
const MOVES: Duration = Duration::from_secs(180);
/// Ten election time-outs; a quiet machine measures less than one.
const GAP_MAX: Duration = Duration::from_secs(5);

impl Cluster {
    /// Runs `member ...` to its end, however long partitions take to move.
    pub(crate) async fn member(&self, args: &[&str]) -> Finished {
        let endpoints = self.addresses().join(",");
        let line = [&["member"], args, &["--output", "json", "--endpoints", &endpoints]].concat();
        run_within(&line, MOVES).await
    }

    /// Adds a node as an operator does: announces it, starts it, waits until it has its share.
    pub(crate) async fn join(&mut self, id: &str) -> usize {
        let (node, row) = self.join_with(id, &[]).await;
        assert!(row["votes"].as_u64() > Some(0), "{row}");
        node
    }

    /// The same with further options. Also returns the node's description.
    async fn join_with(&mut self, id: &str, options: &[&str]) -> (usize, Value) {
        let address = crate::harness::free_address();
        let line = [&["add", id, &address], options].concat();
        let announced = self.member(&[&line[..], &["--no-wait"]].concat()).await.success().json();
        assert_eq!((&announced["state"], &announced["votes"]), (&"announced".into(), &0.into()));
        let node = self.add_node(id);
        self.nodes[node].address = address.clone();
        self.launch(node);
        let row = self.member(&line).await.success().json();
        assert_eq!((&row["state"], &row["to_receive"]), (&"up".into(), &0.into()), "{row}");
        (node, row)
    }

    /// The pending moves that `member list` reports.
    async fn on_its_way(&self) -> u64 {
        let listed = self.member(&["list"]).await.success().json();
        let rows = listed["members"].as_array().expect("rows").iter();
        rows.filter_map(|row| Some(row["to_receive"].as_u64()? + row["to_give"].as_u64()?)).sum()
    }

    /// Removes a node as an operator does, and sees its process end.
    async fn leave(&mut self, node: usize) {
        let id = self.nodes[node].id.clone();
        let removed = self.member(&["remove", &id]).await.success().json();
        assert_eq!((&removed["id"], &removed["state"]), (&id.as_str().into(), &"removed".into()));
        assert_eq!(self.ended(node).await, 0, "{}", self.log_of(node));
        assert!(self.log_of(node).contains("error[KDB-0042]: "), "{}", self.log_of(node));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_fourth_node_joins_under_load_and_takes_its_share() {
    let mut cluster = Cluster::start(16).await;
    let load = Load::start(&cluster, 4, 3).await;
    load.until_more(None, 50).await;
    let fourth = cluster.join("n4").await;
    load.until_more(None, 50).await;
    let listed = cluster.member(&["list"]).await.success().json();
    let votes: Vec<u64> =
        listed["members"].as_array().expect("rows").iter().filter_map(|row| row["votes"].as_u64()).collect();
    assert_eq!((votes.len(), votes.iter().sum::<u64>()), (4, 3 * 16), "{listed}");

    // It is a voter: with another node down, quorums need it.
    cluster.kill(0);
    load.until_more(None, 50).await;
    cluster.launch(0);
    eprintln!("longest gap between acknowledged writes: {:?}", load.longest_gap());
    let ledgers = load.stop().await;
    cluster.until_caught_up(fourth).await;
    cluster.check_all(&ledgers).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn all_three_nodes_are_replaced_one_by_one_under_load() {
    let mut cluster = Cluster::start(16).await;
    let imported = cluster.import_graph().await;
    let load = Load::start(&cluster, 4, 3).await;
    load.until_more(None, 50).await;
    for newcomer in ["n4", "n5", "n6"] {
        cluster.join(newcomer).await;
        cluster.leave(0).await;
        let gone = cluster.take_node(0);
        eprintln!("{newcomer} is in the place of {}; longest gap so far {:?}", gone.id, load.longest_gap());
        load.until_more(None, 50).await;

        // Its directory is refused for ever after.
        let data_dir = format!("--data-dir={}", gone.data_dir.display());
        let peers = format!("--peers={}", cluster.addresses().join(","));
        let (id, address) = (format!("--node-id={}", gone.id), format!("--address={}", gone.address));
        let again = run_within(&[&id, &address, &data_dir, &peers, "--when-removed=fail"], MOVES).await;
        assert_eq!(again.code, 1, "{again:?}");
        let last = again.stderr.lines().last().unwrap_or_default();
        assert!(last.starts_with("error[KDB-0042]: ") && last.contains("; next: "), "{again:?}");
    }
    let gap = load.longest_gap();
    eprintln!("longest gap between acknowledged writes: {gap:?}");
    assert!(gap < GAP_MAX, "{gap:?}");
    let ledgers = load.stop().await;
    cluster.check_all(&ledgers).await;
    let exported = cluster.export().await;
    assert!(imported.is_subset(&exported), "lost: {:?}", imported.difference(&exported).next());
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_node_is_removed_where_enough_others_are_left() {
    let mut cluster = Cluster::start(8).await;
    let load = Load::start(&cluster, 3, 2).await;
    load.until_more(None, 20).await;
    cluster.kill(2);
    let refused = cluster.member(&["remove", "n3"]).await;
    refused.refused(1, "KDB-0034");
    assert!(refused.stderr.contains("left that vote: 2, replicas that each partition should have: 3"));
    // Two replicas would be enough if both were up.
    let refused = cluster.member(&["remove", "n2", "--copies", "2"]).await;
    refused.refused(1, "KDB-0034");
    let why = "of the 2 voters that partition 0 would have answer 1, its members cannot change without 2";
    assert!(refused.stderr.contains(why), "{refused:?}");
    let fourth = cluster.join("n4").await;
    let removed = cluster.member(&["remove", "n3"]).await.success().json();
    assert_eq!(removed["state"], "removed");
    cluster.take_node(2);
    load.until_more(None, 50).await;

    // Every partition has three live replicas, so it survives another failure.
    cluster.kill(0);
    load.until_more(None, 20).await;
    cluster.launch(0);
    let ledgers = load.stop().await;
    cluster.until_caught_up(fourth - 1).await;
    cluster.check_all(&ledgers).await;
    cluster.member(&["remove", "nobody"]).await.refused(1, "KDB-0034");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_node_without_votes_holds_everything_and_a_drained_one_nothing() {
    let mut cluster = Cluster::start(8).await;
    let load = Load::start(&cluster, 3, 2).await;
    let (fourth, learns) = cluster.join_with("n4", &["--learner"]).await;
    assert_eq!((&learns["votes"], &learns["copies"]), (&0.into(), &8.into()), "{learns}");
    cluster.until_serving().await;
    // Nothing waits for it.
    cluster.pause(fourth);
    load.until_more(None, 50).await;
    cluster.resume(fourth);

    let votes = cluster.member(&["promote", "n4"]).await.success().json();
    assert!(votes["votes"].as_u64() > Some(0) && votes["copies"] == 0, "{votes}");
    let learns = cluster.member(&["demote", "n4"]).await.success().json();
    assert_eq!((&learns["votes"], &learns["copies"]), (&0.into(), &8.into()), "{learns}");
    cluster.member(&["promote", "n4"]).await.success();
    let drained = cluster.member(&["drain", "n1"]).await.success().json();
    assert_eq!((&drained["votes"], &drained["copies"]), (&0.into(), &0.into()), "{drained}");
    load.until_more(None, 20).await;
    // A member without data forwards requests.
    let address = cluster.nodes[0].address.clone();
    let created =
        run_within(&["node", "create", "name=Alice", "--endpoints", &address], MOVES).await.success();
    run_within(&["node", "get", created.stdout.trim(), "--endpoints", &address], MOVES).await.success();
    let ledgers = load.stop().await;
    cluster.check_all(&ledgers).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn nodes_killed_while_partitions_move_go_on_where_they_were() {
    let mut draws = Draws::new();
    let mut cluster = Cluster::start(32).await;
    let load = Load::start(&cluster, 4, 3).await;
    load.until_more(None, 50).await;
    let newcomer = cluster.add_node("n4");
    cluster.launch(newcomer);
    let mut kills = 0;
    for change in
        [&["add", "n4", &cluster.nodes[newcomer].address.clone()][..], &["drain", "n2"], &["promote", "n2"]]
    {
        let mut line = change.to_vec();
        line.push("--no-wait");
        cluster.member(&line).await.success();
        while cluster.on_its_way().await > 0 && kills < 12 {
            let victim = draws.below(cluster.nodes.len());
            cluster.kill(victim);
            load.until_more(None, 5).await;
            cluster.launch(victim);
            cluster.until_serving().await;
            kills += 1;
        }
        cluster.member(change).await.success();
    }
    eprintln!("{kills} kills; longest gap between acknowledged writes: {:?}", load.longest_gap());
    let ledgers = load.stop().await;
    cluster.check_all(&ledgers).await;
    for node in 0..cluster.nodes.len() {
        assert!(!cluster.log_of(node).contains("out of service"), "{}", cluster.log_of(node));
    }
    cluster.finish();
}
