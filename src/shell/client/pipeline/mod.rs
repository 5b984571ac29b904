//! Pipelined writes: thousands in flight over one stream per node.
//!
//! One task, the engine, owns the window of unanswered writes, one lane (stream) per node, and the routes. There is no task, channel or
//! timer per write. Each write goes to the lane of its partition's leader. After a broken lane, a retryable error or a timeout, the
//! unanswered writes are resent on other lanes, with the same ids and encoding.
//!
//! **The span rule.** The ids in flight always lie within [`STREAM_IN_FLIGHT_MAX`] of the oldest
//! unanswered one, and never exceed the outcomes a partition remembers per client. So a partition
//! cannot have forgotten the outcome of an unanswered write, and a *session expired* answer to a
//! resumed run of ascending ids means: this write was answered in an earlier run.

mod engine;
mod lane;
mod window;

use std::{fmt, time::Duration};

use bytes::Bytes;
use kotoba_base::limits::{SESSION_OUTCOMES_MAX, STREAM_IN_FLIGHT_MAX};
use kotoba_db_cluster_proto::v1;
use kotoba_graph::{Change, Marks};
use kotoba_placement::PartitionId;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::{convert, entities::marks_to_wire},
};
use prost::Message as _;
use tokio::{sync::mpsc, task::JoinHandle};

use super::connection::{Client, Receipt};

const _: () = assert!(STREAM_IN_FLIGHT_MAX <= SESSION_OUTCOMES_MAX, "the span rule");

/// The capacity of the queue to the engine.
const QUEUE_CAPACITY: usize = 1024;

/// What happens to the session after a refused write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusals {
    /// Report the refusal and continue.
    Continue,
    /// Accept no further writes, and never acknowledge the refused one, so that a rerun with the same ids gets the same refusal.
    Stop,
}

/// Options of a [`Pipeline`].
#[derive(Clone, Debug)]
pub struct PipelineOptions {
    /// Writes in flight, at most [`STREAM_IN_FLIGHT_MAX`].
    pub in_flight: usize,
    /// How long one write is tried before it is given up (60 s). An attempt in flight may first run to its own timeout.
    pub deadline: Duration,
    /// What happens after a refusal.
    pub refusals: Refusals,
}

impl Default for PipelineOptions {
    fn default() -> Self {
        Self {
            in_flight: STREAM_IN_FLIGHT_MAX,
            deadline: Duration::from_secs(60),
            refusals: Refusals::Continue,
        }
    }
}

/// One write, ready to be sent.
#[derive(Clone, Debug)]
pub struct Job {
    request_id: u64,
    partition: Option<PartitionId>,
    consistency: v1::Consistency,
    operation: v1::Operation,
    marks: Option<v1::Marks>,
    if_different: bool,
}

impl Job {
    /// A write with this request id. A pipeline's ids must increase, and may have gaps.
    #[must_use]
    pub fn new(request_id: u64, operation: v1::Operation, partition: Option<PartitionId>) -> Self {
        Self {
            request_id,
            partition,
            consistency: v1::Consistency::Strong,
            operation,
            marks: None,
            if_different: false,
        }
    }

    /// Adds labels, property types or an edge key. Needs feature level 4.
    #[must_use]
    pub fn marked(self, marks: Marks) -> Self {
        Self { marks: (!marks.is_empty()).then(|| marks_to_wire(marks)), ..self }
    }

    /// Makes an update write no version if it changes nothing. Needs feature level 4.
    #[must_use]
    pub fn if_different(self) -> Self {
        Self { if_different: true, ..self }
    }

    /// Sets the write's consistency level.
    #[must_use]
    pub fn at(mut self, consistency: v1::Consistency) -> Self {
        self.consistency = consistency;
        self
    }
}

/// A write's outcome.
#[derive(Clone, Debug)]
pub struct Completion {
    /// The write's id.
    pub request_id: u64,
    /// As for [`Client::execute`].
    pub outcome: Result<Receipt, ClusterError>,
    /// The time from the first attempt to the response.
    pub elapsed: Duration,
}

/// An encoded write for the engine.
#[derive(Debug)]
struct Submission {
    request_id: u64,
    partition: Option<PartitionId>,
    message: Bytes,
}

/// A stream of writes of one session. Dropped without [`Pipeline::finish`], it abandons what is in
/// flight.
pub struct Pipeline {
    jobs: mpsc::Sender<Submission>,
    engine: JoinHandle<()>,
    client: Client,
    last_id: u64,
}

impl fmt::Debug for Pipeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pipeline").field("client_id", &self.client.client_id()).finish_non_exhaustive()
    }
}

impl Pipeline {
    /// Starts a pipeline of the client's session. `on_completion` is called once for each write, in the
    /// order of the answers; it must not block.
    pub fn start(
        client: &Client,
        options: PipelineOptions,
        mut on_completion: impl FnMut(Completion) + Send + 'static,
    ) -> Self {
        Self::start_telling(client, options, move |completion, _| on_completion(completion))
    }

    /// Like [`Pipeline::start`], but `on_completion` also gets each write's change, as with [`Client::execute_marked`].
    pub fn start_telling(
        client: &Client,
        options: PipelineOptions,
        on_completion: impl FnMut(Completion, Option<Change>) + Send + 'static,
    ) -> Self {
        let (jobs, queue) = mpsc::channel(QUEUE_CAPACITY);
        let engine = engine::Engine::new(client.clone(), options, Box::new(on_completion));
        Self { jobs, engine: kotoba_runtime::spawn(engine.run(queue)), client: client.clone(), last_id: 0 }
    }

    /// Submits a write. Waits while the window is full.
    ///
    /// # Errors
    /// If the id does not increase, a value is nested too deeply, or the pipeline has stopped after a refusal.
    pub async fn submit(&mut self, job: Job) -> Result<(), ClusterError> {
        convert::check_depth(&job.operation)?;
        if job.request_id <= self.last_id {
            let what = format!("request id {} follows {}", job.request_id, self.last_id);
            return Err(ClusterError::new(ErrorCode::RequestReused, what));
        }
        self.last_id = job.request_id;
        let request = v1::ClientRequest {
            client_id: self.client.client_id().to_owned(),
            after: self.client.after(),
            marks: job.marks,
            if_different: job.if_different,
            request_id: job.request_id,
            operation: Some(job.operation),
            partition: job.partition.map(|partition| partition.0),
            consistency: job.consistency.into(),
            ..Default::default()
        };
        let submission = Submission {
            request_id: job.request_id,
            partition: job.partition,
            message: request.encode_to_vec().into(),
        };
        let stopped =
            |_| ClusterError::new(ErrorCode::NotRunning, "the pipeline stopped after a refused write");
        self.jobs.send(submission).await.map_err(stopped)
    }

    /// Waits until every write has been answered or given up.
    ///
    /// # Errors
    /// If the engine or the callback panicked.
    pub async fn finish(mut self) -> Result<(), ClusterError> {
        let (closed, _) = mpsc::channel(1);
        self.jobs = closed;
        (&mut self.engine).await.map_err(|error| {
            ClusterError::new(ErrorCode::Internal, format!("the pipeline's engine failed: {error}"))
        })
    }
}

impl Drop for Pipeline {
    fn drop(&mut self) {
        self.engine.abort();
    }
}
