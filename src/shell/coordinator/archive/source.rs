//! The layout that an archiver reads, and what the archive keeps of the cluster beside it.

use std::sync::Arc;

use kotoba_archive::{LayoutSource, Metadata};
use kotoba_placement::Registers;
use kotoba_rpc::error::ClusterError;

use crate::manager::TransactionManager;

/// The current layout of a database, once it serves.
pub(super) async fn source_of(home: &Arc<TransactionManager>) -> Result<LayoutSource, ClusterError> {
    let manager = home.serving().await;
    Ok(LayoutSource {
        node: manager.databases()?,
        layout: manager.handle(),
        describe: Box::new(move |registers| describe(&manager, registers)),
    })
}

fn describe(manager: &TransactionManager, mut registers: Registers) -> Result<Metadata, ClusterError> {
    let database = manager.database();
    if !database.id.is_default() {
        Arc::unwrap_or_clone(manager.users.accounts()?).save_for(database.id, &mut registers);
    }
    manager.save_settings(&mut registers);
    let (meta, directory) = manager.router.handle.shared.meta_and_directory();
    let others = || directory.iter().filter(|(id, _)| database.id.is_default() && directory.is_open(*id));
    let open_ancestor = |id| {
        let mut ancestors = std::iter::successors(Some(id), |id| directory.get(*id)?.parent).skip(1);
        ancestors.find(|ancestor| directory.is_open(*ancestor))
    };
    Ok(Metadata {
        cluster_id: manager.cluster_id(),
        partitions: manager.layout().partitions,
        replication_factor: meta.replication_factor,
        registers,
        anchors: Arc::unwrap_or_clone(database.anchors()),
        databases: others().map(|(id, other)| (id, other.name.clone(), other.options)).collect(),
        branches: others().filter_map(|(id, _)| Some((id, open_ancestor(id)?))).collect(),
    })
}
