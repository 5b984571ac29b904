//! Quantified path patterns. The search is depth-first by batches, so its memory grows only with the length of the paths. If only
//! reachability matters, it is breadth-first, for one input row at a time.

use std::{collections::VecDeque, sync::Arc};

use kotoba_base::hashed::HashSet;

use super::{
    DynContext, Output, Row, Stage, State,
    apply::{Inner, Join},
    memory::rows_bytes,
    traversal::Reachability,
};
use crate::{
    Direction, Error, Node, Relationship, Value,
    model::meter::MemoryReservation,
    parser::ast::Length,
    plan::{Plan, Repetition, RowOrder, Slot},
};

const NAME: &str = "A quantified path pattern";
/// Rows of one iteration.
const WIDTH: usize = 128;

type Search = Reachability<Arc<Relationship>, Arc<Node>>;

#[derive(Debug, Default)]
pub(super) struct Repeater {
    /// The first is the current one.
    iterations: VecDeque<Iteration>,
    search: Option<Box<Search>>,
}

/// Rows that are to be extended once more.
#[derive(Debug)]
struct Iteration {
    /// The plan's run for some of the rows.
    inner: Option<Box<Inner>>,
    waiting: Vec<Row>,
    depth: usize,
    bytes: usize,
}

impl Stage {
    pub(super) async fn repeat(
        &mut self,
        plan: &Plan,
        columns: &[Slot],
        Repetition { length, hop, is_reachability, is_sorted }: Repetition,
        order: RowOrder,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        if !matches!(self.state, State::Repeat(_)) {
            self.state = State::Repeat(Repeater::default());
        }
        let State::Repeat(repeater) = &mut self.state else { return Ok(Output::Finished) };
        let (mut rows, depth) = if let Some(current) = repeater.iterations.front_mut() {
            if current.inner.is_none() && !current.waiting.is_empty() {
                let rows = current.waiting.split_off(current.waiting.len().saturating_sub(bound!(WIDTH, 2)));
                current.inner = Some(Inner::new(plan, self.place + 1, rows).into());
            }
            let Some(inner) = &mut current.inner else {
                self.held.release_bytes(current.bytes, &session.run.meter);
                repeater.iterations.pop_front();
                return Ok(Output::NOTHING_YET);
            };
            let Some(mut found) = inner.next(plan, Join::Columns(columns), session).await? else {
                current.inner = None;
                return Ok(Output::NOTHING_YET);
            };
            if is_sorted {
                // The search descends after each batch, so where batches end must not depend on the source.
                let mut memory = MemoryReservation::default();
                while let Some(more) = inner.next(plan, Join::Columns(columns), session).await? {
                    memory.add(rows_bytes(&more, &session.run.meter), NAME, &session.run.meter)?;
                    found.extend(more);
                }
                memory.release(&session.run.meter);
                found.sort_by_key(|row| row.origin);
            }
            inner.restore_origins(&mut found);
            (found, current.depth + 1)
        } else {
            repeater.search = None;
            self.held.release(&session.run.meter);
            let batch =
                if order == RowOrder::Any && !is_reachability && !is_sorted { session.run.batch } else { 1 };
            let Some(rows) = self.inbox.take_many(batch) else { return Ok(self.inbox.wait()) };
            (rows, 0)
        };
        rows.retain(|row| !self.satisfied.has(row));
        let meter = &session.run.meter;
        let waiting = match hop {
            Some(direction) if is_reachability && depth > 0 => {
                let expanded = repeater.visit(&mut rows, columns[1], direction, length);
                self.held.add(expanded.len() * Search::NODE_BYTES, NAME, meter)?;
                expanded
            }
            _ if length.max == Some(depth as u64) => Vec::new(),
            _ => rows.clone(),
        };
        if !waiting.is_empty() {
            // Each row has its path so far.
            let bytes = rows_bytes(&waiting, meter) + waiting.len() * depth * 2 * size_of::<usize>();
            meter.tick(waiting.len() * depth)?;
            self.held.add(bytes, NAME, meter)?;
            let place = if is_reachability { repeater.iterations.len() } else { 0 };
            repeater.iterations.insert(place, Iteration { inner: None, waiting, depth, bytes });
        }
        Ok(if depth as u64 >= length.min { Output::Rows(rows) } else { Output::NOTHING_YET })
    }
}

impl Repeater {
    /// Keeps the rows whose path ends at a new node. Returns those that are to be extended.
    fn visit(&mut self, rows: &mut Vec<Row>, path: Slot, direction: Direction, length: Length) -> Vec<Row> {
        let mut expanded = Vec::new();
        rows.retain(|row| {
            let Value::Path(path) = &row.values[path] else { unreachable!("an iteration binds its path") };
            let depth = path.relationships.len();
            let search = self.search.get_or_insert_with(|| {
                Search::new(&path.nodes[0], direction, length.min > 0, HashSet::default()).into()
            });
            let branch = (depth > 1).then(|| path.relationships[0].id);
            let visit = search.visit(
                branch,
                (&path.relationships[depth - 1], &path.nodes[depth]),
                length.max == Some(depth as u64),
            );
            expanded.extend(visit.expands.then(|| row.clone()));
            visit.is_new
        });
        expanded
    }
}
