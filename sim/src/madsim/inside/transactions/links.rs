//! All tellers make the same relationship at once if it is missing. They read edges, and write nothing that another one writes.

use std::time::Duration;

use madsim::time::sleep;

use super::{
    super::clients::now,
    LATE_MILLIS,
    teller::{Teller, number, patiently, rows},
};
use crate::check::{Check, Verdict, Violation};

pub(super) async fn work(teller: &Teller, name: u64) {
    let merge =
        format!("MATCH (a:Account {{id: 0}}), (b:Account {{id: 1}}) MERGE (a)-[:LINK {{name: {name}}}]->(b)");
    let begun = now();
    let outcome = patiently(async {
        let mut transaction = teller.begin().await?;
        rows(&mut transaction, &merge).await?;
        sleep(Duration::from_millis(teller.below(LATE_MILLIS))).await;
        transaction.commit().await
    })
    .await;
    if teller.fate("links-committed", begun, &outcome) == Some(true) {
        teller.book().links.insert(name);
    }
}

pub(super) async fn judge(auditor: &Teller) -> Verdict {
    let found = auditor.demand("MATCH ()-[link:LINK]->() RETURN link.name ORDER BY link.name").await?;
    let found: Vec<u64> = found.iter().map(|row| number(&row[0])).collect();
    let told = auditor.book().links.clone();
    if found.is_sorted_by(|one, next| one < next) && told.iter().all(|name| found.contains(name)) {
        return Ok(());
    }
    let what = format!("MERGE has left the relationships {found:?}; acknowledged were {told:?}");
    Err(Violation::new(Check::Serializability, what))
}
