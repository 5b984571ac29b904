//! Statements against a graph in memory, as tables: what is there, what is asked, what comes.

use std::{
    future::Future,
    pin::pin,
    task::{Context as Polling, Poll, Waker},
};

use super::{
    Context, Cursor, Error, Map, MemoryGraph, Phase, Statement, Summary, Value,
    tck::{Expected, pairs_up},
};

/// Polls a future that waits for nobody: it only lets others go first.
pub(super) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(value) = future.as_mut().poll(&mut Polling::from_waker(Waker::noop())) {
            return value;
        }
    }
}

fn begin<'g>(
    graph: &'g mut MemoryGraph,
    text: &str,
    context: Context,
) -> Result<Cursor<&'g mut MemoryGraph>, Error> {
    let parameters =
        Map::from([("one".into(), Value::Integer(1)), ("name".into(), Value::String("Ann".into()))]);
    block_on(Statement::parse(text)?.run(graph, parameters, context))
}

fn run(graph: &mut MemoryGraph, text: &str) -> Result<(Vec<Vec<Value>>, Summary), Error> {
    let mut cursor = begin(graph, text, Context::default())?;
    let rows = block_on(cursor.next(usize::MAX - 1))?;
    Ok((rows, block_on(cursor.finish())?.0))
}

/// Ann, 30, knows Bob, 40, since 2001; Bob knows Cid, 50, since 2002; Cid knows Ann. Ann likes a city without people.
fn people() -> MemoryGraph {
    let mut graph = MemoryGraph::new();
    let text =
        "CREATE (a:Person {name: 'Ann', age: 30})-[:KNOWS {since: 2001}]->(b:Person {name: 'Bob', age: 40}),
                (b)-[:KNOWS {since: 2002}]->(c:Person:Old {name: 'Cid', age: 50})-[:KNOWS]->(a),
                (a)-[:LIKES]->(:City {name: 'Rome'})";
    run(&mut graph, text).unwrap();
    graph
}

/// Compares rows, each written as its values between bars. Their order counts only where the statement sorts.
fn check(cases: &[(&str, &[&str])]) {
    for (text, expected) in cases {
        let rows = run(&mut people(), text).unwrap_or_else(|error| panic!("{text}: {error}")).0;
        let parse =
            |row: &&str| row.split(" | ").map(|value| Expected::parse(value).unwrap()).collect::<Vec<_>>();
        let expected: Vec<_> = expected.iter().map(parse).collect();
        let is_same = |a: &Vec<Expected>, b: &Vec<Value>| {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.matches(b, true))
        };
        let is_right = if text.contains("ORDER BY") {
            expected.len() == rows.len() && expected.iter().zip(&rows).all(|(a, b)| is_same(a, b))
        } else {
            pairs_up(&expected, &rows, is_same)
        };
        assert!(is_right, "{text}: {rows:?}");
    }
}

#[test]
fn patterns_are_found() {
    check(&[
        ("MATCH (n:City) RETURN n", &["(:City {name: 'Rome'})"]),
        ("MATCH (a)-[:KNOWS]->(b {name: 'Bob'}) RETURN a.name", &["'Ann'"]),
        ("MATCH (a)-[r]->(b) WHERE r.since > 2001 RETURN b.name", &["'Cid'"]),
        ("MATCH (a:Person|City) WHERE NOT a:Old RETURN a.name", &["'Ann'", "'Bob'", "'Rome'"]),
        ("MATCH (a:Person&!Old) RETURN a.name", &["'Ann'", "'Bob'"]),
        ("MATCH (a WHERE a.age > 40) RETURN a.name", &["'Cid'"]),
        ("MATCH ()-[r:KNOWS WHERE r.since = 2001]->(b) RETURN b.name", &["'Bob'"]),
        ("MATCH (a {name: 'Ann'})-[:KNOWS*2]->(b) RETURN b.name", &["'Cid'"]),
        ("MATCH (a {name: 'Ann'})<-[:KNOWS*..2]-(b) RETURN b.name", &["'Cid'", "'Bob'"]),
        ("MATCH p = (:City)<--()-[:KNOWS* {since: 2001}]->() RETURN length(p)", &["2"]),
        ("MATCH (a {name: 'Ann'})-[:KNOWS]->{2}(b)-[:KNOWS]->*(c) RETURN c.name", &["'Cid'", "'Ann'"]),
        ("MATCH (a)--(b)--(a) RETURN count(*)", &["0"]),
        ("MATCH (a:Old), (b:City) MATCH (a)-->(c)-->(b) RETURN c.name", &["'Ann'"]),
        (
            "MATCH ()-[r:LIKES]-() MATCH (a)-[r]->(b) RETURN a.name, b.name",
            &["'Ann' | 'Rome'", "'Ann' | 'Rome'"],
        ),
        ("UNWIND ['Ann', 'Bob', null, 'Ann'] AS x MATCH (p {name: x}) RETURN p.age", &["30", "40", "30"]),
        ("MATCH (a:Person), (b:Person) WHERE a.age = b.age + 10 RETURN a.name", &["'Bob'", "'Cid'"]),
        ("MATCH (a) WHERE elementId(a) = elementId(a) RETURN count(*)", &["4"]),
        ("MATCH (a:Old) WITH elementId(a) AS id MATCH (b) WHERE elementId(b) = id RETURN b.name", &["'Cid'"]),
    ]);
}

#[test]
fn indexes_are_used() {
    let mut graph = people();
    run(&mut graph, "CREATE INDEX names FOR (n:Person) ON (n.name)").unwrap();
    run(&mut graph, "CREATE CONSTRAINT ages FOR (n:Person) REQUIRE n.age IS UNIQUE").unwrap();
    for (text, index, names) in [
        ("MATCH (n:Person {name: 'Ann'}) RETURN n.name", "names", vec!["Ann"]),
        ("MATCH (n:Person) WHERE $name = n.name RETURN n.name", "names", vec!["Ann"]),
        ("MATCH (n:Person {name: 'Ann', age: 30}) RETURN n.name", "ages", vec!["Ann"]),
        (
            "MATCH (n:Person) WHERE n.name IN ['Bob', 'Ann', null, 'Bob', 'x'] RETURN n.name",
            "names",
            vec!["Ann", "Bob"],
        ),
        (
            "UNWIND ['Cid', 'x', 'Cid'] AS x MATCH (n:Person {name: x}) RETURN n.name",
            "names",
            vec!["Cid", "Cid"],
        ),
        ("MATCH (a:Person)-->(n:Person {age: 40}) RETURN a.name", "ages", vec!["Ann"]),
        ("MERGE (n:Person {name: 'Ann'}) RETURN n.name", "names", vec!["Ann"]),
    ] {
        let (rows, summary) = run(&mut graph, &format!("PROFILE {text}")).unwrap();
        let mut found: Vec<_> = rows.into_iter().map(|mut row| row.remove(0)).collect();
        found.sort_by(super::eval::order);
        let names: Vec<_> = names.into_iter().map(|name| Value::String(name.into())).collect();
        assert_eq!(found, names, "{text}");
        let plan = summary.plan.unwrap();
        let is_used =
            |step: &super::Description| step.operator.ends_with("IndexSeek") && step.details.ends_with(index);
        assert!(plan.iter().any(is_used), "{text}: {plan:?}");
    }
}

#[test]
fn what_is_not_found_is_null_if_it_is_optional() {
    check(&[
        ("OPTIONAL MATCH (a:None) RETURN a, a.name, labels(a)", &["null | null | null"]),
        (
            "MATCH (a:Person) OPTIONAL MATCH (a)-[r:LIKES]->(b) RETURN a.name, b.name",
            &["'Ann' | 'Rome'", "'Bob' | null", "'Cid' | null"],
        ),
        ("MATCH (a:City) OPTIONAL MATCH (a)<--(b) WHERE b.age > 30 RETURN b", &["null"]),
        ("OPTIONAL MATCH (a:None) OPTIONAL MATCH (a)-->(b) RETURN b", &["null"]),
    ]);
}

#[test]
fn shortest_paths_are_short() {
    check(&[
        (
            "MATCH p = shortestPath((:Old)-[*]->(:City)) RETURN [n IN nodes(p) | n.name]",
            &["['Cid', 'Ann', 'Rome']"],
        ),
        ("MATCH (a {name: 'Bob'}), (b:City) RETURN length(shortestPath((a)-[:KNOWS|LIKES*]-(b)))", &["2"]),
        ("MATCH (a {name: 'Bob'}), (b:City) RETURN shortestPath((a)-[:LIKES*]-(b))", &["null"]),
        ("MATCH p = shortestPath((:Old)-[*..1]->(:City)) RETURN p", &[]),
        // The shortest one of those that fit, not the shortest one if it fits.
        (
            "MATCH p = shortestPath(({name: 'Ann'})-[:KNOWS*]-(:Old)) WHERE all(r IN relationships(p) WHERE r.since > 0)
             RETURN length(p)",
            &["2"],
        ),
        (
            "MATCH p = shortestPath(({name: 'Ann'})-[rs*]-(:Old)) WHERE none(r IN rs WHERE r.since IS NULL) AND length(p) > 1
             RETURN length(p)",
            &["2"],
        ),
        (
            "MATCH p = ({name: 'Ann'})-[*]->(b) WHERE all(n IN nodes(p) WHERE n:Person) RETURN b.name",
            &["'Bob'", "'Cid'", "'Ann'"],
        ),
        (
            "MATCH (a:Old), (b:City) CREATE (a)-[:VIA]->()-[:VIA]->(b) WITH a, b
          MATCH p = allShortestPaths((a)-[*]->(b)) RETURN length(p)",
            &["2", "2"],
        ),
        ("MATCH (a:City) MATCH p = shortestPath((a)-[*0..]-(a)) RETURN length(p)", &["0"]),
    ]);
}

#[test]
fn conditions_on_a_path_decide_which_is_the_shortest() {
    let lengths = |function: &str, steps: &str, condition: &str, expected: &[&str]| {
        let text = format!(
            "MATCH (a {{name: 'Ann'}}), (b {{name: 'Bob'}}) MATCH p = {function}((a)-[r{steps}]-(b))
             WHERE {condition} RETURN length(p)"
        );
        check(&[(&text, expected)]);
    };
    for function in ["shortestPath", "allShortestPaths"] {
        lengths(function, "*", "length(p) > 1", &["2"]);
        lengths(function, "*", "size(r) <> 1 AND length(p) < 3", &["2"]);
        lengths(function, "*", "any(n IN nodes(p) WHERE n:Old)", &["2"]);
        lengths(function, "*", "any(x IN r WHERE x.since = 2001)", &["1"]);
        lengths(function, "*..1", "length(p) > 1", &[]);
        lengths(function, "*", "length(p) > 2", &[]);
        lengths(function, "*", "length(p) > 1 AND none(n IN nodes(p) WHERE n:Old)", &[]);
    }
    // Of two that are as short, either can be the one.
    for middle in [1, 2] {
        let text = format!(
            "CREATE (a)-[:T]->({{v: 1}})-[:T]->(b), (a)-[:T]->({{v: 2}})-[:T]->(b) WITH a, b
             MATCH p = shortestPath((a)-[*]->(b)) WHERE nodes(p)[1].v = {middle} RETURN length(p)"
        );
        check(&[(&text, &["2"])]);
    }
}

#[test]
fn the_actions_of_merge_ask_about_what_was_merged() {
    check(&[
        (
            "UNWIND ['Ann', 'Dan', 'Dan'] AS x MERGE (p:Person {name: x})
             ON CREATE SET p.new = COUNT { (:Person) } ON MATCH SET p.out = COUNT { (p)-->() }
             RETURN p.name, p.new, p.out",
            &["'Ann' | null | 2", "'Dan' | 4 | 0", "'Dan' | 4 | 0"],
        ),
        (
            "MATCH (a:Old), (b:City) MERGE (a)-[r:LIKES]->(b) ON CREATE SET r.to = endNode(r).name RETURN r.to",
            &["'Rome'"],
        ),
        ("MERGE (:City) ON MATCH SET (CASE WHEN EXISTS { () } THEN null END).x = 1 RETURN 1", &["1"]),
    ]);
    assert!(run(&mut people(), "MERGE ({v: 0.0 / 0.0})").unwrap_err().to_string().contains("NaN"));
}

#[test]
fn expressions_are_right_at_their_edges() {
    check(&[
        ("RETURN round(1.005, 2), round(0.07, 2, 'UP'), round(0.29, 2, 'DOWN')", &["1.01 | 0.07 | 0.29"]),
        (
            "RETURN round(1250, -2), round(-2.5, 0, 'HALF_EVEN'), round(0.004, 1, 'UP')",
            &["1300.0 | -2.0 | 0.1"],
        ),
        (
            "RETURN round(-2.5), round(-2.5, 0), round(9.99, 1), round(0.0, -1, 'UP')",
            &["-2.0 | -3.0 | 10.0 | 0.0"],
        ),
        ("RETURN round(4503599627370497.0), round(0.49999999999999994)", &["4503599627370497.0 | 0.0"]),
        ("UNWIND [9223372036854775807, 9223372036854775807] AS x RETURN avg(x) > 9e18", &["true"]),
        ("MATCH (p:Person) RETURN avg(p.age * 100000000000000000) = 4e18", &["true"]),
        ("UNWIND [0] AS zero RETURN coalesce(null, 1, 1 / zero)", &["1"]),
        ("MATCH (c:City) RETURN c {name: 'Roma', .*}", &["{name: 'Roma'}"]),
        ("MATCH (p:Person) RETURN p.age ORDER BY p.age SKIP 2 LIMIT 9223372036854775807", &["50"]),
        ("MATCH (n:Old) RETURN n.age, [n IN collect({age: 1}) | n.age]", &["50 | [1]"]),
        ("MATCH (c:City)<-[r]-() DELETE c DELETE r WITH 1 AS one MATCH (n) RETURN count(n)", &["3"]),
    ]);
}

#[test]
fn subqueries_run_for_each_row() {
    check(&[
        ("MATCH (a:Person) WHERE exists { (a)-[:LIKES]->() } RETURN a.name", &["'Ann'"]),
        ("MATCH (a:Person) WHERE (a)-[:LIKES]->() OR a:Old RETURN a.name", &["'Ann'", "'Cid'"]),
        (
            "MATCH (a:Person) RETURN a.name, COUNT { (a)--() } ORDER BY a.name",
            &["'Ann' | 3", "'Bob' | 2", "'Cid' | 2"],
        ),
        (
            "MATCH (a:Person) WHERE exists { MATCH (a)-->(b) WITH count(b) + a.age AS n WHERE n = 32 RETURN n } RETURN a.name",
            &["'Ann'"],
        ),
        (
            "MATCH (a:Old) RETURN COLLECT { MATCH (b:Person) WHERE b <> a RETURN b.age ORDER BY b.age DESC }",
            &["[40, 30]"],
        ),
        ("MATCH (a:Person) RETURN [(a)-->(b:City) | b.name] ORDER BY a.age", &["['Rome']", "[]", "[]"]),
        ("MATCH (a:Person) WITH collect(a) AS all RETURN size([x IN all WHERE (x)-->(:Old)])", &["1"]),
        (
            "MATCH (a:Person) WITH collect(a) AS all RETURN any(x IN all WHERE (x)-->(:Old)), all(x IN all WHERE (x)-->(:Old))",
            &["true | false"],
        ),
        ("MATCH (a:Person) RETURN [x IN collect(a) WHERE (x)-->(:Old) | x.name]", &["['Bob']"]),
        ("MATCH ()-[r:LIKES]->() RETURN startNode(r).name, endNode(r).name", &["'Ann' | 'Rome'"]),
        (
            "UNWIND [1, 2] AS x CALL { WITH x UNWIND range(1, x) AS y RETURN sum(y) AS s } RETURN x, s",
            &["1 | 1", "2 | 3"],
        ),
        (
            "UNWIND [1, 2] AS x CALL (x) { MATCH (a:Person) RETURN a.age AS age ORDER BY age LIMIT 1 } RETURN x, age",
            &["1 | 30", "2 | 30"],
        ),
        (
            "UNWIND [1, 2] AS x CALL { CREATE (:New) WITH 1 AS one MATCH (n:New) RETURN count(n) AS c } RETURN x, c",
            &["1 | 1", "2 | 2"],
        ),
        ("CALL { RETURN 1 AS a, 2 AS b UNION ALL RETURN 3 AS b, 4 AS a } RETURN a, b", &["1 | 2", "4 | 3"]),
    ]);
}

#[test]
fn rows_are_projected() {
    check(&[
        ("MATCH (a:Person) RETURN a.age AS age ORDER BY a.name DESC SKIP 1 LIMIT 1", &["40"]),
        ("MATCH (a:Person) WITH a.age AS x ORDER BY x LIMIT 2 RETURN sum(x)", &["70"]),
        ("MATCH (a:Person) RETURN DISTINCT a:Old", &["true", "false"]),
        ("MATCH (a:Person) WITH a.age > 30 AS old, count(*) AS c WHERE c > 1 RETURN old, c", &["true | 2"]),
        (
            "MATCH (a:Person)-->(b) RETURN a.name, count(b) + size(a.name) AS n ORDER BY n DESC, a.name",
            &["'Ann' | 5", "'Bob' | 4", "'Cid' | 4"],
        ),
        (
            "MATCH (a:None) RETURN count(a), sum(a.x), avg(a.x), collect(a), max(a.x)",
            &["0 | 0 | null | [] | null"],
        ),
        ("MATCH (a:None) RETURN a.x, count(*)", &[]),
        ("WITH 1 AS a, 2 AS b WITH b AS a, a AS b RETURN a, b", &["2 | 1"]),
        ("WITH 1 AS a, 2 AS b RETURN *", &["1 | 2"]),
        ("UNWIND [[1, 2], [], null, 3] AS x UNWIND x AS y RETURN y", &["1", "2", "3"]),
        (
            "MATCH (a:Person) RETURN percentileCont(a.age, 0.25), stDevP(a.age) > 8.1, min(a.name)",
            &["35.0 | true | 'Ann'"],
        ),
        (
            "MATCH (a:City) RETURN a {.name, .none, size: size(a.name), b: $one}",
            &["{name: 'Rome', none: null, size: 4, b: 1}"],
        ),
    ]);
}

#[test]
fn what_is_written_is_seen_by_the_next_clause() {
    check(&[
        (
            "MATCH (a:Person) CREATE (:Person) WITH count(*) AS c MATCH (b:Person) RETURN c, count(b)",
            &["3 | 6"],
        ),
        ("MATCH (a:City) SET a.size = 1, a.size = a.size + 1 RETURN a.size", &["2"]),
        ("MATCH (a:City), (b:City) SET a.size = 1 RETURN b.size", &["1"]),
        (
            "MATCH (a:City) WITH a, [a] AS l, {k: a} AS m SET a.size = 1 RETURN l[0].size, m.k.size",
            &["1 | 1"],
        ),
        ("UNWIND [1, 2, 3] AS x MATCH (a:City) SET a.n = coalesce(a.n, 0) + x RETURN DISTINCT a.n", &["6"]),
        ("MATCH (a:City) SET a += {x: 1, name: null} RETURN a", &["(:City {x: 1})"]),
        ("MATCH (a:City) SET a = {x: 1}, a:Big REMOVE a:City, a.x RETURN a", &["(:Big)"]),
        ("MATCH (a:City) DETACH DELETE a WITH 1 AS x MATCH (b) RETURN count(b)", &["3"]),
        (
            "FOREACH (x IN [1, 2] | CREATE (:New {x: x}) MERGE (:Newer)) WITH 1 AS y MATCH (n) RETURN count(n)",
            &["7"],
        ),
        ("CREATE (a:New) RETURN a LIMIT 0", &[]),
    ]);
}

#[test]
fn merge_creates_what_is_missing_once() {
    check(&[
        (
            "UNWIND [1, 2, 1, 1.0] AS x MERGE (a:New {x: x}) WITH count(*) AS rows MATCH (b:New) RETURN rows, count(b)",
            &["4 | 2"],
        ),
        (
            "UNWIND [1, 1, 1] AS x MERGE (a:New {x: x}) ON CREATE SET a.c = 1 ON MATCH SET a.c = a.c + 1 RETURN DISTINCT a.c",
            &["3"],
        ),
        (
            "UNWIND [1, 2, 3] AS x MERGE (a:New {x: 1}) ON CREATE SET a.x = x WITH count(*) AS y MATCH (b:New) RETURN b.x",
            &["1"],
        ),
        (
            "UNWIND [1, 2] AS x MERGE (a:New {x: 1}) ON CREATE SET a.x = 2 WITH count(*) AS y MATCH (b:New) RETURN b.x",
            &["2", "2"],
        ),
        (
            "MATCH (a:Person), (b:City) MERGE (a)-[r:LIKES]->(b) WITH count(*) AS x MATCH ()-[r:LIKES]->() RETURN count(r)",
            &["3"],
        ),
        (
            "MATCH (a:Person), (b:Person) MERGE (a)-[:NEAR]-(b) WITH count(*) AS x MATCH ()-[r:NEAR]->() RETURN count(r)",
            &["6"],
        ),
        ("MERGE p = (:New)-[:R]->(:New) RETURN length(p)", &["1"]),
    ]);
}

#[test]
fn a_statement_tells_what_it_did() {
    let mut graph = people();
    for (text, kind, counts) in [
        ("MATCH (n) RETURN n", "r", vec![]),
        (
            "CREATE (a:A:B {x: 1, y: null})-[:R {z: 2}]->()",
            "w",
            vec![
                ("nodes-created", 2),
                ("relationships-created", 1),
                ("properties-set", 2),
                ("labels-added", 2),
            ],
        ),
        (
            "MATCH (a:A) SET a.x = null, a:A REMOVE a:B RETURN a",
            "rw",
            vec![("properties-set", 1), ("labels-removed", 1)],
        ),
        ("MATCH (a:A) DETACH DELETE a", "w", vec![("nodes-deleted", 1), ("relationships-deleted", 1)]),
        ("CREATE INDEX ages FOR (n:Person) ON (n.age)", "s", vec![("indexes-added", 1)]),
        ("CREATE INDEX ages IF NOT EXISTS FOR (n:Person) ON (n.age)", "s", vec![]),
        ("DROP INDEX ages", "s", vec![("indexes-removed", 1)]),
        (
            "CREATE CONSTRAINT names FOR (n:Person) REQUIRE n.name IS UNIQUE",
            "s",
            vec![("constraints-added", 1)],
        ),
        ("SHOW CONSTRAINTS YIELD name", "r", vec![]),
    ] {
        let summary = run(&mut graph, text).unwrap_or_else(|error| panic!("{text}: {error}")).1;
        let found: Vec<_> = summary.counters.named().into_iter().filter(|(_, count)| *count > 0).collect();
        assert_eq!((summary.kind.code(), found), (kind, counts), "{text}");
    }
}

#[test]
fn mistakes_have_codes_and_places() {
    for (text, code, detail, phase) in [
        ("RETURN 1 +", "SyntaxError", "UnexpectedSyntax", Phase::Compile),
        ("RETURN a", "SyntaxError", "UndefinedVariable", Phase::Compile),
        ("MATCH (a)", "SyntaxError", "InvalidClauseComposition", Phase::Compile),
        ("RETURN *", "SyntaxError", "NoVariablesInScope", Phase::Compile),
        ("MATCH (a) WITH a.x RETURN 1", "SyntaxError", "NoExpressionAlias", Phase::Compile),
        (
            "MATCH (a)-[r]->()-[r]->() RETURN r",
            "SyntaxError",
            "RelationshipUniquenessViolation",
            Phase::Compile,
        ),
        (
            "MATCH (a) RETURN a.x, count(*) + size([(a)-->() | 1])",
            "SyntaxError",
            "AmbiguousAggregationExpression",
            Phase::Compile,
        ),
        ("RETURN $none", "ParameterMissing", "MissingParameter", Phase::Compile),
        ("RETURN 1 / 0", "ArithmeticError", "DivisionByZero", Phase::Run),
        ("RETURN 9223372036854775807 + $one", "ArithmeticError", "IntegerOverflow", Phase::Run),
        ("RETURN 'a' =~ '('", "ArgumentError", "InvalidArgumentValue", Phase::Run),
        ("MATCH (a:City) DELETE a", "ConstraintValidationFailed", "DeleteConnectedNode", Phase::Run),
        ("MATCH (a:City) DETACH DELETE a RETURN a.name", "EntityNotFound", "DeletedEntityAccess", Phase::Run),
        ("OPTIONAL MATCH (a:None) CREATE (a)-[:R]->()", "EntityNotFound", "MissingNode", Phase::Run),
        ("DROP INDEX none", "SchemaRuleNotFound", "", Phase::Run),
    ] {
        let error = run(&mut people(), text).expect_err(text);
        let found = (error.code.rsplit('.').next().unwrap(), error.detail, error.phase);
        assert_eq!(found, (code, detail, phase), "{text}: {error}");
        assert_eq!(error.position.is_some(), code == "SyntaxError", "{text}");
    }
}

#[test]
fn rows_come_in_portions_and_no_sooner_than_wanted() {
    let mut graph = MemoryGraph::new();
    run(&mut graph, "UNWIND range(1, 1000) AS x CREATE (:N {x: x})").unwrap();
    let mut cursor = begin(&mut graph, "PROFILE MATCH (n:N) RETURN n.x", Context::default()).unwrap();
    assert_eq!(block_on(cursor.next(3)).unwrap().len(), 3);
    assert!(!cursor.is_complete());
    let scanned = cursor.summary().plan.unwrap()[0].rows.unwrap();
    assert!(scanned < 1000, "{scanned} nodes were read for 3 rows");
    assert_eq!(block_on(cursor.next(2000)).unwrap().len(), 997);
    assert!(cursor.is_complete());
    assert!(block_on(cursor.next(1)).unwrap().is_empty());
}

#[test]
fn a_statement_that_takes_too_much_names_the_operator() {
    let context = || Context { memory_bytes_max: 1 << 20, ..Context::default() };
    for (text, operator) in [
        ("UNWIND range(1, 100000) AS x RETURN x ORDER BY x DESC", "ORDER BY"),
        ("UNWIND range(1, 100000) AS x RETURN collect(x)", "Aggregation"),
        ("UNWIND range(1, 100000) AS x RETURN DISTINCT x", "DISTINCT"),
        ("UNWIND range(1, 100000) AS x CREATE ()", "CREATE"),
    ] {
        let mut graph = MemoryGraph::new();
        let mut cursor = begin(&mut graph, text, context()).unwrap();
        let error = block_on(cursor.next(usize::MAX - 1)).expect_err(text);
        assert_eq!(error.code, Error::MEMORY);
        assert!(error.message.starts_with(operator), "{error}");
    }
    for text in [
        "UNWIND range(1, 100000) AS x RETURN x ORDER BY x DESC LIMIT 10",
        "UNWIND range(1, 100000) AS x RETURN count(x)",
        "UNWIND range(1, 100000) AS x WITH x WHERE exists { WITH x AS y ORDER BY y RETURN y } RETURN count(*)",
    ] {
        let mut graph = MemoryGraph::new();
        let mut cursor = begin(&mut graph, text, context()).unwrap();
        block_on(cursor.next(usize::MAX - 1)).unwrap_or_else(|error| panic!("{text}: {error}"));
    }
}

/// What strangers send may be refused, but must not overflow the stack of a thread, which has 2 MiB.
#[test]
fn nesting_is_bounded_everywhere() {
    let nested = |open: &str, middle: &str, close: &str, depth: usize| {
        format!("RETURN {}{middle}{} AS x", open.repeat(depth), close.repeat(depth))
    };
    let statements = move |depth: usize| {
        vec![
            nested("(", "1", ")", depth),
            nested("[", "1", "]", depth),
            nested("{a: ", "1", "}", depth),
            nested("NOT ", "true", "", depth),
            nested("- ", "1", "", depth),
            nested("size([", "1", "])", depth),
            nested("CASE WHEN true THEN ", "1", " END", depth),
            nested("[x IN [1] | ", "1", "]", depth),
            nested("reduce(a = 1, x IN [1] | ", "1", ")", depth),
            nested("COUNT { RETURN ", "1", " AS x }", depth),
            nested("[(a {x: ", "1", "})-->() | 1]", depth),
            nested("", "{a: 1}", ".a", depth),
            nested("", "[1]", "[0]", depth),
            nested("", "1", " IS NULL", depth),
            nested("", "1", " IN [1]", depth),
            format!("MATCH (a:{}A{}) RETURN a", "!(".repeat(depth), ")".repeat(depth)),
            format!("MATCH (a) {} CREATE (a) {}", "FOREACH (x IN [1] | ".repeat(depth), ")".repeat(depth)),
            format!("{} RETURN 1 AS x {}", "CALL { ".repeat(depth), " } RETURN 1 AS x".repeat(depth)),
        ]
    };
    let wide = |count: usize| {
        vec![
            format!("RETURN {} AS x", vec!["1"; count].join(" + ")),
            format!("RETURN {} AS x", vec!["true"; count].join(" AND ")),
            format!("RETURN {} AS x", vec!["1"; count].join(" <= ")),
            format!("{} RETURN 1 AS x", "WITH 1 AS x ".repeat(count)),
            format!("{} RETURN x", "WITH 1 AS x ".to_owned() + &"WITH [x] AS x ".repeat(count)),
            format!("RETURN reduce(a = 1, x IN range(1, {count}) | [a]) AS x"),
            vec!["RETURN 1 AS x"; count].join(" UNION ALL "),
            "CREATE () ".repeat(count),
        ]
    };
    let test = move || {
        for depth in [1, 8, 12, 60, 64, 2_000] {
            for text in statements(depth) {
                let result = run(&mut MemoryGraph::new(), &text);
                let is_refused = matches!(&result, Err(error) if error.message.contains("nested"));
                assert!(!is_refused || depth > 8, "{text}: {result:?}");
                assert!(is_refused || depth < 100, "{text}: {result:?}");
            }
        }
        for text in wide(3_000) {
            let _ = run(&mut MemoryGraph::new(), &text);
        }
    };
    std::thread::Builder::new().stack_size(2 << 20).spawn(test).unwrap().join().unwrap();
}

#[test]
fn searching_from_both_ends_finds_the_shortest_of_all_paths() {
    let mut graph = MemoryGraph::new();
    run(&mut graph, "UNWIND range(0, 11) AS i CREATE (:N {i: i})").unwrap();
    run(&mut graph, "MATCH (a), (b) WHERE b.i IN [(a.i + 1) % 12, a.i * a.i % 11] CREATE (a)-[:R]->(b)")
        .unwrap();
    for way in ["(a)-[*..5]->(b)", "(a)<-[*..4]-(b)", "(a)-[*..3]-(b)"] {
        let mut rows = |pattern: &str, result: &str| {
            let text = format!(
                "MATCH (a), (b) WHERE a <> b MATCH p = {pattern} WHERE none(n IN nodes(p) WHERE n.i = 7)
                 WITH a, b, p ORDER BY p WITH a, b, collect(p) AS ps, min(length(p)) AS least
                 RETURN a.i, b.i, {result} ORDER BY a.i, b.i"
            );
            run(&mut graph, &text).unwrap().0
        };
        let all = rows(way, "[p IN ps WHERE length(p) = least]");
        assert!(all.len() > 40);
        assert_eq!(rows(&format!("allShortestPaths({way})"), "ps"), all, "{way}");
        assert_eq!(rows(&format!("shortestPath({way})"), "least, size(ps)"), rows(way, "least, 1"), "{way}");
    }
}

#[test]
fn a_hop_leaves_out_only_what_nobody_misses() {
    check(&[
        ("MATCH (:Person)--(b) RETURN count(DISTINCT b), min(b.age)", &["4 | 30"]),
        ("MATCH (:Person)--(b) RETURN count(DISTINCT b), count(b)", &["4 | 7"]),
        ("MATCH (a:Person)--(b) RETURN count(DISTINCT [a, b])", &["7"]),
        ("MATCH (:Person)-[r]-(b) WHERE r.since = 2002 RETURN DISTINCT b.name", &["'Bob'", "'Cid'"]),
        ("MATCH (:Old)--()--(b) RETURN DISTINCT b.name", &["'Ann'", "'Bob'", "'Rome'"]),
    ]);
}

#[test]
fn rows_that_share_a_subquery_see_what_those_before_have_written() {
    check(&[("MATCH (n:Old) UNWIND [1, 2] AS i CALL (n, i) { MERGE (:M {i: i}) ON CREATE SET n.age = n.age + i } RETURN n.age", &["53", "53"]),
        ("UNWIND [1, 1, 2] AS i CALL (i) { MERGE (m:M {i: i}) ON CREATE SET m.c = 1 ON MATCH SET m.c = m.c + 1 }
          WITH count(*) AS all MATCH (m:M) RETURN all, m.c", &["3 | 2", "3 | 1"]),
        ("MATCH (n:Person)--() CALL { WITH n DETACH DELETE n } WITH count(*) AS all MATCH (m) RETURN all, m.name", &["7 | 'Rome'"]),
    ]);
}
