//! The statements of a run. An anomaly needs one transaction to change just what another has read, so a run keeps to one theme.

use std::{rc::Rc, sync::Arc};

use kotoba_query::{Map, Value};

use super::{Client, Run};

/// The nodes of single writes, which have the lowest ids.
pub(super) const KEYED_NODES: u8 = 3;
const WORDS: [&str; 5] = ["elk", "emu", "hen", "ox", "yak"];

pub(super) const DUMP: [&str; 2] = ["MATCH (n) RETURN n", "MATCH (a)-[r]->(b) RETURN a, r, b"];
pub(super) const DUPLICATES: &str = "MATCH (n:A) WITH n.u AS u, count(n.u) AS c WHERE c > 1 RETURN u";
/// With it, only validation protects a transaction's reads.
pub(super) const UNRELATED_WRITE: &str = "CREATE (n:Log {entry: $id}) RETURN n";
pub(super) const CREATE: &str = "CREATE (:A {id: $id, k: $a, c: $b, v: [$b], text: $text})";
pub(super) const LINK: &str = "MATCH (a {id: $i}), (b {id: $j}) CREATE (a)-[:R {id: $id, k: $a}]->(b)";
const UNLINK: &str = "MATCH ({id: $i})-[r:R]->() DELETE r";
const MOVE: &str = "MATCH (n:A {k: $a}) SET n.k = $b";
const DELETE: &str = "MATCH (n:A {k: $a}) DETACH DELETE n";

/// Reads, and the writes that change their results.
#[derive(Clone, Copy)]
pub(super) struct Theme {
    pub(super) reads: &'static [&'static str],
    writes: &'static [&'static str],
    /// Per thousand operations.
    pub(super) single_writes: u32,
    pub(super) has_unique_key: bool,
}

pub(super) const PLAIN: Theme = Theme { reads: &[], writes: &[], single_writes: 0, has_unique_key: false };

pub(super) const THEMES: [Theme; 17] = [
    // Ranges and prefixes.
    Theme {
        reads: &[
            "MATCH (n:A) WHERE $a <= n.k <= $b RETURN n.id",
            "MATCH (n:A) WHERE n.k > $a RETURN count(*)",
            "MATCH (n:A) WHERE n.k STARTS WITH $word RETURN n.id",
        ],
        writes: &[
            CREATE,
            MOVE,
            DELETE,
            "MATCH (n:A {k: $a}) SET n.k = $text",
            "MATCH (n:A) WHERE $a <= n.k < $a + 2 SET n.c = $id",
            "MATCH (n:A {k: $a}) REMOVE n:A",
        ],
        ..PLAIN
    },
    // Ordered scans that a limit may end.
    Theme {
        reads: &[
            "MATCH (n:A) RETURN n.k ORDER BY n.k LIMIT $limit",
            "MATCH (n:A) RETURN n.k ORDER BY n.k DESC LIMIT $limit",
            "MATCH (n:A) WHERE n.k >= $a RETURN n.k ORDER BY n.k LIMIT $limit",
            "MATCH (n:A) WHERE n.c >= $a RETURN n.k ORDER BY n.k LIMIT $limit",
        ],
        writes: &[
            CREATE,
            CREATE,
            MOVE,
            DELETE,
            "MATCH (n:A {k: $a}) SET n.k = CASE WHEN $b > 0 THEN $b + 0.5 END",
        ],
        ..PLAIN
    },
    // The first entry of an index that no scan reads to its end.
    Theme {
        reads: &["MATCH (n:A) WHERE n.k > -1000000 RETURN n.k ORDER BY n.k LIMIT 1"],
        writes: &[
            "CREATE (:A {k: -$id})",
            "CREATE (:A {k: -$id})",
            "UNWIND range(100, 139) AS k MERGE (:A {k: k})",
        ],
        ..PLAIN
    },
    // Nodes that only a hop reaches.
    Theme {
        reads: &[
            "MATCH (:Hub)-[:S]->(m) RETURN max(m.c)",
            "MATCH (:B {id: $i % 2})-[:S]->(m) RETURN max(m.c)",
        ],
        writes: &[
            "MATCH (b:B {id: $i % 2}) MERGE (h:Hub) MERGE (m:Far) MERGE (h)-[:S]->(m) MERGE (b)-[:S]->(m)",
            "MATCH (m:Far) SET m.c = $id",
            "MATCH (m:Far) SET m.c = $id",
        ],
        ..PLAIN
    },
    // Blind writes of one node, which the restart of a later statement must not undo.
    Theme {
        reads: &["MATCH (n:B {id: 1}) RETURN n.x, n.y"],
        writes: &["MATCH (n:B {id: 1}) SET n.x = $id", "MATCH (n:B {id: 1}) SET n.y = $id"],
        ..PLAIN
    },
    // Counts, degrees and far nodes.
    Theme {
        reads: &[
            "MATCH (n:A) RETURN count(*)",
            "MATCH ()-[:R]->() RETURN count(*)",
            "MATCH (:B)-[:R]-(:A) RETURN count(*)",
            "MATCH (:B {id: $i})-[:R]-(m) RETURN m.c",
            "MATCH (:B {id: $i})-[:R*1..2]->(m) RETURN m.id",
        ],
        writes: &[
            CREATE,
            LINK,
            UNLINK,
            "MATCH (n {id: $i}) SET n:A",
            "MATCH (n {id: $i}) REMOVE n:A",
            "MATCH (n {id: $i}) SET n.c = $id",
        ],
        single_writes: 150,
        ..PLAIN
    },
    // Relationships between known nodes.
    Theme {
        reads: &[
            "MATCH (a {id: $i}), (b {id: $j}) MATCH (a)-[r:R]->(b) RETURN r.id",
            "MATCH (a {id: $i}), (b {id: $j}) RETURN EXISTS { (a)--(b) }",
        ],
        writes: &[
            LINK,
            UNLINK,
            UNLINK,
            "MATCH (a {id: $i}), (b {id: $j}) MERGE (a)-[r:R]->(b) ON CREATE SET r.id = $id",
            "MATCH (a:B {id: $i % 3}), (b:B {id: $j % 3}) MERGE (a)-[r:R]-(b) SET r.c = 1",
        ],
        single_writes: 250,
        ..PLAIN
    },
    // Relationships by value.
    Theme {
        reads: &[
            "MATCH ()-[r:R {k: $a}]->() RETURN r.id",
            "MATCH ()-[r:R]->() WHERE r.k <= $a RETURN count(*)",
        ],
        writes: &[
            LINK,
            LINK,
            "MATCH ()-[r:R {k: $a}]->() SET r.k = $b",
            "MATCH ()-[r:R {k: $a}]->() DELETE r",
        ],
        single_writes: 350,
        ..PLAIN
    },
    // Different properties of few nodes, and writes that change nothing.
    Theme {
        reads: &["MATCH (n:B {id: $i % 2}) RETURN n", "MATCH (n:B) RETURN n.id, n.x"],
        writes: &[
            "MATCH (n:B {id: $i % 2}) SET n.x = $a % 2",
            "MATCH (n:B {id: $i % 2}) SET n.x = 1.0",
            "MATCH (n:B {id: $i % 2}) SET n.y = $id",
            "MATCH (n:B {id: $i % 2}) SET n += $map",
            "MATCH (n:B {id: $i % 2}) REMOVE n.x",
        ],
        ..PLAIN
    },
    // A blind write that may change nothing, beside one that does.
    Theme {
        reads: &["MATCH (n:B {id: 1}) RETURN n.x"],
        writes: &["MATCH (n:B {id: 1}) SET n.x = $a % 2 CREATE (:Log {entry: $id})"],
        ..PLAIN
    },
    // A unique key that moves from node to node.
    Theme {
        reads: &["MATCH (n:A {u: 0}) RETURN n.id"],
        writes: &["OPTIONAL MATCH (n:A {u: 0}) REMOVE n.u WITH count(*) AS c CREATE (:A {id: $id, u: 0})"],
        has_unique_key: true,
        ..PLAIN
    },
    // Duplicates, which commit as soon as the constraint is dropped.
    Theme {
        reads: &["MATCH (n:A {u: 0}) RETURN n.id"],
        writes: &["CREATE (:A {id: $id, u: 0})"],
        has_unique_key: true,
        ..PLAIN
    },
    // Unique keys.
    Theme {
        reads: &[
            "MATCH (n:A {u: $a}) RETURN n.id",
            "UNWIND [$a, $b] AS u MATCH (n:A {u: u}) RETURN n.id, n.c",
        ],
        writes: &[
            "MERGE (n:A {u: $a}) ON CREATE SET n.id = $id SET n.c = $id",
            "CREATE (:A {id: $id, u: $a})",
            "MATCH (n:A {u: $a}) SET n.u = $b",
            "MATCH (n:A {u: $a}) DETACH DELETE n",
        ],
        has_unique_key: true,
        ..PLAIN
    },
    // Vector search. Ties go by element id, so it returns only what ranks them.
    Theme {
        reads: &["CALL db.index.vector.queryNodes('vectors', $limit, [0]) YIELD node RETURN node.v"],
        writes: &[CREATE, DELETE, "MATCH (n:A {k: $a}) SET n.v = [$b]", "MATCH (n:A {k: $a}) REMOVE n.v"],
        ..PLAIN
    },
    // Full-text search.
    Theme {
        reads: &[
            "CALL db.index.fulltext.queryNodes('texts', $word) YIELD node RETURN node.id",
            "CALL db.index.fulltext.queryNodes('texts', $word) YIELD score RETURN score",
        ],
        writes: &[CREATE, DELETE, "MATCH (n:A {k: $a}) SET n.text = $text"],
        ..PLAIN
    },
    // Values that the projection leaves to the store.
    Theme {
        reads: &[
            "MATCH (n:A {k: $large}) RETURN n.id",
            "MATCH (n:A {k: $a}) RETURN n.id",
            "MATCH (:B)-[r]-() RETURN size(r.large)",
        ],
        writes: &[
            CREATE,
            "MATCH (n:A {k: $a}) SET n.k = $large",
            "MATCH (n:A {k: $large}) SET n.k = $a",
            "MATCH (n {id: $i}) SET n.c = 1 WITH n MATCH (n)-[r]-() SET r.large = $large",
        ],
        ..PLAIN
    },
    // Reads behind a statement's own writes.
    Theme {
        reads: &["MATCH (n:A) RETURN n.k, COUNT { (n)--() }"],
        writes: &[
            "UNWIND range(0, 19) AS i MERGE (n:A {k: $a + i % 3}) SET n.c = $id",
            "CREATE (:A {id: $id, k: $a}) WITH 1 AS one MATCH (n:A) WHERE n.k <= $b RETURN n.k",
            "MATCH (n:A {k: $a}) DETACH DELETE n WITH count(*) AS c MATCH ()-[r:R]->() RETURN c, r.k",
            "MATCH (a {id: $i}), (b {id: $j}) CREATE (a)-[:R {k: $a}]->(b) WITH a MATCH (a)-[r]-(m) RETURN r.k, m.c",
            "MATCH (n {id: $i}) SET n.c = $id WITH n MATCH (n)--(m:A {k: $a}) RETURN m.c",
        ],
        single_writes: 150,
        ..PLAIN
    },
];

#[derive(Clone, Debug)]
pub(super) struct Query {
    pub(super) text: Rc<str>,
    pub(super) parameters: Map,
}

impl Query {
    /// What a single write means.
    pub(super) fn of_single_write(id: u8, creates: bool) -> Self {
        let text = if creates { "MERGE (:B {id: $i})" } else { "MATCH (n:B {id: $i}) DETACH DELETE n" };
        Self { text: text.into(), parameters: [("i".into(), Value::Integer(id.into()))].into() }
    }
}

impl Run {
    pub(super) fn transaction(&self, client: &Client) -> Vec<Query> {
        // Reads, writes and unrelated writes.
        let shape =
            client.one_of(&["w", "w", "ww", "ww", "ru", "ru", "ru", "rw", "rr", "wu", "wr", "wrwr", "rwr"]);
        let query = |kind| {
            let theme = if client.chance(40) { client.one_of(&THEMES) } else { self.theme };
            self.query(
                client,
                match kind {
                    'r' => client.one_of(theme.reads),
                    'w' => client.one_of(theme.writes),
                    _ => UNRELATED_WRITE,
                },
            )
        };
        shape.chars().map(query).collect()
    }

    /// Draws the parameters that a statement names.
    pub(super) fn query(&self, client: &Client, text: &'static str) -> Query {
        let below = |bound| Value::Integer(client.below(bound) as i64);
        let value = |name| match name {
            "id" => Value::Integer(self.last_id.replace(self.last_id.get() + 1)),
            "i" | "j" => below(usize::from(KEYED_NODES) + 2),
            "a" | "b" => below(client.sim.with(|world| world.profile.values) as usize + 2),
            "limit" => Value::Integer(client.one_of(&[1, 2, 9])),
            "word" => Value::String(client.one_of(&WORDS).into()),
            "text" => Value::String([(); 2].map(|()| client.one_of(&WORDS)).join(" ").into()),
            "large" => Value::String("x".repeat(4_200).into()),
            "map" => Value::Map(Arc::new([("x".into(), below(2))].into())),
            _ => panic!("there is no parameter {name}"),
        };
        let names =
            text.split('$').skip(1).filter_map(|rest| rest.split(|c: char| !c.is_alphabetic()).next());
        Query { text: text.into(), parameters: names.map(|name| (name.into(), value(name))).collect() }
    }
}
