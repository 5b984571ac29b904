//! The normalized type of a value, as `valueType()` names it.

use std::{collections::BTreeSet, fmt};

use crate::query::Value;

/// An item type with more parts than this is widened to `ANY`: normalizing is quadratic in their number.
const PARTS_MAX: usize = 100;

pub(super) fn name(value: &Value) -> String {
    Union::of(std::slice::from_ref(value)).to_string()
}

/// The type of a value that is neither null nor a list.
pub(super) fn simple_name(value: &Value) -> Option<&'static str> {
    if matches!(value, Value::List(_)) {
        return None;
    }
    Some(if let Type::Simple(_, name) = Type::of(value)? { name } else { "PATH" })
}

/// A type without null. The variants are in Cypher's order of types.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Type {
    /// Its rank in that order, and its name.
    Simple(u8, &'static str),
    /// The number of item types, which orders list types first, and their union.
    List(usize, Union),
    Path,
    Any,
}

/// No member includes another.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Union {
    members: BTreeSet<Type>,
    is_nullable: bool,
}

impl Type {
    fn of(value: &Value) -> Option<Self> {
        Some(match value {
            Value::Null => return None,
            Value::Boolean(_) => Self::Simple(0, "BOOLEAN"),
            Value::String(_) => Self::Simple(1, "STRING"),
            Value::Integer(_) => Self::Simple(2, "INTEGER"),
            Value::Float(_) => Self::Simple(3, "FLOAT"),
            Value::Date(_) => Self::Simple(4, "DATE"),
            Value::LocalTime(_) => Self::Simple(5, "LOCAL TIME"),
            Value::Time(_) => Self::Simple(6, "ZONED TIME"),
            Value::LocalDateTime(_) => Self::Simple(7, "LOCAL DATETIME"),
            Value::DateTime(_) => Self::Simple(8, "ZONED DATETIME"),
            Value::Duration(_) => Self::Simple(9, "DURATION"),
            Value::Point(_) => Self::Simple(10, "POINT"),
            Value::Bytes(_) => Self::Simple(11, "BYTES"),
            Value::Node(_) => Self::Simple(12, "NODE"),
            Value::Relationship(_) => Self::Simple(13, "RELATIONSHIP"),
            Value::Map(_) => Self::Simple(14, "MAP"),
            Value::List(items) => {
                let union = Union::of(items);
                Self::List(union.members.len(), union)
            }
            Value::Path(_) => Self::Path,
        })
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

impl Union {
    fn of(values: &[Value]) -> Self {
        let mut union = Self { members: BTreeSet::new(), is_nullable: values.contains(&Value::Null) };
        for found in values.iter().filter_map(Type::of) {
            if union.includes(&found) {
                continue;
            }
            union.members.retain(|member| !found.includes(member));
            union.members.insert(found);
            if union.members.len() > 1 && union.parts() > PARTS_MAX {
                union.members = [Type::Any].into();
                break;
            }
        }
        union
    }

    fn includes(&self, other: &Type) -> bool {
        self.members.iter().any(|member| member.includes(other))
    }

    fn parts(&self) -> usize {
        self.members.iter().map(Type::parts).sum()
    }
}

impl fmt::Display for Union {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.members.is_empty() {
            return f.write_str(if self.is_nullable { "NULL" } else { "NOTHING" });
        }
        for (index, member) in self.members.iter().enumerate() {
            f.write_str(if index == 0 { "" } else { " | " })?;
            match member {
                Type::Simple(_, name) => f.write_str(name),
                Type::List(_, items) => write!(f, "LIST<{items}>"),
                Type::Path => f.write_str("PATH"),
                Type::Any => f.write_str("ANY"),
            }?;
            f.write_str(if self.is_nullable { "" } else { " NOT NULL" })?;
        }
        Ok(())
    }
}
