//! Money moves between accounts on all partitions: every snapshot has the same total. Single operations stamp the same nodes
//! meanwhile, and neither may undo the other. Single reads find every transfer that was acknowledged.

use std::collections::BTreeSet;

use kotoba_db_cluster::{
    client::{ReadFrom, v1},
    error::ClusterError,
    query::Value,
};

use super::{
    super::clients::now,
    teller::{Rows, Teller, number, patiently, rows, text},
};
use crate::check::{Check, Verdict, Violation};

const ACCOUNTS: u64 = 8;
const MONEY: i64 = 100;
const ALL: &str = "MATCH (a:Account) RETURN a.id, a.money, keys(a)";

/// An account, and the name of a property that a single operation gave it.
type Stamp = (u64, String);

#[derive(Debug, Default)]
pub(super) struct Bank {
    /// The accounts' CIDs, in order.
    cids: Vec<String>,
    /// Those that were acknowledged.
    stamps: BTreeSet<Stamp>,
}

impl Bank {
    pub(super) fn is_open(&self) -> bool {
        !self.cids.is_empty()
    }
}

/// Opens the accounts.
pub(super) async fn open(teller: &Teller) -> Verdict {
    let early = teller.demand(ALL).await?;
    if !early.is_empty() {
        return Err(Violation::new(Check::RealTime, format!("accounts before any was opened: {early:?}")));
    }
    let last = ACCOUNTS - 1;
    let create = format!(
        "UNWIND range(0, {last}) AS id CREATE (a:Account {{id: id, money: {MONEY}}}) RETURN elementId(a)"
    );
    let created = teller.demand(&create).await?;
    teller.book().bank.cids = created.iter().map(|row| text(&row[0])).collect();
    Ok(())
}

/// Tries the same, beside other tellers, and whatever has become of earlier attempts.
pub(super) async fn open_among_faults(teller: &Teller) {
    match teller.run(&merge_accounts()).await {
        Ok(accounts) => teller.book().bank.cids = accounts.iter().map(|row| text(&row[0])).collect(),
        Err(error) => teller.failed(&error),
    }
}

fn merge_accounts() -> String {
    let (last, first) = (ACCOUNTS - 1, format!("ON CREATE SET a.money = {MONEY}"));
    format!("UNWIND range(0, {last}) AS id MERGE (a:Account {{id: id}}) {first} RETURN elementId(a)")
}

pub(super) async fn work(teller: &Teller) {
    match teller.below(6) {
        0..3 => transfer(teller).await,
        3 => stamp(teller).await,
        _ => audit(teller).await,
    }
}

/// One account pays one to three others.
async fn transfer(teller: &Teller) {
    let (from, payees, amount) = (teller.below(ACCOUNTS), 1 + teller.below(3), 1 + teller.below(20));
    let to: Vec<_> = (1..=payees).map(|step| (from + step) % ACCOUNTS).collect();
    let take = format!("MATCH (a:Account {{id: {from}}}) SET a.money = a.money - {}", amount * payees);
    let begun = now();
    let receipt = format!("r{begun}");
    let give = format!(
        "UNWIND {to:?} AS id MATCH (b:Account {{id: id}}) SET b.money = b.money + {amount}, b.{receipt} = true"
    );
    let outcome = if teller.below(2) == 0 {
        teller.run(&format!("{take} WITH a {give}")).await.map(drop)
    } else {
        patiently(async {
            let mut transaction = teller.begin().await?;
            rows(&mut transaction, &take).await?;
            rows(&mut transaction, &give).await?;
            transaction.commit().await
        })
        .await
    };
    if teller.fate("transfers-committed", begun, &outcome) == Some(true) {
        look_for(teller, to[0], &receipt).await;
    }
}

/// Reads a payee at once: outside the transfer's home its row may still be locked.
async fn look_for(teller: &Teller, account: u64, receipt: &str) {
    let cid = teller.book().bank.cids[account as usize].clone();
    let Ok(found) = teller.client.entity(&cid, ReadFrom::default()).await else { return };
    let mut book = teller.book();
    book.count("transfers-read");
    if !found.is_some_and(|found| found.properties.contains_key(receipt)) {
        let what = format!("a read of account {account} lacks {receipt}, which was acknowledged before it");
        book.judge(Err(Violation::new(Check::RealTime, what)));
    }
}

async fn stamp(teller: &Teller) {
    let (account, name) = (teller.below(ACCOUNTS), format!("s{}", now()));
    let cid = teller.book().bank.cids[account as usize].clone();
    let value = v1::Value { kind: Some(v1::value::Kind::StringValue(String::new())) };
    let update =
        v1::UpdateNode { cid, properties: [(name.clone(), value)].into(), ..v1::UpdateNode::default() };
    let operation = v1::Operation { kind: Some(v1::operation::Kind::UpdateNode(update)) };
    if teller.client.execute(operation, None).await.is_ok() {
        let mut book = teller.book();
        book.bank.stamps.insert((account, name));
        book.count("accounts-stamped");
    }
}

async fn audit(teller: &Teller) {
    let stamps = teller.book().bank.stamps.clone();
    let seen = if teller.below(2) == 0 { teller.run(ALL).await } else { patiently(in_halves(teller)).await };
    match seen {
        Ok(accounts) => {
            let mut book = teller.book();
            book.count("totals-seen");
            book.judge(check(&accounts, stamps));
        }
        Err(error) => teller.failed(&error),
    }
}

/// Reads all accounts with a pause in the middle, in which money moves and leaders change.
async fn in_halves(teller: &Teller) -> Result<Rows, ClusterError> {
    let half = |rest: u8| ALL.replace("RETURN", &format!("WHERE a.id % 2 = {rest} RETURN"));
    let mut transaction = teller.begin().await?;
    let mut accounts = rows(&mut transaction, &half(0)).await?;
    madsim::time::sleep(std::time::Duration::from_millis(teller.below(1_000))).await;
    accounts.extend(rows(&mut transaction, &half(1)).await?);
    Ok(accounts)
}

/// The last audit.
pub(super) async fn judge(auditor: &Teller) -> Verdict {
    if !auditor.book().bank.is_open() {
        auditor.demand(&merge_accounts()).await?;
    }
    let stamps = auditor.book().bank.stamps.clone();
    check(&auditor.demand(ALL).await?, stamps)
}

/// A snapshot has all the money, and the stamps that were acknowledged before it was asked for.
fn check(accounts: &Rows, mut stamps: BTreeSet<Stamp>) -> Verdict {
    let money: Vec<(u64, i64)> = accounts.iter().map(|row| (number(&row[0]), number(&row[1]))).collect();
    let total: i64 = money.iter().map(|(_, money)| money).sum();
    if (money.len() as u64, total) != (ACCOUNTS, ACCOUNTS as i64 * MONEY) {
        return Err(Violation::new(Check::Atomicity, format!("a snapshot has the total {total}: {money:?}")));
    }
    for row in accounts {
        let Value::List(names) = &row[2] else { panic!("{row:?} names no properties") };
        for name in names.iter() {
            stamps.remove(&(number(&row[0]), text(name)));
        }
    }
    if stamps.is_empty() {
        return Ok(());
    }
    let what = format!("a snapshot lacks stamps that were acknowledged before it: {stamps:?}");
    Err(Violation::new(Check::Serializability, what))
}
