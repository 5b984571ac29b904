//! Commits the [schema changes of a transaction](super::draft).

use std::sync::Arc;

use kotoba_isolation::{
    constraints::change,
    errors::{conflict, failure},
};
use kotoba_query::{Failure, SchemaChange};
use kotoba_rpc::error::UNKNOWN_OUTCOME;

use super::{
    catalogue::SchemaDriver,
    draft::{Build, CommitPlan, SchemaDraft},
};
use crate::{manager::TransactionManager, statement::commands::partly_committed};

impl TransactionManager {
    /// Returns when all changes are in force. After any failure but an unknown outcome, none is.
    pub(crate) async fn commit_schema(self: Arc<Self>, draft: SchemaDraft) -> Result<(), Failure> {
        self.registers.latest_registers().await.map_err(failure)?;
        let catalogue = self.schema.catalogue().map_err(failure)?;
        let plan = draft.plan(&catalogue).ok_or_else(|| failure(conflict()))?;
        let (manager, steps) = (Arc::clone(&self), plan.steps());
        self.run_steps(steps, Box::pin(async move { manager.commit_plan_or_undo(&plan).await })).await
    }

    async fn commit_plan_or_undo(self: &Arc<Self>, plan: &CommitPlan) -> Result<(), Failure> {
        let mut built = Vec::new();
        let Err(error) = self.run_schema_plan(plan, &mut built).await else { return Ok(()) };
        // After an unknown outcome the constraints that these replace may be gone.
        while error.code != UNKNOWN_OUTCOME
            && let Some(Build { kind, index, .. }) = built.last()
        {
            let undo = SchemaChange::Drop { name: Arc::clone(&index.name), if_there: true };
            if self.change_schema(*kind, undo).await.is_err() {
                break;
            }
            built.pop();
        }
        let remaining = built.iter().map(|build| format!("the constraint {} was created", build.index.name));
        Err(partly_committed(error, &Vec::from_iter(remaining), "SHOW CONSTRAINTS"))
    }

    async fn run_schema_plan<'p>(
        self: &Arc<Self>,
        plan: &'p CommitPlan,
        built: &mut Vec<&'p Build>,
    ) -> Result<(), Failure> {
        for (kind, index) in &plan.awaited {
            self.change_schema(*kind, SchemaChange::Create { index: index.clone(), if_missing: true })
                .await?;
        }
        for build @ Build { kind, index, final_name } in &plan.builds {
            let change = SchemaChange::Create { index: index.clone(), if_missing: true };
            let is_new = self.change_schema(*kind, change).await.map_err(|mut error| {
                error.message = error.message.replace(&*index.name, final_name);
                error
            })?;
            if !is_new {
                return Err(failure(conflict()));
            }
            built.push(build);
        }
        if plan.has_last_step() {
            let mut is_made = false;
            let changing = self.record_and_change(|catalogue| {
                is_made = plan.finish(catalogue).map(|next| *catalogue = next).is_some();
            });
            changing.await.map_err(failure)?;
            if !is_made {
                return Err(failure(conflict()));
            }
        }
        let publishing =
            self.across_layouts(|manager| async move { change::publish(&SchemaDriver(&manager)).await });
        publishing.await.map_err(|error| Failure {
            code: UNKNOWN_OUTCOME,
            message: format!(
                "The schema is changed, and the cluster puts that into force when it can: {error}"
            ),
        })
    }
}
