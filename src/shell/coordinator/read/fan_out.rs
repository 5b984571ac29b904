//! One selective read of many partitions of a node, as a call: a seek or a validation, for which most partitions have nothing.

use std::sync::Arc;

use kotoba_consensus::raft::{Index, PeerId};
use kotoba_graph::mvcc::{ReadOp, ReadResponse};
use kotoba_isolation::reader::{AdmittedRead, Answer, PartitionRead, ReadOptions, Replicas};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::{Attempt, LeaderWindow, Timestamp};
use serde::{Deserialize, Serialize};

use super::transport::{ResponseMemory, is_selective};
use crate::{
    calls::{self, Call, Reply},
    read::transport::ReadService,
};

/// A request for the first page of one operation in many partitions.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FanOut {
    timestamp: Timestamp,
    wants_blocks: bool,
    window: Option<LeaderWindow>,
    read_op: Arc<ReadOp>,
    limit: u32,
    ignored: Vec<Attempt>,
    /// Each with the reader's admission index.
    partitions: Vec<(u32, Index)>,
}

/// One partition's answer.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum FanOutAnswer {
    Empty(Index),
    Found(Index, Box<ReadResponse>),
    Failed {
        code: String,
        message: String,
    },
    /// With what [`ReadResponse::append_ids`] gives. Only partitions at feature level 11 have such ids.
    FoundWithIds(Index, Box<ReadResponse>, Vec<u8>),
}

impl FanOut {
    /// `None` unless the reads differ only in their partitions, and are small.
    pub(super) fn of(reads: &[AdmittedRead], options: ReadOptions) -> Option<Self> {
        let first = reads.first().filter(|first| is_selective(first) && !options.reads_dropped)?;
        let is_alike = |AdmittedRead { ask, ignored, .. }: &AdmittedRead| {
            Arc::ptr_eq(&ask.read_op, &first.ask.read_op)
                && (&ask.after, &ask.until, ask.limit, ignored)
                    == (&None, &None, first.ask.limit, &first.ignored)
        };
        reads.iter().all(is_alike).then(|| Self {
            timestamp: options.timestamp,
            wants_blocks: options.wants_blocks,
            window: options.window,
            read_op: Arc::clone(&first.ask.read_op),
            limit: first.ask.limit,
            ignored: first.ignored.clone(),
            partitions: reads.iter().map(|read| (read.ask.partition.0, read.admitted)).collect(),
        })
    }
}

impl ReadService {
    /// `None`: the reads have to be made through gRPC.
    pub(super) async fn fan_out(
        &self,
        peer: PeerId,
        request: FanOut,
        memory: &ResponseMemory,
    ) -> Result<Option<Vec<Answer>>, ClusterError> {
        let count = request.partitions.len();
        let calling = calls::send(&self.router, peer, || Call::FanOut(request), self.router.deadline);
        let answers = match self.router.unless_silent(peer, calling).await? {
            Some(Reply::FanOut(answers)) if answers.len() == count => answers,
            Some(_) => return Err(calls::unreadable()),
            None => return Ok(None),
        };
        let answer = |answer| {
            let (admitted, response) = match answer {
                FanOutAnswer::Empty(admitted) => return Ok((admitted, ReadResponse::default())),
                FanOutAnswer::Failed { code, message } => {
                    return Err(ClusterError::from_wire(&code, &message));
                }
                FanOutAnswer::Found(admitted, response) => (admitted, *response),
                FanOutAnswer::FoundWithIds(admitted, response, ids) => {
                    (admitted, response.with_ids(&ids).ok_or_else(calls::unreadable)?)
                }
            };
            memory.hold(response.found.iter().map(|found| size_of_val(found) + found.block.len()).sum())?;
            Ok((admitted, response))
        };
        Ok(Some(answers.into_iter().map(answer).collect()))
    }

    /// # Errors
    /// [`ErrorCode::TooLarge`] if the answers do not fit in `memory`.
    pub(crate) async fn serve_fan_out(
        &self,
        request: FanOut,
        memory: &ResponseMemory,
    ) -> Result<Vec<FanOutAnswer>, ClusterError> {
        let FanOut { timestamp, wants_blocks, window, read_op, limit, ignored, partitions } = request;
        self.window.observe(window);
        let read = |(partition, admitted)| {
            let ask = PartitionRead::new(self.router.checked_partition(partition)?, Arc::clone(&read_op));
            Ok(AdmittedRead { ask: PartitionRead { limit, ..ask }, admitted, ignored: ignored.clone() })
        };
        let reads = partitions.into_iter().map(read).collect::<Result<_, ClusterError>>()?;
        let options =
            ReadOptions { timestamp, wants_blocks, window, replicas: Replicas::Leader, reads_dropped: false };
        let answer = |answer: Answer| match answer {
            Ok((admitted, response)) if response == ReadResponse::default() => {
                Ok(FanOutAnswer::Empty(admitted))
            }
            Ok((admitted, response)) => {
                // The encoded response, and the frame that it is copied into.
                memory.hold(
                    2 * response
                        .found
                        .iter()
                        .map(|found| size_of_val(found) + found.block.len())
                        .sum::<usize>(),
                )?;
                let ids = response.append_ids(Vec::new());
                Ok(if ids.is_empty() {
                    FanOutAnswer::Found(admitted, Box::new(response))
                } else {
                    FanOutAnswer::FoundWithIds(admitted, Box::new(response), ids)
                })
            }
            Err(error) if error.code() == ErrorCode::TooLarge => Err(error),
            Err(error) => {
                Ok(FanOutAnswer::Failed { code: error.code().to_string(), message: error.to_string() })
            }
        };
        self.read_here(reads, options, memory).await.into_iter().map(answer).collect()
    }
}
