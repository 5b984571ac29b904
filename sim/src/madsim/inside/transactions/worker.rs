//! One client: draws an operation, runs it and writes it into the journal.

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use kotoba_db_cluster::{
    Bookmark, QueryOptions,
    client::{Client, Statements},
    error::{ClusterError, ErrorCode},
    query::{Map, Value},
};
use madsim::time::{sleep, timeout};

use super::{
    super::{clients::now, dice::Dice, profile::Profile, scenario::Run},
    convert,
    journal::{Call, Journal, Mode, Phase, Request},
    lock, schema, singles,
};
use crate::{
    check::Check,
    choice::Topic,
    history::{TrueTime, nanos},
    serial::{
        generator::{self, Known, Theme},
        graph::Id,
        history::{Ending, Promise, Step},
        statement::{OPERATION, Statement, Write},
    },
};

/// Longer than a node's own deadlines, so that its errors are heard.
pub(super) const WAIT_TIMEOUT: Duration = Duration::from_secs(12);
/// Operations that share a focus.
const FOCUS_OPERATIONS: Id = 10;
/// Operations between two audits, which also refresh the known entities.
const AUDIT_EVERY: Id = 16;

pub(super) type Generator = generator::Generator<Box<dyn FnMut(u64) -> u64 + Send + Sync>>;

#[derive(Clone)]
pub(super) struct Worker {
    pub(super) number: u8,
    pub(super) client: Client,
    pub(super) dice: Dice,
    pub(super) profile: Profile,
    journal: Arc<Mutex<Journal>>,
}

/// An operation under way.
pub(super) struct Turn {
    pub(super) id: Id,
    pub(super) begun: TrueTime,
    pub(super) generator: Generator,
    patience: Duration,
    steps: Vec<Step>,
    /// The entities in its results.
    found: Known,
}

/// A statement to come. It is drawn when it is due, and so can name what the transaction has created.
#[derive(Clone)]
enum Planned {
    Read,
    Write,
    UnrelatedWrite,
    Given(Statement),
}

impl Worker {
    pub(super) fn new(number: u8, client: Client, run: &Run, journal: &Arc<Mutex<Journal>>) -> Self {
        Self {
            number,
            client,
            dice: run.dice.clone(),
            profile: run.profile.clone(),
            journal: Arc::clone(journal),
        }
    }

    pub(super) fn journal(&self) -> MutexGuard<'_, Journal> {
        lock(&self.journal)
    }

    pub(super) fn below(&self, bound: u64) -> u64 {
        self.dice.below(Topic::Client, self.number.into(), bound)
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
            found: Known::default(),
        }
    }

    pub(super) async fn work(self, turns: u32) {
        for _ in 0..turns {
            self.dice.with(|choices| choices.next_turn_of_client(self.number.into()));
            let phase = self.journal().phase;
            match phase {
                Phase::WarmUp | Phase::Faults => self.pause(30).await,
                // The previous commit's intents must be gone.
                Phase::Solo => sleep(Duration::from_millis(100)).await,
                Phase::Recovery => {
                    sleep(Duration::from_secs(2) - Duration::from_nanos(now() % 2_000_000_000)).await;
                }
                Phase::Stopped => return,
            }
            if self.journal().commits_owed > 0 {
                let committed = self.write_blindly(3, WAIT_TIMEOUT).await;
                let mut journal = self.journal();
                journal.commits_owed = journal.commits_owed.saturating_sub(committed.into());
            } else if self.below(16) == 0 {
                // The default choice is to do nothing, so that shrinking takes operations out.
                sleep(Duration::from_millis(50)).await;
            } else {
                self.operate(&mut self.begin_turn(), phase).await;
            }
        }
    }

    async fn operate(&self, turn: &mut Turn, phase: Phase) {
        let has_catalogue = self.profile.begins_with_catalogue();
        let is_about_constraints = turn.generator.theme() == Theme::Constraints;
        if turn.id % AUDIT_EVERY == 0 {
            return self.audit(turn, 4).await;
        }
        let may_change_schema = phase == Phase::Faults || (phase == Phase::WarmUp && has_catalogue);
        if may_change_schema && is_about_constraints && turn.generator.one_in(5) {
            return schema::change(self, turn.generator.constraint()).await;
        }
        // Below that feature level, single writes have neither labels nor a causal order.
        if has_catalogue && turn.generator.one_in(if is_about_constraints { 3 } else { 7 }) {
            return singles::write(self, turn).await;
        }
        if turn.id > 3 && turn.generator.one_in(8) {
            return self.read_weakly(turn).await;
        }
        if turn.id > 3 && self.profile.begins_with_search() && turn.generator.one_in(4) {
            return self.search(turn).await;
        }
        let (read, write, unrelated) = (|| Planned::Read, || Planned::Write, Planned::UnrelatedWrite);
        let (mode, plan) = match turn.generator.below(40) {
            _ if turn.id <= 3 => {
                (Mode::AutoCommit, vec![Planned::Given(Statement::Write(turn.generator.create(3), true))])
            }
            0..4 => (Mode::AutoCommit, vec![read()]),
            4..16 => (Mode::AutoCommit, vec![write()]),
            16..25 => (Mode::Explicit, vec![read(), unrelated]),
            25..28 => (Mode::Explicit, vec![unrelated, read()]),
            28..30 => (Mode::Explicit, vec![read(), read(), unrelated]),
            30..32 => (Mode::Explicit, vec![read(), write()]),
            32..34 => (Mode::Explicit, vec![Planned::Given(Statement::Write(turn.generator.write(), false))]),
            34..36 => (Mode::Explicit, vec![write(), write()]),
            36 => (Mode::Explicit, vec![write(), read(), write(), read()]),
            37 => {
                let mut plan =
                    vec![Planned::Given(Statement::Write(turn.generator.create(3), true)), write()];
                // `db.labels()` still lists a label that the transaction itself has removed.
                let reads =
                    turn.generator.audit().into_iter().filter(|read| !matches!(read, Statement::Labels));
                plan.extend(reads.filter(|_| turn.generator.one_in(2)).map(Planned::Given));
                (Mode::RolledBack, plan)
            }
            38 => {
                (Mode::RolledBack, vec![write(), read(), write(), read(), write(), write(), read(), read()])
            }
            _ => (Mode::Batches, Vec::new()),
        };
        let committed = self.transact(turn, mode, plan).await;
        // A secondary partition may still hold the intent.
        if committed && turn.generator.one_in(3) {
            singles::read(self, turn).await;
        }
    }

    /// Searches and changes vectors, in snapshots that others overtake.
    async fn search(&self, turn: &mut Turn) {
        let generator = &mut turn.generator;
        let [search, again, write] =
            [generator.search(), generator.search(), generator.vector_write()].map(Planned::Given);
        let (mode, plan) = match generator.below(8) {
            0 => (Mode::AutoCommit, vec![search]),
            1..4 => (Mode::AutoCommit, vec![write]),
            4 | 5 => (Mode::Explicit, vec![search, Planned::UnrelatedWrite]),
            6 => (Mode::Explicit, vec![search, again]),
            _ => (Mode::RolledBack, vec![write, search, Planned::Write, again]),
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
        let (parameters, statements) =
            (Map::from([(OPERATION.into(), Value::Integer(turn.id))]), 1 + turn.generator.below(3));
        let reading = async {
            let mut node = self.client.statements_with(options).await?;
            let asked = now();
            if statements > 1 {
                node.begin().await?;
            }
            turn.run(&mut node, &parameters, vec![Planned::Read; statements as usize]).await?;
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
    async fn transact(&self, turn: &mut Turn, mode: Mode, plan: Vec<Planned>) -> bool {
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

    /// Tells all workers of committed entities.
    pub(super) fn publish(&self, found: &Known) {
        let mut journal = self.journal();
        for id in found.nodes.keys().chain(found.relationships.keys()) {
            journal.discovered.entry(*id).or_insert_with(now);
        }
        journal.known.nodes.extend(found.nodes.clone());
        journal.known.relationships.extend(found.relationships.clone());
    }

    async fn converse(&self, turn: &mut Turn, mode: Mode, plan: Vec<Planned>) -> Result<(), ClusterError> {
        let parameters = Map::from([(OPERATION.into(), Value::Integer(turn.id))]);
        let mut session = self.client.statements().await?;
        match mode {
            Mode::AutoCommit => turn.run(&mut session, &parameters, plan).await,
            Mode::Batches => {
                let (text, batches) = turn.generator.batches();
                turn.steps.extend(batches.into_iter().map(|batch| (batch, None)));
                session.query(&text, &parameters).await.map(drop)
            }
            Mode::Explicit | Mode::RolledBack => {
                session.begin().await?;
                // An old snapshot reads history, and may find other leaders.
                if turn.generator.one_in(4) {
                    self.pause(200).await;
                }
                turn.run(&mut session, &parameters, plan).await?;
                self.pause(40).await;
                if mode == Mode::Explicit { session.commit().await } else { session.roll_back().await }
            }
        }
    }
}

impl Turn {
    async fn run(
        &mut self,
        session: &mut Statements,
        parameters: &Map,
        plan: Vec<Planned>,
    ) -> Result<(), ClusterError> {
        for planned in plan {
            let statement = match planned {
                Planned::Read => self.generator.read(),
                Planned::Write => Statement::Write(self.generator.write(), true),
                Planned::UnrelatedWrite => Statement::Write(self.generator.unrelated_write(), true),
                Planned::Given(statement) => statement,
            };
            // The reference graph cannot go on with the relationships of a deleted node.
            let is_last = matches!(statement, Statement::Write(Write::Delete { detaches: false, .. }, _));
            let (text, at) = (statement.cypher(), self.steps.len());
            self.steps.push((statement, None));
            let records = session.query(&text, parameters).await?;
            self.steps[at].1 = Some(convert::output(&records));
            convert::discover(&records, &mut self.found);
            convert::discover(&records, &mut self.generator.known);
            if is_last {
                break;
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

/// Gives up on a node that has fallen silent.
pub(super) async fn within<T>(
    patience: Duration,
    work: impl Future<Output = Result<T, ClusterError>>,
) -> Result<T, ClusterError> {
    let silent = |_| ClusterError::new(ErrorCode::UnknownOutcome, format!("no answer within {patience:?}"));
    timeout(patience, work).await.map_err(silent)?
}
