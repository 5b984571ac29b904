//! Background consistency checks between replicas.
//!
//! A partition's leader periodically appends a marker to its log. Each replica records its state machine's running digest at the marker,
//! and the leader collects the digests, so no row is read. A replica that differs from the majority is notified. Its node confirms that
//! with the other replicas, marks the replica as damaged, and has it replaced ([`super::replica_repair`]). If no digest has a majority,
//! nothing is replaced.
//!
//! No new marker is appended if the last one is still the last entry, so hibernating groups are not woken.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use kotoba_base::InsertAll as _;
use kotoba_consensus::raft::{GroupId, Index, ReplicaId};
use kotoba_db_cluster_proto::v1;
use kotoba_graph::Command as Entry;
use kotoba_node::{
    handle::{
        Command, of_request,
        status::{GroupFault, name_of},
    },
    routing::Router,
    state::views::BACKGROUND,
};
use kotoba_placement::{
    GroupDescriptor, GroupIdExt as _, PartitionId, PeerIdExt as _, ReplicaPlace, database::LayoutId,
};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net,
    wire::errors,
};
use kotoba_runtime::RwLockExt as _;
use tokio::time::{sleep, timeout};

use super::Services;

/// The minimum pause between two partitions.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// Compares the replicas of the partitions that this node leads, one partition after the other.
pub(crate) struct ConsistencyChecker {
    services: Services,
    /// Each partition is checked once per interval.
    interval: Duration,
    compared: BTreeMap<GroupId, Compared>,
    /// Partitions whose replicas differ, with no majority for any digest.
    disputed: BTreeSet<GroupId>,
}

/// The digests at a partition's last marker.
struct Compared {
    marker: Index,
    digests: Digests,
}

type Digests = BTreeMap<ReplicaId, u128>;

impl ConsistencyChecker {
    /// An interval of zero disables the checks.
    pub(crate) fn new(services: &Services, interval: Duration) -> Self {
        let services = services.clone();
        Self { services, interval, compared: BTreeMap::new(), disputed: BTreeSet::new() }
    }

    /// Returns only if the checks are disabled.
    pub(crate) async fn run(mut self) {
        let mut last = None;
        while !self.interval.is_zero() {
            let led_partitions = self.services.led_partitions();
            let pause = self.interval / u32::try_from(led_partitions.len()).unwrap_or(u32::MAX).max(1);
            sleep(pause.max(PAUSE_MIN)).await;
            self.compared.retain(|partition, _| led_partitions.binary_search(partition).is_ok());
            self.disputed.retain(|partition| led_partitions.binary_search(partition).is_ok());
            let next = led_partitions
                .iter()
                .find(|partition| Some(**partition) > last)
                .or_else(|| led_partitions.first());
            if let Some(&partition) = next
                && let Err(error) = self.compare(partition).await
            {
                tracing::debug!("{} is not compared: {}", name_of(partition), error.what());
            }
            last = next.copied();
            if let Ok(serving) = self.services.serving() {
                let disputed = i64::try_from(self.disputed.len()).unwrap_or(i64::MAX);
                serving.router.handle.shared.metrics.disputed.set(disputed);
            }
        }
    }

    async fn compare(&mut self, group: GroupId) -> Result<(), ClusterError> {
        let (services, partition) =
            (self.services.of_layout(LayoutId::of(group))?, PartitionId(group.local().0 - 1));
        let router = &services.serving()?.router;
        let handle = &router.handle;
        let meta = handle.meta();
        let members = meta.map.group(partition.group()).filter(|members| members.is_settled());
        let Some(members) = members.filter(|members| members.places().count() > 1) else { return Ok(()) };
        let applied = handle.hint(partition.group()).map(|hint| hint.applied());
        let known = self.compared.remove(&group).filter(|known| applied == Some(known.marker));
        let mut compared = match known {
            Some(known) => known,
            None => Compared { marker: propose_marker(router, partition).await?, digests: Digests::new() },
        };
        let comparison = Comparison { router, members, partition, marker: compared.marker };
        comparison.collect_digests(&mut compared.digests).await;
        let verdict = judge(&members.replicas, &compared.digests);
        if verdict != Verdict::Disputed {
            self.disputed.remove(&group);
        } else if self.disputed.insert(group) {
            let what = format!(
                "the replicas of {} hold different states at log index {}, and none is held by a majority: \
                 nothing is replaced",
                name_of(group),
                compared.marker
            );
            tracing::error!("{}", ClusterError::new(ErrorCode::StatesDiffer, what).report());
        }
        if let Verdict::Wrong(wrong) = verdict {
            // Forget the wrong digests, so that a replica that still exists is checked and notified again.
            compared.digests.retain(|replica, _| !wrong.contains(replica));
            for place in members.places().filter(|place| wrong.contains(&place.replica)) {
                if place.peer == handle.shared.peer {
                    services.verify_own_replica(partition, compared.marker).await?;
                } else if let Err(error) = comparison.digest_of(place, Finding::Wrong).await {
                    tracing::warn!(replica = %place.replica, "a wrong replica is not told so: {}", error.what());
                }
            }
        }
        self.compared.insert(group, compared);
        Ok(())
    }
}

/// Commits a marker, at which the replicas record their digests.
async fn propose_marker(router: &Router, partition: PartitionId) -> Result<Index, ClusterError> {
    let proposing = router.handle.propose(partition.group(), Entry::Verify(BACKGROUND).encode());
    let slow = |_| ClusterError::new(ErrorCode::Unavailable, "its marker is not committed in time");
    let applied = timeout(router.deadline, proposing).await.map_err(slow)?;
    Ok(applied.map_err(|error| of_request(error, partition))?.index)
}

/// What a digest request tells the replica about itself.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Finding {
    Unknown,
    Wrong,
}

/// The replicas of a partition at a marker.
struct Comparison<'a> {
    router: &'a Router,
    members: &'a GroupDescriptor,
    partition: PartitionId,
    marker: Index,
}

impl Comparison<'_> {
    /// Fetches the missing digests from the nodes that respond.
    async fn collect_digests(&self, digests: &mut Digests) {
        for place in self.members.places() {
            if digests.contains_key(&place.replica) || place.peer.is_tie_breaker() {
                continue;
            }
            match self.digest_of(place, Finding::Unknown).await {
                Ok(digest) => _ = digests.insert(place.replica, digest),
                Err(error) => {
                    tracing::debug!(replica = %place.replica, "a replica is not compared: {}", error.what());
                }
            }
        }
    }

    async fn digest_of(&self, place: &ReplicaPlace, finding: Finding) -> Result<u128, ClusterError> {
        let Self { router, partition, marker, .. } = self;
        if place.peer == router.handle.shared.peer {
            return own_digest(router, *partition, *marker);
        }
        let disconnected = || ClusterError::new(ErrorCode::Unavailable, "its node is not connected");
        let address = router.routing.address(place.peer);
        let address = address.filter(|_| router.peers.is_connected(place.peer)).ok_or_else(disconnected)?;
        let mut client = router.channels.cluster(&address)?;
        let request = v1::VerifyDigestRequest {
            partition: partition.0,
            log_index: marker.0,
            kept: true,
            differs: finding == Finding::Wrong,
        };
        let call = |request| async move { client.verify_digest(request).await };
        let response = net::within(router.deadline, request, call).await;
        let response = response.map_err(|status| errors::of_status(&status))?.into_inner();
        u128::from_str_radix(&response.digest, 16).map_err(|_| errors::malformed("a node tells no digest"))
    }
}

/// The digest of this node's replica at a marker.
fn own_digest(router: &Router, partition: PartitionId, marker: Index) -> Result<u128, ClusterError> {
    let hint = router.handle.hint(partition.group());
    hint.filter(|hint| hint.fault().is_none()).and_then(|hint| hint.digest_at(marker)).ok_or_else(|| {
        let what = format!("this node knows no digest of partition {} at index {marker}", partition.0);
        ClusterError::new(ErrorCode::NotFound, what)
    })
}

impl Services {
    /// The partitions of all databases that this node leads, by their global ids, in order.
    fn led_partitions(&self) -> Vec<GroupId> {
        let Ok(serving) = self.serving() else { return Vec::new() };
        let hints = serving.router.handle.shared.hints.read_locked();
        let led_partitions = hints.iter().filter(|(_, hint)| hint.leads());
        led_partitions.map(|(&group, _)| group).filter(|group| !group.is_control()).collect()
    }

    /// Serves another node's digest request.
    pub(super) async fn do_compare(
        &self,
        request: v1::VerifyDigestRequest,
    ) -> Result<v1::VerifyDigestResponse, ClusterError> {
        let router = &self.serving()?.router;
        let (partition, marker) = (router.checked_partition(request.partition)?, Index(request.log_index));
        let applying = router.handle.wait_applied(partition.group(), marker);
        let Ok(applied) = timeout(router.deadline, applying).await else {
            return Ok(v1::VerifyDigestResponse::default());
        };
        applied.map_err(|error| of_request(error, partition))?;
        let digest = own_digest(router, partition, marker)?;
        if request.differs {
            self.verify_own_replica(partition, marker).await?;
        }
        Ok(v1::VerifyDigestResponse { ready: true, digest: format!("{digest:032x}"), keys: 0 })
    }

    /// Takes this node's replica out of service if it differs from the majority. The notification is not trusted: this node fetches the
    /// digests itself.
    async fn verify_own_replica(&self, partition: PartitionId, marker: Index) -> Result<(), ClusterError> {
        let router = &self.serving()?.router;
        let (handle, meta) = (&router.handle, router.handle.meta());
        let members = meta.map.group(partition.group()).filter(|members| members.is_settled());
        let Some(members) = members else { return Ok(()) };
        let Some(replica) = members.replica_at(handle.shared.peer) else { return Ok(()) };
        let mut digests = Digests::new();
        Comparison { router, members, partition, marker }.collect_digests(&mut digests).await;
        let verdict = judge(&members.replicas, &digests);
        if !matches!(verdict, Verdict::Wrong(wrong) if wrong.contains(&replica)) {
            return Ok(());
        }
        handle.shared.metrics.differed.inc();
        let what = format!("its state at log index {marker} is not that of a majority of the replicas");
        let fault = GroupFault::new(ErrorCode::DataDirDamaged, what);
        let command = Command::TakeOutOfService { group: partition.group(), replica, fault };
        handle.send(command).await.map_err(|error| of_request(error, partition))
    }
}

/// The result of comparing the digests at one marker.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// All known digests are equal.
    Same,
    /// These replicas differ from a majority of the voters.
    Wrong(BTreeSet<ReplicaId>),
    /// The digests differ, and none is known to have a majority.
    Disputed,
}

fn judge(voters: &[ReplicaPlace], digests: &Digests) -> Verdict {
    let mut distinct: Vec<u128> = digests.values().copied().collect();
    distinct.sort_unstable();
    distinct.dedup();
    if distinct.len() < 2 {
        return Verdict::Same;
    }
    let holders = |digest: u128| {
        let holds = |voter: &&ReplicaPlace| digests.get(&voter.replica) == Some(&digest);
        voters.iter().filter(holds).count()
    };
    match distinct.into_iter().find(|digest| holders(*digest) > voters.len() / 2) {
        Some(right) => {
            let wrong = digests.iter().filter(|(_, digest)| **digest != right);
            Verdict::Wrong(wrong.map(|(replica, _)| *replica).insert_all())
        }
        None => Verdict::Disputed,
    }
}

#[cfg(test)]
mod tests {
    use kotoba_consensus::raft::PeerId;

    use super::*;

    #[test]
    fn a_majority_of_all_voters_decides() {
        let voters = |count: u64| -> Vec<_> {
            (1..=count).map(|at| ReplicaPlace { replica: ReplicaId(at), peer: PeerId(at) }).collect()
        };
        let judged = |voters: &[ReplicaPlace], digests: &[(u64, u128)]| {
            judge(voters, &digests.iter().map(|&(replica, digest)| (ReplicaId(replica), digest)).collect())
        };
        let wrong = |replicas: &[u64]| Verdict::Wrong(replicas.iter().copied().map(ReplicaId).collect());
        assert_eq!(judged(&voters(3), &[]), Verdict::Same);
        assert_eq!(judged(&voters(3), &[(1, 7), (3, 7)]), Verdict::Same);
        assert_eq!(judged(&voters(3), &[(1, 7), (2, 8), (3, 7)]), wrong(&[2]));
        assert_eq!(judged(&voters(3), &[(1, 7), (2, 8)]), Verdict::Disputed, "one voter is not known");
        assert_eq!(judged(&voters(3), &[(1, 7), (2, 8), (3, 9)]), Verdict::Disputed);
        assert_eq!(judged(&voters(2), &[(1, 7), (2, 8)]), Verdict::Disputed);
        assert_eq!(judged(&voters(4), &[(1, 7), (2, 7), (3, 8), (4, 8)]), Verdict::Disputed);
        assert_eq!(judged(&voters(5), &[(1, 7), (2, 8), (3, 7), (4, 9), (5, 7)]), wrong(&[2, 4]));
        // Replicas 9 and 10 are learners: they do not count towards a majority, but may be wrong.
        assert_eq!(judged(&voters(2), &[(1, 7), (2, 8), (9, 8), (10, 8)]), Verdict::Disputed);
        assert_eq!(judged(&voters(2), &[(1, 7), (2, 7), (9, 8)]), wrong(&[9]));
    }
}
