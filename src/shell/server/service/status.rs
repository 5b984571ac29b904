//! The `Status` RPC: the cluster's state as one node sees it.

use std::{collections::BTreeSet, sync::atomic::Ordering, time::Duration};

use kotoba_consensus::raft::{GroupId, PeerId, RoleKind};
use kotoba_db_cluster_proto::v1;
use kotoba_node::handle::{
    Shared,
    status::{GroupStatus, name_of},
};
use kotoba_placement::{MetaState, PartitionId, PeerIdExt as _, database::LayoutId};
use kotoba_rpc::{
    error::ClusterError,
    net,
    wire::projection::{self, ProjectionReport},
};
use kotoba_runtime::tasks::JoinSet;
use tokio::time::{Instant, sleep};
use tonic::Response;

use super::{Services, Serving};

/// How long another node may take to report its status before it is shown as unreachable.
pub(super) const NODE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a group may take to confirm its leader before the cluster is shown as not serving.
pub(super) const LEADER_TIMEOUT: Duration = Duration::from_millis(800);
/// How often startup polls for readiness.
const READY_INTERVAL: Duration = Duration::from_millis(50);

impl Services {
    pub(super) async fn do_status(
        &self,
        request: v1::StatusRequest,
    ) -> Result<Response<v1::StatusResponse>, ClusterError> {
        let Ok(serving) = self.member() else { return Ok(Response::new(self.starting())) };
        let mut response = self.local_status(serving).await?;
        let transactions = &serving.transactions;
        let own = Some(ProjectionReport {
            mode: transactions.full_copy(),
            obstacle: transactions.why_no_projection(),
        });
        if request.local {
            return Ok(projection::attach(response, &vec![own]));
        }
        let (mut nodes, mut waiting_for) = tokio::join!(other_nodes(serving), readiness_blockers(serving));
        nodes.extend(response.nodes.drain(..).map(|node| (node, own)));
        nodes.sort_by(|(a, _), (b, _)| a.id.cmp(&b.id));
        let reports;
        (response.nodes, reports) = nodes.into_iter().unzip();
        fill_lags(&mut response.nodes);
        waiting_for.extend(databases_without_majority(serving, &response.nodes));
        for problem in serving.router.handle.health_problems() {
            if let Some(node) = response.nodes.iter_mut().find(|node| node.id == problem.nodes()[0].0) {
                node.warnings.push(problem.to_warning());
            }
        }
        // It may have risen while the others answered.
        response.feature_level = serving.router.routing.level().number();
        response.serving = waiting_for.is_empty();
        response.waiting_for = waiting_for;
        Ok(projection::attach(response, &reports))
    }

    /// The status of a node that has no cluster yet.
    fn starting(&self) -> v1::StatusResponse {
        let waiting_for = self.waiting_for();
        let state = if waiting_for.is_empty() { "starting" } else { "joining" };
        let node = v1::NodeStatus {
            id: self.node_id().0.clone(),
            address: self.address().to_owned(),
            state: state.into(),
            warnings: self.0.access.exposure.warnings(),
            ..v1::NodeStatus::default()
        };
        v1::StatusResponse { nodes: vec![node], waiting_for, ..v1::StatusResponse::default() }
    }

    async fn local_status(&self, serving: &Serving) -> Result<v1::StatusResponse, ClusterError> {
        let router = &serving.router;
        let groups = router.handle.status().await;
        let groups = groups.map_err(|error| kotoba_node::handle::of_request(error, PartitionId(0)))?;
        let meta = router.routing.meta();
        let queue = &self.member()?.queue;
        let (queued, refused) = queue.counts();
        let mut node = v1::NodeStatus {
            queued: queued as u64,
            refused: refused as u64,
            queue_fault: queue.fault().unwrap_or_default(),
            queued_for_millis: u64::try_from(queue.oldest().as_millis()).unwrap_or(u64::MAX),
            id: self.node_id().0.clone(),
            address: self.address().to_owned(),
            state: state_of(&router.handle.shared, &groups).into(),
            feature_level: router.peers.offered_level().number(),
            fsyncs: router.handle.shared.log.syncs.load(Ordering::Relaxed),
            warnings: self
                .0
                .access
                .warnings(serving.users.exist() && serving.members_without_key().is_empty()),
            bolt: self.bolt_address(serving).unwrap_or_default(),
            ..v1::NodeStatus::default()
        };
        let is_tie_breaker = router.handle.shared.peer.is_tie_breaker();
        for group in groups {
            let partition = PartitionId::of_group(group.group);
            let repair_blockers = group
                .fault
                .as_ref()
                .and_then(|_| self.repair_blocker(serving.router.handle.layout.group(group.group)));
            let mut status = group_status(&meta, group);
            if is_tie_breaker && partition.is_some() {
                status.digest.clear();
                status.feature_level = router.routing.level().number();
                if status.role == "follower" {
                    status.role = "tie-breaker".into();
                }
            }
            if let Some(why) = repair_blockers {
                status.fault = format!("{}; not replaced yet: {why}", status.fault);
            }
            match partition {
                Some(_) => node.partitions.push(status),
                None => node.meta = Some(status),
            }
        }
        if is_tie_breaker && node.partitions.is_empty() {
            node.warnings.push(
                "this tie-breaker votes in no partition: one is used where there are two replicas".into(),
            );
        }
        node.warnings.extend(serving.absence_warnings());
        if let Some(faults) = database_faults(serving) {
            node.state = "faulted".into();
            node.warnings.push(faults);
        }
        node.warnings.extend(serving.databases.archive_status().unwrap_or_default().warnings);
        node.warnings.extend(serving.databases.constraint_warning());
        let leader = router.routing.leader(GroupId::META);
        Ok(v1::StatusResponse {
            cluster_id: meta.cluster_id.to_string(),
            serving: false,
            leader: leader.map(|peer| node_name(&meta, peer)).unwrap_or_default(),
            nodes: vec![node],
            map_epoch: meta.map.epoch,
            partition_count: meta.map.partition_count,
            replication_factor: meta.replication_factor,
            waiting_for: Vec::new(),
            feature_level: router.routing.level().number(),
        })
    }

    /// Whether every group has a leader that answers a read, and the cluster is migrated.
    pub async fn is_serving(&self) -> bool {
        match self.member() {
            Ok(serving) => !serving.users.awaits_first() && readiness_blockers(serving).await.is_empty(),
            Err(_) => false,
        }
    }

    /// Returns once the cluster serves.
    pub async fn ready(&self) {
        while !self.is_serving().await {
            sleep(READY_INTERVAL).await;
        }
    }
}

/// The default database's status represents the cluster, so it also reports other databases' failed replicas, by id only.
fn database_faults(serving: &Serving) -> Option<String> {
    let failed = serving.router.handle.failed_in_other_databases();
    let first = name_of(*failed.first().filter(|_| serving.database_id().is_default())?);
    Some(format!(
        "{} replicas of other databases are out of service, {first} among them; next: `SHOW DATABASES YIELD id, name`, then `status --database NAME`",
        failed.len()
    ))
}

/// Reports the databases that cannot elect a leader. They are not probed, because that would wake the idle ones.
fn databases_without_majority(serving: &Serving, nodes: &[v1::NodeStatus]) -> Option<String> {
    let (meta, directory) = serving.router.handle.shared.meta_and_directory();
    let is_up = |peer: PeerId| {
        nodes.iter().any(|node| node.id == node_name(&meta, peer) && node.state != "unreachable")
    };
    let groups = meta.map.database_groups().iter().filter(|_| serving.database_id().is_default());
    let stuck = groups.filter(|group| {
        2 * group.replicas.iter().filter(|place| is_up(place.peer)).count() <= group.replicas.len()
    });
    let ids = stuck.map(|group| directory.owner(LayoutId::of(group.group)));
    let ids = BTreeSet::from_iter(ids.filter(|id| !id.is_default() && directory.is_open(*id)));
    Some(format!(
        "a majority of the replicas of {} other databases, the one with the id {} among them",
        ids.len(),
        ids.first()?
    ))
}

/// Fetches the status of all other members concurrently.
async fn other_nodes(serving: &Serving) -> Vec<(v1::NodeStatus, Option<ProjectionReport>)> {
    let router = &serving.router;
    let own = router.handle.shared.peer;
    let meta = router.routing.meta();
    let cluster_id = meta.cluster_id.to_string();
    let mut requests = JoinSet::new();
    for (peer, member) in meta.active() {
        if peer == own {
            continue;
        }
        let (id, address, cluster_id) = (member.node.0.clone(), member.address.clone(), cluster_id.clone());
        let client = router.channels.cluster(&address);
        requests.spawn(async move {
            let answer = match client {
                Ok(mut client) => {
                    let call = |request| async move { client.status(request).await };
                    let reported = net::within(NODE_TIMEOUT, v1::StatusRequest { local: true }, call);
                    tokio::time::timeout(NODE_TIMEOUT, reported).await.ok().and_then(Result::ok)
                }
                Err(_) => None,
            };
            let reported = answer.and_then(|answer| {
                let report = projection::reports_in(&answer).pop().flatten();
                Some((member_status(answer.into_inner(), &id, &cluster_id)?, report))
            });
            let unreachable = || v1::NodeStatus {
                id: id.clone(),
                address: address.clone(),
                state: "unreachable".into(),
                ..v1::NodeStatus::default()
            };
            reported.unwrap_or_else(|| (unreachable(), None))
        });
    }
    requests.join_all().await
}

/// Extracts a member's own status. A node of another cluster may respond at the member's address, even under its name. A node that has not
/// joined yet reports no cluster id.
fn member_status(answer: v1::StatusResponse, id: &str, cluster_id: &str) -> Option<v1::NodeStatus> {
    let is_ours = answer.cluster_id.is_empty() || answer.cluster_id == cluster_id;
    answer.nodes.into_iter().find(|node| is_ours && node.id == id)
}

/// The groups whose leader does not confirm a read, in order.
pub(super) async fn leaderless_groups(serving: &Serving) -> Vec<GroupId> {
    let router = &serving.router;
    let groups: Vec<GroupId> =
        router.routing.meta().map.default_groups().iter().map(|group| group.group).collect();
    let until = Instant::now() + LEADER_TIMEOUT;
    let mut rounds = JoinSet::new();
    for group in groups {
        let barriers = std::sync::Arc::clone(&router.barriers);
        rounds.spawn(async move {
            let within = until.saturating_duration_since(Instant::now());
            (group, barriers.confirm(group, within).await.is_ok())
        });
    }
    let mut leaderless: Vec<GroupId> =
        rounds.join_all().await.into_iter().filter_map(|(group, ok)| (!ok).then_some(group)).collect();
    leaderless.sort_unstable();
    leaderless
}

/// Describes the leaderless groups: one phrase for the meta group and one for the partitions.
async fn groups_without_leader(serving: &Serving) -> Vec<String> {
    let mut leaderless = leaderless_groups(serving).await;
    let mut waiting = Vec::new();
    if leaderless.first() == Some(&GroupId::META) {
        waiting.push("a leader of the meta group".to_owned());
        leaderless.remove(0);
    }
    if let Some(first) = leaderless.first().copied().and_then(PartitionId::of_group) {
        waiting.push(format!("leaders of {} partitions, partition {} among them", leaderless.len(), first.0));
    }
    waiting
}

/// What the cluster needs before it serves.
async fn readiness_blockers(serving: &Serving) -> Vec<String> {
    let mut waiting = groups_without_leader(serving).await;
    waiting.extend(serving.migration_blocker());
    waiting
}

/// Computes each replica's lag behind its leader, if the leader's node reported its commit index.
fn fill_lags(nodes: &mut [v1::NodeStatus]) {
    let mut commits = std::collections::BTreeMap::new();
    let statuses = |node: &v1::NodeStatus| {
        let partitions = node
            .partitions
            .iter()
            .map(|status| (Some(status.partition), status.term, status.commit, status.role.clone()));
        let meta = node.meta.iter().map(|status| (None, status.term, status.commit, status.role.clone()));
        partitions.chain(meta).collect::<Vec<_>>()
    };
    for (group, term, commit, role) in nodes.iter().flat_map(statuses) {
        let known = commits.entry(group).or_insert((0, 0));
        if role == "leader" && term >= known.0 {
            *known = (term, commit);
        }
    }
    for node in nodes {
        for status in &mut node.partitions {
            let commit = commits.get(&Some(status.partition)).map_or(0, |known| known.1);
            status.lag = commit.saturating_sub(status.applied);
        }
        if let Some(status) = &mut node.meta {
            status.lag = commits.get(&None).map_or(0, |known| known.1).saturating_sub(status.applied);
        }
    }
}

fn group_status(meta: &MetaState, group: GroupStatus) -> v1::PartitionStatus {
    let replicas =
        meta.map.group(group.group).map(|descriptor| descriptor.replicas.as_slice()).unwrap_or_default();
    v1::PartitionStatus {
        partition: PartitionId::of_group(group.group).map_or(0, |partition| partition.0),
        role: role_name(&group).into(),
        term: group.term.0,
        commit: group.commit.0,
        applied: group.applied.0,
        lag: group.commit.0.saturating_sub(group.applied.0),
        leader: group.leader.map(|peer| node_name(meta, peer)).unwrap_or_default(),
        replicas: replicas.iter().map(|place| node_name(meta, place.peer)).collect(),
        digest: group.digest,
        feature_level: group.level.number(),
        fault: group.fault.map(|fault| fault.to_string()).unwrap_or_default(),
    }
}

fn role_name(group: &GroupStatus) -> &'static str {
    if group.fault.is_some() {
        return "faulted";
    }
    match group.role {
        RoleKind::Leader => "leader",
        RoleKind::Candidate | RoleKind::PreCandidate => "candidate",
        RoleKind::Follower if group.learner => "learner",
        RoleKind::Follower => "follower",
        RoleKind::Faulted => "faulted",
    }
}

fn node_name(meta: &MetaState, peer: PeerId) -> String {
    meta.members.get(&peer).map(|member| member.node.0.clone()).unwrap_or_default()
}

/// The node's state in a word or two.
fn state_of(shared: &Shared, groups: &[GroupStatus]) -> &'static str {
    if groups.iter().any(|group| group.fault.is_some()) {
        "faulted"
    } else if shared.disk_full.load(Ordering::Relaxed) {
        "disk full"
    } else {
        "up"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(partition: u32, role: &str, term: u64, commit: u64, applied: u64) -> v1::PartitionStatus {
        v1::PartitionStatus {
            partition,
            role: role.into(),
            term,
            commit,
            applied,
            ..v1::PartitionStatus::default()
        }
    }

    #[test]
    fn a_node_of_another_cluster_does_not_speak_for_a_member() {
        let answer = |cluster_id: &str| {
            let node = v1::NodeStatus { id: "n1".into(), ..v1::NodeStatus::default() };
            let cluster_id = cluster_id.into();
            v1::StatusResponse { cluster_id, nodes: vec![node], ..v1::StatusResponse::default() }
        };
        assert!(member_status(answer("ours"), "n1", "ours").is_some());
        assert!(member_status(answer(""), "n1", "ours").is_some(), "it is about to join");
        assert!(member_status(answer("theirs"), "n1", "ours").is_none());
        assert!(member_status(answer("ours"), "n2", "ours").is_none());
    }

    #[test]
    fn lag_is_counted_from_the_newest_leader() {
        let node = |partitions| v1::NodeStatus { partitions, ..v1::NodeStatus::default() };
        let mut nodes = [
            node(vec![status(0, "leader", 2, 50, 50), status(1, "follower", 1, 7, 7)]),
            node(vec![status(0, "leader", 3, 60, 58), status(1, "leader", 1, 9, 9)]),
            node(vec![status(0, "follower", 3, 40, 40), status(1, "follower", 1, 3, 2)]),
        ];
        fill_lags(&mut nodes);
        let lags: Vec<Vec<u64>> =
            nodes.iter().map(|node| node.partitions.iter().map(|status| status.lag).collect()).collect();
        assert_eq!(lags, [[10, 2], [2, 0], [20, 7]]);
    }
}
