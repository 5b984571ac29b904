//! Session and eventual reads at a node whose replicas lag as they like, beside writers.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    time::Duration,
};

use kotoba_db_cluster::{
    graph::{
        Change,
        mvcc::{CLOSED, Filter, Quota, ReadOp, ReadRequest},
        transaction::Entry,
    },
    txn::{LeaderWindow, SafeTimestamp, Timestamp},
};
use kotoba_error::ClusterError;
use kotoba_isolation::weak_reads::{self, ClosingRound, Demand, ProjectedRange, WeakReads};

use super::{client::Client, operate, settle};
use crate::{
    check::Verdict,
    situations::Situation,
    trace::Kind,
    transactions::{
        cluster::{REPLICAS, group_of, intact},
        faults,
        history::{History, Operation, Read},
        node::{
            propose,
            reader::{self, Snapshot},
            timestamps,
        },
    },
};

/// Operations of each writer.
const OPERATIONS: u32 = 4;

/// A node's state, and the timestamp of its projection. Its clock counts steps, which are milliseconds.
type Node = Rc<RefCell<(WeakReads<u64>, Option<Timestamp>)>>;

pub(super) async fn run(operator: &Client) {
    let (sim, nodes) = (&operator.sim, [Node::default(), Node::default()]);
    sim.with(|world| {
        world.enable_faults();
        world.log(Kind::Phase, None, |_| "weak reads begin".to_owned());
    });
    sim.spawn(faults::run);
    let client = |number| Client::new(sim, operator.id + number);
    let writers = [1, 2].map(|number| sim.spawn(|_| write_and_read(client(number), nodes.clone())));
    let rounds = [0, 1]
        .map(|node| sim.spawn(|_| close_repeatedly(client(3 + node), Rc::clone(&nodes[node as usize]))));
    while writers.iter().any(|writer| writer.get().is_none()) {
        operator.next_turn();
        sim.sleep(operator.one_of(&[20, 60, 200])).await;
        read(operator, &nodes[operator.below(nodes.len())], Timestamp::ZERO);
    }
    sim.with(|world| world.faults_until = world.faults_until.min(world.time));
    while rounds.iter().any(|rounds| rounds.get().is_none()) {
        sim.sleep(100).await;
    }
    settle(sim).await;
}

/// A session sees its own writes, and at no node less than it has seen.
async fn write_and_read(client: Client, nodes: [Node; 2]) {
    let (sim, mut bookmark) = (&client.sim, Timestamp::ZERO);
    for _ in 0..OPERATIONS {
        client.next_turn();
        sim.sleep(client.one_of(&[0, 100, 600])).await;
        if sim.timeout(operate(&client, 400)).await.is_none() {
            sim.with(|world| world.situations.count(Situation::GivenUp));
        }
        let mut last_read = Timestamp::ZERO;
        for _ in 0..4 {
            bookmark = bookmark.max(client.seen.get().including());
            if let Some(snapshot) = read(&client, &nodes[client.below(nodes.len())], bookmark) {
                let is_due = |write: &Operation, at: Timestamp| {
                    write.client == client.id && write.succeeded_by(u64::MAX) || at < last_read
                };
                sim.with(|world| {
                    world.require(includes(&world.history, snapshot, "its session has seen", is_due));
                });
                (last_read, bookmark) = (snapshot, bookmark.max(snapshot));
            }
            sim.sleep(client.one_of(&[0, 30, 200])).await;
        }
    }
}

async fn close_repeatedly(client: Client, node: Node) {
    let (sim, mut advanced) = (&client.sim, Timestamp::ZERO);
    while sim.with(|world| world.has_faults()) {
        client.next_turn();
        sim.sleep(client.one_of(&[20, 100, 400])).await;
        node.borrow_mut().0.begun += 1;
        let round = Round { client: &client, node: &node, window: Cell::default() };
        advanced = weak_reads::close(&round, advanced).await.expect("no request fails").unwrap_or(advanced);
        node.borrow_mut().0.ended += 1;
    }
}

struct Round<'a> {
    client: &'a Client,
    node: &'a Node,
    window: Cell<Option<LeaderWindow>>,
}

impl ClosingRound for Round<'_> {
    type Reading = u64;

    fn now(&self) -> u64 {
        self.client.sim.now()
    }

    fn update<T>(&self, change: impl FnOnce(&mut SafeTimestamp<u64>) -> T) -> T {
        change(&mut self.node.borrow_mut().0.safe)
    }

    async fn timestamp(&self) -> Result<Timestamp, ClusterError> {
        let (sim, window) = (&self.client.sim, timestamps::allocate(&self.client.sim).await);
        self.window.set(Some(window));
        let highest = sim.with(|world| world.partitions.iter().map(|partition| partition.clock()).max());
        Ok(highest.filter(|_| mutant!(ClosingSkipsFreshTimestamp)).unwrap_or(window.through))
    }

    async fn count_changed(&self, since: Timestamp, _: Timestamp) -> Option<usize> {
        let (mut reader, mut changed) =
            (Snapshot::new(&self.client.sim, &self.client.session, self.window.get()?, None), 0);
        for partition in self.client.partitions() {
            changed += usize::from(reader.has_changed(partition, since).await);
        }
        Some(changed)
    }

    async fn advance(&self, timestamp: Timestamp) -> Result<(), ClusterError> {
        if self.client.chance(300) {
            self.node.borrow_mut().1 = Some(timestamp);
        }
        for partition in self.client.partitions() {
            propose::once(&self.client.sim, &self.client.session, partition, &Entry::Advance(timestamp))
                .await;
        }
        Ok(())
    }
}

/// Reads all partitions at the snapshot that the node chooses, if that is closed. The checker compares what it finds.
fn read(client: &Client, node: &Node, bookmark: Timestamp) -> Option<Timestamp> {
    let closed = |partition: usize| {
        let (replica, answers) = (client.below(REPLICAS), !client.chance(100));
        client.sim.with(|world| {
            let store = &world.partitions[partition].replicas[replica].store;
            answers.then(|| intact(store.closed(group_of(partition), Timestamp(u64::MAX))))
        })
    };
    let (node, projection) = &mut *node.borrow_mut();
    node.safe.on_closed(Vec::from_iter(client.partitions().map(closed)));
    let (now, range) = (
        client.sim.now(),
        projection.map(|through| ProjectedRange { from: through, through, is_complete: true }),
    );
    let choice = node.choose(Demand { bookmark, max_staleness: None }, range, false, |at| {
        Duration::from_millis(now - at)
    })?;
    let snapshot = choice.timestamp;
    node.on_served(snapshot);
    if let Some(step) = choice.age.map(|age| now - age.as_millis() as u64) {
        let is_due = |write: &Operation, _| step > 0 && write.succeeded_by(step - 1);
        client
            .sim
            .with(|world| world.require(includes(&world.history, snapshot, "is older than its age", is_due)));
    }
    for partition in client.partitions().filter(|_| choice.is_closed) {
        for read_op in
            [ReadOp::NodesLike(vec![Filter::default()]), ReadOp::EdgesLike(Vec::new()), client.read_op()]
        {
            let verdict = read_partition(
                client,
                partition,
                ReadRequest { admitted: CLOSED, ..reader::request(read_op, snapshot) },
            );
            client.sim.with(|world| world.require(verdict));
        }
    }
    client.sim.with(|world| world.situations.count(Situation::ReadAnswered));
    Some(snapshot)
}

/// Each page comes from any replica that agrees to serve it.
fn read_partition(client: &Client, partition: usize, mut request: ReadRequest) -> Verdict {
    let mut read = Read::new(partition, request.read_op.clone());
    while !read.is_complete {
        let first = client.below(REPLICAS);
        let page = client.sim.with(|world| {
            let replicas = world.partitions[partition].replicas.iter().cycle().skip(first).take(REPLICAS);
            replicas
                .filter_map(|replica| {
                    replica.store.read_snapshot(replica.group, &request.borrowed(), Quota::UNLIMITED).ok()
                })
                .next()
        });
        ensure!(
            page.is_some(),
            Invariant,
            "no replica of partition {partition} is closed at {}",
            request.timestamp
        );
        let page = page.unwrap_or_default();
        request.after.clone_from(&page.resume);
        read.push(page);
    }
    client.sim.with(|world| world.history.audits.push((request.timestamp, read)));
    Ok(())
}

/// Whether a snapshot has all the versions that are due.
fn includes(
    history: &History,
    snapshot: Timestamp,
    why: &str,
    is_due: impl Fn(&Operation, Timestamp) -> bool,
) -> Verdict {
    for (id, operation) in history.operations.iter().enumerate() {
        let change = operation.single.as_ref().and_then(|single| single.outcome?.1);
        let has_version = !operation.mutations.is_empty()
            || change.is_some_and(|change| !matches!(change, Change::Unchanged | Change::ChangedSince));
        let Some(at) = operation.position.filter(|_| has_version).map(|position| position.0) else {
            continue;
        };
        ensure!(
            at < snapshot || !is_due(operation, at),
            RealTime,
            "a weak read at {snapshot} lacks operation {id} at {at}, which {why}"
        );
    }
    Ok(())
}
