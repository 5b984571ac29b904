//! Finds the hops on a store whose nodes or relationships are used only by identity. The graph need not fetch their contents.

use crate::{
    model::requests::Unread,
    plan::{Expand, Operator, Rollup, Slot},
};

/// The statement must not write.
pub(crate) fn find_unread(plan: &mut [Operator]) {
    mark(plan, true);
}

fn mark(plan: &mut [Operator], is_output_read: bool) {
    let mut rest = plan;
    while let [operator, later @ ..] = rest {
        let is_unread = |slot| !is_read(slot, later, is_output_read);
        let has_no_properties = |expand: &Expand| {
            expand.properties.is_empty()
                && expand.each.is_empty()
                && expand.route.is_none()
                && is_unread(expand.relationship)
        };
        match operator {
            Operator::Expand(expand) => {
                expand.unread = Unread { properties: has_no_properties(expand), nodes: is_unread(expand.to) };
            }
            Operator::ScanRelationships(expand) => {
                let nodes = is_unread(expand.from) && is_unread(expand.to);
                expand.unread = Unread { properties: has_no_properties(expand), nodes };
            }
            Operator::ExpandMany { expand, .. } => expand.unread.properties = has_no_properties(expand),
            Operator::Rollup { plan, kind: Rollup::Exists | Rollup::Count, .. } => mark(plan, false),
            operator => operator.plans_mut().into_iter().for_each(|plan| mark(plan, true)),
        }
        rest = later;
    }
}

/// Whether some operators may read more of the entity in a slot than its identity.
fn is_read(slot: Slot, operators: &[Operator], is_output_read: bool) -> bool {
    for operator in operators {
        if operator.expressions().iter().any(|expr| expr.slots().contains(&slot)) {
            return true;
        }
        match operator {
            Operator::Project { keep, .. } | Operator::Aggregate { keep, .. } if *keep <= slot => {
                return false;
            }
            Operator::ExpandMany { expand, .. } if expand.from == slot => return true,
            Operator::Expand(_)
            | Operator::ExpandMany { .. }
            | Operator::ScanNodes { .. }
            | Operator::SeekNodes { .. }
            | Operator::Unwind { .. } => {}
            operator if operator.is_relational() => {}
            _ => return true,
        }
    }
    is_output_read
}
