//! Label expressions, static and dynamic.

use std::sync::Arc;

use crate::{
    Error, Value,
    eval::{Environment, Values, evaluate},
    model::text::kind_name,
    parser::ast::LabelExpression,
    plan::Expr,
};

pub(crate) fn has_labels(
    value: &Value,
    labels: &LabelExpression,
    env: &Environment<'_>,
) -> Result<Value, Error> {
    env.meter.tick(labels.size())?;
    match value {
        Value::Null => Ok(Value::Null),
        Value::Node(_) if env.overlay.is_deleted(value) => {
            Ok(Value::Boolean(matches_labels(labels, &|_| false, false)))
        }
        Value::Node(node) => {
            let node = env.overlay.node(node);
            Ok(Value::Boolean(matches_labels(
                labels,
                &|label| node.labels.contains(label),
                !node.labels.is_empty(),
            )))
        }
        Value::Relationship(relationship) => {
            Ok(Value::Boolean(matches_labels(labels, &|label| *relationship.kind == *label, true)))
        }
        other => Err(Error::type_mismatch(format!("Nodes have labels, {} has none", kind_name(other)))),
    }
}

pub(crate) fn has_dynamic_labels(
    entity: &Expr,
    names: &Expr,
    is_any: bool,
    row: &mut Values,
    env: &Environment<'_>,
) -> Result<Value, Error> {
    let terms = label_names(&evaluate(names, row, env)?)?.into_iter().map(LabelExpression::Label).collect();
    let labels = if is_any { LabelExpression::Or(terms) } else { LabelExpression::And(terms) };
    has_labels(&evaluate(entity, row, env)?, &labels, env)
}

/// The names that the value of `$(..)` stands for.
pub(crate) fn label_names(value: &Value) -> Result<Vec<Arc<str>>, Error> {
    let name = |item: &Value| match item {
        Value::String(name) if !name.is_empty() => Ok(Arc::clone(name)),
        Value::String(_) => {
            Err(Error::run("Neo.ClientError.Schema.TokenNameError", "", "A label or type cannot be empty"))
        }
        other => Err(Error::type_mismatch(format!(
            "A dynamic label or type is a string or a list of strings, not {}",
            kind_name(other)
        ))),
    };
    if let Value::List(items) = value { items } else { std::slice::from_ref(value) }
        .iter()
        .map(name)
        .collect()
}

pub(crate) fn matches_labels(
    expression: &LabelExpression,
    has: &dyn Fn(&str) -> bool,
    has_any: bool,
) -> bool {
    match expression {
        LabelExpression::Label(label) => has(label),
        LabelExpression::Any => has_any,
        LabelExpression::Not(inner) => !matches_labels(inner, has, has_any),
        LabelExpression::And(items) => items.iter().all(|item| matches_labels(item, has, has_any)),
        LabelExpression::Or(items) => items.iter().any(|item| matches_labels(item, has, has_any)),
        LabelExpression::Dynamic(never) => match *never {},
    }
}
