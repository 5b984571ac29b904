//! Calls of procedures.

use super::{Output, Session, Stage};
use crate::query::{
    Error, Graph, Procedure,
    eval::{all, put},
    plan::{Expr, Slot},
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
            let answers = Box::pin(procedure.call(&arguments, session)).await?;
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
}
