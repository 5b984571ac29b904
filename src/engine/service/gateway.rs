//! The member's side of the client protocol, and the subscribers that wait for events.

use alloc::{
    collections::{BTreeMap, VecDeque},
    string::String,
    vec::Vec,
};
use core::mem;

use bytes::Bytes;
use kotoba_consensus::raft::Instant;
use kotoba_host::{GroupId, Index, ReplicaId};
use serde::de::DeserializeOwned;

use crate::{
    Service, ServiceError,
    application::Application,
    machine::QuestionKind,
    protocol::{Call, Cursor, Reply, Request as ClientRequest, Topology},
    requests::{Caller, Request, Session},
    serialized::{decode, to_vec},
    state::time::millis,
};

#[derive(Debug)]
pub(crate) struct Gateway<T> {
    /// The addresses at which the members serve clients, this one included.
    pub(crate) addresses: BTreeMap<ReplicaId, String>,
    subscribers: BTreeMap<GroupId, Vec<Subscriber<T>>>,
    subscriber_count: usize,
    responses: VecDeque<(T, Vec<u8>)>,
}

#[derive(Debug)]
struct Subscriber<T> {
    after: Cursor,
    /// When it gets an empty page, which shows that this member still works.
    deadline: Instant,
    tag: T,
}

impl<T> Default for Gateway<T> {
    fn default() -> Self {
        Self {
            addresses: BTreeMap::new(),
            subscribers: BTreeMap::new(),
            subscriber_count: 0,
            responses: VecDeque::new(),
        }
    }
}

impl<M: Application, T> Service<M, T> {
    /// Tells clients, through all members, that this member serves them at this address.
    pub fn advertise(&mut self, address: String) {
        self.gateway.addresses.insert(self.settings.id, address);
        self.gossip_due = self.clock;
    }

    /// Handles a request of a [`Client`](crate::Client). Ends with a response from [`poll_served`](Self::poll_served).
    pub fn serve(&mut self, request: &Bytes, tag: T)
    where
        M::Query: DeserializeOwned,
    {
        self.serve_with(request, decode, tag);
    }

    /// The next response for a client, with its request's tag. Call it until it returns `None`, after each round of polls.
    pub fn poll_served(&mut self) -> Option<(T, Vec<u8>)> {
        self.gateway.responses.pop_front()
    }

    pub(crate) fn serve_with(
        &mut self,
        bytes: &Bytes,
        decode_query: fn(&[u8]) -> Result<M::Query, String>,
        tag: T,
    ) {
        let Ok(ClientRequest { cluster, group, call }) = postcard::from_bytes(bytes) else {
            let error = ServiceError::Refused("the request is malformed, or of a later release".into());
            return self.respond_to_client(GroupId(0), tag, Err(error));
        };
        if cluster.is_some_and(|cluster| cluster != self.settings.host.cluster.0) {
            return self.respond_to_client(group, tag, Err(ServiceError::NotHere));
        }
        match call {
            Call::Discover => {
                let is_here = self.groups.get(&group).is_some_and(|group| !group.is_removed());
                self.respond_to_client(
                    group,
                    tag,
                    is_here.then_some((Index::ZERO, &[][..])).ok_or(ServiceError::NotHere),
                );
            }
            Call::Propose { client, sequence, acked_below, command } => {
                let session = Session::Named { client: client.into(), sequence, acked_below };
                self.submit_command(group, session, Ok(bytes.slice_ref(command)), Caller::Client(tag));
            }
            Call::Read(consistency, query) => match decode_query(query) {
                Ok(query) => self.submit(
                    group,
                    Request::Read(QuestionKind::Query(query), consistency),
                    Caller::Client(tag),
                ),
                Err(reason) => {
                    let error = ServiceError::Refused(alloc::format!("the query is invalid: {reason}"));
                    self.respond_to_client(group, tag, Err(error));
                }
            },
            Call::EventsAfter(_) if self.gateway.subscriber_count >= self.settings.requests_max => {
                self.respond_to_client(group, tag, Err(ServiceError::Busy));
            }
            Call::EventsAfter(after) => {
                let deadline = self.clock + self.settings.host.timing.election;
                self.gateway.subscriber_count += 1;
                self.serve_subscriber(group, Subscriber { after, deadline, tag });
            }
        }
    }

    pub(crate) fn serve_subscribers(&mut self, group: GroupId) {
        for subscriber in self.gateway.subscribers.remove(&group).unwrap_or_default() {
            self.serve_subscriber(group, subscriber);
        }
    }

    pub(crate) fn serve_all_subscribers(&mut self) {
        for (group, subscribers) in mem::take(&mut self.gateway.subscribers) {
            subscribers.into_iter().for_each(|subscriber| self.serve_subscriber(group, subscriber));
        }
    }

    fn serve_subscriber(&mut self, id: GroupId, subscriber: Subscriber<T>) {
        let group = self.groups.get(&id).filter(|group| !group.is_removed() && !self.is_shut_down);
        let page = group
            .ok_or(ServiceError::NotHere)
            .and_then(|group| group.suspension().map_or_else(|| group.events.page(subscriber.after), Err));
        let result = match page {
            Ok(page) if page.is_empty() && self.clock < subscriber.deadline => {
                return self.gateway.subscribers.entry(id).or_default().push(subscriber);
            }
            // Silence must mean that nothing has happened, so a member that may be behind sends the subscriber elsewhere.
            Ok(page) if page.is_empty() && !self.is_current(id) => Err(ServiceError::Unavailable),
            page => page.map(|page| to_vec(&page)),
        };
        self.gateway.subscriber_count -= 1;
        let result = result.as_ref().map(|page| (Index::ZERO, &page[..])).map_err(Clone::clone);
        self.respond_to_client(id, subscriber.tag, result);
    }

    pub(crate) fn respond_to_client(
        &mut self,
        group: GroupId,
        tag: T,
        result: Result<(Index, &[u8]), ServiceError>,
    ) {
        let is_command_or_read = result.as_ref().is_ok_and(|(index, _)| *index > Index::ZERO);
        let topology =
            (!is_command_or_read || self.term_as_leader(group).is_none()).then(|| self.topology(group));
        self.gateway.responses.push_back((tag, to_vec(&Reply { topology, result })));
    }

    fn topology(&self, group: GroupId) -> Topology {
        let address = |member| self.gateway.addresses.get(&member).cloned();
        let replica = self.host.replica(group);
        let members = replica.map(|own| own.configuration().members()).unwrap_or_default();
        Topology {
            cluster: self.settings.host.cluster.0,
            leader: replica.and_then(|own| address(own.role().leader?)),
            members: members.into_iter().filter_map(address).collect(),
            session_window: self.settings.session_window,
            election_ms: millis(self.settings.host.timing.election),
        }
    }
}
