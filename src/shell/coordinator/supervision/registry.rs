//! The open transactions of a node, and listing and terminating them across the cluster.
//!
//! An id is `neo4j-transaction-N`. The last digits of N name the coordinating member, so termination asks only that one.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, MutexGuard, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::future::join_all;
use kotoba_base::InsertAll as _;
use kotoba_consensus::raft::PeerId;
use kotoba_node::users::Login;
use kotoba_query::{Termination, TransactionInfo, Value, before_password};
use kotoba_rpc::types::Role;
use kotoba_runtime::{MutexExt as _, clock};
use serde::{Deserialize, Serialize};

use super::activity::{Abort, Activity};
use crate::{
    manager::TransactionManager,
    read::{remote::RemoteRequest, value_codec::WireValues},
};

const ID_PREFIX: &str = "neo4j-transaction-";
/// More than the members that a cluster can remember.
const PEERS: u64 = 10_000;
/// How long another node may take to respond.
pub(crate) const PEER_TIMEOUT: Duration = Duration::from_secs(2);
const SHARDS: usize = 16;

#[derive(Debug)]
pub(crate) struct Registry {
    next_id: AtomicU64,
    shards: [Arc<Shard>; SHARDS],
}

#[derive(Debug, Default)]
struct Shard(Mutex<BTreeMap<u64, Weak<Activity>>>);

/// An entry of the registry, removed when dropped.
#[derive(Debug)]
pub(crate) struct Registration {
    id: u64,
    shard: Arc<Shard>,
}

/// A transaction as one node reports it to another.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Listing {
    id: u64,
    username: String,
    protocol: String,
    connection_id: String,
    address: String,
    metadata: Option<WireValues>,
    status: String,
    start_time: Duration,
    elapsed: Duration,
    /// The statement's ordinal, text and elapsed time.
    statement: Option<(u64, String, Duration)>,
    memory_bytes: u64,
}

/// For each id that was found, its user and whether it was stopped before its commit.
pub(crate) type Terminations = BTreeMap<u64, (String, bool)>;

impl Shard {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Weak<Activity>>> {
        self.0.locked()
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.shard.lock().remove(&self.id);
    }
}

impl Registry {
    /// Ids start at a random point, so that one from before a restart is unlikely to name another transaction.
    pub(crate) fn new(peer: PeerId, random: u64) -> Self {
        let first = random % 1_000_000_000 * PEERS + suffix(peer);
        Self { next_id: AtomicU64::new(first), shards: Default::default() }
    }

    pub(crate) fn register(&self, mut activity: Activity) -> Arc<Activity> {
        let id = self.next_id.fetch_add(PEERS, Relaxed);
        activity.registration = Some(Registration { id, shard: Arc::clone(self.shard(id)) });
        let activity = Arc::new(activity);
        self.shard(id).lock().insert(id, Arc::downgrade(&activity));
        activity
    }

    pub(crate) fn count(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().len()).sum()
    }

    pub(crate) fn list(&self) -> Vec<(Listing, Option<String>)> {
        self.all()
            .map(|(id, activity)| (Listing::of(id, &activity), Some(activity.database().name.to_string())))
            .collect()
    }

    pub(crate) fn terminate(&self, ids: &[u64]) -> Terminations {
        let terminate = |id: &u64| {
            let activity = self.shard(*id).lock().get(id)?.upgrade()?;
            Some((*id, (activity.client.login.name(), activity.terminate(Abort::Terminated))))
        };
        ids.iter().filter_map(terminate).insert_all()
    }

    /// Holds no lock while the caller has an activity, whose drop takes one.
    pub(crate) fn all(&self) -> impl Iterator<Item = (u64, Arc<Activity>)> {
        let entries = self.shards.iter().flat_map(|shard| shard.lock().clone());
        entries.filter_map(|(id, activity)| Some((id, activity.upgrade()?)))
    }

    fn shard(&self, id: u64) -> &Arc<Shard> {
        &self.shards[(id / PEERS) as usize % SHARDS]
    }
}

fn suffix(peer: PeerId) -> u64 {
    peer.0 % PEERS
}

/// Aborts transactions whose login expires or loses its role, as long as the node runs.
pub(crate) async fn watch_users(transactions: Weak<TransactionManager>) {
    let subscribe =
        |transactions: Arc<TransactionManager>| transactions.router.handle.database.registers.subscribe();
    let Some(mut changes) = transactions.upgrade().map(subscribe) else { return };
    while changes.changed().await.is_ok() {
        let Some(transactions) = transactions.upgrade() else { return };
        transactions.registry.all().for_each(|(_, activity)| activity.reauthorize(&transactions.users));
    }
}

impl Listing {
    fn of(id: u64, activity: &Activity) -> Self {
        let (client, elapsed, statement) = (&activity.client, activity.began.elapsed(), activity.statement());
        let mut metadata = activity.metadata.clone();
        metadata.extend(statement.job.upgrade().map(|job| job.metadata()));
        Self {
            id,
            username: client.login.name(),
            protocol: format!("{:?}", client.protocol).to_lowercase(),
            connection_id: client.connection_id.clone(),
            address: client.address.map(|address| address.to_string()).unwrap_or_default(),
            metadata: WireValues::of(&[Value::Map(Arc::new(metadata))]),
            status: match activity.status() {
                _ if activity.is_committing() => "Closing".into(),
                Ok(()) => "Running".into(),
                Err(failure) => format!("Terminated with reason: {}", failure.code),
            },
            start_time: clock::time_of_day().saturating_sub(elapsed),
            elapsed,
            statement: statement
                .running
                .as_ref()
                .map(|(text, began)| (statement.count, without_password(text), began.elapsed())),
            memory_bytes: activity.pool.held_bytes() as u64,
        }
    }

    fn into_info(self, node: &str, database: Option<String>) -> TransactionInfo {
        let mut info = TransactionInfo::default();
        info.id = format!("{ID_PREFIX}{}", self.id);
        info.database = database;
        info.node = node.to_owned();
        info.username = self.username;
        info.protocol = self.protocol;
        info.connection_id = self.connection_id;
        info.client_address = self.address;
        info.metadata = match self.metadata.and_then(|sent| sent.into_values()?.pop()) {
            Some(Value::Map(map)) => Arc::unwrap_or_clone(map),
            _ => BTreeMap::new(),
        };
        info.status = self.status;
        info.start_time = self.start_time;
        info.elapsed = self.elapsed;
        info.statement = self
            .statement
            .map(|(count, text, elapsed)| (format!("query-{}-{count}", self.id), text, elapsed));
        info.memory_bytes = self.memory_bytes;
        info
    }
}

fn without_password(text: &str) -> String {
    before_password(text).map_or_else(|| text.to_owned(), |start| format!("{start} ******"))
}

impl TransactionManager {
    /// This node's transactions in this database.
    pub(crate) fn activities(&self) -> impl Iterator<Item = (u64, Arc<Activity>)> {
        self.registry.all().filter(|(_, activity)| activity.database().id == self.database().id)
    }

    /// The transactions of all nodes that respond, oldest first. Only admins see those of other users.
    pub(crate) async fn list(&self, login: &Login) -> Vec<TransactionInfo> {
        let asking = self.members().into_iter().map(|(peer, node)| async move {
            let listings = match peer == self.router.peer() {
                true => self.registry.list(),
                false => {
                    self.reads.send_remote(peer, &RemoteRequest::List, PEER_TIMEOUT).await.unwrap_or_default()
                }
            };
            listings
                .into_iter()
                .map(|(listing, database)| listing.into_info(&node, database))
                .collect::<Vec<_>>()
        });
        let mut all: Vec<_> = join_all(asking).await.into_iter().flatten().collect();
        if !self.users.allows(login, Some(Role::Admin)) && !mutant!(ForeignStatementsVisible) {
            let name = login.name();
            all.retain(|info| !name.is_empty() && info.username == name);
        }
        all.sort_by_key(|info| info.start_time);
        all
    }

    /// Terminates transactions at the nodes that coordinate them. Those that the login cannot list are not found.
    pub(crate) async fn terminate(&self, ids: &[Arc<str>], login: &Login) -> Vec<Termination> {
        let own: Option<BTreeSet<String>> = match self.users.allows(login, Some(Role::Admin)) {
            true => None,
            false => Some(self.list(login).await.into_iter().map(|info| info.id).insert_all()),
        };
        let number = |id: &Arc<str>| {
            id.strip_prefix(ID_PREFIX)?
                .parse()
                .ok()
                .filter(|_| own.as_ref().is_none_or(|own| own.contains(&**id)))
        };
        let (ids, by): (Vec<Option<u64>>, _) = (ids.iter().map(number).collect(), login.name());
        let asking = self.members().into_iter().map(|(peer, node)| {
            let ids: Vec<u64> =
                ids.iter().flatten().copied().filter(|id| id % PEERS == suffix(peer)).collect();
            async move {
                let found = match ids.is_empty() || peer == self.router.peer() {
                    true => Some(self.registry.terminate(&ids)),
                    false => self.reads.send_remote(peer, &RemoteRequest::Terminate(ids), PEER_TIMEOUT).await,
                };
                (suffix(peer), found.ok_or(node))
            }
        });
        let answers: BTreeMap<_, _> = join_all(asking).await.into_iter().insert_all();
        let outcome = |id: u64| match answers.get(&(id % PEERS))? {
            Ok(found) => {
                let (username, is_stopped) = found.get(&id)?;
                tracing::info!(user = username, by, is_stopped, "terminating {ID_PREFIX}{id}");
                let message = if *is_stopped {
                    "Transaction terminated."
                } else {
                    "Unable to kill closing transactions."
                };
                Some(Termination { username: Some(username.clone()), message: message.into() })
            }
            Err(node) => Some(Termination {
                username: None,
                message: format!("Node {node} does not answer: try again, or run the command there."),
            }),
        };
        ids.into_iter().map(|id| id.and_then(outcome).unwrap_or_else(Termination::not_found)).collect()
    }

    pub(super) fn members(&self) -> Vec<(PeerId, String)> {
        self.router.handle.meta().active().map(|(peer, member)| (peer, member.node.0.clone())).collect()
    }
}
