//! Drops named graphs automatically: when their owner is removed, and for an erasure.

use std::sync::Arc;

use kotoba_placement::Register;
use kotoba_query::gds::Catalog;
use kotoba_rpc::error::ClusterError;

use crate::manager::TransactionManager;

impl TransactionManager {
    /// Drops the named graphs whose definitions may repeat erased values, and returns their names. The others are rebuilt without the
    /// erased entities. This has to precede the rewriting of the files.
    pub(crate) async fn drop_named_graphs_with_data(self: &Arc<Self>) -> Result<Vec<String>, ClusterError> {
        let (home, mut names) = (self.home(), Vec::new());
        let changing = home.registers.change_register(Register::NamedGraphs, |stored| {
            // This also leaves out the definitions that have expired, and are still stored.
            let mut catalog = home.named_graphs()?;
            names = catalog.remove_those_with_data();
            Ok(Some(catalog.encode()).filter(|rest| !stored.is_empty() && rest != stored))
        });
        changing.await?;
        Ok(names)
    }

    /// Drops the graphs of users who no longer exist. It precedes each use of the catalog, so no later user of the same name sees them.
    pub(crate) async fn drop_orphaned_graphs(&self) -> Result<(), ClusterError> {
        let catalog = self.named_graphs()?;
        if self.orphans(&catalog)?.is_empty() {
            return Ok(());
        }
        // An owner may be newer than this node's list of users. One that is missing from a later list is gone for good.
        self.refresh_registers().await?;
        let orphans = self.orphans(&catalog)?;
        let changing = self.registers.change_register(Register::NamedGraphs, |_| {
            let mut catalog = self.named_graphs()?;
            Ok(catalog.remove(&orphans).then(|| catalog.encode()))
        });
        changing.await.map(drop)
    }

    fn orphans(&self, catalog: &Catalog) -> Result<Vec<u64>, ClusterError> {
        let accounts = self.users.accounts()?;
        Ok(catalog.orphans(|name, id| accounts.get(name).is_some_and(|account| account.id() == id)))
    }
}
