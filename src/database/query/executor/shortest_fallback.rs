//! The exhaustive fallback of a shortest-path search whose predicate rejects the shortest paths. It tries one length after the other.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    executor::{
        BATCH, DynContext, ROW_WORK, Row, STEP_WORK, Stage,
        expand::Matcher,
        memory::hops_bytes,
        shortest::{Step, step_row},
    },
    model::{
        error::Error,
        requests::{Direction, Expansion, NodeFilter},
        value::{NodeId, RelationshipId, Value},
    },
    parser::ast::Shortest,
    plan::ShortestPath,
};

const NAME: &str = "shortestPath() with a condition that the shortest path does not meet";

/// Paths of one length, by their last node.
type Frontier = BTreeMap<NodeId, Vec<Vec<Step>>>;

impl Stage {
    pub(super) async fn detours(
        &mut self,
        sought: &ShortestPath,
        mut row: Row,
        session: &mut DynContext<'_>,
    ) -> Result<Vec<Row>, Error> {
        let mut found = Vec::new();
        let ends = [sought.expand.from, sought.expand.to].map(|slot| row.values.get(slot).cloned());
        let [Some(Value::Node(from)), Some(Value::Node(to))] = ends else { return Ok(found) };
        let (mut frontier, mut length) = (Frontier::from([(from.id, vec![Vec::new()])]), 0);
        // The paths of this row count as long as it is searched.
        let mut memory = Self { place: self.place, ..Self::default() };
        let is_plain_cycle = from.id == to.id && sought.path_filter.is_empty() && sought.length.min <= 1;
        let mut seen = BTreeSet::new();
        while found.is_empty() && !frontier.is_empty() && sought.length.max.is_none_or(|max| length < max) {
            length += 1;
            frontier = memory.lengthen(frontier, sought, &mut row, session).await?;
            if sought.expand.is_sorted {
                let identity = |(relationship, _): &Step| relationship.id;
                for paths in frontier.values_mut() {
                    paths.sort_unstable_by(|a, b| a.iter().map(identity).cmp(b.iter().map(identity)));
                }
            }
            if is_plain_cycle {
                keep_first_arrivals(&mut frontier, &mut seen, sought);
            }
            if let Some(arrived) = frontier.get(&to.id).filter(|_| length >= sought.length.min) {
                let mut paths = std::iter::repeat(Arc::clone(&from)).zip(arrived.iter().cloned());
                self.offer(sought, &row, &mut paths, &mut found, session).await?;
            }
        }
        memory.held.release(&session.run.meter);
        Ok(found)
    }

    /// Adds to each path each relationship that it has not taken yet.
    async fn lengthen(
        &mut self,
        frontier: Frontier,
        sought: &ShortestPath,
        row: &mut Row,
        session: &mut DynContext<'_>,
    ) -> Result<Frontier, Error> {
        let (expand, mut longer) = (&sought.expand, Frontier::new());
        for part in Vec::from_iter(frontier).chunks(BATCH) {
            let from = part.iter().map(|(node, _)| *node).collect();
            let (direction, kinds) = (expand.direction, expand.kinds.clone());
            let expansion = Expansion { from, direction, kinds, to: NodeFilter::default() };
            let mut resume = None;
            loop {
                let page = session.expand(&expansion, expand.unread, resume.as_deref()).await?;
                session.run.count_hits(self.place, page.items.len() + part.len());
                self.held.add(hops_bytes(&page.items), NAME, &session.run.meter)?;
                let mut verdicts = Vec::new();
                for hops in page.items.chunks(session.run.batch) {
                    let filtered = hops.iter().filter(|_| !sought.step_filter.is_empty());
                    let steps =
                        filtered.map(|hop| step_row(sought, row, &hop.relationship, &hop.node)).collect();
                    verdicts.extend(self.filter_steps(sought, steps, session).await?);
                }
                for (place, hop) in page.items.into_iter().enumerate() {
                    let (edge, values) = (&hop.relationship, &mut row.values);
                    if verdicts.get(place) == Some(&false)
                        || !Matcher::new(expand).accepts_step(edge, &hop.node, values, &session.run.env())?
                    {
                        continue;
                    }
                    let step = [(Arc::clone(edge), Arc::clone(&hop.node))];
                    for path in &part[hop.from].1 {
                        session.run.meter.tick(ROW_WORK + path.len())?;
                        if path.iter().all(|(taken, _)| taken.id != edge.id) {
                            self.held.add((path.len() + 4) * size_of::<Step>(), NAME, &session.run.meter)?;
                            longer.entry(hop.node.id).or_default().push([&path[..], &step].concat());
                        }
                    }
                }
                session.checkpoint(STEP_WORK).await?;
                resume = page.resume;
                if resume.is_none() {
                    break;
                }
            }
        }
        Ok(longer)
    }
}

/// A shortest cycle reaches each of its nodes by a shortest path. Without a direction that holds for each first relationship apart,
/// since the cycle cannot return by that one.
fn keep_first_arrivals(
    frontier: &mut Frontier,
    seen: &mut BTreeSet<(NodeId, Option<RelationshipId>)>,
    sought: &ShortestPath,
) {
    let mut arrived = BTreeSet::new();
    frontier.retain(|node, paths| {
        paths.retain(|path| {
            let key = (*node, (sought.expand.direction == Direction::Both).then(|| path[0].0.id));
            !seen.contains(&key) && (arrived.insert(key) || sought.kind == Shortest::All)
        });
        !paths.is_empty()
    });
    seen.append(&mut arrived);
}
