//! Conditions on one property of one entity, which an index can serve.

use std::sync::Arc;

use super::{Expr, Slot};
use crate::parser::ast::{Comparison, TextTest};

/// `slot.property <test> value`, where the value does not read the slot.
#[derive(Clone, Copy, Debug)]
pub(super) struct Predicate<'e> {
    pub(super) slot: Slot,
    pub(super) property: &'e Arc<str>,
    pub(super) test: Test,
    pub(super) value: &'e Expr,
    /// The predicate says all that its condition does.
    pub(super) is_whole: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Test {
    Equal,
    OneOf,
    /// `>` or `>=`.
    Above,
    /// `<` or `<=`.
    Below,
    StartsWith,
    IsNotNull,
}

impl<'e> Predicate<'e> {
    /// The predicates that follow from a condition. `a.x = b.y` has one for each side.
    pub(super) fn all_of(condition: &'e Expr) -> Vec<Self> {
        static NULL: Expr = Expr::NULL;
        let mut found = Vec::new();
        let mut add = |subject: &'e Expr, test, value: &'e Expr, is_whole| {
            if let Some((slot, property)) = subject.as_property()
                && !value.is_volatile()
                && !value.slots().contains(&slot)
            {
                found.push(Self { slot, property, test, value, is_whole });
            }
        };
        match condition.without_speculation() {
            Expr::Comparison(first, rest) => {
                let lefts = std::iter::once(&**first).chain(rest.iter().map(|(_, operand)| operand));
                for (left, (comparison, right)) in lefts.zip(rest) {
                    let (forwards, backwards) = match comparison {
                        Comparison::Equal => (Test::Equal, Test::Equal),
                        Comparison::Less | Comparison::LessOrEqual => (Test::Below, Test::Above),
                        Comparison::Greater | Comparison::GreaterOrEqual => (Test::Above, Test::Below),
                        Comparison::NotEqual => continue,
                    };
                    add(left, forwards, right, rest.len() == 1);
                    add(right, backwards, left, rest.len() == 1);
                }
            }
            Expr::In(item, list) => add(item, Test::OneOf, list, true),
            Expr::Text(TextTest::StartsWith, text, prefix) => add(text, Test::StartsWith, prefix, true),
            Expr::Not(inner) => {
                if let Expr::IsNull(subject) = &**inner {
                    add(subject, Test::IsNotNull, &NULL, true);
                }
            }
            _ => {}
        }
        found
    }
}
