//! What a statement would gain from a projection, as far as its text tells. A node decides by it how long to wait for one.

use super::{
    Operator, Pattern, PatternNode, SlotSet,
    predicate::{Predicate, Test},
};
use crate::EntityKind;

/// Operators beyond which a statement is not planned for a projection.
const OPERATORS_MAX: usize = 512;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[doc(hidden)]
pub enum Benefit {
    /// It matches nothing before its first write, or is too large.
    #[default]
    None,
    /// It looks a few nodes up by their keys, and writes. It has to read those from the store anyway.
    Lookups,
    /// It begins at keys or at a full-text search and takes single hops, or stops at a `LIMIT`.
    Small,
    /// It scans, or follows paths of many steps.
    Large,
}

impl Benefit {
    /// Of a plan whose patterns are not solved yet, and whose rows have at most `width` slots.
    pub(crate) fn of(plan: &[Operator], width: usize) -> Self {
        let reads = &plan[..plan.iter().position(Operator::writes).unwrap_or(plan.len())];
        if width >= SlotSet::WIDTH || reads.iter().map(Operator::size).sum::<usize>() > OPERATORS_MAX {
            return Self::None;
        }
        let is_lookup = |operator: &Operator| match operator {
            Operator::Match(pattern) => pattern.relationships.is_empty() && pattern.subqueries.is_empty(),
            Operator::SeekNumericIds { .. } => true,
            _ => matches!(operator, Operator::Filter(_) | Operator::Extend(_) | Operator::Project { .. }),
        };
        let blocks =
            |operator: &Operator| matches!(operator, Operator::Sort { .. } | Operator::Aggregate { .. });
        let stops_early = reads
            .iter()
            .take_while(|operator| !blocks(operator))
            .any(|operator| matches!(operator, Operator::Limit { .. }));
        match of_patterns(reads) {
            Self::Small if reads.len() < plan.len() && reads.iter().all(is_lookup) => Self::Lookups,
            Self::Large if stops_early => Self::Small,
            benefit => benefit,
        }
    }
}

/// The label, if a plan reads nothing of the graph but one scan of the nodes with that label.
pub(crate) fn only_scanned_label(plan: &[Operator]) -> Option<&str> {
    let [Operator::Match(pattern), rest @ ..] = plan else { return None };
    let [node] = &pattern.nodes[..] else { return None };
    let reads_more = !pattern.relationships.is_empty()
        || !pattern.subqueries.is_empty()
        || plan[0].plans().into_iter().any(|inner| of_patterns(inner) != Benefit::None)
        || of_patterns(rest) != Benefit::None;
    node.labels.first().map(|label| &**label).filter(|_| !reads_more)
}

fn of_patterns(plan: &[Operator]) -> Benefit {
    let of_operator = |operator: &Operator| {
        let own = match operator {
            Operator::Match(pattern) if is_local(pattern) => Benefit::Small,
            Operator::Match(_) => Benefit::Large,
            Operator::Procedure { procedure, .. } if procedure.text_search() == Some(EntityKind::Node) => {
                Benefit::Small
            }
            Operator::Procedure { procedure, .. } => procedure.benefit,
            _ => Benefit::None,
        };
        operator.plans().into_iter().map(|inner| of_patterns(inner)).fold(own, Benefit::max)
    };
    plan.iter().map(of_operator).max().unwrap_or_default()
}

/// Whether every node is known, keyed, or at a single hop, and one of the first two kinds exists.
fn is_local(pattern: &Pattern) -> bool {
    let is_keyed = |node: &PatternNode| {
        let names_it = |condition: &super::Expr| {
            let is_key =
                |own: &Predicate<'_>| own.slot == node.slot && matches!(own.test, Test::Equal | Test::OneOf);
            condition.as_element_ids().is_some_and(|(slot, _)| slot == node.slot)
                || !node.labels.is_empty() && Predicate::all_of(condition).iter().any(is_key)
        };
        node.is_bound
            || !node.labels.is_empty() && !node.equal.is_empty()
            || pattern.conditions.iter().any(names_it)
    };
    let is_joined =
        |place| pattern.relationships.iter().any(|edge| edge.left == place || edge.right == place);
    pattern.nodes.iter().any(is_keyed)
        && pattern.nodes.iter().enumerate().all(|(place, node)| is_joined(place) || is_keyed(node))
        && pattern.relationships.iter().all(|edge| edge.length.is_none())
}
