//! The operators that read a projection. Each takes column batches, keeps their order, and can stop in the middle of a row.

mod apply;
mod endpoints;
mod expand;
mod graph;
mod hash_join;
mod hops;
mod intersect;
mod reach;
mod reads;
mod scan;
mod seek;
mod shortest;
mod sorted_scan;
mod walk;

pub(super) use self::{apply::OuterJoin, hash_join::JoinTables, reads::ReadLog};
use super::{
    Halt, Output, Run, Satisfied, Stage, State,
    batch::{Batch, Column},
};
use crate::{
    model::schema::EntityKind,
    plan::{Projected, Slot, SlotSet},
    projection::DenseId,
};

/// An operator's position in its current input batch.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a stage keeps its cursor in a box")]
pub(super) enum Cursor {
    Scan(scan::Scanning),
    Seek(seek::Seeking),
    Expand(expand::Expanding),
    Reach(reach::Reaching),
    Walk(walk::Walking),
}

/// What an operator needs of its stage for one step.
#[derive(Clone, Copy)]
struct Step<'a> {
    run: &'a Run,
    /// The operator's place in the plan's description.
    place: usize,
    live: &'a SlotSet,
    /// Rows count only once, so one match of a row is as good as all.
    ignores_duplicates: bool,
    satisfied: &'a Satisfied,
}

/// New rows: for each, its input row and what was found for it.
#[derive(Debug, Default)]
struct Matches {
    rows: Vec<u32>,
    nodes: Vec<DenseId>,
    /// Of a hop, and of the hop that closes a cycle.
    relationships: [Vec<DenseId>; 2],
}

impl Step<'_> {
    fn is_wanted(self, batch: &Batch, row: usize) -> bool {
        !self.satisfied.has_origin(batch.origins[row] as usize)
    }

    /// Input rows with new columns, as far as those are read.
    fn joined<const N: usize>(
        self,
        input: &Batch,
        rows: &[u32],
        new: [(Slot, EntityKind, Vec<DenseId>); N],
    ) -> Batch {
        let mut batch = input.select_slots(rows, self.live);
        for (slot, kind, ids) in new.into_iter().filter(|(slot, ..)| self.live.has(*slot)) {
            batch.set(slot, Column::Entities(kind, ids));
        }
        batch
    }
}

impl Stage {
    pub(super) fn read_projection(&mut self, operator: &Projected, run: &Run) -> Result<Output, Halt> {
        let (demand, satisfied) = (self.annotation.demand, self.satisfied.clone());
        let step = Step {
            run,
            place: self.place,
            live: &demand.live,
            ignores_duplicates: demand.ignores_duplicates,
            satisfied: &satisfied,
        };
        let (State::Projected(cursor), inbox, memory) =
            (self.state.or_projected(operator, run), &mut self.inbox, &mut self.held)
        else {
            let batch = match operator {
                Projected::Shortest(expand, length) => {
                    shortest::advance(&mut self.inbox, expand, *length, step)?
                }
                Projected::Endpoints(expand) => self
                    .inbox
                    .batches
                    .pop_front()
                    .map(|batch| endpoints::of(&batch, expand, step))
                    .transpose()?,
                _ => unreachable!("all others have a cursor"),
            };
            return Ok(batch.map_or_else(|| self.inbox.wait(), Output::Batch));
        };
        let batch = match (&mut **cursor, operator) {
            (Cursor::Scan(cursor), Projected::Scan(scan)) => cursor.advance(inbox, scan, memory, step)?,
            (Cursor::Seek(cursor), Projected::Seek(seek)) => cursor.advance(inbox, seek, step)?,
            (Cursor::Expand(cursor), Projected::Expand(traversal)) => {
                cursor.advance(inbox, traversal, step)?
            }
            (Cursor::Reach(cursor), Projected::Reach(expand, length)) => {
                cursor.advance(inbox, expand, *length, memory, step)?
            }
            (Cursor::Walk(cursor), Projected::Walk(expand, length)) => {
                cursor.advance(inbox, expand, *length, memory, step)?
            }
            _ => unreachable!("a stage has one operator"),
        };
        Ok(batch.map_or_else(|| self.inbox.wait(), Output::Batch))
    }
}

impl State {
    /// Gives an operator its cursor at its first step, if it needs one.
    fn or_projected(&mut self, operator: &Projected, run: &Run) -> &mut Self {
        if let Self::New = self {
            let projection = run.projection();
            *self = Self::Projected(Box::new(match operator {
                Projected::Scan(scan) => Cursor::Scan(scan::Scanning::new(scan, projection)),
                Projected::Seek(_) => Cursor::Seek(seek::Seeking::default()),
                Projected::Expand(traversal) => Cursor::Expand(expand::Expanding::new(traversal, projection)),
                Projected::Reach(expand, _) => Cursor::Reach(reach::Reaching::new(expand, projection)),
                Projected::Walk(expand, _) => Cursor::Walk(walk::Walking::new(expand, projection)),
                Projected::Endpoints(_) | Projected::Shortest(..) => return self,
            }));
        }
        self
    }
}
