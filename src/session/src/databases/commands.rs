//! `CREATE`, `ALTER`, `DROP`, `UNDROP` and `PURGE DATABASE`.

use std::{sync::Arc, time::Duration};

use kotoba_base::limits::DATABASE_PARTITIONS_MAX;
use kotoba_consensus::placement::{
    Duty, MetaState,
    database::{
        CopySource, DEFAULT_NAME, DatabaseCommand as Step, DatabaseId, DatabaseOptions, DatabaseRefusal,
        Directory, SYSTEM_NAME,
    },
};
use kotoba_isolation::errors::failure;
use kotoba_node::users::Login;
use kotoba_query::{
    Error, Failure, IfExists, Value,
    databases::{DatabaseCommand, Options, Wait},
};
use kotoba_rpc::{
    error::{ClusterError, DATABASE_NOT_FOUND, ErrorCode},
    net::database::DatabaseRef,
    types::Role,
};
use kotoba_runtime::clock;
use tokio::time::{sleep, timeout};

use super::Databases;
use crate::{PAUSE, TransactionManager};

const ARGUMENT: &str = "Neo.ClientError.Statement.ArgumentError";
/// How long a command without `WAIT` waits for its database.
const DEFAULT_WAIT: Duration = Duration::from_secs(30);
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
            DatabaseCommand::Create { name, if_exists, source, as_of, options, wait } => {
                self.check_creation()?;
                let source = match source {
                    Some(source) => Some((
                        self.open(&DatabaseRef::name(&source).with_data().map_err(failure)?, login)
                            .await
                            .map_err(failure)?,
                        as_of,
                    )),
                    None => None,
                };
                self.create(&name.to_ascii_lowercase(), if_exists, source, options, wait).await
            }
            DatabaseCommand::Alter { name, if_exists, options, wait } => {
                match self.directory().named(&name.to_ascii_lowercase()) {
                    Some(id) => self.alter(id, &name, options, wait).await,
                    None if if_exists => Ok(()),
                    None => Err(failure(DatabaseRef::name(&name).not_found())),
                }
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
            DatabaseCommand::Roles { .. } => unreachable!("roles change with the users"),
        }
    }

    fn require_level(&self) -> Result<(), Failure> {
        let message = "Several databases need feature level 10: upgrade all members.";
        self.default.router.has_commit_ids().then_some(()).ok_or_else(|| unsupported(message))
    }

    pub(super) fn check_creation(&self) -> Result<(), Failure> {
        self.require_level()?;
        if !self.default.settings().allows_create_database() {
            return Err(unsupported(
                "CREATE DATABASE is off, as it is after an upgrade: an application could leave its data in neo4j for a new, empty \
                 database. An admin allows it with CALL db.settings.set('allow_create_database', true).",
            ));
        }
        Ok(())
    }

    fn check_topology(&self, Options { primaries, secondaries, .. }: Options) -> Result<(), Failure> {
        let meta = self.default.router.handle.meta();
        let copies = u64::from(meta.replication_factor).min(meta.voting().count() as u64);
        if primaries.is_some_and(|primaries| primaries != copies) {
            return Err(unsupported(&format!(
                "Every database of this cluster has {copies} primaries: leave out PRIMARIES."
            )));
        }
        let spare = (meta.voting().count()
            + meta.active().filter(|(_, member)| member.duty == Duty::Learn).count())
            as u64
            - copies;
        if secondaries > Some(spare) {
            return Err(Failure {
                code: ARGUMENT,
                message: format!("The cluster has {spare} nodes for secondaries: add nodes first."),
            });
        }
        Ok(())
    }

    /// A branch has a source, and may have a point in time there.
    async fn create(
        self: &Arc<Self>,
        name: &str,
        if_exists: IfExists,
        source: Option<(Arc<TransactionManager>, Option<Value>)>,
        options: Options,
        wait: Wait,
    ) -> Result<(), Failure> {
        self.check_topology(options)?;
        let inherited =
            source.as_ref().map_or(1, |(source, _)| source.layout().partitions.min(DATABASE_PARTITIONS_MAX));
        let partitions = partition_count("create", name, options.partitions.unwrap_or(inherited.into()))?;
        let past = match &source {
            Some((source, Some(moment))) => Some(
                source.snapshot_at(source.point_in_time(moment).map_err(failure)?).await.map_err(failure)?,
            ),
            _ => None,
        };
        loop {
            match (self.holder_of(name), if_exists) {
                (Some(id), _)
                    if self.directory().get(id).is_some_and(|holder| holder.kept_until.is_some()) =>
                {
                    self.wait_for(id, Wait::Default).await?;
                }
                (Some(id), IfExists::Replace)
                    if source.as_ref().is_some_and(|(source, _)| source.database().id == id) =>
                {
                    return Err(unsupported(
                        "A branch cannot replace its source: give it another name, or use db.revert().",
                    ));
                }
                (Some(id), IfExists::Replace) => self.drop_database(id, false, Wait::Default).await?,
                (Some(id), IfExists::Keep) if self.directory().is_open(id) => {
                    return self.wait_for(id, wait).await;
                }
                (Some(id), IfExists::Keep) => return self.wait_for_copy(id, wait).await,
                (Some(_), IfExists::Fail) => return Err(refusal("create", name, DatabaseRefusal::NameTaken)),
                (None, _) => {
                    let origin = match &source {
                        Some((source, _)) => {
                            Some(source.current().branch_source(past).await.map_err(failure)?)
                        }
                        None => None,
                    };
                    let creation = |meta: &MetaState, _: &Directory| Step::Create {
                        name: name.to_owned(),
                        layout: self.place(meta, partitions, origin),
                        options: configured(DatabaseOptions::default(), options),
                    };
                    match (self.change(&creation).await.map_err(failure)?, self.holder_of(name)) {
                        (Ok(()), Some(id)) if origin.is_some() => return self.wait_for_copy(id, wait).await,
                        (Ok(()), Some(id)) => return self.wait_for(id, wait).await,
                        (Ok(()), None) => return Ok(()),
                        (Err(DatabaseRefusal::NameTaken), _) => {}
                        // The source has switched to another layout.
                        (Err(DatabaseRefusal::Outdated), _)
                            if source.as_ref().map(|(source, _)| source.current().layout().id)
                                != origin.and_then(|(origin, _)| origin.layout()) => {}
                        (Err(why), _) => return Err(refusal("create", name, why)),
                    }
                }
            }
        }
    }

    async fn alter(
        self: &Arc<Self>,
        id: DatabaseId,
        name: &str,
        options: Options,
        wait: Wait,
    ) -> Result<(), Failure> {
        self.require_level().and(self.check_topology(options))?;
        let (directory, refused) = (self.directory(), |why| refusal("alter", name, why));
        let database = directory
            .get(id)
            .filter(|database| database.is_open())
            .ok_or_else(|| refused(DatabaseRefusal::Busy))?;
        let (manager, target) = (
            self.for_peer(database.layout).map_err(failure)?,
            database.copy.as_ref().map(|copy| copy.target),
        );
        let wanted = options.partitions.filter(|count| *count != u64::from(manager.layout().partitions));
        match (wanted.map(|count| partition_count("alter", name, count)).transpose()?, target) {
            (None, Some(target)) if options.partitions.is_some() => {
                let cancel = Step::Cancel(target, "ALTER DATABASE has kept the partitions".into());
                self.change(&|_, _| cancel.clone()).await.map_err(failure)?.map_err(refused)?;
            }
            (Some(count), target)
                if target.and_then(|target| directory.partitions(target)) != Some(count) =>
            {
                let source = (CopySource::Own(database.layout), manager.last_index().await.map_err(failure)?);
                self.change(&|meta, _| Step::Repartition(id, self.place(meta, count, Some(source))))
                    .await
                    .map_err(failure)?
                    .map_err(refused)?;
            }
            _ => {}
        }
        if configured(database.options, options) != database.options {
            let configure = |_: &MetaState, now: &Directory| {
                Step::Configure(id, configured(now.get(id).unwrap_or(database).options, options))
            };
            self.change(&configure).await.map_err(failure)?.map_err(refused)?;
        }
        if wanted.is_some() { self.wait_for_copy(id, wait).await } else { self.wait_for(id, wait).await }
    }

    /// Without a `WAIT` this takes as long as the copy does.
    async fn wait_for_copy(self: &Arc<Self>, id: DatabaseId, wait: Wait) -> Result<(), Failure> {
        let mut changes = self.default.router.handle.shared.directory.subscribe();
        let copying = async {
            changes
                .wait_for(|directory| directory.get(id).is_none_or(|database| database.copy.is_none()))
                .await
                .map(drop)
        };
        match wait {
            Wait::No => return Ok(()),
            Wait::Default => _ = copying.await,
            Wait::Seconds(seconds) => {
                let what = format!("the copy goes on after {seconds} seconds: see SHOW DATABASES");
                _ = timeout(Duration::from_secs(seconds.min(SECONDS_MAX)), copying)
                    .await
                    .map_err(|_| failure(ClusterError::new(ErrorCode::UnknownOutcome, what)))?;
            }
        }
        let directory = self.directory();
        if let Some(why) =
            directory.get(id).map_or(Some("the database was dropped"), |database| database.failure.as_deref())
        {
            return Err(Failure {
                code: Error::DATABASE,
                message: format!("The copy was cancelled: {why}. See SHOW DATABASES."),
            });
        }
        self.wait_for(id, Wait::Default).await?;
        // After a failure the database's own leader completes this.
        if let Some(manager) = self.get(id.home())
            && let Err(error) = manager.current().settle_schema().await
        {
            kotoba_runtime::warn!("the constraints of database {id} are not checked yet: {}", error.what());
        }
        Ok(())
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
    pub(super) async fn wait_for(self: &Arc<Self>, id: DatabaseId, wait: Wait) -> Result<(), Failure> {
        let limit = match wait {
            Wait::No => return Ok(()),
            Wait::Default => DEFAULT_WAIT,
            Wait::Seconds(seconds) => Duration::from_secs(seconds.min(SECONDS_MAX)),
        };
        let finishing = async {
            while self.finish(id, false).await.is_err() {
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
        let dropped = directory.iter().filter(|(_, database)| {
            database.kept_until.is_some() && database.name.eq_ignore_ascii_case(name)
        });
        dropped.map(|(id, _)| id).collect()
    }
}

pub(super) fn partition_count(verb: &str, name: &str, count: u64) -> Result<u32, Failure> {
    let count = u32::try_from(count).ok().filter(|count| (1..=DATABASE_PARTITIONS_MAX).contains(count));
    count.ok_or_else(|| refusal(verb, name, DatabaseRefusal::PartitionCount))
}

fn configured(before: DatabaseOptions, options: Options) -> DatabaseOptions {
    DatabaseOptions {
        quota_bytes: options
            .quota_mib
            .map(|mib| mib.saturating_mul(1 << 20))
            .or(before.quota_bytes)
            .filter(|_| !options.removes_quota),
        secondaries: options.secondaries.and_then(|count| count.try_into().ok()).or(before.secondaries),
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
