//! One shortest path between two nodes, by breadth-first search from both.
//!
//! The side with the smaller frontier goes a whole step at a time, so the first node that both reach lies on a shortest path.

use kotoba_base::hashed::HashMap;

use super::{
    super::{
        Halt,
        batch::{Batch, Column},
        entities::Detail,
        inbox::Inbox,
        var_length_expand::put_way,
    },
    Step,
    hops::Hops,
    reads::Far,
};
use crate::{
    error::Error,
    eval::Values,
    parser::ast::Length,
    plan::Expand,
    projection::{DenseId, EntityKind, Link, NO_ID},
    value::Value,
};

const NAME: &str = "shortestPath()";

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
            false => search(&sides, [from, to], length.max.unwrap_or(u64::MAX), step)?,
        };
        let Some(links) = links else { continue };
        let node = |id| {
            if let Value::Node(node) = run.entity(EntityKind::Node, id, Detail::Whole) {
                Some(node)
            } else {
                None
            }
        };
        let hop = |link: &Link| match (
            run.entity(EntityKind::Relationship, link.relationship, Detail::Whole),
            node(link.node),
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
            put_way(expand, start, hops, &mut values);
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

/// The links of a shortest path from the first end to the second.
fn search(
    sides: &[(&Expand, Hops); 2],
    ends: [DenseId; 2],
    max: u64,
    step: Step<'_>,
) -> Result<Option<Vec<Link>>, Error> {
    // For each node that a side has reached, the link back towards its end.
    let mut reached = ends.map(|end| HashMap::from_iter([(end, Link { node: NO_ID, relationship: NO_ID })]));
    let (mut frontiers, mut memory) = (ends.map(|end| vec![end]), step.run.meter.reserve(0, NAME)?);
    for _ in 0..max {
        let side = usize::from(frontiers[1].len() < frontiers[0].len());
        let ((expand, hops), frontier) = (&sides[side], std::mem::take(&mut frontiers[side]));
        if frontier.is_empty() {
            break;
        }
        step.run.reads.hops(expand, &frontier, Far::Any, step);
        for near in frontier {
            let degree = hops.degree(near);
            step.run.meter.tick(4 + 2 * degree)?;
            step.run.count_hits(step.place, degree);
            let before = frontiers[side].len();
            for Link { node, relationship } in hops.links(near) {
                if let std::collections::hash_map::Entry::Vacant(entry) = reached[side].entry(node) {
                    entry.insert(Link { node: near, relationship });
                    frontiers[side].push(node);
                    if reached[1 - side].contains_key(&node) {
                        return Ok(Some(path_through(node, &reached)));
                    }
                }
            }
            memory.grow((frontiers[side].len() - before) * 4 * size_of::<(DenseId, Link)>())?;
        }
    }
    Ok(None)
}

fn path_through(middle: DenseId, reached: &[HashMap<DenseId, Link>; 2]) -> Vec<Link> {
    let way_back = |side: usize| {
        let links = std::iter::successors(Some(reached[side][&middle]), move |link| {
            reached[side].get(&link.node).copied()
        });
        links.take_while(|link| link.node != NO_ID)
    };
    let mut entered = middle;
    let forwards = |link: Link| Link { node: std::mem::replace(&mut entered, link.node), ..link };
    let mut path: Vec<Link> = way_back(0).map(forwards).collect();
    path.reverse();
    path.extend(way_back(1));
    path
}
