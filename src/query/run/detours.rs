//! The shortest paths that meet conditions which the shortest of all do not: every path is tried, one length after the other.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    super::{
        error::Error,
        graph::{Expansion, Graph, NodeFilter},
        value::{NodeId, Value},
    },
    BATCH, Row, Session, Stage,
    expand::Matcher,
    give_way,
    shortest::{Sought, Step},
};

const NAME: &str = "shortestPath() with a condition that the shortest path does not meet";

/// Paths of one length, by their last node.
type Ways = BTreeMap<NodeId, Vec<Vec<Step>>>;

impl Stage {
    pub(super) async fn detours<G: Graph>(
        &mut self,
        sought: &Sought<'_>,
        mut row: Row,
        session: &mut Session<G>,
    ) -> Result<Vec<Row>, Error> {
        let mut found = Vec::new();
        let ends = [sought.expand.from, sought.expand.to].map(|slot| row.values.get(slot).cloned());
        let [Some(Value::Node(from)), Some(Value::Node(to))] = ends else { return Ok(found) };
        let (mut ways, mut length) = (Ways::from([(from.id, vec![Vec::new()])]), 0);
        // The paths of this row count as long as it is searched.
        let mut memory = Self { place: self.place, ..Self::default() };
        while found.is_empty() && !ways.is_empty() && sought.length.max.is_none_or(|max| length < max) {
            length += 1;
            ways = memory.lengthen(ways, sought, &mut row, session).await?;
            for way in ways.get(&to.id).into_iter().flatten() {
                if self.offer(sought, &row, Arc::clone(&from), way.clone(), &mut found, &mut session.run)? {
                    break;
                }
            }
        }
        memory.release(&mut session.run);
        Ok(found)
    }

    /// Adds to each path each relationship that it has not taken yet.
    async fn lengthen<G: Graph>(
        &mut self,
        ways: Ways,
        sought: &Sought<'_>,
        row: &mut Row,
        session: &mut Session<G>,
    ) -> Result<Ways, Error> {
        let (expand, mut longer) = (sought.expand, Ways::new());
        for part in Vec::from_iter(ways).chunks(BATCH) {
            let from = part.iter().map(|(node, _)| *node).collect();
            let (direction, kinds) = (expand.direction, expand.kinds.clone());
            let expansion = Expansion { from, direction, kinds, to: NodeFilter::default() };
            let mut resume = None;
            loop {
                let page = session.graph.expand(&expansion, resume.as_deref()).await?;
                session.run.count_hits(self.place, page.items.len() + part.len());
                for hop in page.items {
                    let (edge, values) = (&hop.relationship, &mut row.values);
                    if !Matcher::new(expand).accepts_step(edge, &hop.node, values, &session.run.env())? {
                        continue;
                    }
                    let step = [(Arc::clone(edge), Arc::clone(&hop.node))];
                    for way in &part[hop.from].1 {
                        if way.iter().all(|(taken, _)| taken.id != edge.id) {
                            self.hold((way.len() + 4) * size_of::<Step>(), NAME, &mut session.run)?;
                            longer.entry(hop.node.id).or_default().push([&way[..], &step].concat());
                        }
                    }
                }
                give_way().await;
                resume = page.resume;
                if resume.is_none() {
                    break;
                }
            }
        }
        Ok(longer)
    }
}
