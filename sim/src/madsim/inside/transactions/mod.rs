//! Clients that run Cypher, beside those of single operations.
//!
//! A transaction costs the processor much, so the few there are must meet: all tellers begin at the same beat, and do the
//! same kind of work in it.

mod bank;
mod counters;
mod edges;
pub(super) mod leftovers;
mod links;
mod lists;
mod teller;
mod unique;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use kotoba_db_cluster::{
    client::{Client, ClientOptions},
    error::ClusterError,
};
use madsim::{
    runtime::NodeHandle,
    task::{JoinHandle, NodeId},
    time::sleep,
};

use self::teller::Teller;
use super::{
    clients::{self, now},
    cluster::Cluster,
    scenario::{OBSERVER, Run},
};
use crate::{
    check::{Check, Verdict, Violation},
    history::{TrueTime, nanos},
};

/// The numbers of the tellers, above those of other clients.
const TELLERS: [u8; 3] = [101, 102, 103];
const BEAT: Duration = Duration::from_millis(400);
/// How much later than the beat a teller begins, at most: so others are met at every step of their commits.
const LATE_MILLIS: u64 = 100;
/// So many transactions must a core commit.
const COMMITS_MIN: u64 = 2;

/// What tellers did and saw.
#[derive(Debug, Default)]
struct Book {
    bank: bank::Bank,
    lists: lists::Lists,
    counters: counters::Counters,
    targets: edges::Targets,
    /// The names of relationships whose `MERGE` was acknowledged.
    links: BTreeSet<u64>,
    labels: unique::Labels,
    /// The first answer that cannot be right.
    violation: Option<Violation>,
    situations: BTreeMap<&'static str, u64>,
    /// Since when tellers are never idle.
    insisting: Option<TrueTime>,
    /// Transactions that were begun since, and committed.
    commits: u64,
    last_error: Option<ClusterError>,
    is_over: bool,
}

impl Book {
    fn judge(&mut self, verdict: Verdict) {
        if let Err(violation) = verdict {
            tracing::info!(target: "kotoba_sim", "{:?} {violation}", Duration::from_nanos(now()));
            self.violation.get_or_insert(violation);
        }
    }

    fn count(&mut self, situation: &'static str) {
        *self.situations.entry(situation).or_default() += 1;
    }
}

fn lock(book: &Mutex<Book>) -> MutexGuard<'_, Book> {
    book.lock().unwrap_or_else(PoisonError::into_inner)
}

/// All clients of a run that run transactions.
pub(super) struct Tellers {
    /// The one on the observer's machine, who opens the books and closes them.
    auditor: Teller,
    tasks: Vec<JoinHandle<()>>,
    /// Their machines.
    pub(super) machines: Vec<NodeId>,
}

impl Tellers {
    /// Opens accounts, where the cluster has transactions already, and starts them.
    ///
    /// # Errors
    /// Where a cluster without faults opens none.
    pub(super) async fn start(
        cluster: &Cluster,
        run: &Run,
        (observer, client): (&NodeHandle, &Client),
    ) -> Result<Self, Violation> {
        let auditor =
            Teller { number: OBSERVER, client: client.clone(), dice: run.dice.clone(), book: Arc::default() };
        let opening = auditor.clone();
        if run.profile.begins_with_transactions() {
            observer
                .spawn(async move { bank::open(&opening).await })
                .await
                .expect("nobody kills the observer")?;
        }
        let mut addresses: Vec<_> = cluster.nodes().iter().map(|node| node.address.to_string()).collect();
        let start = |number: u8| {
            // Each has another node coordinate.
            addresses.rotate_left(1);
            let (addresses, auditor) = (addresses.clone(), auditor.clone());
            let options = ClientOptions {
                client_id: Some(format!("teller-{number}")),
                ..clients::options(&run.profile)
            };
            let machine = cluster.client_machine(number, &run.certificates);
            let task = machine.spawn(async move {
                let client =
                    Client::connect(addresses, options).await.expect("addresses and certificates are good");
                work(Teller { number, client, ..auditor }).await;
            });
            (task, machine.id())
        };
        let (tasks, machines) = TELLERS.into_iter().map(start).unzip();
        Ok(Self { auditor, tasks, machines })
    }

    /// Tellers are never idle from now on, and their commits are counted.
    pub(super) fn insist(&self) {
        self.auditor.book().insisting = Some(now());
    }

    /// Whether transactions that were begun since were committed.
    ///
    /// # Errors
    /// Where too few were.
    pub(super) fn are_served(&self) -> Verdict {
        let book = self.auditor.book();
        if book.commits >= COMMITS_MIN {
            return Ok(());
        }
        let why = book.last_error.as_ref().map(ToString::to_string).unwrap_or_default();
        Err(Violation::new(
            Check::Liveness,
            format!("a core commits {} transactions in time: {why}", book.commits),
        ))
    }

    /// Lets each end what it is at.
    pub(super) async fn stop(&mut self) {
        self.auditor.book().is_over = true;
        for task in self.tasks.drain(..) {
            task.await.expect("nobody kills a client's machine");
        }
    }

    /// Judges all answers by what the graph has come to, on the observer's machine. Returns what was met.
    ///
    /// # Errors
    /// The first thing that does not fit.
    pub(super) async fn judge(self, cluster: &Cluster) -> Result<BTreeMap<&'static str, u64>, Violation> {
        let auditor = &self.auditor;
        auditor.book().violation.take().map_or(Ok(()), Err)?;
        // Before anybody reads: readers remove the locks that they meet.
        leftovers::are_removed(&auditor.client, cluster).await?;
        bank::judge(auditor).await?;
        lists::judge(auditor).await?;
        counters::judge(auditor).await?;
        edges::judge(auditor).await?;
        links::judge(auditor).await?;
        unique::judge(auditor).await?;
        Ok(std::mem::take(&mut auditor.book().situations))
    }
}

async fn work(teller: Teller) {
    while !teller.book().is_over {
        teller.dice.with(|choices| choices.next_turn_of_client(teller.number.into()));
        let beat = now() / nanos(BEAT) + 1;
        let late = Duration::from_millis(teller.below(LATE_MILLIS));
        sleep(Duration::from_nanos(beat * nanos(BEAT) - now()) + late).await;
        // The calm answer is to do nothing, so that shrinking takes transactions out.
        if teller.below(8) == 0 && teller.book().insisting.is_none() {
            continue;
        }
        if !teller.book().bank.is_open() {
            bank::open_among_faults(&teller).await;
            continue;
        }
        match beat % 8 {
            0 | 1 => bank::work(&teller).await,
            2 | 3 => lists::work(&teller).await,
            4 => edges::work(&teller, beat).await,
            5 => unique::work(&teller, beat).await,
            6 => links::work(&teller, beat).await,
            _ => counters::work(&teller, beat).await,
        }
    }
}
