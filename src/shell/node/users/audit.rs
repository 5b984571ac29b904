//! The audit log: changes of users, failed logons and denied requests. It never has a password or its hash.

use std::{collections::BTreeMap, net::SocketAddr, sync::Mutex, time::Duration};

use kotoba_runtime::MutexExt as _;
use tokio::time::Instant;

use super::accounts::{Account, Accounts};

/// Clients retry, so a refusal is logged once in this time for each user.
const QUIET: Duration = Duration::from_secs(10);

/// When each refusal was last logged, by user.
#[derive(Debug, Default)]
pub(super) struct RefusalLog(Mutex<BTreeMap<(Refusal, String), Instant>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Refusal {
    Logon,
    Permission,
}

impl RefusalLog {
    /// `user` is empty for an unknown name, which may be a password in the wrong field.
    pub(super) fn failed_logon(&self, user: &str, address: Option<SocketAddr>) {
        if self.is_due(Refusal::Logon, user) {
            let why = if user.is_empty() { "unknown user" } else { "wrong password" };
            let user = Some(user).filter(|user| !user.is_empty());
            tracing::warn!(user, from = address.map(tracing::field::display), "logon failed: {why}");
        }
    }

    pub(super) fn denied(&self, user: &str, action: &str) {
        if self.is_due(Refusal::Permission, user) {
            tracing::warn!(user, action, "permission denied");
        }
    }

    fn is_due(&self, refusal: Refusal, user: &str) -> bool {
        let mut logged = self.0.locked();
        logged.retain(|_, at| at.elapsed() < QUIET);
        let count = logged.len();
        logged.entry((refusal, user.to_owned())).or_insert_with(Instant::now);
        logged.len() > count
    }
}

/// Logs a line for each difference.
pub fn log_changes(before: &Accounts, after: &Accounts, by: &str) {
    let by = Some(by).filter(|name| !name.is_empty());
    let roles = |account: &Account| Vec::from_iter(account.roles.iter().map(|role| role.name())).join(",");
    for (user, account) in after.iter() {
        let Some(former) = before.get(user).filter(|former| former.id() == account.id()) else {
            tracing::info!(user, roles = roles(account), by, "user added");
            continue;
        };
        if former.hash != account.hash {
            tracing::info!(user, by, "password changed");
        }
        if former.roles != account.roles || former.grants != account.grants {
            tracing::info!(user, roles = roles(account), by, "roles changed");
        }
    }
    for (user, _) in before.iter().filter(|(user, _)| after.get(user).is_none()) {
        tracing::info!(user, by, "user removed");
    }
}
