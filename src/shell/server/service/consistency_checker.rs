//! Background consistency checks between replicas.
//!
//! From time to time the leader of a partition enters a marker into its log. Each replica remembers the digest that its
//! state machine keeps there, and the leader asks for it; no row is read. A replica that holds another state than a
//! majority is told so. Its node asks the others itself, takes the replica out of service as a damaged one, and has it
//! replaced ([`super::replica_repair`]). Where no state has a majority nothing is replaced.
//!
//! Where nothing was appended behind the last marker there is no new one, so groups that hibernate are not woken.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use kotoba_base::{InsertAll as _, level::FeatureLevel};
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
use tokio::time::{sleep, timeout};

use super::Services;

/// Between two partitions, however short the interval is.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// Compares the replicas of the partitions that this node leads, one partition after the other.
pub(crate) struct ConsistencyChecker {
    services: Services,
    /// In this time each partition has its turn.
    interval: Duration,
    compared: BTreeMap<GroupId, Compared>,
    /// Partitions whose replicas hold different states, none of them held by a majority.
    disputed: BTreeSet<GroupId>,
}

/// What replicas hold at the last marker of their partition.
struct Compared {
    marker: Index,
    digests: Digests,
}

type Digests = BTreeMap<ReplicaId, u128>;

impl ConsistencyChecker {
    /// Where the interval is zero, nothing is ever compared.
    pub(crate) fn new(services: &Services, interval: Duration) -> Self {
        let services = services.clone();
        Self { services, interval, compared: BTreeMap::new(), disputed: BTreeSet::new() }
    }

    /// Ends only where nothing is to be compared.
    pub(crate) async fn run(mut self) {
        let mut last = None;
        while !self.interval.is_zero() {
            let led = self.services.led();
            let share = self.interval / u32::try_from(led.len()).unwrap_or(u32::MAX).max(1);
            sleep(share.max(PAUSE_MIN)).await;
            self.compared.retain(|partition, _| led.binary_search(partition).is_ok());
            self.disputed.retain(|partition| led.binary_search(partition).is_ok());
            let next = led.iter().find(|partition| Some(**partition) > last).or_else(|| led.first());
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
        // As long as a member may be of a version that does not know these markers the level is lower.
        if handle.shared.level() < FeatureLevel::CONTENTS {
            return Ok(());
        }
        let meta = handle.meta();
        let members = meta.map.group(partition.group()).filter(|members| members.is_settled());
        let Some(members) = members.filter(|members| members.places().count() > 1) else { return Ok(()) };
        let applied = handle.hint(partition.group()).map(|hint| hint.applied());
        let known = self.compared.remove(&group).filter(|known| applied == Some(known.marker));
        let mut compared = match known {
            Some(known) => known,
            None => Compared { marker: enter_marker(router, partition).await?, digests: Digests::new() },
        };
        let comparison = Comparison { router, members, partition, marker: compared.marker };
        comparison.ask(&mut compared.digests).await;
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
            // Whoever is still there the next time is asked and told again.
            compared.digests.retain(|replica, _| !wrong.contains(replica));
            for place in members.places().filter(|place| wrong.contains(&place.replica)) {
                if place.peer == handle.shared.peer {
                    services.check_own(partition, compared.marker).await?;
                } else if let Err(error) = comparison.digest_of(place, Is::Wrong).await {
                    tracing::warn!(replica = %place.replica, "a wrong replica is not told so: {}", error.what());
                }
            }
        }
        self.compared.insert(group, compared);
        Ok(())
    }
}

/// Has the members remember what they hold.
async fn enter_marker(router: &Router, partition: PartitionId) -> Result<Index, ClusterError> {
    let proposing = router.handle.propose(partition.group(), Entry::Verify(BACKGROUND).encode());
    let slow = |_| ClusterError::new(ErrorCode::Unavailable, "its marker is not committed in time");
    let applied = timeout(router.deadline, proposing).await.map_err(slow)?;
    Ok(applied.map_err(|error| of_request(error, partition))?.index)
}

/// What a replica is taken for that is asked for its digest.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Is {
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
    /// Adds the digests that are missing, as far as their nodes are there and tell them.
    async fn ask(&self, digests: &mut Digests) {
        for place in self.members.places() {
            if digests.contains_key(&place.replica) || place.peer.is_tie_breaker() {
                continue;
            }
            match self.digest_of(place, Is::Unknown).await {
                Ok(digest) => _ = digests.insert(place.replica, digest),
                Err(error) => {
                    tracing::debug!(replica = %place.replica, "a replica is not compared: {}", error.what());
                }
            }
        }
    }

    async fn digest_of(&self, place: &ReplicaPlace, is: Is) -> Result<u128, ClusterError> {
        let Self { router, partition, marker, .. } = self;
        if place.peer == router.handle.shared.peer {
            return own_digest(router, *partition, *marker);
        }
        let away = || ClusterError::new(ErrorCode::Unavailable, "its node is not connected");
        let address = router.routing.address(place.peer);
        let address = address.filter(|_| router.peers.is_connected(place.peer)).ok_or_else(away)?;
        let mut client = router.channels.cluster(&address)?;
        let request = v1::VerifyDigestRequest {
            partition: partition.0,
            log_index: marker.0,
            kept: true,
            differs: is == Is::Wrong,
        };
        let call = |request| async move { client.verify_digest(request).await };
        let told = net::within(router.deadline, request, call).await;
        let told = told.map_err(|status| errors::of_status(&status))?.into_inner();
        u128::from_str_radix(&told.digest, 16).map_err(|_| errors::malformed("a node tells no digest"))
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
    fn led(&self) -> Vec<GroupId> {
        let Ok(serving) = self.serving() else { return Vec::new() };
        let hints = serving.router.handle.shared.hints.read().expect("no holder of this lock panics");
        let led = hints.iter().filter(|(_, hint)| hint.leads());
        led.map(|(&group, _)| group).filter(|group| !group.is_control()).collect()
    }

    /// Another node compares this one's replica with others.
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
            self.check_own(partition, marker).await?;
        }
        Ok(v1::VerifyDigestResponse { ready: true, digest: format!("{digest:032x}"), keys: 0 })
    }

    /// Takes this node's replica out of service where it holds another state than a majority. Whoever says that it does
    /// is not believed: the others are asked.
    async fn check_own(&self, partition: PartitionId, marker: Index) -> Result<(), ClusterError> {
        let router = &self.serving()?.router;
        let (handle, meta) = (&router.handle, router.handle.meta());
        let members = meta.map.group(partition.group()).filter(|members| members.is_settled());
        let Some(members) = members else { return Ok(()) };
        let Some(replica) = members.replica_at(handle.shared.peer) else { return Ok(()) };
        let mut digests = Digests::new();
        Comparison { router, members, partition, marker }.ask(&mut digests).await;
        let verdict = judge(&members.replicas, &digests);
        if !matches!(verdict, Verdict::Wrong(wrong) if wrong.contains(&replica)) {
            return Ok(());
        }
        handle.shared.metrics.differed.inc();
        let what = format!("its state at log index {marker} is not that of a majority of the replicas");
        let fault = GroupFault::new(ErrorCode::DataDirDamaged, what);
        let command = Command::TakeOut { group: partition.group(), replica, fault };
        handle.send(command).await.map_err(|error| of_request(error, partition))
    }
}

/// What the digests of replicas at one marker say.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// Those that are known are the same.
    Same,
    /// A majority of the voters holds one state, and these replicas another.
    Wrong(BTreeSet<ReplicaId>),
    /// They differ, and no majority is known to hold one state.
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
        // Replica 9 and 10 learn: they decide nothing, and may be wrong.
        assert_eq!(judged(&voters(2), &[(1, 7), (2, 8), (9, 8), (10, 8)]), Verdict::Disputed);
        assert_eq!(judged(&voters(2), &[(1, 7), (2, 7), (9, 8)]), wrong(&[9]));
    }
}
