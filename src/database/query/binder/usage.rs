//! Collects what a statement's [notifications](crate::Notification) may be about.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    sync::Arc,
};

use super::clauses::{are_simultaneous, named_target};
use crate::{
    NameKind,
    model::notification::{Findings, NAMES_MAX, NameUse},
    parser::ast::{Expression, ExpressionKind, Labels, SetItem},
    plan::Pattern,
};

#[derive(Debug, Default)]
pub(super) struct Usage {
    pub(super) findings: RefCell<Findings>,
    /// Set from the first clause that writes, which may bring new names, and inside procedures that are written in Cypher.
    pub(super) is_muted: Cell<bool>,
}

impl Usage {
    pub(super) fn add_name(&self, kind: NameKind, name: &Arc<str>, at: usize) {
        let names = &mut self.findings.borrow_mut().names;
        let is_new = || names.iter().all(|known| known.kind != kind || known.name != *name);
        if !self.is_muted.get() && names.len() < NAMES_MAX && is_new() {
            names.push(NameUse { kind, name: Arc::clone(name), at });
        }
    }

    pub(super) fn add_labels(&self, kind: NameKind, labels: &Labels, at: usize) {
        match labels {
            Labels::Label(name) => self.add_name(kind, name, at),
            Labels::Not(inner) => self.add_labels(kind, inner, at),
            Labels::And(items) | Labels::Or(items) => {
                items.iter().for_each(|item| self.add_labels(kind, item, at));
            }
            Labels::Any | Labels::Dynamic(_) => {}
        }
    }

    /// Notes an assignment that reads a property which an earlier one of its group assigns. It gets the old value.
    pub(super) fn add_assignments(&self, items: &[SetItem]) {
        for group in items.chunk_by(are_simultaneous) {
            let mut assigned = BTreeSet::new();
            for (entity, name, value) in group.iter().filter_map(named_target) {
                value.any(&|part: &Expression| {
                    let ExpressionKind::Property(owner, name) = &part.kind else { return false };
                    let is_stale = assigned.contains(name) && **owner == *entity;
                    if is_stale {
                        self.findings
                            .borrow_mut()
                            .old_value
                            .get_or_insert_with(|| (owner.at, Arc::clone(name)));
                    }
                    is_stale
                });
                assigned.insert(name);
            }
        }
    }

    /// Notes a cartesian product: a pattern without conditions in which two parts begin neither at a known entity nor at a value.
    pub(super) fn add_pattern(&self, pattern: &Pattern, at: usize) {
        if self.is_muted.get() || !pattern.conditions.is_empty() || !pattern.subqueries.is_empty() {
            return;
        }
        let mut parts = Vec::from_iter(0..pattern.nodes.len());
        for edge in &pattern.relationships {
            let (kept, merged) = (parts[edge.left], parts[edge.right]);
            parts.iter_mut().filter(|part| **part == merged).for_each(|part| *part = kept);
        }
        let nodes = (0..).zip(&pattern.nodes).filter(|(_, node)| node.is_bound || !node.equal.is_empty());
        let edges = pattern.relationships.iter().filter(|edge| edge.is_bound || !edge.properties.is_empty());
        let anchored = Vec::from_iter(
            nodes.map(|(node, _)| node).chain(edges.map(|edge| edge.left)).map(|node| parts[node]),
        );
        parts.retain(|part| !anchored.contains(part));
        if parts.iter().any(|part| *part != parts[0]) {
            self.findings.borrow_mut().cartesian_product.get_or_insert(at);
        }
    }
}
