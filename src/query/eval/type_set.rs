//! The types that `IS ::` names.

use std::fmt;

use super::value_type::simple_name;
use crate::query::{Error, Value, meter::Meter};

/// A union of types.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TypeSet {
    pub(crate) members: Vec<TypeName>,
    pub(crate) is_nullable: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum TypeName {
    /// One of [`Self::SIMPLE`].
    Simple(&'static str),
    List(TypeSet),
    /// Whatever a property can hold.
    Property,
    Any,
}

impl TypeName {
    pub(crate) const SIMPLE: [&'static str; 16] = [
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

    fn includes(&self, value: &Value) -> bool {
        let is_storable = |value: &Value| {
            simple_name(value).is_some_and(|name| !matches!(name, "NODE" | "RELATIONSHIP" | "MAP" | "PATH"))
        };
        let is_number = |value: &Value| matches!(value, Value::Integer(_) | Value::Float(_));
        match (self, value) {
            (Self::Any, _) => true,
            (Self::List(types), Value::List(items)) => items.iter().all(|item| types.includes(item)),
            (Self::Property, Value::List(items)) => {
                items.iter().all(is_number)
                    || items
                        .iter()
                        .all(|item| is_storable(item) && simple_name(item) == simple_name(&items[0]))
            }
            (Self::Property, _) => is_storable(value),
            (Self::Simple(name), _) => simple_name(value) == Some(name),
            (Self::List(_), _) => false,
        }
    }
}

impl From<TypeName> for TypeSet {
    fn from(name: TypeName) -> Self {
        Self { members: vec![name], is_nullable: true }
    }
}

impl TypeSet {
    pub(crate) fn add(&mut self, other: Self) {
        self.is_nullable |= other.is_nullable;
        self.members.extend(other.members);
    }

    pub(super) fn test(&self, value: &Value, meter: &Meter) -> Result<Value, Error> {
        meter.tick(meter.cost(value).saturating_mul(self.size()))?;
        Ok(Value::Boolean(self.includes(value)))
    }

    fn includes(&self, value: &Value) -> bool {
        if *value == Value::Null {
            self.is_nullable
        } else {
            self.members.iter().any(|member| member.includes(value))
        }
    }

    fn size(&self) -> usize {
        self.members
            .iter()
            .map(|member| if let TypeName::List(items) = member { 1 + items.size() } else { 1 })
            .sum()
    }
}

impl fmt::Display for TypeSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.members.is_empty() {
            return f.write_str(if self.is_nullable { "NULL" } else { "NOTHING" });
        }
        for (index, member) in self.members.iter().enumerate() {
            f.write_str(if index == 0 { "" } else { " | " })?;
            match member {
                TypeName::Simple(name) => f.write_str(name),
                TypeName::List(items) => write!(f, "LIST<{items}>"),
                TypeName::Property => f.write_str("PROPERTY VALUE"),
                TypeName::Any => f.write_str("ANY"),
            }?;
            f.write_str(if self.is_nullable { "" } else { " NOT NULL" })?;
        }
        Ok(())
    }
}
