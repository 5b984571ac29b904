//! An operator who changes the roles of nodes during faults, and restores them at the end.
//!
//! The cluster then rebalances by itself: it adds and promotes learners, changes several voters at once and removes others, while nodes
//! crash and restart.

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

/// How long rebalancing may take once everything is healed.
const WAIT_TIMEOUT: Duration = Duration::from_secs(180);
const POLL: Duration = Duration::from_millis(200);

/// Changes the roles of nodes.
#[derive(Clone)]
pub(super) struct Operator {
    pub(super) machine: NodeHandle,
    pub(super) client: Client,
}

impl Operator {
    /// Gives a node another role, provided that `copies_min` copies of each partition remain. The request may fail.
    pub(super) fn assign(&self, machine: &Machine, role: v1::MemberRole, copies_min: u32) {
        let (client, name) = (self.client.clone(), machine.name());
        self.machine.spawn(async move {
            if let Err(error) = client.assign_duty(&name, role, copies_min).await {
                tracing::info!(target: "kotoba_sim", "{name} is not to {role:?}: {error}");
            }
        });
    }

    /// Makes every node a voter again, and waits until rebalancing ends.
    ///
    /// # Errors
    /// If the cluster does not get there.
    pub(super) async fn restore(&self, cluster: &Cluster) -> Result<(), Failure> {
        let client = self.client.clone();
        let names: Vec<_> = cluster.nodes().iter().map(Machine::name).collect();
        let restoring = self.machine.spawn(async move {
            let end = TimeHandle::current().elapsed() + WAIT_TIMEOUT;
            loop {
                let left = match restore_roles(&client, &names).await {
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

/// Restores the role of each node that lacks it. Returns what is still to be done.
pub(super) async fn restore_roles(client: &Client, names: &[String]) -> Result<Option<String>, ClusterError> {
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
