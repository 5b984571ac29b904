//! Bound expressions, in which slots replace names.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    eval::Function,
    model::{value::Value, value_type::TypeUnion},
    parser::ast::{Arithmetic, Comparison, LabelExpression, Quantifier, TextTest},
    plan::Slot,
};

/// An expression that depends only on its row and the parameters. Earlier operators do all graph reads.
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
    /// Whether an entity has all of some labels that are computed, or any of them.
    DynamicLabels {
        entity: Box<Expr>,
        names: Box<Expr>,
        is_any: bool,
    },
    IsType(Box<Expr>, TypeUnion),
    Or(Vec<Expr>),
    Xor(Vec<Expr>),
    And(Vec<Expr>),
    Not(Box<Expr>),
    Comparison(Box<Expr>, Vec<(Comparison, Expr)>),
    Arithmetic(Box<Expr>, Vec<(Arithmetic, Expr)>),
    Negate(Box<Expr>),
    Plus(Box<Expr>),
    /// A part of a condition that is evaluated before its pattern is complete. Where it fails on the data, it has this truth instead.
    Speculative(Box<Expr>, Option<bool>),
    /// That condition again, on a complete match. It is evaluated only after some speculation has failed.
    Recheck(Box<Expr>),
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

/// An entry of a map projection.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ProjectedEntry {
    All,
    Entry(Arc<str>, Expr),
}

/// Visits the operands of an expression, shared or mutable.
macro_rules! each_child {
    ($expr:expr, $visit:ident, $iter:ident) => {
        match $expr {
            Expr::Constant(_) | Expr::Slot(_) | Expr::IsNode(_) | Expr::Parameter(_) => {}
            Expr::List(items) | Expr::Or(items) | Expr::Xor(items) | Expr::And(items) => {
                items.$iter().for_each(|item| $visit(item));
            }
            Expr::Call(_, arguments) | Expr::Temporal(_, arguments) => {
                arguments.$iter().for_each(|item| $visit(item))
            }
            Expr::Map(entries) => entries.$iter().for_each(|(_, value)| $visit(value)),
            Expr::MapProjection(base, entries) => {
                $visit(base);
                for entry in entries {
                    if let ProjectedEntry::Entry(_, value) = entry {
                        $visit(value);
                    }
                }
            }
            Expr::Property(inner, _)
            | Expr::Labels(inner, _)
            | Expr::IsType(inner, _)
            | Expr::Not(inner)
            | Expr::Negate(inner)
            | Expr::Plus(inner)
            | Expr::Speculative(inner, _)
            | Expr::Recheck(inner)
            | Expr::IsNull(inner) => $visit(inner),
            Expr::DynamicLabels { entity: left, names: right, .. }
            | Expr::Index(left, right)
            | Expr::Text(_, left, right)
            | Expr::In(left, right) => {
                $visit(left);
                $visit(right);
            }
            Expr::Slice(list, from, to) => {
                $visit(list);
                from.$iter().chain(to).for_each(|bound| $visit(bound));
            }
            Expr::Comparison(first, rest) => {
                $visit(first);
                rest.$iter().for_each(|(_, operand)| $visit(operand));
            }
            Expr::Arithmetic(first, rest) => {
                $visit(first);
                rest.$iter().for_each(|(_, operand)| $visit(operand));
            }
            Expr::Case { subject, branches, other } => {
                subject.$iter().chain(other).for_each(|part| $visit(part));
                for (condition, value) in branches {
                    $visit(condition);
                    $visit(value);
                }
            }
            Expr::Comprehension { list, condition, map, .. } => {
                $visit(list);
                condition.$iter().chain(map).for_each(|part| $visit(part));
            }
            Expr::Quantifier { list, condition, .. } => {
                $visit(list);
                $visit(condition);
            }
            Expr::Reduce { start, list, step, .. } => {
                [start, list, step].into_iter().for_each(|part| $visit(part));
            }
        }
    };
}

impl Expr {
    pub(crate) const NULL: Self = Self::Constant(Value::Null);
    pub(crate) const ONE: Self = Self::Constant(Value::Integer(1));

    /// `slot.name`
    pub(crate) fn property(slot: Slot, name: Arc<str>) -> Self {
        Self::Property(Self::Slot(slot).into(), name)
    }

    pub(crate) fn equals(left: Self, right: Self) -> Self {
        Self::Comparison(left.into(), vec![(Comparison::Equal, right)])
    }

    /// `slot.name = value`
    pub(crate) fn property_equals(slot: Slot, name: Arc<str>, value: Self) -> Self {
        Self::equals(Self::property(slot, name), value)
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

    pub(crate) fn each_child<'e>(&'e self, visit: &mut dyn FnMut(&'e Self)) {
        each_child!(self, visit, iter);
    }

    pub(crate) fn each_child_mut(&mut self, visit: &mut dyn FnMut(&mut Self)) {
        each_child!(self, visit, iter_mut);
    }

    /// The slot and the name, if this is `slot.name`.
    pub(crate) fn as_property(&self) -> Option<(Slot, &Arc<str>)> {
        let Self::Property(owner, name) = self else { return None };
        if let Self::Slot(slot) = **owner { Some((slot, name)) } else { None }
    }

    /// The slot and the list of ids, if this is `elementId(slot) = id` or `elementId(slot) IN ids`.
    pub(crate) fn as_element_ids(&self) -> Option<(Slot, Self)> {
        let slot_of = |expr: &Self| match expr {
            Self::Call(function, arguments) if function.name == "elementId" => match arguments[..] {
                [Self::Slot(slot)] => Some(slot),
                _ => None,
            },
            _ => None,
        };
        match self {
            Self::In(item, list) => Some((slot_of(item)?, Self::clone(list))),
            _ => self
                .as_equality()?
                .into_iter()
                .find_map(|(side, id)| Some((slot_of(side)?, Self::List(vec![id.clone()])))),
        }
    }

    /// The key and the value, if this is an equality between an expression of one slot and one of other slots.
    pub(crate) fn as_join_key(&self, slot: Slot) -> Option<(&Self, &Self)> {
        self.as_equality().filter(|_| !self.is_volatile())?.into_iter().find(|(key, value)| {
            let read = value.slots();
            key.slots().into_iter().eq([slot]) && !read.is_empty() && !read.contains(&slot)
        })
    }

    /// The expression as it was written.
    pub(crate) fn without_speculation(&self) -> &Self {
        if let Self::Speculative(inner, _) = self { inner } else { self }
    }

    /// Whether it may fail for some entities in these slots, and not for others.
    pub(crate) fn may_fail_on(&self, entities: &BTreeSet<Slot>) -> bool {
        let reads = |expr: &Self| !expr.slots().is_disjoint(entities);
        let is_condition = |expr: &Self| expr.is_boolean() || !reads(expr);
        let mut may_fail = match self {
            Self::Speculative(..) => return false,
            Self::Slot(_)
            | Self::IsNode(_)
            | Self::Comparison(..)
            | Self::IsNull(_)
            | Self::IsType(..)
            | Self::List(_)
            | Self::Map(_) => false,
            Self::Property(owner, _) | Self::Labels(owner, _) => {
                !matches!(**owner, Self::Slot(_)) && reads(owner)
            }
            Self::And(items) | Self::Or(items) => !items.iter().all(is_condition),
            Self::Not(inner) => !is_condition(inner),
            Self::Text(test, _, pattern) => *test == TextTest::Matches && reads(pattern),
            Self::In(_, list) => !matches!(**list, Self::List(_)) && reads(list),
            Self::Call(function, arguments)
                if matches!(
                    (function.name, &arguments[..]),
                    ("elementId" | "type" | "labels", [Self::Slot(_)]) | ("coalesce", _)
                ) =>
            {
                false
            }
            _ => return reads(self),
        };
        self.each_child(&mut |child| may_fail = may_fail || child.may_fail_on(entities));
        may_fail
    }

    /// The two sides of an equality, both ways round.
    fn as_equality(&self) -> Option<[(&Self, &Self); 2]> {
        let Self::Comparison(left, rest) = self.without_speculation() else { return None };
        let [(Comparison::Equal, right)] = &rest[..] else { return None };
        Some([(left, right), (right, left)])
    }

    /// Whether its value is a boolean or null, whatever its operands are.
    pub(crate) fn is_boolean(&self) -> bool {
        matches!(
            self,
            Self::Comparison(..)
                | Self::And(_)
                | Self::Or(_)
                | Self::Xor(_)
                | Self::Not(_)
                | Self::IsNull(_)
                | Self::IsNode(_)
                | Self::Labels(..)
                | Self::DynamicLabels { .. }
                | Self::IsType(..)
                | Self::Text(..)
                | Self::In(..)
                | Self::Quantifier { .. }
        )
    }

    /// Whether it has a value for every row in which some slots hold entities or null.
    pub(crate) fn cannot_fail(&self, is_entity: &dyn Fn(Slot) -> bool) -> bool {
        let holds_entity = |owner: &Self| matches!(owner, Self::Slot(slot) if is_entity(*slot));
        let mut is_safe = match self {
            Self::Constant(_)
            | Self::Slot(_)
            | Self::Parameter(_)
            | Self::Comparison(..)
            | Self::IsNull(_) => true,
            Self::Property(owner, _) | Self::Labels(owner, _) | Self::MapProjection(owner, _) => {
                holds_entity(owner)
            }
            Self::And(items) | Self::Or(items) => items.iter().all(Self::is_boolean),
            Self::Not(inner) => inner.is_boolean(),
            Self::Text(test, ..) => *test != TextTest::Matches,
            Self::In(_, list) => matches!(**list, Self::List(_) | Self::Constant(Value::List(_))),
            Self::List(_) | Self::Map(_) => true,
            _ => false,
        };
        self.each_child(&mut |child| is_safe = is_safe && child.cannot_fail(is_entity));
        is_safe
    }

    /// Whether it builds no list, map or text, so that a whole batch of its values takes little time and memory.
    pub(crate) fn is_light(&self) -> bool {
        let mut is_light = match self {
            Self::Constant(_) | Self::Slot(_) | Self::Parameter(_) | Self::Property(..) => true,
            Self::Call(function, _) => matches!(function.name, "type" | "id" | "coalesce"),
            Self::Speculative(..) | Self::Recheck(_) => true,
            Self::Quantifier { .. } | Self::Text(TextTest::Matches, ..) => false,
            _ => self.is_boolean(),
        };
        self.each_child(&mut |child| is_light = is_light && child.is_light());
        is_light
    }
}
