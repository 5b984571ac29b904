//! The nodes of relationships that are known.

use super::{
    super::batch::{Batch, Column},
    Step,
    hops::find_taken,
};
use crate::{
    model::{error::Error, requests::Direction, schema::EntityKind},
    plan::Expand,
    projection::{DenseId, NO_ID},
};

pub(super) fn of(input: &Batch, expand: &Expand, step: Step<'_>) -> Result<Batch, Error> {
    let (run, projection) = (step.run, step.run.projection());
    let ids = |slot, kind| run.dense_ids(input.column(slot), kind, input.len());
    let known = |slot, is_bound: bool| is_bound.then(|| ids(slot, EntityKind::Node)).transpose();
    let (from, to) = (known(expand.from, expand.is_from_bound)?, known(expand.to, expand.into)?);
    let types = (!expand.kinds.is_empty()).then(|| projection.types_named(&expand.kinds));
    let (mut rows, mut ends, mut taken) = (Vec::new(), [Vec::new(), Vec::new()], Vec::new());
    for (row, id) in ids(expand.relationship, EntityKind::Relationship)?.into_iter().enumerate() {
        find_taken(input, row, &expand.others, projection, &mut taken);
        if id == NO_ID
            || taken.contains(&id)
            || types.as_ref().is_some_and(|types| !types.contains(&projection.relationships.tags_of(id)[0]))
        {
            continue;
        }
        let [source, target] = projection.relationships.ends(id);
        let orientations: &[[DenseId; 2]] = match expand.direction {
            Direction::In => &[[target, source]],
            Direction::Both if source != target => &[[source, target], [target, source]],
            Direction::Out | Direction::Both => &[[source, target]],
        };
        let fits = |known: &Option<Vec<DenseId>>, node| known.as_ref().is_none_or(|ids| ids[row] == node);
        for [near, far] in orientations.iter().copied() {
            if fits(&from, near) && fits(&to, far) && (expand.from != expand.to || near == far) {
                rows.push(row as u32);
                ends[0].push(near);
                ends[1].push(far);
            }
        }
    }
    run.meter.tick(2 * input.len())?;
    let mut batch = input.select_slots(&rows, step.live);
    for ((slot, is_bound), ids) in
        [(expand.from, expand.is_from_bound), (expand.to, expand.into)].into_iter().zip(ends)
    {
        if !expand.is_scanned {
            run.reads.nodes(&ids, step);
        }
        if !is_bound && step.live.has(slot) {
            batch.set(slot, Column::Entities(EntityKind::Node, ids));
        }
    }
    Ok(batch)
}
