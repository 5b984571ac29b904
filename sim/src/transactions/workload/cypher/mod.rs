//! Cypher on the production transaction, under the faults of the protocol's runs.
//!
//! | module | role |
//! |---|---|
//! | `statements` | draws transactions |
//! | `conflicts` | writes against what an open transaction has read or written |
//! | `session` | runs a transaction as a node does: with restarts and replays |
//! | `schema`, `key_history` | create and drop a unique key, and check when it is enforced |
//! | `shared_reads` | readers that share a snapshot on a single node |
//! | `environment` | what the transaction asks for, as requests that its client's task serves |
//! | `memory` | refuses memory reservations |
//! | `builder`, `index` | advance the projection and the search indexes |
//! | `pairs` | a workload without faults: one write during each transaction |
//! | `records` | hands the history to the serial replay |

mod builder;
mod conflicts;
mod environment;
mod index;
mod key_history;
mod memory;
pub(crate) mod pairs;
mod records;
mod schema;
pub(crate) mod session;
mod shared_reads;
mod statements;

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
    sync::Arc,
};

use kotoba_query::Statement;

use self::{
    environment::SharedNode, key_history::KeyHistory, records::Record, schema::SchemaClient,
    statements::KEYED_NODES,
};
use super::{client::Client, constraints, settle, single};
use crate::{
    check::{Check, Violation},
    serial::{
        self,
        generator::Repertoire,
        graph::{Entity, Graph, ID, Id, Value},
        pattern::Element,
        single::SingleWrite,
        statement::{
            Projection,
            Statement::{Read, Write},
        },
    },
    transactions::{
        checker,
        data::{Content, Origin, Scalar},
        executor::Sim,
        faults,
        history::{Action, OperationId},
        node::upgrade,
        profile::Topology,
        world::World,
    },
};

/// Transactions of each client.
const TRANSACTIONS: u32 = 6;

/// What the clients of a run share.
struct Run {
    node: SharedNode,
    repertoire: Repertoire,
    /// A run is short, so it keeps one focus.
    focus: u64,
    has_searches: bool,
    /// A dedicated client creates and drops the unique key. Otherwise any client may.
    has_schema_client: bool,
    /// Per thousand operations.
    single_writes: u32,
    skips_unchanged_writes: bool,
    /// Parsed statements keep their plans.
    statements: RefCell<BTreeMap<Rc<str>, Arc<Statement>>>,
    records: RefCell<BTreeMap<OperationId, Record>>,
    key_history: RefCell<KeyHistory>,
    operations: Cell<Id>,
    /// The acknowledged writes, in the order of their replies. It only guides the draws.
    graph: RefCell<Graph>,
    /// Conflicting writes are injected, which must not happen during the load or the audit.
    is_contended: Cell<bool>,
    /// The statements after which a transaction has gone on, the latest last.
    contended: RefCell<Vec<serial::statement::Statement>>,
}

impl Run {
    fn start(operator: &Client) -> Rc<Self> {
        let (sim, profile) = (&operator.sim, operator.sim.with(|world| world.profile));
        let (swarm, has_constraints) = (operator.below(1 << 32) as u64, operator.chance(200));
        let has_searches = !has_constraints && operator.chance(200);
        // Seeks by a unique key take hints from a stale projection.
        let no_wait_permille =
            if operator.chance(if has_constraints { 700 } else { 100 }) { 800 } else { 100 };
        let has_one_label = has_constraints || has_searches;
        let run = Rc::new(Self {
            node: SharedNode::new(profile.partitions as u32, no_wait_permille),
            repertoire: Repertoire { swarm, has_constraints, has_one_label, ..Repertoire::default() },
            focus: operator.below(1 << 16) as u64,
            has_searches,
            has_schema_client: has_constraints && operator.chance(500),
            single_writes: operator.one_of(&[0, 0, 100, 300]),
            skips_unchanged_writes: operator.chance(500),
            statements: RefCell::default(),
            records: RefCell::default(),
            key_history: RefCell::default(),
            operations: Cell::default(),
            graph: RefCell::default(),
            is_contended: Cell::default(),
            contended: RefCell::default(),
        });
        sim.spawn(|sim| builder::run(Client::new(&sim, profile.clients + 1), run.node.clone()));
        run
    }
}

pub(crate) async fn run(sim: Sim) {
    let profile = sim.with(|world| world.profile);
    let operator = Client::new(&sim, profile.clients);
    let run = Run::start(&operator);
    load(&operator, &run).await;
    sim.with(World::enable_faults);
    run.is_contended.set(true);
    sim.spawn(faults::run);
    sim.spawn(upgrade::run);
    let mut tasks = Vec::from_iter(
        (0..profile.clients).map(|id| sim.spawn(|sim| work(Client::new(&sim, id), Rc::clone(&run)))),
    );
    if run.has_schema_client {
        let client = Client::new(&sim, profile.clients + 2);
        tasks.push(sim.spawn(|_| schema::change_repeatedly(client, Rc::clone(&run))));
    }
    if profile.topology == Topology::SingleNode && operator.chance(300) {
        let shared = Rc::default();
        for id in [profile.clients + 3, profile.clients + 4] {
            sim.spawn(|sim| {
                shared_reads::repeat(Client::new(&sim, id), run.node.clone(), Rc::clone(&shared))
            });
        }
    }
    while tasks.iter().any(|task| task.get().is_none()) {
        sim.sleep(100).await;
    }
    sim.with(|world| world.faults_until = world.faults_until.min(world.time));
    run.is_contended.set(false);
    settle(&sim).await;
    operator.next_turn();
    if !run.has_schema_client {
        // A client may have timed out in the middle of a change.
        SchemaClient { client: &operator, run: &run }.resume().await;
    }
    let audit = run.draw(&operator, |generator| {
        // The first two reads return the whole graph.
        let reads = generator.audit().into_iter().enumerate();
        let reads = reads.filter(|(at, read)| {
            *at < 2 || generator.one_in(if matches!(read, Read(_, Projection::Count)) { 2 } else { 8 })
        });
        let mut statements = Vec::from_iter(reads.map(|(_, read)| read));
        statements.extend((0..3).filter_map(|_| run.earlier_read(generator)));
        statements.extend([generator.read(), Write(generator.blind_write(1), false)]);
        statements
    });
    let has_committed = session::transact(&operator, &run, &audit).await;
    let schema = SchemaClient { client: &operator, run: &run }.audit().await;
    sim.with(|world| {
        world.require(schema);
        let keys = run.key_history.take();
        let key_uses = keys.uses(&world.history).into_iter().map(|(position, _)| position);
        let verdict = checker::replies(&world.history)
            .and_then(|()| records::check(&world.history, &run.records.borrow(), key_uses))
            .and_then(|()| checker::admissions(&world.history))
            .and_then(|()| keys.check(&world.history));
        world.require(verdict);
        // Aborting everything would pass that check.
        world.require(
            has_committed.then_some(()).ok_or_else(|| {
                Violation::new(Check::Liveness, "a transaction that ran alone did not commit")
            }),
        );
    });
}

async fn load(client: &Client, run: &Run) {
    let has_key = run.repertoire.has_constraints && client.chance(700);
    if has_key {
        SchemaClient { client, run }.toggle_key().await;
    }
    for id in 0..KEYED_NODES {
        write_single(client, run, id, true).await;
    }
    // Several nodes of one focus would break the key.
    let nodes = if has_key { 1 } else { client.one_of(&[2, 2, 3, 3, 3, 6, 6, 40]) };
    session::transact(
        client,
        run,
        &run.draw(client, |generator| vec![Write(generator.create(nodes), false)]),
    )
    .await;
    let links = run.draw(client, |generator| {
        let links = (0..client.one_of(&[2, 4])).filter_map(|_| generator.connect());
        let mut statements = Vec::from_iter(links.map(|link| Write(link, false)));
        let index = generator.search_index();
        statements.extend((0..2).filter(|_| run.has_searches).map(|_| generator.indexed_write(index)));
        statements
    });
    session::transact(client, run, &links).await;
}

async fn work(client: Client, run: Rc<Run>) {
    let (sim, think_time) = (&client.sim, client.sim.with(|world| world.profile.think_time));
    for _ in 0..TRANSACTIONS {
        client.next_turn();
        // The first choice is to do nothing, so that shrinking removes transactions.
        if !client.chance(950) {
            continue;
        }
        sim.sleep(client.below(think_time.min(1_000) as usize + 1) as u64).await;
        if client.chance(run.single_writes) {
            sim.timeout(write_single(
                &client,
                &run,
                client.below(KEYED_NODES.into()) as u8,
                client.chance(600),
            ))
            .await;
        } else {
            let queries = run.draw(&client, |generator| run.transaction(generator));
            sim.timeout(session::transact(&client, &run, &queries)).await;
        }
    }
}

/// Creates or deletes a node outside a transaction. A deletion leaves no version of its edges, and it comes back in a new generation.
async fn write_single(client: &Client, run: &Run, id: u8, creates: bool) {
    let content = Content { labels: ["B"].into(), properties: [("id", Scalar::Int(id))].into() };
    let origin = Origin { key: Some(id.to_string()), ends: None, content };
    let partition = run.node.partition_of(origin.identity().digest()).0 as usize;
    let (node, operation) = client
        .sim
        .with(|world| (world.directory.insert(origin.clone(), partition), world.history.operations.len()));
    let write = match creates {
        true => SingleWrite::CreateNode(Entity::labelled("B").with(ID, Value::Integer(id.into()))),
        false => SingleWrite::DeleteNode(Element { id: id.into(), cid: node.to_string() }),
    };
    write.run(&mut run.graph.borrow_mut(), 0);
    run.records.borrow_mut().insert(operation, Record::Single(write));
    single::execute(client, node, if creates { Action::Create(origin) } else { Action::Delete }).await;
}
