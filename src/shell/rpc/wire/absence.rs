//! The absent members in the answer to `ListMembers`. They travel as metadata: the released messages can get no new field.

use kotoba_placement::NodeId;
use tonic::metadata::{MetadataMap, MetadataValue};

/// Has one value for each absent member: its name.
const ABSENT_KEY: &str = "kdb-absent-bin";

pub fn append(metadata: &mut MetadataMap, node: &NodeId) {
    metadata.append_bin(ABSENT_KEY, MetadataValue::from_bytes(node.0.as_bytes()));
}

#[cfg(not(madsim))]
pub fn names(metadata: &MetadataMap) -> Vec<String> {
    let values = metadata.get_all_bin(ABSENT_KEY).into_iter();
    values.filter_map(|value| String::from_utf8(value.to_bytes().ok()?.into()).ok()).collect()
}
