//! `docs/functions.md` lists everything that a statement can call.

use super::{aggregate::AggregateKind, functions::functions};
use crate::query::{Context, temporal};

fn assert_documented(names: impl Iterator<Item = impl AsRef<str>>) {
    let page = include_str!("../../../docs/functions.md").to_lowercase();
    let mut names: Vec<_> = names.map(|name| name.as_ref().to_lowercase()).collect();
    assert!(names.len() >= 5, "the names have moved: found only {names:?}");
    names.retain(|name| !page.contains(&format!("`{name}(")));
    assert!(names.is_empty(), "docs/functions.md lacks {names:?}");
}

#[test]
fn scalar_functions_are_documented() {
    assert_documented(functions().map(|function| function.name));
}

// The other names are not in tables, so each string literal of their source is a candidate.

#[test]
fn aggregates_are_documented() {
    assert_documented(
        include_str!("aggregate.rs").split('"').filter(|name| AggregateKind::named(name).is_some()),
    );
}

#[test]
fn temporal_functions_are_documented() {
    let source = concat!(include_str!("../temporal/function.rs"), include_str!("../temporal/parts.rs"));
    let names = source.split('"').flat_map(|name| [name.to_owned(), format!("date.{name}")]);
    assert_documented(names.filter(|name| temporal::call(name, &[], &Context::default().now).is_some()));
}

#[test]
fn procedures_are_documented() {
    let literals = include_str!("../procedures.rs").split('"');
    assert_documented(literals.filter(|name| name.starts_with("db.") || name.starts_with("dbms.")));
}
