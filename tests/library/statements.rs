//! Statements and database handles of a single embedded node.

use kotoba_db_cluster::{ClusterConfig, ErrorCode, KotobaCluster, NodeId, Parameters, query::Value};

async fn start(partition_count: usize) -> (tempfile::TempDir, KotobaCluster) {
    let directory = tempfile::tempdir().unwrap();
    let config = ClusterConfig { partition_count, ..ClusterConfig::default() };
    let builder = KotobaCluster::builder(NodeId("a".into())).config(config).data_dir(directory.path());
    let mut node = builder.build().await.unwrap();
    node.start("127.0.0.1:0".parse().unwrap()).await.unwrap();
    (directory, node)
}

async fn until_listed(node: &KotobaCluster, count: usize) {
    while node.query("SHOW TRANSACTIONS", Parameters::new()).await.unwrap().rows.len() != count {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_handle_stays_with_its_database_when_the_name_is_used_again() {
    let (_directory, mut node) = start(1).await;
    let run = async |statement| node.query(statement, Parameters::new()).await.unwrap().rows.len();
    run("CREATE DATABASE acme").await;
    let acme = node.database("Acme").await.unwrap();
    acme.query("CREATE ()", Parameters::new()).await.unwrap();
    assert_eq!([run("MATCH (n) RETURN n").await, run("USE acme MATCH (n) RETURN n").await], [0, 1]);
    run("CREATE OR REPLACE DATABASE acme").await;
    let refused = acme.query("CREATE ()", Parameters::new()).await.unwrap_err();
    assert_eq!(refused.code(), ErrorCode::DatabaseNotFound);
    run("DROP DATABASE acme DESTROY DATA").await;
    run("UNDROP DATABASE acme").await;
    assert_eq!(acme.query("MATCH (n) RETURN n", Parameters::new()).await.unwrap().rows.len(), 1);
    node.stop().await.unwrap();
}

#[tokio::test]
async fn only_a_transaction_whose_statements_have_all_succeeded_takes_effect() {
    let (_directory, mut node) = start(1).await;
    let count = async |statement| node.query(statement, Parameters::new()).await.unwrap().rows.len();
    for (statements, commits) in [
        (["CREATE ()", "CREATE () RETURN 1 / 0"], false),
        (["CREATE INDEX FOR (n:A) ON n.a", "CREATE ()"], false),
        (["CREATE INDEX FOR (n:A) ON n.a", "CREATE INDEX FOR (n:A) ON n.b"], true),
    ] {
        let mut transaction = node.begin().await.unwrap();
        transaction.run(statements[0], Parameters::new()).await.unwrap();
        assert_eq!(transaction.run(statements[1], Parameters::new()).await.is_ok(), commits);
        assert_eq!(transaction.commit().await.is_ok(), commits);
        let found = [count("MATCH (n) RETURN n").await, count("SHOW RANGE INDEXES").await];
        assert_eq!(found, [0, if commits { 2 } else { 0 }]);
    }
    node.stop().await.unwrap();
}

#[tokio::test]
async fn an_endless_expression_blocks_neither_its_task_nor_the_only_thread() {
    let (_directory, mut node) = start(1).await;
    let endless =
        "WITH range(1, 9999) AS l RETURN any(a IN l WHERE any(b IN l WHERE any(c IN l WHERE a + b < -c)))";
    let mut transaction = node.begin().await.unwrap();
    transaction.run("CREATE ()", Parameters::new()).await.unwrap();
    tokio::select! {
        biased;
        ended = node.query(endless, Parameters::new()) => panic!("{ended:?}"),
        ended = transaction.run(endless, Parameters::new()) => panic!("{ended:?}"),
        written = node.query("CREATE ()", Parameters::new()) => drop(written.unwrap()),
    }
    assert!(transaction.commit().await.unwrap_err().to_string().contains("cancelled"));
    until_listed(&node, 1).await;
    node.stop().await.unwrap();
}

#[tokio::test]
async fn a_statement_that_turns_out_long_takes_effect_once() {
    let (_directory, mut node) = start(1).await;
    let long = "CREATE () WITH 1 AS one RETURN reduce(s = one, i IN range(1, 300000) | s + i)";
    node.query(long, Parameters::new()).await.unwrap();
    let mut transaction = node.begin().await.unwrap();
    transaction.run(&format!("{long} AS other"), Parameters::new()).await.unwrap();
    transaction.commit().await.unwrap();
    let counted = node.query("MATCH (n) RETURN count(n)", Parameters::new()).await.unwrap();
    assert_eq!(counted.rows, [[Value::Integer(2)]]);
    node.stop().await.unwrap();
}

#[tokio::test]
async fn a_commit_with_more_steps_than_its_session_has_turns_does_not_wait_for_itself() {
    let (_directory, mut node) = start(24).await;
    let create = node.query("UNWIND range(1, 100) AS i CREATE ()", Parameters::new());
    tokio::time::timeout(std::time::Duration::from_secs(60), create).await.expect("it ends").unwrap();
    let counted = node.query("MATCH (n) RETURN count(n)", Parameters::new()).await.unwrap();
    assert_eq!(counted.rows, [[Value::Integer(100)]]);
    node.stop().await.unwrap();
}
