//! Expands many nodes by one hop: one request per cluster node for their relationships, and another for the far nodes.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    lookup::Living,
    requests::PartitionRead,
    scan::{Part, resumed},
};
use crate::{
    error::ClusterError,
    graph::{
        Cid,
        mvcc::{Ends, Identity, ReadOp},
    },
    node::txn::{
        Transaction,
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
    pub(crate) async fn hops(
        &mut self,
        expansion: &Expansion,
        after: Option<&[u8]>,
    ) -> Result<Page<Hop>, ClusterError> {
        let mut rest = after.map_or_else(|| Ok(self.first_parts(expansion)), resumed)?;
        let (kinds, mut steps) =
            (Vec::from_iter(expansion.kinds.iter().map(ToString::to_string)), Vec::new());
        let mut memory = self.page_memory();
        if rest.parts() > 0 {
            steps = self.ask_steps(&expansion.from, &kinds, &mut rest, &mut memory).await?;
        }
        let mut items = self.follow(expansion, steps).await?;
        let is_last = rest.parts() == 0;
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

    /// The partitions that may have relationships of the nodes.
    fn first_parts(&self, expansion: &Expansion) -> Rest {
        let (mut rest, mut leaving) = (Rest::default(), BTreeMap::<PartitionId, Vec<usize>>::new());
        let stored =
            expansion.from.iter().enumerate().filter(|(_, node)| !self.write_set.has_created(&node.0));
        for (from, node) in stored {
            if expansion.direction != Direction::In {
                leaving
                    .entry(self.shell.partition_of_node(&Cid::from_digest(node.0)))
                    .or_default()
                    .push(from);
            }
            if expansion.direction != Direction::Out {
                rest.entered.push(from);
            }
        }
        rest.leaving =
            leaving.into_iter().map(|(partition, places)| (Part::whole(partition), places)).collect();
        if !rest.entered.is_empty() {
            rest.entering = self.shell.partitions().map(Part::whole).collect();
        }
        rest
    }

    /// Reads one page from each remaining partition.
    async fn ask_steps(
        &mut self,
        from: &[NodeId],
        kinds: &[String],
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
                if !mutant!(M286) || answer.resume.is_none() || part.after.is_none() {
                    part.after = answer.resume;
                }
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
            steps.iter().map(|step| step.far).chain(entered.iter().map(|node| node.0)).collect();
        let mut far = self.stored_nodes(&ids).await?;
        let entered = far.split_off(steps.len());
        let hop = |(Step { from, is_incoming, relationship, target_generation, .. }, far): (
            Step,
            Option<Living>,
        )| {
            let far = far?;
            let target = if is_incoming { entered[from].as_ref()? } else { &far };
            let is_second =
                is_incoming && expansion.direction == Direction::Both && far.node.id == target.node.id;
            if target.generation != target_generation && !mutant!(M250) || is_second {
                return None;
            }
            Some(Hop {
                from,
                relationship: self.write_set.edge(relationship)?,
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
