//! Committing by one entry in a cluster of one node: [`AtOnce`] has the rules.

use tokio::time::timeout;

use super::{Transaction, enter::in_session};
use crate::{
    error::{ClusterError, ErrorCode},
    graph::{
        guard::Terms,
        transaction::{Seen, Write, staging},
    },
    node::{
        handle::{Applied, AppliedOutcome, RequestError},
        probe::{self, Event, Step},
    },
    runtime::left,
    txn::{AtOnce, Entry, Outcome, Plan, Reach, Timestamp},
};

impl Transaction {
    /// Returns the number at which it has committed. `None`: nothing has happened, and it has to lock its rows.
    pub(super) async fn commit_at_once(
        &self,
        plan: &Plan<Write, Seen>,
        terms: &Terms,
        changes: Reach,
    ) -> Result<Option<Timestamp>, ClusterError> {
        let (shell, handle) = (&self.shell, &self.shell.coordinator.handle);
        let is_fit = plan.writes.len() == 1 && plan.reads.is_none() && shell.is_alone();
        let Some(since) = self.since.filter(|_| is_fit) else { return Ok(None) };
        let writes = &plan.writes[&plan.home];
        if shell.can_stage()
            && writes.len() > 1
            && writes.iter().map(Write::size).sum::<usize>() > staging().chunk_bytes
        {
            return Ok(None);
        }
        let at_once = AtOnce {
            since,
            reads: self.reads.keys.reach(),
            deletes_node: writes.iter().any(Write::deletes_node),
        };
        if !at_once.holds(*handle.shared.growth()) {
            return Ok(None);
        }
        let (until, writes) = (shell.deadline(), writes.clone());
        let turn = shell.turn(until).await?;
        let entry =
            in_session(&turn.session(), &Entry::Transact { from: plan.from, reads: Vec::new(), writes });
        let read = self.admitted.keys().copied().collect();
        let entry = terms.before(entry);
        probe::trace(Event::Proposed { attempt: plan.attempt, entry: &entry });
        let entering = Step::OnePhaseCommit
            .run(plan.home, handle.enter(plan.home, entry, changes, Some((at_once, read))));
        match timeout(left(until), entering).await {
            Ok(Ok(Applied {
                outcome: AppliedOutcome::Transaction(Ok(Outcome::Committed(number))), ..
            })) => Ok(Some(number)),
            Ok(Ok(_) | Err(RequestError::Refused(_) | RequestError::NotHere)) => Ok(None),
            // Its reads may not hold any more, so it cannot be entered again to find out.
            Ok(Err(_)) | Err(_) => {
                let what = format!("what became of a transaction in {} is not known", plan.home);
                Err(ClusterError::new(ErrorCode::UnknownOutcome, what))
            }
        }
    }
}
