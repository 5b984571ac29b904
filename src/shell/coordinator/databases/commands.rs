//! `CREATE`, `ALTER`, `DROP`, `UNDROP` and `PURGE DATABASE`.

use std::{sync::Arc, time::Duration};

use kotoba_base::{level::FeatureLevel, limits::DATABASE_PARTITIONS_MAX};
use kotoba_isolation::errors::failure;
use kotoba_jobs::{Node as _, Origin};
use kotoba_node::users::Login;
use kotoba_placement::{
    MemberRole, MetaState,
    database::{
        DEFAULT_NAME, DatabaseCommand as Step, DatabaseId, DatabaseOptions, DatabaseRefusal, Directory,
        PartitionCount, SYSTEM_NAME,
    },
};
use kotoba_query::{
    Error, Failure, IfExists, Value,
    databases::{DatabaseCommand, Options, Wait},
};
use kotoba_rpc::{
    error::{ClusterError, DATABASE_NOT_FOUND, ErrorCode},
    net::database::DatabaseRef,
    types::Role,
};
use tokio::time::{sleep, timeout};

use super::Databases;
use crate::{backoff::PAUSE, manager::TransactionManager};

pub(crate) const ARGUMENT: &str = "Neo.ClientError.Statement.ArgumentError";
/// How long a command without `WAIT` waits for its database.
pub(crate) const DEFAULT_WAIT: Duration = Duration::from_secs(30);
/// A century. Longer times in commands are capped to this.
const SECONDS_MAX: u64 = 100 * 365 * 86_400;

impl Databases {
    pub(crate) async fn run_command(
        self: &Arc<Self>,
        login: &Login,
        command: DatabaseCommand,
    ) -> Result<(), Failure> {
        self.catch_up().await.map_err(failure)?;
        self.resources.users.authorize(login, Some(Role::Admin), "changing databases").map_err(failure)?;
        tracing::info!(by = login.name(), ?command, "changing databases");
        match command {
            DatabaseCommand::Create { name, if_exists, source, as_of, options, wait } => {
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
            DatabaseCommand::Undrop { name, id } => {
                let id = *self.dropped(&name, id).last().ok_or_else(|| not_dropped(&name))?;
                self.change(&|_, _| Step::Undrop(id))
                    .await
                    .map_err(failure)?
                    .map_err(|why| refusal("undrop", &name, why))?;
                self.wait_for(id, Wait::Default).await
            }
            DatabaseCommand::Purge { name, id, if_exists } => self.purge(&name, id, if_exists).await,
            DatabaseCommand::Roles { .. } => unreachable!("roles change with the users"),
        }
    }

    /// Whether a command copies a past that an erasure has made incomplete. The command itself reports any error.
    pub(crate) async fn branches_before_an_erasure(
        self: &Arc<Self>,
        login: &Login,
        command: &DatabaseCommand,
    ) -> bool {
        let DatabaseCommand::Create { source: Some(source), as_of: Some(point), .. } = command else {
            return false;
        };
        let checking = async {
            let source = self.open(&DatabaseRef::name(source).with_data()?, login).await?;
            let snapshot = source.snapshot_at(source.point_in_time(point)?).await?;
            Ok::<_, ClusterError>(source.retention()?.erased > snapshot)
        };
        checking.await.unwrap_or(false)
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
            + meta.active().filter(|(_, member)| member.role == MemberRole::Learner).count())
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
        let partitions = match (options.partitions, &source) {
            (Some(count), _) => PartitionCount::stated(partition_count("create", name, count)?),
            (None, Some((source, _))) => PartitionCount {
                count: source.layout().partitions.min(DATABASE_PARTITIONS_MAX),
                is_automatic: source.has_automatic_partitions(),
            },
            (None, None) => PartitionCount::AUTOMATIC,
        };
        let past = match &source {
            Some((source, Some(point))) => Some(
                source.snapshot_at(source.point_in_time(point).map_err(failure)?).await.map_err(failure)?,
            ),
            _ => None,
        };
        let origin = async || match &source {
            Some((source, _)) => {
                source.current().handle().branch_origin(past).await.map(Some).map_err(failure)
            }
            None => Ok(None),
        };
        let has_switched = |origin: Option<Origin>| {
            source.as_ref().map(|(source, _)| source.current().layout().id)
                != origin.and_then(|(origin, _)| origin.layout())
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
                (Some(id), IfExists::Replace) if !id.is_default() && self.directory().is_open(id) => {
                    let origin = origin().await?;
                    match self.stage(id, partitions, origin, options).await? {
                        Ok(successor) => {
                            return self
                                .wait_for_replacement((successor, id), name, origin.is_some(), wait)
                                .await;
                        }
                        Err(DatabaseRefusal::Outdated)
                            if !self.directory().is_open(id) || has_switched(origin) => {}
                        Err(why) => return Err(refusal("replace", name, why)),
                    }
                }
                // A copy that was never usable has no data to lose.
                (Some(id), IfExists::Replace) => self.drop_database(id, false, Wait::Default).await?,
                (Some(id), IfExists::Keep) if self.directory().is_open(id) => {
                    return self.wait_for(id, wait).await;
                }
                (Some(id), IfExists::Keep) => return self.wait_for_copy(id, wait).await,
                (Some(_), IfExists::Fail) => return Err(refusal("create", name, DatabaseRefusal::NameTaken)),
                (None, _) => {
                    let origin = origin().await?;
                    let options = configured(DatabaseOptions::default(), options);
                    let created =
                        self.jobs().create(name, partitions, origin, options).await.map_err(failure)?;
                    match (created, self.holder_of(name)) {
                        (Ok(()), Some(id)) if origin.is_some() => return self.wait_for_copy(id, wait).await,
                        (Ok(()), Some(id)) => return self.wait_for(id, wait).await,
                        (Ok(()), None) => return Ok(()),
                        (Err(DatabaseRefusal::NameTaken), _) => {}
                        (Err(DatabaseRefusal::Outdated), _) if has_switched(origin) => {}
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
        self.check_topology(options)?;
        self.alter_automatic(id, name, options).await?;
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
                self.jobs()
                    .repartition(&*manager.handle(), count)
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

    /// Makes the partition count stated or automatic. That comes first, so that no automatic repartitioning begins after a stated count.
    async fn alter_automatic(
        self: &Arc<Self>,
        id: DatabaseId,
        name: &str,
        options: Options,
    ) -> Result<(), Failure> {
        let (directory, refused) = (self.directory(), |why| refusal("alter", name, why));
        let Some(database) = directory.get(id).filter(|database| database.is_open()) else { return Ok(()) };
        let stated = match options.partitions {
            Some(count) if database.is_automatic => Some(partition_count("alter", name, count)?),
            None if options.removes_partitions && !database.is_automatic => None,
            _ => return Ok(()),
        };
        if self.settings().level < FeatureLevel::AUTOMATIC_PARTITIONS {
            return Err(unsupported(
                "An automatic partition count needs feature level 11: upgrade all members.",
            ));
        }
        self.change(&|_, _| Step::SetAutomatic(id, stated.is_none()))
            .await
            .map_err(failure)?
            .map_err(refused)?;
        let directory = self.directory();
        if let Some(split) = directory.get(id).and_then(|database| database.copy.as_ref())
            && stated.is_some_and(|count| directory.partitions(split.target) != Some(count))
        {
            let cancel =
                Step::Cancel(split.target, "ALTER DATABASE has stated another partition count".into());
            self.jobs().propose(cancel).await.map_err(failure)?;
        }
        self.wait_for(id, Wait::Default).await
    }

    /// Without a `WAIT` this takes as long as the copy does.
    pub(crate) async fn wait_for_copy(self: &Arc<Self>, id: DatabaseId, wait: Wait) -> Result<(), Failure> {
        if wait == Wait::No {
            return Ok(());
        }
        self.wait_until("the copy", wait, |directory| directory.get(id).is_none_or(|it| it.copy.is_none()))
            .await?;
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
            tracing::warn!("the constraints of database {id} are not checked yet: {}", error.what());
        }
        Ok(())
    }

    /// Waits for work of the meta group's leader, for ever unless the command has a `WAIT`.
    pub(crate) async fn wait_until(
        &self,
        work: &str,
        wait: Wait,
        has_ended: impl Fn(&Directory) -> bool + Sync,
    ) -> Result<(), Failure> {
        let seconds = if let Wait::Seconds(seconds) = wait { seconds.min(SECONDS_MAX) } else { SECONDS_MAX };
        self.jobs().wait_until(Duration::from_secs(seconds), &has_ended).await.then_some(()).ok_or_else(
            || {
                let what = format!("{work} goes on after {seconds} seconds: see SHOW DATABASES");
                failure(ClusterError::new(ErrorCode::UnknownOutcome, what))
            },
        )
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
        self.jobs().drop_database(id, destroys).await.map_err(failure)?;
        self.wait_for(id, wait).await
    }

    /// Deletes one dropped database, or cancels the replacement whose successor has that id.
    async fn purge(self: &Arc<Self>, name: &str, id: Option<u64>, if_exists: bool) -> Result<(), Failure> {
        let successor = self.holder_of(name).and_then(|holder| self.directory().successor(holder));
        if let Some((successor, _)) = successor.filter(|(successor, _)| id == Some(successor.0.into())) {
            let abandon = Step::Abandon(successor, "PURGE DATABASE has cancelled that".into());
            return self
                .change(&|_, _| abandon.clone())
                .await
                .map_err(failure)?
                .map_err(|why| refusal("purge", name, why));
        }
        let id = match self.dropped(name, id)[..] {
            [] => return if if_exists { Ok(()) } else { Err(not_dropped(name)) },
            [only] => only,
            ref several => {
                let (count, ids) =
                    (several.len(), Vec::from_iter(several.iter().take(20).map(ToString::to_string)));
                let message = format!(
                    "{count} dropped databases are named '{name}': choose among the ids {} with PURGE DATABASE `{name}` ID n.",
                    ids.join(", ")
                );
                return Err(Failure { code: ARGUMENT, message });
            }
        };
        self.archive_dropped_if_readable(id).await.map_err(failure)?;
        self.inherit_roles(id).await.map_err(failure)?;
        let purge = |_: &MetaState, now: &Directory| {
            Step::Purge(id, now.get(id).map(|it| it.epoch).unwrap_or_default())
        };
        match self.change(&purge).await.map_err(failure)? {
            Err(why) if !self.directory().is_purged(id) => Err(refusal("purge", name, why)),
            _ => Ok(()),
        }
    }

    /// Drives a database's job. The meta group's leader resumes any unfinished part.
    pub(crate) async fn wait_for(self: &Arc<Self>, id: DatabaseId, wait: Wait) -> Result<(), Failure> {
        let limit = match wait {
            Wait::No => return Ok(()),
            Wait::Default => DEFAULT_WAIT,
            Wait::Seconds(seconds) => Duration::from_secs(seconds.min(SECONDS_MAX)),
        };
        let finishing = async {
            while self.jobs().finish(id).await.is_err() {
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
    fn dropped(&self, name: &str, only: Option<u64>) -> Vec<DatabaseId> {
        let directory = self.directory();
        let dropped = directory.iter().filter(|(id, database)| {
            database.kept_until.is_some()
                && database.name.eq_ignore_ascii_case(name)
                && only.is_none_or(|only| only == u64::from(id.0))
        });
        dropped.map(|(id, _)| id).collect()
    }
}

pub(crate) fn partition_count(verb: &str, name: &str, count: u64) -> Result<u32, Failure> {
    let count = u32::try_from(count).ok().filter(|count| (1..=DATABASE_PARTITIONS_MAX).contains(count));
    count.ok_or_else(|| refusal(verb, name, DatabaseRefusal::PartitionCount))
}

pub(crate) fn configured(before: DatabaseOptions, options: Options) -> DatabaseOptions {
    DatabaseOptions {
        quota_bytes: options
            .quota_mib
            .map(|mib| mib.saturating_mul(1 << 20))
            .or(before.quota_bytes)
            .filter(|_| !options.removes_quota),
        secondaries: options.secondaries.and_then(|count| count.try_into().ok()).or(before.secondaries),
    }
}

pub(super) const NAME_TAKEN: &str = "Neo.ClientError.Database.ExistingDatabaseFound";

pub(super) fn refusal(verb: &str, name: &str, why: DatabaseRefusal) -> Failure {
    let (code, advice) = match why {
        DatabaseRefusal::NameTaken => (NAME_TAKEN, "; next: choose another name, or drop that database"),
        DatabaseRefusal::TooMany => ("Neo.DatabaseError.Database.DatabaseLimitReached", ""),
        _ => (ARGUMENT, ""),
    };
    Failure { code, message: format!("Cannot {verb} database '{name:.100}': {why}{advice}.") }
}

fn not_dropped(name: &str) -> Failure {
    Failure {
        code: DATABASE_NOT_FOUND,
        message: format!("No dropped database is named '{name:.100}': see SHOW DROPPED DATABASES."),
    }
}

pub(crate) fn unsupported(message: &str) -> Failure {
    Failure { code: Error::UNSUPPORTED_ADMINISTRATION, message: message.into() }
}
