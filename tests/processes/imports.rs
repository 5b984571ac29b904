//! Imports into a cluster that has data, dumps, and scripts for the shell.

mod round_trips;

use std::{
    fs,
    sync::atomic::{AtomicBool, Ordering},
};

use serde_json::{Value as Json, json};

use crate::{command::Finished, harness::Cluster};

pub(crate) async fn start() -> Cluster {
    let mut cluster = Cluster::prepare(1, 2);
    cluster.launch(0);
    cluster.until_serving().await;
    cluster
}

/// Runs a command, with the file as its last argument.
async fn with_file(cluster: &Cluster, command: &str, name: &str, text: &str) -> Finished {
    let path = cluster.path(name);
    fs::write(&path, text).unwrap();
    cluster.command(&Vec::from_iter(command.split(' ').chain(path.to_str()))).await
}

pub(crate) async fn rows(cluster: &Cluster, statement: &str) -> Json {
    cluster.command(&["query", statement, "--output=json"]).await.success().json()["rows"].take()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_update_what_they_name_and_never_merge_other_things() {
    let cluster = start().await;
    with_file(&cluster, "import --label Boat", "boats.csv", "id,name\n1,Heron").await.success();
    for (command, file) in [
        ("import --label Dock", "id,name\n1,Quay"),
        ("import --label Dock", "id,town\n1,Velm"),
        ("import --label Dock", "id\n1"),
        ("import --label Dock --key dock", "dock,town\n1,Velm"),
    ] {
        let refused = with_file(&cluster, command, "docks.csv", file).await;
        assert!(
            refused.code != 0 && refused.stderr.contains("line 2: the key \"1\" names :Dock here"),
            "{refused:?}"
        );
    }
    with_file(&cluster, "import --label Dock --space dock", "docks.csv", "id,name\n1,Quay").await.success();
    for (file, why) in [("id,name\n1,Dawn", "another \"name\""), ("id,title\n1,Dawn", "other properties")] {
        let refused = with_file(&cluster, "import", "films.csv", file).await;
        assert!(
            refused.code != 0 && refused.stderr.contains(why) && refused.stderr.contains("--space"),
            "{refused:?}"
        );
    }
    with_file(&cluster, "import --label Old --merge-labels", "old.csv", "id\n1").await.success();
    with_file(&cluster, "import --label Wreck --merge-labels", "wreck.csv", "id,name\n1,Egret")
        .await
        .success();
    let nodes = rows(&cluster, "MATCH (n) RETURN n.name, size(labels(n)) ORDER BY n.name").await;
    assert_eq!(nodes, json!([["Egret", 3], ["Quay", 1]]));

    let edge =
        |sum: u8| format!(r#"{{"edge":"PAYS","from":"1","to":"1","key":"k","properties":{{"sum":{sum}}}}}"#);
    with_file(&cluster, "import", "e.jsonl", &edge(1)).await.success();
    rows(&cluster, "MATCH ()-[r]->() SET r.sum = 2").await;
    for (command, sum, updated) in
        [("import --dry-run", 1, 1), ("import", 1, 1), ("import", 3, 1), ("import", 3, 0)]
    {
        let report = with_file(&cluster, &format!("{command} --output=json"), "e.jsonl", &edge(sum))
            .await
            .success()
            .json();
        assert_eq!((&report["created"], &report["updated"]), (&json!(0), &json!(updated)), "{command} {sum}");
    }
    assert_eq!(rows(&cluster, "MATCH ()-[r]->() RETURN r.sum").await, json!([[3]]));
    assert!(cluster.command(&["export"]).await.success().stdout.contains(r#""key":"k""#));
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dump_and_parquet_bring_the_graph_back() {
    const GRAPH: &str = "MATCH (n) OPTIONAL MATCH (n)-[r]->(m) RETURN labels(n), properties(n), type(r), properties(r), m.k, \
        valueType(n.day), valueType(n.at) ORDER BY n.k, r.w";
    const SCHEMA: &str = "SHOW INDEXES YIELD createStatement, name RETURN createStatement ORDER BY name";
    let mut cluster = start().await;
    let create = "CREATE CONSTRAINT one FOR (n:`A b`) REQUIRE n.k IS UNIQUE; CREATE FULLTEXT INDEX words FOR (n:B) ON EACH [n.t];
        CREATE (a:`A b`:B {k: -9223372036854775808, t: 'q\"\\\\;\\n:commit\\u0007', `x``y`: [1.0e21, 0.5], day: date('2024-01-31')}),
        (b {k: 2, at: localdatetime('2024-01-31T10:00:00.5')}), (a)-[:`K k` {w: 1}]->(b), (a)-[:`K k` {w: 1}]->(b)";
    cluster.command(&["query", "--autocommit", create]).await.success();
    let (graph, schema) = (rows(&cluster, GRAPH).await, rows(&cluster, SCHEMA).await);
    assert!(
        cluster.command(&["export"]).await.success().stderr.contains("constraints and indexes left out: 2")
    );
    let dump = cluster.command(&["export", "--format=cypher"]).await.success().stdout;
    let tables = cluster.path("tables").display().to_string();
    let listed =
        cluster.command(&["export", "--format=parquet", "--directory", &tables]).await.success().stdout;

    for command in ["import", "query --file", "parquet"] {
        cluster.begin_anew();
        cluster.launch(0);
        cluster.until_serving().await;
        if command == "parquet" {
            let files = listed.lines().filter_map(|line| line.split(' ').next());
            cluster.command(&Vec::from_iter(["import"].into_iter().chain(files))).await.success();
        } else {
            with_file(&cluster, command, "dump.cypher", &dump).await.success();
            assert_eq!(rows(&cluster, SCHEMA).await, schema, "{command}");
        }
        assert_eq!(rows(&cluster, GRAPH).await, graph, "{command}");
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_dumps_of_other_databases_load() {
    let cluster = start().await;
    let memgraph = "CREATE INDEX ON :T(n);\nCREATE (:T:A {n: 0, a: 1, b: 2});\nDROP INDEX ON :T(n);\nCREATE INDEX ON :A;\n\
        CREATE CONSTRAINT ON (u:A) ASSERT EXISTS (u.a);\nCREATE CONSTRAINT ON (u:A) ASSERT u.a, u.b IS UNIQUE;\n\
        CREATE EDGE INDEX ON :K(w);\nMATCH (u:T) REMOVE u:T, u.n;";
    with_file(&cluster, "import", "dump", memgraph).await.success();
    let apoc = "BEGIN\nCREATE CONSTRAINT ON (n:T) ASSERT (n.n) IS UNIQUE;\nCOMMIT\nSCHEMA AWAIT\n:param rows => [{n: 1, d: date('2024-01-31')}]\n\
        :begin\nUNWIND $rows AS row CREATE (:B {d: row.d});\n:commit\n:begin\nCREATE (:Never);\n:rollback\nDROP CONSTRAINT ON (n:T) ASSERT (n.n) IS UNIQUE;";
    for command in ["import", "query --file"] {
        with_file(&cluster, command, "apoc.cypher", apoc).await.success();
    }
    let names = rows(&cluster, "SHOW CONSTRAINTS YIELD name RETURN name ORDER BY name").await;
    assert_eq!(names, json!([["constraint_A_a_b"], ["required_A_a"]]));

    for (command, script, part) in [
        ("import", "CREATE (:Never);\n\nCREATE (;", "line 3"),
        ("import", ":begin\nCREATE (:Never);", "never committed"),
        ("import", "CREATE (:Never);\n/* open\nCREATE ();", "line 2"),
        ("query --file", "CREATE (:Never);\n:rollback", "no transaction is open"),
        ("query --file", ":begin\nCREATE (:Never);", "no :commit"),
        ("query --file", "CREATE (:Never);\nRETURN 1 / 0;", "statement 2, which begins in line 2"),
        ("query --file", "CREATE (:Never);\n:comit", "line 2: \":comit\" is unknown"),
    ] {
        let failed = with_file(&cluster, command, "bad.cypher", script).await;
        assert!(failed.code != 0 && failed.stderr.contains(part), "{failed:?}");
    }
    let shown = cluster.command(&["query", "MATCH (n) RETURN n ORDER BY n.a"]).await.success().stdout;
    assert_eq!(shown, format!("n\n(:A {{a: 1, b: 2}})\n{}", "(:B {d: date(\"2024-01-31\")})\n".repeat(2)));
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_import_adds_no_edge_after_a_revert_or_when_a_column_becomes_floats() {
    let cluster = start().await;
    let import = async |edges: &str| {
        let command = "import --missing-nodes create --output=json";
        let report =
            with_file(&cluster, command, "e.csv", &format!("from,to,w\n{edges}")).await.success().json();
        [&report["edges"]["created"], &report["edges"]["unchanged"]].map(|count| count.as_u64().unwrap())
    };
    assert_eq!(import("a,b,1\na,b,1\nc,d,2").await, [3, 0]);
    let before = rows(&cluster, "CALL db.timestamp()").await[0][0].take();
    rows(&cluster, "MATCH (a {id: 'a'}) DETACH DELETE a").await;
    rows(&cluster, &format!("CALL db.revert({before})")).await;
    assert_eq!(import("a,b,1\na,b,1\nc,d,2").await, [0, 3]);
    let grown = "a,b,1\na,b,1\nc,d,2\na,b,1\nc,d,2.5\nc,d,2";
    assert_eq!([import(grown).await, import(grown).await], [[3, 3], [0, 6]]);
    assert_eq!(rows(&cluster, "MATCH ()-[r]->() RETURN count(r), sum(r.w)").await, json!([[6, 9.5]]));

    // An edge of the cluster stands for one edge of the files, and for a keyed one only if a revert has lost its key.
    let edge = |from: &str, rest: &str| {
        format!(r#"{{"edge":"R","from":"{from}","to":"b","properties":{{"w":{rest}}}"#)
    };
    let both = format!("{}\n{}", edge("c", "1}"), edge("c", "1.0}"));
    for edges in [edge("c", "1}"), both, edge("a", "1}"), edge("a", r#"1},"key":"k""#)] {
        let report = with_file(&cluster, "import --output=json", "e.jsonl", &edges).await.success().json();
        assert_eq!(report["created"], 1, "{edges}");
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn duplicates_and_a_dump_that_is_cut_off_are_refused() {
    let cluster = start().await;
    rows(&cluster, "UNWIND range(1, 300) AS id CREATE (:Boat {id: id})-[:AT]->(:Quay {id: toString(id)})")
        .await;
    let many = (300..3000).fold("id".to_owned(), |text, id| format!("{text}\n{id}"));
    for (command, file, is_refused) in [
        ("import --label Dock --space dock", "id\n300", false),
        ("import --label Dock --space wharf", "id\n300", false),
        ("import --label Dock", "id\n300", true),
        ("import --label Boat", "id\n301", false),
        ("import --label Boat", "id\n302\n300", true),
        ("import --label Boat --space boat", "id\n300", true),
        ("import --label Quay --space quay", &many, true),
        ("import --label Boat", "300 301", true),
        ("import --label Boat --allow-duplicates", "id\n300", false),
    ] {
        let told = with_file(&cluster, command, "n", file).await;
        let outcome = (told.code != 0, told.stderr.contains("whose \"id\" is 300"));
        assert_eq!(outcome, (is_refused, is_refused), "{command}: {told:?}");
    }
    assert_eq!(rows(&cluster, "MATCH (n) RETURN count(n)").await, json!([[604]]));
    let visits = "from,to,day\n301,300,31 Jan 2024";
    with_file(&cluster, "import --column-type day:string", "e.csv", visits).await.success();
    let retyped = with_file(&cluster, "import", "e.csv", visits).await;
    assert!(retyped.code != 0 && retyped.stderr.contains("--column-type day:string"), "{retyped:?}");
    let dump = cluster.command(&["export", "--format=cypher"]).await.success().stdout;
    with_file(&cluster, "import --dry-run", "d.cypher", &dump).await.success();
    for end in [";\n", ":commit\n"] {
        let told = with_file(&cluster, "import", "d.cypher", dump.split_inclusive(end).next().unwrap()).await;
        assert!(told.code != 0 && told.stderr.contains("is cut off"), "{told:?}");
    }
    assert_eq!(rows(&cluster, "MATCH (n) RETURN count(n)").await, json!([[604]]));
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_csv_of_a_query_comes_back_through_import() {
    let cluster = start().await;
    let query = r#"RETURN 1 AS id, '+00 30' AS a, "'=1" AS b, 'to buy\n- milk' AS c, ' x ' AS d, "'tis" AS e, -1 AS f"#;
    let text = cluster.command(&["query", query, "--output=csv"]).await.success().stdout;
    with_file(&cluster, "import", "n.csv", &text).await.success();
    let stored = rows(&cluster, "MATCH (n) RETURN n.id, n.a, n.b, n.c, n.d, n.e, n.f").await;
    assert_eq!(stored, rows(&cluster, query).await);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_goes_on_after_a_repartitioning() {
    let cluster = start().await;
    let ring = (0..300).fold(String::new(), |text, id| format!("{text}{id} {} 1.0\n", (id + 1) % 300));
    let switching = AtomicBool::new(true);
    let switch = async {
        for partitions in [3, 1, 4, 2, 3, 1] {
            rows(&cluster, &format!("ALTER DATABASE neo4j SET OPTION partitions {partitions}")).await;
        }
        switching.store(false, Ordering::Relaxed);
    };
    let import = async {
        while switching.load(Ordering::Relaxed) {
            with_file(&cluster, "import --label Stop", "ring.edges", &ring).await.success();
        }
    };
    tokio::join!(switch, import);
    assert_eq!(
        rows(&cluster, "MATCH (n)-[r]->() RETURN count(DISTINCT n), count(r)").await,
        json!([[300, 300]])
    );
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_imports_of_a_cluster_can_be_told_apart_in_its_history() {
    let cluster = start().await;
    for file in ["id\n1", "id\n2"] {
        with_file(&cluster, "import", "n.csv", file).await.success();
    }
    let changes = "CALL db.changes() YIELD timestamp, time RETURN count(DISTINCT timestamp), count(time)";
    assert_eq!(rows(&cluster, changes).await, json!([[2, 2]]));
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entities_that_no_batch_takes_keep_their_properties() {
    let cluster = start().await;
    rows(&cluster, "CREATE CONSTRAINT FOR (b:Boat) REQUIRE b.name IS UNIQUE").await;
    rows(&cluster, "CREATE CONSTRAINT FOR ()-[t:TOWS]-() REQUIRE t.job IS UNIQUE").await;
    let long = "x".repeat(100_000);
    let lines = [
        json!({"node": "a", "labels": ["Boat"], "properties": {"name": "Heron"}}),
        json!({"node": "b", "properties": {"log": long}}),
        json!({"edge": "TOWS", "from": "a", "to": "b", "properties": {"job": 7}}),
        json!({"edge": "FOLLOWS", "from": "b", "to": "a", "properties": {"log": long}}),
    ];
    with_file(&cluster, "import", "boats.jsonl", &lines.map(|line| line.to_string()).join("\n"))
        .await
        .success();
    let statement =
        "MATCH (a:Boat)-[t:TOWS]->(b)-[f:FOLLOWS]->(a) RETURN a.name, t.job, size(b.log), size(f.log)";
    assert_eq!(rows(&cluster, statement).await, json!([["Heron", 7, 100_000, 100_000]]));
    cluster.finish();
}
