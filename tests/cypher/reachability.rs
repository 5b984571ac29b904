//! Each operator that searches breadth-first finds the ends of all enumerated paths.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::memory::{Conditions, Database};

#[test]
fn on_random_graphs_with_loops_and_parallel_relationships() {
    for seed in 0..24 {
        let mut database = Database::new([Conditions::PLAIN, Conditions::PROJECTION][seed as usize % 2]);
        let ends =
            Vec::from_iter((0..8).map(|edge| [0, 1].map(|end| xxh3_64_with_seed(&[edge, end], seed) % 7)));
        database.run(&format!(
            "UNWIND {ends:?} AS e MERGE (a {{k: e[0]}}) MERGE (b {{k: e[1]}}) CREATE (a)-[:R]->(b)"
        ));
        for (min, max) in [(0, 2), (1, 1), (1, 2), (1, 3), (1, 4), (1, 9)] {
            for head in ["", ">"] {
                let mut pairs = |pattern: &str| {
                    database.run(&format!("MATCH {pattern} RETURN DISTINCT a.k, b.k ORDER BY a.k, b.k")).0
                };
                let plain = format!("(a)-[*{min}..{max}]-{head}(b)");
                let quantified = format!("(a) ((x)--{head}(y) WHERE x.k + y.k >= 0){{{min},{max}}} (b)");
                let enumerated = pairs(&format!("p = {plain} WHERE length(p) >= 0"));
                assert!(!enumerated.is_empty());
                for pattern in [plain, quantified] {
                    assert_eq!(pairs(&pattern), enumerated, "{pattern} in {ends:?}");
                }
            }
        }
    }
}
