//! Tests that need more than one part of the graph.

#![allow(
    clippy::disallowed_types,
    reason = "the public API gives properties as a HashMap; they are sorted at once"
)]

mod blocks;
mod clones;
mod commands;
mod layouts;
mod levels;
mod machine;
mod malformed;
mod reads;
mod scaling;
mod sessions;
mod snapshots;
mod transactions;
#[cfg(feature = "node")]
mod watch;

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, Index, Position, Term};
use kotoba_store::graph_store::{GraphStore, MemoryStore};
use proptest::prelude::*;

use super::{
    state::{content, keys, layout, level, rows},
    testing::*,
    *,
};

/// The feature level of release 0.1, and those since.
pub(crate) const LEVELS: [FeatureLevel; 3] =
    [FeatureLevel::FIRST, FeatureLevel::CONTENTS, FeatureLevel::CURRENT];

/// Any value that can be stored.
pub(crate) fn any_value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::Bool),
        any::<i64>().prop_map(Value::Int),
        (-30_i64..30).prop_map(Value::Int),
        proptest::num::f64::NORMAL.prop_map(Value::Float),
        any::<i32>().prop_map(|number| Value::Float(f64::from(number))),
        ".{0,30}".prop_map(Value::String),
        proptest::collection::vec(any::<u8>(), 0..40).prop_map(Value::Bytes),
        any::<[u8; 32]>().prop_map(|digest| Value::Link(Cid::from_digest(digest))),
    ];
    leaf.prop_recursive(4, 40, 6, |inner| {
        prop_oneof![
            proptest::collection::vec(inner.clone(), 0..6).prop_map(Value::Array),
            proptest::collection::btree_map("[a-z]{0,4}", inner, 0..6).prop_map(Value::Map),
        ]
    })
}
