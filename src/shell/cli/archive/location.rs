//! Finds clusters and databases in an archive.

use std::path::PathBuf;

use clap::Args;
use kotoba_archive::Folder;
use kotoba_placement::database::{DEFAULT_NAME, DatabaseId};
use kotoba_rpc::error::{ClusterError, ErrorCode};

use super::open::{self, KeyFile};

#[derive(Debug, Args)]
pub(crate) struct LocationArgs {
    /// The archive's location, as in the nodes' `--archive`.
    url: String,
    /// The id of a cluster, or a prefix of it, if the archive has several.
    #[arg(long, value_name = "ID")]
    cluster: Option<String>,
    /// One database, by its name or by `#` and its id.
    #[arg(long, value_name = "NAME")]
    pub(super) database: Option<String>,
    /// The age secret keys of an encrypted archive.
    #[arg(long, value_name = "FILE")]
    identity_file: Option<PathBuf>,
}

pub(super) struct ArchivedDatabase {
    pub(super) cluster: String,
    pub(super) name: String,
    pub(super) folder: Folder,
}

impl LocationArgs {
    /// The databases that the flags select. There is at least one.
    pub(super) async fn all(&self) -> Result<Vec<ArchivedDatabase>, ClusterError> {
        self.find(self.database.as_deref()).await
    }

    /// The only database that they select, by default `neo4j`.
    pub(super) async fn one(&self) -> Result<ArchivedDatabase, ClusterError> {
        let found = self.find(self.database.as_deref().or(Some(DEFAULT_NAME))).await?;
        let flags = |database: &ArchivedDatabase| {
            let id = self.database.as_ref().map(|_| format!(" --database '#{}'", database.folder.database.0));
            format!("--cluster {}{}", database.cluster, id.unwrap_or_default())
        };
        <[_; 1]>::try_from(found).map(|[only]| only).map_err(|found| {
            let choices = Vec::from_iter(found.iter().map(flags)).join(" or ");
            ClusterError::new(
                ErrorCode::Usage,
                format!("several archived databases have that name: see `archive list`, and add {choices}"),
            )
        })
    }

    async fn find(&self, wanted: Option<&str>) -> Result<Vec<ArchivedDatabase>, ClusterError> {
        let store = open::store(&self.url, KeyFile::Identities(self.identity_file.as_deref()))?;
        let mut found = Vec::new();
        for cluster in store.folders("").await? {
            if !cluster.starts_with(self.cluster.as_deref().unwrap_or_default()) || cluster == "lost+found" {
                continue;
            }
            for id in store.folders(&cluster).await?.iter().filter_map(|id| id.parse().ok()).map(DatabaseId) {
                let (folder, by_id) = (Folder::new(store.clone(), &cluster, id), format!("#{}", id.0));
                let name = match id.is_default() {
                    true => DEFAULT_NAME.to_owned(),
                    false => folder
                        .checkpoint()
                        .await?
                        .map_or_else(|_| by_id.clone(), |checkpoint| checkpoint.database),
                };
                if wanted.is_none_or(|wanted| wanted == by_id || wanted.eq_ignore_ascii_case(&name)) {
                    found.push(ArchivedDatabase { cluster: cluster.clone(), name, folder });
                }
            }
        }
        found.sort_by_key(|database| (database.cluster.clone(), database.folder.database));
        if found.is_empty() {
            let cluster =
                self.cluster.as_ref().map(|cluster| format!(" of cluster {cluster}")).unwrap_or_default();
            return Err(ClusterError::new(
                ErrorCode::Usage,
                format!("{} has no archive of {}{cluster}", self.url, wanted.unwrap_or("any database")),
            ));
        }
        Ok(found)
    }
}
