//! Request metrics by call type: count, latency and failures.
//!
//! Every request passes here, so the counters are atomics: the library's histogram takes a lock, and its families another.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric as _, NoLabelSet},
    metrics::{MetricType, counter::ConstCounter},
};

/// The upper bound of the first bucket. Bounds double up to 26 s, and the last bucket is unbounded.
const FIRST_BOUND_MICROS: u64 = 100;
const BUCKETS: usize = 20;

/// The type of a client request. Each message of a stream counts. The names are the values of the label `call`.
#[derive(Clone, Copy, Debug)]
pub enum Call {
    ExecuteOperation,
    ExecuteStream,
    GetEntity,
    GetEntityStream,
    GetBlock,
    Neighbors,
    History,
    Query,
    Scan,
    TransactRun,
    TransactCommit,
    BoltRun,
    BoltCommit,
    PageRun,
    ImportBatch,
}

impl Call {
    const ALL: &[Self] = &[
        Self::ExecuteOperation,
        Self::ExecuteStream,
        Self::GetEntity,
        Self::GetEntityStream,
        Self::GetBlock,
        Self::Neighbors,
        Self::History,
        Self::Query,
        Self::Scan,
        Self::TransactRun,
        Self::TransactCommit,
        Self::BoltRun,
        Self::BoltCommit,
        Self::PageRun,
        Self::ImportBatch,
    ];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Done,
    /// With an error, or cancelled by the client.
    Failed,
}

impl Ending {
    pub fn from_success(succeeded: bool) -> Self {
        if succeeded { Self::Done } else { Self::Failed }
    }
}

/// The metrics of all call types. Clones share the counters.
#[derive(Clone, Debug, Default)]
pub struct Calls(Arc<[CallStats; Call::ALL.len()]>);

#[derive(Debug, Default)]
struct CallStats {
    buckets: [AtomicU64; BUCKETS],
    micros: AtomicU64,
    failures: AtomicU64,
}

impl Calls {
    pub fn count(&self, call: Call, took: Duration, ending: Ending) {
        let (stats, micros) = (&self.0[call as usize], u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
        let bucket = micros.div_ceil(FIRST_BOUND_MICROS).next_power_of_two().ilog2() as usize;
        stats.buckets[bucket.min(BUCKETS - 1)].fetch_add(1, Relaxed);
        stats.micros.fetch_add(micros, Relaxed);
        if ending == Ending::Failed {
            stats.failures.fetch_add(1, Relaxed);
        }
    }

    fn rows(&self) -> impl Iterator<Item = ([(&'static str, String); 1], &CallStats)> {
        Call::ALL.iter().map(|call| ([("call", format!("{call:?}"))], &self.0[*call as usize]))
    }
}

impl Collector for Calls {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let seconds = |micros: u64| micros as f64 / 1e6;
        let help = "Time that the node took for a client's request.";
        let mut family =
            encoder.encode_descriptor("request_duration_seconds", help, None, MetricType::Histogram)?;
        for (label, stats) in self.rows() {
            let bounds =
                (0..BUCKETS - 1).map(|bucket| seconds(FIRST_BOUND_MICROS << bucket)).chain([f64::INFINITY]);
            let buckets: Vec<_> = bounds.zip(stats.buckets.iter().map(|count| count.load(Relaxed))).collect();
            let (sum, count) =
                (seconds(stats.micros.load(Relaxed)), buckets.iter().map(|(_, count)| count).sum());
            family.encode_family(&label)?.encode_histogram::<NoLabelSet>(sum, count, &buckets, None)?;
        }
        let help = "Requests that ended with an error, or that their client gave up.";
        let mut family = encoder.encode_descriptor("request_failures", help, None, MetricType::Counter)?;
        for (label, stats) in self.rows() {
            ConstCounter::new(stats.failures.load(Relaxed)).encode(family.encode_family(&label)?)?;
        }
        Ok(())
    }
}
