//! Tests of statements that feature files cannot express.

use kotoba_db_cluster::query::{
    Context, Cursor, Description, Error, Map, MemoryGraph, Phase, Statement, Summary, Value, show,
};

use crate::memory::block_on;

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
        found.sort_by_key(show);
        let names: Vec<_> = names.into_iter().map(|name| Value::String(name.into())).collect();
        assert_eq!(found, names, "{text}");
        let plan = summary.plan.unwrap();
        let is_used =
            |step: &Description| step.operator.ends_with("IndexSeek") && step.arguments().ends_with(index);
        assert!(plan.iter().any(is_used), "{text}: {plan:?}");
    }
}

#[test]
fn errors_have_codes_and_positions() {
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
        ("DROP INDEX none", "IndexDropFailed", "", Phase::Run),
    ] {
        let error = run(&mut people(), text).expect_err(text);
        let found = (error.code.rsplit('.').next().unwrap(), error.detail, error.phase);
        assert_eq!(found, (code, detail, phase), "{text}: {error}");
        assert_eq!(error.position.is_some(), code == "SyntaxError", "{text}");
    }
}

#[test]
fn rows_are_produced_lazily_in_batches() {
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
fn uuids_follow_from_the_key_and_the_seed_together() {
    let uuids = |seed, key| {
        let (mut graph, context) =
            (MemoryGraph::new(), Context { seed, uuid_key: [key; 32], ..Context::default() });
        let mut cursor = begin(&mut graph, "RETURN randomUUID(), apoc.create.uuid()", context).unwrap();
        block_on(cursor.next(1)).unwrap().concat()
    };
    let first = uuids(0, 0);
    // ChaCha20's first block for a key of zeros begins with 76 b8 e0 ad a0 f1 3d 90 40 5d 6a e5 53 86 bd 28.
    assert_eq!(first[0], Value::String("903df1a0-ade0-4876-a8bd-8653e56a5d40".into()));
    assert!(first[0] != first[1] && first == uuids(0, 0));
    assert!(first[0] != uuids(0, 1)[0] && first[0] != uuids(1, 0)[0]);
}

#[test]
fn a_statement_that_takes_too_much_names_the_operator() {
    let context = || Context { memory_bytes_max: 1 << 20, ..Context::default() };
    for (text, operator) in [
        ("UNWIND range(1, 100000) AS x RETURN x ORDER BY x DESC", "ORDER BY"),
        ("UNWIND range(1, 100000) AS x RETURN collect(x)", "Aggregation"),
        ("UNWIND range(1, 100000) AS x WITH DISTINCT x RETURN count(*)", "DISTINCT"),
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

/// Untrusted statements may be refused, but must not overflow a thread's stack of 2 MiB.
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
            nested("CASE WHEN true THEN ", "COUNT { () }", " END", depth),
            nested("reduce(a = 1, x IN [1] | ", "COUNT { () }", ")", depth),
            nested("COUNT { RETURN ", "1", " AS x }", depth),
            nested("[(a {x: ", "1", "})-->() | 1]", depth),
            nested("", "{a: 1}", ".a", depth),
            nested("", "[1]", "[0]", depth),
            nested("", "1", " IS NULL", depth),
            nested("", "1", " IN [1]", depth),
            format!("MATCH (a:{}A{}) RETURN a", "!(".repeat(depth), ")".repeat(depth)),
            format!("MATCH (a) {} CREATE (a) {}", "FOREACH (x IN [1] | ".repeat(depth), ")".repeat(depth)),
            format!("{} RETURN 1 AS x {}", "CALL { ".repeat(depth), " } RETURN x".repeat(depth)),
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
        for depth in [1, 8, 12, 16, 32, 90, 199, 330, 499, 998, 2_500] {
            for text in statements(depth) {
                let result = run(&mut MemoryGraph::new(), &format!("PROFILE {text}"));
                let is_refused = matches!(&result, Err(error) if error.message.contains("nested"));
                assert!(!is_refused || depth > 90, "{text}: {result:?}");
                assert!(is_refused || depth < 1000, "{text}: {result:?}");
            }
        }
        // Query builders fold conditions in pairs, to the left or to the right.
        for text in
            [nested("(", "true", " OR false)", 999), nested("(true AND (false OR ", "true", "))", 499)]
        {
            assert_eq!(run(&mut MemoryGraph::new(), &text).unwrap().0, [[Value::Boolean(true)]]);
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
