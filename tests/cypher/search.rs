//! Searches through a cluster's indexes give the rows and scores of scans over a [`MemoryGraph`] with the same writes.

use kotoba_db_cluster::{
    Parameters, Transaction,
    query::{Context, MemoryGraph, Statement, Value},
};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::cluster::{Cluster, with_cluster};

const WORDS: [&str; 14] = [
    "otter", "Otter", "otters", "outer", "river", "rivet", "riv", "heron", "grey", "the", "of", "größe",
    "grösse", "水",
];
const INDEXES: [&str; 4] = [
    "CREATE FULLTEXT INDEX nodes FOR (n:A|B) ON EACH [n.title, n.text]",
    "CREATE FULLTEXT INDEX links FOR ()-[r:R]-() ON EACH [r.text] OPTIONS {indexConfig: {`fulltext.analyzer`: 'standard'}}",
    "CREATE VECTOR INDEX near_nodes FOR (n:A) ON n.v",
    "CREATE VECTOR INDEX near_links FOR ()-[r:R]-() ON r.v
     OPTIONS {indexConfig: {`vector.dimensions`: 3, `vector.similarity_function`: 'euclidean'}}",
];

struct Dice(u64);

impl Dice {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 += 1;
        xxh3_64_with_seed(b"search", self.0) % bound
    }

    /// The first words are the most frequent.
    fn word(&mut self) -> &'static str {
        WORDS[self.below(14).min(self.below(18)) as usize]
    }

    fn words(&mut self, most: u64) -> String {
        Vec::from_iter((0..=self.below(most)).map(|_| self.word())).join(" ")
    }

    fn text(&mut self) -> String {
        match self.below(10) {
            0 => ["null", "7", "''"][self.below(3) as usize].to_owned(),
            1 => format!("['{}', '{}']", self.words(3), self.words(3)),
            _ => format!("'{}'", self.words(12)),
        }
    }

    fn vector(&mut self) -> String {
        format!("{:?}", [(); 3].map(|()| self.below(2000) as f64 / 100.0 - 9.995))
    }

    fn properties(&mut self) -> String {
        let vector = if self.below(8) == 0 {
            ["[1, 2]", "[0, 0, 0]", "'no'", "[1, 1, 1]"][self.below(4) as usize].into()
        } else {
            self.vector()
        };
        format!("title: {}, text: {}, v: {vector}", self.text(), self.text())
    }

    fn write(&mut self, next_id: &mut u64) -> String {
        let (some, kind) = (format!("% 23 = {}", self.below(23)), self.below(12));
        match if *next_id < 40 { 0 } else { kind } {
            0..2 => {
                let patterns = (0..10).map(|_| {
                    *next_id += 3;
                    let [a, r, b] =
                        [2, 1, 0].map(|back| format!("{{id: {}, {}}}", *next_id - back, self.properties()));
                    format!(
                        "(:A {a})-[:{} {r}]->({} {b})",
                        ["R", "R", "S"][self.below(3) as usize],
                        [":B", ":A:B", ":C"][self.below(3) as usize]
                    )
                });
                format!("CREATE {}", Vec::from_iter(patterns).join(", "))
            }
            2..5 => format!("MATCH (n) WHERE n.id {some} SET n += {{{}}}", self.properties()),
            5 | 6 => format!("MATCH ()-[r]->() WHERE r.id {some} SET r += {{{}}}", self.properties()),
            7 => format!("MATCH (n) WHERE n.id {some} SET n.other = {}", self.below(100)),
            8 => format!(
                "MATCH (n) WHERE n.id {some} {}",
                ["SET n:A", "REMOVE n:A", "REMOVE n:B"][self.below(3) as usize]
            ),
            9 => format!("MATCH ()-[r]->() WHERE r.id {some} DELETE r"),
            10 => format!("MATCH (n) WHERE n.id {some} DETACH DELETE n"),
            _ => "MATCH (n:B) SET n.title = n.text, n.text = n.title".to_owned(),
        }
    }

    fn clause(&mut self, depth: u32) -> String {
        let operand = match self.below(if depth == 0 { 14 } else { 12 }) {
            0..5 => self.word().to_owned(),
            5 => format!("\"{}\"", self.words(3)),
            6 => format!("\"{}\"~{}", self.words(3), self.below(4)),
            7 => format!("{}~{}", self.word(), self.below(3)),
            8 => ["riv*", "*er", "o?ter*", "*", "gr*e", "z*"][self.below(6) as usize].to_owned(),
            9 => ["[grey TO otter]", "{grey TO otter}", "[otter TO *]", "[* TO of}", "[z TO a]"]
                [self.below(5) as usize]
                .into(),
            10 | 11 => format!("{}:{}", ["title", "text"][self.below(2) as usize], self.word()),
            _ => format!("({})", self.query(depth + 1)),
        };
        let [occur, boost] = [["", "", "", "", "+", "-"], ["", "", "", "", "^3", "^0.1"]]
            .map(|all| all[self.below(6) as usize]);
        format!("{occur}{operand}{boost}")
    }

    fn query(&mut self, depth: u32) -> String {
        Vec::from_iter((0..=self.below(4)).map(|_| self.clause(depth))).join(" ")
    }

    /// The two graphs have different ids, by which ties are broken. So a search for some rows returns only their scores.
    fn search(&mut self) -> String {
        let (index, procedure, column) =
            [("nodes", "Nodes", "node"), ("links", "Relationships", "relationship")][self.below(2) as usize];
        let (count, all) = (1 + self.below(20), format!("RETURN {column}.id AS id, score ORDER BY id"));
        let (call, arguments, end) = match self.below(8) {
            0 => ("vector", format!("'near_{index}', 1000, {}", self.vector()), all),
            1 | 2 => {
                ("vector", format!("'near_{index}', {count}, {}", self.vector()), "RETURN score".to_owned())
            }
            kind => {
                let (options, end) = match kind {
                    3 => (String::new(), all),
                    4 => (format!("limit: {count}, skip: {}", self.below(3)), "RETURN score".to_owned()),
                    5 => (String::new(), "RETURN score".to_owned()),
                    6 => (String::new(), format!("RETURN score AS s ORDER BY s DESC SKIP 2 LIMIT {count}")),
                    _ => (String::new(), format!("WHERE {column}.id % 5 = 0 RETURN score LIMIT {count}")),
                };
                ("fulltext", format!("'{index}', '{}', {{{options}}}", self.query(0)), end)
            }
        };
        format!("CALL db.index.{call}.query{procedure}({arguments}) YIELD {column}, score {end}")
    }
}

async fn run_in_memory(graph: &mut MemoryGraph, text: &str) -> Vec<Vec<Value>> {
    let statement = Statement::parse(text).expect(text);
    let mut cursor = statement.run(graph, Parameters::new(), Context::default()).await.expect(text);
    let rows = cursor.next(usize::MAX).await.expect(text);
    cursor.finish().await.expect(text);
    rows
}

/// A transaction, and the graph that it should see.
struct Pair(Transaction, MemoryGraph);

impl Pair {
    async fn begin(cluster: &Cluster, graph: &MemoryGraph) -> Self {
        Self(cluster.next_node().begin().await.unwrap(), graph.clone())
    }

    /// Returns the count of rows.
    async fn run(&mut self, text: &str) -> usize {
        let rows = self.0.run(text, Parameters::new()).await.expect(text).rows;
        assert_eq!(rows, run_in_memory(&mut self.1, text).await, "{text}");
        rows.len()
    }
}

#[test]
fn indexes_equal_scans_in_old_snapshots_and_beside_own_writes() {
    let number =
        |name: &str, default| std::env::var(name).map_or(default, |text: String| text.parse().expect(name));
    let (seed, rounds) = (number("SEARCH_SEED", 0), number("SEARCH_ROUNDS", 10));
    with_cluster(3, async |cluster| {
        let (mut dice, mut graph, mut next_id) = (Dice(seed << 32), MemoryGraph::new(), 0);
        let (mut old, mut rows) = (Vec::new(), 0);
        for round in 0..rounds {
            // The first indexes follow the graph from its beginning, and the others are built over it.
            for text in INDEXES.iter().skip(round as usize).step_by(2).filter(|_| round < 2) {
                cluster.query(text).await;
                run_in_memory(&mut graph, text).await;
            }
            let mut pair = Pair::begin(cluster, &graph).await;
            for _ in 0..=dice.below(3) {
                pair.run(&dice.write(&mut next_id)).await;
                if round > 0 && dice.below(2) == 0 {
                    rows += pair.run(&dice.search()).await;
                }
            }
            if dice.below(5) > 0 {
                pair.0.commit().await.unwrap();
                graph = pair.1;
            }
            if round == 0 {
                continue;
            }
            old.push(Pair::begin(cluster, &graph).await);
            old.retain(|_| dice.below(6) > 0);
            for _ in 0..3 {
                let mut fresh = Pair::begin(cluster, &graph).await;
                let place = dice.below(2 * old.len() as u64 + 1) as usize;
                rows += old.get_mut(place).unwrap_or(&mut fresh).run(&dice.search()).await;
            }
            if round % 8 == 0 {
                // Full-text changes move from the change log into the files.
                for _ in 0..3 {
                    cluster.query("CALL db.awaitIndexes()").await;
                }
            }
        }
        assert!(rows as u64 > 20 * rounds, "the searches found only {rows} rows");
    });
}
