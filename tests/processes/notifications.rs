//! Warnings about misspelt names, over Bolt and on the command line.

use crate::{
    bolt::{Driver, text},
    exclusive::draining::bolt_address,
    harness::Cluster,
};

async fn start(settings: &str) -> (Cluster, Driver) {
    let mut cluster = Cluster::prepare(1, 4);
    cluster.launch_with_settings(0, settings);
    cluster.until_serving().await;
    let mut driver = Driver::log_on(&bolt_address(&cluster, 0).await, "", "").unwrap();
    driver.run("CREATE (:Pebble {size: 1})-[:ON]->(:Beach)", &[]).unwrap();
    (cluster, driver)
}

/// The last parts of the codes in a statement's notifications.
fn codes(driver: &mut Driver, statement: &str, options: &[(&str, Vec<u8>)]) -> Vec<&'static str> {
    let told = driver.run(statement, options).unwrap();
    let all = [
        "UnknownLabelWarning",
        "UnknownRelationshipTypeWarning",
        "UnknownPropertyKeyWarning",
        "CartesianProduct",
    ];
    all.into_iter()
        .filter(|code| told.contains(&format!("Neo.ClientNotification.Statement.{code}")))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn notifications_name_what_is_unknown_and_obey_the_filters() {
    let (cluster, mut driver) = start("").await;
    driver.run("CREATE INDEX FOR (s:Shell) ON (s.kind)", &[]).unwrap();
    for (statement, expected) in [
        ("MATCH (p:Pebble)-[:ON]->() RETURN p.size", &[][..]),
        ("MATCH (p:Pebbel) RETURN p", &["UnknownLabelWarning"]),
        ("EXPLAIN MATCH (p) WHERE p:Pebbel RETURN p", &["UnknownLabelWarning"]),
        (
            "MATCH ()-[:IN]->(b) RETURN b.sise",
            &["UnknownRelationshipTypeWarning", "UnknownPropertyKeyWarning"],
        ),
        ("MATCH (p:Pebble), (b:Beach) RETURN 1", &["CartesianProduct"]),
        ("MATCH (p:Pebble {size: 1}), (b:Beach) WITH {sise: 1} AS m RETURN m.sise", &[]),
        ("MATCH (s:Shell) RETURN s.kind", &[]),
        ("CREATE (:Pebbel) WITH 1 AS one MATCH (p:Pebbel) RETURN p.sise", &[]),
        ("MATCH (p:Pebbel) RETURN p", &[]),
    ] {
        assert_eq!(codes(&mut driver, statement, &[]), expected, "{statement}");
    }
    let both = "MATCH (p:Pebble), (w:Wave) RETURN 1";
    for (filter, expected) in [
        (("notifications_minimum_severity", text("OFF")), &[][..]),
        (("notifications_minimum_severity", text("WARNING")), &["UnknownLabelWarning"]),
        (
            ("notifications_disabled_categories", [vec![0x91], text("UNRECOGNIZED")].concat()),
            &["CartesianProduct"],
        ),
    ] {
        assert_eq!(codes(&mut driver, both, &[filter]), expected);
    }
    let refusal = driver.run(both, &[("notifications_minimum_severity", text("ERROR"))]).unwrap_err();
    assert!(format!("{refusal:?}").contains("OFF, WARNING or INFORMATION"), "{refusal:?}");
    let printed =
        cluster.command(&["query", "MATCH (p)\nMATCH (Wave:Wave) RETURN p", "--output=json"]).await.success();
    assert!(printed.stderr.starts_with("warning (line 2, column 13): One of the labels"), "{printed:?}");
    assert!(printed.stderr.contains("is: Wave") && !printed.stdout.contains("Wave"), "{printed:?}");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn notifications_without_a_projection_cover_labels() {
    let (cluster, mut driver) = start("[limits]\nprojection_memory = 0").await;
    assert_eq!(codes(&mut driver, "MATCH (p:Pebbel) RETURN p", &[]), ["UnknownLabelWarning"]);
    assert_eq!(codes(&mut driver, "MATCH (p:Pebble)-[:ON]->(:Beach) RETURN p.size", &[]), [""; 0]);
    cluster.finish();
}
