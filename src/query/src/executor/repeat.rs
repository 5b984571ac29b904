//! Quantified path patterns. The search is depth-first by batches, so its memory grows only with the length of the paths.

use super::{
    DynContext, Output, Row, Stage, State,
    apply::{Inner, Join},
    memory::rows_bytes,
};
use crate::{
    Direction, Error, NodeId, RelationshipId, Value,
    plan::{Plan, Repetition, RowOrder, Slot},
};

const NAME: &str = "A quantified path pattern";
/// Rows of one iteration.
const WIDTH: usize = 128;

/// The lowest depth at which a search for reachability has met each node. Without a direction that is kept for each first
/// relationship, by which a path cannot return to its start.
pub(super) type Visited = kotoba_base::hashed::HashMap<(NodeId, Option<RelationshipId>), u64>;
const VISIT_BYTES: usize = 192;

#[derive(Debug)]
pub(super) struct Iteration {
    /// The plan's run for some of the rows.
    inner: Option<Box<Inner>>,
    waiting: Vec<Row>,
    bytes: usize,
}

impl Stage {
    pub(super) async fn repeat(
        &mut self,
        plan: &Plan,
        columns: &[Slot],
        Repetition { length, hop, is_reachability }: Repetition,
        order: RowOrder,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        if !matches!(self.state, State::Repeat(..)) {
            self.state = State::Repeat(Vec::new(), Visited::default());
        }
        let State::Repeat(iterations, visited) = &mut self.state else { return Ok(Output::Finished) };
        let mut rows = if let Some(last) = iterations.last_mut() {
            if last.inner.is_none() && !last.waiting.is_empty() {
                let rows = last.waiting.split_off(last.waiting.len().saturating_sub(bound!(WIDTH, 2)));
                last.inner = Some(Inner::new(plan, self.place + 1, rows).into());
            }
            let Some(inner) = &mut last.inner else {
                self.held.release_bytes(last.bytes, &session.run.meter);
                iterations.pop();
                return Ok(Output::NOTHING_YET);
            };
            let Some(mut found) = inner.next(plan, Join::Columns(columns), session).await? else {
                last.inner = None;
                return Ok(Output::NOTHING_YET);
            };
            inner.restore_origins(&mut found);
            found
        } else {
            self.held.release_bytes(std::mem::take(visited).len() * VISIT_BYTES, &session.run.meter);
            let batch = if order == RowOrder::Any && !is_reachability { session.run.batch } else { 1 };
            let Some(rows) = self.inbox.take_many(batch) else { return Ok(self.inbox.wait()) };
            rows
        };
        rows.retain(|row| !self.satisfied.has(row));
        let (done, meter) = (iterations.len() as u64, &session.run.meter);
        if is_reachability && done > 0 {
            let before = visited.len();
            rows.retain(|row| {
                let (Value::Node(end), Value::Path(path)) =
                    (&row.values[columns[0]], &row.values[columns[1]])
                else {
                    return true;
                };
                let first =
                    path.relationships.first().filter(|_| hop == Some(Direction::Both)).map(|first| first.id);
                // Only under an upper bound does a shorter path get further.
                let (depth, lowest) =
                    (length.max.map_or(0, |_| done), visited.entry((end.id, first)).or_insert(u64::MAX));
                std::mem::replace(lowest, depth.min(*lowest)) > depth
            });
            self.held.add((visited.len() - before) * VISIT_BYTES, NAME, meter)?;
        }
        if length.max.is_none_or(|max| done < max) && !rows.is_empty() {
            // Each row has its path so far.
            let bytes = rows_bytes(&rows, meter) + rows.len() * iterations.len() * 2 * size_of::<usize>();
            meter.tick(rows.len() * iterations.len())?;
            self.held.add(bytes, NAME, meter)?;
            iterations.push(Iteration { inner: None, waiting: rows.clone(), bytes });
        }
        Ok(if done >= length.min { Output::Rows(rows) } else { Output::NOTHING_YET })
    }
}
