//! Creates and drops databases, and carries out the steps that the [directory](Directory) prescribes for them.

use std::{sync::Arc, time::Duration};

use kotoba_base::level::FeatureLevel;
use kotoba_error::ClusterError;
use kotoba_graph::{history::Retention, seal::Seal};
use kotoba_placement::{
    MetaState, Register,
    database::{
        DatabaseCommand, DatabaseId, DatabaseOptions, DatabaseRefusal, Directory, JobStep, LayoutId,
        PartitionCount, SealEpoch,
    },
};
use kotoba_txn::Timestamp;

use crate::{Jobs, Layout, Origin};

/// A century. A dropped database is not kept for longer.
const KEEP_SECONDS_MAX: u64 = 100 * 365 * 86_400;

/// Which steps of a job a node takes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// It has run a command, and leaves copies and replacements to the meta group's leader.
    Client,
    /// The leader runs another job that waits for this one. It leaves copies to the database's own job, because two coordinators would
    /// undo each other's pauses for ever.
    Waiter,
    Leader,
}

impl Jobs<'_> {
    /// Adds a database to the directory. With an origin it is a copy, which the meta group's leader fills.
    pub async fn create(
        self,
        name: &str,
        partitions: PartitionCount,
        origin: Option<Origin>,
        options: DatabaseOptions,
    ) -> Result<Result<(), DatabaseRefusal>, ClusterError> {
        let is_automatic =
            partitions.is_automatic && self.node.settings().level >= FeatureLevel::AUTOMATIC_PARTITIONS;
        let create = |meta: &MetaState, _: &Directory| {
            let (name, layout) = (name.to_owned(), self.place(meta, partitions.count, origin));
            match is_automatic {
                true => DatabaseCommand::CreateAutomatic { name, layout, options },
                false => DatabaseCommand::Create { name, layout, options },
            }
        };
        self.node.change(&create).await
    }

    /// Begins to drop a database. Returns false if another client has dropped it.
    pub async fn drop_database(self, id: DatabaseId, destroys: bool) -> Result<bool, ClusterError> {
        self.propose(DatabaseCommand::Drop { id, kept_until: if destroys { 0 } else { self.kept_until() } })
            .await
    }

    /// Returns false after a refusal, which means that another node has taken the step or made it obsolete.
    pub async fn propose(self, command: DatabaseCommand) -> Result<bool, ClusterError> {
        Ok(self.node.change(&|_, _| command.clone()).await?.is_ok())
    }

    /// Runs a database's job as far as it can go without a copy or a replacement.
    pub async fn finish(self, id: DatabaseId) -> Result<(), ClusterError> {
        Box::pin(self.run(id, Role::Client)).await
    }

    /// Runs a database's job as far as it can go, as the meta group's leader.
    pub async fn resume(self, id: DatabaseId) {
        if let Err(error) = Box::pin(self.run(id, Role::Leader)).await {
            tracing::warn!("the job of database {id} will be resumed: {}", error.what());
        }
    }

    async fn run(self, id: DatabaseId, role: Role) -> Result<(), ClusterError> {
        let node = self.node;
        while let Some(step) = node.directory().next_step(id, node.now()) {
            match step {
                _ if role == Role::Waiter && self.is_copied(id) && !mutant!(WaitingJobRunsCopy) => break,
                JobStep::Seal(layout, epoch) => {
                    let layout = self.layout(layout)?;
                    if epoch.is_sealed() {
                        layout.seal(epoch, Timestamp::ZERO).await?;
                        node.inherit_roles(id).await?;
                    } else {
                        self.unseal(&*layout, epoch).await?;
                    }
                    self.propose(DatabaseCommand::Finish(id, epoch)).await?;
                }
                JobStep::Copy(_)
                | JobStep::Restart(_)
                | JobStep::Replace(_)
                | JobStep::Await(_)
                | JobStep::Propose(DatabaseCommand::Resume(..))
                    if role == Role::Client || !node.leads() =>
                {
                    break;
                }
                JobStep::Copy(job) => Box::pin(self.copy(job.target)).await?,
                JobStep::Restart(job) => Box::pin(self.restart(&job)).await?,
                JobStep::Replace(replacement) => Box::pin(self.replace(id, replacement)).await?,
                JobStep::Await(other) if self.is_copied(other) => break,
                JobStep::Await(other) => Box::pin(self.run(other, Role::Waiter)).await?,
                JobStep::Schedule(epoch) => {
                    let expires =
                        node.refresh_uptime().await?.saturating_add(micros(node.settings().keep_dropped));
                    self.propose(DatabaseCommand::Expire(id, epoch, expires)).await?;
                }
                // The database's archiver reports the error, and the meta group's leader tries again.
                JobStep::Propose(DatabaseCommand::Purge(..)) if node.archive_dropped(id).await.is_err() => {
                    break;
                }
                JobStep::Propose(command) => _ = self.propose(command).await?,
            }
        }
        Ok(())
    }

    fn is_copied(self, id: DatabaseId) -> bool {
        self.node.directory().get(id).is_some_and(|database| database.copy.is_some())
    }

    /// Opens the partitions above every timestamp that was issued for their sources.
    async fn unseal(self, layout: &(dyn Layout + 'static), epoch: SealEpoch) -> Result<(), ClusterError> {
        let inheritance = self.node.directory().get(layout.database()).and_then(|it| it.inheritance.clone());
        // A new database gets the cluster's default, unless it has a policy already.
        if let Some(period) = self.node.settings().default_retention.filter(|_| epoch == SealEpoch::default())
        {
            let mut retention = Retention::default();
            retention.period = Some(micros(period));
            let mut set = |stored: &[u8]| Ok(stored.is_empty().then(|| retention.encode()));
            layout.change_register(Register::Retention, &mut set).await?;
        }
        if let Some(state) = inheritance {
            layout.inherit(state).await?;
        }
        layout.seal(epoch, layout.timestamp().await?).await
    }

    /// Ends the pause of a database, and returns whether there was one.
    pub(crate) async fn end_pause(self, id: DatabaseId) -> Result<bool, ClusterError> {
        match self.node.directory().get(id) {
            Some(database) => self.propose(DatabaseCommand::Resume(id, database.epoch)).await,
            None => Ok(false),
        }
    }

    /// The expiry time of a database that is dropped now, for `SHOW DROPPED DATABASES`. Only a destroyed database has 0.
    pub(crate) fn kept_until(self) -> u64 {
        (self.node.now().unix + self.node.settings().keep_dropped.as_secs().min(KEEP_SECONDS_MAX)).max(1)
    }

    pub(crate) fn layout(self, id: LayoutId) -> Result<Arc<dyn Layout>, ClusterError> {
        let unknown = || ClusterError::Unavailable(format!("layout {} is not known at this node", id.0));
        self.node.layout(id).ok_or_else(unknown)
    }
}

impl dyn Layout {
    pub(crate) async fn seal(&self, epoch: SealEpoch, timestamp: Timestamp) -> Result<(), ClusterError> {
        self.propose_everywhere(Seal { epoch, timestamp }.entry()).await
    }
}

fn micros(duration: Duration) -> u64 {
    duration.as_micros().try_into().unwrap_or(u64::MAX)
}
