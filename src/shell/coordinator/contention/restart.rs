//! Restarts a statement of an explicit transaction that has touched a hot key, before its client sees any row.
//!
//! The statement is undone and the transaction takes its lock. It then moves to a fresh snapshot, at which the reads of its
//! earlier statements must still hold, and the statement runs again.

use std::sync::Arc;

use kotoba_isolation::{
    errors::{conflict, failure},
    read_set::ReadSavepoint,
};
use kotoba_query::{Context, Effect, Error, Map, Statement};
use kotoba_rpc::error::ClusterError;
use kotoba_txn::Footprint;

use crate::{statement::results::Buffer, transaction::Transaction};

/// Rows of a read-only statement beyond which it is streamed, and cannot be restarted.
const READ_ROWS_MAX: usize = 1024;

impl Transaction {
    /// Runs a statement to its end if it may have to queue for a hot key. `None`: it has had no effect, and is still to be run.
    pub(crate) async fn run_contended(
        &mut self,
        statement: &Statement,
        parameters: &Map,
        context: &Context,
    ) -> Result<Option<Buffer>, Error> {
        let Some(hot) = self.manager.locks.hot_keys() else { return Ok(None) };
        let may_queue =
            !statement.is_read_only() || hot.0.values().any(|is_read_for_update| *is_read_for_update);
        if !may_queue || statement.effect() == Effect::Irreversible || self.activity.contention.has_lock() {
            return Ok(None);
        }
        // An inline attempt of an embedded statement has the same savepoint, and still needs it afterwards.
        let is_nested = self.core.write_set().has_savepoint();
        let Some(reads) = self.core.savepoint() else { return Ok(None) };
        let result = Box::pin(self.run_or_queue(statement, parameters, context, reads)).await;
        if !is_nested {
            self.core.write_set_mut().release_savepoint();
        }
        result
    }

    async fn run_or_queue(
        &mut self,
        statement: &Statement,
        parameters: &Map,
        context: &Context,
        reads: ReadSavepoint,
    ) -> Result<Option<Buffer>, Error> {
        let activity = Arc::clone(&self.activity);
        let rows_max = if statement.is_read_only() { bound!(READ_ROWS_MAX) } else { usize::MAX };
        self.trace_statement(parameters);
        let cursor = statement.run(&mut *self, parameters.clone(), context.clone()).await?;
        let Some((buffer, _)) = Buffer::fill_up_to(cursor, &activity, rows_max).await? else {
            return Ok(None);
        };
        let Some(footprint) = self.hot_footprint() else { return Ok(Some(buffer)) };
        drop(buffer);
        self.core.undo_statement(reads);
        self.manager.locks.lock(&activity, self.core.attempt(), footprint.clone(), false).await;
        self.refresh_snapshot(footprint).await.map_err(failure)?;
        self.expect_statements();
        self.core.attach_projection(statement).await?;
        Ok(None)
    }

    /// Moves the transaction to a fresh start timestamp. `footprint` includes the undone statement, whose writes tell the lock table
    /// which reads must queue.
    ///
    /// # Errors
    /// A conflict, if the read set has changed since the old start timestamp.
    async fn refresh_snapshot(&mut self, footprint: Footprint) -> Result<(), ClusterError> {
        let manager = &self.manager;
        if !self.core.refresh(manager.fresh_snapshot(manager.router.deadline()).await?).await? {
            manager.router.handle.shared.metrics.conflicts.inc();
            self.report_conflict_with(|| {
                if mutant!(ConflictReportOmitsWrites) {
                    self.core.footprint(None, |_| true)
                } else {
                    footprint
                }
            });
            return Err(conflict());
        }
        Ok(())
    }
}
