//! Drives the [replay](kotoba_isolation::replay) of an explicit transaction whose commit has met a conflict.

use std::{pin::pin, sync::Arc};

use kotoba_isolation::replay::Transcript;
use kotoba_query::Error;
use kotoba_rpc::error::CONFLICT;
use kotoba_txn::Timestamp;
use tokio::time::Instant;

use super::autocommit::RETRY_PERIOD;
use crate::{
    manager::TransactionManager, statement::options::BeginOptions, supervision::activity::Activity,
    transaction::Transaction,
};

impl TransactionManager {
    /// Commits a run with the same results, or returns the `conflict`.
    pub(super) async fn replay(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        options: BeginOptions,
        age: Timestamp,
        transcript: &Transcript,
        conflict: Error,
    ) -> Result<(), Error> {
        let is_sole_write = transcript.is_sole_write();
        let is_allowed =
            is_sole_write || transcript.is_replayable() && self.settings().replays_transactions();
        let mut began = None::<Instant>;
        while is_allowed && activity.may_repeat() && began.is_none_or(|began| began.elapsed() < RETRY_PERIOD)
        {
            let mut transaction = self.begin_on(activity, options, Some(age)).await?;
            began.get_or_insert_with(Instant::now);
            transaction.expect_statements();
            let is_same = activity.within(pin!(transaction.replay(transcript))).await;
            let done = match is_same {
                Ok(true) => transaction.commit().await.map_err(Error::from),
                Ok(false) => break,
                Err(error) if is_sole_write || error.code == CONFLICT || activity.status().is_err() => {
                    Err(error)
                }
                // An error counts as a different result.
                Err(_) => break,
            };
            if !done.as_ref().is_err_and(|error| error.code == CONFLICT) {
                return done;
            }
        }
        Err(conflict)
    }
}

impl Transaction {
    async fn replay(&mut self, transcript: &Transcript) -> Result<bool, Error> {
        for step in transcript.begin_replay(&mut self.core) {
            self.begin_statement(&step.statement).await?;
            self.trace_statement(&step.parameters);
            if !step.replay(&mut *self).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
