//! Expires the folders of destroyed databases. Those issue no more timestamps, so the default database's measure their age.

use std::collections::BTreeMap;

use kotoba_error::ClusterError;
use kotoba_placement::database::DatabaseId;

use crate::{Catalog, Cutoff, Folder, Source, Tick, format::Tombstone};

#[derive(Debug)]
pub struct Sweeper {
    /// That of the default database.
    folder: Folder,
    /// The tombstones that are known, which saves a listing of each folder in each sweep.
    destroyed: BTreeMap<DatabaseId, Tick>,
}

impl Sweeper {
    pub fn new(folder: Folder) -> Self {
        Self { folder, destroyed: BTreeMap::new() }
    }

    /// Gives each destroyed database a tombstone, and deletes those that were destroyed before the cutoff. `default` is the
    /// default database. A failure in one folder does not hold up the others.
    pub async fn sweep(
        &mut self,
        default: &dyn Source,
        is_destroyed: &(dyn Fn(DatabaseId) -> bool + Sync),
        cutoff: Option<Cutoff>,
    ) -> Result<(), ClusterError> {
        let (mut ids, mut swept) = (self.folder.siblings().await?, Ok(()));
        ids.retain(|id| is_destroyed(*id));
        self.destroyed.retain(|id, _| ids.contains(id));
        for id in ids {
            swept = swept.and(self.sweep_folder(id, default, cutoff).await);
        }
        swept
    }

    async fn sweep_folder(
        &mut self,
        id: DatabaseId,
        default: &dyn Source,
        cutoff: Option<Cutoff>,
    ) -> Result<(), ClusterError> {
        if self.destroyed.get(&id).is_some_and(|tick| !cutoff.is_some_and(|cutoff| cutoff.has_passed(*tick)))
        {
            return Ok(());
        }
        let catalog = Catalog::read(self.folder.sibling(id)).await?;
        if let Some(expiry) = cutoff.and_then(|cutoff| catalog.final_expiry(cutoff)) {
            return expiry.run(&|| ()).await;
        }
        let tick = match catalog.destroyed() {
            Some(tick) => tick,
            None => {
                let (folder, tick) = (&catalog.folder, default.close().await?);
                folder.store.put(&folder.key(Tombstone(tick)), Vec::new()).await.map(|()| tick)?
            }
        };
        self.destroyed.insert(id, tick);
        Ok(())
    }
}
