//! Registers the members' public keys. The meta group's leader fetches each from its node's address, so nobody can register a key for
//! a node without holding that address.

use std::time::Duration;

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{GroupId, PeerId};
use kotoba_node::{data_dir::node_key::PublicKey, peers::MemberKeys};
use kotoba_placement::{Incarnation, LevelCommand, Member, MemberStatus, Register, RegisterChange};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use tokio::time::sleep;

use super::{Services, Serving};

const RETRY: Duration = Duration::from_millis(250);

impl Serving {
    fn member_keys(&self) -> Result<MemberKeys, ClusterError> {
        MemberKeys::of(&self.router.handle.shared.default_database.registers())
    }

    pub(super) fn has_key_of(&self, incarnation: Incarnation) -> bool {
        self.member_keys().is_ok_and(|keys| keys.0.contains_key(&incarnation))
    }

    pub(super) fn members_without_key(&self) -> Vec<(PeerId, Member)> {
        let (meta, keys) = (self.router.handle.meta(), self.member_keys().unwrap_or_default());
        let lacking = meta.active().filter(|(_, member)| !keys.0.contains_key(&member.incarnation));
        lacking.map(|(peer, member)| (peer, member.clone())).collect()
    }
}

impl Services {
    /// Registers the keys of the founders, or of the members of an upgraded cluster. Ends when all are known.
    pub(crate) async fn collect_member_keys(&self) {
        let serving = self.opened().await;
        let router = &serving.router;
        while router.peers.offered_level() >= FeatureLevel::MEMBER_KEYS {
            let lacking = serving.members_without_key();
            if lacking.is_empty() {
                return;
            }
            if router.routing.level() >= FeatureLevel::MEMBER_KEYS && router.routing.leads(GroupId::META) {
                let mut found = Vec::new();
                for (peer, member) in lacking {
                    if peer == router.handle.shared.peer {
                        found.push((member.incarnation, router.peers.own_key()));
                    } else if router.peers.is_connected(peer)
                        && let Some(hello) = router.peers.probe_address(&member.address).await
                        && hello.incarnation == member.incarnation
                    {
                        found.extend(hello.public_key.map(|key| (member.incarnation, key)));
                    }
                }
                let _guard = self.0.membership_lock.lock().await;
                if let Err(error) = self.register_keys(&found).await {
                    tracing::debug!(%error, "the members' keys are not registered yet");
                }
            }
            sleep(RETRY).await;
        }
    }

    /// Adds keys in the meta group, which this node leads, and removes those of former members. A registered key is never replaced.
    pub(super) async fn register_keys(&self, new: &[(Incarnation, PublicKey)]) -> Result<(), ClusterError> {
        let serving = self.member()?;
        // Each lost compare-and-set was won by another change, so there is progress.
        while new.iter().any(|(incarnation, _)| !serving.has_key_of(*incarnation)) {
            let meta = self.latest_meta().await?;
            if serving.router.routing.level() < FeatureLevel::MEMBER_KEYS {
                let what = "members have keys from feature level 11 on";
                return Err(ClusterError::new(ErrorCode::Unavailable, what));
            }
            let registers = serving.router.handle.shared.default_database.registers();
            let mut keys = MemberKeys::of(&registers)?;
            keys.0.retain(|incarnation, _| {
                meta.member_by_incarnation(*incarnation)
                    .is_none_or(|(_, member)| member.status == MemberStatus::Active)
            });
            for (incarnation, key) in new {
                keys.0.entry(*incarnation).or_insert(*key);
            }
            let (register, read, value) = (Register::MemberKeys, registers.version(), keys.encode());
            self.decide(LevelCommand::Set(RegisterChange { register, read, writer: 0, value }).encode())
                .await?;
        }
        Ok(())
    }
}
