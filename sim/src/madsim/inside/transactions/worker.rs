//! One client: draws an operation, runs it and writes it into the journal.

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use kotoba_db_cluster::{
    Bookmark, QueryOptions,
    client::{Client, Statements},
    error::{ClusterError, ErrorCode},
};
use madsim::time::{sleep, timeout};

use super::{
    super::{
        clients::now,
        load::Load,
        profile::Profile,
        random::SharedChooser,
        scenario::Run,
        swarm::{Feature, Picker},
    },
    convert,
    journal::{Call, Journal, Mode, Phase, Request},
    lock, schema, singles,
};
use crate::{
    check::Check,
    choice::Topic,
    history::{TrueTime, nanos},
    serial::{
        generator::{self, Known, Repertoire, Theme},
        graph::Id,
        history::{Ending, Promise, Step},
        statement::{Statement, Write},
    },
};

/// Longer than a node's own deadlines, so that its errors arrive.
pub(super) const WAIT_TIMEOUT: Duration = Duration::from_secs(12);
/// Operations that share a focus.
const FOCUS_OPERATIONS: Id = 10;
/// Operations between two audits, which also refresh the known entities.
const AUDIT_EVERY: Id = 32;

pub(super) type Generator = generator::Generator<Box<dyn FnMut(u64) -> u64 + Send + Sync>>;

#[derive(Clone)]
pub(super) struct Worker {
    pub(super) number: u8,
    pub(super) client: Client,
    pub(super) random: SharedChooser,
    pub(super) profile: Profile,
    repertoire: Repertoire,
    journal: Arc<Mutex<Journal>>,
}

/// An operation under way.
pub(super) struct Turn {
    pub(super) id: Id,
    pub(super) begun: TrueTime,
    pub(super) generator: Generator,
    patience: Duration,
    steps: Vec<Step>,
    /// Its own, or else the last that any worker has committed.
    last_write: Option<Write>,
    /// The entities in its results.
    found: Known,
    journal: Arc<Mutex<Journal>>,
}

/// A statement to come. It is drawn when it is due, and so can name what the transaction has created.
#[derive(Clone)]
#[expect(clippy::large_enum_variant, reason = "a plan has few statements")]
pub(super) enum Planned {
    Read,
    Write,
    UnrelatedWrite,
    Given(Statement),
}

impl Worker {
    pub(super) fn new(number: u8, client: Client, run: &Run, journal: &Arc<Mutex<Journal>>) -> Self {
        let has = |feature| run.profile.swarm.has(feature);
        let repertoire = Repertoire {
            swarm: run.random.with(|choices| Picker(choices).below("statements", 1 << 32)),
            has_constraints: run.profile.swarm.has(Feature::Constraints),
            constrains_relationships: has(Feature::Constraints) && has(Feature::RelationshipConstraints),
            has_numeric_ids: has(Feature::NumericIds),
            has_one_label: false,
        };
        Self {
            number,
            client,
            random: run.random.clone(),
            profile: run.profile.clone(),
            repertoire,
            journal: Arc::clone(journal),
        }
    }

    pub(super) fn journal(&self) -> MutexGuard<'_, Journal> {
        lock(&self.journal)
    }

    pub(super) fn below(&self, bound: u64) -> u64 {
        self.random.below(Topic::Client, self.number.into(), bound)
    }

    async fn pause(&self, millis_max: u64) {
        sleep(Duration::from_millis(1 + self.below(millis_max))).await;
    }

    pub(super) fn begin_turn(&self) -> Turn {
        let (mut journal, worker) = (self.journal(), self.clone());
        if journal.operations % FOCUS_OPERATIONS == 0 {
            journal.focus = self.below(1 << 16);
        }
        journal.operations += 1;
        let id = journal.operations;
        let generator = Generator::new(
            Box::new(move |bound| worker.below(bound)),
            self.repertoire,
            journal.focus,
            id,
            journal.known.clone(),
        );
        Turn {
            id,
            begun: now(),
            generator,
            patience: WAIT_TIMEOUT,
            steps: Vec::new(),
            last_write: journal.last_write.clone(),
            found: Known::default(),
            journal: Arc::clone(&self.journal),
        }
    }

    pub(super) fn has(&self, feature: Feature) -> bool {
        self.profile.swarm.has(feature)
    }

    /// Runs the operations that the load admits.
    pub(super) async fn work(self, load: Load) {
        while load.admit().await {
            self.take_turn().await;
        }
    }

    pub(super) async fn work_for(self, turns: u32) {
        for _ in 0..turns {
            self.take_turn().await;
        }
    }

    async fn take_turn(&self) {
        self.random.with(|choices| choices.next_turn_of_client(self.number.into()));
        let phase = self.journal().phase;
        match phase {
            // The previous commit's intents must be gone.
            Phase::Solo => sleep(Duration::from_millis(100)).await,
            _ => self.pause(10).await,
        }
        if self.journal().commits_owed > 0 {
            let committed = self.write_blindly(3, WAIT_TIMEOUT).await;
            let mut journal = self.journal();
            journal.commits_owed = journal.commits_owed.saturating_sub(committed.into());
        } else if self.below(64) != 0 {
            // The default choice is to do nothing, so that shrinking takes operations out.
            self.operate(&mut self.begin_turn(), phase).await;
        }
    }

    /// Reads while no load is offered, long enough for its node to fence the graph.
    pub(super) async fn read_quiet_graph(self) {
        self.journal().count("quiet-graphs-read");
        for _ in 0..3 + self.below(3) {
            sleep(Duration::from_millis(20 + self.below(100))).await;
            self.run(WAIT_TIMEOUT, Generator::read).await;
        }
    }

    async fn operate(&self, turn: &mut Turn, phase: Phase) {
        let is_about_constraints = turn.generator.theme() == Theme::Constraints;
        if turn.id % AUDIT_EVERY == 0 {
            return self.audit(turn, 6).await;
        }
        let may_change_schema = matches!(phase, Phase::Faults | Phase::WarmUp);
        if may_change_schema && is_about_constraints && turn.generator.one_in(6) {
            return self.change_schema(turn).await;
        }
        let has_searches = self.has(Feature::Searches);
        let rival = self.journal().last_statement.clone().filter(|_| self.has(Feature::Interference));
        if let Some(rival) = rival.filter(|_| turn.generator.one_in(3)) {
            let plan = vec![Planned::Given(turn.generator.write_against(&rival))];
            self.journal().count("transactions-interfered-with");
            self.transact(turn, Mode::AutoCommit, plan).await;
            return;
        }
        if self.has(Feature::SingleOperations) && turn.generator.one_in(2) {
            if self.has(Feature::Constraints) && is_about_constraints && turn.generator.one_in(3) {
                return singles::compete(self, turn).await;
            }
            return singles::write(self, turn).await;
        }
        if self.has(Feature::WeakReads) && turn.id > 3 && turn.generator.one_in(4) {
            return self.read_weakly(turn).await;
        }
        if has_searches && turn.id > 3 && turn.generator.one_in(2) {
            return self.search(turn).await;
        }
        let (read, write, unrelated) = (|| Planned::Read, || Planned::Write, || Planned::UnrelatedWrite);
        let (mode, plan) = match turn.generator.alternative("plan", &[4, 8, 2, 1, 2, 2, 2, 3, 1, 1, 1]) {
            _ if turn.id <= 3 => {
                (Mode::AutoCommit, vec![Planned::Given(Statement::Write(turn.generator.create(2), true))])
            }
            _ if turn.generator.one_in(3) => (Mode::AutoCommit, vec![write()]),
            _ if turn.generator.one_in(2) => {
                let returns = turn.generator.one_in(2);
                (
                    Mode::AutoCommit,
                    vec![Planned::Given(Statement::Write(turn.generator.point_write(), returns))],
                )
            }
            0 => (Mode::AutoCommit, vec![read()]),
            1 => (Mode::Explicit, vec![read(), unrelated()]),
            2 => (Mode::Explicit, vec![unrelated(), read()]),
            3 => (Mode::Explicit, vec![read(), read(), unrelated()]),
            4 => (Mode::Explicit, vec![read(), write()]),
            5 => (Mode::Explicit, vec![Planned::Given(Statement::Write(turn.generator.write(), false))]),
            6 => (Mode::Explicit, vec![write(), write()]),
            7 => (Mode::Explicit, vec![write(), read(), write(), read()]),
            8 => {
                let mut plan =
                    vec![Planned::Given(Statement::Write(turn.generator.create(3), true)), write()];
                // `db.labels()` still lists a label that the transaction itself has removed.
                let reads =
                    turn.generator.audit().into_iter().filter(|read| !matches!(read, Statement::Labels));
                plan.extend(reads.filter(|_| turn.generator.one_in(3)).map(Planned::Given));
                (Mode::RolledBack, plan)
            }
            9 => (Mode::RolledBack, vec![write(), read(), write(), read(), write(), write(), read(), read()]),
            _ => (Mode::Batches, Vec::new()),
        };
        let committed = self.transact(turn, mode, plan).await;
        // A secondary partition may still hold the intent.
        if committed && self.has(Feature::SingleOperations) && turn.generator.one_in(2) {
            singles::read(self, turn).await;
        }
    }

    /// Creates or drops a constraint. Half of the creations race with the first write that breaks it.
    async fn change_schema(&self, turn: &mut Turn) {
        let constraint = turn.generator.schema_constraint();
        let races = !self.journal().schema.has(constraint) && turn.generator.one_in(2);
        let Some(writes) = turn.generator.violation(constraint).filter(|_| races) else {
            return schema::change(self, constraint).await;
        };
        let [clears, breaks] = writes.map(|write| Statement::Write(write, false));
        self.run(WAIT_TIMEOUT, |_| clears.clone()).await;
        let changing = async {
            self.pause(30).await;
            schema::change(self, constraint).await;
        };
        if tokio::join!(self.run(WAIT_TIMEOUT, |_| breaks), changing).0 {
            // The checker sees a constraint broken only at a transaction that began after its creation.
            self.run(WAIT_TIMEOUT, Generator::read).await;
            self.run(WAIT_TIMEOUT, |_| clears).await;
        }
    }

    /// Searches and changes indexed values, in snapshots that others overtake.
    async fn search(&self, turn: &mut Turn) {
        let generator = &mut turn.generator;
        let index = generator.search_index();
        let [search, again, write] =
            [generator.search(), generator.search(), generator.indexed_write(index)].map(Planned::Given);
        let (mode, plan) = match generator.below(8) {
            0 => (Mode::AutoCommit, vec![search]),
            1 | 2 => (Mode::AutoCommit, vec![write]),
            3 => (Mode::Explicit, vec![write, search]),
            4 | 5 => (Mode::Explicit, vec![search, Planned::UnrelatedWrite]),
            6 => (Mode::Explicit, vec![search, again]),
            _ => (Mode::Explicit, vec![write, search, Planned::Write, again]),
        };
        self.transact(turn, mode, plan).await;
    }

    /// Reads one snapshot by several access paths: one in `stride` of them, beside the two scans.
    pub(super) async fn audit(&self, turn: &mut Turn, stride: u64) {
        let reads = turn.generator.audit().into_iter().enumerate();
        let plan = reads
            .filter(|(at, _)| *at < 2 || turn.generator.one_in(stride))
            .map(|(_, read)| Planned::Given(read))
            .collect();
        if self.transact(turn, Mode::Explicit, plan).await {
            let mut journal = self.journal();
            journal.count("snapshots-audited");
            let Journal { known, discovered, .. } = &mut *journal;
            known.nodes.retain(|id, _| turn.found.nodes.contains_key(id) || discovered[id] > turn.begun);
            known
                .relationships
                .retain(|id, _| turn.found.relationships.contains_key(id) || discovered[id] > turn.begun);
        }
    }

    /// Runs a session or eventual transaction of one or several statements.
    async fn read_weakly(&self, turn: &mut Turn) {
        let (options, session) = match turn.generator.below(4) {
            0 => (QueryOptions::eventual(None), None),
            1 => (QueryOptions::eventual(Some(Duration::from_millis(turn.generator.below(400)))), None),
            _ => (QueryOptions::session(Bookmark::default()), Some(self.number)),
        };
        self.read_with(turn, options, session).await;
    }

    /// `session` is this client at the session level.
    pub(super) async fn read_with(&self, turn: &mut Turn, options: QueryOptions, session: Option<u8>) {
        let statements = 1 + turn.generator.below(3);
        let reading = async {
            let mut node = self.client.statements_with(options).await?;
            let asked = now();
            if statements > 1 {
                node.begin().await?;
            }
            turn.run(&mut node, vec![Planned::Read; statements as usize]).await?;
            Ok((asked, node.freshness().age))
        };
        match within(WAIT_TIMEOUT, reading).await {
            Ok((asked, age)) => {
                if options.max_staleness.is_some_and(|bound| age.is_none_or(|age| age > bound)) {
                    self.journal().fail(
                        Check::RealTime,
                        format!("operation {} is {age:?} old, with {options:?}", turn.id),
                    );
                }
                // A node's clock may run slow.
                let complete_at = age.map_or(0, |age| asked.saturating_sub(nanos(age + age / 4)));
                let steps = std::mem::take(&mut turn.steps);
                self.journal().count("weak-reads-replayed");
                self.record(turn, Request::WeakRead(steps, Promise { complete_at, session }));
            }
            Err(error) => {
                _ = self.journal().ending_of(&format!("operation {} with {options:?}", turn.id), &error);
            }
        }
    }

    /// Runs one auto-commit statement. Returns whether it was acknowledged.
    pub(super) async fn run(
        &self,
        patience: Duration,
        draw: impl FnOnce(&mut Generator) -> Statement,
    ) -> bool {
        let mut turn = Turn { patience, ..self.begin_turn() };
        let plan = vec![Planned::Given(draw(&mut turn.generator))];
        self.transact(&mut turn, Mode::AutoCommit, plan).await
    }

    pub(super) async fn write_blindly(&self, nodes: usize, patience: Duration) -> bool {
        self.run(patience, |generator| Statement::Write(generator.blind_write(nodes), false)).await
    }

    /// Returns whether the transaction was acknowledged.
    pub(super) async fn transact(&self, turn: &mut Turn, mode: Mode, plan: Vec<Planned>) -> bool {
        let outcome = within(turn.patience, self.converse(turn, mode, plan)).await;
        let steps = std::mem::take(&mut turn.steps);
        let describe = || {
            format!(
                "operation {} {mode:?} {:?}",
                turn.id,
                steps.iter().map(|(it, _)| it.cypher()).collect::<Vec<_>>()
            )
        };
        tracing::debug!(target: "kotoba_sim", "{}..{} worker {}: {}: {outcome:?}", turn.begun, now(), self.number, describe());
        let ending = match outcome {
            Err(error) => self.journal().ending_of(&describe(), &error),
            Ok(()) if mode == Mode::RolledBack => Ending::Aborted,
            Ok(()) => Ending::Committed,
        };
        if ending == Ending::Committed {
            self.publish(&turn.found);
            self.forget_deleted(&steps);
            if steps.iter().any(|(statement, _)| matches!(statement, Statement::Write(..))) {
                self.journal().last_write.clone_from(&turn.last_write);
            }
            for (statement, _) in &steps {
                self.journal().count(if mode == Mode::Batches {
                    "batches-committed"
                } else {
                    situation(statement)
                });
            }
        }
        self.record(turn, Request::Transaction(mode, steps, ending));
        if matches!(ending, Ending::Aborted | Ending::Unknown) {
            self.pause(50).await;
        }
        ending == Ending::Committed
    }

    pub(super) fn record(&self, turn: &Turn, request: Request) {
        self.journal().calls.push(Call {
            id: turn.id,
            client: self.number,
            begun: turn.begun,
            ended: now(),
            request,
        });
    }

    /// Later operations would mostly miss the entities that a transaction has deleted. A few are to try.
    fn forget_deleted(&self, steps: &[Step]) {
        let deletions = steps
            .iter()
            .filter(|(statement, _)| matches!(statement, Statement::Write(Write::Delete { .. }, _)));
        let rows = deletions.flat_map(|(_, output)| output.iter().flat_map(|output| &output.rows));
        for id in rows.filter_map(|row| row.parse().ok()).filter(|_| self.below(4) > 0) {
            let known = &mut self.journal().known;
            known.nodes.remove(&id);
            known.relationships.remove(&id);
        }
    }

    /// Tells all workers of committed entities.
    pub(super) fn publish(&self, found: &Known) {
        let mut journal = self.journal();
        for id in found.nodes.keys().chain(found.relationships.keys()) {
            journal.discovered.entry(*id).or_insert_with(now);
        }
        for (id, numeric) in &found.numeric_ids {
            if let Some(other) =
                journal.known.numeric_ids.insert(*id, *numeric).filter(|other| other != numeric)
            {
                journal
                    .fail(Check::Invariant, format!("entity {id} has the numeric ids {other} and {numeric}"));
            }
        }
        let mut owners = std::collections::BTreeMap::new();
        let shared = journal.known.numeric_ids.iter().find_map(|(id, numeric)| {
            owners
                .insert(*numeric, *id)
                .map(|other| format!("the entities {other} and {id} have the numeric id {numeric}"))
        });
        shared.into_iter().for_each(|shared| journal.fail(Check::Invariant, shared));
        // JavaScript can hold the ids that Cypher allocates. Those of single writes are derived until the feature level has risen.
        if let Some(id) =
            found.numeric_ids.values().find(|id| **id >= 1 << 53 && !self.has(Feature::SingleOperations))
        {
            journal.fail(Check::Invariant, format!("the numeric id {id} is not allocated"));
        }
        journal.known.nodes.extend(found.nodes.clone());
        journal.known.relationships.extend(found.relationships.clone());
    }

    async fn converse(&self, turn: &mut Turn, mode: Mode, plan: Vec<Planned>) -> Result<(), ClusterError> {
        let mut session = self.client.statements().await?;
        match mode {
            Mode::AutoCommit => turn.run(&mut session, plan).await,
            Mode::Batches => {
                let (text, batches) = turn.generator.batches();
                let parameters = batches[0].parameters(turn.id);
                turn.steps.extend(batches.into_iter().map(|batch| (batch, None)));
                session.query(&text, &parameters).await.map(drop)
            }
            Mode::Explicit | Mode::RolledBack => {
                session.begin().await?;
                // An old snapshot reads history, and may find other leaders.
                if turn.generator.one_in(4) {
                    self.pause(120).await;
                }
                turn.run(&mut session, plan).await?;
                self.pause(20).await;
                if mode == Mode::Explicit { session.commit().await } else { session.roll_back().await }
            }
        }
    }
}

impl Turn {
    async fn run(&mut self, session: &mut Statements, plan: Vec<Planned>) -> Result<(), ClusterError> {
        let statements = plan.len();
        for planned in plan {
            let statement = match planned {
                Planned::Read => self.generator.read_after(self.last_write.as_ref()),
                Planned::Write => {
                    Statement::Write(self.generator.write_after(self.last_write.as_ref()), true)
                }
                Planned::UnrelatedWrite => Statement::Write(self.generator.unrelated_write(), true),
                Planned::Given(statement) => statement,
            };
            if let Statement::Write(write, _) = &statement {
                self.last_write = Some(write.clone());
            }
            let (text, at) = (statement.cypher(), self.steps.len());
            self.steps.push((statement.clone(), None));
            let records = session.query(&text, &statement.parameters(self.id)).await?;
            self.steps[at].1 = Some(convert::output(&statement, &records));
            convert::discover(&records, &mut self.found);
            convert::discover(&records, &mut self.generator.known);
            if statement.is_last() {
                break;
            }
            if at + 1 < statements {
                lock(&self.journal).last_statement = Some(statement);
            }
        }
        Ok(())
    }
}

fn situation(statement: &Statement) -> &'static str {
    match statement {
        Statement::Read(..) | Statement::Labels => "reads-replayed",
        Statement::Search(_) => "searches-replayed",
        Statement::Write(Write::Update { .. }, _) => "updates-committed",
        Statement::Write(Write::Delete { .. }, _) => "deletions-committed",
        Statement::Write(Write::Create { .. }, _) => "creations-committed",
        Statement::Write(Write::Merge { .. }, _) => "merges-committed",
        Statement::Write(Write::Link { merges: true, .. }, _) => "links-committed",
        Statement::Write(Write::Link { merges: false, .. }, _) => "edges-committed",
    }
}

/// Times out on a node that has stopped responding.
pub(super) async fn within<T>(
    patience: Duration,
    work: impl Future<Output = Result<T, ClusterError>>,
) -> Result<T, ClusterError> {
    let silent = |_| ClusterError::new(ErrorCode::UnknownOutcome, format!("no answer within {patience:?}"));
    timeout(patience, work).await.map_err(silent)?
}
