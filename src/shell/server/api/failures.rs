//! Failures that the application has reported. `rebalance` turns a report into a request to skip the rebuild delay.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use kotoba_base::InsertAll as _;
use kotoba_consensus::raft::PeerId;
use kotoba_placement::gossip::Health;
use kotoba_runtime::MutexExt as _;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use super::shared::Shared;
use crate::service::{Services, Serving};

/// The pause between two checks while any report is open.
const POLL: Duration = Duration::from_millis(250);

/// The open reports.
#[derive(Debug, Default)]
pub(super) struct FailureReports {
    open: Mutex<BTreeMap<PeerId, Report>>,
    added: Notify,
}

#[derive(Clone, Copy, Debug)]
struct Report {
    reported_at: Instant,
    /// The number of `rebalance` calls before the report.
    rebalances: u64,
}

impl FailureReports {
    fn open(&self) -> MutexGuard<'_, BTreeMap<PeerId, Report>> {
        self.open.locked()
    }
}

impl Shared {
    pub(super) fn report_failure(&self, serving: &Serving, peer: PeerId) {
        let report = Report { reported_at: Instant::now(), rebalances: self.partitioning.rebalances() };
        self.failures.open().entry(peer).or_insert(report).reported_at = report.reported_at;
        self.failures.added.notify_one();
        self.adopt_map(serving);
    }

    /// Updates the partition manager. Its plan counts a reported node as absent once gossip marks it as failed.
    pub(super) fn adopt_map(&self, serving: &Serving) {
        let current = serving.transactions.current();
        let (handle, open) = (&current.router.handle, self.failures.open());
        let (meta, mut absent) = (handle.meta(), handle.shared.absent());
        absent.extend(serving.failed_members().into_iter().filter(|peer| open.contains_key(peer)));
        if self.partitioning.has_adopted(meta.map.epoch, &absent) {
            return;
        }
        let all = handle.shared.meta();
        if let Err(error) = self
            .partitioning
            .adopt_layout(&meta, &absent, handle.layout.id, || handle.shared.plan(&all, &absent))
        {
            tracing::warn!("the partition map of epoch {} cannot be shown: {error}", meta.map.epoch);
        }
    }

    /// Follows up each report until its node is marked absent or proves alive. Never ends.
    pub(super) async fn track_failure_reports(&self, services: &Services, serving: &Serving) {
        loop {
            if self.failures.open().is_empty() {
                self.failures.added.notified().await;
            }
            sleep(POLL).await;
            self.close_reports(serving);
            self.adopt_map(serving);
            for peer in self.requested().intersection(&serving.failed_members()) {
                let meta = serving.router.handle.meta();
                if let Err(error) = services.request_absence(&meta.members[peer].node).await {
                    tracing::debug!("{error}");
                }
            }
        }
    }

    fn close_reports(&self, serving: &Serving) {
        let (absent, member_liveness) =
            (serving.router.handle.shared.absent(), serving.router.peers.member_liveness());
        // The application may know of a failure before gossip can.
        let grace =
            self.membership.failure_timeout.saturating_add(self.membership.failure_detection_interval);
        self.failures.open().retain(|peer, report| {
            let is_missing = member_liveness.get(peer).is_some_and(|seen| seen.health != Health::Alive);
            !absent.contains(peer) && (is_missing || report.reported_at.elapsed() < grace)
        });
    }

    /// The nodes whose report was followed by `rebalance`.
    fn requested(&self) -> BTreeSet<PeerId> {
        let (rebalances, open) = (self.partitioning.rebalances(), self.failures.open());
        open.iter().filter(|(_, report)| report.rebalances < rebalances).map(|(peer, _)| *peer).insert_all()
    }
}
