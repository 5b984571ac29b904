//! `CREATE`, `DROP`, `UNDROP` and `PURGE DATABASE`, roles in single databases, and the lists of both.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use kotoba_base::limits::DATABASE_PARTITIONS_MAX;
use kotoba_consensus::placement::{
    MetaState,
    database::{
        DEFAULT_NAME, DatabaseCommand as Step, DatabaseId, DatabaseRefusal, DatabaseStatus, Directory,
        SYSTEM_NAME,
    },
};
use kotoba_isolation::errors::failure;
use kotoba_node::users::{Change, Login, refused};
use kotoba_query::{
    DateTime, Error, Failure, IfExists, Zone,
    databases::{DatabaseCommand, DatabaseInfo, RoleGrant, Wait},
};
use kotoba_rpc::{
    error::{ClusterError, DATABASE_NOT_FOUND, ErrorCode},
    net::database::DatabaseRef,
    types::Role,
};
use kotoba_runtime::clock;
use tokio::time::{sleep, timeout};

use super::Databases;
use crate::PAUSE;

const ARGUMENT: &str = "Neo.ClientError.Statement.ArgumentError";
/// How long a command without `WAIT` waits for its database.
const DEFAULT_WAIT: Duration = Duration::from_secs(30);
/// How long a list waits for the meta group. Then it shows what this node knows.
const LIST_WAIT: Duration = Duration::from_secs(1);
/// A century. A longer time in a command or a setting means as much.
const SECONDS_MAX: u64 = 100 * 365 * 86_400;

impl Databases {
    pub(crate) async fn run_command(
        self: &Arc<Self>,
        login: &Login,
        command: DatabaseCommand,
    ) -> Result<(), Failure> {
        self.catch_up().await.map_err(failure)?;
        self.resources.users.authorize(login, Some(Role::Admin), "changing databases").map_err(failure)?;
        kotoba_runtime::info!(by = login.name(), ?command, "changing databases");
        match command {
            DatabaseCommand::Create { name, if_exists, partitions, primaries, wait } => {
                let partitions = self.check_creation(&name, partitions.unwrap_or(1), primaries)?;
                self.create(&name.to_ascii_lowercase(), if_exists, partitions, wait).await
            }
            DatabaseCommand::Drop { name, if_exists, destroys, wait } => match self.holder_of(&name) {
                Some(id) => self.drop_database(id, destroys, wait).await,
                None if if_exists => Ok(()),
                None => Err(failure(DatabaseRef::name(&name).not_found())),
            },
            DatabaseCommand::Undrop { name } => {
                let id = *self.dropped(&name).last().ok_or_else(|| not_dropped(&name))?;
                self.change(&|_, _| Step::Undrop(id))
                    .await
                    .map_err(failure)?
                    .map_err(|why| refusal("undrop", &name, why))?;
                self.wait_for(id, Wait::Default).await
            }
            DatabaseCommand::Purge { name, if_exists } => self.purge(&name, if_exists).await,
            DatabaseCommand::Roles { is_granted, roles, databases, users } => {
                let mut grants = BTreeSet::new();
                for (role, name) in
                    roles.iter().flat_map(|role| databases.iter().map(move |name| (role, name)))
                {
                    let id = self
                        .directory()
                        .named(&name.to_ascii_lowercase())
                        .ok_or_else(|| DatabaseRef::name(name).not_found());
                    grants.insert((id.map_err(failure)?, role.parse().map_err(failure)?));
                }
                self.require_level()?;
                self.default
                    .change_users(login, Change::Scoped { is_granted, grants, names: users })
                    .await
                    .map_err(failure)
            }
        }
    }

    fn require_level(&self) -> Result<(), Failure> {
        let message = "Several databases need feature level 10: upgrade all members.";
        self.default.router.has_commit_ids().then_some(()).ok_or_else(|| unsupported(message))
    }

    fn check_creation(&self, name: &str, partitions: u64, primaries: Option<u64>) -> Result<u32, Failure> {
        self.require_level()?;
        if !self.default.settings().allows_create_database() {
            return Err(unsupported(
                "CREATE DATABASE is off, as it is after an upgrade: an application could leave its data in neo4j for a new, empty \
                 database. An admin allows it with CALL db.settings.set('allow_create_database', true).",
            ));
        }
        let meta = self.default.router.handle.meta();
        let copies = u64::from(meta.replication_factor).min(meta.voting().count() as u64);
        if primaries.is_some_and(|primaries| primaries != copies) {
            return Err(unsupported(&format!(
                "Every database of this cluster has {copies} primaries: leave out TOPOLOGY."
            )));
        }
        let partitions =
            u32::try_from(partitions).ok().filter(|count| (1..=DATABASE_PARTITIONS_MAX).contains(count));
        partitions.ok_or_else(|| refusal("create", name, DatabaseRefusal::PartitionCount))
    }

    async fn create(
        self: &Arc<Self>,
        name: &str,
        if_exists: IfExists,
        partitions: u32,
        wait: Wait,
    ) -> Result<(), Failure> {
        let router = &self.default.router;
        let shared = &router.handle.shared;
        let is_fit = |peer| {
            (peer == shared.peer || router.peers.is_connected(peer)) && shared.health.borrow().is_fit(peer)
        };
        let creation = |meta: &MetaState, _: &Directory| Step::Create {
            name: name.to_owned(),
            voters: shared.plan(meta, &shared.absent()).place_database(partitions, is_fit),
        };
        loop {
            match (self.holder_of(name), if_exists) {
                (Some(id), _) if !self.directory().is_open(id) => self.wait_for(id, Wait::Default).await?,
                (Some(id), IfExists::Replace) => self.drop_database(id, false, Wait::Default).await?,
                (Some(id), IfExists::Keep) => return self.wait_for(id, wait).await,
                (Some(_), IfExists::Fail) => return Err(refusal("create", name, DatabaseRefusal::NameTaken)),
                (None, _) => match self.change(&creation).await.map_err(failure)? {
                    Ok(()) => return self.wait_for(self.holder_of(name).unwrap_or_default(), wait).await,
                    Err(DatabaseRefusal::NameTaken) => {}
                    Err(why) => return Err(refusal("create", name, why)),
                },
            }
        }
    }

    async fn drop_database(
        self: &Arc<Self>,
        id: DatabaseId,
        destroys: bool,
        wait: Wait,
    ) -> Result<(), Failure> {
        if id.is_default() {
            return Err(unsupported("The databases neo4j and system cannot be dropped or replaced."));
        }
        let kept = self.default.settings().keep_dropped().as_secs().min(SECONDS_MAX);
        let kept_until = if destroys { 0 } else { clock::time_of_day().as_secs() + kept };
        // After a refusal another client has dropped it.
        _ = self.change(&|_, _| Step::Drop { id, kept_until }).await.map_err(failure)?;
        self.wait_for(id, wait).await
    }

    async fn purge(&self, name: &str, if_exists: bool) -> Result<(), Failure> {
        let dropped = self.dropped(name);
        if dropped.is_empty() && !if_exists {
            return Err(not_dropped(name));
        }
        for id in dropped {
            let purge = |_: &MetaState, now: &Directory| {
                Step::Purge(id, now.get(id).map(|found| found.epoch).unwrap_or_default())
            };
            if let Err(why) = self.change(&purge).await.map_err(failure)?
                && !self.directory().is_purged(id)
            {
                return Err(refusal("purge", name, why));
            }
        }
        Ok(())
    }

    /// Drives a database's job. Whatever is left of it, the meta group's leader resumes.
    async fn wait_for(self: &Arc<Self>, id: DatabaseId, wait: Wait) -> Result<(), Failure> {
        let limit = match wait {
            Wait::No => return Ok(()),
            Wait::Default => DEFAULT_WAIT,
            Wait::Seconds(seconds) => Duration::from_secs(seconds.min(SECONDS_MAX)),
        };
        let finishing = async {
            while self.finish(id).await.is_err() {
                sleep(10 * PAUSE).await;
            }
        };
        timeout(limit, Box::pin(finishing)).await.map_err(|_| {
            let what = format!(
                "the database is still starting or stopping after {limit:?}, and the cluster goes on with that when a majority of \
                 its replicas answers: see SHOW DATABASES"
            );
            failure(ClusterError::new(ErrorCode::UnknownOutcome, what))
        })
    }

    fn holder_of(&self, name: &str) -> Option<DatabaseId> {
        let name = name.to_ascii_lowercase();
        self.directory().named(if name == SYSTEM_NAME { DEFAULT_NAME } else { &name })
    }

    /// The dropped and stopping databases of a name, in the order of their creation.
    fn dropped(&self, name: &str) -> Vec<DatabaseId> {
        let directory = self.directory();
        let dropped = directory
            .iter()
            .filter(|(_, database)| database.epoch.is_sealed() && database.name.eq_ignore_ascii_case(name));
        dropped.map(|(id, _)| id).collect()
    }

    /// The databases that a user may see: `neo4j` first, and `system` last.
    pub(crate) async fn list(&self, login: &Login) -> Vec<DatabaseInfo> {
        _ = timeout(LIST_WAIT, self.catch_up()).await;
        let (meta, directory) = self.default.router.handle.shared.meta_and_directory();
        let named =
            |name: &str| DatabaseInfo { name: name.to_owned(), status: "online", ..DatabaseInfo::default() };
        let info = |name: &str, id: DatabaseId, partitions| {
            let voters = id
                .groups(partitions)
                .skip(1)
                .filter_map(|group| meta.map.group(group))
                .flat_map(|group| group.data_voters());
            let nodes = BTreeSet::from_iter(voters.map(|place| meta.members[&place.peer].node.0.clone()))
                .into_iter()
                .collect();
            DatabaseInfo {
                id: Some(id.0),
                is_default: id.is_default(),
                partitions: Some(partitions),
                nodes,
                ..named(name)
            }
        };
        let mut all = vec![info(DEFAULT_NAME, DatabaseId::DEFAULT, meta.map.partition_count)];
        for (id, database) in directory.iter().filter(|(id, _)| self.is_visible(*id, login)) {
            let (status, kept_until) = match database.status() {
                DatabaseStatus::Starting => ("starting", None),
                DatabaseStatus::Online => ("online", None),
                DatabaseStatus::Stopping => ("stopping", None),
                DatabaseStatus::Dropped => ("dropped", database.kept_until),
            };
            let kept_until = kept_until.map(|seconds| DateTime {
                seconds: seconds.cast_signed(),
                nanoseconds: 0,
                zone: Zone::Offset(0),
            });
            all.push(DatabaseInfo { status, kept_until, ..info(&database.name, id, database.partitions()) });
        }
        all[1..].sort_by(|first, second| first.name.cmp(&second.name));
        // Programs that were written for one database may expect one row.
        let has_several = directory.version() > 0 || self.default.settings().allows_create_database();
        all.extend(has_several.then(|| named(SYSTEM_NAME)));
        all
    }

    /// The roles of a user, or of the login's. Only an admin sees another's.
    pub(crate) fn role_grants(
        &self,
        login: &Login,
        user: Option<&str>,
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
        let accounts = users.accounts()?;
        let account =
            accounts.get(user).ok_or_else(|| refused(format!("user {user:.100} does not exist")))?;
        let scoped = account.grants.iter().filter(|(id, _)| directory.is_open(*id));
        let scoped = scoped.map(|(id, role)| {
            grant(role, directory.get(*id).map_or(DEFAULT_NAME, |database| &database.name))
        });
        Ok(account.roles.iter().map(|role| grant(role, "*")).chain(scoped).collect())
    }
}

fn refusal(verb: &str, name: &str, why: DatabaseRefusal) -> Failure {
    let code = match why {
        DatabaseRefusal::NameTaken => "Neo.ClientError.Database.ExistingDatabaseFound",
        DatabaseRefusal::TooMany => "Neo.DatabaseError.Database.DatabaseLimitReached",
        _ => ARGUMENT,
    };
    Failure { code, message: format!("Cannot {verb} database '{name:.100}': {why}.") }
}

fn not_dropped(name: &str) -> Failure {
    Failure {
        code: DATABASE_NOT_FOUND,
        message: format!("No dropped database is named '{name:.100}': see SHOW DROPPED DATABASES."),
    }
}

fn unsupported(message: &str) -> Failure {
    Failure { code: Error::UNSUPPORTED_ADMINISTRATION, message: message.into() }
}
