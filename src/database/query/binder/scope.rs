//! Scopes: the variables, with their slots and static types.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::{
    eval::Kind,
    model::value::Value,
    plan::{Names, Slot},
};

/// The static type of an expression.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Type {
    pub(crate) kind: Kind,
    /// The item type of a list, if it is known.
    items: Option<Arc<Type>>,
}

impl Type {
    pub(crate) const ANY: Self = Self::of(Kind::ANY);

    pub(crate) const fn of(kind: Kind) -> Self {
        Self { kind, items: None }
    }

    pub(crate) fn list(items: Self) -> Self {
        /// Each clause can add a level, and comparing or dropping a type recurses.
        const LEVELS_MAX: usize = 8;
        let levels = std::iter::successors(Some(&items), |list| list.items.as_deref()).count();
        Self { kind: Kind::LIST, items: (levels < LEVELS_MAX).then(|| Arc::new(items)) }
    }

    /// The union of two types.
    pub(crate) fn or(self, other: &Self) -> Self {
        if self == *other {
            return self;
        }
        Self::of(self.kind.or(other.kind))
    }

    /// The item type.
    pub(crate) fn item(&self) -> Self {
        match &self.items {
            Some(items) if self.kind == Kind::LIST => Self::clone(items),
            _ => Self::ANY,
        }
    }

    pub(crate) fn of_value(value: &Value) -> Self {
        Self::of(Kind::of_value(value))
    }

    /// Its kind in words, for messages.
    pub(crate) fn name(&self) -> &'static str {
        match self.kind {
            Kind::BOOLEAN => "a boolean",
            Kind::INTEGER | Kind::FLOAT | Kind::NUMBER => "a number",
            Kind::STRING => "a string",
            Kind::LIST => "a list",
            Kind::MAP => "a map",
            Kind::NODE => "a node",
            Kind::RELATIONSHIP => "a relationship",
            Kind::PATH => "a path",
            _ => "a value of another type",
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Variable {
    pub(crate) slot: Slot,
    pub(crate) kind: Type,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Scope {
    pub(crate) names: BTreeMap<Arc<str>, Variable>,
    /// Slots in use, with or without a name.
    pub(crate) width: usize,
    /// Of a subquery: names from outside, which a projection does not drop, and the slots that they lie in.
    pub(crate) outer: BTreeMap<Arc<str>, Variable>,
    pub(crate) keep: usize,
    /// Names that an aggregation has dropped. A later pattern must not declare them again.
    pub(crate) hidden: BTreeSet<Arc<str>>,
    pub(crate) slot_names: Names,
}

impl Scope {
    pub(crate) fn slot(&mut self) -> Slot {
        self.slot_names.add(self.width);
        self.width += 1;
        self.width - 1
    }

    pub(crate) fn define(&mut self, name: &Arc<str>, kind: Type) -> Slot {
        let slot = self.slot();
        self.slot_names.name(slot, name);
        self.names.insert(Arc::clone(name), Variable { slot, kind });
        slot
    }

    /// The initial scope of a subquery that imports all variables.
    pub(crate) fn inner(&self) -> Self {
        Self { outer: self.names.clone(), keep: self.width, ..self.fork() }
    }

    /// A copy whose new slots are its own.
    pub(crate) fn fork(&self) -> Self {
        Self { slot_names: Names::default(), ..self.clone() }
    }
}
