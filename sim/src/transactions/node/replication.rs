//! Commits a partition's entries, and applies them on its replicas in batches of varying size.

use kotoba_db_cluster::{
    graph::{Cid, GraphError, mvcc::ReadRequest},
    raft::Index,
    txn::Outcome,
};
use kotoba_store::graph_store::TablesStep;

use super::timestamps;
use crate::{
    check::Verdict,
    choice::Topic,
    situations::Situation,
    trace::Kind,
    transactions::{
        cluster::{Purpose, REPLICAS, Replica, Response},
        data::Origin,
        executor::Sim,
        history::{Action, OperationId},
        world::World,
    },
};

pub(super) async fn run(sim: Sim, partition: usize) {
    let mut initialized_term = 0;
    loop {
        sim.with(|world| {
            let verdict = commit(world, partition).and_then(|()| apply_on_leader(world, partition));
            world.require(verdict);
            let leader = &world.partitions[partition].leader;
            if leader.read_tracker.needs_timestamp() && initialized_term < leader.term {
                initialized_term = leader.term;
                sim.spawn(|sim| timestamps::initialize_leader(sim, partition, initialized_term));
            }
        });
        sim.sleep(0).await;
    }
}

/// Any replica that has applied the log up to `index`. A follower applies only on demand, so it is as stale as allowed.
pub(super) fn replica_at(world: &mut World, partition: usize, index: usize) -> &Replica {
    let leader = &world.partitions[partition].leader;
    let is_follower = match world.profile.isolated_readers {
        0 => leader.applied < index || world.choices.chance(Topic::ReadMode, 0, 300),
        // The deposed leader is cut off, and serves only the readers that it has admitted.
        _ => index < leader.first,
    };
    let replica = (leader.replica + usize::from(is_follower)) % REPLICAS;
    let verdict = apply(world, partition, replica, index);
    world.require(verdict);
    &world.partitions[partition].replicas[replica]
}

fn commit(world: &mut World, partition: usize) -> Verdict {
    if world.time < world.partitions[partition].unavailable_until {
        return Ok(());
    }
    let nanos = world.nanos();
    let Some((index, entry, response)) = world.partitions[partition].commit() else { return Ok(()) };
    world.trace.event(nanos, partition as u32, &entry.payload);
    let (name, purpose, sequence, response) = (entry.name, entry.purpose, entry.sequence, response.clone());
    let (clock, issued) = (world.partitions[partition].clock(), world.oracle.highest);
    world.log(Kind::Commit, Some(partition), |_| {
        format!("entry {index}, {name} for {purpose:?}: {response:?}, clock {clock}")
    });
    if let Response::Transaction(Err(GraphError::SessionExpired))
    | Response::Single(Err(GraphError::SessionExpired), _) = response
    {
        world.situations.count(Situation::RefusedAsOver);
    }
    ensure!(
        clock <= issued.stride_end(),
        Invariant,
        "partition {partition} has clock {clock}, and the oracle is at {issued}"
    );
    if let Response::Transaction(Ok(Outcome::Committed(at) | Outcome::Decided(Some(at)))) = response {
        ensure!(at <= clock, Invariant, "partition {partition} has clock {clock} after a commit at {at}");
    }
    world.partitions[partition].check_closed_timestamp()?;
    if let (Purpose::Write(id), Response::Single(Ok(receipt), _)) = (purpose, &response) {
        register_edge(world, id, receipt.cid);
    }
    world.history.on_entry((partition, index), sequence, purpose, &response)
}

/// Adds the edge of a single write to the directory. Only its partition knew the source generation, and so the identity.
fn register_edge(world: &mut World, id: OperationId, edge: Cid) {
    let single = world.history.single(id);
    if let Action::Create(origin) = &single.action
        && !world.directory.origins.contains_key(&edge)
    {
        let ends = world.partitions[single.partition].ends(edge);
        world.directory.insert(Origin { ends, ..origin.clone() }, single.partition);
    }
}

fn apply_on_leader(world: &mut World, partition: usize) -> Verdict {
    let state = &world.partitions[partition];
    let (replica, committed) = (state.leader.replica, state.committed());
    if world.time < state.apply_paused_until {
        return Ok(());
    }
    let lag = world.choices.below(Topic::Tardy, 1, (committed - state.leader.applied) as u64 + 1);
    apply(world, partition, replica, committed - lag as usize)
}

fn apply(world: &mut World, partition: usize, replica: usize, index: usize) -> Verdict {
    let state = &mut world.partitions[partition];
    if state.replicas[replica].applied() < index
        && let Some(read) = &state.last_read
        && world.choices.chance(Topic::ReadMode, 1, 150)
    {
        let number = world.choices.one_of(
            Topic::ReadMode,
            2,
            &[read.timestamp, world.oracle.highest.stride_end().including()],
        );
        state.replicas[replica].race_next_batch(ReadRequest {
            timestamp: number,
            admitted: Index(index as u64),
            ..read.clone()
        });
    }
    if world.profile.table_buffer_bytes.is_some() && state.replicas[replica].applied() < index {
        use TablesStep::{BeginFlush, FinishFlush, IdleMerge, Merge};
        if world.choices.chance(Topic::Compaction, 0, 400) {
            let steps = [BeginFlush, FinishFlush, BeginFlush, FinishFlush, Merge, IdleMerge];
            state.replicas[replica].step_store(world.choices.one_of(Topic::Compaction, 1, &steps));
        }
    }
    state.catch_up(replica, index)
}
