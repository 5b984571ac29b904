//! Checks that the jobs of databases end, and leave nothing behind.

use std::{collections::BTreeSet, time::Duration};

use kotoba_db_cluster::placement::GroupIdExt as _;
use kotoba_db_cluster::{
    client::Client,
    placement::database::LayoutId,
    query::{Map, Value},
};
use madsim::time::{TimeHandle, sleep, timeout};

use super::super::auditor::Auditor;
use crate::{
    check::{Check, Violation},
    madsim::outcome::Failure,
};

pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for a job in a healed cluster, and for a retired layout to be deleted.
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) async fn query(client: &Client, statement: &str) -> Option<Vec<Vec<Value>>> {
    Some(timeout(QUERY_TIMEOUT, client.cypher(statement, &Map::default())).await.ok()?.ok()?.rows)
}

#[derive(Debug)]
pub(super) struct Listed {
    id: i64,
    pub(super) partitions: Option<i64>,
    has_job: bool,
}

/// All databases, if the node answers. No copy may have failed, except by faults or a command.
pub(super) async fn list(client: &Client) -> Result<Option<Vec<Listed>>, Failure> {
    let listing = "CALL dbms.databases() YIELD id, partitions, currentStatus, statusMessage WHERE id IS NOT NULL \
        RETURN id, partitions, currentStatus IN ['online', 'offline'] AS isIdle, statusMessage \
        UNION CALL dbms.droppedDatabases() YIELD id, partitions RETURN id, partitions, true AS isIdle, '' AS statusMessage";
    let parse = |row: Vec<Value>| {
        let [Value::Integer(id), partitions, Value::Boolean(is_idle), Value::String(message)] = &row[..]
        else {
            panic!("{row:?} is no database")
        };
        if message.contains("cancelled")
            && !["disk", "ALTER DATABASE", "dropped", "purged", "repeatedly", "discardLaterWrites"]
                .iter()
                .any(|reason| message.contains(reason))
        {
            return Err(Violation::new(Check::Liveness, format!("database {id}: {message}")).into());
        }
        let partitions = if let Value::Integer(count) = partitions { Some(*count) } else { None };
        Ok(Listed {
            id: *id,
            partitions,
            has_job: !is_idle || ["copying", "about to replace"].iter().any(|job| message.contains(job)),
        })
    };
    query(client, listing).await.map(|rows| rows.into_iter().map(parse).collect()).transpose()
}

/// Waits until no job is unfinished, and the nodes hold the groups of the listed databases and no others.
pub(super) async fn await_jobs(client: &Client, auditor: &Auditor) -> Result<(), Failure> {
    let end = TimeHandle::current().elapsed() + WAIT_TIMEOUT;
    loop {
        let (listed, held) = (list(client).await?.unwrap_or_default(), auditor.held_groups());
        let controls =
            held.iter().filter(|group| group.is_control()).map(|group| i64::from(LayoutId::of(*group).0));
        if listed.iter().all(|database| !database.has_job)
            && controls.eq(BTreeSet::from_iter(listed.iter().map(|database| database.id)))
            && listed.iter().map(|database| 1 + database.partitions.unwrap_or(0)).sum::<i64>()
                == held.len() as i64
        {
            return Ok(());
        }
        if TimeHandle::current().elapsed() > end {
            return Err(Violation::new(
                Check::Liveness,
                format!("the databases are {listed:?}, and the nodes hold {held:?}"),
            )
            .into());
        }
        sleep(Duration::from_millis(500)).await;
    }
}
