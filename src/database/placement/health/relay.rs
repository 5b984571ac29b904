//! The choice of a third node to route a broken link through.

use alloc::vec::Vec;
use core::time::Duration;

use super::{Detector, LinkFault, alarm::Grade, link::Link, view::Relay};
use crate::PeerIdExt as _;
use kotoba_consensus::raft::PeerId;

/// A path of two direct links.
#[derive(Clone, Copy, Debug)]
pub(super) struct Detour {
    via: PeerId,
    pub(super) round_trip: Duration,
    has_alarm: bool,
    was_bad_recently: bool,
    is_draining: bool,
}

impl Detector {
    /// The paths to a peer on which reports arrive.
    pub(super) fn detours(&self, to: PeerId) -> impl Iterator<Item = Detour> {
        self.links.iter().filter(move |(via, _)| **via != to).filter_map(move |(&via, link)| {
            let report = link.fresh_report()?;
            let boot = self.links.get(&to)?.boot;
            let legs = [link.to_report(), *report.links.get(&to).filter(|leg| leg.boot == boot)?];
            legs.iter().all(|leg| !leg.is_silent && leg.relay.is_none()).then_some(Detour {
                via,
                round_trip: legs[0].baseline?.saturating_add(legs[1].baseline?),
                has_alarm: legs.iter().any(|leg| leg.has_alarm),
                was_bad_recently: legs.iter().any(|leg| leg.was_bad_recently),
                is_draining: report.is_draining,
            })
        })
    }

    pub(super) fn choose_relays(&mut self) {
        let chosen: Vec<_> = self.links.iter().map(|(&peer, link)| self.choose_relay(peer, link)).collect();
        for (link, relay) in self.links.values_mut().zip(chosen) {
            link.relay = relay;
        }
    }

    /// Every change of path fails the calls in flight, so a relay is kept while it works.
    fn choose_relay(&self, peer: PeerId, link: &Link) -> Option<Relay> {
        if !link.to_report().has_alarm || (link.relay.is_none() && link.grade == Grade::Good) {
            return None;
        }
        let is_down = link.grade == Grade::Down;
        let fault =
            if is_down { LinkFault::Down } else { link.relay.map_or(LinkFault::Slow, |relay| relay.fault) };
        let current =
            self.detours(peer).find(|detour| link.relay.is_some_and(|relay| relay.via == detour.via));
        let works = |detour: &Detour| !(detour.is_draining || (detour.has_alarm && detour.was_bad_recently));
        let is_better =
            |detour: &Detour| is_down || (!detour.has_alarm && detour.round_trip < link.worst_round_trip());
        let best = self
            .detours(peer)
            .filter(|detour| !detour.is_draining && !detour.was_bad_recently && is_better(detour))
            .min_by_key(|detour| (detour.has_alarm, detour.via.is_tie_breaker(), detour.round_trip));
        let last_resort = link.relay.filter(|_| is_down).map(|relay| relay.via);
        current
            .filter(works)
            .or(best)
            .map(|detour| detour.via)
            .or(last_resort)
            .map(|via| Relay { via, fault })
    }
}
