//! Reads the final state and past snapshots by every access path. The checker compares each with the reference graph.

use kotoba_db_cluster::{
    graph::{
        Cid,
        mvcc::{Ends, Filter, Quota, ReadOp, ReadRequest, reader::MvccReader},
    },
    txn::Timestamp,
};

use super::client::Client;
use crate::{
    check::Verdict,
    transactions::{
        cluster::{REPLICAS, Replica, intact},
        data::{Directory, LABELS},
        history::Read,
        node::reader,
    },
};

pub(super) async fn run(client: &Client) {
    client.next_turn();
    let (sim, highest) = (&client.sim, client.sim.with(|world| world.oracle.highest.stride_end().0));
    for partition in client.partitions() {
        let mut timestamps: [_; REPLICAS] = [highest + 1, 1 + client.below(highest as usize) as u64];
        timestamps.rotate_left(client.below(REPLICAS));
        for (replica, timestamp) in timestamps.map(Timestamp).into_iter().enumerate() {
            sim.sleep(0).await;
            let mut read_ops = sim.with(|world| {
                let verdict = world.partitions[partition].audit(replica);
                world.require(verdict);
                access_paths(&world.directory)
            });
            read_ops.extend((0..4).map(|_| client.read_op()));
            for read_op in read_ops {
                let request =
                    ReadRequest { limit: client.page_limit(), ..reader::request(read_op, timestamp) };
                sim.with(|world| {
                    let replica = &world.partitions[partition].replicas[replica];
                    let read = read_pages(replica, partition, request);
                    let verdict = check_point_reads(replica, timestamp, &read);
                    world.require(verdict);
                    world.history.audits.push((timestamp, read));
                });
            }
        }
    }
}

fn access_paths(directory: &Directory) -> Vec<ReadOp> {
    let [nodes, edges] = [&directory.nodes, &directory.edges]
        .map(|all| all.iter().map(|cid| *cid.digest()).collect::<Vec<_>>());
    let ends = Ends { nodes: nodes.clone(), labels: Vec::new() };
    let labelled = LABELS.map(|label| Filter { labels: vec![label.to_owned()], equal: Vec::new() });
    vec![
        ReadOp::Nodes(nodes),
        ReadOp::NodesLike(labelled.into_iter().chain([Filter::default()]).collect()),
        ReadOp::Edges(edges),
        ReadOp::EdgesLike(Vec::new()),
        ReadOp::Out(ends.clone()),
        ReadOp::In(ends),
        ReadOp::Names { of_edges: false },
        ReadOp::Names { of_edges: true },
    ]
}

fn read_pages(replica: &Replica, partition: usize, mut request: ReadRequest) -> Read {
    let mut read = Read::new(partition, request.read_op.clone());
    while !read.is_complete {
        let page = intact(replica.read(&request, Quota::UNLIMITED));
        request.after.clone_from(&page.resume);
        read.push(page);
    }
    read
}

fn check_point_reads(replica: &Replica, timestamp: Timestamp, read: &Read) -> Verdict {
    let (ReadOp::Nodes(_) | ReadOp::Edges(_)) = read.read_op else { return Ok(()) };
    let moment = intact(MvccReader::new(&replica.store, replica.group, timestamp));
    for found in &read.found {
        let identity = Cid::from_digest(found.identity);
        let point = intact(moment.entity(identity)).map(|entity| (entity.version, entity.deleted));
        let batch = Some((Cid::from_digest(found.version), found.deleted));
        ensure!(
            point == batch,
            Invariant,
            "at {timestamp}, {identity} is {point:?} alone and {batch:?} in a batch"
        );
    }
    Ok(())
}
