//! `shortestPath()` on rows: the searches of a batch advance together, and share their requests.

use std::sync::Arc;

use crate::{
    eval::{Environment, Values, put},
    executor::{
        BATCH, DynContext, Output, Pipeline, ROW_WORK, Row, STEP_WORK, Stage,
        expand::Matcher,
        memory::hops_bytes,
        traversal::{BidirectionalSearch, End, Neighbour},
        var_length_expand::bind_steps,
    },
    model::{
        error::Error,
        requests::{Expansion, Hop, NodeFilter},
        value::{Node, Relationship, Value},
    },
    parser::ast::Shortest,
    plan::{Expand, Operator, ShortestPath},
};

const NAME: &str = "shortestPath()";
/// Searches that share their requests.
const SEARCHES: usize = 128;
/// Nodes in the first request of a step.
const FIRST_NODES: usize = 2;
/// What a search keeps for a step.
const STEP_BYTES: usize = 256;

pub(super) type Step = Neighbour<Arc<Relationship>, Arc<Node>>;

/// One row's search.
struct Search {
    row: Row,
    state: BidirectionalSearch<Arc<Relationship>, Arc<Node>>,
}

impl Stage {
    pub(super) async fn shortest_path(
        &mut self,
        sought: &ShortestPath,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        let ShortestPath { expand, length, .. } = sought;
        // Any of the shortest may be the one that passes the filter, or the least.
        let kind =
            if sought.path_filter.is_empty() && !expand.is_sorted { sought.kind } else { Shortest::All };
        let Some(rows) = self.inbox.take_many(SEARCHES.min(session.run.batch)) else {
            return Ok(self.inbox.wait());
        };
        let mut searches = Vec::new();
        for row in rows {
            if let (Some(Value::Node(from)), Some(Value::Node(to))) =
                (row.values.get(expand.from), row.values.get(expand.to))
                && (from.id != to.id || length.min == 0 || sought.allows_cycles)
            {
                searches.push(Search {
                    state: BidirectionalSearch::new(Arc::clone(from), Arc::clone(to), kind),
                    row,
                });
            }
        }
        while searches.iter().any(|search| search.state.is_open(length.max)) {
            self.search_on(&mut searches, sought, session).await?;
        }
        let mut found = Vec::new();
        for search in searches.iter().filter(|search| search.state.has_path()) {
            let before = found.len();
            if search.state.length() >= length.min {
                self.offer(sought, &search.row, &mut search.paths(), &mut found, session).await?;
            }
            if found.len() == before {
                found.append(&mut self.detours(sought, search.row.clone(), session).await?);
            }
        }
        self.held.release(&session.run.meter);
        Ok(Output::Rows(found))
    }

    /// Advances all searches by one level, from the end with the smaller frontier.
    async fn search_on(
        &mut self,
        searches: &mut [Search],
        sought: &ShortestPath,
        session: &mut DynContext<'_>,
    ) -> Result<(), Error> {
        let expand = &sought.expand;
        let mut open: Vec<_> =
            searches.iter_mut().filter(|search| search.state.is_open(sought.length.max)).collect();
        let end = BidirectionalSearch::cheaper_end(open.iter().map(|search| &search.state));
        let direction = if end == End::From { expand.direction } else { expand.direction.reversed() };
        let mut waiting = Vec::new();
        for (place, search) in open.iter_mut().enumerate() {
            waiting.extend(search.state.next_level(end).into_iter().map(|node| (node, place)));
        }
        waiting.sort_unstable_by_key(|(node, place)| (node.id, *place));
        let frontier: Vec<_> = waiting.chunk_by(|(a, _), (b, _)| a.id == b.id).collect();
        // The sides often meet at one of the first nodes, so requests begin small if they are cheap.
        let (mut rest, mut most) = (
            &frontier[..],
            if session.run.projection.is_none() && session.graph.is_spread() { BATCH } else { FIRST_NODES },
        );
        while !rest.is_empty() && !open.iter().all(|search| search.state.has_enough()) {
            let part;
            (part, rest) = rest.split_at(most.min(rest.len()));
            most = BATCH.min(most + most / 2);
            let from = part.iter().map(|waiting| waiting[0].0.id).collect();
            let expansion =
                Expansion { from, direction, kinds: expand.kinds.clone(), to: NodeFilter::default() };
            let mut resume = None;
            loop {
                let page = session.expand(&expansion, expand.unread, resume.as_deref()).await?;
                session.run.count_hits(self.place, page.items.len() + part.len());
                self.follow_page(&mut open, end, part, &page.items, sought, session).await?;
                resume = page.resume;
                if resume.is_none() {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Gives each hop to the searches that wait at its node. `waiting` has them for each node of the request.
    async fn follow_page(
        &mut self,
        open: &mut [&mut Search],
        end: End,
        waiting: &[&[(Arc<Node>, usize)]],
        hops: &[Hop],
        sought: &ShortestPath,
        session: &mut DynContext<'_>,
    ) -> Result<(), Error> {
        let hop_bytes = hops_bytes(hops) / hops.len().max(1);
        for hops in hops.chunks(session.run.batch.div_ceil(open.len())) {
            session.checkpoint(STEP_WORK + hops.len() * ROW_WORK).await?;
            let mut steps = Vec::new();
            for hop in hops.iter().filter(|_| !sought.step_filter.is_empty()) {
                for (near, place) in waiting[hop.from] {
                    let search = &open[*place];
                    let entered = if end == End::From { &hop.node } else { near };
                    steps.push(step_row(sought, &search.row, &hop.relationship, entered));
                }
            }
            let mut verdicts = self.filter_steps(sought, steps, session).await?.into_iter();
            let env = session.run.env();
            for hop in hops {
                let mut kept = 0;
                for (near, place) in waiting[hop.from] {
                    let passes = verdicts.next().unwrap_or(true);
                    kept += usize::from(passes && open[*place].step(end, near, hop, &sought.expand, &env)?);
                }
                self.held.add(kept * STEP_BYTES + kept.min(1) * hop_bytes, NAME, env.meter)?;
            }
        }
        Ok(())
    }

    /// Which of some [`step_row`]s pass the conditions with subqueries.
    pub(super) async fn filter_steps(
        &self,
        sought: &ShortestPath,
        steps: Vec<Values>,
        session: &mut DynContext<'_>,
    ) -> Result<Vec<bool>, Error> {
        let mut verdicts = vec![false; steps.len()];
        if !steps.is_empty() {
            let place = self.place + 1 + sought.path_filter.iter().map(Operator::size).sum::<usize>();
            let mut pipeline = Pipeline::new(&sought.step_filter, place, steps);
            while let Some(passed) = pipeline.next(&sought.step_filter, session).await? {
                passed.iter().for_each(|row| verdicts[row.origin] = true);
            }
        }
        Ok(verdicts)
    }

    /// Adds rows for the paths of one length that pass the filter: for all, or for the first.
    pub(super) async fn offer(
        &mut self,
        sought: &ShortestPath,
        row: &Row,
        paths: &mut (dyn Iterator<Item = (Arc<Node>, Vec<Step>)> + Send),
        found: &mut Vec<Row>,
        session: &mut DynContext<'_>,
    ) -> Result<(), Error> {
        let mut batch = 1;
        loop {
            let (mut candidates, start) = (Vec::new(), session.run.meter.work());
            while candidates.len() < batch
                && !session.run.meter.is_slice_over(start)
                && let Some((first, steps)) = paths.next()
            {
                session.run.meter.tick(ROW_WORK * (1 + steps.len()))?;
                let mut values = row.values.clone();
                bind_steps(&sought.expand, first, steps, &mut values);
                candidates.push(values);
            }
            if candidates.is_empty() {
                return Ok(());
            }
            session.checkpoint(STEP_WORK).await?;
            let mut pipeline = Pipeline::new(&sought.path_filter, self.place + 1, candidates);
            while let Some(passed) = pipeline.next(&sought.path_filter, session).await? {
                for path in passed {
                    path.retain(&mut self.held, NAME, &session.run.meter)?;
                    found.push(Row { origin: row.origin, ..path });
                    if sought.kind == Shortest::One {
                        pipeline.close(&session.run.meter);
                        return Ok(());
                    }
                }
            }
            batch = session.run.batch.min(4 * batch);
        }
    }
}

/// A row in which the conditions with subqueries find one step.
pub(super) fn step_row(
    sought: &ShortestPath,
    row: &Row,
    relationship: &Arc<Relationship>,
    entered: &Arc<Node>,
) -> Values {
    let mut values = row.values.clone();
    sought.step_nodes.iter().for_each(|slot| put(&mut values, *slot, Value::Node(Arc::clone(entered))));
    for slot in &sought.step_relationships {
        put(&mut values, *slot, Value::Relationship(Arc::clone(relationship)));
    }
    values
}

impl Search {
    fn paths(&self) -> Box<dyn Iterator<Item = (Arc<Node>, Vec<Step>)> + Send + '_> {
        Box::new(self.state.paths(|relationship| relationship.id))
    }

    /// Follows a hop from the frontier of one end. Returns whether it is kept.
    fn step(
        &mut self,
        end: End,
        near: &Arc<Node>,
        hop: &Hop,
        expand: &Expand,
        env: &Environment<'_>,
    ) -> Result<bool, Error> {
        let entered = if end == End::From { &hop.node } else { near };
        Ok(self.state.wants(end, &hop.node)
            && Matcher::new(expand).accepts_step(&hop.relationship, entered, &mut self.row.values, env)?
            && self.state.visit(end, near, (&hop.relationship, &hop.node)))
    }
}
