//! Runs fragments, and gathers their rows.

use std::sync::Arc;

use super::{
    super::{
        error::Error,
        eval::{Values, evaluate, put},
        fragment::{Fragment, Scanned},
        graph::Graph,
        plan::{Gather, Plan},
        value::{Node, Value},
    },
    Output, Row, Run, Session, Stage, State,
};

#[derive(Debug)]
pub(super) struct Gathering {
    fragment: Fragment,
    resume: Option<Vec<u8>>,
}

impl Stage {
    pub(super) async fn gather_rows<G: Graph>(
        &mut self,
        gather: &Gather,
        session: &mut Session<G>,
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

/// What operators that need no graph make of rows with one node each.
pub(crate) fn run_over(plan: &Plan, nodes: Vec<Arc<Node>>, run: &Run) -> Result<Vec<Values>, Error> {
    let mut stages: Vec<Stage> = (0..=plan.len()).map(|_| Stage { origins: 1, ..Stage::default() }).collect();
    let rows = nodes.into_iter().map(|node| Row { origin: 0, values: vec![Value::Node(node)] });
    stages[0].inbox.deliver(rows.collect(), &run.meter)?;
    stages[0].inbox.is_complete = true;
    // The stage behind the last operator only collects its rows.
    let mut at = 0;
    while let Some(operator) = plan.get(at) {
        match stages[at].work(operator, &[], run)? {
            Output::Rows(rows) => {
                stages[at + 1].inbox.deliver(rows, &run.meter)?;
                at = (at + 1).min(plan.len() - 1);
            }
            Output::Hungry => at -= 1,
            Output::Finished => {
                at += 1;
                stages[at].inbox.is_complete = true;
            }
        }
    }
    let rows = stages[at].inbox.rows.drain(..).map(|row| row.values).collect();
    stages.iter_mut().for_each(|stage| stage.close(&run.meter));
    Ok(rows)
}
