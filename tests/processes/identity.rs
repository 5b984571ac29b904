//! Entity identity: repeated input is deduplicated, coincidentally equal input is not, and every response says which happened.

use crate::harness::Cluster;

async fn alone() -> Cluster {
    let mut cluster = Cluster::prepare(1, 2);
    cluster.launch(0);
    cluster.until_serving().await;
    cluster
}

/// Returns the created, updated and unchanged counts, which an earlier dry run must predict.
async fn import(cluster: &Cluster, text: &str) -> [u64; 3] {
    let file = cluster.path("graph");
    std::fs::write(&file, text).expect("a file of ours");
    let counts = async |flags: &[&str]| {
        let report = cluster
            .command(&[&["import", &file.to_string_lossy(), "--output=json"], flags].concat())
            .await
            .success()
            .json();
        ["created", "updated", "unchanged"].map(|name| report[name].as_u64().expect("a count"))
    };
    let foreseen = counts(&["--dry-run"]).await;
    assert_eq!(counts(&[]).await, foreseen);
    foreseen
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_update_by_key_and_answers_say_what_they_did() {
    let cluster = alone().await;
    let json =
        async |line: &[&str]| cluster.command(&[line, &["--output=json"]].concat()).await.success().json();
    let john = json(&["node", "create", "name=John"]).await;
    assert_eq!(john["change"], "created");
    assert_eq!(json(&["node", "create", "name=John"]).await["change"], "unchanged");
    assert_eq!(
        json(&["node", "update", john["cid"].as_str().unwrap(), "name=Jon"]).await["change"],
        "changed"
    );
    cluster.command(&["node", "create", "name=John"]).await.refused(1, "KDB-0047");

    assert_eq!(import(&cluster, "id,name,age\nann,Ann,30").await, [1, 0, 0]);
    assert_eq!(import(&cluster, "id,age\nann,31\nbob,").await, [1, 1, 0]);
    assert_eq!(
        json(&["node", "get", "ann"]).await["properties"].to_string(),
        r#"{"age":31,"id":"ann","name":"Ann"}"#
    );
    let payments = "from,to,amount\nann,bob,10\nann,bob,10";
    assert_eq!([import(&cluster, payments).await, import(&cluster, payments).await], [[2, 0, 0], [0, 0, 2]]);
    assert_eq!(json(&["neighbors", "ann"]).await.as_array().unwrap().len(), 2);
    assert_eq!(json(&["node", "delete", "bob"]).await["change"], "deleted");
    assert_eq!(import(&cluster, "id,age\nann,31\nbob,").await, [1, 0, 1]);

    // More keys than are asked for one by one, and more nodes than that many pages hold.
    let many = |count| (0..count).fold("id".to_owned(), |text, id| format!("{text}\n{id}"));
    assert_eq!(
        [import(&cluster, &many(2400)).await, import(&cluster, &many(1030)).await],
        [[2400, 0, 0], [0, 0, 1030]]
    );
    json(&["node", "create", "--key=ann"]).await;
    cluster.command(&["node", "get", "ann"]).await.refused(2, "KDB-0001");
    cluster.check_digests().await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_export_is_read_back_unchanged() {
    let mut cluster = alone().await;
    let create = r#"CREATE (a:A:`x;y` {`=n:int`: '=1+1', e: '', s: ' a,"b"\n', q: "'x", f: 1.234, z: -1e300, n: 0.0 / 0.0, b: true,
        d: date('1984-10-11'), l: [duration('P1D')], p: point({x: 1, y: 2})}), (b:B {f: -9007199254740993}),
        (a)-[:`@K` {t: datetime('2020-01-01T10:00[Europe/Berlin]')}]->(b), (b)-[:K]->(a), (b)-[:K]->(a)"#;
    cluster.command(&["query", create]).await.success();
    cluster.command(&["node", "create", "m:={\"a\":[null]}", "f:=null"]).await.success();
    let graph = cluster.export().await;
    for format in ["graph", "csv", "apoc"] {
        let text = cluster.command(&["export", "--format", format]).await.success().stdout;
        assert!(
            format != "csv" || !["=", "@", "\"="].iter().any(|sign| text.contains(&format!(",{sign}"))),
            "{text}"
        );
        assert_eq!(import(&cluster, &text).await, [0, 0, 6], "{text}");
        cluster.begin_anew();
        cluster.launch(0);
        cluster.until_serving().await;
        assert_eq!(import(&cluster, &text).await, [6, 0, 0], "{text}");
        assert_eq!(cluster.export().await, graph, "{format}");
    }
    cluster.finish();
}
