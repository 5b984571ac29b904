//! Expands many nodes by one hop: one request per cluster node for their relationships, and another for the far nodes.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    read_set::CachedRead,
    requests::PartitionRead,
    scan::{Part, resumed},
};
use crate::{
    error::ClusterError,
    graph::{
        Cid,
        mvcc::{Ends, ReadOp},
    },
    node::txn::{
        Transaction,
        cache::entities::{Link, LinksOf, Living, warm},
        statement::values,
        supervision::reservation::{Reservation, cluster_error},
    },
    placement::PartitionId,
    query::{Direction, Expansion, Hop, Node, NodeFilter, NodeId, Page, Relationship},
};

/// The approximate count of relationships in a page.
const PAGE: usize = 32_768;
/// The lowest limit of one partition's response, however many partitions are read.
const PART_MIN: usize = 64;
/// From this many nodes on, admission to all partitions pays off.
const MANY: usize = 8;

/// The resume point of an expansion. Nodes are named by their positions in it.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Rest {
    /// The first node that is not expanded yet.
    next: usize,
    /// The expansion is already recorded as a cached read.
    is_recorded: bool,
    /// Outgoing edges are stored with their source, so each partition is read for its own nodes.
    leaving: Vec<(Part, Vec<usize>)>,
    /// Incoming edges may be in any partition.
    entering: Vec<Part>,
    entered: Vec<usize>,
}

impl Rest {
    fn parts(&self) -> usize {
        self.leaving.len() + self.entering.len()
    }
}

/// A relationship, as seen from the node at position `from`.
struct Step {
    from: usize,
    is_incoming: bool,
    link: Link,
}

impl Transaction {
    pub(crate) async fn hops(
        &mut self,
        expansion: &Expansion,
        after: Option<&[u8]>,
    ) -> Result<Page<Hop>, ClusterError> {
        // A read that began at a few nodes by identity must not depend on other partitions.
        if expansion.direction != Direction::Out
            || expansion.from.len() >= bound!(MANY)
            || self.admitted.len() == self.shell.partitions().count()
        {
            self.fetch_invalidations().await;
        }
        let mut rest: Rest = after.map(resumed).transpose()?.unwrap_or_default();
        let kinds: Arc<[String]> = expansion.kinds.iter().map(ToString::to_string).collect();
        if self.uses_cache() && !std::mem::replace(&mut rest.is_recorded, true) {
            self.record_cached(|| CachedRead::Hops(expansion.clone()));
        }
        let mut steps =
            if rest.parts() == 0 { self.cached_steps(expansion, &kinds, &mut rest) } else { Vec::new() };
        let mut memory = self.page_memory();
        if rest.parts() > 0 {
            steps.extend(self.ask_steps(&expansion.from, &kinds, &mut rest, &mut memory).await?);
        }
        let mut items = self.follow(expansion, steps).await?;
        let is_last = rest.parts() == 0 && rest.next >= expansion.from.len();
        if is_last && !self.write_set.edges.is_empty() {
            items.extend(self.new_hops(expansion).await?);
        }
        if expansion.to != NodeFilter::default() {
            items.retain(|hop| values::passes(&hop.node, &expansion.to));
        }
        // The caller goes through the source nodes in order.
        items.sort_by_key(|hop| hop.from);
        Ok(Page {
            items,
            resume: (!is_last).then(|| postcard::to_allocvec(&rest).expect("plain data always encodes")),
        })
    }

    /// The steps of the next nodes that are in the read cache. Notes in `rest` which partitions have the others.
    fn cached_steps(&self, expansion: &Expansion, kinds: &Arc<[String]>, rest: &mut Rest) -> Vec<Step> {
        // A node's cached relationships come all at once, which is too many for small pages.
        let memory = (self.uses_cache() && self.page_shift == 0).then(|| self.shell.cache.read());
        let sides: &[bool] = match expansion.direction {
            Direction::Out => &[false],
            Direction::In => &[true],
            Direction::Both => &[false, true],
        };
        let (mut steps, mut leaving) = (Vec::new(), BTreeMap::<PartitionId, Vec<usize>>::new());
        rest.entered.clear();
        while let Some(&NodeId(node)) = expansion
            .from
            .get(rest.next)
            .filter(|_| steps.len() < (bound!(PAGE) >> self.page_shift).max(1) && !mutant!(M286))
        {
            let from = rest.next;
            rest.next += 1;
            for &is_incoming in sides.iter().filter(|_| !self.write_set.has_created(&node)) {
                let of = LinksOf { node, is_incoming, kinds: Arc::clone(kinds) };
                match memory.as_ref().and_then(|memory| memory.links(&of, self.timestamp)) {
                    Some(links) => {
                        warm(links.iter().map(|link| &link.relationship));
                        steps.extend(links.iter().map(|link| Step { from, is_incoming, link: link.clone() }));
                    }
                    None if is_incoming => rest.entered.push(from),
                    None => {
                        leaving
                            .entry(self.shell.partition_of_node(&Cid::from_digest(node)))
                            .or_default()
                            .push(from);
                    }
                }
            }
        }
        rest.leaving =
            leaving.into_iter().map(|(partition, places)| (Part::whole(partition), places)).collect();
        if !rest.entered.is_empty() {
            rest.entering = self.shell.partitions().map(Part::whole).collect();
        }
        steps
    }

    /// Reads one page from each remaining partition.
    async fn ask_steps(
        &mut self,
        from: &[NodeId],
        kinds: &Arc<[String]>,
        rest: &mut Rest,
        memory: &mut Reservation,
    ) -> Result<Vec<Step>, ClusterError> {
        let limit =
            u32::try_from((bound!(PAGE) / rest.parts()).max(PART_MIN.min(bound!(PAGE))) >> self.page_shift)
                .unwrap_or(u32::MAX)
                .max(1);
        let ends = |places: &[usize]| Ends {
            nodes: places.iter().map(|place| from[*place].0).collect(),
            labels: kinds.to_vec(),
        };
        let entering = Arc::new(ReadOp::In(ends(&rest.entered)));
        let leaving =
            rest.leaving.iter().map(|(part, places)| part.ask(&Arc::new(ReadOp::Out(ends(places)))));
        let requests = leaving.chain(rest.entering.iter().map(|part| part.ask(&entering)));
        let requests = requests.map(|ask| PartitionRead { limit, ..ask }).collect();
        let answers = self.ask(requests).await?;
        memory.add_answers(&answers)?;
        let mut answers = answers.into_iter();
        let leaving =
            rest.leaving.iter_mut().map(|(part, places)| (std::slice::from_mut(part), &*places, false));
        let mut steps = Vec::new();
        for (parts, places, is_incoming) in leaving.chain([(&mut rest.entering[..], &rest.entered, true)]) {
            let mut links = vec![Vec::new(); places.len()];
            // The first `whole` nodes have all their relationships in these responses.
            let is_first = parts.first().is_some_and(|part| part.after.is_none());
            let mut whole = if is_first && self.uses_cache() { places.len() } else { 0 };
            for (part, answer) in parts.iter_mut().zip(&mut answers) {
                for found in &answer.found {
                    if let (Some(links), Some(edge)) = (links.get_mut(found.of as usize), &found.edge) {
                        links.push(Link {
                            relationship: memory.relationship(found)?,
                            far: if is_incoming { edge.source } else { edge.target },
                            target_generation: edge.target_generation,
                        });
                    }
                }
                if answer.resume.is_some() {
                    whole = whole.min(answer.found.last().map_or(0, |last| last.of as usize));
                }
                part.after = answer.resume;
            }
            for (place, links) in places.iter().zip(&links).take(whole) {
                let of = LinksOf { node: from[*place].0, is_incoming, kinds: Arc::clone(kinds) };
                self.shell.cache.write().keep_links(of, links.clone(), self.timestamp);
            }
            for (&from, links) in places.iter().zip(links) {
                steps.extend(links.into_iter().map(|link| Step { from, is_incoming, link }));
            }
        }
        rest.leaving.retain(|(part, _)| part.after.is_some());
        rest.entering.retain(|part| part.after.is_some());
        Ok(steps)
    }

    /// Reads the far nodes, and keeps the steps whose endpoints are both live.
    async fn follow(&mut self, expansion: &Expansion, steps: Vec<Step>) -> Result<Vec<Hop>, ClusterError> {
        // A partition knows whether the sources of its edges are live, but not the targets.
        let entered = if steps.iter().any(|step| step.is_incoming) { &expansion.from[..] } else { &[] };
        let ids: Vec<_> =
            steps.iter().map(|step| step.link.far).chain(entered.iter().map(|node| node.0)).collect();
        if self.uses_cache() {
            self.record_nodes(&ids);
        }
        let mut far = self.stored_nodes(&ids).await?;
        let entered = far.split_off(steps.len());
        let hop = |(Step { from, is_incoming, link }, far): (Step, Option<Living>)| {
            let far = far?;
            let target = if is_incoming { entered[from].as_ref()? } else { &far };
            let is_second =
                is_incoming && expansion.direction == Direction::Both && far.node.id == target.node.id;
            if target.generation != link.target_generation && !mutant!(M250) || is_second {
                return None;
            }
            Some(Hop {
                from,
                relationship: self.write_set.edge(link.relationship)?,
                node: self.write_set.node(far.node)?,
            })
        };
        Ok(steps.into_iter().zip(far).filter_map(hop).collect())
    }

    /// Steps along edges that the transaction has created.
    async fn new_hops(&mut self, expansion: &Expansion) -> Result<Vec<Hop>, ClusterError> {
        let (mut steps, mut memory) = (Vec::new(), self.page_memory());
        for (from, node) in expansion.from.iter().enumerate() {
            for edge in self.write_set.new_edges_of(*node, expansion.direction) {
                if expansion.kinds.is_empty() || expansion.kinds.contains(&edge.kind) {
                    let far = if edge.start == *node { edge.end } else { edge.start };
                    memory.add(8 * size_of::<Hop>()).map_err(cluster_error)?;
                    steps.push((from, edge, far));
                }
            }
        }
        let far: Vec<NodeId> = steps.iter().map(|(_, _, far)| *far).collect();
        let nodes = self.nodes_named(&far).await?;
        let hop =
            |((from, relationship, _), node): ((usize, Arc<Relationship>, NodeId), Option<Arc<Node>>)| {
                Some(Hop { from, relationship, node: node? })
            };
        Ok(steps.into_iter().zip(nodes).filter_map(hop).collect())
    }
}
