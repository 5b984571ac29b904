//! Random statements are paged through on every source, and must return the same rows in the same order.
//!
//! The evaluator has no answer where a `LIMIT` cuts unordered rows, so here the sources are compared with each other.

use kotoba_cypher_model::{Generator, Rejection, execute, sorted};

use super::{Case, setting};
use crate::memory::{Conditions, Database, block_on};
use crate::tck::Scene;

/// The whole result, then its pages, and last the result without an order.
const ENDINGS: [&str; 5] = ["SKIP 0", "LIMIT 1", "SKIP 1 LIMIT 2", "SKIP 3", ""];

/// Cases whose statement only reads, with their seeds.
fn cases() -> impl Iterator<Item = (u64, Case)> {
    let cases = (setting("CYPHER_SEED", 0)..).map(|seed| {
        let case = Case::from_seed(seed);
        (seed, Case { statement: Generator::new(&case.tapes[0]).pageable(), ..case })
    });
    cases.filter(|(_, case)| !matches!(case.expected(), Err(Rejection::TooLarge)))
}

/// The rows in their order, once the pages are seen to add up to them.
async fn paged(case: &Case, context: &str, mut run: impl AsyncFnMut(&str) -> Vec<String>) -> Vec<String> {
    let mut results = Vec::new();
    for ending in ENDINGS {
        results.push(run(&format!("{} {ending}", case.statement)).await);
    }
    let [whole, pages @ .., unordered] = &results[..] else { unreachable!("there are five endings") };
    assert_eq!(pages.concat(), *whole, "the pages differ from the whole: {context}\n{case}");
    assert_eq!(
        sorted(unordered.clone()),
        sorted(whole.clone()),
        "paging changes the rows: {context}\n{case}"
    );
    whole.clone()
}

#[test]
fn agree_in_memory() {
    let (count, mut with_pages) = (setting("CYPHER_COUNT", 40), 0);
    for (seed, case) in cases().take(count) {
        let mut expected = None;
        for conditions in Conditions::ALL {
            let mut database = Database::new(conditions);
            if case.has_index {
                database.run(Case::INDEX);
            }
            let context = format!("CYPHER_SEED={seed} {conditions:?}");
            let rows = block_on(async {
                let mut graph = database.begin().await.unwrap();
                execute(&mut graph, &case.setup.to_string()).await.unwrap();
                paged(&case, &context, async |text| execute(&mut graph, text).await.expect(text)).await
            });
            assert_eq!(rows, *expected.get_or_insert_with(|| rows.clone()), "{context}\n{case}");
        }
        with_pages += usize::from(expected.is_some_and(|rows| rows.iter().any(|row| *row != rows[0])));
    }
    assert!(count < 100 || with_pages > count / 8, "only {with_pages} statements have pages that differ");
}

#[cfg(feature = "node")]
#[test]
fn agree_between_projection_store_and_past() {
    use kotoba_cypher_model::{engine_row, parameters};
    use kotoba_db_cluster::{KotobaCluster, ResourceLimits};

    use crate::cluster::with_nodes;

    async fn rows(node: &KotobaCluster, text: &str) -> Vec<String> {
        node.query(text, parameters()).await.expect(text).rows.iter().map(|row| engine_row(row)).collect()
    }

    let mut limits = [(); 2].map(|()| ResourceLimits::default());
    limits[1].projection_memory_bytes = Some(0);
    with_nodes(&limits, async |cluster| {
        let (count, mut projected) = (setting("CYPHER_COUNT", 12), 0);
        let [projection, store] = [(); 2].map(|()| cluster.next_node());
        for (seed, case) in cases().take(count) {
            let context = |source: &str| format!("CYPHER_SEED={seed} {source}");
            let mut open = store.begin().await.unwrap();
            execute(&mut open, &case.setup.to_string()).await.unwrap();
            let expected = paged(&case, &context("uncommitted"), async |text| {
                execute(&mut open, text).await.expect(text)
            })
            .await;
            open.commit().await.unwrap();
            let plan =
                projection.query("EXPLAIN MATCH (n) RETURN n", parameters()).await.unwrap().summary.plan;
            projected += usize::from(format!("{plan:?}").contains("in the projection"));
            for (source, node) in [("projection", projection), ("store", store)] {
                let found = paged(&case, &context(source), async |text| rows(node, text).await).await;
                assert_eq!(found, expected, "{}\n{case}", context(source));
            }
            let moment = cluster.timestamp().await;
            cluster.query("MATCH (n) DETACH DELETE n").await;
            let past = async |text: &str| rows(projection, &format!("AS OF {moment} {text}")).await;
            assert_eq!(paged(&case, &context("AS OF"), past).await, expected, "{}\n{case}", context("AS OF"));
        }
        assert!(projected > count * 9 / 10, "only {projected} statements have run on the projection");
    });
}
