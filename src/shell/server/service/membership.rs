//! Admits nodes: new ones, those that return with an empty disk, and those whose address has changed.

use std::time::Duration;

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::PeerId;
use kotoba_db_cluster_proto::v1;
use kotoba_node::{
    bootstrap::{TIE_BREAKER, is_final, join_subject},
    data_dir::{identity::Membership, node_key::PublicKey},
    handle::NodeHandle,
    peers::{GoneReason, PROTOCOL_VERSION},
};
use kotoba_placement::{
    ClusterId, Incarnation, LevelCommand, LevelRefusal, MemberStatus, MetaCommand, MetaOutcome, MetaRefusal,
    MetaState, NodeId, PeerIdExt as _,
};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    wire::errors,
};
use tokio::time::sleep;

use super::{
    Services,
    config::joined,
    members::{ClusterClient, Hop, address_of},
};

impl Services {
    /// Admits a node. One that lost its disk returns under its old name, but as a new peer with new replicas: it has lost its votes and
    /// acknowledgements, so it must not be mistaken for the old one. A member with a new address registers it in the same way.
    pub(crate) async fn do_join(
        &self,
        request: v1::JoinRequest,
        hop: Hop,
    ) -> Result<v1::JoinResponse, ClusterError> {
        let serving = self.member()?;
        let handle = &serving.router.handle;
        if request.incarnation.is_empty() && request.cluster_id.is_empty() {
            return self.announce(request, hop).await;
        }
        let joiner = Joiner::parse(&request)?;
        joiner.check_cluster(&handle.meta())?;
        if joiner.is_tie_breaker && matches!(joiner.status_in(&handle.meta())?, JoinStatus::Unknown) {
            // The meta group of an old cluster would ignore the entry that admits it.
            self.serving()?;
        }
        // The response has the users' password hashes, and a member's incarnation is not secret.
        let subject = join_subject(&request.challenge, &joiner.address);
        serving.router.peers.authenticator().verify(joiner.incarnation, &subject, &request.proof)?;
        match joiner.status_in(&handle.meta())? {
            JoinStatus::Member if joiner.is_in_its_zone(&handle.meta()) => {
                return Ok(joined(&serving.router));
            }
            // This node's state may be stale, so the meta group's leader decides.
            JoinStatus::Member | JoinStatus::Unknown | JoinStatus::Replacement(_) | JoinStatus::Moved(_) => {}
        }
        match self.meta_leader(hop)? {
            None => {
                self.admit_joiner(&joiner).await?;
                // The joiner's key may have been unknown until now.
                serving.router.peers.authenticator().verify(joiner.incarnation, &subject, &request.proof)?;
                Ok(joined(&serving.router))
            }
            Some(peer) => {
                let join =
                    |mut client: ClusterClient, request| async move { client.join_cluster(request).await };
                self.forward(peer, request, join).await
            }
        }
    }

    /// Commits the change that admits a joiner, in the meta group, which this node leads.
    async fn admit_joiner(&self, joiner: &Joiner) -> Result<(), ClusterError> {
        // Serialize joins, so that the second of two nodes with the same name sees the first.
        let _guard = self.0.membership_lock.lock().await;
        let meta = self.latest_meta().await?;
        let (has_keys, mut key) = (self.member()?.router.routing.level() >= FeatureLevel::MEMBER_KEYS, None);
        let command = match joiner.status_in(&meta)? {
            JoinStatus::Member if joiner.is_in_its_zone(&meta) => return Ok(()),
            JoinStatus::Member => {
                let zone = joiner.zone.clone().unwrap_or_default();
                MetaCommand::AssignZone { node_id: joiner.node.clone(), zone }
            }
            JoinStatus::Unknown
                if self.member()?.users.exist() && !meta.announced.contains_key(&joiner.node) =>
            {
                let Joiner { node, address, .. } = joiner;
                let what = format!(
                    "the cluster has users, so a new node waits for `kotoba-cluster member add {node} {address}`"
                );
                return Err(ClusterError::new(ErrorCode::Unavailable, what));
            }
            // Check before its key is registered, which would let it replace a member.
            JoinStatus::Unknown
                if meta.announced.get(&joiner.node).is_some_and(|it| it.address != joiner.address) =>
            {
                return Err(joiner.wrong_address_error(&meta));
            }
            JoinStatus::Unknown => {
                key = self.check_reachable(joiner).await?;
                MetaCommand::AddNode {
                    node_id: joiner.node.clone(),
                    address: joiner.address.clone(),
                    incarnation: joiner.incarnation,
                }
            }
            JoinStatus::Moved(peer) => {
                self.check_moved(joiner, &meta, peer).await?;
                MetaCommand::UpdateAddress { peer, address: joiner.address.clone() }
            }
            JoinStatus::Replacement(old) if joiner.is_tie_breaker && !old.is_tie_breaker() => {
                let what =
                    format!("node {} is a member with data: a tie-breaker needs another id", joiner.node);
                return Err(ClusterError::new(ErrorCode::NodeIdMismatch, what));
            }
            JoinStatus::Replacement(old) => {
                self.check_gone(joiner, &meta, old).await?;
                if has_keys {
                    self.authorize_replacement(joiner, &meta.members[&old].address)?;
                    key = self.check_reachable(joiner).await?;
                }
                MetaCommand::ReplaceNode {
                    node_id: joiner.node.clone(),
                    address: joiner.address.clone(),
                    incarnation: joiner.incarnation,
                }
            }
        };
        let adds_member = matches!(command, MetaCommand::AddNode { .. } | MetaCommand::ReplaceNode { .. });
        let needed = self.member()?.router.routing.level();
        if adds_member && joiner.level < needed {
            let what = format!(
                "node {} at {} cannot join: {}",
                joiner.node,
                joiner.address,
                LevelRefusal::Joiner { needed }
            );
            return Err(ClusterError::new(ErrorCode::ProtocolVersion, what));
        }
        if let Some(key) = key.filter(|_| has_keys) {
            self.register_keys(&[(joiner.incarnation, key)]).await?;
        }
        let level = joiner.level;
        let entry = match command {
            MetaCommand::AddNode { node_id, address, incarnation } if joiner.is_tie_breaker => {
                LevelCommand::AdmitTieBreaker { level, node_id, address, incarnation }.encode()
            }
            // At the first level, the meta group applies only the bare command.
            command if adds_member && needed > FeatureLevel::FIRST => {
                LevelCommand::Admit { level, command }.encode()
            }
            command => command.encode(),
        };
        match self.decide(entry).await? {
            MetaOutcome::Member(_) | MetaOutcome::Done => Ok(()),
            MetaOutcome::Refused(MetaRefusal::AnnouncedElsewhere) => Err(joiner.wrong_address_error(&meta)),
            MetaOutcome::Refused(refusal) => Err(joiner.refused(refusal)),
        }
    }

    /// An empty directory that takes a member's name is sent that member's data, so in a cluster with users it needs a credential.
    fn authorize_replacement(&self, joiner: &Joiner, old_address: &str) -> Result<(), ClusterError> {
        let (serving, Joiner { node, address, .. }) = (self.member()?, joiner);
        // Dialling it back verifies that its certificate names the member's host.
        let is_certified = self.0.access.has_mutual_tls() && address == old_address;
        if !serving.users.exist()
            || joiner.is_authorized
            || is_certified
            || serving.has_key_of(joiner.incarnation)
        {
            return Ok(());
        }
        let what = format!(
            "the cluster has users, so a member that has lost its data waits for `kotoba-cluster member add {node} {address}`, \
             unless it has the cluster secret or an admin's password in --admin-password-file"
        );
        Err(ClusterError::new(ErrorCode::PermissionDenied, what))
    }

    /// Approves, for an admin, the empty data directory at `address` as the replacement of a member.
    pub(super) async fn approve_replacement(&self, node: &NodeId, address: &str) -> Result<(), ClusterError> {
        let found = self.member()?.router.peers.probe_address(address).await;
        let waiting = found.filter(|hello| hello.is_waiting_as(node));
        let key = waiting.and_then(|hello| Some((hello.incarnation, hello.public_key?)));
        let _guard = self.0.membership_lock.lock().await;
        self.register_keys(key.as_slice()).await
    }

    /// Checks that a new node is reachable at its advertised address, since replicas will be sent there. Returns its key.
    async fn check_reachable(&self, joiner: &Joiner) -> Result<Option<PublicKey>, ClusterError> {
        let found = self.member()?.router.peers.probe_address(&joiner.address).await;
        if let Some(hello) = found.filter(|hello| hello.incarnation == joiner.incarnation) {
            return Ok(hello.public_key);
        }
        let what = format!(
            "node {} cannot join now: it does not answer at {}, its advertised address",
            joiner.node, joiner.address
        );
        Err(ClusterError::new(ErrorCode::Unavailable, what))
    }

    /// A name belongs to one live node, so the data directory that is being replaced must not respond.
    async fn check_gone(&self, joiner: &Joiner, meta: &MetaState, old: PeerId) -> Result<(), ClusterError> {
        let router = &self.member()?.router;
        let member = meta.members.get(&old).ok_or_else(|| joiner.refused(MetaRefusal::UnknownNode))?;
        let is_alive = old == router.handle.shared.peer
            || router
                .peers
                .probe_address(&member.address)
                .await
                .is_some_and(|hello| hello.incarnation == member.incarnation);
        if is_alive {
            return Err(joiner.duplicate_error(&member.address));
        }
        if router.peers.is_connected(old) {
            // It does not respond, but its connection is still open. Wait until that breaks.
            let what = format!(
                "node {} at {} cannot join now: the one at {} is still connected",
                joiner.node, joiner.address, member.address
            );
            return Err(ClusterError::new(ErrorCode::Unavailable, what));
        }
        Ok(())
    }

    /// A data directory belongs to one live node, so no copy of it may respond at the old address.
    async fn check_moved(&self, joiner: &Joiner, meta: &MetaState, peer: PeerId) -> Result<(), ClusterError> {
        let router = &self.member()?.router;
        let member = meta.members.get(&peer).ok_or_else(|| joiner.refused(MetaRefusal::UnknownPeer))?;
        let duplicate_address = if peer == router.handle.shared.peer {
            (self.address() != joiner.address).then(|| self.address().to_owned())
        } else {
            let answers = router.peers.probe_address(&member.address).await;
            // The same node may answer at both addresses.
            answers
                .filter(|hello| hello.incarnation == joiner.incarnation && hello.address != joiner.address)
                .map(|hello| hello.address)
        };
        duplicate_address.map_or(Ok(()), |address| Err(joiner.duplicate_error(&address)))
    }
}

/// The interval between checks of this node's registered address.
const ADDRESS_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// The number of failed attempts after which a warning is logged.
const FAILURES_BEFORE_WARNING: u32 = 20;

/// Registers this node's address and zone with the meta group, and detects the node's removal. A node's identity is in its data directory,
/// so it may be restarted at another address at any time.
pub(crate) struct AddressAnnouncer {
    services: Services,
    peer: PeerId,
    request: v1::JoinRequest,
}

impl AddressAnnouncer {
    pub(crate) fn new(
        services: &Services,
        request: v1::JoinRequest,
        membership: &Membership,
        zone: String,
    ) -> Self {
        let request = v1::JoinRequest { zone: Some(zone), ..request };
        Self { services: services.clone(), peer: membership.peer, request }
    }

    /// Updates the meta group whenever it has a different address or zone for this node. Returns an error, and only if the node has been
    /// replaced or removed.
    pub(crate) async fn keep_registered(&self, handle: &NodeHandle) -> ClusterError {
        let mut reported = None;
        let mut failures = 0;
        loop {
            let meta = handle.meta();
            let member = meta.members.get(&self.peer);
            if let Some(gone) = member.and_then(|member| GoneReason::of(member.status)) {
                return gone.error(self.services.node_id(), "the meta group");
            }
            let zone = meta.zones.get(self.services.node_id());
            let known = member.map(|member| (member.address.clone(), zone.cloned().unwrap_or_default()));
            let actual = Some((self.services.address(), self.request.zone()));
            if known.as_ref().map(|(address, zone)| (address.as_str(), zone.as_str())) != actual
                && known != reported
            {
                match self.services.do_join(self.request.clone(), Hop::First).await {
                    // This node will apply the change shortly.
                    Ok(_) => reported = known,
                    Err(error) if is_final(error.code()) => return error,
                    Err(error) => {
                        failures += 1;
                        // The first attempts fail because the peer streams are not open yet.
                        if failures == FAILURES_BEFORE_WARNING {
                            tracing::warn!("where this node is now is not known yet: {}", error.report());
                        }
                    }
                }
            }
            sleep(ADDRESS_CHECK_INTERVAL).await;
        }
    }
}

/// A node that requests to join.
#[derive(Debug)]
struct Joiner {
    node: NodeId,
    address: String,
    incarnation: Incarnation,
    cluster: Option<ClusterId>,
    zone: Option<String>,
    level: FeatureLevel,
    is_tie_breaker: bool,
    /// Whether it presented the cluster secret or an admin's password.
    is_authorized: bool,
}

/// A joining node's status in the cluster, as far as this node knows.
enum JoinStatus {
    /// A member already, with this data directory and at this address.
    Member,
    /// An existing member with a new address.
    Moved(PeerId),
    /// An existing member's name with a new data directory.
    Replacement(PeerId),
    /// No member has this name.
    Unknown,
}

impl Joiner {
    fn parse(request: &v1::JoinRequest) -> Result<Self, ClusterError> {
        if request.protocol_version != PROTOCOL_VERSION {
            let what = format!(
                "a node that speaks protocol version {} wants to join, this cluster speaks {PROTOCOL_VERSION}",
                request.protocol_version
            );
            return Err(ClusterError::new(ErrorCode::ProtocolVersion, what));
        }
        let node = request
            .node
            .as_ref()
            .ok_or_else(|| errors::malformed("the joining node does not say who it is"))?;
        let id = NodeId(node.id.clone());
        if !id.is_valid() {
            return Err(errors::malformed("the joining node's id is empty, too long or not printable"));
        }
        let incarnation = request.incarnation.as_ref().try_into().map(Incarnation);
        let incarnation = incarnation.map_err(|_| errors::malformed("an incarnation has 16 bytes"))?;
        let cluster = match request.cluster_id.as_str() {
            "" => None,
            text => Some(
                ClusterId::from_hex(text)
                    .ok_or_else(|| errors::malformed("a cluster id has 32 hex digits"))?,
            ),
        };
        Ok(Self {
            address: address_of(node),
            node: id,
            incarnation,
            cluster,
            zone: request.zone.clone(),
            level: FeatureLevel::common(request.feature_level),
            is_tie_breaker: request.role() == TIE_BREAKER,
            is_authorized: request.is_authorized,
        })
    }

    /// Whether its registered zone is up to date, or it states none.
    fn is_in_its_zone(&self, meta: &MetaState) -> bool {
        let known = meta.zones.get(&self.node).map_or("", String::as_str);
        self.zone.as_ref().is_none_or(|zone| zone == known)
    }

    fn check_cluster(&self, meta: &MetaState) -> Result<(), ClusterError> {
        match self.cluster {
            Some(cluster) if cluster != meta.cluster_id => {
                let what =
                    format!("node {} belongs to cluster {cluster}, this is {}", self.node, meta.cluster_id);
                Err(ClusterError::new(ErrorCode::PeerOfOtherCluster, what))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn status_in(&self, meta: &MetaState) -> Result<JoinStatus, ClusterError> {
        match meta.member_by_incarnation(self.incarnation) {
            Some((_, member)) if member.node != self.node => {
                Err(self.refused(MetaRefusal::OtherNodesDirectory))
            }
            Some((_, member)) if member.status == MemberStatus::Replaced => {
                Err(self.refused(MetaRefusal::Superseded))
            }
            Some((_, member)) if member.status == MemberStatus::Removed => {
                Err(self.refused(MetaRefusal::Removed))
            }
            Some((peer, member)) if member.address != self.address => Ok(JoinStatus::Moved(peer)),
            Some(_) => Ok(JoinStatus::Member),
            None => Ok(meta.active_peer(&self.node).map_or(JoinStatus::Unknown, JoinStatus::Replacement)),
        }
    }

    fn duplicate_error(&self, address: &str) -> ClusterError {
        let what = format!("two nodes are called {}, at {address} and {}", self.node, self.address);
        ClusterError::new(ErrorCode::NodeIdMismatch, what)
    }

    fn wrong_address_error(&self, meta: &MetaState) -> ClusterError {
        let known = meta.announced.get(&self.node).map_or("another address", |known| &known.address);
        let what = format!("node {} at {} cannot join: it was announced at {known}", self.node, self.address);
        ClusterError::new(ErrorCode::JoinRefused, what)
    }

    fn refused(&self, refusal: MetaRefusal) -> ClusterError {
        let error = ClusterError::from(refusal);
        ClusterError::new(
            error.code(),
            format!("node {} at {} cannot join: {refusal}", self.node, self.address),
        )
    }
}

#[cfg(test)]
mod tests {
    use kotoba_placement::GenesisMember;

    use super::*;

    fn state() -> MetaState {
        let member = |name: &str, byte| GenesisMember {
            node_id: NodeId::from(name),
            address: format!("127.0.0.1:{}", 8000 + u16::from(byte)),
            incarnation: Incarnation([byte; 16]),
        };
        MetaState::genesis(&[member("a", 1), member("b", 2), member("c", 3)], 4, 3)
            .expect("a cluster can begin so")
    }

    fn joiner(name: &str, byte: u8) -> Joiner {
        let request = v1::JoinRequest {
            node: Some(v1::NodeId {
                id: name.into(),
                address: "127.0.0.1".into(),
                port: 9000,
                ..Default::default()
            }),
            cluster_id: String::new(),
            incarnation: vec![byte; 16].into(),
            protocol_version: PROTOCOL_VERSION,
            ..v1::JoinRequest::default()
        };
        Joiner::parse(&request).expect("the request is well formed")
    }

    #[test]
    fn a_joiner_is_told_apart_by_its_name_and_directory() {
        let mut state = state();
        assert!(matches!(joiner("a", 1).status_in(&state), Ok(JoinStatus::Moved(PeerId(1)))));
        assert!(matches!(joiner("a", 9).status_in(&state), Ok(JoinStatus::Replacement(PeerId(1)))));
        assert!(matches!(joiner("d", 9).status_in(&state), Ok(JoinStatus::Unknown)));
        let at_home = Joiner { address: "127.0.0.1:8001".into(), ..joiner("a", 1) };
        assert!(matches!(at_home.status_in(&state), Ok(JoinStatus::Member)));
        let stolen = joiner("b", 1).status_in(&state).err().map(|error| error.code());
        assert_eq!(stolen, Some(ErrorCode::NodeIdMismatch));
        let incarnation = Incarnation([9; 16]);
        state.apply(MetaCommand::ReplaceNode {
            node_id: "a".into(),
            address: "127.0.0.1:9000".into(),
            incarnation,
        });
        assert!(matches!(joiner("a", 9).status_in(&state), Ok(JoinStatus::Member)));
        let old = joiner("a", 1).status_in(&state).err().map(|error| error.code());
        assert_eq!(old, Some(ErrorCode::Superseded));
    }

    #[test]
    fn a_joiner_of_another_cluster_or_version_is_refused() {
        let other = Joiner { cluster: Some(ClusterId([7; 16])), ..joiner("a", 9) };
        let refused = other.check_cluster(&state()).err().map(|error| error.code());
        assert_eq!(refused, Some(ErrorCode::PeerOfOtherCluster));
        let request =
            v1::JoinRequest { protocol_version: PROTOCOL_VERSION + 1, ..v1::JoinRequest::default() };
        let refused = Joiner::parse(&request).err().map(|error| error.code());
        assert_eq!(refused, Some(ErrorCode::ProtocolVersion));
    }
}
