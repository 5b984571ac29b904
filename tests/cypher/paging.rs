//! The pages of a result add up to it and are the same on every source, and a first page costs about its rows.

use kotoba_db_cluster::query::Value;

use crate::memory::{Conditions, Database};

/// Tickets alternate between two sets of labels, so that a scan does not meet them in the order of their identities.
fn tickets(pairs: usize) -> String {
    format!(
        "UNWIND range(1, {pairs}) AS k CREATE (:Ticket {{k: k, open: true}}), (:Ticket:Urgent {{k: -k, open: true}})"
    )
}

const BLOCKS: &str = "MATCH (a), (b) WHERE (a.k * 7 + b.k) % 13 = 0 WITH a, b ORDER BY a.k * b.k % 5, a.k, b.k CREATE (a)-[:BLOCKS]->(b)";

fn assert_pages(conditions: &[Conditions], setup: &[&str], statements: &[&str]) {
    let mut expected = Vec::new();
    for conditions in conditions {
        let mut database = Database::new(*conditions);
        setup.iter().for_each(|statement| drop(database.run(statement)));
        for (place, statement) in statements.iter().enumerate() {
            let mut page = |ending: &str| database.run(&format!("{statement} {ending}")).0;
            let first = page("SKIP 0 LIMIT 300");
            assert!(first.len() >= 14, "{statement} has too few rows");
            // neomodel's `nodes[0]` is a `LIMIT 1`.
            let pages = ["LIMIT 1", "SKIP 1 LIMIT 6", "SKIP 7 LIMIT 293"].map(page).concat();
            assert!(pages == first, "the pages of {statement} differ from the whole under {conditions:?}");
            expected.extend((expected.len() == place).then_some(first));
            assert!(pages == expected[place], "{statement} has other pages under {conditions:?}");
        }
    }
}

#[test]
fn of_a_large_label() {
    assert_pages(
        &[Conditions::PROJECTIONS[1], Conditions::CLUSTER],
        &[&tickets(1500), "MATCH (t:Ticket) WHERE t.k % 60 = 0 SET t:Rare"],
        &[
            "MATCH (t:Ticket) RETURN t.k",
            "MATCH (t:Rare) RETURN t.k",
            "MATCH (t:Rare:Urgent) RETURN t.k",
            "MATCH (t:Ticket {open: true}) WITH t WHERE t.k % 100 > 90 RETURN id(t)",
        ],
    );
}

#[test]
fn of_patterns() {
    assert_pages_of_patterns(&Conditions::EXTREMES);
}

#[test]
#[ignore = "slow: .ci/full slow-tests"]
fn of_patterns_under_all_conditions() {
    assert_pages_of_patterns(&Conditions::ALL);
}

fn assert_pages_of_patterns(conditions: &[Conditions]) {
    assert_pages(
        conditions,
        &[&tickets(20), BLOCKS],
        &[
            "MATCH (a)-[r]->(b) RETURN *",
            "MATCH (a:Ticket)--(b:Urgent) WHERE b.k > -4 RETURN a.k, b.k",
            "MATCH (a:Ticket {open: true})-[*1..3]-(b:Urgent {k: -3}) RETURN a.k",
            "MATCH (a) MATCH (a)-->(b:Urgent) MATCH (b)<--(c) RETURN c.k",
            "MATCH (a)-->()-->(b) RETURN DISTINCT b.k",
            "MATCH (a)-[*]->(b) RETURN DISTINCT a.k % 9, b.k % 2",
            "MATCH (a) OPTIONAL MATCH (a)-->(b:Urgent) RETURN a.k, b.k",
            "MATCH p = (:Urgent)-[*..2]->() RETURN p",
            "MATCH (a) (()-->()){1,2} (b) RETURN a.k, b.k",
            "MATCH p = SHORTEST 2 (:Urgent {k: -1})--+() RETURN p",
            "MATCH p = shortestPath((a {k: 1})-[*]-(b)) WHERE a <> b RETURN p",
            "MATCH (a {k: 1}), (b) OPTIONAL MATCH p = ANY SHORTEST (a)-[r]-+(b) RETURN r",
            "MATCH p = shortestPath((a {k: 1})-[*..4]-(b)) WHERE a <> b AND length(p) > 2 RETURN p",
            "MATCH p = allShortestPaths((a {k: 1})-[*]-(b)) WHERE a <> b RETURN p",
            "MATCH (a) WHERE EXISTS { (a)-->() } RETURN a.k, COUNT { (a)--() }",
        ],
    );
}

#[test]
#[ignore = "slow: .ci/full slow-tests"]
fn of_ties_subqueries_and_lists() {
    assert_pages(
        &Conditions::ALL,
        &[&tickets(20), BLOCKS],
        &[
            "MATCH (a)-->(b) RETURN a.k, b.k ORDER BY b.k % 2",
            "UNWIND [2, 1, 3, 5] AS k MATCH ({k: k})--(b) RETURN k, b.k ORDER BY k % 2",
            "UNWIND [2, 1, 3, 5] AS k MATCH ({k: k})--(b) RETURN b.k, count(*) AS n ORDER BY n",
            "UNWIND [2, 1] AS k MATCH ({k: k})-[*..4]-(b) RETURN DISTINCT b.k",
            "UNWIND [2, 1] AS k MATCH (t:Ticket {open: true}) WHERE t.k > k RETURN k, t.k",
            "MATCH (:Urgent) OPTIONAL MATCH (t:Urgent) RETURN t.k",
            "MATCH (a {k: 1}), (:Urgent) OPTIONAL MATCH (a)-[*..2]-(t) RETURN t.k",
            "MATCH p = shortestPath((a:Urgent)-[*0..]-()) UNWIND [a.k, length(p)] AS k RETURN k ORDER BY k IS NULL",
            "MATCH (a) WITH a LIMIT 9 MATCH (a)--(b) RETURN b.k",
            "MATCH (a)--() WITH a ORDER BY a.open LIMIT 9 MATCH (a)--(b) RETURN b.k",
            "MATCH (a) CALL (a) { MATCH (a)--(b) RETURN b LIMIT 2 } RETURN a.k, b.k",
            "CALL () { MATCH (a:Urgent) RETURN a UNION MATCH (a)-->() RETURN a } RETURN a.k",
            "MATCH (a) RETURN COLLECT { MATCH (a)--(b) RETURN b.k LIMIT 2 }, [(a)--(b) | b.k][0]",
            "MATCH (a)--(b) RETURN a.k, collect(b.k)[..2], collect(DISTINCT b.k % 3)",
            "MATCH (a) WITH collect(a) AS all UNWIND all AS a RETURN a.k",
            "MATCH (a) SET a.open = true RETURN a.k",
            "MERGE (a:Urgent) RETURN a.k",
        ],
    );
}

/// None of these ends if all matches are sorted.
#[test]
fn of_countless_matches() {
    assert_pages(
        &[Conditions::PROJECTION, Conditions::CLUSTER, Conditions::ALL[8]],
        &[&tickets(40), BLOCKS],
        &[
            "MATCH (a), (b), (c), (d), (e), (f), (g) RETURN *",
            "MATCH p = ()--()--()--()--()--()--()--()--()--()--() RETURN p",
            "MATCH p = ()-[*]-() RETURN p",
            "MATCH p = ({k: 1})-[*]-({k: 2}) RETURN p",
            "MATCH p = ()--+() RETURN p",
        ],
    );
}

#[test]
fn collected_lists_stay_aligned() {
    let mut database = Database::new(Conditions::CLUSTER);
    database.run(&tickets(20));
    let lists = "MATCH (t) WITH collect(t.k) AS up, collect(-t.k) AS down RETURN [k IN up | -k] = down";
    assert_eq!(database.run(lists).0, [[Value::Boolean(true)]]);
}

/// A scan of all partitions has to merge their pages, also with the transaction's own writes.
#[cfg(feature = "node")]
#[test]
fn a_first_page_costs_about_its_rows_on_every_source() {
    use kotoba_db_cluster::{Parameters, ResourceLimits};

    const NODES: u64 = 4000;
    let mut limits = [(); 2].map(|()| ResourceLimits::default());
    limits[1].projection_memory_bytes = Some(0);
    crate::cluster::with_nodes(&limits, async |cluster| {
        let [projection, store] = [(); 2].map(|()| cluster.next_node());
        cluster
            .query(&format!(
                "UNWIND range(1, {NODES} / 2) AS k CREATE (:T {{k: k, open: true}})-[:R]->(:T {{k: -k}})"
            ))
            .await;
        let past = format!("AS OF {}", cluster.timestamp().await);
        for statement in ["MATCH (t:T) RETURN t", "MATCH (t) RETURN t.k", "MATCH (a)-[r]->(b) RETURN *"] {
            let mut results = Vec::new();
            for (node, prefix) in [(projection, ""), (store, ""), (projection, &past)] {
                let run = async |text: String| node.query(&text, Parameters::new()).await.expect(&text);
                let whole = run(format!("{prefix} {statement} SKIP 0")).await.rows;
                let first = run(format!("PROFILE {prefix} {statement} LIMIT 25")).await;
                assert_eq!(first.rows, whole[..25], "{prefix} {statement}");
                let plan = first.summary.plan.unwrap();
                assert!(plan.iter().all(|step| step.rows.max(step.hits) < Some(NODES / 8)), "{plan:#?}");
                results.push(whole);
            }
            assert!(results.iter().all(|rows| *rows == results[0]), "{statement}");
        }
        let mut open = store.begin().await.unwrap();
        let changes =
            "MATCH (t:T) WHERE t.k % 5 = 0 SET t.open = t.open IS NULL CREATE (:T {k: 0, open: true})";
        open.run(changes, Parameters::new()).await.unwrap();
        for statement in ["MATCH (t:T) RETURN t", "MATCH (t:T {open: true}) RETURN t"] {
            let paged = open.run(&format!("{statement} SKIP 0"), Parameters::new()).await.unwrap().rows;
            assert!(
                paged == open.run(&format!("{statement} ORDER BY t"), Parameters::new()).await.unwrap().rows
            );
        }
    });
}
