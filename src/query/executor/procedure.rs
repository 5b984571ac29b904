//! Procedures, and changes of the schema.

use super::{
    super::{
        EntityKind,
        error::Error,
        eval::{all, put},
        graph::{Graph, SchemaChange},
        plan::{Expr, Slot},
        procedures::Procedure,
    },
    Output, Session, Stage,
};

impl Stage {
    pub(super) async fn call<G: Graph>(
        &mut self,
        procedure: &Procedure,
        arguments: &[Expr],
        columns: &[(usize, Slot)],
        is_void: bool,
        session: &mut Session<G>,
    ) -> Result<Output, Error> {
        if self.inbox.rows.is_empty() {
            return Ok(self.inbox.wait());
        }
        // What the statement has written may have brought new labels.
        if procedure.lists_names() {
            session.run.schema = session.graph.contents().await?;
        }
        // A procedure can read the graph as it likes.
        session.run.meter.read_all_properties();
        let mut found = Vec::new();
        while found.len() < session.run.batch
            && let Some(mut row) = self.inbox.take(1).and_then(|mut rows| rows.pop())
        {
            let arguments = all(arguments, &mut row.values, &session.run.env())?;
            let answers = Box::pin(procedure.call(
                &arguments,
                &session.run.schema,
                &session.run.context,
                &mut session.graph,
            ))
            .await?;
            if is_void {
                found.push(row);
                continue;
            }
            for answer in answers {
                let mut row = row.clone();
                for (place, slot) in columns {
                    put(&mut row.values, *slot, answer[*place].clone());
                }
                found.push(row);
            }
        }
        Ok(Output::Rows(found))
    }

    pub(super) async fn change_schema<G: Graph>(
        &mut self,
        change: &SchemaChange,
        kind: EntityKind,
        is_constraint: bool,
        session: &mut Session<G>,
    ) -> Result<Output, Error> {
        if self.inbox.take(1).is_none() {
            return Ok(self.inbox.wait());
        }
        if let SchemaChange::Drop { name, .. } = change {
            let of_relationships = session.graph.relationship_indexes()?;
            let known =
                session.run.schema.indexes.iter().chain(&of_relationships).find(|index| index.name == *name);
            if let Some(index) = known.filter(|index| index.is_constraint() != is_constraint) {
                let kind = if index.is_constraint() { "a constraint" } else { "an index" };
                let command = if index.is_constraint() { "DROP CONSTRAINT" } else { "DROP INDEX" };
                let message = format!("{name} is {kind}: use {command}");
                return Err(Error::run("Neo.DatabaseError.Schema.SchemaRuleNotFound", "", message));
            }
        }
        let is_changed = match kind {
            EntityKind::Node => session.graph.change_schema(change.clone()).await?,
            EntityKind::Relationship => session.graph.change_relationship_schema(change.clone()).await?,
        };
        let counters = &mut session.run.counters;
        let count = match (change, is_constraint) {
            (SchemaChange::Create { .. }, false) => &mut counters.indexes_added,
            (SchemaChange::Create { .. }, true) => &mut counters.constraints_added,
            (SchemaChange::Drop { .. }, false) => &mut counters.indexes_removed,
            (SchemaChange::Drop { .. }, true) => &mut counters.constraints_removed,
        };
        *count += u64::from(is_changed);
        Ok(Output::Rows(Vec::new()))
    }
}
