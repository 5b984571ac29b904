//! Listing and changing users, for statements and for gRPC.

use std::{sync::Arc, time::Duration};

use futures_util::future::{BoxFuture, join_all};
use kotoba_db_cluster_proto::v1;
use kotoba_isolation::errors::conflict;
use kotoba_node::handle::Lifetime;
use kotoba_node::users::{Accounts, Change, Login, Users, log_changes, refused};
use kotoba_placement::{Register, database::DatabaseId};
use kotoba_query::{IfExists, UserCommand, UserInfo};
use kotoba_rpc::{error::ClusterError, net::credentials::Credentials, types::Role};
use tokio::time::{sleep, timeout};

use crate::{
    manager::{TransactionManager, unless_stopped},
    supervision::registry::PEER_TIMEOUT,
};

/// The pause between attempts to create the first admin.
const RETRY: Duration = Duration::from_millis(500);

/// Changes of users and roles that take effect together. Their passwords are hashed.
#[derive(Debug, Default)]
pub(crate) struct UserChanges {
    changes: Vec<Change>,
    /// The names that `IF NOT EXISTS` found free. The client was told that it creates these users.
    claimed: Vec<String>,
}

impl UserChanges {
    pub(crate) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    pub(crate) fn apply(&self, accounts: &Accounts) -> Result<Accounts, ClusterError> {
        if self.claimed.iter().any(|name| accounts.get(name).is_some()) {
            return Err(conflict());
        }
        self.changes.iter().try_fold(accounts.clone(), |accounts, change| accounts.with(change))
    }

    /// Moves the roles in a database that did not exist yet to its real id. `None`: it is gone again.
    pub(crate) fn resolve(&mut self, placeholder: DatabaseId, id: Option<DatabaseId>) {
        for change in &mut self.changes {
            if let Change::Scoped { grants, .. } = change {
                let moved = Vec::from_iter(grants.extract_if(.., |(database, _)| *database == placeholder));
                grants.extend(moved.into_iter().filter_map(|(_, role)| Some((id?, role))));
            }
        }
    }
}

impl TransactionManager {
    /// Creates an admin unless the cluster has users. Until either is confirmed, the node admits no client.
    pub fn ensure_first_admin(self: &Arc<Self>, admin: Credentials) {
        if self.users.exist() {
            return;
        }
        self.users.set_awaits_first(true);
        let manager = Arc::clone(self);
        self.router.handle.spawn_for(
            Lifetime::Database,
            Box::pin(async move {
                while let Some(created) =
                    unless_stopped(&manager, manager.create_first_admin(admin.clone())).await
                {
                    let Err(error) = created else { return manager.users.set_awaits_first(false) };
                    tracing::warn!("the first admin is not created yet: {}", error.what());
                    sleep(RETRY).await;
                }
            }),
        );
    }

    async fn create_first_admin(
        &self,
        Credentials { user: name, password }: Credentials,
    ) -> Result<(), ClusterError> {
        self.refresh_registers().await?;
        if self.users.accounts()?.iter().next().is_some() {
            return Ok(());
        }
        self.change_users(&Login::trusted(), Change::Add { name, password, if_exists: IfExists::Keep }).await
    }

    /// All users, with every change that was acknowledged before.
    pub fn list_users<'a>(&'a self, login: &'a Login) -> BoxFuture<'a, Result<Vec<UserInfo>, ClusterError>> {
        Box::pin(self.list_users_with(login, None))
    }

    /// Like `list_users`, with a transaction's pending changes.
    pub(super) async fn list_users_with(
        &self,
        login: &Login,
        changes: Option<&UserChanges>,
    ) -> Result<Vec<UserInfo>, ClusterError> {
        self.refresh_registers().await?;
        self.users.authorize(login, Some(Role::Admin), "listing users")?;
        let accounts = self.accounts_with(changes)?;
        Ok(accounts.iter().map(|(name, account)| user_info(name, &account.roles)).collect())
    }

    pub(crate) fn accounts_with(&self, changes: Option<&UserChanges>) -> Result<Arc<Accounts>, ClusterError> {
        let stored = self.users.accounts()?;
        changes.map_or_else(|| Ok(Arc::clone(&stored)), |changes| changes.apply(&stored).map(Arc::new))
    }

    /// The user of a login. A client without a user counts as an admin.
    pub(super) fn current_user(&self, login: &Login) -> Result<UserInfo, ClusterError> {
        let (name, accounts) = (login.name(), self.users.accounts()?);
        if name.is_empty() {
            return Ok(user_info("", &[Role::Admin]));
        }
        let account = accounts.iter().find(|(known, _)| *known == name);
        Ok(user_info(&name, account.into_iter().flat_map(|(_, account)| &account.roles)))
    }

    pub(crate) async fn change_of(
        &self,
        login: &Login,
        command: UserCommand,
    ) -> Result<Change, ClusterError> {
        let roles =
            |names: Vec<String>| names.iter().map(|name| name.parse()).collect::<Result<_, ClusterError>>();
        let own = login.name();
        Ok(match command {
            UserCommand::Drop { name, .. }
            | UserCommand::Create { name, if_exists: IfExists::Replace, .. }
                if name == own && !own.is_empty() =>
            {
                return Err(refused(format!(
                    "user {own} cannot drop or replace itself: ALTER USER changes a password"
                )));
            }
            UserCommand::Create { name, password, if_exists } => Change::Add { name, password, if_exists },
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
        })
    }

    /// Applies a change. When this returns, it is in effect on every reachable node.
    pub fn change_users<'a>(
        &'a self,
        login: &'a Login,
        change: Change,
    ) -> BoxFuture<'a, Result<(), ClusterError>> {
        Box::pin(async move {
            let mut changes = UserChanges::default();
            self.defer_user_change(login, &mut changes, change).await?;
            // The caller is not told whether the user was new, so no claim needs checking.
            changes.claimed.clear();
            self.commit_users(login, &changes).await
        })
    }

    /// Checks a change, and adds it to those of a transaction. Returns whether it makes a difference.
    pub(crate) async fn defer_user_change(
        &self,
        login: &Login,
        changes: &mut UserChanges,
        mut change: Change,
    ) -> Result<bool, ClusterError> {
        self.refresh_registers().await?;
        self.users.authorize_change(login, &change)?;
        let stored = self.users.accounts()?;
        let before = changes.apply(&stored)?;
        self.users.prepare(&before, &mut change).await?;
        let is_change = before.with(&change)? != before;
        if let Change::Add { name, if_exists: IfExists::Keep, .. } = &change
            && stored.get(name).is_none()
        {
            changes.claimed.push(name.clone());
        }
        changes.changes.push(change);
        Ok(is_change)
    }

    /// Applies all changes atomically. When this returns, they are in effect on every reachable node.
    pub(crate) async fn commit_users(
        &self,
        login: &Login,
        changes: &UserChanges,
    ) -> Result<(), ClusterError> {
        let by = login.name();
        let mut outcome = None;
        let changed = |stored: &[u8]| {
            // Authorize again: this node's users may have been stale before.
            changes.changes.iter().try_for_each(|change| self.users.authorize_change(login, change))?;
            let before = Accounts::decode(stored)?;
            let (mut after, directory) = (changes.apply(&before)?, self.router.handle.shared.directory());
            after.map_grants(|id| (!directory.is_purged(id)).then_some(id));
            let value = (after != before).then(|| after.encode());
            // An anonymous client stays logged on only as the user that it creates.
            if before.iter().next().is_none() || !login.is_anonymous() {
                Users::keep_logged_on(login, &changes.changes, &after);
            }
            outcome = Some((before, after));
            Ok(value)
        };
        self.cluster()?.registers.change_register(Register::Users, changed).await?;
        if let Some((before, after)) = outcome {
            log_changes(&before, &after, &by);
            if before.iter().any(|(name, old)| after.get(name).is_none_or(|new| new.id() != old.id())) {
                self.drop_graphs_of_removed_users();
            }
        }
        self.propagate_users().await;
        Ok(())
    }

    /// Frees the named graphs that this node knows of. Any others go when their catalog is next used.
    fn drop_graphs_of_removed_users(&self) {
        let Ok(databases) = self.databases() else { return };
        let others = Vec::from_iter(databases.others().values().cloned());
        let homes = others.into_iter().filter(|manager| manager.layout().is_home());
        let managers = Vec::from_iter(homes.chain([Arc::clone(&databases.default)]));
        let default = Arc::clone(&databases.default);
        kotoba_runtime::spawn(async move {
            for manager in managers {
                if let Some(Err(error)) = unless_stopped(&default, manager.drop_orphaned_graphs()).await {
                    tracing::warn!("the named graphs of a removed user stay for now: {}", error.what());
                }
            }
        });
    }

    /// Makes every other member fetch the latest users, as a side effect of `ListUsers`.
    async fn propagate_users(&self) {
        let mut calls = Vec::new();
        for (_, member) in self.router.routing.meta().active().filter(|(peer, _)| *peer != self.router.peer())
        {
            if let Ok(mut client) = self.router.channels.users(&member.address) {
                calls.push(async move { client.list_users(v1::ListUsersRequest {}).await });
            }
        }
        // A member that does not respond learns them from the meta group.
        let _ = timeout(PEER_TIMEOUT / 2, join_all(calls)).await;
    }
}

fn user_info<'a>(name: &str, roles: impl IntoIterator<Item = &'a Role>) -> UserInfo {
    UserInfo { name: name.to_owned(), roles: roles.into_iter().map(ToString::to_string).collect() }
}
