//! Measures the databases that have a quota. The leader of each one's control group does that while it is in use.
//!
//! The size is that of one replica's rows, and of the search indexes that the leader has.

use std::{collections::BTreeMap, sync::Weak, time::Duration};

use kotoba_consensus::raft::GroupId;
use kotoba_graph::copy::{PageReply, PageRequest, Pass};
use kotoba_placement::database::{DatabaseCommand, DatabaseId};
use kotoba_rpc::error::ClusterError;
use tokio::time::{Instant, sleep};

use super::Databases;
use crate::{databases::Partitions, manager::unless_stopped};

const TICK: Duration = Duration::from_secs(2);
/// The pause between measurements, as a multiple of a measurement's duration.
const PAUSE_FACTOR: u32 = 20;

/// The last measurement of a database.
struct Measurement {
    /// The commit index of each partition before it.
    indexes: Vec<u64>,
    bytes: u64,
    next_due: Instant,
}

pub(crate) async fn run(databases: &Weak<Databases>) -> Option<()> {
    let mut measured = BTreeMap::<DatabaseId, Measurement>::new();
    loop {
        sleep(TICK).await;
        let databases = databases.upgrade()?;
        let directory = databases.directory();
        measured.retain(|id, _| directory.is_open(*id));
        for (id, database) in directory.all() {
            let Some((quota, manager)) =
                database.options.quota_bytes.and_then(|quota| Some((quota, databases.get(database.layout)?)))
            else {
                continue;
            };
            if !manager.database().is_active() || !manager.router.routing.leads(GroupId::META) {
                continue;
            }
            let checking = async {
                let last = Partitions::of(&manager).measure(measured.remove(&id)).await?;
                let (rows, indexes) = (measured.entry(id).or_insert(last).bytes, manager.search.file_bytes());
                let bytes = rows + indexes.unwrap_or(0);
                // An index whose size is not known yet may be what exceeds the quota.
                if (bytes > quota) == database.is_over_quota || database.is_over_quota && indexes.is_none() {
                    Ok(false)
                } else {
                    databases.jobs().propose(DatabaseCommand::Measured(id, bytes)).await
                }
            };
            if let Err(error) = unless_stopped(&manager, checking).await? {
                tracing::warn!(
                    "the quota of database {} cannot be checked: {}",
                    directory.name(id),
                    error.what()
                );
            }
        }
    }
}

impl Partitions<'_> {
    async fn measure(self, last: Option<Measurement>) -> Result<Measurement, ClusterError> {
        let (indexes, began, mut bytes) = (self.commit_indexes().await?, Instant::now(), 0);
        if let Some(last) = last.filter(|last| last.indexes == indexes || began < last.next_due) {
            return Ok(last);
        }
        for partition in self.manager.router.partitions() {
            let mut request = PageRequest {
                copy: self.manager.layout().id,
                pass: Pass::Size,
                after: Vec::new(),
                sealed: None,
            };
            while let PageReply::Page(page) = self.read_page(partition, &request).await? {
                (bytes, request.after) = (bytes + page.sum as u64, page.after);
                if !page.has_more {
                    break;
                }
            }
        }
        Ok(Measurement { indexes, bytes, next_due: began + began.elapsed() * PAUSE_FACTOR })
    }
}
