//! `CREATE OR REPLACE DATABASE`, and the roles of the new database.

use std::sync::Arc;

use kotoba_base::level::FeatureLevel;
use kotoba_isolation::errors::failure;
use kotoba_jobs::{Origin, StageRefusal, Successor};
use kotoba_node::users::{Accounts, Change};
use kotoba_placement::{
    Register,
    database::{DatabaseId, DatabaseRefusal, Directory, PartitionCount},
};
use kotoba_query::{
    Failure,
    databases::{Options, Wait},
};
use kotoba_rpc::error::ClusterError;

use super::{
    Databases,
    commands::{ARGUMENT, DEFAULT_WAIT, configured, unsupported},
};

impl Databases {
    /// Creates the successor of an open database. It has the target's options, unless the command sets others.
    pub(crate) async fn stage(
        self: &Arc<Self>,
        target: DatabaseId,
        partitions: PartitionCount,
        origin: Option<Origin>,
        options: Options,
    ) -> Result<Result<DatabaseId, DatabaseRefusal>, Failure> {
        if self.default.router.handle.shared.level() < FeatureLevel::LINEAGE {
            return Err(unsupported(
                "Replacing a database needs feature level 11: upgrade all members, or drop it and create it again.",
            ));
        }
        let successor = Successor {
            partitions,
            origin,
            options: &|inherited| configured(inherited, options),
            discards_later_writes: options.discards_later_writes,
        };
        match Box::pin(self.jobs().stage(target, successor)).await.map_err(failure)? {
            Ok(id) => Ok(Ok(id)),
            Err(StageRefusal::Directory(refusal)) => Ok(Err(refusal)),
            Err(StageRefusal::LaterWrites(why)) => Err(not_replaced(self.directory().name(target), &why)),
        }
    }

    /// Waits until a successor has its name. Without a copy that always happens, so that no write goes to the target afterwards.
    pub(crate) async fn wait_for_replacement(
        self: &Arc<Self>,
        (successor, target): (DatabaseId, DatabaseId),
        name: &str,
        is_copy: bool,
        wait: Wait,
    ) -> Result<(), Failure> {
        let wait = match wait {
            Wait::No | Wait::Default if !is_copy => Wait::Seconds(DEFAULT_WAIT.as_secs()),
            Wait::No => return Ok(()),
            wait => wait,
        };
        let has_ended = |directory: &Directory| {
            directory.get(successor).is_none_or(|it| it.lineage.replacement.is_none())
        };
        self.wait_until("the replacement", wait, has_ended).await?;
        let directory = self.directory();
        if directory.get(successor).is_none() {
            let why = directory.get(target).and_then(|target| target.failure.as_deref());
            return Err(not_replaced(name, why.unwrap_or("another command has dropped or replaced it")));
        }
        self.wait_for_copy(successor, Wait::Default).await
    }

    /// Gives the roles in a dropped database to its successor, if it has one. The dropped one keeps them for an `UNDROP`.
    pub(crate) async fn inherit_roles(&self, target: DatabaseId) -> Result<(), ClusterError> {
        let registers = &self.default.registers;
        while self.directory().successor(target).is_some() {
            // Read in this order, so that a role revoked after the successor took the name is not granted again.
            let read = registers.latest_registers().await?;
            self.catch_up().await?;
            let Some((successor, _)) = self.directory().successor(target).filter(|(_, it)| it.is_committed)
            else {
                break;
            };
            let before = Accounts::decode(read.get(Register::Users))?;
            let after = before.iter().try_fold(before.clone(), |accounts, (name, account)| {
                let roles = account.grants.iter().filter(|(id, _)| *id == target);
                let grants = roles.map(|(_, role)| (successor, *role)).collect();
                accounts.with(&Change::Scoped { is_granted: true, grants, names: vec![name.to_owned()] })
            })?;
            let set = |stored: &[u8]| Ok((stored == read.get(Register::Users)).then(|| after.encode()));
            if after == before || registers.change_register(Register::Users, set).await? {
                break;
            }
        }
        Ok(())
    }
}

fn not_replaced(name: &str, why: &str) -> Failure {
    Failure { code: ARGUMENT, message: format!("The database '{name:.100}' is not replaced, because {why}.") }
}
