//! The commands about users and databases of an open transaction, and their commit.
//!
//! The commit runs the commands about databases in their order, and then makes all changes of users and roles in one compare-and-set.
//! If a step fails, those before it are undone. So a command about databases that cannot be undone has to be the last of them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use kotoba_isolation::errors::{conflict, failure};
use kotoba_node::users::{Change, Login, refused};
use kotoba_placement::database::{
    DatabaseCommand as Step, DatabaseId, DatabaseRefusal, Directory, SYSTEM_NAME,
};
use kotoba_query::{
    Failure, IfExists, UserCommand,
    databases::{DatabaseCommand, DatabaseInfo, RoleGrant, Wait},
};
use kotoba_rpc::{
    error::{ClusterError, UNKNOWN_OUTCOME},
    net::database::DatabaseRef,
    types::Role,
};

use super::{
    Databases,
    commands::{NAME_TAKEN, refusal},
};
use crate::{
    administration::UserChanges,
    statement::commands::{forbidden, partly_committed},
};

#[derive(Debug, Default)]
pub(crate) struct Administration {
    pub(crate) users: UserChanges,
    commands: Vec<PendingCommand>,
    /// The names that the commands give to a database, or free. Such a database has the [`placeholder`] of its command as its id.
    names: BTreeMap<String, Option<DatabaseId>>,
}

#[derive(Debug)]
struct PendingCommand {
    command: DatabaseCommand,
    /// In lower case.
    name: String,
    action: Action,
    /// Its statement has reported a change.
    is_change: bool,
}

/// What a command does to its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// `UNDROP` counts as a creation too.
    Create,
    Drop,
    Replace,
    Destroy,
    Alter,
    Purge,
}

/// A command that has taken effect, and the database that had its name before.
type Done<'a> = (&'a PendingCommand, Option<DatabaseId>);

impl Action {
    fn can_be_undone(self) -> bool {
        matches!(self, Self::Create | Self::Drop)
    }

    fn participle(self) -> &'static str {
        match self {
            Self::Create => "created",
            Self::Drop => "dropped",
            Self::Replace => "replaced",
            Self::Destroy => "destroyed",
            Self::Alter => "altered",
            Self::Purge => "purged",
        }
    }
}

/// Stands for the database that a command will create. Real ids count up from 0.
fn placeholder(command: usize) -> DatabaseId {
    DatabaseId(u32::MAX - command as u32)
}

/// The database that has a name, unless it is being dropped.
fn holder(directory: &Directory, name: &str) -> Option<DatabaseId> {
    if name == SYSTEM_NAME {
        return Some(DatabaseId::DEFAULT);
    }
    directory.named(name).filter(|id| directory.get(*id).is_none_or(|database| database.kept_until.is_none()))
}

impl Administration {
    /// Applies the transaction's commands to the rows of `SHOW DATABASES`.
    pub(crate) fn show(&self, databases: &mut Vec<DatabaseInfo>) {
        databases.retain(|info| info.kept_until.is_some() || !self.names.contains_key(&info.name));
        let created = self.names.iter().filter(|(_, id)| id.is_some());
        databases.extend(created.map(|(name, _)| DatabaseInfo {
            name: name.clone(),
            status: "starting",
            message: "it is created when this transaction commits".into(),
            ..DatabaseInfo::default()
        }));
    }

    fn holder(&self, directory: &Directory, name: &str) -> Option<DatabaseId> {
        self.names.get(name).copied().unwrap_or_else(|| holder(directory, name))
    }

    /// Returns whether the command makes a difference.
    fn add(&mut self, directory: &Directory, command: DatabaseCommand) -> Result<bool, Failure> {
        if let Some(last) = self.commands.last().filter(|last| !last.action.can_be_undone()) {
            return Err(forbidden(format!(
                "The transaction has {} the database {:.100}, which could not be undone if a later command failed: commit first.",
                last.action.participle(),
                last.name
            )));
        }
        // `must_exist` is what an unconditional command needs of its name.
        let (name, action, must_exist) = match &command {
            DatabaseCommand::Create { name, if_exists: IfExists::Replace, .. } => {
                (name, Action::Replace, None)
            }
            DatabaseCommand::Create { name, if_exists, .. } => {
                (name, Action::Create, (*if_exists == IfExists::Fail).then_some(false))
            }
            DatabaseCommand::Undrop { name, .. } => (name, Action::Create, Some(false)),
            DatabaseCommand::Drop { name, if_exists, destroys, .. } => {
                (name, if *destroys { Action::Destroy } else { Action::Drop }, (!if_exists).then_some(true))
            }
            DatabaseCommand::Alter { name, if_exists, .. } => {
                (name, Action::Alter, (!if_exists).then_some(true))
            }
            DatabaseCommand::Purge { name, .. } => (name, Action::Purge, None),
            DatabaseCommand::Roles { .. } => unreachable!("roles change with the users"),
        };
        let name = name.to_ascii_lowercase();
        let exists = self.holder(directory, &name).is_some();
        // The first command checks itself at the commit, before anything happens. For later ones this spares an undo.
        if !self.commands.is_empty() && must_exist == Some(!exists) {
            let taken = refusal("create", &name, DatabaseRefusal::NameTaken);
            return Err(if exists { taken } else { failure(DatabaseRef::name(&name).not_found()) });
        }
        let is_change = must_exist.is_some()
            || match action {
                Action::Create => !exists,
                Action::Replace => true,
                Action::Drop | Action::Destroy | Action::Alter => exists,
                Action::Purge => {
                    self.names.get(&name) == Some(&None)
                        || directory.iter().any(|(_, old)| old.kept_until.is_some() && old.name == name)
                }
            };
        match action {
            Action::Create | Action::Replace if is_change => {
                self.names.insert(name.clone(), Some(placeholder(self.commands.len())));
            }
            Action::Drop | Action::Destroy if is_change => _ = self.names.insert(name.clone(), None),
            _ => {}
        }
        self.commands.push(PendingCommand { command, name, action, is_change });
        Ok(is_change)
    }
}

impl Databases {
    /// Keeps a command for the commit. Returns whether it makes a difference.
    pub(crate) async fn defer_user_command(
        &self,
        login: &Login,
        draft: &mut Administration,
        command: UserCommand,
    ) -> Result<bool, ClusterError> {
        let change = self.default.change_of(login, command).await?;
        self.default.defer_user_change(login, &mut draft.users, change).await
    }

    /// Like `defer_user_command`, for a command about databases.
    pub(crate) async fn defer_command(
        &self,
        login: &Login,
        draft: &mut Administration,
        command: DatabaseCommand,
    ) -> Result<bool, Failure> {
        self.catch_up().await.map_err(failure)?;
        let directory = self.directory();
        let DatabaseCommand::Roles { is_granted, roles, databases, users } = command else {
            return draft.add(&directory, command);
        };
        let mut grants = BTreeSet::new();
        for name in &databases {
            let id = draft
                .holder(&directory, &name.to_ascii_lowercase())
                .filter(|_| !name.eq_ignore_ascii_case(SYSTEM_NAME));
            let id = id.ok_or_else(|| failure(DatabaseRef::name(name).not_found()))?;
            for role in &roles {
                grants.insert((id, role.parse().map_err(failure)?));
            }
        }
        let change = Change::Scoped { is_granted, grants, names: users };
        self.default.defer_user_change(login, &mut draft.users, change).await.map_err(failure)
    }

    /// Returns when all commands have taken effect. After any failure but an unknown outcome, none has.
    pub(crate) async fn commit(self: Arc<Self>, login: Login, draft: Administration) -> Result<(), Failure> {
        let (default, steps) =
            (Arc::clone(&self.default), draft.commands.len() + usize::from(!draft.users.is_empty()));
        default.run_steps(steps, Box::pin(async move { self.commit_or_undo(&login, draft).await })).await
    }

    async fn commit_or_undo(self: &Arc<Self>, login: &Login, draft: Administration) -> Result<(), Failure> {
        let (Administration { users, commands, .. }, mut done) = (draft, Vec::new());
        let Err(error) = self.run_commands(login, &commands, users, &mut done).await else { return Ok(()) };
        while error.code != UNKNOWN_OUTCOME
            && let Some((pending, former)) = done.last()
            && self.undo(login, pending, *former).await
        {
            done.pop();
        }
        let remaining =
            done.iter().map(|(it, _)| format!("the database {} was {}", it.name, it.action.participle()));
        Err(partly_committed(error, &Vec::from_iter(remaining), "SHOW DATABASES and SHOW USERS"))
    }

    async fn run_commands<'a>(
        self: &Arc<Self>,
        login: &Login,
        commands: &'a [PendingCommand],
        mut users: UserChanges,
        done: &mut Vec<Done<'a>>,
    ) -> Result<(), Failure> {
        if !commands.is_empty() && !users.is_empty() {
            // Run the checks that need no undo first.
            self.default.refresh_registers().await.map_err(failure)?;
            users.apply(&*self.resources.users.accounts().map_err(failure)?).map_err(failure)?;
        }
        for (position, pending) in commands.iter().enumerate() {
            self.catch_up().await.map_err(failure)?;
            let (mut command, former) = (pending.command.clone(), holder(&self.directory(), &pending.name));
            let is_conditional = match &mut command {
                // Of two clients with IF NOT EXISTS, only one may commit with the claim that it has created the database.
                DatabaseCommand::Create { if_exists: if_exists @ IfExists::Keep, .. }
                    if pending.is_change =>
                {
                    *if_exists = IfExists::Fail;
                    true
                }
                _ => false,
            };
            let is_outdated = !pending.is_change
                && pending.action != Action::Purge
                && former.is_some() != (pending.action == Action::Create);
            if is_outdated {
                return Err(failure(conflict()));
            }
            match Box::pin(self.run_command(login, command)).await {
                Err(error) if is_conditional && error.code == NAME_TAKEN => return Err(failure(conflict())),
                ran => ran?,
            }
            done.extend(pending.is_change.then_some((pending, former)));
            users.resolve(placeholder(position), holder(&self.directory(), &pending.name));
        }
        if users.is_empty() {
            Ok(())
        } else {
            self.default.commit_users(login, &users).await.map_err(failure)
        }
    }

    /// Undoes a command, and returns whether that succeeded.
    async fn undo(
        self: &Arc<Self>,
        login: &Login,
        pending: &PendingCommand,
        former: Option<DatabaseId>,
    ) -> bool {
        match (pending.action, former) {
            // Another client may have written to it by now, so it is kept like any dropped database.
            (Action::Create, _) => {
                let name = pending.name.clone();
                let undo =
                    DatabaseCommand::Drop { name, if_exists: true, destroys: false, wait: Wait::Default };
                Box::pin(self.run_command(login, undo)).await.is_ok()
            }
            (Action::Drop, Some(id)) => {
                self.wait_for(id, Wait::Default).await.is_ok()
                    && matches!(self.jobs().propose(Step::Undrop(id)).await, Ok(true))
                    && self.wait_for(id, Wait::Default).await.is_ok()
            }
            (Action::Drop, None) => true,
            (Action::Replace | Action::Destroy | Action::Alter | Action::Purge, _) => false,
        }
    }

    /// The roles of a user, or of the login's, as a transaction sees them. Only an admin sees another's.
    pub(crate) fn role_grants(
        &self,
        login: &Login,
        user: Option<&str>,
        draft: Option<&Administration>,
    ) -> Result<Vec<RoleGrant>, ClusterError> {
        let (users, own, directory) = (&self.resources.users, login.name(), self.directory());
        let user = user.unwrap_or(&own);
        users.authorize(login, (user != own).then_some(Role::Admin), "listing another user's privileges")?;
        let grant = |role: &Role, database: &str| RoleGrant {
            user: user.to_owned(),
            role: role.to_string(),
            database: database.to_owned(),
        };
        if user.is_empty() {
            return Ok(vec![grant(&Role::Admin, "*")]);
        }
        let accounts = self.default.accounts_with(draft.map(|draft| &draft.users))?;
        let account =
            accounts.get(user).ok_or_else(|| refused(format!("user {user:.100} does not exist")))?;
        let name_of = |id: DatabaseId| {
            let created = draft.and_then(|draft| draft.names.iter().find(|(_, own)| **own == Some(id)));
            created
                .map(|(name, _)| name.as_str())
                .or_else(|| directory.is_open(id).then(|| directory.name(id)))
        };
        let scoped = account.grants.iter().filter_map(|(id, role)| Some(grant(role, name_of(*id)?)));
        Ok(account.roles.iter().map(|role| grant(role, "*")).chain(scoped).collect())
    }
}
