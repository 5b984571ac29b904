//! Calls of procedures.

use super::{DynContext, Output, Row, Stage, State};
use crate::{
    EntityKind, Error, GraphProcedure, Procedure, Value,
    eval::{all, put},
    plan::{Expr, Slot},
    procedures::handler::{Call, CallResult, Handler},
    search::TextCursor,
};

/// A call of a procedure that the graph runs, for an input row.
#[derive(Debug)]
pub(super) struct GraphCall {
    row: Row,
    arguments: Vec<Value>,
    /// Where its next page begins.
    after: Option<Vec<u8>>,
}

impl Stage {
    pub(super) async fn call(
        &mut self,
        procedure: &Procedure,
        arguments: &[Expr],
        columns: &[(usize, Slot)],
        is_void: bool,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        if let Some(entity) = procedure.text_search() {
            return Box::pin(self.search_text(procedure, entity, arguments, columns, session)).await;
        }
        if let Some(of_graph) = procedure.of_graph() {
            return Box::pin(self.call_procedure(procedure, of_graph, arguments, columns, session)).await;
        }
        if let Some(handler) = procedure.handler() {
            return Box::pin(self.call_handler(
                Call { procedure, arguments: &[], yielded: columns },
                handler,
                arguments,
                session,
            ))
            .await;
        }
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
            found.extend(answers.iter().map(|answer| joined(&row, answer, columns)));
        }
        Ok(Output::Rows(found))
    }

    async fn call_handler(
        &mut self,
        call: Call<'_>,
        handler: Handler,
        arguments: &[Expr],
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        if call.procedure.is_eager() {
            let Some(rows) = self.all_input(call.name(), &session.run.meter)? else {
                return Ok(Output::NeedsInput);
            };
            let mut results = Vec::new();
            for mut row in rows {
                let mut source = open(call, handler, arguments, &mut row, session).await?;
                while let Some(answers) = source.next(session).await? {
                    for result in answers.iter().map(|answer| joined(&row, answer, call.yielded)) {
                        result.retain(&mut self.held, call.name(), &session.run.meter)?;
                        results.push(result);
                    }
                }
                results.extend(call.procedure.columns.is_empty().then_some(row));
            }
            if call.procedure.commits_batches() {
                let slots = Vec::from_iter(0..session.run.width);
                session.read_again(&results, &slots).await?;
            }
            return Ok(self.done(results, &session.run));
        }
        let State::CallRows(row, source) = &mut self.state else {
            let Some(mut row) = self.inbox.rows.pop_front() else { return Ok(self.inbox.wait()) };
            let source = open(call, handler, arguments, &mut row, session).await?;
            self.state = State::CallRows(row, source.into());
            return Ok(Output::NOTHING_YET);
        };
        let source = source.get_mut().expect("nothing locks it");
        if !self.satisfied.has(row)
            && let Some(answers) = source.next(session).await?
        {
            return Ok(Output::Rows(
                answers.iter().map(|answer| joined(row, answer, call.yielded)).collect(),
            ));
        }
        self.reset(&session.run.meter);
        Ok(Output::NOTHING_YET)
    }

    async fn call_procedure(
        &mut self,
        procedure: &Procedure,
        of_graph: GraphProcedure,
        arguments: &[Expr],
        columns: &[(usize, Slot)],
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let State::GraphCall(call) = &mut self.state else {
            // An erasure changes the snapshot that its input is read from.
            if of_graph == GraphProcedure::Erase && !self.inbox.is_complete {
                return Ok(Output::NeedsInput);
            }
            let Some(mut row) = self.inbox.rows.pop_front() else { return Ok(self.inbox.wait()) };
            session.run.meter.read_all_properties();
            let arguments = all(arguments, &mut row.values, &session.run.env())?;
            procedure.check_types(&arguments)?;
            self.state = State::GraphCall(Box::new(GraphCall { row, arguments, after: None }));
            return Ok(Output::NOTHING_YET);
        };
        let mut rows = Vec::new();
        if procedure.writes() || !self.satisfied.has(&call.row) {
            let page = session.graph.call_procedure(of_graph, &call.arguments, call.after.as_deref()).await?;
            rows.extend(page.items.iter().map(|answer| joined(&call.row, answer, columns)));
            call.after = page.resume;
        } else {
            call.after = None;
        }
        if call.after.is_none() {
            self.reset(&session.run.meter);
        }
        Ok(Output::Rows(rows))
    }

    async fn search_text(
        &mut self,
        procedure: &Procedure,
        entity: EntityKind,
        arguments: &[Expr],
        columns: &[(usize, Slot)],
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let State::Search(search) = &mut self.state else {
            let Some(mut row) = self.inbox.rows.pop_front() else { return Ok(self.inbox.wait()) };
            session.run.meter.read_all_properties();
            let arguments = all(arguments, &mut row.values, &session.run.env())?;
            procedure.check_types(&arguments)?;
            let yields_score = columns.iter().any(|(column, _)| *column == 1);
            self.state = State::Search(Box::new((
                row,
                TextCursor::open(entity, &arguments, yields_score, session).await?,
            )));
            return Ok(Output::NOTHING_YET);
        };
        let (row, cursor) = &mut **search;
        if !self.satisfied.has(row)
            && let Some(answers) = cursor.next(session).await?
        {
            return Ok(Output::Rows(answers.iter().map(|answer| joined(row, answer, columns)).collect()));
        }
        self.reset(&session.run.meter);
        Ok(Output::NOTHING_YET)
    }
}

async fn open(
    call: Call<'_>,
    handler: Handler,
    arguments: &[Expr],
    row: &mut Row,
    session: &mut DynContext<'_>,
) -> CallResult {
    if !call.procedure.is_internal() {
        session.run.meter.read_all_properties();
    }
    let arguments = &all(arguments, &mut row.values, &session.run.env())?;
    call.procedure.check_types(arguments)?;
    handler(Call { arguments, ..call }, session).await
}

/// An input row with the yielded columns of an answer.
fn joined(row: &Row, answer: &[Value], columns: &[(usize, Slot)]) -> Row {
    let mut row = row.clone();
    for (place, slot) in columns {
        put(&mut row.values, *slot, answer[*place].clone());
    }
    row
}
