//! The feature files and random statements on real nodes. Each transaction begins at another node than the one before.

use std::{
    cell::Cell,
    net::{Ipv4Addr, TcpListener},
    sync::{Mutex, PoisonError},
};

use kotoba_db_cluster::{
    ClusterConfig, ClusterError, ErrorCode, KotobaCluster, NodeId, Parameters, ResourceLimits, Transaction,
    query::{Failure, Value},
};

use crate::tck::Scene;
use crate::{features, memory::CONSTRAINT_FAILED, random};

pub(crate) struct Cluster {
    nodes: Vec<KotobaCluster>,
    turn: Cell<usize>,
}

impl Cluster {
    pub(crate) fn next_node(&self) -> &KotobaCluster {
        &self.nodes[self.turn.replace(self.turn.get() + 1) % self.nodes.len()]
    }

    pub(crate) async fn query(&self, statement: &str) -> Vec<Vec<Value>> {
        self.next_node().query(statement, Parameters::new()).await.expect(statement).rows
    }

    pub(crate) async fn timestamp(&self) -> i64 {
        let rows = self.query("CALL db.timestamp() YIELD timestamp RETURN timestamp").await;
        let Value::Integer(timestamp) = rows[0][0] else { panic!("{rows:?}") };
        timestamp
    }

    pub(crate) async fn emptied(&self) -> &Self {
        self.query("MATCH (n) DETACH DELETE n").await;
        for (kind, list) in [("CONSTRAINT", "CONSTRAINTS"), ("INDEX", "INDEXES")] {
            for row in self.query(&format!("SHOW {list} YIELD name")).await {
                let Value::String(name) = &row[0] else { panic!("{row:?}") };
                self.query(&format!("DROP {kind} `{name}` IF EXISTS")).await;
            }
        }
        self
    }
}

fn failure(error: &ClusterError) -> Failure {
    let code = match error.code() {
        // A commit reports a deleted node that still has relationships as `Statement`.
        ErrorCode::Constraint | ErrorCode::Statement => CONSTRAINT_FAILED,
        _ => "Neo.DatabaseError.General.UnknownError",
    };
    Failure { code, message: error.to_string() }
}

impl Scene for &Cluster {
    type Graph = Transaction;

    async fn begin(&mut self) -> Result<Transaction, Failure> {
        self.next_node().begin().await.map_err(|error| failure(&error))
    }

    async fn commit(&mut self, transaction: Transaction) -> Result<(), Failure> {
        transaction.commit().await.map_err(|error| failure(&error))
    }
}

pub(crate) fn with_cluster(size: usize, test: impl AsyncFnOnce(&Cluster)) {
    with_limits(size, &ResourceLimits::default(), test);
}

pub(crate) fn with_limits(size: usize, limits: &ResourceLimits, test: impl AsyncFnOnce(&Cluster)) {
    with_nodes(&vec![limits.clone(); size], test);
}

/// A node for each of the limits. Clusters run one after the other, so that few cores do not cause elections.
pub(crate) fn with_nodes(limits: &[ResourceLimits], test: impl AsyncFnOnce(&Cluster)) {
    static ALONE: Mutex<()> = Mutex::new(());
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let directory = tempfile::tempdir().unwrap();
    let listeners: Vec<_> =
        limits.iter().map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap()).collect();
    let addresses: Vec<_> = listeners.iter().map(|listener| listener.local_addr().unwrap()).collect();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let mut cluster = Cluster { nodes: Vec::new(), turn: Cell::new(0) };
        for ((listener, address), limits) in listeners.into_iter().zip(&addresses).zip(limits) {
            let name = format!("node-{}", cluster.nodes.len() + 1);
            let peers = addresses.iter().filter(|other| *other != address).map(ToString::to_string);
            let config = ClusterConfig { partition_count: 4, ..ClusterConfig::default() };
            let builder = KotobaCluster::builder(NodeId(name.clone())).config(config).peers(peers);
            let mut node =
                builder.limits(limits.clone()).data_dir(directory.path().join(name)).build().await.unwrap();
            drop(listener);
            node.start(*address).await.unwrap();
            cluster.nodes.push(node);
        }
        for node in &cluster.nodes {
            node.ready().await.unwrap();
        }
        Box::pin(test(&cluster)).await;
        for node in &mut cluster.nodes {
            node.stop().await.unwrap();
        }
    });
}

/// Runs the feature files, with a new cluster for every `files_per_cluster`. Emptying a graph scans all that was ever deleted in it,
/// so the time for one cluster grows with the square of its scenarios.
fn run_features(size: usize, files_per_cluster: usize) {
    let (mut files, _) = features::own_files();
    files.retain(|file| !file.parent().is_some_and(|directory| directory.ends_with("in_memory")));
    let mut outcomes = Vec::new();
    for group in files.chunks(files_per_cluster) {
        with_cluster(size, async |cluster| {
            outcomes.extend(features::run(group, async || Ok(cluster.emptied().await)).await);
        });
    }
    features::assert_passed(&format!("a cluster of {size}"), &outcomes);
}

#[test]
#[ignore = "slow: .ci/full slow-tests"]
fn features_on_one_node() {
    run_features(1, 1);
}

#[test]
#[ignore = "slow: .ci/full slow-tests"]
fn features_on_three_nodes() {
    run_features(3, 2);
}

#[test]
#[ignore = "slow: .ci/full slow-tests"]
fn features_beside_all_that_earlier_ones_deleted() {
    for size in [1, 3] {
        run_features(size, usize::MAX);
    }
}

#[test]
fn random_on_three_nodes() {
    with_cluster(3, async |cluster| random::compare(40, async |_| cluster.emptied().await).await);
}

/// A `Transaction` refuses `IN TRANSACTIONS`, so `in_memory/batches.feature` cannot run here.
#[test]
fn later_clauses_see_all_batches() {
    for size in [1, 3] {
        with_cluster(size, async |cluster| {
            cluster.query("CREATE (:Till {sum: 0})").await;
            let statement = "MATCH (t:Till) UNWIND [1, 2, 3] AS i
                             CALL (t) { SET t.sum = t.sum + 1 } IN TRANSACTIONS OF 1 ROW
                             MATCH (u:Till) RETURN DISTINCT t.sum, u.sum";
            assert_eq!(cluster.query(statement).await, [[Value::Integer(3), Value::Integer(3)]]);
        });
    }
}

/// A duplicate fails a batch only at its commit.
#[test]
fn on_error_goes_on_after_a_failed_statement_and_a_refused_commit() {
    with_cluster(3, async |cluster| {
        cluster.query("CREATE CONSTRAINT FOR (q:Q) REQUIRE q.v IS UNIQUE").await;
        let statement = "UNWIND [1, 0, 1, 2] AS i CALL (i) { CREATE (q:Q {v: i}) SET q.w = 1 / i }
                         IN TRANSACTIONS OF 1 ROW ON ERROR CONTINUE REPORT STATUS AS s RETURN s.committed";
        assert_eq!(
            cluster.query(statement).await,
            [true, false, false, true].map(|truth| [Value::Boolean(truth)])
        );
        assert_eq!(
            cluster.query("MATCH (q:Q) RETURN count(q), sum(q.v)").await,
            [[2, 3].map(Value::Integer)]
        );
    });
}
