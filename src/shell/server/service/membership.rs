//! Letting nodes in: new ones, those that come back with an empty disk, and those that moved.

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
    /// Lets a node in. One that lost its disk comes back under its old name, as a new member with new
    /// replicas: its old replicas' votes and acknowledgements died with the disk, so it must not
    /// pass for them. A member that moved to another address makes it known in the same way.
    pub(crate) async fn do_join(
        &self,
        request: v1::JoinRequest,
        hop: Hop,
    ) -> Result<v1::JoinResponse, ClusterError> {
        let serving = self.serving()?;
        let (routing, handle) = (&serving.router.routing, &serving.router.handle);
        if request.incarnation.is_empty() && request.cluster_id.is_empty() {
            return self.announce(request, hop).await;
        }
        let joiner = Joiner::parse(&request)?;
        joiner.check_cluster(&handle.meta())?;
        // The answer has the users' password hashes, and a member's incarnation is no secret.
        let subject = join_subject(&request.challenge, &joiner.address);
        serving.router.peers.authenticator().verify(joiner.incarnation, &subject, &request.proof)?;
        // Before it is passed on: an older leader would take it for an ordinary node.
        if joiner.is_tie_breaker && routing.level() < FeatureLevel::TIE_BREAKERS {
            let what = "a tie-breaker needs feature level 5, which the cluster does not have yet";
            return Err(ClusterError::new(ErrorCode::Unavailable, what));
        }
        match joiner.standing(&handle.meta())? {
            JoinStatus::Member if joiner.is_in_its_zone(&handle.meta()) => {
                return Ok(joined(&serving.router));
            }
            // What this node has not applied yet the meta group's leader may have.
            JoinStatus::Member | JoinStatus::Unknown | JoinStatus::Replacement(_) | JoinStatus::Moved(_) => {}
        }
        match self.meta_leader(hop)? {
            None => {
                self.settle(&joiner).await?;
                // The joiner's key may have been unknown until now.
                serving.router.peers.authenticator().verify(joiner.incarnation, &subject, &request.proof)?;
                Ok(joined(&serving.router))
            }
            Some(peer) => {
                let join =
                    |mut client: ClusterClient, request| async move { client.join_cluster(request).await };
                self.pass_on(peer, request, join).await
            }
        }
    }

    /// Does in the meta group, which this node leads, what lets a joiner in.
    async fn settle(&self, joiner: &Joiner) -> Result<(), ClusterError> {
        // One at a time: of two that want the same place the second finds the first in it.
        let _turn = self.0.settling.lock().await;
        let meta = self.latest_meta().await?;
        let (has_keys, mut key) = (self.serving()?.router.routing.level() >= FeatureLevel::MEMBER_KEYS, None);
        let command = match joiner.standing(&meta)? {
            JoinStatus::Member if joiner.is_in_its_zone(&meta) => return Ok(()),
            JoinStatus::Member => {
                let zone = joiner.zone.clone().unwrap_or_default();
                MetaCommand::AssignZone { node_id: joiner.node.clone(), zone }
            }
            JoinStatus::Unknown
                if self.serving()?.users.exist() && !meta.announced.contains_key(&joiner.node) =>
            {
                let Joiner { node, address, .. } = joiner;
                let what = format!(
                    "the cluster has users, so a new node waits for `kotoba-cluster member add {node} {address}`"
                );
                return Err(ClusterError::new(ErrorCode::Unavailable, what));
            }
            // Before its key is registered, which would let it replace a member.
            JoinStatus::Unknown
                if meta.announced.get(&joiner.node).is_some_and(|it| it.address != joiner.address) =>
            {
                return Err(joiner.is_elsewhere(&meta));
            }
            JoinStatus::Unknown => {
                key = self.check_reached(joiner).await?;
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
                    key = self.check_reached(joiner).await?;
                }
                MetaCommand::ReplaceNode {
                    node_id: joiner.node.clone(),
                    address: joiner.address.clone(),
                    incarnation: joiner.incarnation,
                }
            }
        };
        let lets_in = matches!(command, MetaCommand::AddNode { .. } | MetaCommand::ReplaceNode { .. });
        let needed = self.serving()?.router.routing.level();
        if lets_in && joiner.level < needed {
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
            // Members of the first level read only the command itself.
            command if lets_in && needed > FeatureLevel::FIRST => {
                LevelCommand::Admit { level, command }.encode()
            }
            command => command.encode(),
        };
        match self.decide(entry).await? {
            MetaOutcome::Member(_) | MetaOutcome::Done => Ok(()),
            MetaOutcome::Refused(MetaRefusal::AnnouncedElsewhere) => Err(joiner.is_elsewhere(&meta)),
            MetaOutcome::Refused(refusal) => Err(joiner.refused(refusal)),
        }
    }

    /// An empty directory that takes a member's name is sent that member's data, so in a cluster with users it needs a credential.
    fn authorize_replacement(&self, joiner: &Joiner, old_address: &str) -> Result<(), ClusterError> {
        let (serving, Joiner { node, address, .. }) = (self.serving()?, joiner);
        // Dialling it back checks that its certificate names the member's host.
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

    /// Lets the empty directory that answers under a member's name take its place, on an admin's word.
    pub(super) async fn approve_replacement(&self, node: &NodeId, address: &str) -> Result<(), ClusterError> {
        let found = self.serving()?.router.peers.who_answers(address).await;
        let waiting = found.filter(|hello| hello.is_waiting_as(node));
        let key = waiting.and_then(|hello| Some((hello.incarnation, hello.public_key?)));
        let _turn = self.0.settling.lock().await;
        self.register_keys(key.as_slice()).await
    }

    /// A new node must be where it says it is: what moves to it could not arrive elsewhere. Returns its key.
    async fn check_reached(&self, joiner: &Joiner) -> Result<Option<PublicKey>, ClusterError> {
        let found = self.serving()?.router.peers.who_answers(&joiner.address).await;
        if let Some(hello) = found.filter(|hello| hello.incarnation == joiner.incarnation) {
            return Ok(hello.public_key);
        }
        let what = format!(
            "node {} cannot join now: it does not answer at {}, where it says it is",
            joiner.node, joiner.address
        );
        Err(ClusterError::new(ErrorCode::Unavailable, what))
    }

    /// A name has one living node: the data directory that is to be replaced must not answer.
    async fn check_gone(&self, joiner: &Joiner, meta: &MetaState, old: PeerId) -> Result<(), ClusterError> {
        let router = &self.serving()?.router;
        let member = meta.members.get(&old).ok_or_else(|| joiner.refused(MetaRefusal::UnknownNode))?;
        let lives = old == router.handle.shared.peer
            || router
                .peers
                .who_answers(&member.address)
                .await
                .is_some_and(|hello| hello.incarnation == member.incarnation);
        if lives {
            return Err(joiner.twin_at(&member.address));
        }
        if router.peers.is_connected(old) {
            // It answers nobody, but it was not seen to end either. Its connection will break.
            let what = format!(
                "node {} at {} cannot join now: the one at {} is still connected",
                joiner.node, joiner.address, member.address
            );
            return Err(ClusterError::new(ErrorCode::Unavailable, what));
        }
        Ok(())
    }

    /// A data directory has one living node: no copy of it must answer where it was.
    async fn check_moved(&self, joiner: &Joiner, meta: &MetaState, peer: PeerId) -> Result<(), ClusterError> {
        let router = &self.serving()?.router;
        let member = meta.members.get(&peer).ok_or_else(|| joiner.refused(MetaRefusal::UnknownPeer))?;
        let stays = if peer == router.handle.shared.peer {
            (self.address() != joiner.address).then(|| self.address().to_owned())
        } else {
            let answers = router.peers.who_answers(&member.address).await;
            // The same node may answer at both addresses.
            answers
                .filter(|hello| hello.incarnation == joiner.incarnation && hello.address != joiner.address)
                .map(|hello| hello.address)
        };
        stays.map_or(Ok(()), |address| Err(joiner.twin_at(&address)))
    }
}

/// The pause between two looks at the address this node is known by.
const ADDRESS_PAUSE: Duration = Duration::from_millis(500);

/// Attempts that may fail before it is said.
const FAILURES_QUIET: u32 = 20;

/// Makes known where this node is reached, and in which zone it is: its identity is in its data directory, so it may be
/// started elsewhere at any time, and the others have to learn of it. And hears of its own end.
pub(crate) struct Introduction {
    services: Services,
    peer: PeerId,
    request: v1::JoinRequest,
}

impl Introduction {
    pub(crate) fn new(
        services: &Services,
        request: v1::JoinRequest,
        membership: &Membership,
        zone: String,
    ) -> Self {
        let request = v1::JoinRequest { zone: Some(zone), ..request };
        Self { services: services.clone(), peer: membership.peer, request }
    }

    /// Tells the meta group whenever it has another address or zone of this node. Ends only where another
    /// node is in this one's place, or it has none any more: with that error.
    pub(crate) async fn keep_known(&self, handle: &NodeHandle) -> ClusterError {
        let mut told = None;
        let mut failures = 0;
        loop {
            let meta = handle.meta();
            let member = meta.members.get(&self.peer);
            if let Some(gone) = member.and_then(|member| GoneReason::of(member.status)) {
                return gone.error(self.services.node_id(), "the meta group");
            }
            let zone = meta.zones.get(self.services.node_id());
            let known = member.map(|member| (member.address.clone(), zone.cloned().unwrap_or_default()));
            let is = Some((self.services.address(), self.request.zone()));
            if known.as_ref().map(|(address, zone)| (address.as_str(), zone.as_str())) != is && known != told
            {
                match self.services.do_join(self.request.clone(), Hop::First).await {
                    // This node's own state follows.
                    Ok(_) => told = known,
                    Err(error) if is_final(error.code()) => return error,
                    Err(error) => {
                        failures += 1;
                        // The first attempts come before the streams do.
                        if failures == FAILURES_QUIET {
                            tracing::warn!("where this node is now is not known yet: {}", error.report());
                        }
                    }
                }
            }
            sleep(ADDRESS_PAUSE).await;
        }
    }
}

/// A node that asks to be let in.
#[derive(Debug)]
struct Joiner {
    node: NodeId,
    address: String,
    incarnation: Incarnation,
    cluster: Option<ClusterId>,
    zone: Option<String>,
    level: FeatureLevel,
    is_tie_breaker: bool,
    /// It has shown the cluster secret or an admin's password.
    is_authorized: bool,
}

/// A joining node's status in the cluster, as far as this node knows.
enum JoinStatus {
    /// A member already, with this data directory and at this address.
    Member,
    /// This member, which is known by another address.
    Moved(PeerId),
    /// The name of this member with a new data directory.
    Replacement(PeerId),
    /// No member's name.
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

    /// Whether the cluster knows where it is, or it does not say.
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

    fn standing(&self, meta: &MetaState) -> Result<JoinStatus, ClusterError> {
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

    fn twin_at(&self, address: &str) -> ClusterError {
        let what = format!("two nodes are called {}, at {address} and {}", self.node, self.address);
        ClusterError::new(ErrorCode::NodeIdMismatch, what)
    }

    fn is_elsewhere(&self, meta: &MetaState) -> ClusterError {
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
        assert!(matches!(joiner("a", 1).standing(&state), Ok(JoinStatus::Moved(PeerId(1)))));
        assert!(matches!(joiner("a", 9).standing(&state), Ok(JoinStatus::Replacement(PeerId(1)))));
        assert!(matches!(joiner("d", 9).standing(&state), Ok(JoinStatus::Unknown)));
        let at_home = Joiner { address: "127.0.0.1:8001".into(), ..joiner("a", 1) };
        assert!(matches!(at_home.standing(&state), Ok(JoinStatus::Member)));
        let stolen = joiner("b", 1).standing(&state).err().map(|error| error.code());
        assert_eq!(stolen, Some(ErrorCode::NodeIdMismatch));
        let incarnation = Incarnation([9; 16]);
        state.apply(MetaCommand::ReplaceNode {
            node_id: "a".into(),
            address: "127.0.0.1:9000".into(),
            incarnation,
        });
        assert!(matches!(joiner("a", 9).standing(&state), Ok(JoinStatus::Member)));
        let old = joiner("a", 1).standing(&state).err().map(|error| error.code());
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
