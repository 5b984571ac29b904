//! Checks nodes against constraints.
//!
//! A uniqueness check is an ordinary read: it is validated at the commit, so of two transactions that write the same value one aborts.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    error::{ClusterError, ErrorCode},
    graph::Cid,
    node::txn::{
        Transaction,
        commit::write_set::hash_of,
        statement::values,
        supervision::reservation::{Cost, cluster_error},
    },
    query::{Graph as _, Index, Key, Monitor as _, Node, NodeFilter, NodeId, Value, show},
    types::catalogue::Catalogue,
};

/// Passes over the nodes of a new constraint.
const PASSES_MAX: u64 = 4096;

impl Transaction {
    /// Checks the write set against the constraints.
    pub(crate) async fn check(&mut self, catalogue: &Catalogue) -> Result<(), ClusterError> {
        for constraint in catalogue.constraints().map(|rule| rule.index()).collect::<Vec<_>>() {
            let has_label = |node: &&Arc<Node>| node.labels.contains(&constraint.label);
            let mut nodes: Vec<_> = self.write_set.living_nodes().filter(has_label).cloned().collect();
            if constraint.is_unique {
                // A node that keeps its values costs a read of one partition, instead of a search of all for duplicates.
                let is_old = |node: &&Arc<Node>| self.write_set.nodes[&node.id.0].first.is_none();
                let old: BTreeSet<_> = nodes.iter().filter(is_old).map(|node| node.id.0).collect();
                let (mut before, mut memory) = (BTreeMap::new(), self.page_memory());
                for found in self.living(old).await? {
                    before.insert(found.identity, memory.node(&found)?);
                }
                nodes.retain(|node| {
                    let before = before.get(&node.id.0).and_then(|before| constraint.values_of(before));
                    before.is_none() || before != constraint.values_of(node) && !mutant!(M267)
                });
            }
            if let Some(breach) = self.breaches(&constraint, &nodes).await?.into_iter().flatten().next() {
                return Err(breach);
            }
        }
        Ok(())
    }

    /// For each node, its violation of the constraint in the graph that the transaction sees.
    pub(crate) async fn breaches(
        &mut self,
        constraint: &Index,
        nodes: &[Arc<Node>],
    ) -> Result<Vec<Option<ClusterError>>, ClusterError> {
        self.activity.reads_properties(&constraint.properties);
        let mut breaches: Vec<_> = nodes.iter().map(|node| lacking(constraint, node)).collect();
        let (mut places, mut filters) = (Vec::new(), Vec::new());
        let mut unindexed = BTreeMap::<Key, Vec<usize>>::new();
        for (place, node) in nodes.iter().enumerate() {
            if let Some(values) = unique(constraint, node) {
                let equal = constraint.properties.iter().cloned().zip(values.0.iter().cloned()).collect();
                let filter = NodeFilter { equal, ..labelled(constraint) };
                if values::filter(&filter).equal.is_empty() {
                    unindexed.entry(values).or_default().push(place);
                } else {
                    filters.push(filter);
                    places.push(place);
                }
            }
        }
        for (place, found) in places.into_iter().zip(self.nodes_like_each(&filters).await?) {
            let other = found.iter().find(|other| other.id != nodes[place].id);
            breaches[place] = other.map(|other| shared(constraint, &nodes[place], other.id));
        }
        // Lists have no index rows, and a seek for each would scan the label: one scan serves them all.
        let mut after = None;
        while !unindexed.is_empty() {
            let page = self.nodes_like(&labelled(constraint), after.as_deref()).await?;
            for other in &page.items {
                let Some(places) = unique(constraint, other).and_then(|values| unindexed.get_mut(&values))
                else {
                    continue;
                };
                for place in places.extract_if(.., |place| nodes[*place].id != other.id) {
                    breaches[place] = Some(shared(constraint, &nodes[place], other.id));
                }
            }
            after = page.resume;
            if after.is_none() {
                // Pages from the cache enter the read set.
                self.make_deferred_reads().await?;
                break;
            }
        }
        Ok(breaches)
    }

    /// Reads all nodes that a constraint covers. If their values do not fit in memory, makes several passes, each for a part of the
    /// hashes.
    pub(crate) async fn first_breach(
        &mut self,
        constraint: &Index,
    ) -> Result<Option<ClusterError>, ClusterError> {
        let mut passes = vec![(1, 0)];
        while let Some((modulus, remainder)) = passes.pop() {
            match self.first_breach_among(constraint, &|hash| hash % modulus == remainder).await {
                Ok(None) => {}
                Err(error) if error.code() == ErrorCode::TooLarge && modulus < PASSES_MAX => {
                    passes.extend((0..4).map(|part| (4 * modulus, remainder + part * modulus)));
                }
                found => return found,
            }
        }
        Ok(None)
    }

    async fn first_breach_among(
        &mut self,
        constraint: &Index,
        is_in_pass: &(dyn Fn(u64) -> bool + Sync),
    ) -> Result<Option<ClusterError>, ClusterError> {
        let (mut seen, mut after, mut memory) = (BTreeMap::new(), None, self.page_memory());
        loop {
            let page = self.scan_nodes(&labelled(constraint), after.as_deref()).await;
            let page = page.map_err(cluster_error)?;
            for node in &page.items {
                let hash = |values: &Key| {
                    values.0.iter().fold(0, |hash: u64, value| hash.rotate_left(7) ^ hash_of(value))
                };
                let values = unique(constraint, node).filter(|values| is_in_pass(hash(values)));
                if let Some(Key(values)) = &values {
                    memory
                        .add_values(&values[..], Cost { per_value: 160, per_byte: 1 })
                        .map_err(cluster_error)?;
                }
                let other = values.and_then(|values| seen.insert(values, node.id));
                let breach = lacking(constraint, node).or_else(|| Some(shared(constraint, node, other?)));
                if breach.is_some() {
                    return Ok(breach);
                }
            }
            after = page.resume;
            if after.is_none() {
                return Ok(None);
            }
        }
    }
}

/// The values that must be unique to a node.
pub(crate) fn unique(constraint: &Index, node: &Node) -> Option<Key> {
    constraint.values_of(node).filter(|_| constraint.is_unique).map(|values| Key(values.into()))
}

fn labelled(constraint: &Index) -> NodeFilter {
    NodeFilter { labels: vec![Arc::clone(&constraint.label)], ..NodeFilter::default() }
}

fn lacking(constraint: &Index, node: &Node) -> Option<ClusterError> {
    let (Index { name, label, .. }, cid) = (constraint, Cid::from_digest(node.id.0));
    let what =
        format!("constraint {name}: node {cid} has label {label} and no {}", constraint.lacking(node)?);
    Some(ClusterError::new(ErrorCode::Constraint, what))
}

fn shared(constraint: &Index, node: &Node, other: NodeId) -> ClusterError {
    let Index { name, label, properties, .. } = constraint;
    let value =
        |name: &Arc<str>| format!("{name} = {}", show(node.properties.get(name).unwrap_or(&Value::Null)));
    let values = properties.iter().map(value).collect::<Vec<_>>().join(", ");
    let [one, other] = [other.0, node.id.0].map(Cid::from_digest);
    let what = format!("constraint {name}: nodes {one} and {other} both have label {label} and {values}");
    ClusterError::new(ErrorCode::Constraint, what)
}
