//! Commands about the schema, users and databases. Their statements check them and count their effect, and the commit carries them out.
//!
//! The data, the schema and the cluster's accounts and directory live in different Raft groups, and no protocol commits across
//! them. So a transaction changes only one of the three, as in Neo4j.

use std::{pin::pin, sync::Arc};

use futures_util::future::BoxFuture;
use kotoba_isolation::{
    commit::CommitError,
    constraints::catalogue::Catalogue,
    errors::{conflict, failure},
};
use kotoba_query::{EntityKind, Failure, SchemaChange, SearchIndex};
use kotoba_rpc::error::{CONFLICT, UNKNOWN_OUTCOME};
use kotoba_runtime::Step;
use tokio::sync::oneshot;

use crate::{
    databases::transaction::Administration,
    manager::{TransactionManager, unless_stopped},
    schema::draft::{Definition, SchemaDraft},
    transaction::Transaction,
};

const DATA: &str = "data";
const SCHEMA: &str = "indexes or constraints";
const ADMINISTRATION: &str = "users or databases";

/// The commands that wait for a transaction's commit.
#[derive(Debug)]
pub(crate) enum Commands {
    Schema(SchemaDraft),
    Administration(Administration),
}

impl Commands {
    fn subject(&self) -> &'static str {
        match self {
            Self::Schema(_) => SCHEMA,
            Self::Administration(_) => ADMINISTRATION,
        }
    }
}

impl Transaction {
    pub(crate) fn commands(&self) -> Option<&Commands> {
        self.effects.as_ref()?.commands.as_ref()
    }

    pub(super) fn schema_draft(&self) -> Option<&SchemaDraft> {
        if let Commands::Schema(draft) = self.commands()? { Some(draft) } else { None }
    }

    pub(super) fn administration(&self) -> Option<&Administration> {
        if let Commands::Administration(draft) = self.commands()? { Some(draft) } else { None }
    }

    /// The catalogue with the transaction's own changes.
    pub(super) fn catalogue(&self) -> Result<Catalogue, Failure> {
        let catalogue = self.manager.schema.catalogue().map_err(failure)?;
        Ok(match self.schema_draft() {
            Some(draft) => draft.view(catalogue),
            None => catalogue,
        })
    }

    pub(super) fn defer_schema_change(
        &mut self,
        kind: EntityKind,
        change: SchemaChange,
    ) -> Result<bool, Failure> {
        let catalogue = self.manager.schema.catalogue().map_err(failure)?;
        let draft = self.begin_schema_command()?;
        match change {
            SchemaChange::Create { index, if_missing } => {
                draft.create(catalogue, Definition::rule(kind, index), if_missing)
            }
            SchemaChange::Drop { name, if_there } => draft.remove(catalogue, name, if_there),
        }
    }

    pub(super) fn defer_search_index(
        &mut self,
        index: SearchIndex,
        if_missing: bool,
    ) -> Result<bool, Failure> {
        let catalogue = self.manager.schema.catalogue().map_err(failure)?;
        let is_new = self.begin_schema_command()?.create(catalogue, Definition::Search(index), if_missing)?;
        if is_new {
            self.manager.database().check_quota(|| false).map_err(failure)?;
        }
        Ok(is_new)
    }

    fn begin_schema_command(&mut self) -> Result<&mut SchemaDraft, Failure> {
        match self.begin_command(Commands::Schema(SchemaDraft::default()))? {
            Commands::Schema(draft) => Ok(draft),
            Commands::Administration(_) => Err(mixture(ADMINISTRATION, SCHEMA)),
        }
    }

    pub(super) fn begin_administration(&mut self) -> Result<&mut Administration, Failure> {
        match self.begin_command(Commands::Administration(Administration::default()))? {
            Commands::Administration(draft) => Ok(draft),
            Commands::Schema(_) => Err(mixture(SCHEMA, ADMINISTRATION)),
        }
    }

    fn begin_command(&mut self, empty: Commands) -> Result<&mut Commands, Failure> {
        // An inline attempt could not take the command back.
        self.activity.checkpoint(Step::Irreversible)?;
        if !self.core.write_set().is_empty() {
            return Err(mixture(DATA, empty.subject()));
        }
        Ok(self.effects().commands.get_or_insert(empty))
    }

    /// Refuses writes that have followed a command.
    pub(super) fn check_unmixed(&self) -> Result<(), Failure> {
        match self.commands() {
            Some(commands) if !self.core.write_set().is_empty() => Err(mixture(commands.subject(), DATA)),
            _ => Ok(()),
        }
    }

    /// Commits a transaction that has commands. They can take hours, so its client can be released by a timeout or a termination.
    pub(crate) async fn commit_commands(mut self) -> Result<(), CommitError> {
        self.check_unmixed()?;
        let (commands, deferred) = (self.effects().commands.take(), self.take_deferred());
        let (manager, activity) = (Arc::clone(&self.manager), Arc::clone(&self.activity));
        // Its snapshot would keep an old projection alive.
        drop(self);
        activity.reauthorize(&manager.users);
        activity.status()?;
        let committing: BoxFuture<'_, _> = match commands.expect("the transaction has commands") {
            Commands::Schema(draft) => Box::pin(Arc::clone(&manager).commit_schema(draft)),
            Commands::Administration(draft) => {
                // Each command is authorized when it takes effect, and may revoke a role that a listing has needed.
                activity.statement().needed = None;
                Box::pin(manager.databases()?.commit(activity.client.login.clone(), draft))
            }
        };
        let committing = pin!(async {
            activity.set_changing_schema(true);
            let mut committed = committing.await;
            if committed.is_ok() && !deferred.is_empty() {
                committed = Box::pin(manager.apply_deferred(&deferred, true)).await.map_err(failure);
            }
            activity
                .set_changing_schema(committed.as_ref().is_err_and(|error| error.code == UNKNOWN_OUTCOME));
            committed
        });
        let committed = activity.within(committing).await;
        committed.map_err(|error| if error.code == CONFLICT { conflict().into() } else { error.into() })
    }
}

impl TransactionManager {
    /// Runs the steps of a commit. Several steps run as a detached task, so that a disconnecting client cannot leave them half done.
    pub(crate) async fn run_steps(
        self: &Arc<Self>,
        count: usize,
        steps: BoxFuture<'static, Result<(), Failure>>,
    ) -> Result<(), Failure> {
        if count <= 1 {
            return steps.await;
        }
        let (manager, (sender, outcome)) = (Arc::clone(self), oneshot::channel());
        kotoba_runtime::spawn(async move {
            if let Some(Ok(done)) = unless_stopped(&manager, manager.job(steps)).await {
                _ = sender.send(done);
            }
        });
        let message = "The node has stopped during the commit: see SHOW CONSTRAINTS, USERS or DATABASES.";
        outcome.await.unwrap_or_else(|_| Err(Failure { code: UNKNOWN_OUTCOME, message: message.into() }))
    }
}

/// The failure of a commit that could not undo some steps. No driver retries it.
pub(crate) fn partly_committed(error: Failure, remaining: &[String], listing: &str) -> Failure {
    if remaining.is_empty() {
        return error;
    }
    let message =
        format!("The commit has failed after {}: see {listing}. {}", remaining.join(", and "), error.message);
    Failure { code: UNKNOWN_OUTCOME, message }
}

/// The refusal of a statement that does not fit the earlier ones of its transaction.
pub(crate) fn forbidden(message: String) -> Failure {
    Failure { code: "Neo.ClientError.Transaction.ForbiddenDueToTransactionType", message }
}

fn mixture(earlier: &str, later: &str) -> Failure {
    forbidden(format!(
        "A transaction that changes {earlier} cannot also change {later}: use one transaction for each."
    ))
}
