//! The health report that nodes exchange every tick. The order of fields and variants is the wire format of feature level 7.

use alloc::collections::BTreeMap;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Sickness, view::Relay};
use kotoba_consensus::raft::{BootEpoch, PeerId};

/// A node's observations. It may be lost or late.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub(super) boot: BootEpoch,
    pub(super) is_draining: bool,
    /// The node's timers fire late.
    pub(super) is_starved: bool,
    pub(super) flush_peak: Option<Duration>,
    /// A symptom that only the node itself can observe.
    pub(super) symptom: Option<Symptom>,
    pub(super) links: BTreeMap<PeerId, LinkReport>,
    /// The peers that most voters report as faulty. A peer that accepts no connections may not learn this any other way.
    pub(super) accused: BTreeMap<PeerId, Symptom>,
}

/// The direct path from the reporter to one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LinkReport {
    /// The incarnation of the peer that was observed.
    pub(super) boot: BootEpoch,
    /// The shortest round trip.
    pub(super) baseline: Option<Duration>,
    pub(super) has_alarm: bool,
    pub(super) was_bad_recently: bool,
    /// The peer's reports do not arrive, on any path.
    pub(super) is_silent: bool,
    pub(super) relay: Option<Relay>,
}

/// A reason to call a node sick, ordered by urgency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Symptom {
    /// False during the healthy period that precedes recovery.
    pub(super) is_acute: bool,
    pub(super) cause: Sickness,
}
