//! Single reads and writes on the graph that the transactions use.

use std::time::Duration;

use kotoba_db_cluster::{
    client::{ReadFrom, Receipt, v1::value::Kind},
    error::{ClusterError, ErrorCode},
    graph::Cid,
    placement::{PartitionId, partition_of},
    raft::Index,
};
use madsim::time::sleep;

use super::{
    super::{clients::now, databases::repartitioning, swarm::Feature},
    convert,
    journal::{Phase, Request},
    worker::{Turn, Worker},
};
use crate::{
    check::Check,
    history::nanos,
    serial::{
        generator::Known,
        graph::{Entity, ID, Id, Value, WRITER},
        history::{Ending, Fact, Observation},
        pattern::{Element, Selector},
        single::SingleWrite,
    },
};

/// How long a healed cluster may leave a write without an outcome.
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// The node that only this worker creates, again and again.
fn own_node(worker: &Worker) -> Entity {
    Entity::labelled("A").with(ID, Value::Integer(-Id::from(worker.number))).with("x", Value::Integer(0))
}

pub(super) fn draw(worker: &Worker, turn: &mut Turn) -> Option<SingleWrite> {
    let own = own_node(worker);
    keep_causal(worker, &mut turn.generator.known);
    // Another client may revive its node at any time, so it would be unclear which incarnation the relationship belongs to.
    let is_ambiguous = |write: &SingleWrite| matches!(write, SingleWrite::CreateRelationship(_, [_, end]) if end.id < 0 && end.id != own.id());
    // `written_partition` needs the start node.
    let lacks_node = |write: &SingleWrite| {
        worker.has(Feature::Repartitioning)
            && matches!(write, SingleWrite::UpdateRelationship(..) | SingleWrite::DeleteRelationship(_))
    };
    turn.generator.single_write(&own).filter(|write| !is_ambiguous(write) && !lacks_node(write))
}

pub(super) async fn write(worker: &Worker, turn: &mut Turn) {
    let (own, Some(write)) = (own_node(worker), draw(worker, turn)) else { return };
    let Some(cid) = send(worker, turn, write.clone()).await else { return };
    if matches!(&write, SingleWrite::CreateNode(node) if *node == own)
        && let Some(other) = turn.generator.node()
    {
        revive(worker, own, cid, other).await;
    }
}

/// Creates nodes with few different values at once. The later ones queue up, and share a batch.
pub(super) async fn compete(worker: &Worker, turn: &mut Turn) {
    let unique = worker.journal().schema.unique_on_nodes();
    let (constraint, first) = (unique.unwrap_or_else(|| turn.generator.constraint()), turn.id);
    let start = |value| {
        let (worker, mut turn) = (worker.clone(), worker.begin_turn());
        let node = turn.generator.constrained_node(constraint, Value::Integer(value));
        madsim::task::spawn(async move { send(&worker, &turn, SingleWrite::CreateNode(node)).await })
    };
    for task in [0, 0, 1, 1, 2, 2, 2, 3, 3, 3].map(|step| start(4 * first + step)) {
        task.await.expect("nobody kills a client");
    }
}

/// Gives a node a relationship, deletes it and creates it again. The relationship must not come back.
async fn revive(worker: &Worker, node: Entity, cid: String, other: Element) {
    let (own, mut turn) = (Element { id: node.id(), cid }, worker.begin_turn());
    let ends =
        if other.id > 0 && turn.generator.one_in(3) { [own.clone(), other] } else { [other, own.clone()] };
    let start = Selector::Elements(vec![ends[0].clone()]);
    let link = SingleWrite::CreateRelationship(turn.generator.new_relationship(), ends);
    for write in [link, SingleWrite::DeleteNode(own), SingleWrite::CreateNode(node)] {
        sleep(Duration::from_millis(1)).await;
        send(worker, &worker.begin_turn(), write).await;
    }
    worker.run(WAIT_TIMEOUT, |generator| generator.read_around(start)).await;
}

/// Returns the entity's element id if the write succeeds.
pub(super) async fn send(worker: &Worker, turn: &Turn, write: SingleWrite) -> Option<String> {
    let outcome = execute(worker, turn.id, &write).await;
    let cid = outcome.as_ref().ok().map(|receipt| receipt.cid.clone());
    tracing::debug!(target: "kotoba_sim", "{}..{} worker {}: operation {} {write:?}: {outcome:?}", turn.begun, now(), worker.number, turn.id);
    match (outcome.map_err(|error| error.code()), &write) {
        (Ok(receipt), _) => {
            let partition = written_partition(worker, &write, &receipt);
            if let SingleWrite::CreateNode(node) = &write {
                worker.publish(&Known { nodes: [(node.id(), receipt.cid)].into(), ..Known::default() });
            }
            worker.journal().count("single-writes-replayed");
            worker.record(turn, Request::Single(write, Some((partition, Index(receipt.index)))));
        }
        // The end node is checked again after the write.
        (Err(ErrorCode::EndpointMissing), _) => worker.record(turn, Request::Single(write, None)),
        (Err(ErrorCode::Constraint), _) => {
            worker.journal().observations.push(Observation {
                begun: turn.begun,
                ended: now(),
                fact: Fact::Constrained,
            });
        }
        (
            Err(ErrorCode::NotFound | ErrorCode::Deleted),
            SingleWrite::UpdateNode(node, _) | SingleWrite::DeleteNode(node),
        ) => {
            worker.journal().observations.push(Observation {
                begun: turn.begun,
                ended: now(),
                fact: Fact::Node(node.id, None),
            });
        }
        (Err(_), _) => {}
    }
    cid
}

/// The receipt of a retry after a switch has the new partition, with the log index in the old one.
fn written_partition(worker: &Worker, write: &SingleWrite, receipt: &Receipt) -> PartitionId {
    if !worker.has(Feature::Repartitioning) {
        return receipt.partition;
    }
    let node =
        if let SingleWrite::CreateRelationship(_, [start, _]) = write { &start.cid } else { &receipt.cid };
    let node: Cid = node.parse().expect("the element id of a node is a CID");
    partition_of(&node.to_bytes(), repartitioning::partitions_at(&worker.profile, Index(receipt.index)))
}

/// A single write is ordered only after what its own client has seen. This leaves out entities newer than that.
fn keep_causal(worker: &Worker, known: &mut Known) {
    let journal = worker.journal();
    let mut own = journal.calls.iter().rev().filter(|call| call.client == worker.number);
    let seen = own
        .find(|call| matches!(call.request, Request::Transaction(_, _, Ending::Committed)))
        .map(|call| call.begun);
    for entities in [&mut known.nodes, &mut known.relationships] {
        entities.retain(|id, _| Some(journal.discovered[id]) < seen);
    }
}

/// Repeats a request until its outcome is known.
pub(super) async fn execute(worker: &Worker, id: Id, write: &SingleWrite) -> Result<Receipt, ClusterError> {
    let mut is_in_doubt = false;
    loop {
        let (operation, marks) = convert::request(write, id);
        let error = match worker.client.execute_marked(Some(id.cast_unsigned()), operation, marks, None).await
        {
            Ok((receipt, _)) => return Ok(receipt),
            Err(error)
                if matches!(
                    error.code(),
                    ErrorCode::NotFound | ErrorCode::Deleted | ErrorCode::EndpointMissing
                ) =>
            {
                return Err(error);
            }
            Err(error) => error,
        };
        {
            let mut journal = worker.journal();
            let ending = journal.ending_of(&format!("operation {id} {write:?}"), &error);
            is_in_doubt |= ending == Ending::Unknown;
            if ending == Ending::BreaksConstraint
                || !is_in_doubt
                || matches!(journal.phase, Phase::WarmUp | Phase::Solo)
            {
                return Err(error);
            }
            if journal.phase == Phase::Stopped && now() > journal.phase_began + nanos(WAIT_TIMEOUT) {
                journal.fail(Check::Liveness, format!("a healed cluster does not settle {write:?}: {error}"));
                return Err(error);
            }
        }
        sleep(Duration::from_millis(200)).await;
    }
}

/// A strong read of the focus's node.
pub(super) async fn read(worker: &Worker, turn: &mut Turn) {
    let (Some(node), begun) = (turn.generator.node(), now()) else { return };
    let Ok(found) = worker.client.entity(&node.cid, ReadFrom::default()).await else { return };
    let writer = found.filter(|found| !found.deleted).map(|found| match found.properties.get(WRITER)?.kind {
        Some(Kind::IntValue(writer)) => Some(writer),
        _ => None,
    });
    let mut journal = worker.journal();
    journal.count("single-reads-replayed");
    journal.observations.push(Observation { begun, ended: now(), fact: Fact::Node(node.id, writer) });
}
