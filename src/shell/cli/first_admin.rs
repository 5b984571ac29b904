//! The settings of a cluster's first admin.

use std::path::PathBuf;

use clap::Args;
use kotoba_client::Credentials;
use kotoba_node::users::{check_name, check_password};
use kotoba_rpc::error::{ClusterError, ErrorCode};

use crate::{password, settings::number};

#[derive(Clone, Debug, Default, PartialEq, Args)]
pub(super) struct AdminArgs {
    /// If the cluster has no users, creates an admin with the password in this file. Until then the node admits no client.
    #[arg(long, value_name = "FILE")]
    pub(super) admin_password_file: Option<PathBuf>,
    /// The name of that admin [default: neo4j].
    #[arg(long, value_name = "NAME")]
    pub(super) admin_user: Option<String>,
}

impl AdminArgs {
    pub(super) fn gather(
        self,
        variable: &impl Fn(&str) -> Option<String>,
        file: Self,
    ) -> Result<Self, ClusterError> {
        let admin_password_file = number(
            self.admin_password_file,
            variable,
            "KOTOBA_ADMIN_PASSWORD_FILE",
            file.admin_password_file,
        )?;
        let admin_user = number(self.admin_user, variable, "KOTOBA_ADMIN_USER", file.admin_user)?;
        if admin_user.is_some() && admin_password_file.is_none() {
            return Err(ClusterError::new(ErrorCode::Usage, "--admin-user needs --admin-password-file"));
        }
        Ok(Self { admin_password_file, admin_user })
    }

    pub(super) fn read(&self) -> Result<Option<Credentials>, ClusterError> {
        let Some(file) = &self.admin_password_file else { return Ok(None) };
        let user = self.admin_user.as_deref().unwrap_or("neo4j");
        let password = password::new(user, Some(file))?;
        let refusal = |error: ClusterError| {
            ClusterError::new(
                ErrorCode::Configuration,
                format!("the first admin, with the password in {}: {}", file.display(), error.what()),
            )
        };
        check_name(user).and_then(|()| check_password(&password)).map_err(refusal)?;
        Ok(Some(Credentials::new(user, password)))
    }
}
