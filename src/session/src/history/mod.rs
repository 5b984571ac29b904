//! History: reading the past, the change feed, undo, retention and erasure. `docs/history.md` has the rules.
//!
//! | module | role |
//! |---|---|
//! | `point_in_time` | timestamps, times, bookmarks and cursors, as users name them |
//! | `time_travel` | transactions and statements that read the past |
//! | `feed` | drives the change feed |
//! | `procedures` | the rows of the procedures |
//! | `revert` | writes earlier contents as new versions |
//! | `retention` | changes the policy, raises the horizon, and proposes collection |
//! | `erasure` | erases entities in all partitions, and waits for the nodes' files |

mod erasure;
pub mod feed;
pub mod point_in_time;
mod procedures;
pub(super) mod retention;
mod revert;
mod time_travel;

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::placement::PartitionId;
use kotoba_graph::{RequestId, history::HistoryEntry, mvcc::Found};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_txn::{Outcome, WriteScope};

use crate::{Transaction, TransactionManager, read::requests::PartitionRead};

fn refusal(what: impl Into<String>) -> ClusterError {
    ClusterError::new(ErrorCode::Statement, what)
}

impl TransactionManager {
    async fn await_history(&self) -> Result<(), ClusterError> {
        self.await_level(FeatureLevel::CHANGE_ROWS, self.deadline()).await
    }

    async fn propose_history(
        &self,
        partition: PartitionId,
        entry: &HistoryEntry,
    ) -> Result<Outcome, ClusterError> {
        let until = self.large_step_deadline();
        let turn = self.turn(until).await?;
        let session = turn.session();
        let (request, acked_below) = (RequestId(session.request_id), RequestId(session.acked_below));
        self.propose(
            partition,
            entry.encode(&session.client_id, request, acked_below),
            WriteScope::All,
            until,
        )
        .await
    }
}

impl Transaction {
    /// The results of all pages of some reads.
    async fn read_to_end(&mut self, mut requests: Vec<PartitionRead>) -> Result<Vec<Found>, ClusterError> {
        let (mut found, mut memory) = (Vec::new(), self.page_memory());
        while !requests.is_empty() {
            let responses = self.ask(requests.clone()).await?;
            memory.add_answers(&responses)?;
            for (request, response) in std::mem::take(&mut requests).into_iter().zip(responses) {
                found.extend(response.found);
                requests
                    .extend(response.resume.map(|resume| PartitionRead { after: Some(resume), ..request }));
            }
        }
        Ok(found)
    }
}
