//! Single-node commit: one entry, in a one-node cluster. [`kotoba_txn::SingleNodeCommit`] has the rules.

use kotoba_isolation::commit::CommitPlan;
use kotoba_node::{
    handle::{Applied, AppliedOutcome, RequestError},
    probe::{self, Event, Step},
};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::left;
use kotoba_txn::{Outcome, Timestamp};
use tokio::time::timeout;

use super::proposal::{Committer, in_session};
use crate::transaction::Transaction;

impl Transaction {
    /// Returns the commit timestamp. `None`: nothing has happened, and the caller falls back to the ordinary commit.
    pub(crate) async fn commit_on_single_node(
        &self,
        plan: &CommitPlan,
        committer: &Committer,
    ) -> Result<Option<Timestamp>, ClusterError> {
        let (router, rules, primary) = (&self.manager.router, plan.rules(), plan.primary());
        let candidate = router.is_alone().then(|| plan.single_node()).flatten();
        let Some((condition, entry)) =
            candidate.filter(|(condition, _)| condition.holds(*router.handle.database.append_counts()))
        else {
            return Ok(None);
        };
        let (entry, until) = (entry(), router.deadline());
        let turn = self.manager.proposer.turn(until).await?;
        let bytes = committer.before(rules.header_of(&entry).before(in_session(&turn.session(), &entry)));
        probe::trace(Event::Proposed { attempt: rules.attempt(), entry: &bytes });
        let read = rules.reads().partitions().collect();
        let entering = Step::OnePhaseCommit.run(
            primary,
            router.handle.enter(primary, bytes, rules.scope_of(&entry), Some((condition, read))),
        );
        match timeout(left(until), entering).await {
            Ok(Ok(Applied {
                outcome: AppliedOutcome::Transaction(Ok(Outcome::Committed(timestamp))),
                ..
            })) => Ok(Some(timestamp)),
            Ok(Ok(_) | Err(RequestError::Refused(_) | RequestError::NotHere)) => Ok(None),
            // The read set may no longer be valid, so the entry cannot be proposed again to learn its outcome.
            Ok(Err(_)) | Err(_) => {
                let what = format!("what became of a transaction in {primary} is not known");
                Err(ClusterError::new(ErrorCode::UnknownOutcome, what))
            }
        }
    }
}
