//! Guards: conditions with `apoc.util.validatePredicate()`, which refuse a statement rather than filter its rows.
//!
//! A guard that reads nothing of its pattern is checked before the match. Otherwise it would depend on the data whether a forbidden
//! statement is refused.

use super::{Binder, paths::all_variables, patterns::needs_operators};
use crate::{
    Error,
    eval::function,
    parser::ast::{Expression, ExpressionKind, MapItem, Name, Pattern},
};

const VALIDATE: &str = "apoc.util.validatePredicate";

impl Binder<'_> {
    /// Checks and removes such guards, and the conditions before them that are as independent: those may switch a guard off.
    pub(super) fn check_guards(
        &mut self,
        patterns: &[Pattern],
        conditions: &mut Vec<&Expression>,
    ) -> Result<(), Error> {
        if !conditions.iter().any(|condition| condition.any(&is_validation)) {
            return Ok(());
        }
        let own = Vec::from_iter(patterns.iter().flat_map(all_variables));
        let is_guard =
            |condition: &&Expression| condition.any(&is_validation) && is_independent(condition, &own);
        let Some(last) = conditions.iter().rposition(is_guard) else { return Ok(()) };
        conditions
            .extract_if(..=last, |condition| is_independent(condition, &own))
            .try_for_each(|condition| self.filter(condition))
    }
}

fn is_validation(part: &Expression) -> bool {
    matches!(&part.kind, ExpressionKind::Function { name, .. } if name.eq_ignore_ascii_case(VALIDATE))
}

/// Whether a condition has the same value for all matches of a pattern with these variables.
fn is_independent(condition: &Expression, variables: &[Name]) -> bool {
    let is_own = |name: &str| variables.iter().any(|own| *own.text == *name);
    !needs_operators(condition)
        && !condition.any(&|part| match &part.kind {
            ExpressionKind::Variable(name) => is_own(name),
            ExpressionKind::MapProjection { variable, items } => {
                is_own(&variable.text)
                    || items.iter().any(|item| matches!(item, MapItem::Variable(name) if is_own(&name.text)))
            }
            ExpressionKind::Function { name, .. } => {
                !is_validation(part) && function(name).is_some_and(|function| function.is_volatile)
            }
            _ => false,
        })
}
