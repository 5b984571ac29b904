//! Makes a database from a backup that a client sends. Every call is idempotent, so an interrupted load can be run again.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use kotoba_base::level::FeatureLevel;
use kotoba_graph::copy::{Entries, Record};
use kotoba_placement::{
    PartitionId,
    database::{
        ControlState, CopySource, DatabaseCommand, DatabaseId, DatabaseOptions, LayoutId, PartitionCount,
    },
};
use kotoba_query::databases::Wait;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::settings::ClusterSettings,
    wire::errors,
};

use super::Databases;
use crate::statement::autocommit::to_cluster_error;

impl Databases {
    /// Returns the layout that waits for the backup.
    pub fn begin_load(
        &self,
        name: String,
        partitions: u32,
        fingerprint: u64,
        last_index: u64,
    ) -> BoxFuture<'_, Result<LayoutId, ClusterError>> {
        Box::pin(async move {
            self.catch_up().await?;
            let (name, source) = (name.to_ascii_lowercase(), CopySource::Backup { fingerprint });
            let checked = super::commands::partition_count("create", &name, partitions.into());
            checked.map_err(|failure| to_cluster_error(failure.into()))?;
            let origin = Some((source, last_index));
            let created = self
                .jobs()
                .create(&name, PartitionCount::stated(partitions), origin, DatabaseOptions::default())
                .await?;
            let directory = self.directory();
            let copy = directory.named(&name).and_then(|id| directory.get(id)?.copy.as_ref());
            match (
                copy.filter(|copy| {
                    copy.source == source && directory.partitions(copy.target) == Some(partitions)
                }),
                created,
            ) {
                (Some(copy), _) => Ok(copy.target),
                (None, Ok(())) => Err(ended()),
                (None, Err(why)) => Err(ClusterError::new(
                    ErrorCode::Usage,
                    format!("cannot create database '{name:.100}': {why}"),
                )),
            }
        })
    }

    pub fn write_load<'a>(
        self: &'a Arc<Self>,
        layout: LayoutId,
        records: &'a [u8],
    ) -> BoxFuture<'a, Result<(), ClusterError>> {
        Box::pin(async move {
            let target =
                if self.is_loading(layout).await? { self.for_peer(layout)? } else { return Err(ended()) };
            let records: Vec<Record> =
                postcard::from_bytes(records).map_err(|_| errors::malformed("the records cannot be read"))?;
            let mut entries = Entries::new(1, target.layout().partitions);
            records.into_iter().for_each(|record| entries.add(PartitionId(0), record));
            target.handle().load(&entries.encode()).await
        })
    }

    pub fn finish_load<'a>(
        self: &'a Arc<Self>,
        layout: LayoutId,
        control: &'a [u8],
    ) -> BoxFuture<'a, Result<(), ClusterError>> {
        Box::pin(async move {
            if self.is_loading(layout).await? {
                let mut state =
                    ControlState::decode(control).map_err(|error| errors::malformed(error.to_string()))?;
                if ClusterSettings::mark_automatic_partitions(&mut state.registers, false)
                    && self.default.router.routing.level() >= FeatureLevel::AUTOMATIC_PARTITIONS
                {
                    self.jobs()
                        .propose(DatabaseCommand::SetAutomatic(self.directory().owner(layout), true))
                        .await?;
                }
                self.jobs().open_copy(layout, state).await?;
            }
            let id = self.directory().owner(layout);
            self.wait_for(id, Wait::Default).await.map_err(|failure| to_cluster_error(failure.into()))?;
            self.directory().is_open(id).then_some(()).ok_or_else(ended)
        })
    }

    /// Gives a loaded database the options of its source.
    pub async fn configure(
        &self,
        layout: LayoutId,
        options: DatabaseOptions,
    ) -> Result<DatabaseId, ClusterError> {
        let id = self.directory().owner(layout);
        self.jobs().propose(DatabaseCommand::Configure(id, options)).await?.then_some(id).ok_or_else(ended)
    }

    /// Gives a loaded database the parent that it had.
    pub async fn adopt_branch(&self, id: DatabaseId, parent: DatabaseId) -> Result<(), ClusterError> {
        if self.default.router.handle.shared.level() >= FeatureLevel::LINEAGE {
            self.jobs().propose(DatabaseCommand::Adopt { id, parent }).await?;
        }
        Ok(())
    }

    async fn is_loading(&self, layout: LayoutId) -> Result<bool, ClusterError> {
        let is_loading = || {
            self.directory()
                .copy_to(layout)
                .is_some_and(|copy| matches!(copy.source, CopySource::Backup { .. }))
        };
        if is_loading() { Ok(true) } else { self.catch_up().await.map(|()| is_loading()) }
    }
}

fn ended() -> ClusterError {
    ClusterError::new(
        ErrorCode::DatabaseNotFound,
        "the database was dropped or completed while it was being loaded",
    )
}
