//! What commits conflict with, how many log entries they take, and batches of more rows than fit in memory.

use std::process::Command;

use crate::{
    bolt::{BEGIN, COMMIT, Driver, map},
    harness::{Cluster, rows},
    program,
};

fn set(address: &str, setting: &str, value: bool) {
    let statement = format!("CALL db.settings.set('{setting}', {value}) YIELD name RETURN count(name)");
    driver(address).run(&statement, &[]).unwrap();
}

/// Returns the cluster and its nodes' Bolt addresses.
async fn start(nodes: usize, partitions: u32, flags: &[&str]) -> (Cluster, Vec<String>) {
    let mut cluster = Cluster::prepare(nodes, partitions);
    for node in 0..nodes {
        let mut command = Command::new(program());
        command.args(flags);
        cluster.launch_by(node, command, &cluster.command_line(node));
    }
    cluster.until_serving().await;
    // The first read makes each leader log its timestamp.
    cluster.command(&["query", "MERGE (:First)"]).await.success();
    let status = cluster.status().await.expect("it serves");
    (cluster, status.nodes.into_iter().map(|node| node.bolt).collect())
}

fn driver(address: &str) -> Driver {
    Driver::log_on(address, "", "").expect("there are no users")
}

#[track_caller]
fn assert_count(driver: &mut Driver, statement: &str, expected: usize) {
    let told =
        driver.run(&format!("CALL {{ {statement} }} RETURN '<' + toString(x) + '>' AS told"), &[]).unwrap();
    assert!(told.contains(&format!("<{expected}>")), "{statement}: {told}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_commit_conflicts_with_writes_of_the_properties_that_it_has_read() {
    // Each read comes before `SET n.y = 2` of another client.
    let reads = [
        ("MATCH (n:@) RETURN sum(n.x)", false),
        ("MATCH (n:@ {x: 1})-[r]->(m) RETURN count(r), collect(m {.x})", false),
        ("MATCH (n:@) RETURN sum(n.y)", true),
        ("MATCH (n:@) RETURN sum(n.`y`)", true),
        ("MATCH (n:@ {y: 2.0}) RETURN count(n)", true),
        ("MATCH (:@)-->({x: 1, y: 1}) RETURN count(*)", true),
        ("MATCH (n:@) RETURN n", true),
        ("MATCH p = (:@)-->() RETURN {paths: collect(p)}", true),
        ("MATCH (n:@) RETURN n {.*}", true),
        ("MATCH (n:@) RETURN size(keys(n))", true),
        ("MATCH (n:@) RETURN properties(n)", true),
        ("MATCH (n:@) RETURN n[toLower('Y')]", true),
        ("MATCH (n:@) CREATE (copy:Copy) SET copy = n", true),
    ];
    for partitions in [1, 4] {
        let (cluster, bolt) = start(3, partitions, &[]).await;
        set(&bolt[0], "replay_transactions", false);
        for (case, (read, conflicts)) in [reads; 2].concat().into_iter().enumerate() {
            let (mut reader, mut writer) = (driver(&bolt[case % 3]), driver(&bolt[(case + 1) % 3]));
            let labelled = |statement: &str| statement.replace('@', &format!("Case{case}"));
            writer.run(&labelled("CREATE (:@ {x: 1, y: 1})-[:R]->(:@ {x: 1, y: 1})"), &[]).unwrap();
            reader.ask(BEGIN, &[map(&[])]).unwrap();
            // Before its first write a transaction reads the shared projection, and then its own fork.
            let mut statements = ["CREATE (:Result)".to_owned(), labelled(read)];
            statements.rotate_left(case / reads.len());
            statements.iter().for_each(|statement| drop(reader.run(statement, &[]).unwrap()));
            writer.run(&labelled("MATCH (n:@) SET n.y = 2"), &[]).unwrap();
            let committed = reader.ask(COMMIT, &[]);
            let outdated = committed.as_ref().err().map(|error| error.contains("Outdated"));
            assert_eq!(
                outdated,
                conflicts.then_some(true),
                "{read} on {partitions} partitions: {committed:?}"
            );
        }
        cluster.finish();
    }
}

/// Runs a transaction's statements, another client's write, and the commit. Returns whether that succeeds.
fn commits_beside(bolt: &[String], statements: &[&str], rivals: &[&str]) -> bool {
    let (mut own, mut other) = (driver(&bolt[0]), driver(&bolt[1]));
    own.ask(BEGIN, &[map(&[])]).unwrap();
    statements.iter().for_each(|statement| drop(own.run(statement, &[]).unwrap()));
    rivals.iter().for_each(|statement| drop(other.run(statement, &[]).unwrap()));
    own.ask(COMMIT, &[])
        .inspect_err(|error| assert!(error.contains("Outdated"), "{statements:?}: {error}"))
        .is_ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn a_write_conflicts_at_the_boundary_of_a_predicate_and_not_beside_it() {
    // A statement, a write that is independent of it, and a twin that changes its result.
    let cases = [
        ["MATCH (n:@ {k: 50}) RETURN n.k", "CREATE (:@ {k: 50.5})", "CREATE (:@ {k: 50.0})"],
        ["MATCH (n:@) WHERE n.k IN [50, 51] RETURN n.k", "CREATE (:@ {k: 52})", "CREATE (:@ {k: 51})"],
        [
            "MATCH (n:@) WHERE 50 <= n.k <= 55 RETURN collect(n.k)",
            "CREATE (:@ {k: 55.001}), (:@ {k: '52'})",
            "CREATE (:@ {k: 55.0})",
        ],
        [
            "MATCH (n:@) WHERE 50 <= n.k < 55 RETURN collect(n.k)",
            "MATCH (n:@ {k: 49}) SET n.k = 0",
            "MATCH (n:@ {k: 50}) SET n.k = 0",
        ],
        [
            "MATCH (n:@) WHERE 50 < n.k < 51 RETURN count(n)",
            "CREATE (:@ {k: 51.001})",
            "CREATE (:@ {k: 50.999})",
        ],
        [
            "MATCH (n:@) WHERE n.k >= 0 RETURN n.k ORDER BY n.k LIMIT 2",
            "CREATE (:@ {k: 90})",
            "CREATE (:@ {k: 0.999})",
        ],
        ["MATCH (n:@) RETURN n.k ORDER BY n.k DESC LIMIT 2", "CREATE (:@ {k: 5})", "CREATE (:@)"],
        [
            "MATCH (n:@) WHERE n.name STARTS WITH 'w50' RETURN n.name",
            "CREATE (:@ {name: 'w5'})",
            "CREATE (:@ {name: 'w50~'})",
        ],
        [
            "MATCH ()-[r:R@ {k: 50}]->() RETURN r.k",
            "MATCH ()-[r:R@ {k: 51}]->() SET r.k = 52",
            "MATCH ()-[r:R@ {k: 49}]->() SET r.k = 50",
        ],
        [
            "MATCH (h:@ {k: 0}), (n:@ {k: 1 + #}) MERGE (h)-[:TO]->(n)",
            "MATCH (h:@ {k: 0}), (n:@ {k: 9}) CREATE (h)-[:TO]->(n)",
            "MATCH (h:@ {k: 0}), (n:@ {k: 2}) CREATE (h)-[:TO]->(n)",
        ],
        [
            "MATCH (h:@ {k: 0}), (n:@ {k: 1 + #}) MERGE (n)-[:TO]->(h)",
            "MATCH (h:@ {k: 0}), (n:@ {k: 1}) CREATE (h)-[:TO]->(n)",
            "MATCH (h:@ {k: 0}), (n:@ {k: 2}) CREATE (n)-[:TO]->(h)",
        ],
        [
            "MERGE (h:@ {k: 0}) SET h.v = 1 RETURN h.name",
            "MERGE (h:@ {k: 0}) SET h.v = 1",
            "MERGE (h:@ {k: 0}) SET h.name = 'x'",
        ],
        [
            "CALL db.index.vector.queryNodes('V@', 1, [50.25]) YIELD node RETURN node.k",
            "CREATE (:@ {e: [50.501]})",
            "CREATE (:@ {e: [50.499]})",
        ],
        [
            "CALL db.index.fulltext.queryNodes('T@', 'w50') YIELD node RETURN node.k",
            "CREATE (:@ {name: 'w500'})",
            "CREATE (:@ {name: 'a W50'})",
        ],
        [
            "CALL db.index.fulltext.queryNodes('T@', 'w50') YIELD score RETURN score",
            "CREATE ({name: 'w500'})",
            "CREATE (:@ {name: 'w500'})",
        ],
    ];
    let setup = [
        ("", "UNWIND range(0, 99) AS k CREATE (n:@ {k: k, v: 1, name: 'w' + k, e: [k]})-[:R@ {k: k}]->(n)"),
        ("n.k", "CREATE INDEX FOR (n:@) ON (n.k)"),
        ("n.name", "CREATE INDEX FOR (n:@) ON (n.name)"),
        (
            "V@",
            "CREATE VECTOR INDEX V@ FOR (n:@) ON n.e OPTIONS {indexConfig: {`vector.similarity_function`: 'euclidean'}}",
        ),
        ("T@", "CREATE FULLTEXT INDEX T@ FOR (n:@) ON EACH [n.name]"),
        ("", "CALL db.awaitIndexes()"),
        // The projection builds its indexes after a round, and before the next.
        ("", "MATCH (n:@) SET n.round = 1"),
        ("", "MATCH (n:@) SET n.round = 2"),
    ];
    for partitions in [1, 4] {
        let (cluster, bolt) = start(3, partitions, &[]).await;
        let mut admin = driver(&bolt[0]);
        set(&bolt[0], "skip_unchanged_writes", false);
        for (case, [statement, independent, twin]) in [cases; 2].concat().into_iter().enumerate() {
            if case == cases.len() {
                set(&bolt[0], "replay_transactions", false);
                set(&bolt[0], "skip_unchanged_writes", true);
            }
            let named = |text: &str| text.replace('@', &format!("Case{case}"));
            for (_, text) in setup.iter().filter(|(need, _)| statement.contains(need)) {
                admin.run(&named(text), &[]).unwrap();
            }
            for (rival, turn) in [(independent, "0"), (twin, "1")] {
                let commits = commits_beside(
                    &bolt,
                    &[&named(statement).replace('#', turn), "CREATE (:Audit)"],
                    &[&named(rival)],
                );
                assert_eq!(
                    commits,
                    turn == "0",
                    "case {case} on {partitions} partitions: {statement} beside {rival}"
                );
            }
        }
        cluster.finish();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replay_commits_only_what_the_client_was_told() {
    let cases = [
        ("CREATE (n:New {r: rand(), at: timestamp()}) RETURN n, id(n), randomUUID()", true),
        ("MATCH (n:@) RETURN n.v >= 0", true),
        ("MATCH (n:@) RETURN n.v", false),
        ("MATCH (n:@) WHERE n.v > 0 RETURN 1", false),
        ("MATCH (n:@) WHERE n.v > 0 CREATE (:New)", false),
        ("MATCH (n:@) RETURN 0 / (1 - n.v)", false),
        ("CALL db.timestamp() YIELD timestamp RETURN 1", false),
    ];
    let (cluster, bolt) = start(3, 4, &[]).await;
    let mut admin = driver(&bolt[2]);
    for (case, (statement, commits)) in cases.into_iter().enumerate() {
        let named = |text: &str| text.replace('@', &format!("Case{case}"));
        admin.run(&named("CREATE (:@ {v: 0})"), &[]).unwrap();
        let increment = named("MATCH (n:@) SET n.v = n.v + 1");
        assert_eq!(
            commits_beside(&bolt, &[&named(statement), &increment], &[&increment]),
            commits,
            "{statement}"
        );
        assert_count(&mut admin, &named("MATCH (n:@) RETURN n.v AS x"), 1 + usize::from(commits));
    }
    assert_count(&mut admin, "MATCH (n:New) RETURN count(n) AS x", 1);

    // The first statement would now fail, although its duplicate is gone by the commit.
    admin.run("CREATE CONSTRAINT FOR (n:Lock) REQUIRE n.name IS UNIQUE", &[]).unwrap();
    let locked =
        ["CREATE (:Lock {name: 'x', own: true})", "CREATE (:Work)", "MATCH (n:Lock {own: true}) DELETE n"];
    assert!(!commits_beside(&bolt, &locked, &["CREATE (:Lock {name: 'x'})"]));
    assert_count(&mut admin, "MATCH (n:Work) RETURN count(n) AS x", 0);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_seek_by_unique_key_conflicts_with_a_duplicate_after_the_constraint_is_dropped() {
    let (cluster, bolt) = start(3, 4, &[]).await;
    let mut admin = driver(&bolt[0]);
    let setup = [
        "CREATE CONSTRAINT key FOR (n:User) REQUIRE n.id IS UNIQUE",
        "CREATE (:User {id: 1})",
        "MATCH (n:User) SET n.round = 1",
    ];
    setup.iter().for_each(|text| drop(admin.run(text, &[]).unwrap()));
    let update = ["MATCH (n:User {id: 1}) SET n.seen = true RETURN count(n)"];
    assert!(!commits_beside(&bolt, &update, &["DROP CONSTRAINT key", "CREATE (:User {id: 1})"]));
    assert_count(&mut admin, "MATCH (n:User {id: 1}) SET n.seen = true RETURN count(n) AS x", 2);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_one_partition_a_commit_is_one_log_entry() {
    let (cluster, bolt) = start(3, 1, &[]).await;
    let entries = async || {
        let status = cluster.status().await.expect("it serves");
        let replicas = status.nodes.iter().flat_map(rows).filter(|(partition, _)| partition.is_some());
        replicas.map(|(_, replica)| (replica.term, replica.commit)).max().expect("there is a partition")
    };
    let statements = [
        "UNWIND range(1, 3) AS id CREATE (:Person {id: id})",
        "MATCH (a:Person {id: 1}), (b:Person {id: 2}) CREATE (a)-[:WROTE]->(:Message)<-[:LIKES]-(b)",
        "MERGE (a:Person {id: 4}) SET a.seen = true",
        "MATCH (a:Person {id: 1}) DETACH DELETE a",
    ];
    let (term, before) = entries().await;
    for (place, statement) in statements.iter().enumerate() {
        driver(&bolt[place % 3]).run(statement, &[]).unwrap();
    }
    // A new leader logs an empty entry and its timestamp.
    let (later_term, after) = entries().await;
    assert!(after - before <= statements.len() as u64 + 3 * (later_term - term), "from {before} to {after}");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_that_writes_one_partition_takes_no_locks_wherever_it_has_read() {
    let (cluster, bolt) = start(3, 4, &[]).await;
    let mut driver = driver(&bolt[0]);
    driver.run("CREATE (:Counter {id: 1, n: 0})", &[]).unwrap();
    for _ in 0..8 {
        driver.run("MATCH (c:Counter {id: 1}) SET c.n = c.n + 1", &[]).unwrap();
    }
    // Only the name of a one-phase commit has a serial number. A closing round can make any single attempt fail.
    let one_phase = "MATCH (c:Counter) CALL db.history(c) YIELD commit WHERE commit CONTAINS '.' RETURN sign(count(*) - 1) AS x";
    assert_count(&mut driver, one_phase, 1);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn batches_stream_their_input_from_the_first_snapshot() {
    let (cluster, bolt) = start(1, 4, &["--statement-memory=4MiB"]).await;
    let mut driver = driver(&bolt[0]);
    let wide = "UNWIND range(1, 3000) AS i WITH i, [j IN range(1, 200) | i + j] AS wide";
    let create =
        format!("{wide} CALL (wide) {{ CREATE (:Row {{first: wide[0]}}) }} IN TRANSACTIONS OF 100 ROWS");
    driver.run(&create, &[]).unwrap();
    assert_count(&mut driver, "MATCH (n:Row) RETURN count(DISTINCT n.first) AS x", 3000);

    // Neither the new rows nor the changed ones may reach the input.
    let double = "MATCH (n:Row) WHERE n.done IS NULL \
        CALL (n) { CREATE (:Row) WITH n MATCH (next:Row {first: n.first + 1}) SET next.done = true } IN TRANSACTIONS OF 200 ROWS \
        RETURN '<' + toString(count(n)) + '>' AS x";
    let told = driver.run(double, &[]).unwrap();
    assert!(told.contains("<3000>"), "{told}");
    assert_count(&mut driver, "MATCH (n:Row) RETURN count(n) AS x", 6000);

    let fails = "UNWIND range(1, 9000) AS i WITH 1 / (5000 - i) AS x CALL (x) { CREATE (:Part) } IN TRANSACTIONS OF 500 ROWS";
    let error = driver.run(fails, &[]).unwrap_err();
    let committed = error.split("The first ").nth(1).and_then(|rest| rest.split(' ').next()?.parse().ok());
    assert_count(
        &mut self::driver(&bolt[0]),
        "MATCH (n:Part) RETURN count(n) AS x",
        committed.expect(&error),
    );
    cluster.finish();
}

/// Otherwise `db.changes($from, $to)` at a fenced snapshot below `$to` would miss that commit.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_later_commit_lands_below_the_result_of_db_timestamp() {
    let (_cluster, bolt) = start(3, 1, &[]).await;
    let mut drivers = Vec::from_iter(bolt.iter().map(|address| driver(address)));
    for round in 0..30 {
        let (writer, reader) = (round % 3, (round + 1) % 3);
        drivers[writer].ask(BEGIN, &[map(&[])]).unwrap();
        drivers[writer].run(&format!("CREATE (:Late {{round: {round}}})"), &[]).unwrap();
        let told = drivers[reader]
            .run("CALL db.timestamp() YIELD timestamp RETURN 'at<' + toString(timestamp) + '>' AS told", &[])
            .unwrap();
        let (at, _) = told.split_once("at<").unwrap().1.split_once('>').unwrap();
        drivers[writer].ask(COMMIT, &[]).unwrap();
        let count = format!("AS OF {at} MATCH (n:Late) RETURN '<' + toString(count(n)) + '>' AS told");
        let told = drivers[reader].run(&count, &[]).unwrap();
        assert!(told.contains(&format!("<{round}>")), "round {round}: {told}");
    }
}
