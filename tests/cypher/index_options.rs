//! The options in Neo4j's dumps are accepted. `options.feature` has those that are refused.

use crate::memory::{Conditions, Database};

#[test]
fn each_one_without_effect_has_a_warning() {
    let (vector, text) = ("VECTOR INDEX FOR (n:A) ON n.v", "FULLTEXT INDEX FOR (n:A) ON EACH [n.t]");
    let (range, unique) = ("INDEX FOR (n:A) ON (n.k)", "CONSTRAINT FOR (n:A) REQUIRE n.k IS UNIQUE");
    for (rule, options, warnings) in [
        (vector, "indexconfig: {`vector.dimensions`: 3, `vector.hnsw.m`: null}", 0),
        (vector, "indexConfig: {`vector.hnsw.m`: 32, `vector.quantization.enabled`: true}", 2),
        (vector, "indexProvider: 'vector-2.0', indexConfig: {`vector.quantization.type`: 'BINARY'}", 2),
        (vector, "indexConfig: {`vector.default_search_expansion_factor`: 3.0}", 1),
        (text, "indexConfig: {`fulltext.eventually_consistent`: false}", 0),
        (text, "indexConfig: {`fulltext.eventually_consistent`: true}", 1),
        ("POINT INDEX FOR (n:A) ON (n.p)", "indexConfig: {`spatial.cartesian.min`: [0.0, 0.0]}", 1),
        (range, "indexConfig: {}", 0),
        (
            range,
            "indexProvider: 'native-btree-1.0', indexConfig: {`spatial.wgs-84-3d.max`: [1.0, 1.0, 1.0]}",
            2,
        ),
        (unique, "indexProvider: 'range-1.0'", 1),
    ] {
        let statement = format!("CREATE {rule} OPTIONS {{{options}}}");
        let mut database = Database::new(Conditions::PLAIN);
        let (_, codes) = database.run(&statement);
        assert_eq!(
            codes,
            vec!["Kotoba.ClientNotification.Schema.IgnoredOption".into(); warnings],
            "{statement}"
        );
        assert_eq!(database.run("SHOW INDEXES").0.len(), 1, "{statement}");
    }
}
