//! `SHORTEST k` between two nodes, by iterative deepening: the paths of each length in turn, until there are enough.
//!
//! A breadth-first search from the last node gives each node's distance from it. The depth-first search takes only the steps after
//! which that distance still fits in the length.

use std::sync::Arc;

use kotoba_base::hashed::HashMap;

use super::{
    BATCH, DynContext, ROW_WORK, Row, STEP_WORK, Stage,
    expand::Matcher,
    memory::hops_bytes,
    shortest::{Step, step_row},
};
use crate::{Error, Expansion, Node, NodeFilter, NodeId, Value, parser::ast::Selector, plan::ShortestPath};

const NAME: &str = "SHORTEST";
/// What a neighbourhood keeps for a step.
const STEP_BYTES: usize = 192;

/// The nodes within some distance of the last node.
struct Neighbourhood {
    /// Each with its distance, and its steps to nodes that have been expanded.
    nodes: HashMap<NodeId, (u64, Vec<Step>)>,
    /// Those at the greatest distance, which are not expanded yet.
    frontier: Vec<Arc<Node>>,
    radius: u64,
}

/// A depth-first search for the trails of one length.
struct Trails<'n> {
    near: &'n Neighbourhood,
    ends: [NodeId; 2],
    length: u64,
    trail: Vec<Step>,
    /// For each node of the trail, the next of its steps to try.
    next: Vec<usize>,
    /// The length has ruled a step out, so there may be longer trails.
    was_cut: bool,
}

impl Stage {
    /// Adds the rows of the selected paths between the ends in a row.
    pub(super) async fn k_shortest(
        &mut self,
        sought: &ShortestPath,
        selector: Selector,
        mut row: Row,
        found: &mut Vec<Row>,
        session: &mut DynContext<'_>,
    ) -> Result<(), Error> {
        let ends = [sought.expand.from, sought.expand.to].map(|slot| row.values.get(slot).cloned());
        let [Some(Value::Node(from)), Some(Value::Node(to))] = ends else { return Ok(()) };
        let (ends, nodes) = ([from.id, to.id], [(to.id, (0, Vec::new()))].into_iter().collect());
        let mut near = Neighbourhood { nodes, frontier: vec![to], radius: 0 };
        // The neighbourhood counts as long as this row is searched.
        let mut memory = Self { place: self.place, ..Self::default() };
        let (mut length, mut missing) = (sought.length.min, selector.count);
        while missing > 0 && sought.length.max.is_none_or(|max| length <= max) {
            while near.radius < length && !near.frontier.is_empty() {
                memory.widen(&mut near, sought, &mut row, session).await?;
            }
            let mut trails =
                Trails { near: &near, ends, length, trail: Vec::new(), next: vec![0], was_cut: false };
            let group_start = found.len();
            while !trails.next.is_empty() && (selector.is_grouped || missing > 0) {
                session.checkpoint(ROW_WORK + trails.trail.len()).await?;
                if let Some(trail) = trails.advance() {
                    let (before, mut path) = (found.len(), std::iter::once((Arc::clone(&from), trail)));
                    self.offer(sought, &row, &mut path, found, session).await?;
                    missing -=
                        i64::from(found.len() > before && (!selector.is_grouped || before == group_start));
                }
            }
            if !trails.was_cut && near.frontier.is_empty() {
                break;
            }
            length += 1;
        }
        memory.held.release(&session.run.meter);
        Ok(())
    }

    /// Adds the steps that enter the frontier.
    async fn widen(
        &mut self,
        near: &mut Neighbourhood,
        sought: &ShortestPath,
        row: &mut Row,
        session: &mut DynContext<'_>,
    ) -> Result<(), Error> {
        let expand = &sought.expand;
        near.radius += 1;
        for entered in std::mem::take(&mut near.frontier).chunks(BATCH) {
            let (from, kinds) = (entered.iter().map(|node| node.id).collect(), expand.kinds.clone());
            let expansion =
                Expansion { from, direction: expand.direction.reversed(), kinds, to: NodeFilter::default() };
            let mut resume = None;
            loop {
                let page = session.expand(&expansion, expand.unread, resume.as_deref()).await?;
                session.run.count_hits(self.place, page.items.len() + entered.len());
                self.held.add(
                    hops_bytes(&page.items) + page.items.len() * STEP_BYTES,
                    NAME,
                    &session.run.meter,
                )?;
                for hops in page.items.chunks(session.run.batch) {
                    session.checkpoint(STEP_WORK + hops.len() * ROW_WORK).await?;
                    let filtered = hops.iter().filter(|_| !sought.step_filter.is_empty());
                    let steps = filtered
                        .map(|hop| step_row(sought, row, &hop.relationship, &entered[hop.from]))
                        .collect();
                    let mut verdicts = self.filter_steps(sought, steps, session).await?.into_iter();
                    for hop in hops {
                        let (edge, node) = (&hop.relationship, &entered[hop.from]);
                        if verdicts.next().unwrap_or(true)
                            && Matcher::new(expand).accepts_step(
                                edge,
                                node,
                                &mut row.values,
                                &session.run.env(),
                            )?
                        {
                            let (_, steps) = near.nodes.entry(hop.node.id).or_insert_with(|| {
                                near.frontier.push(Arc::clone(&hop.node));
                                (near.radius, Vec::new())
                            });
                            steps.push((Arc::clone(edge), Arc::clone(node)));
                        }
                    }
                }
                resume = page.resume;
                if resume.is_none() {
                    break;
                }
            }
        }
        Ok(())
    }
}

impl Trails<'_> {
    /// Tries one step, or takes one back. Returns the trail if it was complete. The search is over when `next` is empty.
    fn advance(&mut self) -> Option<Vec<Step>> {
        let here = self.trail.last().map_or(self.ends[0], |(_, node)| node.id);
        let (taken, next) = (self.trail.len() as u64, self.next.last_mut()?);
        let Some((edge, node)) = self.near.nodes.get(&here).and_then(|(_, steps)| steps.get(*next)) else {
            let complete = (taken == self.length && here == self.ends[1]).then(|| self.trail.clone());
            self.next.pop();
            self.trail.pop();
            return complete;
        };
        *next += 1;
        if self.trail.iter().all(|(other, _)| other.id != edge.id) {
            if taken + 1 + self.near.nodes[&node.id].0 <= self.length {
                self.trail.push((Arc::clone(edge), Arc::clone(node)));
                self.next.push(0);
            } else {
                self.was_cut = true;
            }
        }
        None
    }
}
