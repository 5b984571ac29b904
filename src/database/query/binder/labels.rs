//! Label expressions with dynamic terms.

use std::sync::Arc;

use super::{Binder, budget::EXPRESSION_UNITS};
use crate::{
    Error, Procedures,
    eval::Kind,
    parser::ast::{Expression, Labels},
    plan::{Expr, NewLabels, Operator, Pattern, PatternNode},
    procedures::FIND_NODES,
};

impl Binder<'_> {
    /// The condition that an entity has some labels.
    pub(super) fn label_test(&mut self, entity: &Expr, labels: &Labels) -> Result<Expr, Error> {
        if let Some(labels) = labels.to_static() {
            return Ok(Expr::Labels(entity.clone().into(), labels));
        }
        self.budget.spend(entity.size() * labels.size() * EXPRESSION_UNITS);
        self.check_budget(0)?;
        let mut all = |items: &[Labels]| {
            items.iter().map(|item| self.label_test(entity, item)).collect::<Result<_, _>>()
        };
        Ok(match labels {
            Labels::And(items) => Expr::And(all(items)?),
            Labels::Or(items) => Expr::Or(all(items)?),
            Labels::Not(inner) => Expr::Not(self.label_test(entity, inner)?.into()),
            Labels::Dynamic(term) => Expr::DynamicLabels {
                entity: entity.clone().into(),
                names: self.label_names(&term.names)?.into(),
                is_any: term.is_any,
            },
            Labels::Label(_) | Labels::Any => unreachable!("these are static"),
        })
    }

    /// The labels or the type that a clause writes.
    pub(super) fn new_labels(&mut self, labels: Option<&Labels>, at: usize) -> Result<NewLabels, Error> {
        let mut new = NewLabels::default();
        for term in labels.into_iter().flat_map(Labels::conjuncts) {
            match term {
                Labels::Label(name) => new.names.push(Arc::clone(name)),
                Labels::Dynamic(term) if !term.is_any => new.dynamic.push(self.label_names(&term.names)?),
                _ => {
                    return Err(Error::syntax(
                        "InvalidLabelExpression",
                        at,
                        "Only plain labels can be written: write :A:B or :$(names)",
                    ));
                }
            }
        }
        Ok(new)
    }

    fn label_names(&mut self, names: &Expression) -> Result<Expr, Error> {
        let (bound, kind) = self.expression(names)?;
        if kind.kind.meets(Kind::STRING.or(Kind::LIST)) {
            return Ok(bound);
        }
        let message =
            format!("A dynamic label or type is a string or a list of strings, not {}", kind.name());
        Err(Error::syntax("InvalidArgumentType", names.at, message))
    }
}

/// The planner seeks by static labels only. Where a pattern has no other start than `(n:$(label) {key: value})`, this seeks that node
/// before it.
pub(super) fn seek_by_dynamic_label(pattern: &mut Pattern, first_slot: usize) -> Option<Operator> {
    if pattern.nodes.iter().any(|node| node.is_bound || !node.labels.is_empty() && !node.equal.is_empty()) {
        return None;
    }
    let is_known = |value: &Expr| !value.is_volatile() && value.slots().iter().all(|slot| *slot < first_slot);
    let labels_of = |node: &PatternNode| {
        pattern.conditions.iter().find_map(|condition| match condition {
            Expr::DynamicLabels { entity, names, is_any: false }
                if **entity == Expr::Slot(node.slot) && is_known(names) =>
            {
                Some(Expr::clone(names))
            }
            _ => None,
        })
    };
    let mut keyed = pattern
        .nodes
        .iter_mut()
        .filter(|node| !node.equal.is_empty() && node.equal.iter().all(|(_, value)| is_known(value)));
    let (labels, node) = keyed.find_map(|node| Some((labels_of(node)?, node)))?;
    node.is_bound = true;
    Some(Operator::Procedure {
        procedure: Arc::clone(Procedures::built_in().named(FIND_NODES)?),
        arguments: vec![labels, Expr::Map(node.equal.clone())],
        columns: vec![(0, node.slot)],
        is_void: false,
    })
}
