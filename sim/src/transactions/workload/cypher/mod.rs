//! Cypher on the production transaction, under the faults of the protocol's runs.
//!
//! | module | role |
//! |---|---|
//! | `statements` | draws statements that are likely to conflict |
//! | `session` | runs a transaction as a node does: with restarts and replays |
//! | `schema`, `key_history` | create and drop a unique key, and check when it is enforced |
//! | `shared_reads` | readers that share a snapshot on a single node |
//! | `environment` | what the transaction asks for, as requests that its client's task serves |
//! | `memory` | refuses memory reservations |
//! | `builder`, `index` | advance the projection and the search indexes |
//! | `pairs` | a workload without faults: one write during each transaction |
//! | `reference` | replays all transactions serially, on a graph without versions or indexes |

mod builder;
mod environment;
mod index;
mod key_history;
mod memory;
pub(crate) mod pairs;
pub(crate) mod reference;
mod schema;
mod session;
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
    environment::SharedNode,
    key_history::KeyHistory,
    reference::Record,
    schema::SchemaClient,
    statements::{KEYED_NODES, Query, Theme},
};
use super::{client::Client, constraints, settle, single};
use crate::{
    check::{Check, Violation},
    transactions::{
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
    theme: Theme,
    skips_unchanged_writes: bool,
    /// Parsed statements keep their plans.
    statements: RefCell<BTreeMap<Rc<str>, Arc<Statement>>>,
    records: RefCell<BTreeMap<OperationId, Record>>,
    key_history: RefCell<KeyHistory>,
    last_id: Cell<i64>,
}

impl Run {
    fn start(operator: &Client, theme: Theme) -> Rc<Self> {
        let (sim, profile) = (&operator.sim, operator.sim.with(|world| world.profile));
        let run = Rc::new(Self {
            node: SharedNode::new(profile.partitions as u32),
            theme,
            skips_unchanged_writes: operator.chance(500),
            statements: RefCell::default(),
            records: RefCell::default(),
            key_history: RefCell::default(),
            last_id: Cell::new(KEYED_NODES.into()),
        });
        sim.spawn(|sim| builder::run(Client::new(&sim, profile.clients + 1), run.node.clone()));
        run
    }
}

pub(crate) async fn run(sim: Sim) {
    let profile = sim.with(|world| world.profile);
    let operator = Client::new(&sim, profile.clients);
    let theme = operator.one_of(&statements::THEMES);
    let run = Run::start(&operator, theme);
    load(&operator, &run).await;
    sim.with(World::enable_faults);
    sim.spawn(faults::run);
    sim.spawn(upgrade::run);
    let mut tasks = Vec::from_iter(
        (0..profile.clients).map(|id| sim.spawn(|sim| work(Client::new(&sim, id), Rc::clone(&run)))),
    );
    if theme.has_unique_key && operator.chance(600) {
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
    settle(&sim).await;
    operator.next_turn();
    let audit =
        [statements::DUMP[0], statements::DUMP[1], operator.one_of(theme.reads), statements::UNRELATED_WRITE];
    let has_committed =
        session::transact(&operator, &run, &audit.map(|text| run.query(&operator, text))).await;
    let schema = SchemaClient { client: &operator, run: &run }.audit().await;
    sim.with(|world| {
        world.require(schema);
        let keys = run.key_history.take();
        let key_uses = keys.uses(&world.history).into_iter().map(|(position, _)| position).collect();
        let verdict = reference::check(&world.history, &run.records.borrow(), key_uses)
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
    if run.theme.has_unique_key && client.chance(700) {
        SchemaClient { client, run }.toggle_key().await;
    }
    for id in 0..KEYED_NODES {
        write_single(client, run, id, true).await;
    }
    let nodes = std::iter::repeat_n(statements::CREATE, client.one_of(&[1, 3, 6]));
    let texts = nodes.chain(std::iter::repeat_n(statements::LINK, client.one_of(&[1, 4])));
    session::transact(client, run, &Vec::from_iter(texts.map(|text| run.query(client, text)))).await;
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
        if client.chance(run.theme.single_writes) {
            sim.timeout(write_single(
                &client,
                &run,
                client.below(KEYED_NODES.into()) as u8,
                client.chance(600),
            ))
            .await;
        } else {
            sim.timeout(session::transact(&client, &run, &run.transaction(&client))).await;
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
    run.records.borrow_mut().insert(
        operation,
        Record { steps: vec![(Query::of_single_write(id, creates), None)], ..Record::default() },
    );
    single::execute(client, node, if creates { Action::Create(origin) } else { Action::Delete }).await;
}
