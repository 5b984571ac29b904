//! Cypher's types: the normalized one that `valueType()` names, and those that `IS ::` tests.

use std::{collections::BTreeSet, fmt};

use crate::{Error, Value, model::meter::Meter};

/// An item type with more parts than this is widened to `ANY`: normalizing is quadratic in their number.
const PARTS_MAX: usize = 100;

pub(crate) fn name(value: &Value) -> String {
    TypeUnion::of(std::slice::from_ref(value)).to_string()
}

/// The type of a value that is neither null nor a list.
pub(crate) fn simple_name(value: &Value) -> Option<&'static str> {
    Some(match value {
        Value::Null | Value::List(_) => return None,
        Value::Boolean(_) => "BOOLEAN",
        Value::String(_) => "STRING",
        Value::Integer(_) => "INTEGER",
        Value::Float(_) => "FLOAT",
        Value::Date(_) => "DATE",
        Value::LocalTime(_) => "LOCAL TIME",
        Value::Time(_) => "ZONED TIME",
        Value::LocalDateTime(_) => "LOCAL DATETIME",
        Value::DateTime(_) => "ZONED DATETIME",
        Value::Duration(_) => "DURATION",
        Value::Point(_) => "POINT",
        Value::Bytes(_) => "BYTES",
        Value::Node(_) => "NODE",
        Value::Relationship(_) => "RELATIONSHIP",
        Value::Map(_) => "MAP",
        Value::Path(_) => "PATH",
    })
}

/// A type without null. The variants are in Cypher's order of types.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ValueType {
    /// Its place in [`Self::NAMES`].
    Simple(usize),
    /// The number of item types, which orders list types first, and their union.
    List(usize, TypeUnion),
    Path,
    /// Whatever a property can hold.
    Property,
    Any,
}

/// In the union of some values, no member includes another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TypeUnion {
    members: BTreeSet<ValueType>,
    pub(crate) is_nullable: bool,
}

impl ValueType {
    /// The types of values that are no lists, in Cypher's order.
    pub(crate) const NAMES: [&'static str; 16] = [
        "BOOLEAN",
        "STRING",
        "INTEGER",
        "FLOAT",
        "DATE",
        "LOCAL TIME",
        "ZONED TIME",
        "LOCAL DATETIME",
        "ZONED DATETIME",
        "DURATION",
        "POINT",
        "BYTES",
        "NODE",
        "RELATIONSHIP",
        "MAP",
        "PATH",
    ];

    /// The type with one of [`Self::NAMES`].
    pub(crate) fn named(name: &str) -> Self {
        match name {
            "PATH" => Self::Path,
            _ => Self::Simple(Self::NAMES.iter().position(|own| *own == name).expect("the name of a type")),
        }
    }

    pub(crate) fn list(items: TypeUnion) -> Self {
        Self::List(items.members.len(), items)
    }

    fn of(value: &Value) -> Option<Self> {
        match value {
            Value::List(items) => Some(Self::list(TypeUnion::of(items))),
            _ => simple_name(value).map(Self::named),
        }
    }

    fn admits(&self, value: &Value) -> bool {
        let is_storable = |value: &Value| {
            simple_name(value).is_some_and(|name| !matches!(name, "NODE" | "RELATIONSHIP" | "MAP" | "PATH"))
        };
        let is_number = |value: &Value| matches!(value, Value::Integer(_) | Value::Float(_));
        match (self, value) {
            (Self::Any, _) | (Self::Path, Value::Path(_)) => true,
            (Self::List(_, types), Value::List(items)) => items.iter().all(|item| types.admits(item)),
            (Self::Property, Value::List(items)) => {
                items.iter().all(is_number)
                    || items
                        .iter()
                        .all(|item| is_storable(item) && simple_name(item) == simple_name(&items[0]))
            }
            (Self::Property, _) => is_storable(value),
            (Self::Simple(place), _) => simple_name(value) == Some(Self::NAMES[*place]),
            (Self::List(..) | Self::Path, _) => false,
        }
    }

    fn includes(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Any, _) => true,
            (Self::List(_, wide), Self::List(_, narrow)) => {
                (wide.is_nullable || !narrow.is_nullable)
                    && narrow.members.iter().all(|member| wide.includes(member))
            }
            _ => self == other,
        }
    }

    fn parts(&self) -> usize {
        if let Self::List(_, items) = self { 1 + items.parts() } else { 1 }
    }
}

impl From<ValueType> for TypeUnion {
    fn from(member: ValueType) -> Self {
        Self { members: [member].into(), is_nullable: true }
    }
}

impl TypeUnion {
    pub(crate) const NULL: Self = Self { members: BTreeSet::new(), is_nullable: true };
    pub(crate) const NOTHING: Self = Self { members: BTreeSet::new(), is_nullable: false };

    pub(crate) fn add(&mut self, other: Self) {
        self.is_nullable |= other.is_nullable;
        self.members.extend(other.members);
    }

    /// `value IS :: self`
    pub(crate) fn test(&self, value: &Value, meter: &Meter) -> Result<Value, Error> {
        meter.tick(meter.cost(value).saturating_mul(self.parts()))?;
        Ok(Value::Boolean(self.admits(value)))
    }

    fn admits(&self, value: &Value) -> bool {
        if *value == Value::Null {
            self.is_nullable
        } else {
            self.members.iter().any(|member| member.admits(value))
        }
    }

    fn of(values: &[Value]) -> Self {
        let mut union = Self { members: BTreeSet::new(), is_nullable: values.contains(&Value::Null) };
        for found in values.iter().filter_map(ValueType::of) {
            if union.includes(&found) {
                continue;
            }
            union.members.retain(|member| !found.includes(member));
            union.members.insert(found);
            if union.members.len() > 1 && union.parts() > PARTS_MAX {
                union.members = [ValueType::Any].into();
                break;
            }
        }
        union
    }

    fn includes(&self, other: &ValueType) -> bool {
        self.members.iter().any(|member| member.includes(other))
    }

    fn parts(&self) -> usize {
        self.members.iter().map(ValueType::parts).sum()
    }
}

impl fmt::Display for TypeUnion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.members.is_empty() {
            return f.write_str(if self.is_nullable { "NULL" } else { "NOTHING" });
        }
        for (index, member) in self.members.iter().enumerate() {
            f.write_str(if index == 0 { "" } else { " | " })?;
            match member {
                ValueType::Simple(place) => f.write_str(ValueType::NAMES[*place]),
                ValueType::Property => f.write_str("PROPERTY VALUE"),
                ValueType::List(_, items) => write!(f, "LIST<{items}>"),
                ValueType::Path => f.write_str("PATH"),
                ValueType::Any => f.write_str("ANY"),
            }?;
            f.write_str(if self.is_nullable { "" } else { " NOT NULL" })?;
        }
        Ok(())
    }
}
