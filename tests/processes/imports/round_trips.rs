//! Random graphs are exported in every format and imported again: into an empty database, into one with other data, and into their
//! own. Each comes back equal, or is refused with its cause and writes nothing.

use std::fs;

use serde_json::{Value as Json, json};

use super::start;
use crate::{
    command::Finished,
    harness::{Cluster, Draws},
};

const ROUNDS: usize = 4;
const LABELS: [&str; 5] = ["A", "a", "x;y", " :z ", "=上"];
const NAMES: [&str; 9] = ["id", "name", "n:int", "=a b", "key", "from", "labels", "type", "é,\""];
const PIECES: [&str; 22] = [
    "a",
    " ",
    "\t",
    "\n",
    "\r\n",
    ",",
    ";",
    "\"",
    "'",
    "\\",
    "=",
    "-",
    "上",
    "1.10",
    "12,500",
    "007",
    "NULL",
    "true",
    "2024-01-31",
    "PT1H",
    ":commit\n",
    "\u{0}",
];
/// Values of one type each, which a Parquet column holds.
const EXACT: [&[&str]; 8] = [
    &["0", "-1", "9007199254740993", "-9223372036854775808"],
    &["1.0", "1.234", "-1e300", "5e-324", "0.1 + 0.2", "0.0 / 0.0", "-1.0 / 0.0"],
    &["true", "false"],
    &["date('2024-01-31')", "date('0001-01-01')"],
    &["localdatetime('2024-01-31T00:00')", "localdatetime('1969-12-31T23:59:59.5')"],
    &["datetime('2024-01-31T10:00Z')"],
    &["[]", "[1, 2]"],
    &["['a;b', '']", "['2024-01-31']"],
];
const OTHERS: [&str; 8] = [
    "datetime('2024-07-31T10:00[Europe/Berlin]')",
    "localdatetime('2024-01-31T10:00:00.000000001')",
    "time('10:00+02:00')",
    "localtime('10:00')",
    "duration('P1M-2DT3S')",
    "[duration('P1D')]",
    "point({x: 1, y: 2})",
    "[point({latitude: 1, longitude: 2})]",
];

struct Generator {
    draws: Draws,
    /// Each property has one type, which Parquet has too.
    is_tabular: bool,
}

impl Generator {
    fn pick<'i>(&mut self, items: &[&'i str]) -> &'i str {
        items[self.draws.below(items.len())]
    }

    fn value(&mut self, property: usize) -> String {
        match if self.is_tabular { property } else { self.draws.below(EXACT.len() + 6) } {
            kind if kind < EXACT.len() => self.pick(EXACT[kind]).to_owned(),
            kind if kind > EXACT.len() + 3 => self.pick(&OTHERS).to_owned(),
            _ => json!(String::from_iter((0..self.draws.below(4)).map(|_| self.pick(&PIECES)))).to_string(),
        }
    }

    fn properties(&mut self) -> String {
        let mut members = Vec::new();
        for (property, name) in NAMES.iter().enumerate() {
            if self.draws.below(3) == 0 {
                members.push(format!("`{name}`: {}", self.value(property)));
            }
        }
        members.join(", ")
    }

    /// A statement that creates a graph. `k` tells its nodes apart, and equal relationships may be parallel.
    fn graph(&mut self, first: usize) -> String {
        let (nodes, mut patterns) = (2 + self.draws.below(6), Vec::new());
        for node in 0..nodes {
            let labels =
                String::from_iter((0..self.draws.below(3)).map(|_| format!(":`{}`", self.pick(&LABELS))));
            let properties = format!("k: {}, {}", first + node, self.properties());
            patterns.push(format!("(n{node}{labels} {{{}}})", properties.trim_end_matches(", ")));
        }
        for _ in 0..=self.draws.below(8) {
            let (from, to, kind) = (self.draws.below(nodes), self.draws.below(nodes), self.pick(&LABELS));
            let pattern = format!("(n{from})-[:`{kind}` {{{}}}]->(n{to})", self.properties());
            patterns.extend(vec![pattern; 1 + self.draws.below(2)]);
        }
        format!("CREATE {}", patterns.join(", "))
    }
}

async fn query(cluster: &Cluster, database: &str, statement: &str) -> Json {
    cluster.command(&["query", statement, "--output=json", "--database", database]).await.success().json()["rows"].take()
}

/// A sorted line for each node and relationship, with the types of its values.
async fn contents(cluster: &Cluster, database: &str) -> Vec<String> {
    let statement = "CALL () { MATCH (e) RETURN e, [e.k, labels(e)] AS name \
        UNION ALL MATCH (a)-[e]->(b) RETURN e, [a.k, type(e), b.k] AS name } \
        RETURN name, [key IN keys(e) | [key, e[key], valueType(e[key])]]";
    let mut lines = Vec::from_iter(
        query(cluster, database, statement).await.as_array().unwrap().iter().map(Json::to_string),
    );
    lines.sort_unstable();
    lines
}

/// The paths of the files.
async fn export(cluster: &Cluster, database: &str, format: &str) -> Vec<String> {
    let path = cluster.path(&format!("{database}-{format}")).display().to_string();
    let line = ["export", "--database", database, "--format", format];
    if format == "parquet" {
        let listed = cluster.command(&[&line[..], &["--directory", &path]].concat()).await.success().stdout;
        return listed.lines().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect();
    }
    fs::write(&path, cluster.command(&line).await.success().stdout).unwrap();
    vec![path]
}

async fn import(cluster: &Cluster, database: &str, files: &[String]) -> Finished {
    let line = ["import", "--database", database].into_iter().chain(files.iter().map(String::as_str));
    cluster.command(&Vec::from_iter(line)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_random_graph_comes_back_from_every_format_or_is_refused() {
    let (cluster, mut generator) = (start().await, Generator { draws: Draws::new(), is_tabular: true });
    let create = async |name: &str| {
        query(&cluster, "neo4j", &format!("CREATE DATABASE {name} OPTIONS {{partitions: 2}}")).await
    };
    for round in 0..ROUNDS {
        generator.is_tabular = round % 2 == 0;
        let (source, statement, other) = (format!("source{round}"), generator.graph(0), generator.graph(100));
        create(&source).await;
        query(&cluster, &source, &statement).await;
        let graph = contents(&cluster, &source).await;
        for format in ["graph", "csv", "apoc", "cypher", "parquet"] {
            let (files, target) = (export(&cluster, &source, format).await, format!("{format}{round}"));
            create(&target).await;
            // Both kinds of graph meet both kinds of database.
            if round % 4 >= 2 {
                query(&cluster, &target, &other).await;
            }
            let mut expected = contents(&cluster, &target).await;
            let imported = import(&cluster, &target, &files).await;
            if imported.code == 0 {
                expected.extend(graph.clone());
                expected.sort_unstable();
            } else {
                let is_explained = imported.stderr.contains("`export --format graph` keeps every value");
                assert!(
                    format == "parquet" && !generator.is_tabular && is_explained,
                    "{format} of {statement}: {imported:?}"
                );
            }
            assert_eq!(contents(&cluster, &target).await, expected, "{format} of {statement}");
            // A script creates its entities each time that it runs.
            if format != "cypher" {
                for (database, expected) in [(&target, &expected), (&source, &graph)] {
                    assert_eq!(
                        import(&cluster, database, &files).await.code,
                        imported.code,
                        "{format} of {statement}"
                    );
                    assert_eq!(
                        &contents(&cluster, database).await,
                        expected,
                        "{format} of {statement} in {database}"
                    );
                }
            }
            query(&cluster, "neo4j", &format!("DROP DATABASE {target}")).await;
        }
    }
    cluster.finish();
}
