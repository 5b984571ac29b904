//! Validates the labels and property types that a client sends with an operation.
//!
//! Indexes and constraints identify a value by its type and text. So the type must match, and the text must be the canonical form that a
//! statement would store.

use kotoba_error::{ClusterError, ErrorCode};
use kotoba_graph::{Block, GraphOperation, Marks, Properties, Value, single::Extras};
use kotoba_query::temporal;

/// The temporal property types.
pub const TEMPORAL: [&str; 6] = ["date", "localtime", "time", "localdatetime", "datetime", "duration"];

/// # Errors
/// Names what does not fit the operation.
pub fn check(extras: &Extras, operation: &GraphOperation) -> Result<(), ClusterError> {
    extras.check(operation)?;
    if extras.marks.types.is_empty() {
        return Ok(());
    }
    let properties = match operation {
        GraphOperation::CreateNode { block } => {
            &Block::decode(block).map(Block::into_properties).unwrap_or_default()
        }
        GraphOperation::CreateEdge { properties, .. } => properties,
        GraphOperation::UpdateNode { changes, .. } | GraphOperation::UpdateEdge { changes, .. } => {
            &changes.set
        }
        GraphOperation::DeleteNode { .. } | GraphOperation::DeleteEdge { .. } => &Properties::new(),
    };
    check_types(&extras.marks, properties)
}

/// # Errors
/// Names a property that is not of its type.
pub fn check_types(marks: &Marks, properties: &Properties) -> Result<(), ClusterError> {
    let mut types = marks.types.iter();
    match types.find(|(name, kind)| !properties.get(*name).is_some_and(|value| fits(value, kind))) {
        Some((name, kind)) => {
            let what = format!("the property {name:?} is no {kind} as `export` writes it");
            Err(ClusterError::new(ErrorCode::MalformedValue, what))
        }
        None => Ok(()),
    }
}

fn fits(value: &Value, kind: &str) -> bool {
    match (value, kind) {
        (Value::Array(items), "point") if let [Value::Int(_), place @ ..] = &items[..] => {
            matches!(place.len(), 2 | 3) && place.iter().all(|it| matches!(it, Value::Float(_)))
        }
        (Value::Array(items), _) => {
            let is_plain = |item: &Value| {
                matches!((item, kind), (Value::Null, _) | (Value::Int(_) | Value::Float(_), "float"))
            };
            let mut marked = items.iter().filter(|item| !is_plain(item)).peekable();
            marked.peek().is_some() && marked.all(|item| fits(item, kind))
        }
        (Value::String(text), "float") => matches!(text.as_str(), "NaN" | "inf" | "-inf"),
        (Value::String(text), _) => {
            TEMPORAL.contains(&kind) && canonical_time_text(kind, text).as_ref() == Some(text)
        }
        _ => false,
    }
}

/// The canonical text of an ISO 8601 value.
pub fn canonical_time_text(kind: &str, text: &str) -> Option<String> {
    temporal::to_text(&temporal::from_external_text(kind, text)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn datetimes_fit_in_canonical_form_under_any_zone_rules() {
        for (text, expected) in [
            ("2020-01-15T09:00+01:00[Europe/Berlin]", true),
            ("2020-01-15T09:00+05:00[Europe/Berlin]", true),
            ("2020-01-15T09:00+05:00[Asia/Newtown]", true),
            ("2020-01-15T09:00:00+01:00[Europe/Berlin]", false),
            ("2020-01-15T09:00+01:00[europe/berlin]", false),
            ("2020-01-15T09:00+05:00[europe/berlin]", false),
            ("2020-01-15T09:00+05:00[GMT+02]", false),
            ("2020-01-15T09:00+05:00[]", false),
            ("2020-01-15T09:00[Asia/Newtown]", false),
        ] {
            assert_eq!(fits(&text.into(), "datetime"), expected, "{text}");
        }
    }

    #[test]
    fn a_list_is_marked_as_float_only_if_an_item_is_not_finite() {
        for (item, expected) in [("NaN".into(), true), (Value::Int(1), false), ("1".into(), false)] {
            assert_eq!(fits(&Value::Array(vec![Value::Float(1.5), item]), "float"), expected);
        }
    }
}
