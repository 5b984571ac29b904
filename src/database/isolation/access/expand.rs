//! Expands many nodes by one hop: one request per cluster node for their relationships, and another for the far nodes.

use std::{collections::BTreeMap, sync::Arc};

use kotoba_error::ClusterError;
use kotoba_graph::mvcc::{Ends, Identity, ReadOp};
use kotoba_placement::PartitionId;
use kotoba_query::{Direction, Expansion, Hop, Node, NodeFilter, NodeId, Page, Relationship, Unread};
use serde::{Deserialize, Serialize};

use crate::{
    Transaction,
    access::{
        lookup::LiveNode,
        scan::{Part, resumed},
    },
    errors::cluster_error,
    memory::Reservation,
    reader::{Blocks, PartitionRead},
    values,
};

/// The approximate count of relationships in a page.
const PAGE: usize = 32_768;
/// The lowest limit of one partition's response, however many partitions are read.
const PART_MIN: usize = 64;

/// An expansion from at most so many nodes to nodes with given values first reads a small page, from either end if need be. So a
/// supernode's relationships are not read to find one of them.
const PROBED_NODES_MAX: usize = 16;
/// The relationships in that page.
const PROBE: usize = 1024;

/// The resume point of an expansion. Nodes are named by their positions in it.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Rest {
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
    relationship: Arc<Relationship>,
    /// The relationship is visible while its target is in this generation.
    target_generation: u64,
    far: Identity,
}

impl Transaction {
    pub(super) async fn stored_hops(
        &mut self,
        expansion: &Expansion,
        mut unread: Unread,
        after: Option<&[u8]>,
    ) -> Result<Page<Hop>, ClusterError> {
        let to = &expansion.to;
        unread.nodes &= *to == NodeFilter::default();
        if let Some(after) = after {
            return self.page_of_hops(expansion, unread, resumed(after)?, bound!(PAGE)).await;
        }
        if !self.can_probe_far_end(expansion) {
            return self.page_of_hops(expansion, unread, self.first_parts(expansion), bound!(PAGE)).await;
        }
        let page = self.page_of_hops(expansion, unread, self.first_parts(expansion), bound!(PROBE)).await?;
        if page.resume.is_some()
            && let Some(items) = Box::pin(self.hops_from_far_end(expansion, unread)).await?
        {
            return Ok(Page { items, resume: None });
        }
        Ok(page)
    }

    pub(super) fn can_probe_far_end(&self, Expansion { from, to, .. }: &Expansion) -> bool {
        !to.labels.is_empty()
            && !to.equal.is_empty()
            && self.write_set.is_empty()
            && from.len() <= bound!(PROBED_NODES_MAX, 2)
    }

    /// Seeks the far nodes, and follows their relationships back. `None`: either are too many. The write set must be empty.
    async fn hops_from_far_end(
        &mut self,
        expansion: &Expansion,
        unread: Unread,
    ) -> Result<Option<Vec<Hop>>, ClusterError> {
        let seeks = self.everywhere(ReadOp::NodesLike(vec![values::filter(&expansion.to)]));
        let limit = bound!(PROBED_NODES_MAX, 2) as u32;
        let answers =
            self.fetch(seeks.into_iter().map(|seek| PartitionRead { limit, ..seek }).collect()).await?;
        let (found, mut memory) = (answers.iter().flat_map(|answer| &answer.found), self.page_memory());
        if found.clone().count() > bound!(PROBED_NODES_MAX, 2)
            || answers.iter().any(|answer| answer.resume.is_some())
        {
            return Ok(None);
        }
        let mut far = found.map(|found| memory.node(found)).collect::<Result<Vec<_>, _>>()?;
        far.retain(|node| values::passes(node, &expansion.to));
        let back = Expansion {
            from: far.iter().map(|node| node.id).collect(),
            direction: expansion.direction.reversed(),
            kinds: expansion.kinds.clone(),
            to: NodeFilter::default(),
        };
        let mut unread = unread;
        unread.nodes = true;
        let page = self.page_of_hops(&back, unread, self.first_parts(&back), bound!(PROBE)).await?;
        let mut hops = Vec::new();
        for (from, id) in expansion.from.iter().enumerate() {
            hops.extend(page.items.iter().filter(|hop| hop.node.id == *id).map(|hop| Hop {
                from,
                relationship: Arc::clone(&hop.relationship),
                node: Arc::clone(&far[hop.from]),
            }));
        }
        Ok(page.resume.is_none().then_some(hops))
    }

    async fn page_of_hops(
        &mut self,
        expansion: &Expansion,
        unread: Unread,
        mut rest: Rest,
        size: usize,
    ) -> Result<Page<Hop>, ClusterError> {
        let (mut steps, mut memory) = (Vec::new(), self.page_memory());
        if let Some(share) = size.checked_div(rest.parts()) {
            let limit = (share.max(PART_MIN.min(size / 64)) >> self.page_shift).max(1) as u32;
            let blocks = Blocks::unless(unread.properties);
            steps = self.fetch_steps(expansion, blocks, limit, &mut rest, &mut memory).await?;
        }
        let items = self.follow(expansion, Blocks::unless(unread.nodes), steps).await?;
        let is_last = rest.parts() == 0;
        let items = self.complete_hops(expansion, items, is_last).await?;
        Ok(Page {
            items,
            resume: (!is_last).then(|| postcard::to_vec(&rest).expect("plain data always encodes")),
        })
    }

    /// Filters a page of the snapshot's hops. The last one gets the new relationships.
    pub(super) async fn complete_hops(
        &mut self,
        expansion: &Expansion,
        mut items: Vec<Hop>,
        is_last: bool,
    ) -> Result<Vec<Hop>, ClusterError> {
        if is_last && !self.write_set.edges.is_empty() {
            items.extend(self.new_hops(expansion).await?);
        }
        if expansion.to != NodeFilter::default() {
            items.retain(|hop| values::passes(&hop.node, &expansion.to));
        }
        // The caller goes through the source nodes in order.
        items.sort_by_key(|hop| hop.from);
        Ok(items)
    }

    /// The partitions that may have relationships of the nodes.
    fn first_parts(&self, expansion: &Expansion) -> Rest {
        let (mut rest, mut leaving) = (Rest::default(), BTreeMap::<PartitionId, Vec<usize>>::new());
        let stored =
            expansion.from.iter().enumerate().filter(|(_, node)| !self.write_set.has_created(&node.0));
        for (from, node) in stored {
            if expansion.direction != Direction::In {
                leaving.entry(self.environment.partition_of(&node.0)).or_default().push(from);
            }
            if expansion.direction != Direction::Out {
                rest.entered.push(from);
            }
        }
        rest.leaving =
            leaving.into_iter().map(|(partition, places)| (Part::whole(partition), places)).collect();
        if !rest.entered.is_empty() {
            rest.entering = self.partitions().map(Part::whole).collect();
        }
        rest
    }

    /// Reads one page from each remaining partition.
    async fn fetch_steps(
        &mut self,
        Expansion { from, kinds, .. }: &Expansion,
        blocks: Blocks,
        limit: u32,
        rest: &mut Rest,
        memory: &mut Reservation,
    ) -> Result<Vec<Step>, ClusterError> {
        let ends = |places: &[usize]| Ends {
            nodes: places.iter().map(|place| from[*place].0).collect(),
            labels: kinds.iter().map(ToString::to_string).collect(),
        };
        let entering = Arc::new(ReadOp::In(ends(&rest.entered)));
        let leaving =
            rest.leaving.iter().map(|(part, places)| part.fetch(&Arc::new(ReadOp::Out(ends(places)))));
        let requests = leaving.chain(rest.entering.iter().map(|part| part.fetch(&entering)));
        let requests = requests.map(|request| PartitionRead { limit, ..request }).collect();
        let answers = self.fetch_with(requests, blocks).await?;
        memory.add_answers(&answers)?;
        let mut answers = answers.into_iter();
        let leaving =
            rest.leaving.iter_mut().map(|(part, places)| (std::slice::from_mut(part), &*places, false));
        let mut steps = Vec::new();
        for (parts, places, is_incoming) in leaving.chain([(&mut rest.entering[..], &rest.entered, true)]) {
            for (part, answer) in parts.iter_mut().zip(&mut answers) {
                for found in &answer.found {
                    if let (Some(&from), Some(edge)) = (places.get(found.of as usize), &found.edge) {
                        steps.push(Step {
                            from,
                            is_incoming,
                            relationship: memory.relationship(found)?,
                            target_generation: edge.target_generation,
                            far: if is_incoming { edge.source } else { edge.target },
                        });
                    }
                }
                if !mutant!(ExpandNeverAdvances) || answer.resume.is_none() || part.after.is_none() {
                    part.after = answer.resume;
                }
            }
        }
        rest.leaving.retain(|(part, _)| part.after.is_some());
        rest.entering.retain(|part| part.after.is_some());
        Ok(steps)
    }

    /// Reads the far nodes, and keeps the steps whose endpoints are both live.
    async fn follow(
        &mut self,
        expansion: &Expansion,
        blocks: Blocks,
        steps: Vec<Step>,
    ) -> Result<Vec<Hop>, ClusterError> {
        // A partition knows whether the sources of its edges are live, but not the targets.
        let entered = if steps.iter().any(|step| step.is_incoming) { &expansion.from[..] } else { &[] };
        let skips_sources = blocks == Blocks::Unread && self.is_read_only();
        let is_fetched = |step: &Step| !(step.is_incoming && skips_sources);
        let far = steps.iter().filter(|step| is_fetched(step)).map(|step| step.far);
        let ids: Vec<_> = far.chain(entered.iter().map(|node| node.0)).collect();
        let mut far = self.stored_nodes(&ids, blocks).await?;
        let (entered, mut far) = (far.split_off(ids.len() - entered.len()), far.into_iter());
        let hop = |step: Step| {
            let far = match is_fetched(&step) {
                true => far.next().flatten()?,
                false => LiveNode { node: Node::bare(NodeId(step.far)), generation: 0 },
            };
            let Step { from, is_incoming, relationship, target_generation, .. } = step;
            let target = if is_incoming { entered[from].as_ref()? } else { &far };
            let is_second =
                is_incoming && expansion.direction == Direction::Both && far.node.id == target.node.id;
            if target.generation != target_generation && !mutant!(ExpandIgnoresTargetGeneration) || is_second
            {
                return None;
            }
            Some(Hop {
                from,
                relationship: self.write_set.edge(relationship)?,
                node: self.write_set.node(far.node)?,
            })
        };
        Ok(steps.into_iter().filter_map(hop).collect())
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
