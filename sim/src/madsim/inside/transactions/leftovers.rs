//! Checks that no lock or record outlives its transaction in a healed cluster. Clients cannot see those, so it inspects the stores.

use std::{
    collections::BTreeMap,
    error::Error,
    ops::ControlFlow,
    sync::{Arc, Mutex, PoisonError, Weak},
    time::Duration,
};

use kotoba_db_cluster::{
    client::Client,
    graph::{applied, transaction::transaction_leftovers},
    placement::{PartitionId, database::LayoutId},
    raft::GroupId,
    storage::graph_store::{GraphStore as _, KeyRange, Order, ReadView as _},
    txn::Record,
};
use madsim::time::{TimeHandle, sleep};

use super::super::cluster::Cluster;
use super::super::store::FileStore;
use crate::check::{Check, Verdict, Violation};

/// Time for leaders to remove what is left.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(200);

/// The stores of the nodes that run, by the nodes' names, and the last layout of the default database.
#[derive(Clone, Default)]
pub(in super::super) struct Stores(
    Arc<Mutex<BTreeMap<String, Weak<FileStore>>>>,
    Arc<std::sync::OnceLock<LayoutId>>,
);

impl Stores {
    pub(in super::super) fn set_layout(&self, layout: LayoutId) {
        self.1.get_or_init(|| layout);
    }
    /// Registers a node's store for inspection, for as long as the node keeps the returned handle.
    pub(in super::super) fn show(&self, node: String, store: &FileStore) -> Arc<FileStore> {
        let shown = Arc::new(store.clone());
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(node, Arc::downgrade(&shown));
        shown
    }

    /// Whether the key or the value of a row in a node's store has a text.
    pub(super) fn has_text(&self, node: &str, text: &str) -> bool {
        let (Some(store), mut is_found) = (self.of(node), false) else { return false };
        let scanned = store.scan(&KeyRange::prefix(&[]), Order::Ascending, &mut |key, value| {
            is_found |= contains(key, text) || contains(value, text);
            ControlFlow::Continue(())
        });
        scanned.map(|()| is_found).expect("a healed store can be read")
    }

    fn of(&self, node: &str) -> Option<Arc<FileStore>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(node)?.upgrade()
    }
}

pub(super) fn contains(bytes: &[u8], text: &str) -> bool {
    let (first, rest) = text.as_bytes().split_first().expect("a text to search for is not empty");
    (0..bytes.len()).any(|at| bytes[at] == *first && bytes[at + 1..].starts_with(rest))
}

/// Waits until no replica holds anything of a transaction, except what depends on an unavailable partition.
pub(super) async fn are_removed(client: &Client, cluster: &Cluster, unavailable: Option<GroupId>) -> Verdict {
    let end = TimeHandle::current().elapsed() + WAIT_TIMEOUT;
    let mut marks = BTreeMap::new();
    while let Err(left) = find_leftovers(client, &cluster.stores, unavailable, &mut marks).await {
        if TimeHandle::current().elapsed() >= end {
            return Err(Violation::new(
                Check::Convergence,
                format!("{WAIT_TIMEOUT:?} after the last transaction: {left}"),
            ));
        }
        sleep(POLL).await;
    }
    Ok(())
}

/// `marks` are entries after the last transaction. A store that has not reached them proves nothing.
async fn find_leftovers(
    client: &Client,
    stores: &Stores,
    unavailable: Option<GroupId>,
    marks: &mut BTreeMap<u32, u64>,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    for partition in marks.len() as u32..client.partitions().await? {
        marks.insert(partition, client.start_verify(PartitionId(partition)).await?);
    }
    for row in &client.refresh().await?.partitions {
        let group = PartitionId(row.partition).group();
        let global = stores.1.get().copied().unwrap_or_default().group(group);
        for node in &row.nodes {
            let view = stores.of(node).ok_or_else(|| format!("{node} does not run"))?.view();
            if applied(&view, global)?.is_none_or(|applied| applied.position.index.0 < marks[&row.partition])
            {
                return Err(format!("the store of {node} is behind in {group}").into());
            }
            let (mut records, mut holders) = transaction_leftovers(&view, global)?;
            if let Some(unavailable) = unavailable {
                let waits = |record: &Record| matches!(record, Record::Committed { others, .. } if others.contains(&unavailable));
                records.retain(|(_, record)| group != unavailable && !waits(record));
                holders.retain(|holder| group != unavailable && holder.primary != unavailable);
            }
            if !records.is_empty() || !holders.is_empty() {
                return Err(format!(
                    "{node} has the records {records:?} and locks of {holders:?} in {group}"
                )
                .into());
            }
        }
    }
    Ok(())
}
