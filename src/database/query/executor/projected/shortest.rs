//! `shortestPath()` without conditions, on adjacency lists.

use super::{
    super::{
        Halt,
        batch::{Batch, Column},
        entities::Detail,
        inbox::Inbox,
        traversal::{BidirectionalSearch, Neighbour},
        var_length_expand::bind_steps,
    },
    Step,
    hops::Hops,
    reads::Far,
};
use crate::{
    eval::Values,
    model::{error::Error, schema::EntityKind, value::Value},
    parser::ast::{Length, Shortest},
    plan::Expand,
    projection::{DenseId, NO_ID},
};

const NAME: &str = "shortestPath()";
/// What a search keeps for a step.
const STEP_BYTES: usize = 64;

pub(super) fn advance(
    inbox: &mut Inbox,
    expand: &Expand,
    length: Length,
    step: Step<'_>,
) -> Result<Option<Batch>, Halt> {
    let found = inbox.evaluate(|| false, step.run, |batch| paths(batch, expand, length, step))?;
    Ok(found.map(|(_, batch)| batch))
}

fn paths(input: &Batch, expand: &Expand, length: Length, step: Step<'_>) -> Result<Batch, Halt> {
    let (run, projection) = (step.run, step.run.projection());
    let backwards = Expand { direction: expand.direction.reversed(), ..expand.clone() };
    let sides = [expand, &backwards].map(|expand| (expand, Hops::unlabelled(expand, projection)));
    let ids = |slot| run.dense_ids(input.column(slot), EntityKind::Node, input.len());
    let slots = Vec::from_iter(expand.outputs().filter(|slot| step.live.has(*slot)));
    let (mut rows, mut columns) = (Vec::new(), vec![Column::NULL; slots.len()]);
    for (row, (from, to)) in ids(expand.from)?.into_iter().zip(ids(expand.to)?).enumerate() {
        let links = match from == to {
            _ if from == NO_ID || to == NO_ID => None,
            true => (length.min == 0).then(Vec::new),
            false => search(&sides, [from, to], length.max, step)?,
        };
        let Some(links) = links else { continue };
        let node = |id| {
            if let Value::Node(node) = run.entity(EntityKind::Node, id, Detail::Whole) {
                Some(node)
            } else {
                None
            }
        };
        let hop = |&(relationship, far): &(DenseId, DenseId)| match (
            run.entity(EntityKind::Relationship, relationship, Detail::Whole),
            node(far),
        ) {
            (Value::Relationship(relationship), Some(node)) => Some((relationship, node)),
            _ => None,
        };
        let mut values = Values::new();
        if !slots.is_empty()
            && let (Some(start), Some(hops)) =
                (node(from), Vec::from_iter(links.iter().map(hop)).into_iter().collect())
        {
            run.meter.tick(64 * links.len())?;
            bind_steps(expand, start, hops, &mut values);
        }
        for (slot, column) in slots.iter().zip(&mut columns) {
            column.push(rows.len(), values.get(*slot).cloned().unwrap_or(Value::Null));
        }
        rows.push(row as u32);
    }
    let mut batch = input.select_slots(&rows, step.live);
    slots.into_iter().zip(columns).for_each(|(slot, column)| batch.set(slot, column));
    run.unless_missing(batch)
}

/// The steps of a shortest path from the first end to the second.
fn search(
    sides: &[(&Expand, Hops); 2],
    [from, to]: [DenseId; 2],
    max_length: Option<u64>,
    step: Step<'_>,
) -> Result<Option<Vec<Neighbour<DenseId, DenseId>>>, Error> {
    let kind = if sides[0].0.is_sorted { Shortest::All } else { Shortest::One };
    let mut search = BidirectionalSearch::new(from, to, kind);
    let mut memory = step.run.meter.reserve(0, NAME)?;
    'search: while search.is_open(max_length) {
        let end = BidirectionalSearch::cheaper_end([&search]);
        let ((expand, hops), frontier) = (&sides[end as usize], search.next_level(end));
        step.run.reads.hops(expand, &frontier, Far::Any, step);
        for near in frontier {
            let (degree, mut kept) = (hops.degree(near, step.run.projection()), 0);
            step.run.meter.tick(4 + 2 * degree)?;
            step.run.count_hits(step.place, degree);
            for link in hops.links(near, step.run.projection()) {
                kept += usize::from(search.visit(end, &near, (&link.relationship, &link.node)));
                if search.has_enough() {
                    break 'search;
                }
            }
            memory.grow(kept * STEP_BYTES)?;
        }
    }
    let relationships = &step.run.projection().relationships;
    Ok(search.paths(|id| relationships.identity(*id)).next().map(|(_, steps)| steps))
}
