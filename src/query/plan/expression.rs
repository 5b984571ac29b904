//! Expressions without names.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    super::{
        eval::Function,
        syntax::ast::{Arithmetic, Comparison, LabelExpression, Quantifier, TextTest},
        value::Value,
    },
    Slot,
};

/// An expression that a row's values, the parameters and nothing else decide. What asks the graph is done by operators
/// before it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Expr {
    Constant(Value),
    Slot(Slot),
    /// Whether a bound variable of a pattern is a node that exists.
    IsNode(Slot),
    Parameter(Arc<str>),
    List(Vec<Expr>),
    Map(Vec<(Arc<str>, Expr)>),
    MapProjection(Box<Expr>, Vec<ProjectedEntry>),
    Property(Box<Expr>, Arc<str>),
    Index(Box<Expr>, Box<Expr>),
    Slice(Box<Expr>, Option<Box<Expr>>, Option<Box<Expr>>),
    Labels(Box<Expr>, LabelExpression),
    Or(Vec<Expr>),
    Xor(Vec<Expr>),
    And(Vec<Expr>),
    Not(Box<Expr>),
    Comparison(Box<Expr>, Vec<(Comparison, Expr)>),
    Arithmetic(Box<Expr>, Vec<(Arithmetic, Expr)>),
    Negate(Box<Expr>),
    Plus(Box<Expr>),
    IsNull(Box<Expr>),
    Text(TextTest, Box<Expr>, Box<Expr>),
    In(Box<Expr>, Box<Expr>),
    Case {
        subject: Option<Box<Expr>>,
        branches: Vec<(Expr, Expr)>,
        other: Option<Box<Expr>>,
    },
    Call(&'static Function, Vec<Expr>),
    /// A function of the temporal types.
    Temporal(Arc<str>, Vec<Expr>),
    Comprehension {
        slot: Slot,
        list: Box<Expr>,
        condition: Option<Box<Expr>>,
        map: Option<Box<Expr>>,
    },
    Quantifier {
        kind: Quantifier,
        slot: Slot,
        list: Box<Expr>,
        condition: Box<Expr>,
    },
    Reduce {
        accumulator: Slot,
        start: Box<Expr>,
        slot: Slot,
        list: Box<Expr>,
        step: Box<Expr>,
    },
}

/// What a map projection takes along.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ProjectedEntry {
    All,
    Entry(Arc<str>, Expr),
}

impl Expr {
    pub(crate) const NULL: Self = Self::Constant(Value::Null);

    /// `slot.name = value`
    pub(crate) fn property_equals(slot: Slot, name: Arc<str>, value: Self) -> Self {
        Self::Comparison(
            Self::Property(Self::Slot(slot).into(), name).into(),
            vec![(Comparison::Equal, value)],
        )
    }

    /// The number of expressions in it, itself included.
    pub(crate) fn size(&self) -> usize {
        let mut size = 1;
        self.each_child(&mut |child| size += child.size());
        size
    }

    /// The slots that it reads, without those that it fills itself.
    pub(crate) fn slots(&self) -> BTreeSet<Slot> {
        let mut slots = BTreeSet::new();
        self.add_slots(&mut slots);
        slots
    }

    fn add_slots(&self, slots: &mut BTreeSet<Slot>) {
        if let Self::Slot(slot) | Self::IsNode(slot) = self {
            slots.insert(*slot);
        }
        self.each_child(&mut |child| child.add_slots(slots));
        match self {
            Self::Comprehension { slot, .. } | Self::Quantifier { slot, .. } => {
                slots.remove(slot);
            }
            Self::Reduce { accumulator, slot, .. } => {
                slots.remove(accumulator);
                slots.remove(slot);
            }
            _ => {}
        }
    }

    /// Whether two evaluations may differ.
    pub(crate) fn is_volatile(&self) -> bool {
        let mut found = matches!(self, Self::Call(function, _) if function.is_volatile);
        self.each_child(&mut |child| found = found || child.is_volatile());
        found
    }

    pub(crate) fn each_child(&self, visit: &mut dyn FnMut(&Self)) {
        match self {
            Self::Constant(_) | Self::Slot(_) | Self::IsNode(_) | Self::Parameter(_) => {}
            Self::List(items) | Self::Or(items) | Self::Xor(items) | Self::And(items) => {
                items.iter().for_each(visit);
            }
            Self::Call(_, arguments) | Self::Temporal(_, arguments) => arguments.iter().for_each(visit),
            Self::Map(entries) => entries.iter().for_each(|(_, value)| visit(value)),
            Self::MapProjection(base, entries) => {
                visit(base);
                for entry in entries {
                    if let ProjectedEntry::Entry(_, value) = entry {
                        visit(value);
                    }
                }
            }
            Self::Property(inner, _)
            | Self::Labels(inner, _)
            | Self::Not(inner)
            | Self::Negate(inner)
            | Self::Plus(inner)
            | Self::IsNull(inner) => visit(inner),
            Self::Index(left, right) | Self::Text(_, left, right) | Self::In(left, right) => {
                visit(left);
                visit(right);
            }
            Self::Slice(list, from, to) => {
                visit(list);
                from.iter().chain(to).for_each(|bound| visit(bound));
            }
            Self::Comparison(first, rest) => {
                visit(first);
                rest.iter().for_each(|(_, operand)| visit(operand));
            }
            Self::Arithmetic(first, rest) => {
                visit(first);
                rest.iter().for_each(|(_, operand)| visit(operand));
            }
            Self::Case { subject, branches, other } => {
                subject.iter().chain(other).for_each(|part| visit(part));
                for (condition, value) in branches {
                    visit(condition);
                    visit(value);
                }
            }
            Self::Comprehension { list, condition, map, .. } => {
                visit(list);
                condition.iter().chain(map).for_each(|part| visit(part));
            }
            Self::Quantifier { list, condition, .. } => {
                visit(list);
                visit(condition);
            }
            Self::Reduce { start, list, step, .. } => {
                [start, list, step].into_iter().for_each(|part| visit(part));
            }
        }
    }
}
