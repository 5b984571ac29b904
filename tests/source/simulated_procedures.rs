//! Every registered procedure is called by a workload of the simulator, or is listed here with a reason.

use std::{fs, path::Path};

/// Names, or their beginnings with a final `*`.
const NOT_SIMULATED: [(&[&str], &str); 11] = [
    (
        &[
            "gds.graph.node*",
            "gds.graph.relationship*",
            "gds.graph.writeRelationship",
            "gds.graph.project.estimate",
        ],
        "they reach a named graph as the simulated calls do, and write by ordinary statements",
    ),
    (
        &["gds.list", "gds.listProgress", "gds.debug.*"],
        "they describe the program, or reword SHOW TRANSACTIONS",
    ),
    (&["apoc.load.json", "apoc.import.json"], "a simulated node reads no files"),
    (
        &["apoc.cypher.run", "apoc.periodic.iterate", "db.index.vector.createNodeIndex"],
        "they run ordinary statements, and commit as CALL { } IN TRANSACTIONS and CREATE INDEX do",
    ),
    (
        &["apoc.create.*", "apoc.merge.*", "apoc.refactor.*", "apoc.path.*", "db.create.*", "db.findNodes"],
        "the query engine runs them through the graph's ordinary reads and writes, which the workloads generate",
    ),
    (
        &[
            "apoc.meta.data",
            "apoc.meta.graph",
            "apoc.meta.schema",
            "apoc.meta.subGraph",
            "apoc.schema.*",
            "db.schema.*",
        ],
        "they summarise scans and the catalogue, and change nothing",
    ),
    (
        &["apoc.util.*", "db.ping", "db.index.fulltext.listAvailableAnalyzers"],
        "they read neither the graph nor the cluster",
    ),
    (&["db.info"], "it reports the database's id and first time anchor, and changes nothing"),
    (
        &["db.awaitIndex", "db.awaitIndexes", "db.index.fulltext.awaitEventuallyConsistentIndexRefresh"],
        "they only wait, and no search depends on that for its result",
    ),
    (
        &["db.index.fulltext.queryRelationships"],
        "it differs from the search for nodes only in what is indexed",
    ),
    (
        &["dbms.*", "db.constraints", "db.indexes"],
        "they are other spellings of SHOW and TERMINATE commands; the simulator has no users, and `tests/processes` covers them",
    ),
];

fn sources(path: &Path) -> String {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| sources(&entry.unwrap().path())).collect(),
        Err(_) => fs::read_to_string(path).unwrap_or_default(),
    }
}

fn matches(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |start| name.starts_with(start))
}

#[test]
fn each_procedure_is_simulated_or_has_a_reason() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    // Another test keeps this page equal to the registry.
    let (page, workloads) =
        (sources(&root.join("docs/reference/procedures.md")), sources(&root.join("sim/src")));
    let registered =
        page.lines().filter_map(|line| Some(line.strip_prefix("| `")?.split('`').next()?.split_once('(')?.0));
    let uncalled = Vec::from_iter(registered.filter(|name| !workloads.contains(&format!("CALL {name}("))));
    let excused = Vec::from_iter(NOT_SIMULATED.iter().flat_map(|(patterns, _)| *patterns));
    let missing = Vec::from_iter(uncalled.iter().filter(|name| !excused.iter().any(|it| matches(it, name))));
    assert!(missing.is_empty(), "no workload calls {missing:?}: add them to one, or give a reason here");
    let stale = Vec::from_iter(excused.iter().filter(|it| !uncalled.iter().any(|name| matches(it, name))));
    assert!(stale.is_empty(), "{stale:?} need no reason any more");
}
