//! The privilege that a query needs.

use crate::{
    Privilege,
    plan::{Operator, Plan},
};

/// The highest of its operators. One without operators is taken for a read.
pub(super) fn of_query(plan: &Plan) -> Privilege {
    let is_call = matches!(plan.first(), Some(Operator::Procedure { .. }));
    let lowest = if is_call { Privilege::OwnAccount } else { Privilege::Read };
    plan.iter().map(of_operator).fold(lowest, Privilege::max)
}

fn of_operator(operator: &Operator) -> Privilege {
    let own = match operator {
        Operator::Procedure { procedure, .. } => procedure.privilege(),
        _ if operator.writes() => Privilege::Write,
        // It only transforms the rows of other operators.
        _ if operator.is_relational() => Privilege::OwnAccount,
        _ => Privilege::Read,
    };
    operator.children().map(of_operator).fold(own, Privilege::max)
}
