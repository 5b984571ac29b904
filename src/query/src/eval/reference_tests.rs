//! `docs/functions.md` lists every function.

use super::{
    aggregate::AggregateKind,
    functions::{functions, reference},
};
use crate::{Context, temporal};

fn assert_documented(names: impl Iterator<Item = impl AsRef<str>>) {
    let listed = reference::entries();
    let mut names: Vec<_> = names.map(|name| name.as_ref().to_lowercase()).collect();
    assert!(names.len() >= 5, "the names have moved: found only {names:?}");
    names.retain(|name| listed.iter().all(|entry| !entry.name.eq_ignore_ascii_case(name)));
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
