//! The outcome of one seed, as its process reports it. The fast engine's runs use the same form.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    check::{Check, Violation},
    choice::Schedule,
};

/// The outcome of one seed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Outcome {
    /// The seed.
    pub seed: u64,
    /// The failed check, if any.
    pub failure: Option<Failure>,
    /// Simulated time, including faults, healing and checks.
    pub simulated_seconds: f64,
    /// CPU time.
    pub cpu_seconds: f64,
    /// Messages, answers and faults in the trace.
    pub events: u64,
    /// Hash of the trace: the same for the same seed, in every process.
    pub trace: String,
    /// How often each class of faults struck.
    pub faults: BTreeMap<String, u64>,
    /// How often each situation occurred.
    pub situations: BTreeMap<String, u64>,
    /// The non-calm choices, if they were requested.
    #[serde(default, skip_serializing_if = "Schedule::is_calm")]
    pub choices: Schedule,
}

impl Outcome {
    /// An empty outcome.
    #[must_use]
    pub fn blank(seed: u64) -> Self {
        Self {
            seed,
            failure: None,
            simulated_seconds: 0.0,
            cpu_seconds: 0.0,
            events: 0,
            trace: String::new(),
            faults: BTreeMap::new(),
            situations: BTreeMap::new(),
            choices: Schedule::default(),
        }
    }
}

/// A property that does not hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// The failed check.
    pub check: String,
    /// A description of the failure.
    pub message: String,
}

impl From<Violation> for Failure {
    fn from(Violation { check, message }: Violation) -> Self {
        Self { check: check.to_string(), message }
    }
}

impl Failure {
    /// An assertion of the product, or of the simulation itself.
    #[must_use]
    pub fn assertion(message: impl Into<String>) -> Self {
        Violation::new(Check::Assertion, message).into()
    }
}

/// Situations, each with a number of runs without transactions that reach it at least three times on average.
pub const EXPECTED: [(&str, u64); 28] = [
    ("answers-lost", 50),
    ("clock-jumps", 50),
    ("connections-broken", 20),
    ("crashes", 20),
    ("crashes-inside-disk-operations", 20),
    ("damages", 100),
    ("directories-wiped", 50),
    ("disk-stalls", 50),
    ("disks-full", 50),
    ("leaders-deposed", 20),
    ("links-clogged", 500),
    ("links-flapping", 100),
    ("outages-of-a-majority", 50),
    ("partitions", 20),
    ("pauses", 50),
    ("elections", 20),
    ("entries-committed", 20),
    ("flushes-failed", 20),
    ("histories-explained", 20),
    ("inputs-replayed", 20),
    ("logs-read-back", 20),
    ("member-changes", 20),
    ("operations-unanswered", 20),
    ("purges", 20),
    ("session-reads", 20),
    ("snapshots-installed", 20),
    ("torn-tails-cut", 100),
    ("truncations", 20),
];

/// The same, of the storage drills. Runs with transactions or an upgrade have none.
pub(crate) const EXPECTED_OF_DRILLS: [&str; 14] = [
    "faults-during-repair",
    "faults-in-housekeeping",
    "faults-in-snapshots",
    "leaders-isolated",
    "logs-audited",
    "nodes-drained",
    "graceful-stops",
    "nodes-self-repaired",
    "payloads-damaged",
    "records-lost",
    "restarts-without-a-leader",
    "running-leaders-damaged",
    "snapshots-slowed",
    "states-damaged",
];

/// The same, of tenants.
pub(crate) const EXPECTED_OF_DATABASES: [&str; 17] = [
    "databases-branched",
    "databases-repartitioned",
    "databases-created",
    "databases-dropped",
    "databases-purged",
    "databases-replaced-by-branches",
    "replacements-refused",
    "predecessors-undropped",
    "wall-clocks-set-ahead",
    "nodes-emptied-without-peers",
    "databases-undropped",
    "databases-verified",
    "database-roles-verified",
    "dropped-databases-refused",
    "tenant-erasures",
    "tenant-reads",
    "tenant-writes",
];

/// The same, of clients that run transactions.
pub(crate) const EXPECTED_OF_TRANSACTIONS: &[(&str, u64)] = &[
    ("archives-damaged", 300),
    ("archives-restored", 100),
    ("backups-among-faults", 100),
    ("backups-restored", 100),
    ("batches-committed", 10),
    ("commit-responses-lost", 50),
    ("commits", 10),
    ("constraints-created", 10),
    ("constraints-dropped", 10),
    ("constraints-refused", 20),
    ("creations-committed", 10),
    ("deletions-committed", 10),
    ("deletions-refused", 10),
    ("duplicates-refused", 20),
    ("edges-committed", 10),
    ("erasures-beside-writers", 50),
    ("erasures-checked", 50),
    ("erasures-resumed", 200),
    ("feeds-compared", 20),
    ("horizons-raised", 100),
    ("hot-keys-contended", 50),
    ("leader-timestamps-overdue", 100),
    ("leaders-crashed-at-a-step", 50),
    ("leaders-deposed-at-a-step", 20),
    ("merges-committed", 10),
    ("mistakes-refused", 100),
    ("nodes-crashed-at-a-step", 20),
    ("nodes-isolated-for-weak-reads", 100),
    ("outages-beyond-a-deadline", 50),
    ("outages-repeated", 50),
    ("partitions-unavailable-to-cleanup", 200),
    ("past-states-compared", 50),
    ("quiet-graphs-read", 20),
    ("reads-replayed", 10),
    ("rebuilds-completed", 400),
    ("rebuilds-waiting-for-room", 100),
    ("reverts-beside-writers", 50),
    ("reverts-committed", 50),
    ("reverts-refused", 50),
    ("revivals-after-a-purge", 200),
    ("searches-replayed", 20),
    ("shared-timestamps-refused", 200),
    ("single-reads-replayed", 10),
    ("single-writes-replayed", 10),
    ("snapshots-audited", 10),
    ("steps-lined-up", 10),
    ("steps-stalled", 10),
    ("successors-lagging", 20),
    ("transactions-in-conflict", 10),
    ("transactions-interfered-with", 10),
    ("transactions-of-unknown-outcome", 10),
    ("transactions-out-of-memory", 50),
    ("updates-committed", 10),
    ("weak-reads-replayed", 20),
];
