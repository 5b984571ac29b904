//! Runs the [`AbsenceDetector`], has the meta group commit its verdicts, and reports them.

use std::{collections::BTreeSet, time::Duration};

use kotoba_base::InsertAll as _;
use kotoba_consensus::raft::{GroupId, PeerId};
use kotoba_db_cluster_proto::v1;
use kotoba_placement::{
    LevelCommand, MetaOutcome, MetaState, NodeId,
    absence::{AbsenceDetector, Observation, Presence, Verdict},
    gossip::Health,
};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net,
    types::settings::Setting,
    wire::errors,
};
use tokio::time::sleep_until;

use super::{Services, Serving, members::Hop, status::NODE_TIMEOUT};

/// Time is counted in ticks, so that a pause of this node does not count against the others.
const TICK: Duration = Duration::from_secs(1);

impl Services {
    /// Marks members that have been missing for `delay`, and clears the marks of those that are back. Never ends.
    pub(crate) async fn watch_absences(self, delay: Setting<Option<Duration>>) {
        let serving = self.opened().await;
        let handle = &serving.router.handle;
        let delay = || delay.or_cluster(|| serving.transactions.settings().rebuild_after());
        let mut detector = AbsenceDetector::new(delay());
        loop {
            sleep_until(serving.router.peers.next_tick(TICK)).await;
            let meta = handle.meta();
            let observation = serving.observe(&meta);
            detector.set_delay(delay());
            detector.tick(TICK, &observation);
            if serving.leads_meta()
                && detector.verdict(&observation).is_some()
                && let Err(error) = self.commit_verdict(|observation| Ok(detector.verdict(observation))).await
            {
                tracing::debug!("no absence mark has changed: {error}");
            }
        }
    }

    /// Asks the meta group's leader to mark a failed node without the delay.
    pub(crate) async fn request_absence(&self, node: &NodeId) -> Result<(), ClusterError> {
        let Some(leader) = self.meta_leader(Hop::First)? else { return self.do_mark_absent(node).await };
        let router = &self.serving()?.router;
        let address = router.routing.address(leader).ok_or(ClusterError::NoLeader)?;
        let mut client = router.channels.replication(&address)?;
        let call = |request| async move { client.mark_absent(request).await };
        let answer = net::within(NODE_TIMEOUT, v1::MarkAbsentRequest { node_id: node.0.clone() }, call).await;
        answer.map(drop).map_err(|status| errors::of_write(&status))
    }

    /// The leader's side of [`Services::request_absence`]. It trusts only its own gossip, since the caller may be the partitioned one.
    pub(super) async fn do_mark_absent(&self, node: &NodeId) -> Result<(), ClusterError> {
        self.meta_leader(Hop::Forwarded)?;
        let serving = self.serving()?;
        let refused = |why: &str| {
            ClusterError::new(ErrorCode::MembersRefused, format!("node {node} is not marked absent: {why}"))
        };
        self.commit_verdict(|observation| {
            let peer = observation.state.active_peer(node).ok_or_else(|| refused("it is not a member"))?;
            match observation.obstacle() {
                _ if observation.absent.contains(&peer) => Ok(None),
                Some(obstacle) => Err(refused(&obstacle.to_string())),
                None if serving.failed_members().contains(&peer) => Ok(Some(Verdict::Absent(peer))),
                None => Err(refused("it has not failed")),
            }
        })
        .await
    }

    /// Decides after a quorum read, so that a deposed or isolated leader appends no stale verdict.
    async fn commit_verdict(
        &self,
        judge: impl FnOnce(&Observation<'_>) -> Result<Option<Verdict>, ClusterError>,
    ) -> Result<(), ClusterError> {
        let serving = self.serving()?;
        let _guard = self.0.membership_lock.lock().await;
        let meta = self.latest_meta().await?;
        let (peer, absent) = match judge(&serving.observe(&meta))? {
            Some(Verdict::Absent(peer)) => (peer, true),
            Some(Verdict::Returned(peer)) => (peer, false),
            None => return Ok(()),
        };
        let outcome = self.decide(LevelCommand::SetAbsent { peer, absent }.encode()).await?;
        if let MetaOutcome::Refused(refusal) = outcome {
            return Err(refusal.into());
        }
        let node = &meta.members[&peer].node;
        if absent {
            tracing::warn!(
                "node {node} is absent: its replicas are rebuilt where other nodes can take them; next: repair it, or \
                 `member remove {node}`"
            );
        } else {
            tracing::info!("node {node} is no longer absent: it gets its replicas back");
        }
        Ok(())
    }
}

impl Serving {
    /// The members that gossip has marked as failed.
    pub(crate) fn failed_members(&self) -> BTreeSet<PeerId> {
        let member_liveness = self.router.peers.member_liveness().into_iter();
        member_liveness
            .filter(|(_, liveness)| liveness.health == Health::Failed)
            .map(|(peer, _)| peer)
            .insert_all()
    }

    /// Warnings for `status`. Only the meta group's leader has any, so that each is shown once.
    pub(super) fn absence_warnings(&self) -> Vec<String> {
        let router = &self.router;
        let (meta, failed) = (router.handle.shared.meta(), self.failed_members());
        let observation = self.observe(&meta);
        if !self.database_id().is_default() || !self.leads_meta() {
            return Vec::new();
        }
        let plan = router.handle.shared.plan(&meta, &observation.absent);
        let capacities = router.handle.shared.disks.capacities();
        let (steps, too_full) = plan.next_commands_within(&capacities);
        let waiting =
            too_full.iter().filter(|peer| steps.is_empty() && capacities.0.contains_key(peer)).map(|peer| {
                format!(
                    "replicas wait for room on the disk of node {}; next: enlarge it, or add a node",
                    meta.members[peer].node
                )
            });
        let (level, mut warnings) = (router.routing.level(), Vec::from_iter(waiting));
        if failed.is_empty() && observation.absent.is_empty() {
            return warnings;
        }
        let outstanding = plan.outstanding();
        for (peer, member) in meta.active() {
            let (node, has_failed) = (&member.node, failed.contains(&peer));
            if observation.absent.contains(&peer) {
                let held = meta.map.partitions().filter(|group| group.hosted_at(peer).is_some()).count();
                let replicas = match outstanding[&peer].to_give {
                    0 if held == 0 => {
                        "it holds no partition until it has returned and stayed healthy".to_owned()
                    }
                    0 => format!("no other node can take its {held} replicas"),
                    moving => format!("{moving} of its replicas are still to be rebuilt"),
                };
                warnings.push(format!("node {node} is absent: {replicas}"));
            } else if has_failed && let Some(obstacle) = observation.obstacle() {
                warnings
                    .push(format!("node {node} has failed, and its replicas are not rebuilt: {obstacle}"));
            }
            if has_failed && level < router.peers.offered_level() {
                warnings.push(format!(
                    "node {node} is down and holds the feature level at {level}; next: start it, or `member remove {node}`"
                ));
            }
        }
        warnings
    }

    fn leads_meta(&self) -> bool {
        self.router.handle.hint(GroupId::META).is_some_and(|hint| hint.leads())
    }

    fn observe<'a>(&self, state: &'a MetaState) -> Observation<'a> {
        let shared = &self.router.handle.shared;
        let (own, sick) = (shared.peer, shared.health.borrow().sick.clone());
        let sickness = |peer| sick.get(&peer).copied();
        let member_liveness = self.router.peers.member_liveness().into_iter();
        let others =
            member_liveness.map(|(peer, liveness)| (peer, Presence::of_peer(&liveness, sickness(peer))));
        let presence = others.chain([(own, Presence::of(sickness(own)))]).insert_all();
        Observation { own, state, absent: shared.absent(), presence }
    }
}
