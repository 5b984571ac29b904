//! Which segments of a full-text index to merge. Small merges are part of a commit, and large ones run in the background.

use std::fmt;

use tantivy::{
    SegmentMeta,
    index::SegmentId,
    indexer::{LogMergePolicy, MergeCandidate, MergePolicy},
};

use crate::MergePermit;

/// The share of deleted documents from which a segment is rewritten.
const DELETED_RATIO_MAX: f32 = 0.25;
/// The largest merge that a commit waits for.
const SMALL_MERGE_BYTES: u64 = 4 << 20;
/// Segments below this size cost more in mappings than in data, so they are merged as soon as there are a few.
const TINY_SEGMENT_BYTES: u64 = 64 << 10;
const TINY_SEGMENTS_MAX: usize = 3;

pub(super) struct Merge {
    pub(super) segments: Vec<SegmentId>,
    pub(super) bytes: u64,
}

/// A merge policy that proposes nothing. Tantivy drops it with its last merge thread, which may outlive the index, so the permit
/// lasts exactly as long as the work.
pub(super) struct PermitHolder {
    _permit: MergePermit,
}

/// The merges that are due. No segment is in two of them.
pub(super) fn plan(mut segments: Vec<SegmentMeta>, bytes: impl Fn(&SegmentMeta) -> u64) -> Vec<Merge> {
    let merge = |segments: Vec<&SegmentMeta>| Merge {
        bytes: segments.iter().copied().map(&bytes).sum(),
        segments: segments.into_iter().map(SegmentMeta::id).collect(),
    };
    let is_tiny = |segment: &SegmentMeta| bytes(segment) < TINY_SEGMENT_BYTES;
    let (tiny, mut merges) = (Vec::from_iter(segments.iter().filter(|it| is_tiny(it))), Vec::new());
    if tiny.len() > TINY_SEGMENTS_MAX {
        merges.push(merge(tiny));
        segments.retain(|segment| !is_tiny(segment));
    }
    let mut policy = LogMergePolicy::default();
    policy.set_del_docs_ratio_before_merge(DELETED_RATIO_MAX);
    for MergeCandidate(ids) in policy.compute_merge_candidates(&segments) {
        merges.push(merge(segments.iter().filter(|segment| ids.contains(&segment.id())).collect()));
    }
    merges
}

impl Merge {
    pub(super) fn is_small(&self) -> bool {
        self.bytes <= SMALL_MERGE_BYTES
    }
}

impl PermitHolder {
    pub(super) fn new(permit: MergePermit) -> Self {
        Self { _permit: permit }
    }
}

impl MergePolicy for PermitHolder {
    fn compute_merge_candidates(&self, _: &[SegmentMeta]) -> Vec<MergeCandidate> {
        Vec::new()
    }
}

impl fmt::Debug for PermitHolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PermitHolder")
    }
}
