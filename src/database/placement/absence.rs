//! Absence detection: when a member is marked absent, so that [`Plan`](super::Plan) rebuilds its replicas elsewhere, and when it is
//! unmarked.
//!
//! Every node keeps timers for all members, so a new meta group leader neither starts from zero nor relies on its predecessor's view.
//! Only the leader proposes marks. A wrong mark costs copying, never safety: the moves are ordinary membership changes.

use alloc::collections::{BTreeMap, BTreeSet};
use core::{fmt, time::Duration};

use super::{
    GroupDescriptor, MemberRole, MetaState,
    gossip::{Health, MemberLiveness},
    health::Sickness,
};
use kotoba_consensus::raft::PeerId;

/// The default time for which a member is missing before it is marked.
pub const DELAY: Duration = Duration::from_secs(300);
/// The shortest delay that can be configured.
pub const DELAY_MIN: Duration = Duration::from_secs(1);
/// How long an absent member must be healthy before its mark is cleared, unless the delay is shorter.
const PROBATION: Duration = Duration::from_secs(60);
/// Each relapse doubles the probation, at most this many times: a bad disk looks healthy while it holds no replica.
const DOUBLINGS_MAX: u32 = 6;

/// A member's condition, from good to bad. All but healthy members are *missing*.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    Healthy,
    /// Sick, but it still acknowledges entries.
    Slow,
    Down,
}

impl Presence {
    /// The presence that follows from the health verdict alone.
    pub const fn of(sickness: Option<Sickness>) -> Self {
        match sickness {
            None => Self::Healthy,
            Some(Sickness::SlowNetwork | Sickness::Starved | Sickness::SlowDisk) => Self::Slow,
            Some(_) => Self::Down,
        }
    }

    /// The presence of another node. Gossip initially presumes a member alive, which must not clear a mark.
    pub fn of_peer(liveness: &MemberLiveness, sickness: Option<Sickness>) -> Self {
        if liveness.health == Health::Alive && liveness.heard.is_some() {
            Self::of(sickness)
        } else {
            Self::Down
        }
    }
}

/// The cluster as one node sees it now.
#[derive(Clone, Debug)]
pub struct Observation<'a> {
    pub own: PeerId,
    pub state: &'a MetaState,
    pub absent: BTreeSet<PeerId>,
    /// Members that are not listed are down.
    pub presence: BTreeMap<PeerId, Presence>,
}

/// Why no absence mark may change now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    ObserverSick,
    ManyMissing,
    NoMajority,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ObserverSick => "the meta group's leader is sick",
            Self::ManyMissing => "too many nodes are missing together",
            Self::NoMajority => "a group lacks its majority",
        })
    }
}

impl Observation<'_> {
    pub fn obstacle(&self) -> Option<Obstacle> {
        let voters = || {
            let members = self.state.active();
            members.filter(|(peer, member)| member.role == MemberRole::Voter && !self.absent.contains(peer))
        };
        let missing = voters().filter(|(peer, _)| self.presence_of(*peer) != Presence::Healthy).count();
        let lacks_majority = |group: &GroupDescriptor| {
            // The group does not count on a replica that is still being added.
            let down = group.replicas.iter().filter(|place| {
                self.presence_of(place.peer) == Presence::Down && !group.changing.contains(&place.replica)
            });
            down.count() * 2 >= group.replicas.len()
        };
        if self.presence_of(self.own) != Presence::Healthy {
            Some(Obstacle::ObserverSick)
        } else if missing > 1 && missing * 3 >= voters().count() {
            Some(Obstacle::ManyMissing)
        } else {
            self.state.map.groups.iter().any(lacks_majority).then_some(Obstacle::NoMajority)
        }
    }

    fn presence_of(&self, peer: PeerId) -> Presence {
        self.presence.get(&peer).copied().unwrap_or(Presence::Down)
    }
}

/// A change of an absence mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Absent(PeerId),
    Returned(PeerId),
}

/// One node's absence timers for all members.
#[derive(Debug)]
pub struct AbsenceDetector {
    /// `None`: marks are only cleared.
    delay: Option<Duration>,
    members: BTreeMap<PeerId, Timers>,
}

#[derive(Debug, Default)]
struct Timers {
    /// Time missing minus time healthy, so that a crash loop adds up and occasional restarts do not.
    missing: Duration,
    /// Uninterrupted time healthy.
    healthy: Duration,
    is_marked: bool,
    /// Marks cleared since the member was last healthy for long.
    returns: u32,
}

impl AbsenceDetector {
    pub const fn new(delay: Option<Duration>) -> Self {
        Self { delay, members: BTreeMap::new() }
    }

    /// Changes the delay.
    #[doc(hidden)]
    pub const fn set_delay(&mut self, delay: Option<Duration>) {
        self.delay = delay;
    }

    /// Advances the timers by `elapsed`.
    pub fn tick(&mut self, elapsed: Duration, seen: &Observation<'_>) {
        self.members.retain(|peer, _| seen.state.role_of(*peer).is_some());
        let (obstacle, probation_max) = (seen.obstacle(), self.probation(DOUBLINGS_MAX));
        for (peer, _) in seen.state.active() {
            let timers = self.members.entry(peer).or_default();
            let is_marked = seen.absent.contains(&peer);
            if timers.is_marked && !is_marked {
                *timers = Timers { returns: timers.returns.saturating_add(1), ..Timers::default() };
            }
            timers.is_marked = is_marked;
            if seen.presence_of(seen.own) == Presence::Down {
                // An isolated node cannot tell who has been up meanwhile.
                (timers.missing, timers.healthy) = (Duration::ZERO, Duration::ZERO);
            } else if seen.presence_of(peer) == Presence::Healthy {
                timers.missing = timers.missing.saturating_sub(elapsed);
                timers.healthy += elapsed;
                if !is_marked && timers.healthy >= probation_max {
                    timers.returns = 0;
                }
            } else {
                timers.healthy = Duration::ZERO;
                // After a wide outage the last node to start still gets its delay.
                if obstacle.is_none() {
                    timers.missing = (timers.missing + elapsed).min(self.delay.unwrap_or_default());
                }
            }
        }
    }

    /// The next mark to change.
    pub fn verdict(&self, seen: &Observation<'_>) -> Option<Verdict> {
        let due = |(&peer, timers): (&PeerId, &Timers)| {
            let is_healthy = seen.presence_of(peer) == Presence::Healthy;
            if seen.absent.contains(&peer) {
                (is_healthy && timers.healthy >= self.probation(timers.returns))
                    .then_some(Verdict::Returned(peer))
            } else {
                (!is_healthy && timers.missing >= self.delay?).then_some(Verdict::Absent(peer))
            }
        };
        self.members.iter().find_map(due).filter(|_| seen.obstacle().is_none())
    }

    fn probation(&self, returns: u32) -> Duration {
        self.delay.map_or(PROBATION, |delay| delay.min(PROBATION)) * (1 << returns.min(DOUBLINGS_MAX))
    }
}

#[cfg(test)]
mod tests;
