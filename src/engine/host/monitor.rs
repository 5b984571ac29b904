//! Metrics and alarms for silent peers and lagging replicas.

use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec::Vec,
};
use core::{mem, time::Duration};

use kotoba_consensus::{
    multiraft::Node,
    raft::{GroupId, Index, Instant, PeerId, Replica, ReplicaId, RoleKind, Status},
};

use crate::{Event, lag::CommitHistory};

/// Samples per `alarm_after` interval.
const SAMPLES_PER_ALARM: u32 = 8;

/// A replica's state, for monitoring. Lags are sampled only with [`Config::alarm_after`](crate::Config::alarm_after).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupMetrics {
    /// Role, term, leader, members, log indexes and counters.
    pub status: Status,
    /// The age of the oldest committed entry that is not applied here.
    pub apply_lag: Option<Duration>,
    /// At a follower: the time since the leader's last packet.
    pub leader_silence: Option<Duration>,
    /// At the leader: the other members.
    pub followers: Vec<FollowerMetrics>,
}

/// The leader's view of a follower.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FollowerMetrics {
    /// The follower.
    pub id: ReplicaId,
    /// The follower's match index: the last entry that it has stored.
    pub matched: Index,
    /// The age of the oldest committed entry that it lacks.
    pub lag: Option<Duration>,
    /// The time since its last packet, if one has arrived.
    pub silence: Option<Duration>,
}

#[derive(Debug, Default)]
pub(crate) struct Monitor {
    alarm_after: Option<Duration>,
    /// When to sample next.
    pub(crate) due: Option<Instant>,
    heard: BTreeMap<PeerId, Instant>,
    /// The peers that should send packets, and since when.
    expected: BTreeMap<PeerId, Instant>,
    commits: BTreeMap<GroupId, CommitHistory>,
    silent: BTreeSet<PeerId>,
    lagging: BTreeSet<(GroupId, ReplicaId)>,
    pub(crate) events: VecDeque<Event>,
}

impl Monitor {
    pub(crate) fn new(alarm_after: Option<Duration>, now: Instant) -> Self {
        Self { alarm_after, due: alarm_after.map(|_| now), ..Self::default() }
    }

    pub(crate) fn heard(&mut self, peer: PeerId, now: Instant) {
        self.heard.insert(peer, now);
        if self.silent.remove(&peer) {
            self.events.push_back(Event::Silent(peer, false));
        }
    }

    /// The time since a peer's last packet, if one has arrived.
    pub(crate) fn silence(&self, peer: PeerId, now: Instant) -> Option<Duration> {
        self.heard.get(&peer).map(|heard| now.since(*heard))
    }

    pub(crate) fn sample(&mut self, node: &Node, now: Instant) {
        let Some(limit) = self.alarm_after else { return };
        self.due = Some(now + limit / SAMPLES_PER_ALARM);
        let (expected, lagging, mut commits) =
            (mem::take(&mut self.expected), mem::take(&mut self.lagging), mem::take(&mut self.commits));
        for (id, replica) in node.groups() {
            for peer in expected_senders(replica).into_iter().filter_map(|other| node.peer_of(id, other)) {
                self.expected.insert(peer, expected.get(&peer).copied().unwrap_or(now));
            }
            let progress = || replica.followers().chain([(replica.id(), replica.status().applied)]);
            if let Some(slowest) =
                progress().map(|(_, index)| index).min().filter(|index| *index < replica.commit())
            {
                let mut history = commits.remove(&id).unwrap_or_default();
                history.record(now, replica.commit(), slowest);
                let late = progress().filter(|(_, index)| history.lag(now, *index) >= limit);
                self.lagging.extend(late.map(|(member, _)| (id, member)));
                self.commits.insert(id, history);
            }
        }
        for key @ &(id, member) in self.lagging.symmetric_difference(&lagging) {
            self.events.push_back(Event::Lagging(id, member, self.lagging.contains(key)));
        }
        for peer in self.silent.extract_if(.., |peer| !self.expected.contains_key(peer)) {
            self.events.push_back(Event::Silent(peer, false));
        }
        for (&peer, &since) in &self.expected {
            let last = self.heard.get(&peer).map_or(since, |heard| since.max(*heard));
            if now.since(last) >= limit && self.silent.insert(peer) {
                self.events.push_back(Event::Silent(peer, true));
            }
        }
    }

    pub(crate) fn metrics(&self, node: &Node, id: GroupId, now: Instant) -> Option<GroupMetrics> {
        let replica = node.replica(id)?;
        let status = replica.status();
        let silence = |member| self.silence(node.peer_of(id, member)?, now);
        let lag = |index| {
            self.alarm_after
                .map(|_| self.commits.get(&id).map_or(Duration::ZERO, |history| history.lag(now, index)))
        };
        let follower =
            |(id, matched)| FollowerMetrics { id, matched, lag: lag(matched), silence: silence(id) };
        Some(GroupMetrics {
            apply_lag: lag(status.applied),
            leader_silence: status.role.leader.and_then(silence),
            followers: replica.followers().map(follower).collect(),
            status,
        })
    }
}

/// The members that a replica regularly hears from. Followers send each other nothing.
fn expected_senders(replica: &Replica) -> Vec<ReplicaId> {
    let (role, members) = (replica.role(), replica.configuration());
    match role.leader {
        _ if role.role == RoleKind::Leader => replica.followers().map(|(id, _)| id).collect(),
        Some(leader) => alloc::vec![leader],
        None if members.is_voter(replica.id()) => {
            members.voters.iter().copied().filter(|id| *id != replica.id()).collect()
        }
        None => Vec::new(),
    }
}
