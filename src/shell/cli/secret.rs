//! The settings of the cluster secret.

use std::{fs, path::PathBuf};

use clap::{Args, ValueEnum};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::secret::ClusterSecret,
};
use serde::Deserialize;

use super::settings::choice;

/// How a node authenticates other nodes without mutual TLS.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct SecretArgs {
    /// A file with a secret that all nodes share. Calls between nodes need it.
    #[arg(long, value_name = "FILE")]
    pub(super) cluster_secret_file: Option<PathBuf>,
    /// Whether other nodes must have the secret [default: strict].
    #[arg(long, value_name = "MODE", value_enum)]
    pub(super) cluster_secret_mode: Option<SecretMode>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(super) enum SecretMode {
    /// A node without the secret is refused.
    #[default]
    Strict,
    /// It is accepted: for introducing a secret by rolling restarts.
    Permissive,
}

impl SecretArgs {
    /// Reads the secret that the flags, the environment or the settings file name.
    pub(super) fn gather(
        self,
        variable: &impl Fn(&str) -> Option<String>,
        file: Self,
    ) -> Result<Option<ClusterSecret>, ClusterError> {
        let mode = choice(
            self.cluster_secret_mode,
            variable,
            "KOTOBA_CLUSTER_SECRET_MODE",
            file.cluster_secret_mode,
        )?;
        let path =
            self.cluster_secret_file.or_else(|| variable("KOTOBA_CLUSTER_SECRET_FILE").map(Into::into));
        let Some(path) = path.or(file.cluster_secret_file) else {
            if self.cluster_secret_mode.is_some() {
                return Err(ClusterError::new(
                    ErrorCode::Usage,
                    "--cluster-secret-mode needs --cluster-secret-file",
                ));
            }
            return Ok(None);
        };
        let unusable = |why: String| {
            ClusterError::new(
                ErrorCode::Configuration,
                format!("cannot read a secret from {}: {why}", path.display()),
            )
        };
        let text = fs::read_to_string(&path).map_err(|error| unusable(error.to_string()))?;
        let secret: ClusterSecret = text.parse().map_err(|error: ClusterError| unusable(error.what()))?;
        Ok(Some(if mode == SecretMode::Permissive { secret.permissive() } else { secret }))
    }
}
