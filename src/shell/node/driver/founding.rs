//! Creates this node's founding replicas of a new database. The initial state is made durable in the store, then in the log, and then the
//! replica starts.
//!
//! A founder with no record in the log has neither voted nor acknowledged anything, so after a crash it repeats these steps. For the same
//! reason, a founder that cannot clone its source may start empty.

use std::{collections::BTreeMap, sync::Arc};

use kotoba_consensus::raft::{GroupId, Input, Message, PeerId, Position, ReplicaId, Restored};
use kotoba_graph::{
    copy::{CloneRequest, Cloned},
    seal::Seal,
};
use kotoba_placement::database::Directory;
use kotoba_storage::wal::Payload;

use super::{Driver, HeldGroup, routes_of, watcher};
use crate::{
    handle::layout::LayoutState,
    state::{applier::Job, machine::FOUNDING_LEVEL},
};

const VOTE_REQUESTS_MAX: usize = 1024;

#[derive(Default)]
pub(super) struct Founding {
    founders: BTreeMap<GroupId, Founder>,
    /// Groups not yet submitted to the applier.
    unsent: Vec<(GroupId, Position)>,
    unsent_clones: Vec<CloneRequest>,
    /// The source of a clone was not ready.
    must_retry: bool,
    /// Vote requests that arrived before their replica existed. Dropping them would delay the first election by a timeout.
    vote_requests: BTreeMap<GroupId, (Option<PeerId>, Message)>,
}

struct Founder {
    held: HeldGroup,
    layout: Arc<LayoutState>,
    first: Restored,
}

/// A replica's initial state, if it is a founder.
pub(super) fn first_state(directory: &Directory, group: GroupId, id: ReplicaId) -> Option<Restored> {
    let mut first = Restored::founder(directory.founders(group, id)?.iter().copied()).ok()?;
    if let Some(index) = directory.first_index(group) {
        (first.start.position.index, first.applied) = (index, index);
    }
    Some(first)
}

impl Founding {
    pub(super) fn contains(&self, group: GroupId) -> bool {
        self.founders.contains_key(&group)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.founders.is_empty()
    }

    pub(super) fn add(
        &mut self,
        directory: &Directory,
        held: HeldGroup,
        layout: Arc<LayoutState>,
        first: Restored,
    ) {
        match CloneRequest::of(directory, held.group, first.start.position) {
            Some(request) => self.unsent_clones.push(request),
            None => self.unsent.push((held.group, first.start.position)),
        }
        self.founders.insert(held.group, Founder { held, layout, first });
    }

    pub(super) fn keep_vote_request(&mut self, sender: Option<PeerId>, group: GroupId, request: Message) {
        self.vote_requests.insert(group, (sender, request));
        if self.vote_requests.len() > VOTE_REQUESTS_MAX {
            self.vote_requests.pop_first();
        }
    }
}

impl<V: Send + 'static> Driver<V> {
    /// One job, so that the store is flushed once.
    pub(super) fn submit_foundings(&mut self) {
        if !self.founding.unsent.is_empty() {
            self.applier.send(Job::Found(std::mem::take(&mut self.founding.unsent)));
        }
        if !self.founding.unsent_clones.is_empty() {
            let requests = std::mem::take(&mut self.founding.unsent_clones);
            self.applier.send(Job::Clone { requests, applier: self.applier.sender() });
        }
    }

    pub(super) fn on_cloned(&mut self, group: GroupId, cloned: Cloned) {
        if let Cloned::Founded(digest) = cloned {
            return self.on_founded(group, digest, Seal::LOADING);
        }
        let Some(Founder { held, layout, .. }) = self.founding.founders.remove(&group) else { return };
        if cloned == Cloned::Refused && self.wanted(group) == Some(held.id) {
            self.begin_empty(group, held.id, layout);
            watcher::state_changed(self.replicas.node());
        } else {
            self.founding.must_retry = true;
        }
    }

    /// Consults the directory again, in which the clone may have ended.
    pub(super) fn retry_clones(&mut self) {
        if std::mem::take(&mut self.founding.must_retry) {
            self.begin_replicas();
        }
    }

    /// The initial state is durable in the store.
    pub(super) fn on_founded(&mut self, group: GroupId, digest: u128, seal: Seal) {
        let Some(Founder { held, first, .. }) = self.founding.founders.get_mut(&group) else { return };
        (held.applied, held.digest, held.level, held.seal) = (first.applied, digest, FOUNDING_LEVEL, seal);
        let queued = self.replicas.queued_writes().len();
        self.replicas.create(group, first);
        self.show_writes(queued);
    }

    /// The initial state is durable in the log too.
    pub(super) fn on_created(&mut self, group: GroupId) {
        let Some(Founder { held, layout, first }) = self.founding.founders.remove(&group) else { return };
        let (id, is_preferred) = (held.id, first.start.configuration.voters.first() == Some(&held.id));
        self.hold(held, layout);
        if self.wanted(group) != Some(id) {
            return self.end_replica(group);
        }
        let settings = self.settings.replica.settings(group, id);
        self.replicas.begin(self.now, group, settings, first, routes_of(&self.meta, group));
        watcher::state_changed(self.replicas.node());
        match self.founding.vote_requests.remove(&group) {
            Some((sender, request)) => self.on_message(sender, group, request, Payload::None),
            None if is_preferred => self.step_group(group, Input::Campaign),
            None => {}
        }
    }

    /// A founder's disk has failed. It is held like any failed replica, so that the status shows it.
    pub(super) fn abandon_founding(&mut self, group: GroupId) {
        if let Some(Founder { held, layout, .. }) = self.founding.founders.remove(&group) {
            self.hold(held, layout);
        }
    }
}
