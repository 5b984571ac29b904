//! Raising the cluster's feature level.

use std::collections::BTreeSet;

use kotoba_base::{InsertAll as _, level::FeatureLevel};
use kotoba_node::data_dir::identity::format_of;
use kotoba_placement::{LevelCommand, Member};
use kotoba_rpc::error::{ClusterError, ErrorCode};

use super::Services;

impl Services {
    /// Raises the level in the meta group, which this node leads, if every member supports it and none can be downgraded.
    pub(crate) async fn raise_level(&self, level: FeatureLevel) -> Result<(), ClusterError> {
        // No node may join meanwhile, since it might not support the new level.
        let _guard = self.0.membership_lock.lock().await;
        let meta = self.latest_meta().await?;
        let own = self.member()?.router.handle.shared.peer;
        let followers: BTreeSet<_> = meta.followers().insert_all();
        for peer in followers.iter().filter(|peer| **peer != own) {
            self.check_supports(&meta.members[peer], level).await?;
        }
        let able = followers.into_iter().collect();
        self.decide(LevelCommand::Raise { level, able }.encode()).await?;
        tracing::info!("the cluster has feature level {level} from now on");
        Ok(())
    }

    async fn check_supports(&self, member: &Member, level: FeatureLevel) -> Result<(), ClusterError> {
        let hello = self.member()?.router.peers.probe_address(&member.address).await;
        let is_ready = hello.is_some_and(|hello| {
            hello.incarnation == member.incarnation
                && hello.level >= level
                && hello.data_dir_format >= format_of(level)
        });
        if is_ready {
            return Ok(());
        }
        let what =
            format!("node {} has not reported yet that it is ready for feature level {level}", member.node);
        Err(ClusterError::new(ErrorCode::Unavailable, what))
    }
}
