//! A plan in words, for EXPLAIN and PROFILE.

use std::fmt::Write as _;

use super::{
    super::{eval::show, graph::SchemaChange, syntax::ast::Shortest},
    Access, Expr, Operator, Plan,
};

/// An operator of a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// What it is called.
    pub operator: &'static str,
    /// What it works on.
    pub details: String,
    /// How many operators it is inside of.
    pub depth: usize,
    /// With PROFILE: the rows that it passed on.
    pub rows: Option<u64>,
    /// With PROFILE: what it asked of the graph, and what it got.
    pub hits: Option<u64>,
}

/// Describes a plan: its operators in order, each before those inside it.
pub(crate) fn describe(plan: &Plan, profile: Option<&[(u64, u64)]>) -> Vec<Description> {
    let mut found = Vec::new();
    describe_into(plan, 0, &mut found);
    if let Some(profile) = profile {
        for (description, (rows, hits)) in found.iter_mut().zip(profile) {
            description.rows = Some(*rows);
            description.hits = Some(*hits);
        }
    }
    found
}

fn describe_into(plan: &Plan, depth: usize, found: &mut Vec<Description>) {
    for operator in plan {
        let (name, details) = words(operator);
        found.push(Description { operator: name, details, depth, rows: None, hits: None });
        operator.plans().iter().for_each(|plan| describe_into(plan, depth + 1, found));
    }
}

fn words(operator: &Operator) -> (&'static str, String) {
    let none = String::new;
    match operator {
        Operator::Match(_) => ("Match", none()),
        Operator::ScanNodes { labels, equal, access, .. }
        | Operator::SeekNodes { labels, equal, access, .. } => {
            let details = node(labels, equal);
            match access {
                Access::All => ("AllNodesScan", details),
                Access::Label => ("NodeByLabelScan", details),
                Access::Value => ("NodeValueSeek", details),
                Access::Index(name) => ("NodeIndexSeek", format!("{details} by {name}")),
                Access::Unique(name) => ("NodeUniqueIndexSeek", format!("{details} by {name}")),
            }
        }
        Operator::Gather(gather) => {
            let details = format!("{} at the data: {}", node(&gather.labels, &[]), gather.fragment.text());
            (
                if gather.labels.is_empty() { "AllNodesScan" } else { "NodeByLabelScan" },
                details.trim_start().to_owned(),
            )
        }
        Operator::Batches { rows, .. } => ("TransactionApply", number(rows)),
        Operator::FindNodes { .. } => ("NodeByElementIdSeek", none()),
        Operator::ScanRelationships(expand) => ("RelationshipTypeScan", expand.kinds.join("|")),
        Operator::Expand(expand) if expand.into => ("Expand(Into)", expand.kinds.join("|")),
        Operator::Expand(expand) => {
            ("Expand(All)", way(&expand.kinds.join("|"), &node(&expand.labels, &expand.equal)))
        }
        Operator::ExpandMany { expand, length } => {
            let max = length.max.map_or_else(none, |max| max.to_string());
            let kinds = format!("{}*{}..{max}", expand.kinds.join("|"), length.min);
            ("VarLengthExpand", way(&kinds, &node(&expand.labels, &expand.equal)))
        }
        Operator::ShortestPath { expand, kind, .. } => {
            (if *kind == Shortest::One { "ShortestPath" } else { "AllShortestPaths" }, expand.kinds.join("|"))
        }
        Operator::Endpoints(_) => ("ProjectEndpoints", none()),
        Operator::FindEndpoint { is_start, .. } => (if *is_start { "StartNode" } else { "EndNode" }, none()),
        Operator::BindPath(_) => ("BindPath", none()),
        Operator::Filter(conditions) => ("Filter", format!("{} conditions", conditions.len())),
        Operator::Unwind { .. } => ("Unwind", none()),
        Operator::Extend(values) => ("Projection", format!("{} values", values.len())),
        Operator::Project { items, .. } => ("Projection", format!("{} columns", items.len())),
        Operator::Aggregate { keys, aggregates, .. } => {
            ("Aggregation", format!("{} keys, {} aggregates", keys.len(), aggregates.len()))
        }
        Operator::Distinct(_) => ("Distinct", none()),
        Operator::Sort { limit, .. } => (if limit.is_some() { "Top" } else { "Sort" }, none()),
        Operator::Skip(count) => ("Skip", number(count)),
        Operator::Limit { count, .. } => ("Limit", number(count)),
        Operator::Optional { .. } => ("Optional", none()),
        Operator::Rollup { .. } => ("Subquery", none()),
        Operator::Call { .. } | Operator::Perform { list: None, .. } => ("Apply", none()),
        Operator::Perform { .. } => ("Foreach", none()),
        Operator::Union(_) => ("Union", none()),
        Operator::Procedure { procedure, .. } => ("ProcedureCall", procedure.name.to_string()),
        Operator::Create(_) => ("Create", none()),
        Operator::Merge(_) => ("Merge", none()),
        Operator::Set(_) => ("Set", none()),
        Operator::Delete { detaches, .. } => (if *detaches { "DetachDelete" } else { "Delete" }, none()),
        Operator::ChangeSchema { change: SchemaChange::Create { index, .. }, is_constraint } => {
            (if *is_constraint { "CreateConstraint" } else { "CreateIndex" }, index.name.to_string())
        }
        Operator::ChangeSchema { change: SchemaChange::Drop { name, .. }, is_constraint } => {
            (if *is_constraint { "DropConstraint" } else { "DropIndex" }, name.to_string())
        }
    }
}

fn number(count: &Expr) -> String {
    if let Expr::Constant(value) = count { show(value) } else { String::new() }
}

fn way(kinds: &str, node: &str) -> String {
    if node.is_empty() { kinds.to_owned() } else { format!("{kinds} to {node}") }
}

/// `:Label(property, ..)`
fn node(labels: &[std::sync::Arc<str>], equal: &[(std::sync::Arc<str>, Expr)]) -> String {
    let mut text = String::new();
    for label in labels {
        let _ = write!(text, ":{label}");
    }
    if !equal.is_empty() {
        let names: Vec<&str> = equal.iter().map(|(name, _)| &**name).collect();
        let _ = write!(text, "({})", names.join(", "));
    }
    text
}
