//! An operator who gives nodes other roles while everything breaks, and wants all of them back at the end.
//!
//! The cluster moves its partitions by itself then: it adds learners, promotes them, changes several voters
//! at once and removes others, on nodes that come and go.

use std::time::Duration;

use kotoba_db_cluster::{client::Client, client::v1, error::ClusterError};
use madsim::{
    runtime::NodeHandle,
    time::{TimeHandle, sleep},
};

use super::cluster::{Cluster, Machine};
use crate::{
    check::{Check, Violation},
    madsim::outcome::Failure,
};

/// How long the partitions may take to come to rest once everything is healed.
const WAIT_TIMEOUT: Duration = Duration::from_secs(180);
const POLL: Duration = Duration::from_millis(200);

/// Changes what nodes are there for.
#[derive(Clone)]
pub(super) struct Operator {
    pub(super) machine: NodeHandle,
    pub(super) client: Client,
}

impl Operator {
    /// Gives a node another role, as long as so many copies of each partition are left. Whether that comes to
    /// anything is part of the run.
    pub(super) fn assign(&self, machine: &Machine, role: v1::MemberRole, copies_min: u32) {
        let (client, name) = (self.client.clone(), machine.name());
        self.machine.spawn(async move {
            if let Err(error) = client.assign_duty(&name, role, copies_min).await {
                tracing::info!(target: "kotoba_sim", "{name} is not to {role:?}: {error}");
            }
        });
    }

    /// Everybody votes again, and every partition is where it belongs.
    ///
    /// # Errors
    /// Where the cluster does not get there.
    pub(super) async fn restore(&self, cluster: &Cluster) -> Result<(), Failure> {
        let client = self.client.clone();
        let names: Vec<_> = cluster.nodes().iter().map(Machine::name).collect();
        let restoring = self.machine.spawn(async move {
            let end = TimeHandle::current().elapsed() + WAIT_TIMEOUT;
            loop {
                let left = match look(&client, &names).await {
                    Ok(None) => return Ok(()),
                    Ok(Some(left)) => left,
                    Err(error) => error.to_string(),
                };
                if TimeHandle::current().elapsed() >= end {
                    let what = format!("{WAIT_TIMEOUT:?} after everything was healed: {left}");
                    return Err(Violation::new(Check::Convergence, what).into());
                }
                sleep(POLL).await;
            }
        });
        restoring.await.expect("nobody kills the operator")
    }
}

/// Gives back their role to those that lack it. Returns what is still to be done.
pub(super) async fn look(client: &Client, names: &[String]) -> Result<Option<String>, ClusterError> {
    let members = client.members().await?.members;
    for name in names {
        if !members.iter().any(|member| member.id == *name && member.role() == v1::MemberRole::Voter) {
            client.assign_duty(name, v1::MemberRole::Voter, 1).await?;
            return Ok(Some(format!("{name} did not vote")));
        }
    }
    let moving = members.iter().find(|member| member.to_receive + member.to_give > 0);
    Ok(moving.map(|member| {
        format!(
            "{} has {} partitions to receive and {} to give",
            member.id, member.to_receive, member.to_give
        )
    }))
}
