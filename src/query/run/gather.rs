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
    Inbox, Output, Row, Run, Session, Stage, State,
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
        rows.extend(fragment.apply(nodes, session.run.context.clone(), session.graph.pool())?);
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
pub(crate) fn run_over(plan: &Plan, nodes: Vec<Arc<Node>>, run: &mut Run) -> Result<Vec<Values>, Error> {
    let mut rows: Vec<_> =
        nodes.into_iter().map(|node| Row { origin: 0, values: vec![Value::Node(node)] }).collect();
    for operator in plan {
        let inbox = Inbox { rows: std::mem::take(&mut rows).into(), is_complete: true, worth: 0 };
        let mut stage = Stage { inbox, origins: 1, ..Stage::default() };
        while let Output::Rows(more) = stage.work(operator, &[], run)? {
            rows.extend(more);
        }
        stage.release(run);
    }
    Ok(rows.into_iter().map(|row| row.values).collect())
}
