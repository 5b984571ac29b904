//! Membership administration: roles, removal and replica replacement. Any node accepts a request and forwards it, at most once, to the meta
//! group's leader.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use kotoba_base::{InsertAll as _, level::FeatureLevel};
use kotoba_consensus::raft::{GroupId, PeerId, ReadMode, ReplicaId};
use kotoba_db_cluster_proto::v1::{self, cluster_service_client::ClusterServiceClient};
use kotoba_node::{
    handle::{
        AppliedOutcome, ReadUntil,
        status::{GroupFault, name_of},
    },
    routing::Route,
};
use kotoba_placement::{
    GroupDescriptor, GroupIdExt as _, Member, MemberRole, MetaCommand, MetaOutcome, MetaState, NodeId,
    Outstanding, PartitionId, PeerIdExt as _, Plan, ReplicaPlace,
    database::LayoutId,
    gossip::{Health, MemberLiveness},
};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::{self, credentials::Signed},
    wire::{absence, convert, errors},
};
use tokio::time::{Instant, sleep, timeout};
use tonic::{
    Request, Response, Status,
    metadata::{MetadataMap, MetadataValue},
};

use super::{Services, config::joined, status::NODE_TIMEOUT};

/// How long a leaving node may take to deliver the writes that it had queued.
const QUEUE_DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a leaving node's queue and the connections are polled.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Metadata that marks a forwarded request, which is not forwarded again.
const FORWARDED_KEY: &str = "kdb-forwarded";

/// Metadata with the id of a meta group replica to replace. The request's own fields can only name a partition.
const META_REPLICA_KEY: &str = "kdb-meta-replica";

/// The replica of the meta group that a request names.
pub(super) fn meta_replica(metadata: &MetadataMap) -> Option<ReplicaId> {
    metadata.get(META_REPLICA_KEY)?.to_str().ok()?.parse().ok().map(ReplicaId)
}

/// Sets the meta group replica that a request names.
pub(super) fn set_meta_replica<M>(request: &mut Request<M>, replica: Option<ReplicaId>) {
    if let Some(ReplicaId(number)) = replica {
        request.metadata_mut().insert(META_REPLICA_KEY, number.into());
    }
}

/// The generated client of another node.
pub(super) type ClusterClient = ClusterServiceClient<Signed>;

/// How a request came here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hop {
    /// Directly from the caller.
    First,
    /// From a node that forwarded it.
    Forwarded,
}

impl Hop {
    pub(super) fn of(metadata: &MetadataMap) -> Self {
        if metadata.contains_key(FORWARDED_KEY) { Self::Forwarded } else { Self::First }
    }
}

impl Services {
    /// Handles a `JoinCluster` request that names a node but no data directory. For a member, it returns the configuration and approves a
    /// replacement with an empty disk. Any other node is announced.
    pub(super) async fn announce(
        &self,
        request: v1::JoinRequest,
        hop: Hop,
    ) -> Result<v1::JoinResponse, ClusterError> {
        let router = &self.member()?.router;
        let node = request
            .node
            .as_ref()
            .ok_or_else(|| errors::malformed("the joining node does not say who it is"))?;
        let node_id = NodeId(node.id.clone());
        let is_member = router.routing.meta().active_peer(&node_id).is_some();
        let may_need_approval = self.member()?.users.exist()
            && router.routing.level() >= FeatureLevel::MEMBER_KEYS
            && !address_of(node).is_empty();
        if is_member && !may_need_approval {
            return Ok(joined(router));
        }
        let role = role_from_wire(request.role)?;
        let address = address_of(node);
        if address.is_empty() {
            let what = format!("node {node_id} is no member, and does not say where it will be");
            return Err(ClusterError::new(ErrorCode::JoinRefused, what));
        }
        if let Some(peer) = self.meta_leader(hop)? {
            let join = |mut client: ClusterClient, request| async move { client.join_cluster(request).await };
            return self.forward(peer, request, join).await;
        }
        if is_member {
            return self.approve_replacement(&node_id, &address).await.map(|()| joined(router));
        }
        let _guard = self.0.membership_lock.lock().await;
        let what = format!("node {node_id} cannot be announced at {address}");
        self.command(MetaCommand::AnnounceNode { node_id, address, role }, &what).await?;
        Ok(joined(router))
    }

    pub(super) async fn do_leave(
        &self,
        request: v1::LeaveRequest,
        hop: Hop,
    ) -> Result<v1::LeaveResponse, ClusterError> {
        if let Some(peer) = self.meta_leader(hop)? {
            let leave =
                |mut client: ClusterClient, request| async move { client.leave_cluster(request).await };
            return self.forward(peer, request, leave).await;
        }
        self.assign(&NodeId(request.node_id), MemberRole::Leaving, request.copies_min).await?;
        Ok(v1::LeaveResponse {})
    }

    pub(super) async fn do_assign_role(
        &self,
        request: v1::AssignDutyRequest,
        hop: Hop,
    ) -> Result<v1::AssignDutyResponse, ClusterError> {
        let role = role_from_wire(request.role)?;
        if let Some(peer) = self.meta_leader(hop)? {
            let assign =
                |mut client: ClusterClient, request| async move { client.assign_duty(request).await };
            return self.forward(peer, request, assign).await;
        }
        self.assign(&NodeId(request.node_id), role, request.copies_min).await?;
        Ok(v1::AssignDutyResponse {})
    }

    /// Replaces a replica with a damaged log or state, of a partition or of the meta group. Its log is lost, so the other replicas must
    /// have everything first. A marker that commits without it proves that a majority does.
    pub(super) async fn do_repair_replica(
        &self,
        request: v1::RepairReplicaRequest,
        meta_replica: Option<ReplicaId>,
        hop: Hop,
    ) -> Result<v1::RepairReplicaResponse, ClusterError> {
        let group = match meta_replica {
            Some(_) => GroupId::META,
            // Between nodes, a group of a non-default database is named by its global id minus one.
            None if let Some(group) =
                self.member()?.router.handle.meta().map.partition(PartitionId(request.partition)) =>
            {
                group.group
            }
            None => self.member()?.router.checked_partition(request.partition)?.group(),
        };
        let layout = &self.member()?.router.handle.layout;
        if !layout.id.is_genesis() {
            let request =
                v1::RepairReplicaRequest { partition: layout.group(group).0.wrapping_sub(1), ..request };
            return Box::pin(self.of_layout(LayoutId::GENESIS)?.do_repair_replica(
                request,
                meta_replica,
                hop,
            ))
            .await;
        }
        if let Some(peer) = self.meta_leader(hop)? {
            let repair = |mut client: ClusterClient, mut request: Request<_>| async move {
                set_meta_replica(&mut request, meta_replica);
                client.repair_replica(request).await
            };
            return self.forward(peer, request, repair).await;
        }
        let node = NodeId(request.node_id);
        let what = format!("the replica of {} on node {node} cannot be replaced", name_of(group));
        let refused = |why: &str| ClusterError::new(ErrorCode::MembersRefused, format!("{what}: {why}"));
        let living = |meta: &MetaState| {
            let peer = meta.active_peer(&node)?;
            Some((peer, meta.map.group(group)?.replica_at(peer)?))
        };
        let found = living(&*self.latest_meta().await?);
        let (peer, replica) = found.ok_or_else(|| refused("there is none"))?;
        if meta_replica.is_some_and(|asked| asked != replica) {
            // It has been replaced already, and its node does not know yet.
            return Ok(v1::RepairReplicaResponse {});
        }
        self.check_damaged(peer, group).await.map_err(refused)?;
        self.commit_marker(group, &what).await?;
        // Lock only now: the marker may take long, and must not block joins.
        let _guard = self.0.membership_lock.lock().await;
        if living(&*self.latest_meta().await?) != found {
            return Err(refused("it moved or was replaced just now"));
        }
        // Its node may have restarted meanwhile, and be part of the marker's majority.
        self.check_damaged(peer, group).await.map_err(refused)?;
        self.command(MetaCommand::ReplaceReplica { group, replica }, &what).await?;
        Ok(v1::RepairReplicaResponse {})
    }

    /// Commits a no-op entry in a group.
    async fn commit_marker(&self, group: GroupId, what: &str) -> Result<(), ClusterError> {
        let own = self.of_layout(LayoutId::of(group))?;
        match PartitionId::of_group(group.local()) {
            None if group != GroupId::META => own.member()?.transactions.commit_control_marker().await,
            Some(PartitionId(partition)) => {
                let marker = v1::StartVerifyRequest { partition, forwarded: false };
                own.do_start_verify(marker).await.map(drop)
            }
            None => self.command(MetaCommand::ReplaceReplica { group, replica: ReplicaId(0) }, what).await,
        }
    }

    /// Checks that a node reports its replica as damaged, and is able to learn of the replacement.
    async fn check_damaged(&self, peer: PeerId, group: GroupId) -> Result<(), &'static str> {
        let reported = self.status_at(peer).await.ok_or("its node does not answer")?;
        let meta = reported.meta.as_ref().ok_or("its node is starting")?;
        let own = match self.of_layout(LayoutId::of(group)).map_err(|_| "its database is purged")? {
            _ if LayoutId::of(group).is_genesis() => None,
            services => Some(services.status_at(peer).await.ok_or("its node does not answer")?),
        };
        let reported = own.as_ref().unwrap_or(&reported);
        let row = match PartitionId::of_group(group.local()) {
            _ if group != GroupId::META && !meta.fault.is_empty() => {
                return Err(
                    "its node does not follow the cluster's decisions before its replica of the meta group is \
                            replaced, which it asks for",
                );
            }
            None => reported.meta.as_ref(),
            Some(partition) => reported.partitions.iter().find(|row| row.partition == partition.0),
        };
        match row.map(|row| row.fault.as_str()) {
            Some(fault) if fault.contains(GroupFault::REFETCHING) => {
                Err("it is fetching the state of another replica")
            }
            Some(fault) if fault.starts_with(&ErrorCode::DataDirDamaged.to_string()) => Ok(()),
            Some("") | None => Err("its node does not say that it is out of service"),
            Some(_) => Err("it is not damaged: restart its node"),
        }
    }

    /// A node's own status, if it responds.
    async fn status_at(&self, peer: PeerId) -> Option<v1::NodeStatus> {
        let router = &self.member().ok()?.router;
        let request = v1::StatusRequest { local: true };
        let reported = if peer == router.handle.shared.peer {
            self.do_status(request).await.ok()?.into_inner()
        } else {
            let mut client = router.channels.cluster(&router.routing.address(peer)?).ok()?;
            let call = |request| async move { client.status(request).await };
            let reported = timeout(NODE_TIMEOUT, net::within(NODE_TIMEOUT, request, call)).await;
            reported.ok()?.ok()?.into_inner()
        };
        reported.nodes.into_iter().next()
    }

    async fn assign(&self, node: &NodeId, role: MemberRole, copies_min: u32) -> Result<(), ClusterError> {
        let _guard = self.0.membership_lock.lock().await;
        let meta = self.latest_meta().await?;
        let absent = self.member()?.router.handle.shared.absent();
        let what = match meta.voting().find(|(peer, other)| absent.contains(peer) && other.node != *node) {
            Some((_, other)) => format!("node {node} cannot {role} (node {} is absent)", other.node),
            None => format!("node {node} cannot {role}"),
        };
        let copies_min = if copies_min == 0 { u32::MAX } else { copies_min };
        let command = MetaCommand::AssignRole { node_id: node.clone(), role, copies_min };
        if role != MemberRole::Voter
            && let Some(peer) = meta.active_peer(node)
        {
            if role == MemberRole::Learner && peer.is_tie_breaker() {
                return Err(ClusterError::new(
                    ErrorCode::MembersRefused,
                    format!("{what}: a tie-breaker holds no data"),
                ));
            }
            self.wait_for_majorities(&meta, peer, &command, &what).await?;
            if role == MemberRole::Leaving {
                self.check_queue(peer, &what).await?;
            }
        }
        self.command(command, &what).await
    }

    /// A leaving node takes its queued writes with it, so they must be delivered or settled first. An unreachable node can do neither, and
    /// is not checked.
    async fn check_queue(&self, peer: PeerId, what: &str) -> Result<(), ClusterError> {
        let began = Instant::now();
        let refused =
            |why: String| Err(ClusterError::new(ErrorCode::MembersRefused, format!("{what}: {why}")));
        loop {
            let Some(reported) = self.status_at(peer).await else { return Ok(()) };
            let is_starting = reported.meta.is_none();
            // Writes that were queued after this check began are being delivered, and do not block it.
            let oldest = Duration::from_millis(reported.queued_for_millis);
            if !is_starting && reported.queue_fault.is_empty() && reported.refused == 0 {
                if reported.queued == 0 || oldest < began.elapsed() {
                    return Ok(());
                }
            } else if reported.refused > 0 {
                return refused(format!(
                    "{} writes that it had taken were refused: decide on them with `kotoba-cluster refused`",
                    reported.refused
                ));
            }
            if began.elapsed() >= QUEUE_DRAIN_TIMEOUT {
                let why = match reported.queue_fault.as_str() {
                    "" if !is_starting => format!("it has {} writes to deliver", reported.queued),
                    "" => "it is starting, so its queued writes are unknown".to_owned(),
                    fault => format!("its queued writes are unknown: {fault}"),
                };
                return refused(format!("{why}; where that may be lost, stop the node first"));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// A running peer is disconnected for a moment after a start or a change of address, so a refusal waits until it would be back.
    async fn wait_for_majorities(
        &self,
        meta: &MetaState,
        peer: PeerId,
        command: &MetaCommand,
        what: &str,
    ) -> Result<(), ClusterError> {
        let deadline = Instant::now() + self.member()?.router.peers.reconnect_pause_max() + NODE_TIMEOUT;
        loop {
            match self.check_majorities(meta, peer, command, what) {
                Err(_) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
                checked => return checked,
            }
        }
    }

    /// Moving a partition needs a majority of both its current and its future voters. Without them the move would wait for ever.
    fn check_majorities(
        &self,
        meta: &MetaState,
        peer: PeerId,
        command: &MetaCommand,
        what: &str,
    ) -> Result<(), ClusterError> {
        let reachable = self.reachable()?;
        let (mut after, absent) = (meta.clone(), self.member()?.router.handle.shared.absent());
        if !matches!(after.apply_with_absent(command.clone(), &absent), MetaOutcome::Done) {
            // The meta group will refuse the command with the reason.
            return Ok(());
        }
        let plan = self.member()?.router.handle.shared.plan(&after, &absent);
        let concerned =
            meta.map.partitions().filter(|group| group.replicas.iter().any(|place| place.peer == peer));
        for group in concerned {
            let Some(partition) = PartitionId::of_group(group.group) else { continue };
            let present: Vec<_> = group.replicas.iter().map(|place| place.peer).collect();
            let wanted = plan.voters_of(partition);
            // Data replicas move first, while the current tie-breaker stays.
            let copies = wanted.iter().filter(|peer| !peer.is_tie_breaker());
            let between =
                copies.chain(present.iter().filter(|peer| peer.is_tie_breaker())).copied().collect();
            for (voters, tense) in [(present, "has"), (between, "would have"), (wanted, "would have")] {
                let (answer, needed) = (count_of(&voters, &reachable), voters.len() / 2 + 1);
                if answer < needed {
                    let what = format!(
                        "{what}: of the {} voters that {} {tense} answer {answer}, its members cannot \
                         change without {needed}",
                        voters.len(),
                        name_of(group.group)
                    );
                    return Err(ClusterError::new(ErrorCode::MembersRefused, what));
                }
            }
        }
        Ok(())
    }

    /// This node, and those it is connected with.
    fn reachable(&self) -> Result<BTreeSet<PeerId>, ClusterError> {
        let router = &self.member()?.router;
        let own = router.handle.shared.peer;
        Ok(router.peers.connected().into_iter().chain([own]).insert_all())
    }

    pub(super) async fn do_list_members(&self) -> Result<Response<v1::ListMembersResponse>, ClusterError> {
        let router = &self.member()?.router;
        let index = router.barriers.confirm(GroupId::META, router.deadline).await?;
        let applied = router.handle.wait_applied(GroupId::META, index);
        match timeout(router.deadline, applied).await {
            Ok(applied) => applied.map_err(|error| unavailable(&error))?,
            Err(_) => return Err(unavailable("this node is behind the meta group")),
        };
        let (meta, absent) = (router.handle.meta(), router.handle.shared.absent());
        let plan = router.handle.shared.plan(&meta, &absent);
        let mut answer =
            Response::new(list_of(&meta, &plan, &self.reachable()?, &router.peers.member_liveness()));
        answer.get_mut().partition_count = self.member()?.transactions.current().layout().partitions;
        for member in absent.iter().filter_map(|peer| meta.members.get(peer)) {
            absence::append(answer.metadata_mut(), &member.node);
        }
        Ok(answer)
    }

    // ------------------------------------------------------------ the meta group

    /// The meta group's leader, or `None` if it is this node.
    pub(super) fn meta_leader(&self, hop: Hop) -> Result<Option<PeerId>, ClusterError> {
        match self.member()?.router.routing.route(GroupId::META, 0) {
            Route::Here => Ok(None),
            Route::Peer(peer) if hop == Hop::First => Ok(Some(peer)),
            Route::Peer(_) | Route::Nobody => Err(unavailable("the meta group has no leader")),
        }
    }

    /// Forwards a request to another node.
    pub(super) async fn forward<M, A, F: Future<Output = Result<Response<A>, Status>>>(
        &self,
        peer: PeerId,
        message: M,
        call: impl FnOnce(ClusterClient, Request<M>) -> F,
    ) -> Result<A, ClusterError> {
        let router = &self.member()?.router;
        let address = router.routing.address(peer).ok_or(ClusterError::NoLeader)?;
        let client = router.channels.cluster(&address)?;
        let call = |mut request: Request<M>| {
            request.metadata_mut().insert(FORWARDED_KEY, MetadataValue::from_static("1"));
            call(client, request)
        };
        let answer = net::within(router.deadline, message, call).await;
        answer.map(Response::into_inner).map_err(|status| errors::of_write(&status))
    }

    /// A linearizable read of the meta group's state.
    pub(super) async fn latest_meta(&self) -> Result<Arc<MetaState>, ClusterError> {
        let handle = &self.member()?.router.handle;
        let read = handle.read(GroupId::META, ReadMode::Index, ReadUntil::Applied);
        read.await.map_err(|error| unavailable(&error))?;
        Ok(handle.meta())
    }

    /// Proposes an entry to the meta group, which this node leads, and returns its outcome.
    pub(super) async fn decide(&self, entry: Vec<u8>) -> Result<MetaOutcome, ClusterError> {
        let handle = &self.member()?.router.handle;
        let applied = handle.propose(GroupId::META, entry.into()).await.map_err(|error| {
            let what = format!("whether the members changed is not known: {error:?}");
            ClusterError::new(ErrorCode::UnknownOutcome, what)
        })?;
        match applied.outcome {
            AppliedOutcome::Meta(outcome) => {
                outcome.map_err(|refusal| ClusterError::new(ErrorCode::ProtocolVersion, refusal.to_string()))
            }
            AppliedOutcome::Graph(..) | AppliedOutcome::Verify | AppliedOutcome::Transaction(_) => {
                let what = "the meta group answered like a partition".to_owned();
                Err(ClusterError::new(ErrorCode::Internal, what))
            }
        }
    }

    /// Like `decide`, but turns a refusal into an error that begins with `what`.
    async fn command(&self, command: MetaCommand, what: &str) -> Result<(), ClusterError> {
        match self.decide(command.encode()).await? {
            MetaOutcome::Member(_) | MetaOutcome::Done => Ok(()),
            MetaOutcome::Refused(refusal) => {
                let code = ClusterError::from(refusal).code();
                Err(ClusterError::new(code, format!("{what}: {refusal}")))
            }
        }
    }
}

fn unavailable(why: impl std::fmt::Debug) -> ClusterError {
    ClusterError::new(ErrorCode::Unavailable, format!("the members cannot be told or changed now: {why:?}"))
}

fn count_of(voters: &[PeerId], reachable: &BTreeSet<PeerId>) -> usize {
    voters.iter().filter(|voter| reachable.contains(voter)).count()
}

fn list_of(
    meta: &MetaState,
    plan: &Plan<'_>,
    reachable: &BTreeSet<PeerId>,
    member_liveness: &BTreeMap<PeerId, MemberLiveness>,
) -> v1::ListMembersResponse {
    let outstanding = plan.outstanding();
    let member = |(peer, member): (PeerId, &Member)| {
        let Outstanding { to_receive, to_give } = outstanding.get(&peer).copied().unwrap_or_default();
        let held = |places: fn(&GroupDescriptor) -> &[ReplicaPlace]| {
            let is_there = |group: &&GroupDescriptor| {
                let place = places(group).iter().find(|place| place.peer == peer);
                place.is_some_and(|place| !group.changing.contains(&place.replica))
            };
            meta.map.partitions().filter(is_there).count() as u32
        };
        v1::Member {
            id: member.node.0.clone(),
            address: member.address.clone(),
            role: role_to_wire(member.role).into(),
            state: if reachable.contains(&peer) { "up" } else { "unreachable" }.into(),
            health: member_liveness.get(&peer).map_or(Health::Alive, |seen| seen.health).name().into(),
            votes: held(|group| &group.replicas),
            copies: held(|group| &group.learners),
            to_receive,
            to_give,
            zone: meta.zones.get(&member.node).cloned().unwrap_or_default(),
        }
    };
    let mut members: Vec<_> = meta.active().map(member).collect();
    members.extend(meta.announced.iter().map(|(node, announcement)| v1::Member {
        id: node.0.clone(),
        address: announcement.address.clone(),
        role: role_to_wire(announcement.role).into(),
        state: "announced".into(),
        ..v1::Member::default()
    }));
    members.sort_by(|a, b| a.id.cmp(&b.id));
    v1::ListMembersResponse {
        members,
        partition_count: meta.map.partition_count,
        replication_factor: meta.replication_factor,
    }
}

/// `HOST:PORT` of a node; an address with its port in it is taken as it is.
pub(super) fn address_of(node: &v1::NodeId) -> String {
    if node.port == 0 { node.address.clone() } else { format!("{}:{}", node.address, node.port) }
}

fn role_from_wire(role: i32) -> Result<MemberRole, ClusterError> {
    Ok(match convert::known(role, "role")? {
        v1::MemberRole::Voter => MemberRole::Voter,
        v1::MemberRole::Learner => MemberRole::Learner,
        v1::MemberRole::Drained => MemberRole::Drained,
        v1::MemberRole::Leaving => MemberRole::Leaving,
    })
}

const fn role_to_wire(role: MemberRole) -> v1::MemberRole {
    match role {
        MemberRole::Voter => v1::MemberRole::Voter,
        MemberRole::Learner => v1::MemberRole::Learner,
        MemberRole::Drained => v1::MemberRole::Drained,
        MemberRole::Leaving => v1::MemberRole::Leaving,
    }
}
