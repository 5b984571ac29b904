//! The final checks of a healed cluster.

use std::{collections::BTreeMap, time::Duration};

use kotoba_db_cluster::{
    client::{Client, ReadFrom, v1},
    error::{ClusterError, ErrorCode},
    placement::PartitionId,
    raft::Index,
};
use madsim::time::{TimeHandle, sleep};

use super::{
    clients::{ClientHistory, Fate, Register, value_of},
    cluster::{Cluster, Load, SAMPLE_INTERVAL},
    registers::{self, RegisterOperation, Version},
};
use crate::{
    check::{
        Check, Violation, convergence,
        linearizability::{self, Judgement, STEPS},
        sessions,
    },
    history::End,
    madsim::outcome::Failure,
};

/// How long a healed cluster may take to serve and to converge.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);

fn failure(check: Check, message: impl Into<String>) -> Failure {
    Violation::new(check, message).into()
}

/// Waits until the cluster reports that it serves, and no replica reports a problem.
///
/// # Errors
/// If it does not within [`WAIT_TIMEOUT`].
pub(super) async fn serves(client: &Client) -> Result<(), Failure> {
    let began = TimeHandle::current().elapsed();
    loop {
        let problem = match client.status_now().await {
            Ok(status) => match wrong_with(&status) {
                None => return Ok(()),
                Some(problem) => problem,
            },
            Err(error) => error.to_string(),
        };
        if TimeHandle::current().elapsed() - began >= WAIT_TIMEOUT {
            return Err(failure(
                Check::Liveness,
                format!("{WAIT_TIMEOUT:?} after everything was healed: {problem}"),
            ));
        }
        sleep(POLL).await;
    }
}

/// Waits until each node has had no open transaction and no reserved memory.
///
/// # Errors
/// If one still holds something after [`WAIT_TIMEOUT`]: a leak.
pub(super) async fn rests(cluster: &Cluster) -> Result<(), Failure> {
    let deadline = TimeHandle::current().elapsed() + WAIT_TIMEOUT;
    sleep(SAMPLE_INTERVAL).await;
    for node in cluster.nodes().iter().filter(|node| cluster.is_up(node)) {
        while let Load { transactions, bytes, .. } = node.load()
            && transactions + bytes > 0
        {
            if TimeHandle::current().elapsed() >= deadline {
                let what = format!(
                    "{} is idle, but has {transactions} open transactions and {bytes} reserved bytes",
                    node.name()
                );
                return Err(failure(Check::Bounds, what));
            }
            sleep(SAMPLE_INTERVAL).await;
        }
    }
    Ok(())
}

fn wrong_with(status: &v1::StatusResponse) -> Option<String> {
    if !status.serving {
        return Some(format!("the cluster does not serve: {:?}", status.waiting_for));
    }
    let partitions =
        |node: &v1::NodeStatus| node.partitions.iter().chain(&node.meta).cloned().collect::<Vec<_>>();
    status.nodes.iter().find_map(|node| {
        if node.state != "up" {
            return Some(format!("node {} is {}", node.id, node.state));
        }
        let faulted = partitions(node).into_iter().find(|partition| !partition.fault.is_empty())?;
        Some(format!("node {}, partition {}: {}", node.id, faulted.partition, faulted.fault))
    })
}

/// Checks that all members of each partition have the same state at one log position.
///
/// # Errors
/// If they do not, or do not get there.
pub(super) async fn converges(client: &Client) -> Result<(), Failure> {
    for partition in 0..client.partitions().await.map_err(|error| unanswered(&error))? {
        let (partition, began) = (PartitionId(partition), TimeHandle::current().elapsed());
        while let Err(problem) = converged(client, partition).await? {
            if TimeHandle::current().elapsed() - began >= WAIT_TIMEOUT {
                return Err(failure(Check::Convergence, problem));
            }
            sleep(POLL).await;
        }
    }
    Ok(())
}

fn unanswered(error: &ClusterError) -> Failure {
    failure(Check::Liveness, error.to_string())
}

/// Compares a partition's members once. The inner error names a member that skipped the marker by installing a later snapshot.
async fn converged(client: &Client, partition: PartitionId) -> Result<Result<(), String>, Failure> {
    let cluster = client.refresh().await.map_err(|error| unanswered(&error))?;
    let index = client.start_verify(partition).await.map_err(|error| unanswered(&error))?;
    let mut digests = Vec::new();
    let row = cluster.partitions.iter().find(|row| row.partition == partition.0);
    let holds = |node: &&v1::NodeId| row.is_some_and(|row| row.nodes.contains(&node.id));
    for node in cluster.nodes.iter().filter(holds) {
        match digest(client, &format!("{}:{}", node.address, node.port), partition, index).await? {
            Ok(digest) => digests.push((&node.id, digest)),
            Err(problem) => return Ok(Err(problem)),
        }
    }
    crate::probe::result(format_args!("{:?}", digests.first().map(|(_, digest)| digest)));
    convergence::check(format_args!("partition {} at {index}", partition.0), digests)?;
    Ok(Ok(()))
}

async fn digest(
    client: &Client,
    address: &str,
    partition: PartitionId,
    index: u64,
) -> Result<Result<String, String>, Failure> {
    let began = TimeHandle::current().elapsed();
    loop {
        let problem = match client.verify_digest(address, partition, index).await {
            Ok(answer) if answer.ready => return Ok(Ok(answer.digest)),
            Ok(_) => format!("{address} has not applied partition {} up to {index}", partition.0),
            Err(error) if error.code() == ErrorCode::NotFound => return Ok(Err(error.to_string())),
            Err(error) => error.to_string(),
        };
        if TimeHandle::current().elapsed() - began >= WAIT_TIMEOUT {
            return Err(failure(Check::Convergence, problem));
        }
        sleep(POLL).await;
    }
}

/// Waits until the nodes have delivered all queued writes to their partitions.
///
/// # Errors
/// If they do not within [`WAIT_TIMEOUT`], or a partition refused something.
pub(super) async fn delivers(client: &Client) -> Result<(), Failure> {
    let began = TimeHandle::current().elapsed();
    loop {
        let status = client.status_now().await.map_err(|error| unanswered(&error))?;
        if let Some(node) = status.nodes.iter().find(|node| node.refused > 0) {
            let what = format!("{} writes that node {} took were refused", node.refused, node.id);
            return Err(failure(Check::ExactlyOnce, what));
        }
        let Some(node) = status.nodes.iter().find(|node| node.queued > 0 || node.state != "up") else {
            return Ok(());
        };
        if TimeHandle::current().elapsed() - began >= WAIT_TIMEOUT {
            let what = format!("{} is {} and has {} writes to deliver", node.id, node.state, node.queued);
            return Err(failure(Check::Liveness, what));
        }
        sleep(POLL).await;
    }
}

/// Checks that the history is linearizable, and that no acknowledged write is lost, except queued writes on a lost disk. Returns whether
/// the black-box search reached a verdict.
///
/// # Errors
/// The first anomaly.
pub(super) async fn explains(
    client: &Client,
    registers: &[Register],
    book: &ClientHistory,
    disks_lost: bool,
) -> Result<SearchResult, Failure> {
    if let Some(violation) = &book.violation {
        return Err(violation.clone().into());
    }
    let unread = |error: ClusterError| failure(Check::Liveness, error.to_string());
    let mut effects = BTreeMap::new();
    for (at, register) in (0..).zip(registers) {
        let from = ReadFrom { partition: Some(register.partition), ..ReadFrom::default() };
        let history = client.history(&register.cid, from).await.map_err(unread)?;
        let history = history.ok_or_else(|| {
            failure(Check::CommitDurability, format!("register {at} was acknowledged and is lost"))
        })?;
        let version = |version: &v1::Version| Version {
            value: value_of(&version.properties),
            index: Index(version.log_index),
        };
        let versions: Vec<_> = history.iter().map(version).collect();
        let operations = book.history.operations.iter().filter(|of| of.operation.register() == at);
        let refused = book.refused.get(&at).map_or(&[][..], Vec::as_slice);
        registers::check(&versions, operations, refused)
            .map_err(|problem| failure(Check::Linearizability, format!("register {at}: {problem}")))?;
        effects.extend(versions.into_iter().map(|version| (version.value, version.index)));
    }
    let there = all_keys(client).await.map_err(unread)?;
    for (key, fate) in &book.created {
        let count = there.iter().filter(|found| *found == key).count();
        let fits = match fate {
            Fate::Done => count == 1,
            Fate::Queued => count == 1 || (count == 0 && disks_lost),
            Fate::Unknown => count <= 1,
            Fate::Refused => count == 0,
        };
        if !fits {
            let what = format!("node {key} is there {count} times; its client was told {fate:?}");
            return Err(failure(Check::ExactlyOnce, what));
        }
    }
    judge(book, &effects)
}

/// The result of the linearizability search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SearchResult {
    /// The history is linearizable.
    Explained,
    /// The search ran out of steps.
    Undecided,
}

/// Runs the black-box checks. `effects` has the log index of each value, which speeds up the search.
fn judge(book: &ClientHistory, effects: &BTreeMap<String, Index>) -> Result<SearchResult, Failure> {
    for operation in &book.history.operations {
        let answer = if let End::Answered { answer, .. } = &operation.end { Some(answer) } else { None };
        crate::probe::result(format_args!("{:?} {answer:?}", operation.operation));
    }
    sessions::check::<registers::Register>(&book.sessions)
        .map_err(|anomaly| failure(Check::SessionGuarantees, anomaly.to_string()))?;
    let effect = |at: usize| match &book.history.operations[at].operation {
        RegisterOperation::Write { value, .. } => effects.get(value).copied(),
        RegisterOperation::Read { .. } => None,
    };
    match linearizability::check_guided::<registers::Register>(&book.history, STEPS, &effect) {
        Judgement::Linearizable => Ok(SearchResult::Explained),
        Judgement::Unknown { .. } => Ok(SearchResult::Undecided),
        Judgement::NotLinearizable(witness) => Err(failure(Check::Linearizability, witness.to_string())),
    }
}

async fn all_keys(client: &Client) -> Result<Vec<String>, ClusterError> {
    let mut keys = Vec::new();
    for partition in 0..client.partitions().await? {
        let mut resume = bytes::Bytes::new();
        loop {
            let page = client.scan(PartitionId(partition), resume, 1_000, ReadFrom::default()).await?;
            keys.extend(page.entities.into_iter().map(|entity| entity.key));
            if page.done {
                break;
            }
            resume = page.resume;
        }
    }
    Ok(keys)
}
