//! The partial sort: runs a plan that ends in a sort for a chunk of input rows at a time. That sort orders by input row first.

use super::{DynContext, Output, Pipeline, Stage, State};
use crate::{
    model::error::Error,
    plan::{Plan, RowOrder},
};

/// The factor by which chunks grow, from a single row, where a `LIMIT` may want only the first matches.
const GROWTH: usize = 4;

#[derive(Debug)]
pub(super) struct Chunk {
    /// Of its input rows.
    origins: Vec<u32>,
    pub(super) pipeline: Pipeline,
}

impl Stage {
    pub(super) async fn sort_each(
        &mut self,
        plan: &Plan,
        order: RowOrder,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let is_wanted = |origin: &u32| !self.satisfied.has_origin(*origin as usize);
        let State::SortEach(chunk) = &mut self.state else {
            let Some(front) = self.inbox.batches.front_mut() else { return Ok(self.inbox.wait()) };
            let size =
                self.batch.unwrap_or(if order == RowOrder::InputPrefix { 1 } else { session.run.batch });
            // Each copy of a row is followed by all its matches, which a weight cannot express.
            let rows = front.first_copies(size);
            let wanted =
                Vec::from_iter(rows.iter().copied().filter(|row| is_wanted(&front.origins[*row as usize])));
            let input = front.select(&wanted);
            front.drop_copies(&rows);
            self.inbox.batches.pop_front_if(|front| front.is_empty());
            self.batch = Some(size.max(rows.len() * GROWTH).min(session.run.batch));
            let pipeline = Pipeline::of_batch(plan, self.place + 1, &input);
            self.state = State::SortEach(Box::new(Chunk { origins: input.origins, pipeline }));
            return Ok(Output::NOTHING_YET);
        };
        if chunk.origins.iter().any(is_wanted)
            && let Some(mut found) = chunk.pipeline.next_batch(plan, session).await?
        {
            found.origins.iter_mut().for_each(|origin| *origin = chunk.origins[*origin as usize]);
            return Ok(Output::Batch(found));
        }
        self.reset(&session.run.meter);
        Ok(Output::NOTHING_YET)
    }
}
