//! `bench`: a closed-loop benchmark. Each client sends its next operation when the last one is answered.

use std::{
    process::ExitCode,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use hdrhistogram::Histogram;
use kotoba_client::{Client, Completion, Job, Pipeline, PipelineOptions, ReadFrom, v1};
use kotoba_graph::{Properties, Value};
use kotoba_placement::{PartitionId, partition_of};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::tasks::JoinSet;
use serde_json::json;
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout_at},
};

use super::{
    args::{BenchArgs, BenchMode, BenchOp},
    connect::connect,
    import::identity_of_node,
    output::{self, columns, row},
    properties::to_wire,
};

/// Nodes that `--op get` reads.
const READ_NODES: usize = 1000;

pub(super) async fn run(args: BenchArgs) -> Result<ExitCode, ClusterError> {
    let client = connect(args.connect.clone()).await?;
    let partitions = client.partitions().await?;
    let generator = Arc::new(NodeGenerator { value: "x".repeat(args.value_bytes), partitions });
    // An invalid value fails here once, instead of counting as an error of each operation.
    generator.create(client.client_id(), 0, 0)?;
    let measurements = match (args.op, args.mode) {
        (BenchOp::Put, BenchMode::Unary) => put_unary(&client, &args, &generator).await?,
        (BenchOp::Put, BenchMode::Stream) => put_stream(&client, &args, &generator).await?,
        (BenchOp::Get, _) => get(&client, &args, &generator).await?,
    };
    print(&args, &measurements)?;
    if measurements.latencies.is_empty() {
        let what = format!("no operation was answered within {} s", args.seconds);
        return Err(ClusterError::new(ErrorCode::Unavailable, what));
    }
    Ok(ExitCode::SUCCESS)
}

fn print(args: &BenchArgs, measurements: &Measurements) -> Result<(), ClusterError> {
    let op = if args.op == BenchOp::Put { "put" } else { "get" };
    let mode = if args.mode == BenchMode::Unary { "unary" } else { "stream" };
    let (p50, p99) = (measurements.percentile_ms(50.0), measurements.percentile_ms(99.0));
    let json = json!({
        "op": op, "mode": mode, "clients": args.clients, "ops_per_s": measurements.per_second(),
        "p50_ms": p50, "p99_ms": p99, "errors": measurements.errors,
    });
    output::print(args.output.output, &json, || {
        columns(&[
            row!["op", "mode", "clients", "ops/s", "p50 ms", "p99 ms", "errors"],
            row![
                op,
                mode,
                args.clients,
                format!("{:.0}", measurements.per_second()),
                format!("{p50:.3}"),
                format!("{p99:.3}"),
                measurements.errors
            ],
        ])
    })
}

/// The measurements so far.
#[derive(Debug)]
struct Measurements {
    latencies: Histogram<u64>,
    errors: u64,
    elapsed: Duration,
}

impl Measurements {
    fn new() -> Result<Self, ClusterError> {
        // The range is fixed, and longer latencies are clamped to it.
        let latencies = Histogram::new_with_max(LATENCY_MICROS_MAX, 3)
            .map_err(|error| ClusterError::new(ErrorCode::Internal, format!("no histogram: {error}")))?;
        Ok(Self { latencies, errors: 0, elapsed: Duration::ZERO })
    }

    fn note<T>(&mut self, outcome: &Result<T, ClusterError>, elapsed: Duration) {
        match outcome {
            Ok(_) => self.latencies.saturating_record(elapsed.as_micros().try_into().unwrap_or(u64::MAX)),
            Err(_) => self.errors += 1,
        }
    }

    /// Records an operation that was in flight at the deadline. It is an error if it had already waited too long.
    fn note_unanswered(&mut self, waited: Duration) {
        if waited >= UNANSWERED_MAX {
            self.errors += 1;
        }
    }

    fn add(&mut self, other: &Self) {
        self.latencies.add(&other.latencies).expect("all histograms have the same precision and range");
        self.errors += other.errors;
    }

    fn per_second(&self) -> f64 {
        self.latencies.len() as f64 / self.elapsed.as_secs_f64().max(f64::MIN_POSITIVE)
    }

    fn percentile_ms(&self, percentile: f64) -> f64 {
        self.latencies.value_at_percentile(percentile) as f64 / 1000.0
    }
}

/// How long one write of a stream is tried.
const STREAM_DEADLINE: Duration = Duration::from_secs(10);
/// The largest recorded latency: ten minutes.
const LATENCY_MICROS_MAX: u64 = 600_000_000;

/// An operation that has been in flight this long at the deadline counts as failed.
const UNANSWERED_MAX: Duration = Duration::from_secs(1);

/// Generates nodes that are unique across runs and clients.
#[derive(Clone, Debug)]
struct NodeGenerator {
    value: String,
    partitions: u32,
}

impl NodeGenerator {
    /// The operation that creates a node, and its partition.
    fn create(
        &self,
        run: &str,
        client: u32,
        number: u64,
    ) -> Result<(v1::Operation, PartitionId), ClusterError> {
        let key = format!("bench-{run}-{client}-{number}");
        let properties = Properties::from([("value".to_owned(), Value::String(self.value.clone()))]);
        let cid = identity_of_node(&key, properties.clone())?;
        let create = v1::CreateNode { properties: to_wire(properties), key };
        let operation = v1::Operation { kind: Some(v1::operation::Kind::CreateNode(create)) };
        Ok((operation, partition_of(&cid.to_bytes(), self.partitions)))
    }
}

async fn put_unary(
    client: &Client,
    args: &BenchArgs,
    generator: &Arc<NodeGenerator>,
) -> Result<Measurements, ClusterError> {
    let generator = Arc::clone(generator);
    let later = v1::Consistency::from(args.consistency.consistency) == v1::Consistency::Eventual;
    closed_loop(client, args, move |session, number, at| {
        let made = generator.create(session.client_id(), number, at);
        async move {
            let (operation, partition) = made?;
            if later {
                return session.queue(operation, Some(partition)).await.map(|_| ());
            }
            session.execute(operation, Some(partition)).await.map(|_| ())
        }
    })
    .await
}

async fn get(
    client: &Client,
    args: &BenchArgs,
    generator: &NodeGenerator,
) -> Result<Measurements, ClusterError> {
    let nodes = Arc::new(nodes_to_read(client, generator).await?);
    let terms = args.consistency.read_from();
    let reader = (args.mode == BenchMode::Stream).then(|| client.reader());
    closed_loop(client, args, move |session, number, at| {
        let (nodes, terms, reader) = (Arc::clone(&nodes), terms.clone(), reader.clone());
        // Clients begin far apart and take large steps, so that they read different nodes.
        let pick = (number as usize * 101 + at as usize * 37) % nodes.len();
        async move {
            let (cid, partition) = &nodes[pick];
            let from = ReadFrom { partition: Some(*partition), ..terms };
            match reader {
                Some(reader) => reader.entity(cid, from).await.map(|_| ()),
                None => session.entity(cid, from).await.map(|_| ()),
            }
        }
    })
    .await
}

/// Runs each client in its own task, all in one session. `operation` gets the client's number and its count of sent operations.
async fn closed_loop<F>(
    client: &Client,
    args: &BenchArgs,
    operation: impl Fn(Client, u32, u64) -> F + Clone + Send + 'static,
) -> Result<Measurements, ClusterError>
where
    F: Future<Output = Result<(), ClusterError>> + Send,
{
    let began = Instant::now();
    let end = began + Duration::from_secs(args.seconds);
    let session = client.session(None)?;
    let mut clients = JoinSet::new();
    for number in 0..args.clients {
        let (session, operation) = (session.clone(), operation.clone());
        clients.spawn(async move {
            let mut measurements = Measurements::new()?;
            for at in 0.. {
                if Instant::now() >= end {
                    break;
                }
                let sent = Instant::now();
                // Operations in flight at the deadline are abandoned.
                let Ok(outcome) = timeout_at(end, operation(session.clone(), number, at)).await else {
                    measurements.note_unanswered(sent.elapsed());
                    break;
                };
                measurements.note(&outcome, sent.elapsed());
            }
            Ok::<_, ClusterError>(measurements)
        });
    }
    let mut measurements = Measurements::new()?;
    while let Some(ended) = clients.join_next().await {
        let of_one = ended.map_err(|error| ClusterError::new(ErrorCode::Internal, error.to_string()))??;
        measurements.add(&of_one);
    }
    measurements.elapsed = began.elapsed();
    Ok(measurements)
}

/// Keeps one operation in flight for each client.
async fn put_stream(
    client: &Client,
    args: &BenchArgs,
    generator: &NodeGenerator,
) -> Result<Measurements, ClusterError> {
    let session = client.session(None)?;
    let measurements = Arc::new(Mutex::new(Measurements::new()?));
    let noted = Arc::clone(&measurements);
    let began = Instant::now();
    let end = began + Duration::from_secs(args.seconds);
    // Otherwise the pipeline would queue many more, and write them after the deadline.
    let free = Arc::new(Semaphore::new(args.clients as usize));
    let freed = Arc::clone(&free);
    let on_completion = move |completion: Completion| {
        freed.add_permits(1);
        let mut measurements = noted.lock().unwrap_or_else(PoisonError::into_inner);
        let late = Instant::now().saturating_duration_since(end);
        if late.is_zero() {
            measurements.note(&completion.outcome, completion.elapsed);
        } else {
            measurements.note_unanswered(completion.elapsed.saturating_sub(late));
        }
    };
    let options = PipelineOptions {
        in_flight: args.clients as usize,
        deadline: STREAM_DEADLINE,
        ..PipelineOptions::default()
    };
    let mut pipeline = Pipeline::start(&session, options, on_completion);
    for number in 1.. {
        let (operation, partition) = generator.create(session.client_id(), 0, number)?;
        let job = Job::new(number, operation, Some(partition)).at(args.consistency.consistency.into());
        match timeout_at(end, free.acquire()).await {
            Ok(Ok(permit)) => permit.forget(),
            Ok(Err(_)) | Err(_) => break,
        }
        pipeline.submit(job).await?;
    }
    let elapsed = began.elapsed();
    pipeline.finish().await?;
    let mut total = Measurements::new()?;
    total.add(&measurements.lock().unwrap_or_else(PoisonError::into_inner));
    total.elapsed = elapsed;
    Ok(total)
}

async fn nodes_to_read(
    client: &Client,
    generator: &NodeGenerator,
) -> Result<Vec<(String, PartitionId)>, ClusterError> {
    let session = client.session(None)?;
    let created = Arc::new(Mutex::new(Vec::with_capacity(READ_NODES)));
    let noted = Arc::clone(&created);
    let mut pipeline = Pipeline::start(&session, PipelineOptions::default(), move |completion| {
        let outcome = completion.outcome.map(|receipt| (receipt.cid, receipt.partition));
        noted.lock().unwrap_or_else(PoisonError::into_inner).push(outcome);
    });
    for number in 1..=READ_NODES as u64 {
        let (operation, partition) = generator.create(session.client_id(), 0, number)?;
        pipeline.submit(Job::new(number, operation, Some(partition))).await?;
    }
    pipeline.finish().await?;
    let outcomes = std::mem::take(&mut *created.lock().unwrap_or_else(PoisonError::into_inner));
    outcomes.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_that_hangs_at_the_deadline_is_an_error() {
        let mut measurements = Measurements::new().unwrap();
        measurements.note_unanswered(UNANSWERED_MAX);
        assert_eq!((measurements.errors, measurements.latencies.len()), (1, 0));
    }

    #[test]
    fn measurements_of_all_clients_add_up() {
        let (mut total, mut one) = (Measurements::new().unwrap(), Measurements::new().unwrap());
        for milliseconds in 1..=100 {
            one.note(&Ok(()), Duration::from_millis(milliseconds));
        }
        one.note::<()>(&Err(ClusterError::NoLeader), Duration::ZERO);
        one.note_unanswered(Duration::from_millis(999));
        total.add(&one);
        total.add(&one);
        total.elapsed = Duration::from_secs(4);
        assert_eq!((total.errors, total.per_second()), (2, 50.0));
        assert!((49.0..=51.0).contains(&total.percentile_ms(50.0)), "{}", total.percentile_ms(50.0));
        assert!((98.0..=100.1).contains(&total.percentile_ms(99.0)), "{}", total.percentile_ms(99.0));
    }
}
