//! The operators of a projection in words.

use super::{
    Access, IndexOrder, Projected, Scan, Seek,
    describe::{BY_IDENTITY, hop, label_list, node_access},
    printer::{Printer, join, name},
};
use crate::model::schema::EntityKind;

/// Ends the details of an operator at which a match begins.
const SOURCE: &str = " in the projection";

/// An operator's name and arguments.
pub(super) fn words(operator: &Projected, print: &Printer) -> (&'static str, String) {
    match operator {
        Projected::Scan(scan) => {
            let title = match (scan.kind, scan.only_counts) {
                (EntityKind::Node, true) => "NodeCountFromCountStore",
                (EntityKind::Node, false) if scan.tags.is_empty() => "AllNodesScan",
                (EntityKind::Node, false) => "NodeByLabelScan",
                (EntityKind::Relationship, true) => "RelationshipCountFromCountStore",
                (EntityKind::Relationship, false) => "RelationshipTypeScan",
            };
            (title, scanned(scan, print) + if scan.is_sorted { BY_IDENTITY } else { "" } + SOURCE)
        }
        Projected::Seek(seek) => {
            let (title, details) = sought(seek, print);
            (title, details + SOURCE)
        }
        Projected::Endpoints(expand) => ("ProjectEndpoints", hop(print, expand, None)),
        Projected::Expand(traversal) => {
            let title = match (&traversal.closing, traversal.expand.into, traversal.only_counts) {
                (Some(_), ..) => "Expand(Intersect)",
                (None, true, _) => "Expand(Into)",
                (None, false, true) => "Expand(Degree)",
                (None, false, false) => "Expand(All)",
            };
            let hops = std::iter::once(&traversal.expand).chain(traversal.closing.as_deref());
            (title, join(hops.map(|expand| hop(print, expand, None)), ", "))
        }
        Projected::Reach(expand, length) => ("VarLengthExpand(BFS)", hop(print, expand, Some(*length))),
        Projected::Walk(expand, length) => ("VarLengthExpand", hop(print, expand, Some(*length))),
        Projected::Shortest(expand, length) => ("ShortestPath", hop(print, expand, Some(*length))),
    }
}

fn scanned(scan: &Scan, print: &Printer) -> String {
    match scan.kind {
        EntityKind::Node => format!("({}{})", print.slot(scan.slot), label_list(&scan.tags)),
        EntityKind::Relationship => {
            let colon = if scan.tags.is_empty() { "" } else { ":" };
            format!(
                "()-[{}{colon}{}]-()",
                print.slot(scan.slot),
                join(scan.tags.iter().map(|tag| name(tag)), "|")
            )
        }
    }
}

fn sought(seek: &Seek, print: &Printer) -> (&'static str, String) {
    let equalities = seek.keys.iter().zip(&seek.values).enumerate().map(|(place, (key, value))| {
        let test = if seek.is_one_of && place + 1 == seek.keys.len() { "IN" } else { "=" };
        format!("{} {test} {}", print.expr(key), print.expr(value))
    });
    let mut conditions: Vec<String> = equalities.collect();
    let mut order = String::new();
    if let Some(index) = &seek.index
        && let Some(next) = index.key.properties.get(seek.keys.len())
    {
        let next = format!("{}.{}", print.slot(seek.scan.slot), name(next));
        let bounds = [(">=", &index.lower), ("<=", &index.upper), ("STARTS WITH", &index.prefix)].into_iter();
        conditions.extend(
            bounds.filter_map(|(test, bound)| Some(format!("{next} {test} {}", print.expr(bound.as_ref()?)))),
        );
        order = index.order.map_or(order, |order| {
            format!(" ORDER BY {next}{}", if order == IndexOrder::Descending { " DESC" } else { "" })
        });
    }
    if let Some(range) = &seek.range {
        order = format!(
            "{order}, or a short range of {}.{}",
            print.slot(seek.scan.slot),
            name(&range.key.properties[0])
        );
    }
    let word = if conditions.is_empty() { "" } else { " WHERE " };
    let details =
        format!("{}{word}{}{order}", scanned(&seek.scan, print), join(conditions.into_iter(), " AND "));
    let Some(index) = &seek.index else { return ("ValueHashJoin", details) };
    let (of_nodes, details) = node_access(&index.access, details);
    let title = match (seek.scan.kind, index.bounds().next().is_some(), seek.keys.is_empty()) {
        (EntityKind::Node, true, _) => "NodeIndexSeekByRange",
        (EntityKind::Node, false, true) => "NodeIndexScan",
        (EntityKind::Node, false, false) if index.access == Access::Value => "NodeIndexSeek",
        (EntityKind::Node, false, false) => of_nodes,
        (EntityKind::Relationship, true, _) => "RelationshipIndexSeekByRange",
        (EntityKind::Relationship, false, true) => "RelationshipIndexScan",
        (EntityKind::Relationship, false, false) => "RelationshipIndexSeek",
    };
    (title, details)
}
