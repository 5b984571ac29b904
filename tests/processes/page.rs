//! The requests of a node's web console, and their access control. `tests/page/` has the tests that need a browser.

use kotoba_db_cluster::{client::Credentials, limits};
use serde_json::{Value as Json, json};

use crate::{
    bolt::Driver,
    harness::{Cluster, WAIT_TIMEOUT},
    http::{get, send},
};

const JSON: &str = "Content-Type: application/json";
const LOCAL: &str = "Host: localhost:1";
/// Only a header: every request goes to the test's node.
const REMOTE: &str = "Host: 192.0.2.1:1";
/// `ann:open sesame`
const ANN: &str = "Authorization: Basic YW5uOm9wZW4gc2VzYW1l";

struct Page(String);

impl Page {
    async fn start() -> (Cluster, Self) {
        let mut cluster = Cluster::prepare(1, 2);
        cluster.launch(0);
        cluster.until_serving().await;
        cluster.command(&["query", "RETURN 1"]).await.success();
        let page = Self(cluster.nodes[0].address.clone());
        (cluster, page)
    }

    fn ask(&self, what: &str, headers: &[&str], body: &Json) -> (u16, Json) {
        let (status, text) = send(&self.0, &format!("POST /page/{what}"), headers, &body.to_string());
        (status, serde_json::from_str(&text).unwrap_or(Json::String(text)))
    }

    fn run(&self, statement: &str) -> Json {
        let (status, result) =
            self.ask("query", &[JSON, LOCAL], &json!({ "statement": statement, "writes": true }));
        assert_eq!(status, 200, "{result}");
        result
    }

    /// The statuses of the overview and of a query. The commits have that of a query.
    fn statuses(&self, headers: &[&str]) -> [u16; 2] {
        let body = json!({ "statement": "RETURN 1", "limit": 1 });
        let [overview, query, commits] =
            ["overview", "query", "commits"].map(|what| self.ask(what, headers, &body).0);
        assert_eq!(commits, query, "{headers:?}");
        [overview, query]
    }

    /// All stops of the slider, read in pages from one end.
    fn stops(&self, end: &str, limit: usize) -> Vec<Json> {
        let (mut all, mut question) = (Vec::new(), json!({ "newest": end == "newest", "limit": limit }));
        loop {
            let (status, page) = self.ask("commits", &[JSON, LOCAL], &question);
            assert_eq!(status, 200, "{page}");
            let stops = page["stops"].as_array().unwrap();
            assert!(stops.len() <= limit, "{page}");
            if stops.is_empty() {
                assert_eq!(page["is_complete"], true);
                return all;
            }
            if end == "newest" {
                question["to"] = stops[0]["timestamp"].clone();
                all.splice(..0, stops.clone());
            } else {
                let last: u64 = stops[stops.len() - 1]["timestamp"].as_str().unwrap().parse().unwrap();
                question["from"] = (last + 1).to_string().into();
                all.extend(stops.clone());
            }
            if page["is_complete"] == true {
                return all;
            }
        }
    }

    fn slow(&self, host: &str) -> String {
        self.ask("overview", &[JSON, host], &json!({})).1["slow"].to_string()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_page_is_no_way_around_the_guards() {
    let (cluster, page) = Page::start().await;
    for (headers, statuses) in [
        (&[JSON, LOCAL, "Origin: http://localhost:1"][..], [200, 200]),
        (&[JSON, "Host: [::1]:1"], [200, 200]),
        (&[JSON, REMOTE], [200, 403]),
        (&[JSON, REMOTE, ANN], [200, 403]),
        (&[JSON, LOCAL, "X-Forwarded-For: 192.0.2.1"], [200, 403]),
        (&[JSON, LOCAL, "Origin: http://localhost:2"], [403, 403]),
        (&[JSON, LOCAL, "Origin: null"], [403, 403]),
        (&[JSON, "Host: localhost.example", "Origin: http://localhost.example"], [403, 403]),
        (&["Content-Type: text/plain", LOCAL], [403, 403]),
        (&[JSON], [403, 403]),
    ] {
        assert_eq!(page.statuses(headers), statuses, "{headers:?}");
    }
    assert_eq!(get(&page.0, "/page/query").0, 404);

    // Increases the work until the statement is slow on this machine. Its recorded text is cut off within a string.
    let mut driver = Driver::log_on(&cluster.status().await.unwrap().nodes[0].bolt, "", "").unwrap();
    let long = "secret".repeat(limits::SLOW_STATEMENT_BYTES_MAX);
    let slow = (5..20).find_map(|doublings| {
        let work = format!("UNWIND range(1, {}) AS i UNWIND range(1, 999) AS j", 1 << doublings);
        driver
            .run(&format!("{work} /* secret */ RETURN sum(j), 'secret', size('{long}') AS s"), &[])
            .unwrap();
        Some(page.slow(LOCAL)).filter(|slow| slow.contains("Bolt"))
    });
    let slow = slow.expect("one was slow");
    assert!(
        slow.contains("range(?, ?) AS j RETURN sum(j), ?, size( …") && !slow.contains("secret"),
        "{slow}"
    );
    assert_eq!(page.slow(REMOTE), "[]");

    cluster.client(WAIT_TIMEOUT).await.add_user(Credentials::new("ann", "open sesame")).await.unwrap();
    for (headers, statuses) in [
        (&[JSON, LOCAL, ANN][..], [200, 200]),
        (&[JSON, LOCAL], [401, 401]),
        (&[JSON, LOCAL, "Authorization: Basic YW5uOm9wZW4="], [401, 401]),
        (&[JSON, REMOTE], [403, 403]),
        (&[JSON, REMOTE, ANN], [403, 403]),
        (&[JSON, LOCAL, ANN, "Origin: http://localhost:2"], [403, 403]),
    ] {
        assert_eq!(page.statuses(headers), statuses, "{headers:?}");
    }
    assert_eq!(["/", "/page/main.js", "/livez"].map(|path| get(&page.0, path).0), [200; 3]);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn results_are_exact_and_bounded() {
    let (cluster, page) = Page::start().await;
    let create = "CREATE p = (:A {name: 'a'})<-[:R {n: 9007199254740993}]-() RETURN p";
    let (status, why) = page.ask("query", &[JSON, LOCAL], &json!({ "statement": create }));
    assert!(status == 422 && why.to_string().contains("Allow writes"), "{why}");
    let path = page.run(create);
    assert_eq!(path["rows"], json!([[r#"(:A {name: "a"})<-[:R {n: 9007199254740993}]-()"#]]));
    assert_eq!(
        (&path["graph"]["nodes"][0]["labels"], &path["graph"]["relationships"][0]["end"]),
        (&json!(["A"]), &json!(0))
    );
    assert!(path["json"][0].as_str().unwrap().contains(r#""n":9007199254740993"#));
    for parameters in [r#"{"n": 9007199254740993}"#, "{n: 9007199254740992 + 1} // Cypher"] {
        let (_, result) =
            page.ask("query", &[JSON, LOCAL], &json!({ "statement": "RETURN $n", "parameters": parameters }));
        assert_eq!(result["rows"], json!([["9007199254740993"]]), "{result}");
    }
    let writing = json!({ "statement": "RETURN 1", "parameters": "{} AS parameters UNION CREATE () RETURN {}", "writes": true });
    assert_eq!(page.ask("query", &[JSON, LOCAL], &writing).0, 422);

    let length = |list: &Json| list.as_array().unwrap().len();
    assert_eq!(page.run("UNWIND range(1, 10000) AS i RETURN i")["is_cut"], false);
    let endless = page.run("UNWIND range(1, 99999) AS i UNWIND range(1, 99999) AS j RETURN j");
    assert!(endless["is_cut"] == true && length(&endless["rows"]) == limits::PAGE_ROWS_MAX);
    let wide = page.run(&format!("WITH '{}' AS s RETURN [i IN range(1, 999) | s]", "é".repeat(9999)));
    assert!(wide["is_cut"] == true && wide.to_string().len() < limits::PAGE_RESULT_BYTES_MAX + 5000);

    let many = page.run("UNWIND range(1, 3200) AS i CREATE (n:B) RETURN n");
    assert!(many["graph"]["is_cut"] == true && length(&many["graph"]["nodes"]) == limits::PAGE_NODES_MAX);
    assert_eq!(page.run("MATCH (n) RETURN count(n)")["rows"], json!([["3202"]]), "only what is shown is cut");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: .ci/full slow-tests"]
async fn every_commit_is_listed_from_either_end() {
    let (cluster, page) = Page::start().await;
    page.run("UNWIND range(1, 12000) AS i CREATE (:Bulk)");
    page.run("UNWIND range(1, 40) AS i CALL (i) { CREATE (:Small {i: i}) } IN TRANSACTIONS OF 1 ROW");
    page.run("MATCH (n:Small) WHERE n.i <= 3 DELETE n CREATE (:Last)");
    let feed =
        page.run("CALL db.changes() YIELD commit, timestamp RETURN DISTINCT toString(timestamp), commit");
    let mut feed = feed["rows"].as_array().unwrap().clone();
    feed.sort_by_key(Json::to_string);
    assert_eq!(feed.len(), 42);

    let stops = page.stops("newest", 500);
    for (end, limit) in [("newest", 1), ("newest", 7), ("oldest", 7)] {
        let without_times = |stops: &[Json]| Vec::from_iter(stops.iter().map(|stop| stop["commits"].clone()));
        assert_eq!(without_times(&page.stops(end, limit)), without_times(&stops), "{end} {limit}");
    }
    let mut listed = Vec::new();
    for stop in &stops {
        let commits = stop["commits"].as_array().unwrap();
        listed.extend(commits.iter().map(|commit| json!([stop["timestamp"], commit["name"]])));
    }
    listed.sort_by_key(Json::to_string);
    assert_eq!(listed, feed);
    let counts = |stop: &Json| json!([stop["commits"][0]["changes"], stop["is_cut"]]);
    assert_eq!(counts(&stops[0]), json!([{ "create": 10_000 }, true]));
    assert_eq!(counts(&stops[stops.len() - 1]), json!([{ "create": 3, "delete": 3 }, false]));
    assert_eq!(page.ask("commits", &[JSON, LOCAL], &json!({ "from": "noon", "limit": 1 })).0, 400);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn named_graphs_change_only_where_writes_are_allowed() {
    let (cluster, page) = Page::start().await;
    page.run("CREATE (:A)-[:R]->(:A)");
    page.run("CALL gds.graph.project('kept', '*', '*')");
    let catalog = || page.run("CALL gds.graph.list() YIELD graphName, schemaWithOrientation")["rows"].clone();
    let before = catalog();
    let smuggled = "{} AS parameters UNION CALL gds.graph.drop('kept') YIELD graphName RETURN {}";
    for question in [
        json!({ "statement": "CALL gds.graph.drop('kept')" }),
        json!({ "statement": "CALL gds.graph.project('new', '*', '*')" }),
        json!({ "statement": "MATCH (a)-->(b) RETURN gds.graph.project('new', a, b)" }),
        json!({ "statement": "CALL gds.degree.mutate('kept', {mutateProperty: 'degree'})" }),
    ] {
        let (status, why) = page.ask("query", &[JSON, LOCAL], &question);
        assert!(status == 422 && why.to_string().contains("Allow writes"), "{question}: {why}");
    }
    let question = json!({ "statement": "RETURN 1", "parameters": smuggled, "writes": true });
    let (status, why) = page.ask("query", &[JSON, LOCAL], &question);
    assert!(status == 422 && why.to_string().contains("may only read"), "{why}");
    for statement in ["CALL gds.degree.stream('kept')", "EXPLAIN CALL gds.graph.drop('kept')"] {
        assert_eq!(page.ask("query", &[JSON, LOCAL], &json!({ "statement": statement })).0, 200);
    }
    assert_eq!(catalog(), before);
    cluster.finish();
}
