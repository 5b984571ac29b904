//! Turns writes that change nothing into reads. They then store no version, and conflict with no other such write.

use std::{collections::BTreeMap, sync::Arc};

use kotoba_base::InsertAll as _;
use kotoba_error::ClusterError;
use kotoba_graph::mvcc::Identity;
use kotoba_query::{Map, Value};

use crate::{
    Transaction,
    access::lookup::LiveNode,
    reader::{Blocks, NAMED_MAX},
    values,
    write_set::Changed,
};

impl Transaction {
    pub(super) async fn drop_unchanged_writes(&mut self) -> Result<(), ClusterError> {
        if self.write_set.has_restored_nulls {
            return Ok(());
        }
        let mut unchanged = Vec::new();
        for nodes in updates(&self.write_set.nodes).chunks(bound!(NAMED_MAX)) {
            let stored = self
                .stored_nodes(&Vec::from_iter(nodes.iter().map(|node| node.id.0)), Blocks::Wanted)
                .await?;
            for (now, before) in nodes.iter().zip(stored) {
                let is_same = before.is_some_and(|LiveNode { node, .. }| {
                    node.labels == now.labels && is_identical(&node.properties, &now.properties)
                });
                unchanged.extend(is_same.then_some(now.id.0));
            }
        }
        for edges in updates(&self.write_set.edges).chunks(bound!(NAMED_MAX)) {
            for found in
                self.edges(edges.iter().map(|edge| (edge.id.0, Some(edge.start.0))).insert_all()).await?
            {
                let (before, now) =
                    (values::relationship(&found)?, &self.write_set.edges[&found.identity].now);
                let is_same =
                    now.as_ref().is_some_and(|now| is_identical(&before.properties, &now.properties));
                unchanged.extend(is_same.then_some(found.identity));
            }
        }
        // The write set does not know which properties were assigned or removed, and each must still be as it was.
        if !unchanged.is_empty() && !mutant!(SkippedWriteNotRecorded) {
            self.supervisor.reads_all_properties();
        }
        unchanged.iter().for_each(|identity| self.write_set.discard(identity));
        Ok(())
    }
}

fn updates<T>(changes: &BTreeMap<Identity, Changed<T>>) -> Vec<Arc<T>> {
    changes
        .values()
        .filter(|changed| changed.first.is_none())
        .filter_map(|changed| changed.now.clone())
        .collect()
}

/// Stricter than equality: `1.0` changes `1`, and `-0.0` changes `0.0`.
fn is_identical(before: &Map, now: &Map) -> bool {
    if mutant!(EqualValueWriteSkipped) {
        return kotoba_query::is_equal(&Value::Map(before.clone().into()), &Value::Map(now.clone().into()))
            == Some(true);
    }
    let is_same = |values: [&Value; 2]| match values {
        [Value::Integer(before), Value::Integer(now)] => before == now,
        [Value::String(before), Value::String(now)] => before == now,
        _ => matches!(values.map(postcard::to_vec), [Ok(before), Ok(now)] if before == now),
    };
    before.keys().eq(now.keys()) && before.values().zip(now.values()).all(|pair| is_same(pair.into()))
}
