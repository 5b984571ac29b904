//! A first page with `LIMIT` alone has the rows that a later `SKIP` leaves out, or says that it may not.

use crate::memory::{Conditions, Database};

/// Tickets alternate between two sets of labels, so that a scan does not meet them in the order of their identities.
fn tickets(pairs: usize) -> Database {
    let mut database = Database::new(Conditions::PROJECTIONS[1]);
    database.run(&format!("UNWIND range(1, {pairs}) AS k CREATE (:Ticket {{k: k, open: true}}), (:Ticket:Urgent {{k: -k, open: true}})"));
    database
}

fn assert_first_page(database: &mut Database, statement: &str) {
    let (all, _) = database.run(&format!("{statement} SKIP 0"));
    assert_eq!(database.run(&format!("{statement} LIMIT 7")), (all[..7].to_vec(), Vec::new()), "{statement}");
    assert_eq!(database.run(&format!("{statement} SKIP 7 LIMIT 7")).0, all[7..14], "{statement}");
    // neomodel's `nodes[0]`.
    assert_eq!(database.run(&format!("{statement} LIMIT 1")).0, all[..1], "{statement}");
}

#[test]
fn of_a_large_label() {
    let mut database = tickets(6000);
    assert_first_page(&mut database, "MATCH (t:Ticket) RETURN t.k");
    assert_first_page(
        &mut database,
        "MATCH (t:Ticket {open: true}) WITH t WHERE t.k % 100 > -99 RETURN id(t)",
    );
}

#[test]
fn of_a_pattern() {
    let mut database = tickets(20);
    database.run("MATCH (a), (b) WHERE (a.k * 7 + b.k) % 13 = 0 CREATE (a)-[:BLOCKS]->(b)");
    for statement in [
        "MATCH (a)-->(b) RETURN a.k, b.k",
        "MATCH (a)-->()-->(b) RETURN DISTINCT b.k",
        "MATCH (a) OPTIONAL MATCH (a)-->(b:Urgent) RETURN a.k, b.k",
        "MATCH p = (:Urgent)-[*..2]->() RETURN p",
        "MATCH (a) (()-->()){1,2} (b) RETURN a.k, b.k",
        "MATCH (a) WHERE EXISTS { (a)-->() } RETURN a.k, COUNT { (a)--() }",
    ] {
        assert_first_page(&mut database, statement);
    }
}

#[test]
fn of_too_many_matches_ends_early_and_says_so() {
    let (rows, codes) = tickets(100).run("MATCH (a), (b), (c), (d), (e), (f) RETURN * LIMIT 7");
    assert_eq!(rows.len(), 7);
    assert!(codes.iter().any(|code| code.ends_with(".UnorderedLimit")), "{codes:?}");
}
