//! Clones: branches whose founders make their first state from their own replicas of the source. From feature level 11.

use alloc::vec::Vec;

use kotoba_consensus::raft::PeerId;

use super::{CopySource, Directory, LayoutId, NewLayout};
use crate::{GroupDescriptor, GroupIdExt as _, MetaState};

impl NewLayout {
    /// Turns a branch of the present into a clone on its source's nodes. Any other layout is unchanged, as is a branch with another
    /// partition count, or one whose source is moving or lacks a fit majority.
    #[must_use]
    pub fn prefer_clone(self, state: &MetaState, is_fit: impl Fn(PeerId) -> bool) -> Self {
        let Some((CopySource::Branch { layout, below, is_past: false }, index)) = self.source else {
            return self;
        };
        let nodes = |group: &GroupDescriptor| {
            let mut peers = Vec::from_iter(group.data_voters().map(|place| place.peer));
            peers.retain(|peer| state.voting().any(|(own, _)| own == *peer));
            // The first voter campaigns.
            peers.sort_by_key(|peer| !is_fit(*peer));
            let has_majority = peers.get(peers.len() / 2).is_some_and(|peer| is_fit(*peer));
            if group.is_settled() && has_majority { peers } else { Vec::new() }
        };
        let voters = Vec::from_iter(partitions_of(state, layout).map(nodes));
        if voters.iter().map(Vec::len).eq(self.voters.iter().map(Vec::len)) {
            Self { voters, source: Some((CopySource::Clone { layout, below }, index)) }
        } else {
            self
        }
    }
}

pub(super) fn partitions_of(state: &MetaState, layout: LayoutId) -> impl Iterator<Item = &GroupDescriptor> {
    state.map.groups.iter().filter(move |it| LayoutId::of(it.group) == layout && !it.group.is_control())
}

impl Directory {
    /// Ends the founding of a complete clone. Its source is about to lose the pin, so a late founder starts empty and gets a snapshot.
    pub(super) fn end_founding(&mut self, clone: LayoutId) -> Option<()> {
        self.layouts.get_mut(&clone)?.founders.iter_mut().for_each(Vec::clear);
        Some(())
    }
}
