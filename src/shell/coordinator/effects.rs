//! A transaction's effects other than graph writes. Commands, and changes of the retention or of a setting, wait for the commit, so a
//! rollback or a retry has no effect.

use std::sync::Arc;

use kotoba_graph::history::{Hold, Retention};
use kotoba_isolation::errors::cluster_error;
use kotoba_query::{Notification, Severity};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::Step;
use kotoba_txn::Timestamp;

use crate::{
    history::{erasure::ErasingStatement, refusal},
    manager::TransactionManager,
    statement::commands::Commands,
    transaction::Transaction,
};

/// Holds are sent with the registers, so their number is bounded.
const HOLDS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Effects {
    pub(crate) deferred: Vec<DeferredChange>,
    pub(crate) commands: Option<Commands>,
    pub(crate) erasure: Option<ErasingStatement>,
    /// A statement of the embedding application has failed.
    pub(crate) has_failed: bool,
    /// For the client, at the end of the statement.
    pub(crate) notifications: Vec<Notification>,
}

/// A change of the cluster that is made after the commit.
#[derive(Debug)]
pub(crate) enum DeferredChange {
    /// A period that is not the database's own does not replace one that is.
    Period {
        micros: Option<u64>,
        is_own: bool,
    },
    Hold(String, Hold),
    Release(String),
    /// `None` restores the default.
    Setting(String, Option<String>),
}

impl Transaction {
    pub(crate) fn effects(&mut self) -> &mut Effects {
        self.effects.get_or_insert_default()
    }

    pub(crate) fn deferred(&self) -> &[DeferredChange] {
        self.effects.as_ref().map_or(&[], |effects| &effects.deferred)
    }

    pub(crate) fn take_deferred(&mut self) -> Vec<DeferredChange> {
        self.effects.take().map(|effects| effects.deferred).unwrap_or_default()
    }

    /// Keeps a change for the commit, unless it could not be made now.
    pub(crate) async fn defer(&mut self, change: DeferredChange) -> Result<(), ClusterError> {
        // An inline attempt could not take the change back.
        self.activity.checkpoint(Step::Irreversible).map_err(cluster_error)?;
        self.manager.registers.latest_registers().await?;
        self.manager.apply(&change, &mut self.retention()?, self.manager.router.known())?;
        self.effects().deferred.push(change);
        Ok(())
    }

    /// The retention policy with the transaction's own changes.
    pub(crate) fn retention(&self) -> Result<Retention, ClusterError> {
        let (mut retention, now) = (self.manager.retention()?, self.manager.router.known());
        self.deferred().iter().try_for_each(|change| self.manager.apply(change, &mut retention, now))?;
        Ok(retention)
    }

    pub(crate) fn warn(&mut self, code: &str, title: &str, description: String) {
        let notification = Notification {
            code: format!("Kotoba.ClientNotification.{code}").into(),
            title: title.into(),
            description: description.into(),
            severity: Severity::Warning,
            category: "GENERIC".into(),
            position: None,
        };
        let notifications = &mut self.effects().notifications;
        if notifications.iter().all(|earlier| earlier.code != notification.code) {
            notifications.push(notification);
        }
    }
}

impl TransactionManager {
    /// Applies the deferred changes of a committed transaction. If it has written, a failure must not invite a retry.
    pub(crate) async fn apply_deferred(
        self: &Arc<Self>,
        changes: &[DeferredChange],
        has_written: bool,
    ) -> Result<(), ClusterError> {
        let making = async {
            self.handle()
                .change_retention(|retention, now| {
                    changes.iter().try_for_each(|change| self.apply(change, retention, now))
                })
                .await?;
            for change in changes {
                if let DeferredChange::Setting(name, value) = change {
                    self.change_setting(name, value.as_deref()).await?;
                }
            }
            Ok(())
        };
        making.await.map_err(|error: ClusterError| {
            let what = format!(
                "the transaction is committed, but the retention or settings may be unchanged: {}",
                error.what()
            );
            if has_written { ClusterError::new(ErrorCode::UnknownOutcome, what) } else { error }
        })
    }

    fn apply(
        &self,
        change: &DeferredChange,
        retention: &mut Retention,
        now: Timestamp,
    ) -> Result<(), ClusterError> {
        match change {
            DeferredChange::Period { micros, is_own } => {
                if *is_own || !retention.is_own {
                    (retention.period, retention.is_own) = (*micros, *is_own);
                }
            }
            DeferredChange::Hold(name, hold) => {
                retention.hold(name, *hold, now).map_err(|why| self.unreadable(hold.timestamp, why))?;
                if retention.holds().len() > HOLDS_MAX {
                    return Err(refusal(format!("there are {HOLDS_MAX} holds already: release one")));
                }
            }
            DeferredChange::Release(name) if !retention.release(name) => {
                return Err(refusal(format!("there is no hold {name:?}")));
            }
            DeferredChange::Release(_) | DeferredChange::Setting(..) => {}
        }
        Ok(())
    }
}
