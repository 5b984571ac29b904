//! The absent members in the answer to `ListMembers`. They travel as metadata: the released messages can get no new field.

use tonic::metadata::{MetadataMap, MetadataValue};

use crate::placement::NodeId;

/// Has one value for each absent member: its name.
const ABSENT_KEY: &str = "kdb-absent-bin";

pub(crate) fn append(metadata: &mut MetadataMap, node: &NodeId) {
    metadata.append_bin(ABSENT_KEY, MetadataValue::from_bytes(node.0.as_bytes()));
}

#[cfg(not(madsim))]
pub(crate) fn names(metadata: &MetadataMap) -> Vec<String> {
    let values = metadata.get_all_bin(ABSENT_KEY).into_iter();
    values.filter_map(|value| String::from_utf8(value.to_bytes().ok()?.into()).ok()).collect()
}
