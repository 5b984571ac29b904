//! Runs fragments, and gathers their rows.

use std::sync::Arc;

use crate::{
    eval::{Values, evaluate, put},
    executor::{DynContext, Halt, Output, Row, Run, Stage, State, batch::Batch, inbox::Inbox},
    fragment::{Fragment, Scanned},
    model::{
        error::Error,
        value::{Node, Value},
    },
    plan::{Gather, Plan},
};

#[derive(Debug)]
pub(super) struct Gathering {
    fragment: Fragment,
    resume: Option<Vec<u8>>,
}

impl Stage {
    pub(super) async fn gather_rows(
        &mut self,
        gather: &Gather,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        if self.inbox.take(1).is_some() {
            let mut fragment = gather.fragment.clone();
            for (name, value) in &gather.parameters {
                fragment
                    .parameters
                    .insert(Arc::clone(name), evaluate(value, &mut Values::new(), &session.run.env())?);
            }
            self.state = State::Gather(Gathering { fragment, resume: None });
        }
        let State::Gather(Gathering { fragment, resume }) = std::mem::take(&mut self.state) else {
            return Ok(self.inbox.wait());
        };
        let Scanned { mut rows, nodes, resume } =
            session.graph.scan_through(&gather.labels, &fragment, resume.as_deref()).await?;
        session.run.count_hits(self.place, rows.len() + nodes.len() + 1);
        let own = std::mem::replace(&mut session.run.parameters, fragment.parameters.clone());
        let applied = fragment.apply_in(nodes, &session.run);
        session.run.parameters = own;
        rows.extend(applied?);
        if resume.is_some() {
            self.state = State::Gather(Gathering { fragment, resume });
        }
        let row = |columns: Values| {
            let mut row = Row::default();
            gather.slots.iter().zip(columns).for_each(|(slot, value)| put(&mut row.values, *slot, value));
            row
        };
        Ok(Output::Rows(rows.into_iter().map(row).collect()))
    }
}

/// Runs relational operators on rows with one node each.
pub(crate) fn run_over(plan: &Plan, nodes: Vec<Arc<Node>>, run: &Run) -> Result<Vec<Values>, Error> {
    let rows: Vec<Row> =
        nodes.into_iter().map(|node| Row { origin: 0, values: vec![Value::Node(node)] }).collect();
    let Some(first) = plan.first().filter(|_| !rows.is_empty()) else {
        return Ok(rows.into_iter().map(|row| row.values).collect());
    };
    let mut stages: Vec<Stage> = plan.iter().map(|_| Stage { origins: 1, ..Stage::default() }).collect();
    stages[0].deliver(first, Output::Rows(rows), &run.meter)?;
    stages[0].inbox.is_complete = true;
    let (mut at, mut results) = (0, Inbox::default());
    loop {
        match (stages[at].work(&plan[at], &Batch::default(), run), plan.get(at + 1)) {
            (Err(Halt::Error(error)), _) => return Err(error),
            (Err(Halt::Retry | Halt::Fetch), _) => run.meter.sweep(),
            (Ok(Output::NeedsInput), _) => at -= 1,
            (Ok(Output::Finished), None) => break,
            (Ok(Output::Finished), Some(_)) => {
                at += 1;
                stages[at].inbox.is_complete = true;
            }
            (Ok(Output::Rows(rows)), _) if rows.is_empty() => {}
            (Ok(Output::Batch(batch)), _) if batch.is_empty() => {}
            (Ok(Output::Rows(rows)), None) => results.deliver(rows, &run.meter)?,
            (Ok(Output::Batch(batch)), None) => results.deliver(batch.into_rows(), &run.meter)?,
            (Ok(output), Some(next)) => {
                at += 1;
                stages[at].deliver(next, output, &run.meter)?;
            }
        }
    }
    let rows = results.rows.drain(..).map(|row| row.values).collect();
    results.clear(&run.meter);
    stages.iter_mut().for_each(|stage| stage.close(&run.meter));
    Ok(rows)
}
