//! Restarts a statement of an explicit transaction that has touched a hot key, before its client sees any row.
//!
//! The statement is undone and the transaction takes its lock. It then moves to a fresh snapshot, at which the reads of its
//! earlier statements must still hold, and the statement runs again.

use std::sync::Arc;

use kotoba_consensus::raft::GroupMap;
use kotoba_node::probe::{self, Event};
use kotoba_query::{Effect, Error, Map, Statement};
use kotoba_rpc::error::ClusterError;
use kotoba_txn::{Footprint, PropertySet};

use crate::{
    Locality, Transaction, conflict,
    read::read_set::{ReadSavepoint, ReadValidation},
    statement::{autocommit::context, graph::failure, results::Buffer},
};

/// Rows of a read-only statement beyond which it is streamed, and cannot be restarted.
const READ_ROWS_MAX: usize = 1024;

impl Transaction {
    /// Runs a statement to its end if it may have to queue for a hot key. `None`: it has had no effect, and is still to be run.
    pub(crate) async fn run_contended(
        &mut self,
        statement: &Statement,
        parameters: &Map,
    ) -> Result<Option<Buffer>, Error> {
        self.statements += 1;
        let Some(hot) = self.manager.locks.hot_keys() else { return Ok(None) };
        let may_queue =
            !statement.is_read_only() || hot.0.values().any(|is_read_for_update| *is_read_for_update);
        if !may_queue
            || self.is_read_only()
            || self.is_pinned
            || statement.effect() == Effect::Irreversible
            || self.activity.contention.has_lock()
        {
            return Ok(None);
        }
        let Some(reads) = self.reads.savepoint() else { return Ok(None) };
        // An inline attempt of an embedded statement has the same savepoint, and still needs it afterwards.
        let is_nested = self.write_set.has_savepoint();
        self.write_set.set_savepoint();
        let result = Box::pin(self.run_or_queue(statement, parameters, reads)).await;
        if !is_nested {
            self.write_set.release_savepoint();
        }
        result
    }

    async fn run_or_queue(
        &mut self,
        statement: &Statement,
        parameters: &Map,
        reads: ReadSavepoint,
    ) -> Result<Option<Buffer>, Error> {
        let activity = Arc::clone(&self.activity);
        let rows_max = if statement.is_read_only() { bound!(READ_ROWS_MAX) } else { usize::MAX };
        self.trace_statement(parameters);
        let cursor = statement.run(&mut *self, parameters.clone(), context(&activity)?).await?;
        let Some((buffer, _)) = Buffer::fill_up_to(cursor, &activity, rows_max).await? else {
            return Ok(None);
        };
        let Some(footprint) = self.hot_footprint() else { return Ok(Some(buffer)) };
        drop(buffer);
        if !mutant!(M295) {
            self.write_set.roll_back_to_savepoint();
        }
        self.write_set.set_savepoint();
        self.reads.roll_back_to(reads);
        self.is_pinned = false;
        self.manager.lock(&activity, self.attempt, footprint.clone(), false).await;
        self.refresh_snapshot(footprint).await.map_err(failure)?;
        Ok(None)
    }

    /// Moves the transaction to a fresh start timestamp. `footprint` includes the undone statement, whose writes tell the lock table
    /// which reads must queue.
    ///
    /// # Errors
    /// A conflict, if the read set has changed since the old start timestamp.
    async fn refresh_snapshot(&mut self, footprint: Footprint) -> Result<(), ClusterError> {
        self.make_deferred_reads().await?;
        let manager = Arc::clone(&self.manager);
        let since = Some(*manager.router.handle.shared.append_counts());
        let timestamp = manager.allocate_timestamp(manager.deadline()).await?;
        // All properties count: earlier writes are whole versions, which will follow those of the new snapshot.
        let properties = &if mutant!(M335) { self.activity.properties_read() } else { PropertySet::All };
        let validation =
            ReadValidation { reads: &self.reads, start_ts: self.timestamp, properties, committing: None };
        if !mutant!(M296) && !validation.holds_at(&manager, timestamp, || ()).await? {
            manager.router.handle.shared.metrics.conflicts.inc();
            self.report_conflict_with(|| if mutant!(M385) { self.footprint(&self.reads) } else { footprint });
            return Err(conflict());
        }
        probe::trace(Event::Refreshed { attempt: self.attempt, start_ts: timestamp });
        (self.timestamp, self.since, self.admitted) = (timestamp, since, GroupMap::default());
        (self.projection, self.locality) = (None, Locality::Distributed);
        self.write_set.forget_bases();
        Ok(())
    }
}
