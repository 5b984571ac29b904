//! A workload that checks exactly-once, ordered writes: each client increments counters in its own entities.
//!
//! Each update sets the entity's `seq` to the next number, whatever the previous outcome. So an entity's history must hold every
//! acknowledged number once and in order, no refused number, and each number with an unknown outcome at most once.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use kotoba_db_cluster::{
    client::{Client, v1},
    error::{ClusterError, Effect},
    placement::PartitionId,
};
use tokio::task::JoinHandle;

use crate::harness::{Cluster, eventually};

/// The retry deadline of one write. Every outage in these tests is shorter.
const DEADLINE: Duration = Duration::from_secs(60);
/// How long a load may take to show progress once the cluster can answer.
pub(crate) const PROGRESS: Duration = Duration::from_secs(20);

/// An entity that one client increments.
#[derive(Debug)]
pub(crate) struct Counter {
    pub(crate) cid: String,
    pub(crate) partition: PartitionId,
    /// The highest acknowledged number.
    pub(crate) acknowledged: AtomicU64,
    /// The longest that a write took to be acknowledged, in milliseconds.
    slowest_ms: AtomicU64,
}

/// The outcome of each write to one counter.
#[derive(Debug)]
pub(crate) struct Ledger {
    pub(crate) counter: Arc<Counter>,
    pub(crate) acknowledged: Vec<u64>,
    /// The numbers with unknown outcomes.
    pub(crate) unknown: Vec<u64>,
    /// Position in the partition's log of the last acknowledged write.
    pub(crate) index: u64,
    next: u64,
}

/// The running clients.
#[derive(Debug)]
pub(crate) struct Load {
    pub(crate) counters: Vec<Arc<Counter>>,
    stop: Arc<AtomicBool>,
    clients: Vec<JoinHandle<Vec<Ledger>>>,
}

/// A write that sets `seq`, with some bytes beside it.
pub(crate) fn count_to(cid: &str, seq: u64) -> v1::Operation {
    let properties = [("seq".to_owned(), int(seq)), ("padding".to_owned(), text(&"x".repeat(64)))].into();
    let update = v1::UpdateNode { cid: cid.into(), properties, unset: Vec::new() };
    v1::Operation { kind: Some(v1::operation::Kind::UpdateNode(update)) }
}

/// A new node with `seq` 0.
pub(crate) fn counter_named(key: &str) -> v1::Operation {
    let create = v1::CreateNode { properties: [("seq".to_owned(), int(0))].into(), key: key.into() };
    v1::Operation { kind: Some(v1::operation::Kind::CreateNode(create)) }
}

fn int(value: u64) -> v1::Value {
    let value = i64::try_from(value).expect("tests count less far");
    v1::Value { kind: Some(v1::value::Kind::IntValue(value)) }
}

fn text(value: &str) -> v1::Value {
    v1::Value { kind: Some(v1::value::Kind::StringValue(value.into())) }
}

/// The number in the property `seq`.
pub(crate) fn seq_of<'a>(properties: impl IntoIterator<Item = (&'a String, &'a v1::Value)>) -> Option<u64> {
    let value = properties.into_iter().find(|(name, _)| *name == "seq")?.1;
    match value.kind.as_ref()? {
        v1::value::Kind::IntValue(seq) => u64::try_from(*seq).ok(),
        _ => None,
    }
}

impl Load {
    /// Starts so many clients with so many counters each.
    pub(crate) async fn start(cluster: &Cluster, clients: usize, counters_each: usize) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let mut load = Self { counters: Vec::new(), stop, clients: Vec::new() };
        for number in 0..clients {
            let client = cluster.client(DEADLINE).await;
            let mut ledgers = Vec::new();
            for counter in 0..counters_each {
                let counter = Arc::new(create(&client, &format!("load-{number}-{counter}")).await);
                load.counters.push(Arc::clone(&counter));
                ledgers.push(Ledger {
                    counter,
                    acknowledged: Vec::new(),
                    unknown: Vec::new(),
                    index: 0,
                    next: 1,
                });
            }
            load.clients.push(tokio::spawn(work(client, ledgers, Arc::clone(&load.stop))));
        }
        load
    }

    /// Acknowledged writes so far, of one partition or of all.
    pub(crate) fn acknowledged(&self, partition: Option<PartitionId>) -> u64 {
        let counted =
            |counter: &&Arc<Counter>| partition.is_none_or(|partition| counter.partition == partition);
        self.counters.iter().filter(counted).map(|counter| counter.acknowledged.load(Ordering::Acquire)).sum()
    }

    /// The longest time so far between two acknowledgements of one client, including failed writes. Clients write in a closed loop.
    pub(crate) fn longest_gap(&self) -> Duration {
        let slowest = self.counters.iter().map(|counter| counter.slowest_ms.load(Ordering::Acquire));
        Duration::from_millis(slowest.max().unwrap_or_default())
    }

    /// Waits for so many further acknowledged writes, of one partition or of all.
    pub(crate) async fn until_more(&self, partition: Option<PartitionId>, more: u64) {
        let before = self.acknowledged(partition);
        eventually("progress of the load", PROGRESS, async || {
            let now = self.acknowledged(partition);
            if now >= before + more { Ok(()) } else { Err(format!("{} of {more} writes", now - before)) }
        })
        .await;
    }

    /// Each counter with its highest acknowledged number so far.
    pub(crate) fn reached(&self) -> Vec<(String, u64)> {
        let reached =
            |counter: &Arc<Counter>| (counter.cid.clone(), counter.acknowledged.load(Ordering::Acquire));
        self.counters.iter().map(reached).collect()
    }

    /// Aborts the clients, whose requests will get no answers.
    pub(crate) fn abandon(self) -> Vec<(String, u64)> {
        self.clients.iter().for_each(|client| client.abort());
        self.reached()
    }

    /// Waits for each client's current write, and returns all outcomes.
    pub(crate) async fn stop(self) -> Vec<Ledger> {
        self.stop.store(true, Ordering::Release);
        let mut ledgers = Vec::new();
        for client in self.clients {
            ledgers.extend(client.await.expect("a client's assertion failed"));
        }
        ledgers
    }
}

async fn create(client: &Client, key: &str) -> Counter {
    let receipt = client.execute(counter_named(key), None).await.expect("a serving cluster");
    Counter {
        cid: receipt.cid,
        partition: receipt.partition,
        acknowledged: AtomicU64::new(0),
        slowest_ms: AtomicU64::new(0),
    }
}

async fn work(client: Client, mut ledgers: Vec<Ledger>, stop: Arc<AtomicBool>) -> Vec<Ledger> {
    let count = ledgers.len();
    let (mut turn, mut acknowledged) = (0, Instant::now());
    while !stop.load(Ordering::Acquire) {
        let ledger = &mut ledgers[turn % count];
        if ledger.write_next(&client).await {
            let gap = u64::try_from(acknowledged.elapsed().as_millis()).unwrap_or(u64::MAX);
            ledger.counter.slowest_ms.fetch_max(gap, Ordering::AcqRel);
            acknowledged = Instant::now();
        }
        turn += 1;
    }
    ledgers
}

impl Ledger {
    /// Returns whether it was acknowledged.
    async fn write_next(&mut self, client: &Client) -> bool {
        let seq = self.next;
        self.next += 1;
        match client.execute(count_to(&self.counter.cid, seq), Some(self.counter.partition)).await {
            Ok(receipt) => {
                assert_eq!(receipt.cid, self.counter.cid);
                assert!(receipt.index > self.index, "{receipt:?} after {}", self.index);
                self.index = receipt.index;
                self.acknowledged.push(seq);
                self.counter.acknowledged.store(seq, Ordering::Release);
                true
            }
            Err(error) => {
                self.note_failure(seq, &error);
                false
            }
        }
    }

    fn note_failure(&mut self, seq: u64, error: &ClusterError) {
        assert_eq!(error.code().exit_status().number(), 3, "write {seq} was refused: {error}");
        if error.code().effect() == Effect::Unknown {
            self.unknown.push(seq);
        }
    }

    /// Asserts that a history holds what it must, and nothing else.
    pub(crate) fn check(&self, member: &str, history: &[u64]) {
        let cid = &self.counter.cid;
        assert_eq!(history.first(), Some(&0), "{member}, {cid}: the creation");
        for pair in history.windows(2) {
            assert!(
                pair[0] < pair[1],
                "{member}, {cid}: {} before {}: not once, not in order",
                pair[0],
                pair[1]
            );
        }
        let there = set(history);
        let (acknowledged, unknown) = (set(&self.acknowledged), set(&self.unknown));
        let lost: Vec<&u64> = acknowledged.difference(&there).collect();
        assert!(lost.is_empty(), "{member}, {cid}: acknowledged and lost: {lost:?}");
        let known = |seq: &u64| *seq == 0 || acknowledged.contains(seq) || unknown.contains(seq);
        let invented: Vec<&u64> = there.iter().filter(|seq| !known(seq)).collect();
        assert!(invented.is_empty(), "{member}, {cid}: refused and yet there: {invented:?}");
    }
}

fn set(numbers: &[u64]) -> BTreeSet<u64> {
    numbers.iter().copied().collect()
}
