//! Clients: single writes, transactions, strong reads and session reads, each at any node and by the database's name.

use std::collections::BTreeMap;

use kotoba_db_cluster::{
    graph::{
        Change, Cid, Command, GraphError, GraphOperation, NodeBlock, Operation, OperationDetails, Properties,
        RequestId, Value as Stored, mvcc::ReadResponse, read, transaction::staging,
    },
    placement::{
        PartitionId,
        database::{DEFAULT_NAME, DatabaseId, DatabaseStatus, Directory, normalize_name},
    },
    raft::Index,
    txn::{Coordinator, Outcome, Output, Timestamp},
};
use kotoba_error::{CONFLICT, ClusterError, UNKNOWN_OUTCOME};
use kotoba_isolation::{
    Environment as _, Transaction,
    commit::{CommitPlan, PreparedWrites},
    read_set::validation::ValidationReader,
    reader::{self, Blocks, PartitionRead, View},
    replay::may_retry,
};
use kotoba_jobs::{Jobs, Layout, Node as _};
use kotoba_query::{Map, Statement, Value};

use super::{
    World,
    cluster::seal_of,
    executor::{sleep, with},
    layout::{SimLayout, answer, in_session, sealed},
    network::NODES,
    node::Host,
    reference::{Effect, Graph, Key, Version},
};
use crate::{
    check::Verdict,
    choice::Topic,
    situations::Situation,
    trace::Kind,
    transactions::{
        cluster::{Response, intact},
        node::supervisor::Unlimited,
        workload::cypher::session::execute,
    },
};

pub(super) const NAMES: [&str; 4] = ["acme", "trial", DEFAULT_NAME, "other"];
/// The nodes that clients write: the first so many that are not erased.
pub(super) const KEYS: usize = 5;

pub(super) struct Client {
    id: u32,
    requests: u64,
}

/// What a client knows of its last single write.
struct Token {
    database: DatabaseId,
    partition: PartitionId,
    index: Index,
    key: Key,
    value: String,
}

pub(super) fn node_cid(key: Key) -> Cid {
    let block = NodeBlock { key: Some(key.to_string()), properties: first_properties(key) };
    Cid::of(&block.encode().expect("an integer is a valid value"))
}

fn first_properties(key: Key) -> Properties {
    [("k".to_owned(), Stored::Int(key as i64))].into()
}

fn fresh_value() -> String {
    format!("<{}>", with(World::next_serial))
}

pub(super) async fn work(id: u32) {
    let mut client = Client::new(id);
    while with(|world| world.has_faults) {
        client.think(with(|world| world.profile.think_time)).await;
        let (host, name) = (client.host(), client.name());
        host.run(client.operate(host, &name)).await;
    }
}

/// Reads every open database.
pub(super) async fn audit() {
    for (id, _) in with(|world| world.cluster.directory()).all().filter(|(_, database)| database.is_open()) {
        let read = async {
            Host(0).catch_up().await.ok()?;
            Jobs::on(&Host(0)).open(id, &|_| true).await.ok()??;
            read_all(&SimLayout::known(Host(0), id.home())?.current().await).await
        };
        let is_read = read.await.is_some();
        with(|world| {
            world.require(verdict!(is_read, Liveness, "database {id} cannot be read after the faults"));
        });
    }
}

impl Client {
    pub(super) fn new(id: u32) -> Self {
        Self { id, requests: 0 }
    }

    pub(super) async fn think(&self, longest: u64) {
        with(|world| world.choices.next_turn_of_client(self.id));
        sleep(longest - self.below(longest as usize) as u64).await;
    }

    pub(super) fn below(&self, bound: usize) -> usize {
        with(|world| world.choices.below(Topic::Client, self.id, bound as u64)) as usize
    }

    pub(super) fn host(&self) -> Host {
        Host(self.below(NODES))
    }

    pub(super) fn name(&self) -> String {
        let name = NAMES[[0, 0, 0, 1, 1, 2, 3][self.below(7)]];
        if self.below(8) == 7 { name.to_uppercase() } else { name.to_owned() }
    }

    pub(super) fn key(&self) -> Key {
        let nth = self.below(KEYS);
        with(|world| (0..).filter(|key| !world.reference.erasing.contains(key)).nth(nth)).unwrap_or_default()
    }

    /// Only one client lacks roles, in some databases.
    fn has_role(&self, database: DatabaseId) -> bool {
        self.id != 2 || database.0 % 3 != 2
    }

    /// Finds a database's current layout. Its name may be missing only if that was true at some time during the call.
    pub(super) async fn open(&self, host: Host, name: &str) -> Option<SimLayout> {
        let (begun, lower) = (with(|world| world.time), name.to_lowercase());
        let found = Jobs::on(&host).open_named(&normalize_name(name), &|id| self.has_role(id)).await.ok()?;
        let is_missing = |directory: &Directory| {
            directory.named(&lower).is_none_or(|id| {
                match directory.successor(id).filter(|(_, it)| it.is_committed) {
                    Some((successor, _)) => !self.has_role(successor),
                    None => !directory.is_open(id) || !self.has_role(id),
                }
            })
        };
        let verdict = |world: &World| match found {
            Some(id) => {
                verdict!(self.has_role(id), Invariant, "client {} has no role in database {id}", self.id)
            }
            None => verdict!(
                world.directories_since(begun).any(is_missing),
                RealTime,
                "{name} exists, and was not found"
            ),
        };
        with(|world| world.require(verdict(world)));
        Some(SimLayout::known(host, found?.home())?.current().await)
    }

    async fn operate(&mut self, host: Host, name: &str) -> Option<()> {
        let (begun, layout) = (with(|world| world.time), self.open(host, name).await?);
        match self.below(10) {
            0..4 => {
                let (key, value) = (self.key(), fresh_value());
                let (partition, index) = self.write(&layout, Effect::Set(key, value.clone())).await?;
                let token = Token { database: layout.database(), partition, index, key, value };
                // Each node has its own view of the directory.
                for _ in 0..self.below(3) {
                    sleep([0, 300, 1_500][self.below(3)]).await;
                    read_own_write(self.host(), &token).await;
                }
            }
            4 => _ = self.write(&layout, Effect::Create(self.key())).await?,
            5 => {
                let key = self.key();
                self.write(
                    &layout,
                    if self.below(2) == 0 { Effect::Create(key) } else { Effect::Delete(key) },
                )
                .await?;
            }
            6 | 7 => transact(&layout, self.key(), self.key(), self.below(2) == 0).await?,
            _ => read_all(&layout).await?,
        }
        with(|world| world.require(check_name(world, name, layout.database(), begun)));
        Some(())
    }

    /// Repeats a single write under one request id, in the layout that is current at any node. Returns where it has made a change.
    pub(super) async fn write(&mut self, layout: &SimLayout, effect: Effect) -> Option<(PartitionId, Index)> {
        self.requests += 1;
        let (Effect::Create(key) | Effect::Set(key, _) | Effect::Delete(key) | Effect::Link(key, ..)) =
            effect;
        let (cid, mut details) = (node_cid(key), OperationDetails::default());
        let operation = match &effect {
            Effect::Set(_, value) => Operation::UpdateNode {
                cid,
                properties: [("v".to_owned(), Stored::String(value.clone()))].into(),
            },
            Effect::Create(_) => {
                details.key = Some(key.to_string());
                Operation::CreateNode { properties: first_properties(key).into_iter().collect() }
            }
            Effect::Delete(_) | Effect::Link(..) => Operation::DeleteNode { cid },
        };
        let operation = GraphOperation::new(operation, details).expect("the operation is valid");
        let (request, session) = (RequestId(self.requests), format!("client {}", self.id));
        let entry =
            Command::execute(&session, request, request, operation).expect("the id is short").encode();
        let (serial, database, mut layout) = (with(World::next_serial), layout.database(), layout.clone());
        for _ in 0..8 {
            let (id, partition, entry, effect) =
                (layout.id, layout.partition_of(cid.digest()), entry.clone(), effect.clone());
            let serve = move |world: &mut World| match world.commit(id, partition, entry)? {
                Response::None | Response::Single(Err(GraphError::Locked { .. }), _) => Err(sealed()),
                Response::Single(Ok(receipt), report)
                    if matches!(report.change, Some(Change::Created | Change::Changed | Change::Deleted)) =>
                {
                    world.record(database, serial, report.number, true, [effect]);
                    Ok(Some((partition, receipt.index)))
                }
                _ => Ok(None),
            };
            if let Ok(written) = layout.host.send(serve).await {
                with(|world| world.situations.count(Situation::WriteAnswered));
                return written;
            }
            sleep([50, 400, 1_500][self.below(3)]).await;
            layout = SimLayout::known(self.host(), database.home())?.current().await;
        }
        None
    }
}

impl World {
    /// Notes that an operation has committed. Every later outcome of it must name the same timestamp.
    fn record(
        &mut self,
        database: DatabaseId,
        operation: u64,
        at: Timestamp,
        is_at_clock: bool,
        effects: impl IntoIterator<Item = Effect>,
    ) {
        if let Some(&first) = self.reference.commits.get(&operation) {
            let verdict = verdict!(
                first == at,
                ExactlyOnce,
                "operation {operation} committed at {first}, and again at {at}"
            );
            return self.require(verdict);
        }
        self.reference.commits.insert(operation, at);
        for effect in effects {
            self.log(Kind::Client, 0, format_args!("database {database} at {at}: {effect:?}"));
            let serial = self.next_serial();
            self.reference.of(database).versions.insert(Version { at, is_at_clock, serial, effect });
        }
    }
}

/// An operation succeeds only in a database that had its name at some time while it ran.
fn check_name(world: &World, name: &str, id: DatabaseId, begun: u64) -> Verdict {
    let had_name = |directory: &Directory| {
        directory.named(&name.to_lowercase()) == Some(id)
            && directory.get(id).is_some_and(|it| it.status != DatabaseStatus::Dropped)
    };
    ensure!(
        world.directories_since(begun).any(had_name),
        RealTime,
        "database {id} served a request for {name} after its drop"
    );
    Ok(())
}

/// A session read at a follower that applies no more than the token demands.
async fn read_own_write(host: Host, token: &Token) -> Option<()> {
    let layout = SimLayout::known(host, host_layout(host, token.database)?)?;
    let cid = node_cid(token.key);
    let partition = layout.partition_of(cid.digest());
    with(|world| {
        let lag = world.choices.one_of(Topic::ReadMode, 0, &[usize::MAX, usize::MAX, 3, 0]);
        let state = world.cluster.partition(layout.id, partition).ok()?;
        state.replicate(state.leader.applied().saturating_sub(lag));
        let applied = Index(state.follower.applied() as u64);
        seal_of(&state.follower).limit().allows_weak_read(applied, token.index).then_some(())?;
        if partition == token.partition {
            state.replicate(token.index.0 as usize);
            (state.follower.applied() as u64 >= token.index.0).then_some(())?;
        }
        let entity =
            intact(read::entity(&state.follower.store, state.follower.group, cid)).filter(|it| !it.deleted);
        let found = entity.and_then(|entity| entity.properties.get("v").cloned());
        let is_erased = world.reference.erasing.contains(&token.key);
        let own = world.reference.of(token.database).versions.iter().map(|version| &version.effect);
        let mut since = own
            .skip_while(|effect| effect.value() != Some(&token.value))
            .filter(|effect| effect.concerns(token.key));
        let is_recent = since.any(|effect| found == effect.value().cloned().map(Stored::String));
        let verdict = verdict!(
            is_recent || is_erased,
            SessionGuarantees,
            "a session wrote {}, and read {found:?}",
            token.value
        );
        world.require(verdict);
        Some(())
    })
}

fn host_layout(host: Host, database: DatabaseId) -> Option<kotoba_db_cluster::placement::database::LayoutId> {
    with(|world| Some(world.view(host.0).get(database)?.layout))
}

async fn query(transaction: &mut Transaction, text: &str, parameters: Map) -> Option<Vec<Vec<Value>>> {
    let statement = Statement::parse(text).expect("the statement is valid");
    transaction.begin_statement(&statement).await.ok()?;
    let (rows, _) = execute(&statement, &mut *transaction, &parameters).await.ok()?;
    transaction.end_statement();
    Some(rows)
}

async fn read_all(layout: &SimLayout) -> Option<()> {
    let database = layout.database();
    let due = with(|world| world.reference.of(database).versions.last().map(|version| version.at));
    let mut reader = layout.reader(layout.timestamp().await.ok()?);
    let mut graph = Graph::default();
    for row in
        query(&mut reader, "MATCH (a) OPTIONAL MATCH (a)-[r]->(b) RETURN a.k, a.v, b.k, r.v", Map::new())
            .await?
    {
        let key = |value: &Value| if let Value::Integer(key) = value { Some(*key as Key) } else { None };
        let text =
            |value: &Value| if let Value::String(text) = value { Some(text.to_string()) } else { None };
        let source = key(&row[0]).expect("every node has a key");
        graph.nodes.insert(source, text(&row[1]));
        graph.edges.extend(key(&row[2]).zip(text(&row[3])).map(|(target, value)| (source, target, value)));
    }
    with(|world| {
        world.situations.count(Situation::ReadAnswered);
        let verdict = world.reference.check_read(database, reader.timestamp(), due, graph);
        world.require(verdict);
    });
    Some(())
}

/// Updates two nodes, or links them, as an auto-commit statement.
pub(super) async fn transact(layout: &SimLayout, first: Key, second: Key, links: bool) -> Option<()> {
    let (operation, [one, other]) = (with(World::next_serial), [(); 2].map(|()| fresh_value()));
    let (write, effects) = match links {
        true => ("CREATE (a)-[:R {v: $one}]->(b)", vec![Effect::Link(first, second, one.clone())]),
        false => (
            "SET a.v = $one, b.v = $other",
            vec![Effect::Set(first, one.clone()), Effect::Set(second, other.clone())],
        ),
    };
    let [first, second] = [first, second].map(|key| Value::Integer(key as i64));
    let [one, other] = [one, other].map(|value| Value::String(value.into()));
    let parameters = [("a", first), ("b", second), ("one", one), ("other", other)]
        .map(|(name, value)| (name.into(), value));
    let text = format!("MATCH (a {{k: $a}}), (b {{k: $b}}) {write}");
    for _ in 0..3 {
        let mut transaction = layout.begin(layout.timestamp().await.ok()?);
        query(&mut transaction, &text, parameters.clone().into()).await?;
        transaction.finish(false).await.ok()?.then_some(())?;
        let PreparedWrites { writes, header, .. } = transaction.prepare().await.ok()?;
        match commit(layout, transaction.plan(writes, header).await.ok()?, operation, &effects).await {
            Some(true) => return Some(()),
            Some(false) => may_retry(CONFLICT).then_some(())?,
            None => may_retry(UNKNOWN_OUTCOME).then_some(())?,
        }
    }
    None
}

/// Returns whether it has committed. Its coordinator gives up at the first request that fails, and then does not know.
async fn commit(layout: &SimLayout, plan: CommitPlan, operation: u64, effects: &[Effect]) -> Option<bool> {
    let (plan, rules) = plan.coordinate(|| false);
    let (mut coordinator, mut requests) = (Coordinator::with_staging(plan, &staging()), BTreeMap::new());
    let (id, database, mut allocated, mut decision) = (layout.id, layout.database(), None, None);
    while let Some(output) = coordinator.poll_output() {
        match output {
            Output::Propose(request) => {
                let serial = *requests.entry(request.number).or_insert_with(|| with(World::next_serial));
                let entry = in_session(serial, &rules.header_of(&request.entry), &request.entry);
                let (partition, effects, commits) =
                    (reader::partition_of(request.to).ok()?, effects.to_vec(), request.entry.is_commit());
                let serve = move |world: &mut World| {
                    let outcome = answer(&world.commit(id, partition, entry)?)?;
                    if let (Outcome::Committed(at) | Outcome::Decided(Some(at)), true) = (outcome, commits) {
                        world.record(database, operation, at, allocated != Some(at), effects);
                    }
                    Ok(outcome)
                };
                let is_last_try = with(|world| world.fault(Topic::Client, 300));
                let outcome =
                    if is_last_try { layout.host.send(serve).await } else { layout.host.call(serve).await };
                coordinator.on_outcome(request.number, outcome.ok()?);
            }
            Output::AllocateTimestamp => {
                coordinator.on_timestamp(*allocated.insert(layout.timestamp().await.ok()?));
            }
            Output::Validate(timestamp) => {
                let mut validator = Validator { layout, timestamp, attempt: rules.attempt() };
                let is_valid = rules.validate(coordinator.validated_by_entry(), &mut validator, || ()).await;
                coordinator.on_validated(is_valid == Ok(true));
            }
            Output::Answer(answer) => decision = decision.or(answer),
        }
    }
    decision.inspect(|_| with(|world| world.situations.count(Situation::TransactionCommitted)));
    Some(decision.is_some())
}

struct Validator<'a> {
    layout: &'a SimLayout,
    timestamp: Timestamp,
    attempt: kotoba_db_cluster::txn::Attempt,
}

impl ValidationReader for Validator<'_> {
    async fn read(&mut self, requests: &[PartitionRead]) -> Result<Vec<ReadResponse>, ClusterError> {
        let (supervisor, admitted) = (&Unlimited::default(), &mut Default::default());
        let view = View { supervisor, timestamp: self.timestamp, committing: Some(self.attempt), admitted };
        reader::read(self.layout, requests, view, Blocks::Unread).await
    }
}
