//! Listing and changing users, for statements and for gRPC.

use std::{sync::Arc, time::Duration};

use futures_util::future::{BoxFuture, join_all};
use kotoba_base::level::FeatureLevel;
use kotoba_consensus::placement::Register;
use kotoba_db_cluster_proto::v1;
use kotoba_node::users::{Accounts, Change, Login, log_changes, refused};
use kotoba_query::{IfExists, UserCommand, UserInfo};
use kotoba_rpc::{error::ClusterError, net::credentials::Credentials, types::Role};
use tokio::time::{sleep, timeout};

use super::{TransactionManager, history::retention::unless_stopped, supervision::registry::PEER_TIMEOUT};

/// Between two attempts to create the first admin.
const RETRY: Duration = Duration::from_millis(500);

impl TransactionManager {
    /// Creates an admin unless the cluster has users. Until one of the two is known, the node admits no client.
    pub fn ensure_first_admin(self: &Arc<Self>, admin: Credentials) {
        if self.users.exist() {
            return;
        }
        self.users.set_awaits_first(true);
        let manager = Arc::clone(self);
        kotoba_runtime::spawn(async move {
            while let Some(created) =
                unless_stopped(&manager, manager.create_first_admin(admin.clone())).await
            {
                let Err(error) = created else { return manager.users.set_awaits_first(false) };
                kotoba_runtime::warn!("the first admin is not created yet: {}", error.what());
                sleep(RETRY).await;
            }
        });
    }

    async fn create_first_admin(
        &self,
        Credentials { user: name, password }: Credentials,
    ) -> Result<(), ClusterError> {
        self.refresh_registers().await?;
        if self.users.accounts()?.iter().next().is_some() {
            return Ok(());
        }
        self.change_users(
            &Login::trusted(),
            Change::Add { name, password, role: None, if_exists: IfExists::Keep },
        )
        .await
    }

    /// All users, with every change that was acknowledged before.
    pub fn list_users<'a>(&'a self, login: &'a Login) -> BoxFuture<'a, Result<Vec<UserInfo>, ClusterError>> {
        Box::pin(async move {
            self.refresh_registers().await?;
            self.users.authorize(login, Some(Role::Admin), "listing users")?;
            let accounts = self.users.accounts()?;
            Ok(accounts.iter().map(|(name, account)| user_info(name, &account.roles)).collect())
        })
    }

    /// The user of a login. A client that is none is an admin.
    pub(super) fn current_user(&self, login: &Login) -> Result<UserInfo, ClusterError> {
        let (name, accounts) = (login.name(), self.users.accounts()?);
        if name.is_empty() {
            return Ok(user_info("", &[Role::Admin]));
        }
        let account = accounts.iter().find(|(known, _)| *known == name);
        Ok(user_info(&name, account.into_iter().flat_map(|(_, account)| &account.roles)))
    }

    #[deny(clippy::wildcard_enum_match_arm)]
    pub(super) async fn run_user_command(
        &self,
        login: &Login,
        command: UserCommand,
    ) -> Result<(), ClusterError> {
        let roles =
            |names: Vec<String>| names.iter().map(|name| name.parse()).collect::<Result<_, ClusterError>>();
        let own = login.name();
        let change = match command {
            UserCommand::Drop { name, .. }
            | UserCommand::Create { name, if_exists: IfExists::Replace, .. }
                if name == own && !own.is_empty() =>
            {
                return Err(refused(format!(
                    "user {own} cannot drop or replace itself: ALTER USER changes a password"
                )));
            }
            UserCommand::Create { name, password, if_exists } => {
                Change::Add { name, password, role: None, if_exists }
            }
            UserCommand::Alter { name, password, if_exists } => Change::Alter { name, password, if_exists },
            UserCommand::AlterCurrent { .. } if own.is_empty() => {
                return Err(refused("this client is not logged on as a user"));
            }
            UserCommand::AlterCurrent { from, to } => {
                if !self.users.has_password(&own, &from).await? {
                    return Err(refused(format!("the old password of user {own} is wrong")));
                }
                Change::Alter { name: own, password: Some(to), if_exists: false }
            }
            UserCommand::Drop { name, if_exists } => Change::Remove { name, if_exists, even_the_last: false },
            UserCommand::Grant { roles: names, users } => {
                Change::Grant { roles: roles(names)?, names: users }
            }
            UserCommand::Revoke { roles: names, users } => {
                Change::Revoke { roles: roles(names)?, names: users }
            }
            _ => kotoba_base::unknown_variant(),
        };
        self.change_users(login, change).await
    }

    /// Makes a change. When this returns, it holds at every node that answers.
    pub fn change_users<'a>(
        &'a self,
        login: &'a Login,
        mut change: Change,
    ) -> BoxFuture<'a, Result<(), ClusterError>> {
        Box::pin(async move {
            self.users.authorize_change(login, &change)?;
            self.users.prepare(login, &mut change).await?;
            let by = login.name();
            let needs_level =
                |before: &Accounts, after: &Accounts| after.has_extension() && !before.has_extension();
            // A new cluster is on its way to the level.
            self.refresh_registers().await?;
            let known = self.users.accounts()?;
            if needs_level(&known, &known.with(&change)?) {
                self.router.await_level(FeatureLevel::ROLES, self.router.deadline()).await?;
            }
            let mut outcome = None;
            let changed = |stored: &[u8]| {
                // This node knows the latest users now, and may not have before.
                self.users.authorize_change(login, &change)?;
                let before = Accounts::decode(stored)?;
                let (mut after, directory) = (before.with(&change)?, self.router.handle.shared.directory());
                after.map_grants(|id| (!directory.is_purged(id)).then_some(id));
                if needs_level(&before, &after) && self.router.handle.shared.level() < FeatureLevel::ROLES {
                    return Err(refused(format!("roles need feature level {}", FeatureLevel::ROLES)));
                }
                let value = (after != before).then(|| after.encode());
                outcome = Some((before, after));
                Ok(value)
            };
            self.cluster()?.registers.change_register(Register::Users, changed).await?;
            if let Some((before, after)) = outcome {
                log_changes(&before, &after, &by);
            }
            self.propagate_users().await;
            Ok(())
        })
    }

    /// Has every other member fetch the latest users, which it does to list them.
    async fn propagate_users(&self) {
        let mut calls = Vec::new();
        for (_, member) in self.router.routing.meta().active().filter(|(peer, _)| *peer != self.router.peer())
        {
            if let Ok(mut client) = self.router.channels.users(&member.address) {
                calls.push(async move { client.list_users(v1::ListUsersRequest {}).await });
            }
        }
        // One that does not answer learns them from the meta group.
        let _ = timeout(PEER_TIMEOUT / 2, join_all(calls)).await;
    }
}

fn user_info<'a>(name: &str, roles: impl IntoIterator<Item = &'a Role>) -> UserInfo {
    UserInfo { name: name.to_owned(), roles: roles.into_iter().map(ToString::to_string).collect() }
}
