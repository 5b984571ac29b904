//! Checks nodes and relationships against constraints.
//!
//! A uniqueness check is an ordinary read: it is validated at the commit, so of two transactions that write the same value one aborts.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::mvcc::Identity;
use kotoba_query::{
    Benefit, EntityKind, GraphReads as _, Index, IndexKey, Key, Node, NodeFilter, Projection, Relationship,
    RelationshipId,
};

use crate::{
    ProjectionWait, Transaction,
    constraints::{
        Constraints,
        violation::{Subject, lacking, lacking_after_write, shared, unique},
    },
    errors::{cluster_error, conflict},
    memory::Cost,
    reader::Blocks,
    values,
    write_set::{Changed, hash_of},
};

/// Passes over the nodes of a new constraint.
const PASSES_MAX: u64 = 4096;

impl Transaction {
    /// Checks the write set against the constraints. The reads of a check that a statement has made are in the read set already.
    pub async fn check(&mut self, constraints: &Constraints) -> Result<(), ClusterError> {
        let now = (constraints.version, self.timestamp());
        let Some((_, checked)) = self.write_set.checked.as_ref().filter(|(at, _)| *at == now) else {
            return self.check_among(constraints, None, |_| ()).await;
        };
        let written = self.write_set.nodes.keys().chain(self.write_set.edges.keys());
        let rest = written.filter(|identity| !checked.contains(*identity)).copied().collect();
        self.check_among(constraints, None, |constraint| constraint.is_unique = false).await?;
        self.check_among(constraints, Some(&rest), |constraint| constraint.is_required = false).await
    }

    /// Checks the uniqueness of what a statement has created. The rest waits for the commit: later statements may still complete a
    /// swap of two values, or add required properties.
    pub async fn check_statement(&mut self) -> Result<(), ClusterError> {
        let constraints = self.environment.constraints()?;
        if constraints.enforced.is_empty() {
            return Ok(());
        }
        let created = self.write_set.take_unchecked();
        self.check_among(&constraints, Some(&created), |constraint| constraint.is_required = false).await?;
        self.write_set.checked =
            (!created.is_empty()).then_some(((constraints.version, self.timestamp()), created));
        Ok(())
    }

    /// Checks some entities of the write set or all, against what `relax` leaves of each constraint.
    async fn check_among(
        &mut self,
        constraints: &Constraints,
        only: Option<&BTreeSet<Identity>>,
        relax: impl Fn(&mut Index) + Send,
    ) -> Result<(), ClusterError> {
        let (all_nodes, all_edges) =
            (living(&self.write_set.nodes, only), living(&self.write_set.edges, only));
        let labels = BTreeSet::from_iter(
            all_nodes.chunk_by(|one, next| one.labels == next.labels).flat_map(|alike| &alike[0].labels),
        );
        for (kind, constraint) in &constraints.enforced {
            if *kind == EntityKind::Node && !labels.contains(&constraint.label) {
                continue;
            }
            let mut constraint = constraint.clone();
            relax(&mut constraint);
            if *kind == EntityKind::Relationship {
                let edges =
                    Vec::from_iter(all_edges.iter().filter(|edge| edge.kind == constraint.label).cloned());
                let breaches = Box::pin(self.edge_violations(&constraint, &edges)).await?;
                breaches.into_iter().flatten().next().map_or(Ok(()), Err)?;
                continue;
            }
            let mut nodes = Vec::from_iter(
                all_nodes.iter().filter(|node| node.labels.contains(&constraint.label)).cloned(),
            );
            if constraint.is_unique {
                self.retain_changed_keys(&constraint, &mut nodes).await?;
            }
            if let Some(breach) = self.breaches(&constraint, &nodes).await?.into_iter().flatten().next() {
                return Err(breach);
            }
        }
        Ok(())
    }

    /// A node that keeps its key costs a read of one partition at most, instead of a search of all for duplicates.
    async fn retain_changed_keys(
        &mut self,
        constraint: &Index,
        nodes: &mut Vec<Arc<Node>>,
    ) -> Result<(), ClusterError> {
        if let Some(snapshot) = self.writer_projection() {
            let is_kept = |node: &mut Arc<Node>| {
                snapshot.projection.has_same_key(node, &constraint.label, &constraint.properties)
            };
            self.record_nodes(Vec::from_iter(nodes.extract_if(.., is_kept).map(|node| node.id.0)));
        }
        let old = Vec::from_iter(
            nodes.iter().map(|node| node.id.0).filter(|node| !self.write_set.has_created(node)),
        );
        let mut stored = old.iter().zip(self.stored_nodes(&old, Blocks::Wanted).await?).peekable();
        nodes.retain(|node| {
            let before = stored.next_if(|(id, _)| **id == node.id.0).and_then(|(_, before)| before);
            let before = before.as_ref().and_then(|before| constraint.values_of(&before.node));
            before.is_none() || before != constraint.values_of(node) && !mutant!(UniqueCheckSkipsUpdates)
        });
        Ok(())
    }

    /// For each node, its violation of the constraint in the graph that the transaction sees.
    pub async fn breaches(
        &mut self,
        constraint: &Index,
        nodes: &[Arc<Node>],
    ) -> Result<Vec<Option<ClusterError>>, ClusterError> {
        self.supervisor.reads_properties(&constraint.properties);
        let mut breaches: Vec<_> =
            nodes.iter().map(|node| lacking_after_write(constraint, Subject::Node(node))).collect();
        let (mut places, mut filters) = (Vec::new(), Vec::new());
        let mut unindexed = BTreeMap::<Key, Vec<usize>>::new();
        for (place, node) in nodes.iter().enumerate() {
            if let Some(values) = unique(constraint, Subject::Node(node)) {
                let filter = having(constraint, &values);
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
            breaches[place] = other.map(|other| shared(constraint, Subject::Node(&nodes[place]), other.id.0));
        }
        // Lists have no index rows, and a seek for each would scan the label: one scan serves them all.
        let mut after = None;
        while !unindexed.is_empty() {
            let page = self.nodes_like(&labelled(constraint), after.as_deref()).await?;
            for other in &page.items {
                let Some(places) =
                    unique(constraint, Subject::Node(other)).and_then(|values| unindexed.get_mut(&values))
                else {
                    continue;
                };
                for place in places.extract_if(.., |place| nodes[*place].id != other.id) {
                    breaches[place] = Some(shared(constraint, Subject::Node(&nodes[place]), other.id.0));
                }
            }
            after = page.resume;
            if after.is_none() {
                break;
            }
        }
        Ok(breaches)
    }

    /// Likewise for relationships. The store has no index of their values, so without the projection's this scans the type.
    pub async fn edge_violations(
        &mut self,
        constraint: &Index,
        edges: &[Arc<Relationship>],
    ) -> Result<Vec<Option<ClusterError>>, ClusterError> {
        let mut breaches: Vec<_> =
            edges.iter().map(|edge| lacking_after_write(constraint, Subject::Edge(edge))).collect();
        let mut places = BTreeMap::<Key, Vec<usize>>::new();
        for (place, edge) in edges.iter().enumerate() {
            if let Some(values) = unique(constraint, Subject::Edge(edge)) {
                places.entry(values).or_default().push(place);
            }
        }
        if places.is_empty() {
            return Ok(breaches);
        }
        self.supervisor.reads_properties(&constraint.properties);
        let mut note = |values: &Key, other: Identity| {
            for place in places.get(values).into_iter().flatten().filter(|place| edges[**place].id.0 != other)
            {
                breaches[*place]
                    .get_or_insert_with(|| shared(constraint, Subject::Edge(&edges[*place]), other));
            }
        };
        let mut note_all = |others: &mut dyn Iterator<Item = &Arc<Relationship>>| {
            for other in others {
                unique(constraint, Subject::Edge(other)).inspect(|values| note(values, other.id.0));
            }
        };
        let (tag, properties) = (Some(Arc::clone(&constraint.label)), constraint.properties.clone());
        let index = IndexKey { kind: EntityKind::Relationship, tag, properties };
        let Some(projection) = self.projection_with(&index).await else {
            let (kinds, mut after) = ([Arc::clone(&constraint.label)], None);
            loop {
                let page = self.scan_relationships(&kinds, after.as_deref()).await.map_err(cluster_error)?;
                note_all(&mut page.items.iter());
                after = page.resume;
                if after.is_none() {
                    return Ok(breaches);
                }
            }
        };
        // The projection may be later than the transaction. Where that matters, validation finds the write between them.
        note_all(&mut self.write_set.living_edges());
        let mut duplicates = Vec::new();
        for values in places.keys() {
            self.record_edge_seek(&values::filter(&having(constraint, values)));
            let others = projection.identities_with(&index, &values.0).into_iter();
            duplicates.extend(
                others.filter(|other| !self.write_set.edges.contains_key(other)).map(|other| (values, other)),
            );
        }
        // A duplicate that the snapshot lacks is a conflict: after a retry the transaction may not create its own.
        let named = Vec::from_iter(duplicates.iter().map(|(_, other)| (None, RelationshipId(*other))));
        for ((values, other), seen) in duplicates.iter().zip(self.edges_named(&named).await?) {
            if seen.and_then(|edge| unique(constraint, Subject::Edge(&edge))).as_ref() != Some(*values) {
                return Err(conflict());
            }
            note(values, *other);
        }
        Ok(breaches)
    }

    /// A projection at the start timestamp or a later one, without the transaction's writes, if it has an index.
    async fn projection_with(&self, index: &IndexKey) -> Option<Arc<Projection>> {
        if !self.can_use_projection() {
            return None;
        }
        let snapshot = self
            .environment
            .await_projection(self.timestamp(), ProjectionWait::Statement(Benefit::Large))
            .await?;
        if snapshot.projection.index(index).is_none() {
            self.environment.want_indexes(std::slice::from_ref(index));
            return None;
        }
        Some(Arc::clone(&snapshot.projection))
    }

    /// Reads all entities that a constraint covers. If their values do not fit in memory, makes several passes, each for a part of the
    /// hashes.
    pub async fn first_violation(
        &mut self,
        kind: EntityKind,
        constraint: &Index,
    ) -> Result<Option<ClusterError>, ClusterError> {
        let mut passes = vec![(1, 0)];
        while let Some((modulus, remainder)) = passes.pop() {
            match self.first_violation_among(kind, constraint, &|hash| hash % modulus == remainder).await {
                Ok(None) => {}
                Err(error) if error.code() == ErrorCode::TooLarge && modulus < PASSES_MAX => {
                    passes.extend((0..4).map(|part| (4 * modulus, remainder + part * modulus)));
                }
                found => return found,
            }
        }
        Ok(None)
    }

    async fn first_violation_among(
        &mut self,
        kind: EntityKind,
        constraint: &Index,
        is_in_pass: &(dyn Fn(u64) -> bool + Sync),
    ) -> Result<Option<ClusterError>, ClusterError> {
        let (mut seen, mut after, mut memory) = (BTreeMap::new(), None, self.page_memory());
        loop {
            let (nodes, edges);
            let subjects: Vec<_> = if kind == EntityKind::Node {
                let page =
                    self.scan_nodes(&labelled(constraint), after.as_deref()).await.map_err(cluster_error)?;
                (nodes, after) = (page.items, page.resume);
                nodes.iter().map(|node| Subject::Node(node)).collect()
            } else {
                let kinds = [Arc::clone(&constraint.label)];
                let page = self.scan_relationships(&kinds, after.as_deref()).await.map_err(cluster_error)?;
                (edges, after) = (page.items, page.resume);
                edges.iter().map(|edge| Subject::Edge(edge)).collect()
            };
            for subject in subjects {
                let hash = |values: &Key| {
                    values.0.iter().fold(0, |hash: u64, value| hash.rotate_left(7) ^ hash_of(value))
                };
                let values = unique(constraint, subject).filter(|values| is_in_pass(hash(values)));
                if let Some(Key(values)) = &values {
                    memory
                        .add_values(&values[..], Cost { per_value: 160, per_byte: 1 })
                        .map_err(cluster_error)?;
                }
                let other = values.and_then(|values| seen.insert(values, subject.identity()));
                let breach =
                    lacking(constraint, subject).or_else(|| Some(shared(constraint, subject, other?)));
                if breach.is_some() {
                    return Ok(breach);
                }
            }
            if after.is_none() {
                return Ok(None);
            }
        }
    }
}

fn living<T>(changes: &BTreeMap<Identity, Changed<T>>, only: Option<&BTreeSet<Identity>>) -> Vec<Arc<T>> {
    match only {
        None => changes.values().filter_map(|changed| changed.now.clone()).collect(),
        Some(only) => only.iter().filter_map(|identity| changes.get(identity)?.now.clone()).collect(),
    }
}

fn labelled(constraint: &Index) -> NodeFilter {
    NodeFilter { labels: vec![Arc::clone(&constraint.label)], ..NodeFilter::default() }
}

fn having(constraint: &Index, values: &Key) -> NodeFilter {
    let equal = constraint.properties.iter().cloned().zip(values.0.iter().cloned()).collect();
    NodeFilter { equal, ..labelled(constraint) }
}
