//! The horizon rises to a hold and no further, snapshots expire exactly there, and collection removes what none needs.

use std::collections::BTreeSet;

use kotoba_db_cluster::{error::ErrorCode, query::Value};
use madsim::time::sleep;

use super::{Historian, POLL, POLLS_MAX, integer, require};
use crate::check::{Verdict, Violation};

impl Historian {
    pub(super) async fn expire(&mut self) -> Verdict {
        let (held, is_released) = (self.snapshot(), self.one_in(2));
        let lasts = Value::Integer(if is_released { 3_600 } else { 4 });
        self.query(
            "CALL db.retention.hold('h', duration({seconds: $0}), $1)",
            &[lasts, Value::Integer(held)],
        )
        .await?;
        self.query("CALL db.retention.set(duration('PT1S'))", &[]).await?;
        self.await_horizon(held).await?;
        if is_released {
            // Collection runs meanwhile.
            sleep(6 * POLL).await;
            self.await_horizon(held).await?;
            require(self.horizon == held, || {
                format!("the horizon is {}, with a hold at {held}", self.horizon)
            })?;
            self.check_graph(Some(Value::Integer(held)), held).await?;
            self.check_feed(held, self.timeline.end).await?;
            self.query("CALL db.retention.release('h')", &[]).await?;
        }
        self.await_horizon(held + 1).await?;
        self.horizon = integer(&self.query("CALL db.retention.set(null)", &[]).await?[0][1]);
        self.catch_up().await?;
        // Collection purges an entity that was deleted below the horizon, so a new incarnation may get another numeric id.
        let alive = self.timeline.at(self.horizon);
        self.timeline.numeric_ids.retain(|id, _| alive.contains_key(id));
        self.check_graph(Some(Value::Integer(self.horizon)), self.horizon).await?;
        for statement in ["AS OF $0 MATCH (n) RETURN n", "CALL db.retention.hold('h', duration('P1D'), $0)"] {
            let outcome = self.attempt(statement, &[Value::Integer(self.horizon - 1)]).await;
            let is_expired = outcome.as_ref().is_err_and(|error| error.code() == ErrorCode::Expired);
            require(is_expired, || format!("below the horizon, {statement} ends with {outcome:?}"))?;
        }
        for id in (0..4).filter_map(|_| self.entity()).collect::<BTreeSet<_>>() {
            self.await_collection(&id).await?;
        }
        // The feed serves an expired cursor for as long as it has no gap.
        match self.attempt("CALL db.changes($0)", &[Value::Integer(held)]).await {
            Err(error) if error.code() == ErrorCode::Expired => {}
            outcome => {
                let versions = self.timeline.changes.iter().filter(|change| change.operation.is_some());
                let count = versions.filter(|change| change.timestamp >= held).count();
                let is_whole = outcome.as_ref().is_ok_and(|rows| rows.len() == count);
                require(is_whole, || {
                    format!("the feed from {held} has {count} changes, and ends with {outcome:?}")
                })?;
            }
        }
        self.count("horizons-raised");
        Ok(())
    }

    async fn await_horizon(&mut self, least: i64) -> Verdict {
        for _ in 0..POLLS_MAX {
            let horizon = integer(&self.query("CALL db.retention()", &[]).await?[0][1]);
            let now = integer(&self.query("CALL db.timestamp()", &[]).await?[0][0]);
            let allowed = self.horizon..=(now - 1_000_000).max(0);
            require(allowed.contains(&horizon), || {
                format!("the horizon is {horizon}, outside of {allowed:?}")
            })?;
            self.horizon = horizon;
            if horizon >= least {
                return Ok(());
            }
            sleep(2 * POLL).await;
        }
        require(false, || format!("the horizon stays at {}, below {least}", self.horizon))
    }

    async fn await_collection(&self, id: &str) -> Result<(), Violation> {
        for _ in 0..POLLS_MAX {
            if self.check_versions(id).await? <= 1 {
                return Ok(());
            }
            sleep(2 * POLL).await;
        }
        require(false, || format!("the old versions of {id} are not collected"))
    }
}
