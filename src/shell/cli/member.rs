//! `member list|add|drain|remove|promote|demote|repair`: the nodes of the cluster and their roles.
//!
//! The cluster commits a change at once and moves the partitions in the background. The commands wait for that and show the progress.
//! Interrupting one cancels nothing, and repeating it resumes the wait.

use std::{process::ExitCode, time::Duration};

use kotoba_client::{Client, routes, v1};
use kotoba_placement::PartitionId;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use serde_json::{Value as Json, json};
use tokio::time::sleep;

use super::{
    args::{AddMemberArgs, MemberCommand, MemberRoleArgs, MembersArgs, Output},
    connect::connect,
    output::{self, columns, row},
    progress::Progress,
};

/// The interval at which progress is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Polls without progress before the unreachable nodes are reported.
const STALLED_POLLS: u32 = 12;

pub(super) async fn run(command: MemberCommand) -> Result<ExitCode, ClusterError> {
    match command {
        MemberCommand::List(args) => list(args).await,
        MemberCommand::Add(args) => add(args).await,
        MemberCommand::Drain(args) => assign(args.role, v1::MemberRole::Drained, args.replicas).await,
        MemberCommand::Remove(args) => assign(args.role, v1::MemberRole::Leaving, args.replicas).await,
        MemberCommand::Promote(args) => assign(args, v1::MemberRole::Voter, None).await,
        MemberCommand::Demote(args) => assign(args.role, v1::MemberRole::Learner, args.replicas).await,
        MemberCommand::Repair(args) => repair(args).await,
    }
}

async fn list(args: MembersArgs) -> Result<ExitCode, ClusterError> {
    let (mut members, absent) = connect(args.connect).await?.members_and_absent().await?;
    let mut rows = Vec::new();
    for member in &mut members.members {
        let (mut row, is_absent) = (member_json(member), absent.contains(&member.id));
        row["absent"] = is_absent.into();
        rows.push(row);
        if is_absent {
            member.health.push_str(", absent");
        }
    }
    let json = json!({
        "members": rows,
        "partitions": members.partition_count,
        "replication_factor": members.replication_factor,
    });
    output::print(args.output.output, &json, || table(&members.members))?;
    Ok(ExitCode::SUCCESS)
}

async fn add(args: AddMemberArgs) -> Result<ExitCode, ClusterError> {
    let client = connect(args.connect).await?;
    let role = if args.learner { v1::MemberRole::Learner } else { v1::MemberRole::Voter };
    let cluster = client.announce(&args.node_id, &args.address, role).await?;
    let known = cluster.nodes.iter().find(|node| node.id == args.node_id).and_then(routes::address_of);
    let is_member = known.is_some();
    if let Some(address) = known.filter(|address| *address != args.address) {
        let what =
            format!("node {} is a member already, at {address}, not at {}", args.node_id, args.address);
        return Err(ClusterError::new(ErrorCode::JoinRefused, what));
    }
    let peers: Vec<_> = cluster.nodes.iter().filter_map(routes::address_of).collect();
    let expected = format!(
        "node {id} is expected at {at}; start it there: kotoba-cluster --node-id={id} --address={at} --peers={}",
        peers.join(","),
        id = args.node_id,
        at = args.address
    );
    let (node_id, done) = (&args.node_id, Done::Answers);
    let watch = Watch { client: &client, node_id, what: "receives", expected: &expected, done };
    // The approval of an emptied member is for the directory that answers at its address, so it is repeated until one does.
    let approve = async || client.announce(&args.node_id, &args.address, role).await.map(drop);
    let approving = async {
        loop {
            sleep(POLL_INTERVAL).await;
            _ = approve().await;
        }
    };
    let finished = tokio::select! {
        biased;
        finished = finish(&watch, args.wait.no_wait, args.output.output) => finished?,
        never = approving, if is_member => never,
    };
    if is_member { approve().await.map(|()| finished) } else { Ok(finished) }
}

async fn assign(
    args: MemberRoleArgs,
    role: v1::MemberRole,
    replicas: Option<u32>,
) -> Result<ExitCode, ClusterError> {
    let client = connect(args.connect).await?;
    client.assign_duty(&args.node_id, role, replicas.unwrap_or(0)).await?;
    let what = match role {
        v1::MemberRole::Voter | v1::MemberRole::Learner => "receives",
        v1::MemberRole::Drained | v1::MemberRole::Leaving => "hands over",
    };
    let (node_id, expected) = (&args.node_id, "it has not joined yet");
    let watch = Watch { client: &client, node_id, what, expected, done: Done::Holds };
    finish(&watch, args.wait.no_wait, args.output.output).await
}

async fn repair(args: MemberRoleArgs) -> Result<ExitCode, ClusterError> {
    let client = connect(args.connect).await?;
    let status = client.status().await?;
    let rows = status.nodes.iter().filter(|node| node.id == args.node_id).flat_map(|node| &node.partitions);
    let faulted: Vec<_> = rows.filter(|row| !row.fault.is_empty()).collect();
    for row in &faulted {
        client.repair_replica(&args.node_id, PartitionId(row.partition)).await?;
        output::message(&format!("partition {} is being replaced: {}", row.partition, row.fault));
    }
    if faulted.is_empty() {
        output::message(&format!("no replica on {} is out of service", args.node_id));
    }
    let (node_id, expected) = (&args.node_id, "it is not a member");
    let watch = Watch { client: &client, node_id, what: "receives", expected, done: Done::Holds };
    finish(&watch, args.wait.no_wait, args.output.output).await
}

async fn finish(watch: &Watch<'_>, no_wait: bool, output: Output) -> Result<ExitCode, ClusterError> {
    let member = if no_wait { watch.poll().await?.0 } else { watch.until_done().await? };
    let gone = || json!({ "id": watch.node_id, "state": "removed" });
    output::print(output, &member.as_ref().map_or_else(gone, member_json), || match &member {
        Some(member) => table(std::slice::from_ref(member)),
        None => format!("{} has been removed", watch.node_id),
    })?;
    Ok(ExitCode::SUCCESS)
}

/// The condition that ends a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Done {
    /// The node has the replicas of its role, even if it is down.
    Holds,
    /// The node has them, and is up.
    Answers,
}

/// Waits for a node's role change to complete.
struct Watch<'a> {
    client: &'a Client,
    node_id: &'a str,
    /// The verb of the progress bar.
    what: &'a str,
    /// The message to show until the node has joined.
    expected: &'a str,
    done: Done,
}

impl Watch<'_> {
    /// Returns the node, and the unreachable nodes.
    async fn poll(&self) -> Result<(Option<v1::Member>, Vec<String>), ClusterError> {
        let members = self.client.members().await?.members;
        let unreachable = members.iter().filter(|member| member.state == "unreachable");
        let unreachable = unreachable.map(|member| format!("{} at {}", member.id, member.address)).collect();
        Ok((members.into_iter().find(|member| member.id == self.node_id), unreachable))
    }

    /// Waits for the change. `None`: the node is no longer a member.
    async fn until_done(&self) -> Result<Option<v1::Member>, ClusterError> {
        let mut progress: Option<Progress> = None;
        let (mut last_message, mut last, mut stalled_polls) = (String::new(), None, 0);
        loop {
            let (member, unreachable) = self.poll().await?;
            let left = member.as_ref().map_or(0, |member| u64::from(member.to_receive + member.to_give));
            if let Some(progress) = &mut progress {
                progress.set_remaining(left);
            }
            let Some(member) = member else { return Ok(None) };
            stalled_polls = if last == Some(left) { stalled_polls + 1 } else { 0 };
            last = Some(left);
            if member.state == "announced" {
                print_once(&mut last_message, self.expected);
            } else if left == 0
                && member.role() != v1::MemberRole::Leaving
                && (self.done == Done::Holds || member.state == "up")
            {
                return Ok(Some(member));
            } else {
                progress.get_or_insert_with(|| {
                    Progress::new(format!("{} {} partitions", self.node_id, self.what), left)
                });
                if !unreachable.is_empty() && stalled_polls >= STALLED_POLLS {
                    print_once(&mut last_message, &format!("unreachable nodes: {}", unreachable.join(", ")));
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Prints a message unless it repeats the last one.
fn print_once(last_message: &mut String, what: &str) {
    if last_message != what {
        output::message(what);
        what.clone_into(last_message);
    }
}

fn member_json(member: &v1::Member) -> Json {
    json!({
        "id": member.id,
        "address": member.address,
        "zone": member.zone,
        "role": role_name(member.role()),
        "state": member.state,
        "health": member.health,
        "voters": member.votes,
        "learners": member.copies,
        "to_receive": member.to_receive,
        "to_give": member.to_give,
        // The first release's names for `voters` and `learners`.
        "votes": member.votes,
        "copies": member.copies,
    })
}

fn table(members: &[v1::Member]) -> String {
    let head = row![
        "node",
        "address",
        "zone",
        "role",
        "state",
        "voters",
        "learners",
        "to receive",
        "to give",
        "health"
    ];
    let member = |member: &v1::Member| {
        row![
            member.id,
            member.address,
            if member.zone.is_empty() { "-" } else { &member.zone },
            role_name(member.role()),
            member.state,
            member.votes,
            member.copies,
            member.to_receive,
            member.to_give,
            if member.health.is_empty() { "-" } else { &member.health }
        ]
    };
    columns(&std::iter::once(head).chain(members.iter().map(member)).collect::<Vec<_>>())
}

const fn role_name(role: v1::MemberRole) -> &'static str {
    match role {
        v1::MemberRole::Voter => "voter",
        v1::MemberRole::Learner => "learner",
        v1::MemberRole::Drained => "drained",
        v1::MemberRole::Leaving => "leaving",
    }
}
