//! Single writes, which run outside transactions.

use kotoba_db_cluster::{
    graph::{
        Change, Cid, Command, GraphError, GraphOperation, Marks, Operation, OperationDetails,
        read::target::{TargetCheck, TargetState},
        single::{Extras, IfUnchanged, Report},
    },
    txn::{Timestamp, WriteScope},
};

use super::{client::Client, constraints};
use crate::{
    situations::Situation,
    transactions::{
        cluster::{Proposal, Purpose, Response},
        data::Content,
        faults,
        history::{Action, Kind, OperationId, Single},
        node::{propose, single_read},
        profile::{Mix, Topology},
    },
};

/// Runs a random single write.
pub(super) async fn write(client: &Client) {
    let node = client.node();
    let kind = match client.mix() {
        Mix::Full => client.below(12),
        Mix::Points | Mix::WriteSkew => client.below(6),
        Mix::Links if client.chance(700) => return create_edge(client).await,
        Mix::Links => client.below(12),
    };
    match (kind, client.edge()) {
        (0..3, _) => execute(client, node, update(client, &[0, 0, 1])).await,
        (3..5, _) => execute(client, node, Action::Create(client.origin(node))).await,
        (5, _) => execute(client, node, Action::Delete).await,
        // A node looks an edge up to find its target.
        (6..9, Some(edge)) if single_read::version(&client.sim, &client.session, edge).await.is_some() => {
            execute(client, edge, if client.chance(400) { Action::Delete } else { update(client, &[0]) })
                .await;
        }
        _ => create_edge(client).await,
    }
}

pub(super) async fn create_edge(client: &Client) {
    let origin = client.new_edge();
    let source = origin.ends.as_ref().expect("an edge has ends").source;
    execute(client, source, Action::Create(origin)).await;
}

pub(super) async fn execute(client: &Client, subject: Cid, action: Action) {
    let (sim, id) = (&client.sim, client.begin(Kind::Single));
    let ends = match &action {
        Action::Create(origin) => origin.ends.clone(),
        Action::Update { .. } | Action::Delete => client.origin(subject).ends,
    };
    client.touch(ends.as_ref().map_or(subject, |ends| ends.target));
    let known = sim.with(|world| world.oracle.highest);
    let target = match ends {
        Some(ends) => Some((
            ends.target,
            single_read::generation(sim, &client.session, ends.target, Timestamp::ZERO).await,
        )),
        None => None,
    };
    let single = Single {
        partition: client.partition_of(subject),
        subject,
        action,
        target,
        outcome: None,
        is_refused: false,
    };
    client.record(id, |operation| operation.single = Some(single.clone()));
    if target.is_some() {
        faults::stall(sim).await;
        // A single-node commit allocates no timestamp, so this write would not check its target again.
        if client.mix() == Mix::Links && sim.with(|world| world.profile.topology == Topology::SingleNode) {
            faults::hold_until_commit(sim, 600).await;
        }
    }
    // The receiving node may know a higher timestamp than the client.
    let at_node = if client.chance(300) { sim.with(|world| world.oracle.highest) } else { Timestamp::ZERO };
    let after = at_node.max(client.seen.get());
    let Report { number: timestamp, change, .. } = submit(client, id, &single, after).await;
    // A transaction may have deleted the target without seeing the edge.
    if let Some((node, generation)) = target
        && let check = (TargetCheck { generation, known })
        && change == Some(Change::Created)
        && check.needs_recheck(timestamp)
        && check.recheck(single_read::generation(sim, &client.session, node, timestamp).await)
            == TargetState::Deleted
    {
        sim.with(|world| {
            world.history.single(id).is_refused = true;
            world.situations.count(Situation::EdgeRefused);
        });
    }
    client.reply(id, Some(timestamp));
}

/// Retries a write under one request id until it has a final outcome.
async fn submit(client: &Client, id: OperationId, single: &Single, after: Timestamp) -> Report {
    let (ticket, partition, (operation, marks)) = (client.session.ticket(), single.partition, encode(single));
    let command = Command::execute(ticket.client(), ticket.id, ticket.acked_below, operation);
    let command = command.expect("the client id is short").encode();
    let if_different = matches!(single.action, Action::Update { if_different: true, .. });
    let if_unchanged = IfUnchanged::requested(if_different);
    let mut extras = Extras { after, marks, if_unchanged, breaks_constraint: false };
    let mut backoff = 20;
    loop {
        let payload = if extras == Extras::default() { command.clone() } else { extras.before(&command) };
        let proposal = Proposal {
            partition,
            payload,
            reach: WriteScope::All,
            purpose: Purpose::Write(id),
            name: "Execute",
        };
        match propose::send(&client.sim, &proposal).await {
            Response::Single(Err(GraphError::Locked { .. }), _) => {}
            Response::Single(Err(GraphError::Guarded { .. }), report) => {
                let deferred =
                    postcard::from_bytes(&report.deferred).expect("a guarded write is handed back");
                extras.breaks_constraint =
                    constraints::commit_deferred(client, partition, id, deferred).await;
            }
            Response::Single(Err(GraphError::Constraint), _) if !extras.breaks_constraint => {
                panic!("operation {id} was rejected for a constraint that it does not violate")
            }
            Response::Single(_, report) => return report,
            other => panic!("partition {partition} answered operation {id} with {other:?}"),
        }
        client.sim.sleep(backoff).await;
        backoff = (backoff * 2).min(400);
    }
}

/// A random update that adds as many labels as one of `label_counts` says.
fn update(client: &Client, label_counts: &[usize]) -> Action {
    let set = Content {
        labels: client.several(label_counts, || client.label()),
        properties: client.several(&[1, 1, 2, 0], || (client.property(), client.value())),
    };
    let unset =
        client.chance(300).then(|| client.property()).filter(|name| !set.properties.contains_key(name));
    Action::Update { set, unset, if_different: client.chance(300) }
}

fn encode(single: &Single) -> (GraphOperation, Marks) {
    let (cid, is_edge) = (single.subject, single.target.is_some());
    let target_generation = single.target.map(|(_, generation)| generation);
    let mut details = OperationDetails { target_generation, ..OperationDetails::default() };
    let (properties, mut marks) = match &single.action {
        Action::Create(origin) => origin.content.stored(),
        Action::Update { set, .. } => set.stored(),
        Action::Delete => Default::default(),
    };
    let properties = properties.into_iter().collect();
    let operation = match &single.action {
        Action::Create(origin) => match &origin.ends {
            Some(ends) => {
                marks.edge_key.clone_from(&origin.key);
                Operation::CreateEdge {
                    source_cid: cid,
                    target_cid: ends.target,
                    label: ends.label.clone(),
                    properties,
                }
            }
            None => {
                details.key.clone_from(&origin.key);
                Operation::CreateNode { properties }
            }
        },
        Action::Update { unset, .. } => {
            details.unset.extend(unset.map(str::to_owned));
            if is_edge {
                Operation::UpdateEdge { cid, properties }
            } else {
                Operation::UpdateNode { cid, properties }
            }
        }
        Action::Delete if is_edge => Operation::DeleteEdge { cid },
        Action::Delete => Operation::DeleteNode { cid },
    };
    (GraphOperation::new(operation, details).expect("the operation is valid"), marks)
}
