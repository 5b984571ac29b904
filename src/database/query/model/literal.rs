//! Values as Cypher writes them: for people, and for dumps that are parsed again.

use std::fmt::{self, Display, Formatter, Write as _};

use crate::{
    Map, Node, Relationship, Value,
    model::{temporal, text::to_text},
};

/// A value as an expression. Nodes, relationships and paths are patterns; bytes, which have no literal, show their length.
#[derive(Debug)]
pub struct Literal<'v>(pub &'v Value);

/// A label, type or property key, in backticks if it needs them.
#[derive(Debug)]
pub struct Identifier<'n>(pub &'n str);

/// The same as a [`Literal`] of a map.
#[derive(Debug)]
pub struct MapLiteral<'m>(pub &'m Map);

impl Display for Identifier<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let is_plain = self.0.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
            && self.0.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
        if is_plain { f.write_str(self.0) } else { write!(f, "`{}`", self.0.replace('`', "``")) }
    }
}

impl Display for MapLiteral<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_char('{')?;
        for (nth, (name, value)) in self.0.iter().enumerate() {
            write!(f, "{}{}: {}", if nth == 0 { "" } else { ", " }, Identifier(name), Literal(value))?;
        }
        f.write_char('}')
    }
}

impl Display for Literal<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut call =
            |function: &str| write!(f, "{function}(\"{}\")", temporal::to_text(self.0).unwrap_or_default());
        match self.0 {
            Value::Date(_) => call("date"),
            Value::LocalTime(_) => call("localtime"),
            Value::Time(_) => call("time"),
            Value::LocalDateTime(_) => call("localdatetime"),
            Value::DateTime(_) => call("datetime"),
            Value::Duration(_) => call("duration"),
            Value::Null => f.write_str("null"),
            Value::Float(number) if !number.is_finite() => {
                write!(f, "toFloat(\"{}\")", to_text(self.0).unwrap_or_default())
            }
            Value::Boolean(_) | Value::Integer(_) | Value::Float(_) | Value::Point(_) => {
                f.write_str(&to_text(self.0).unwrap_or_default())
            }
            Value::String(text) => string(f, text),
            Value::Bytes(bytes) => write!(f, "<{} bytes>", bytes.len()),
            Value::List(items) => {
                f.write_char('[')?;
                for (nth, item) in items.iter().enumerate() {
                    write!(f, "{}{}", if nth == 0 { "" } else { ", " }, Self(item))?;
                }
                f.write_char(']')
            }
            Value::Map(map) => MapLiteral(map).fmt(f),
            Value::Node(own) => node(f, own),
            Value::Relationship(own) => relationship(f, own),
            Value::Path(path) => {
                for (nth, own) in path.nodes.iter().enumerate() {
                    node(f, own)?;
                    if let Some(step) = path.relationships.get(nth) {
                        let (before, after) = if step.start == own.id { ("-", "->") } else { ("<-", "-") };
                        f.write_str(before)?;
                        relationship(f, step)?;
                        f.write_str(after)?;
                    }
                }
                Ok(())
            }
        }
    }
}

fn string(f: &mut Formatter<'_>, text: &str) -> fmt::Result {
    f.write_char('"')?;
    for character in text.chars() {
        match character {
            '"' | '\\' => write!(f, "\\{character}"),
            '\n' => f.write_str("\\n"),
            '\t' => f.write_str("\\t"),
            _ if character.is_control() => write!(f, "\\u{:04x}", u32::from(character)),
            _ => f.write_char(character),
        }?;
    }
    f.write_char('"')
}

fn node(f: &mut Formatter<'_>, node: &Node) -> fmt::Result {
    f.write_char('(')?;
    node.labels.iter().try_for_each(|label| write!(f, ":{}", Identifier(label)))?;
    if !node.properties.is_empty() {
        write!(f, "{}{}", if node.labels.is_empty() { "" } else { " " }, MapLiteral(&node.properties))?;
    }
    f.write_char(')')
}

fn relationship(f: &mut Formatter<'_>, relationship: &Relationship) -> fmt::Result {
    write!(f, "[:{}", Identifier(&relationship.kind))?;
    if !relationship.properties.is_empty() {
        write!(f, " {}", MapLiteral(&relationship.properties))?;
    }
    f.write_char(']')
}
