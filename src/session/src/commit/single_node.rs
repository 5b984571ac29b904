//! Single-node commit: one entry, in a one-node cluster. [`SingleNodeCommit`] has the rules.

use kotoba_graph::{
    guard::CommitHeader,
    transaction::{Seen, Write, staging},
};
use kotoba_isolation::read_set::Reads;
use kotoba_node::{
    handle::{Applied, AppliedOutcome, RequestError},
    probe::{self, Event, Step},
};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::left;
use kotoba_txn::{Entry, Outcome, Plan, SingleNodeCommit, Timestamp, WriteScope};
use tokio::time::timeout;

use super::proposal::{Committer, in_session};
use crate::Transaction;

impl Transaction {
    /// Returns the commit timestamp. `None`: nothing has happened, and the caller falls back to the ordinary commit.
    pub(crate) async fn commit_on_single_node(
        &self,
        plan: &Plan<Write, Seen>,
        reads: &Reads,
        terms: &CommitHeader,
        committer: &Committer,
        changes: WriteScope,
    ) -> Result<Option<Timestamp>, ClusterError> {
        let (manager, handle) = (&self.manager, &self.manager.router.handle);
        let is_fit = plan.writes.len() == 1 && plan.reads.is_none() && manager.router.is_alone();
        let Some(since) = self.core.snapshot().append_counts().filter(|_| is_fit) else { return Ok(None) };
        let writes = &plan.writes[&plan.primary];
        if manager.router.can_stage()
            && writes.len() > 1
            && writes.iter().map(Write::size).sum::<usize>() > staging().chunk_bytes
        {
            return Ok(None);
        }
        let single_node = SingleNodeCommit {
            since,
            reads: reads.reach(),
            deletes_node: writes.iter().any(Write::deletes_node),
        };
        if !single_node.holds(*handle.shared.append_counts()) {
            return Ok(None);
        }
        let (until, writes) = (manager.router.deadline(), writes.clone());
        let turn = manager.proposer.turn(until).await?;
        let entry =
            in_session(&turn.session(), &Entry::Transact { from: plan.from, reads: Vec::new(), writes });
        let read = reads.partitions().collect();
        let entry = committer.before(terms.before(entry));
        probe::trace(Event::Proposed { attempt: plan.attempt, entry: &entry });
        let entering = Step::OnePhaseCommit
            .run(plan.primary, handle.enter(plan.primary, entry, changes, Some((single_node, read))));
        match timeout(left(until), entering).await {
            Ok(Ok(Applied {
                outcome: AppliedOutcome::Transaction(Ok(Outcome::Committed(timestamp))),
                ..
            })) => Ok(Some(timestamp)),
            Ok(Ok(_) | Err(RequestError::Refused(_) | RequestError::NotHere)) => Ok(None),
            // The read set may no longer be valid, so the entry cannot be proposed again to learn its outcome.
            Ok(Err(_)) | Err(_) => {
                let what = format!("what became of a transaction in {} is not known", plan.primary);
                Err(ClusterError::new(ErrorCode::UnknownOutcome, what))
            }
        }
    }
}
