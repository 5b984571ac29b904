//! Combines all nodes' reports into health verdicts.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::cmp::Reverse;

use kotoba_base::InsertAll as _;

use super::{Detector, HealthView, Report, Sickness, link::Link, report::Symptom};
use crate::PeerIdExt as _;
use kotoba_consensus::raft::PeerId;

impl Detector {
    pub(super) fn verdicts(&self, voters: &BTreeSet<PeerId>) -> HealthView {
        let members = self.links.keys().copied().chain([self.own]);
        let symptoms = members.filter_map(|member| Some((member, self.symptom(member, voters)?)));
        // Learners and tie-breakers lead nothing, so they do not count towards the minority that may be sick.
        let (voting, others): (Vec<_>, Vec<_>) =
            symptoms.partition(|(member, _)| voters.contains(member) && !member.is_tie_breaker());
        let sick = worst_minority(voting, voters.len()).into_iter().chain(others);
        let mut sick: BTreeMap<_, _> =
            sick.map(|(member, symptom)| (member, self.stable_cause(member, symptom.cause))).insert_all();
        if self.isolation.is_isolated() {
            sick.insert(self.own, Sickness::Isolated);
        }
        let mut relayed = BTreeMap::new();
        let recent = self.links.iter().filter_map(|(&peer, link)| Some((peer, link.recent_report()?)));
        for (from, report) in recent.chain([(self.own, &self.report)]) {
            for (&to, link) in &report.links {
                let ends = [from.min(to), from.max(to)];
                // A relay that merely remains after its node has recovered is not shown.
                let is_shown = link.was_bad_recently || self.view.relayed.contains_key(&ends);
                // The two ends may differ: the one that dials the stream is shown.
                if is_shown && (from < to || !relayed.contains_key(&ends)) {
                    relayed.extend(link.relay.map(|relay| (ends, relay)));
                }
            }
        }
        // A fault of all of a node's links is reported once, as that of the node.
        relayed.retain(|ends, _| {
            !ends.iter().any(|end| sick.get(end).is_some_and(|cause| !cause.is_disk_fault()))
        });
        HealthView {
            sick,
            relayed,
            draining: self
                .reports()
                .filter(|(_, report)| report.is_draining)
                .map(|(member, _)| member)
                .insert_all(),
            silent: self
                .links
                .iter()
                .filter(|(_, link)| link.is_silent())
                .map(|(&peer, _)| peer)
                .insert_all(),
        }
    }

    /// The fresh reports, with this node's.
    fn reports(&self) -> impl Iterator<Item = (PeerId, &Report)> + Clone {
        self.fresh_reports().chain([(self.own, &self.report)])
    }

    /// The worst symptom that a member reports of itself, or that others report of it.
    fn symptom(&self, member: PeerId, voters: &BTreeSet<PeerId>) -> Option<Symptom> {
        let reported = match self.links.get(&member) {
            Some(link) => link.recent_report().and_then(|report| report.symptom),
            None => self.report.symptom.max(self.accusation()),
        };
        reported.max(self.observed_symptom(member, voters))
    }

    /// What peers have concluded about this incarnation of this node.
    fn accusation(&self) -> Option<Symptom> {
        let reports = self.links.values().filter_map(Link::recent_report);
        let current = reports
            .filter(|report| report.links.get(&self.own).is_some_and(|link| link.boot == self.report.boot));
        let worst = current.filter_map(|report| report.accused.get(&self.own)).max()?;
        Some(Symptom { cause: slowness(&self.report), ..*worst })
    }

    /// What most other voters say of their links to a member.
    pub(super) fn observed_symptom(&self, member: PeerId, voters: &BTreeSet<PeerId>) -> Option<Symptom> {
        let its_report = self.reports().find(|(from, _)| *from == member).map(|(_, report)| report);
        let boot = self.links.get(&member).map_or(self.report.boot, |link| link.boot);
        // A bad network also delays the reports that say so.
        let overdue = self.links.iter().filter(|(_, link)| member == self.own && link.is_silent());
        let overdue = overdue.filter_map(|(&peer, link)| Some((peer, link.recent_report()?)));
        let observers =
            self.reports().chain(overdue).filter(|(from, _)| *from != member && voters.contains(from));
        // One observer cannot tell a bad node from a bad link.
        let quorum = (observers.clone().count() / 2 + 1).max(2);
        let links = observers.filter_map(|(_, report)| report.links.get(&member));
        let alarms = links.filter(|link| link.has_alarm && link.boot == boot);
        (alarms.clone().count() >= quorum).then(|| Symptom {
            is_acute: alarms.clone().any(|link| link.was_bad_recently),
            cause: its_report.map_or(Sickness::Unresponsive, slowness),
        })
    }

    /// Keeps the cause from flapping between two interpretations of one fault.
    fn stable_cause(&self, member: PeerId, cause: Sickness) -> Sickness {
        let was_heard_recently = self.links.get(&member).is_some_and(|link| link.recent_report().is_some());
        match (self.view.sick.get(&member), cause) {
            (Some(&before @ (Sickness::SlowNetwork | Sickness::Starved)), Sickness::Unresponsive)
                if was_heard_recently =>
            {
                before
            }
            (Some(Sickness::Starved), Sickness::SlowNetwork) => Sickness::Starved,
            (Some(Sickness::HungDisk), Sickness::SlowDisk) => Sickness::HungDisk,
            _ => cause,
        }
    }
}

/// Why a running node responds late.
const fn slowness(report: &Report) -> Sickness {
    if report.is_starved { Sickness::Starved } else { Sickness::SlowNetwork }
}

/// The sickest voters, fewer than half of all. None is singled out while an equally sick one has to stay in service.
fn worst_minority(mut symptoms: Vec<(PeerId, Symptom)>, voters: usize) -> Vec<(PeerId, Symptom)> {
    symptoms.sort_by_key(|&(_, symptom)| Reverse(symptom));
    let tolerated = symptoms.get(voters.saturating_sub(1) / 2).map(|&(_, symptom)| symptom);
    symptoms.retain(|&(_, symptom)| Some(symptom) > tolerated);
    symptoms
}
