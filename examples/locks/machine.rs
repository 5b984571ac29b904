//! The state machine of a lock service with leases, fencing tokens and watches.

use std::{collections::BTreeMap, time::Duration};

use kotoba_db_cluster::service::{application::Application, *};
use serde::{Deserialize, Serialize};

pub(crate) const LEASE: Duration = Duration::from_secs(1);

/// The name of each held lock, by its fencing token.
#[derive(Debug, Default)]
pub(crate) struct Locks(pub(crate) BTreeMap<u64, String>);

#[derive(Serialize, Deserialize)]
pub(crate) enum Command {
    Acquire(String),
    Renew(u64),
}

impl Application for Locks {
    type Command = Command;
    type Query = String;
    /// The lock's token.
    type Reply = Option<u64>;
    /// A lock's name and its new token.
    type Event = (String, Option<u64>);
    type Snapshot = Serialized<BTreeMap<u64, String>>;

    fn apply(&mut self, cx: &mut Context<'_, Self::Event>, command: Command) -> Option<u64> {
        let token = match command {
            Command::Acquire(name) if self.query(&name).is_none() => {
                let token = cx.position().index.0;
                cx.emit(&(name.clone(), Some(token)));
                self.0.insert(token, name);
                token
            }
            Command::Renew(token) if self.0.contains_key(&token) => token,
            _ => return None,
        };
        cx.set_timer(TimerId(token), LEASE);
        Some(token)
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self::Event>, TimerId(token): TimerId) {
        if let Some(name) = self.0.remove(&token) {
            cx.emit(&(name, None));
        }
    }

    fn query(&self, name: &String) -> Option<u64> {
        self.0.iter().find(|(_, held)| *held == name).map(|(token, _)| *token)
    }

    fn snapshot(&self) -> Self::Snapshot {
        Serialized(self.0.clone())
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        deserialize(snapshot).map(|held| self.0 = held)
    }
}
