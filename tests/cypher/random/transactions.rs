//! Transactions of several random statements on real nodes, with a projection and without, compared with the evaluator, and
//! with the change feed.

use kotoba_cypher_model::{Expected, Model, engine_row, parameters};
use kotoba_db_cluster::{Parameters, ResourceLimits};

use super::{Case, feed::Mirror, setting};
use crate::{
    cluster::{Cluster, with_limits},
    tck::Scene,
};

const STATEMENTS: usize = 6;

/// A graph, and statements of which every second one changes it. None fails.
fn transaction(seed: u64) -> Option<(Case, Vec<(String, Expected)>)> {
    let (case, mut model, mut steps) = (Case::from_seed(seed << 16), Model::default(), Vec::new());
    Expected::after(&mut model, &case.setup).ok()?;
    for statement in (1..1 << 10).map(|draw| Case::from_seed(seed << 16 | draw).statement) {
        let mut next = model.fork();
        let Ok(expected) = Expected::after(&mut next, &statement) else { continue };
        if expected
            .result
            .as_ref()
            .is_ok_and(|rows| if steps.len() % 2 == 0 { expected.changes_graph } else { !rows.is_empty() })
        {
            model = next;
            steps.push((statement.to_string(), expected));
        }
        if steps.len() == STATEMENTS {
            return Some((case, steps));
        }
    }
    None
}

/// Returns the share of the transactions that were on the projection after their writes.
async fn compare(cluster: &Cluster) -> f64 {
    let (count, mut projected) = (setting("CYPHER_TRANSACTIONS", 3), 0_u32);
    for (seed, (case, steps)) in
        (setting("CYPHER_SEED", 0)..).filter_map(|seed| Some((seed, transaction(seed)?))).take(count)
    {
        cluster.emptied().await.query(Case::INDEX).await;
        let (mut script, mut mirror) = (case.setup.to_string(), Mirror::of(cluster).await);
        cluster.next_node().query(&script, parameters()).await.unwrap();
        mirror.catch_up(cluster, &format!("CYPHER_SEED={seed}\n{script}")).await;
        let mut open = cluster.next_node().begin().await.unwrap();
        for (text, expected) in &steps {
            script = format!("{script};\n{text}");
            let table = open
                .run(text, parameters())
                .await
                .unwrap_or_else(|error| panic!("CYPHER_SEED={seed}\n{script}\n{error}"));
            let difference =
                expected.result_difference(Ok(table.rows.iter().map(|row| engine_row(row)).collect()));
            assert_eq!(difference, None, "CYPHER_SEED={seed}\n{script}");
        }
        let plan = open.run("EXPLAIN MATCH (n) RETURN n", Parameters::new()).await.unwrap().summary.plan;
        projected += u32::from(format!("{plan:?}").contains("in the projection"));
        open.commit().await.unwrap();
        mirror.catch_up(cluster, &format!("CYPHER_SEED={seed}\n{script}")).await;
        assert_eq!(
            steps[STATEMENTS - 1]
                .1
                .graph_difference(&mut Scene::begin(&mut { cluster }).await.unwrap())
                .await,
            None,
            "CYPHER_SEED={seed}\n{script}"
        );
    }
    f64::from(projected) / count as f64
}

#[test]
fn on_the_projection() {
    with_limits(3, &ResourceLimits::default(), async |cluster| assert!(compare(cluster).await > 0.9));
}

#[test]
fn on_the_store() {
    let mut limits = ResourceLimits::default();
    limits.projection_memory_bytes = Some(0);
    with_limits(3, &limits, async |cluster| assert_eq!(compare(cluster).await, 0.0));
}

/// Only committed states exist: what a transaction creates and then changes is one version, in the feed and in the history.
#[test]
fn leave_one_version_of_each_entity() {
    with_limits(1, &ResourceLimits::default(), async |cluster| {
        let cases = (setting("CYPHER_SEED", 0)..).filter_map(|seed| Some((seed, transaction(seed)?)));
        for (seed, (case, steps)) in cases.take(setting("CYPHER_TRANSACTIONS", 3)) {
            let start = cluster.emptied().await.timestamp().await;
            let setup = case.setup.to_string();
            let script = Vec::from_iter(steps.iter().map(|(text, _)| text.as_str()));
            for statements in [&[setup.as_str()][..], &script] {
                let mut open = cluster.next_node().begin().await.unwrap();
                for text in statements {
                    open.run(text, parameters()).await.expect(text);
                }
                open.commit().await.unwrap();
            }
            let changes = format!("CALL db.changes({start}) YIELD elementId");
            let history = "WITH DISTINCT elementId CALL db.history(elementId) YIELD commit, operation";
            for versions in [format!("{changes}, commit, operation"), format!("{changes} {history}")] {
                let repeated = format!(
                    "{versions} WITH elementId, commit, collect(operation) AS operations WHERE size(operations) > 1 RETURN operations"
                );
                let found = cluster.query(&repeated).await;
                assert!(found.is_empty(), "CYPHER_SEED={seed}\n{setup};\n{}\n{found:?}", script.join(";\n"));
            }
        }
    });
}

/// Updating the fork outlasts the time that a statement may spend in its caller's task.
#[test]
fn a_statement_that_moves_to_another_thread_keeps_the_fork() {
    with_limits(1, &ResourceLimits::default(), async |cluster| {
        let mut open = cluster.next_node().begin().await.unwrap();
        for text in ["MATCH (n) RETURN count(n.i)", "UNWIND range(1, 5000) AS i CREATE (:A {i: i})"] {
            open.run(text, Parameters::new()).await.unwrap();
        }
        let plan = open.run("EXPLAIN MATCH (n) RETURN n", Parameters::new()).await.unwrap().summary.plan;
        assert!(format!("{plan:?}").contains("in the projection"), "{plan:?}");
    });
}
