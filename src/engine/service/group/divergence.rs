//! Compares the replicas' checksums. A replica that differs from an agreeing majority is suspended, but keeps its vote and its data,
//! because the majority may be the wrong one.

use alloc::vec::Vec;
use core::mem;

use kotoba_host::{Event, GroupId, ReplicaId};

use super::Group;
use crate::{
    Service,
    application::Application,
    state::checksum::{Basis, CheckResult},
};

/// A difference without a majority is reported after this many gossip rounds, so that a late status can still decide it.
const UNDECIDED_ROUNDS: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct Divergence {
    /// Stays set until the state is replaced or the majority splits, even if the checksums start again.
    pub(super) is_outlier: bool,
    /// The outliers that were reported last. Empty if there was no majority, and `None` while all agree.
    reported: Option<Vec<ReplicaId>>,
    undecided_rounds: u32,
}

#[derive(Debug, PartialEq, Eq)]
enum Comparison {
    /// A majority of the voters agrees, and these members differ from it.
    Majority(Vec<ReplicaId>),
    /// The voters differ, and no report that is missing could give a majority.
    Split,
    /// Those that have reported differ, but more reports could give a majority.
    Undecided,
}

/// `None` if too few have reported, and those agree.
fn compare(hashes: &[(ReplicaId, u64)], voters: &[ReplicaId]) -> Option<Comparison> {
    let of_voters = || hashes.iter().filter(|(member, _)| voters.contains(member)).map(|(_, hash)| *hash);
    let (votes, common) =
        of_voters().map(|hash| (of_voters().filter(|other| *other == hash).count(), hash)).max()?;
    let outliers =
        Vec::from_iter(hashes.iter().filter(|(_, hash)| *hash != common).map(|(member, _)| *member));
    let missing = voters.len() - of_voters().count();
    if 2 * votes > voters.len() {
        Some(Comparison::Majority(outliers))
    } else if 2 * (votes + missing) <= voters.len() {
        Some(Comparison::Split)
    } else {
        (!outliers.is_empty()).then_some(Comparison::Undecided)
    }
}

impl Group {
    /// The members' results of one check.
    fn results(&self, own: (ReplicaId, CheckResult)) -> impl Iterator<Item = (ReplicaId, CheckResult)> {
        let others = self.reports.iter().filter_map(move |(member, report)| {
            Some((*member, *report.status.checks.iter().find(|result| result.index == own.1.index)?))
        });
        others.chain([own])
    }
}

impl<M: Application, T> Service<M, T> {
    /// What a leader puts into its next check.
    pub(super) fn checksum_basis(&self, id: GroupId) -> Option<Basis> {
        let (group, own) = (self.groups.get(&id)?, self.host.replica(id)?);
        let (voters, last) = (&own.configuration().voters, group.header.checksum.last);
        let results = group.results((own.id(), last)).filter(|(member, _)| voters.contains(member));
        let totals = Vec::from_iter(results.map(|(_, result)| result.total));
        let count = |total| totals.iter().filter(|other| **other == total).count();
        Some(match totals.iter().flatten().find(|total| 2 * count(Some(**total)) > voters.len()) {
            Some(&total) => Basis::Agreed(last.index, total),
            None if 2 * count(None) >= voters.len() => Basis::Reset,
            None => Basis::Own,
        })
    }

    pub(super) fn compare_checksums(&mut self, id: GroupId, is_round: bool) {
        let (Some(group), Some(own)) = (self.groups.get_mut(&id), self.host.replica(id)) else { return };
        let at = |result: &CheckResult| {
            let known = group
                .results((own.id(), *result))
                .filter_map(|(member, result)| Some((member, result.hash()?)));
            let mut hashes = Vec::from_iter(known);
            hashes.sort_unstable();
            Some((result.index, hashes.len(), compare(&hashes, &own.configuration().voters)?))
        };
        // The newest check that the most members have reported.
        let Some((index, _, comparison)) =
            group.checks.iter().filter_map(at).max_by_key(|(index, count, _)| (*count, *index))
        else {
            return;
        };
        let divergence = &mut group.divergence;
        let is_undecided = comparison == Comparison::Undecided;
        divergence.undecided_rounds =
            if is_undecided { divergence.undecided_rounds + u32::from(is_round) } else { 0 };
        let outliers = match comparison {
            Comparison::Majority(outliers) => Some(outliers).filter(|outliers| !outliers.is_empty()),
            Comparison::Split => Some(Vec::new()),
            Comparison::Undecided
                if divergence.reported.is_none() && divergence.undecided_rounds >= UNDECIDED_ROUNDS =>
            {
                Some(Vec::new())
            }
            Comparison::Undecided => return,
        };
        divergence.is_outlier = match &outliers {
            Some(outliers) if outliers.is_empty() => false,
            outliers => divergence.is_outlier || outliers.iter().flatten().any(|member| *member == own.id()),
        };
        let is_outlier = divergence.is_outlier;
        if mem::replace(&mut divergence.reported, outliers.clone()) != outliers {
            group.quiet_rounds = 0;
            self.host.engine().withhold_snapshots(id, is_outlier);
            outliers.into_iter().for_each(|outliers| self.emit(Event::Diverged(id, index, outliers)));
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    #[test]
    fn only_a_majority_of_the_voters_names_outliers() {
        use Comparison::{Majority, Split, Undecided};
        // Members 0 to 2 vote, and a zero stands for a missing report.
        for (hashes, expected) in [
            ([7, 7, 7, 7], Some(Majority(vec![]))),
            ([7, 8, 7, 9], Some(Majority(vec![ReplicaId(1), ReplicaId(3)]))),
            ([7, 7, 0, 0], Some(Majority(vec![]))),
            ([7, 8, 9, 7], Some(Split)),
            ([7, 8, 0, 7], Some(Undecided)),
            ([7, 0, 0, 7], None),
        ] {
            let reports = Vec::from_iter((0..).map(ReplicaId).zip(hashes).filter(|(_, hash)| *hash > 0));
            assert_eq!(compare(&reports, &[0, 1, 2].map(ReplicaId)), expected, "{hashes:?}");
        }
    }
}
