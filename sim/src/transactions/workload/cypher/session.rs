//! Runs one transaction. Where a node decides by hot keys or settings whether to restart a statement or to replay, this draws.

use std::sync::Arc;

use kotoba_db_cluster::txn::{Attempt, Timestamp};
use kotoba_error::{CONFLICT, ClusterError, ErrorCode};
use kotoba_isolation::{
    ReadSnapshot, Transaction, TransactionOptions,
    commit::{CommitError, PreparedWrites},
    constraints::catalogue::Rule,
    replay::Transcript,
};
use kotoba_query::{Context, Counters, Error, Graph, Map, Statement, Summary, Value};

use super::{
    Client, Run, conflicts, environment::Mailbox, memory::with_refusals, records::Record, schema,
    statements::Query,
};
use crate::{
    serial::{
        history::{Ending, Step},
        output::Output,
    },
    transactions::{
        faults,
        history::{Kind, OperationId},
        node::{commit::Commit, supervisor::Unlimited},
        workload::transaction::End,
        world::World,
    },
};

/// One attempt of a transaction.
pub(super) struct Session<'a> {
    client: &'a Client,
    run: &'a Run,
    id: OperationId,
    pub(super) mailbox: Arc<Mailbox>,
    pub(super) transaction: Transaction,
}

/// Returns whether the client was told of a commit.
pub(super) async fn transact(client: &Client, run: &Run, queries: &[Query]) -> bool {
    let (mut session, mut transcript, mut steps) =
        (Session::begin(client, run, None).await, Transcript::default(), Vec::new());
    session.transaction.set_autocommit(queries.len() == 1);
    for (result, query) in (0..).zip(queries) {
        client.sim.sleep(client.one_of(&[0, 0, 0, 200, 800])).await;
        // The last statement is mostly an unrelated write.
        let contended = query
            .meaning
            .as_ref()
            .map(|(_, statement)| statement)
            .filter(|_| result + 1 < queries.len() as u64);
        if let Some(statement) = contended {
            conflicts::overtake(client, run, statement).await;
        }
        let Some((rows, summary)) = session.run(result, query, &mut transcript).await else { return false };
        if let Some((_, statement)) = &query.meaning {
            steps.push((statement.clone(), Some(Output::of(statement, &rows, growth(&summary.counters)))));
        }
        session.record(query, &steps);
        if let Some(statement) = contended {
            run.contended.borrow_mut().push(statement.clone());
            conflicts::interfere(client, run, statement).await;
        }
    }
    let age = session.transaction.attempt().age;
    client.sim.sleep(client.one_of(&[0, 0, 300, 1_000])).await;
    transcript.on_commit(&mut session.transaction);
    let mut end = session.commit().await;
    while end == End::Conflict && transcript.is_replayable() && client.chance(700) {
        let mut session = Session::begin(client, run, Some(age)).await;
        let Session { mailbox, transaction, .. } = &mut session;
        for step in transcript.begin_replay(transaction) {
            mailbox
                .drive(client, transaction.begin_statement(&step.statement))
                .await
                .expect("nothing interrupts it");
            if unless_aborted(
                client,
                mailbox.drive(client, with_refusals(client, step.replay(&mut *transaction))).await,
            ) != Some(true)
            {
                return false;
            }
        }
        session.record(&queries[0], &steps);
        end = session.commit().await;
    }
    for (operation, statement) in
        queries.iter().flat_map(|query| &query.meaning).filter(|_| end == End::Committed)
    {
        _ = statement.run(&mut run.graph.borrow_mut(), *operation);
    }
    end == End::Committed
}

pub(crate) async fn execute(
    statement: &Statement,
    graph: impl Graph,
    parameters: &Map,
) -> Result<(Vec<Vec<Value>>, Summary), Error> {
    let mut cursor = statement.run(graph, parameters.clone(), Context::default()).await?;
    Ok((cursor.next(usize::MAX).await?, cursor.finish().await?.0))
}

fn growth(counters: &Counters) -> i64 {
    (counters.nodes_created + counters.relationships_created).cast_signed()
        - (counters.nodes_deleted + counters.relationships_deleted).cast_signed()
}

/// Scans a fresh snapshot for a violation of a constraint.
pub(super) async fn first_violation(
    client: &Client,
    run: &Run,
    rule: &Rule,
) -> Result<Option<ClusterError>, ClusterError> {
    let Session { mailbox, mut transaction, .. } = Session::begin(client, run, None).await;
    transaction.only_reads();
    run.key_history.borrow_mut().on_validation(transaction.timestamp(), rule.since);
    mailbox.drive(client, transaction.first_violation(rule.kind(), &rule.index())).await
}

fn may_lack_memory(client: &Client) -> bool {
    client.sim.with(|world| world.profile.refusals > 0)
}

/// Only a conflict or a refused reservation may fail a statement.
fn unless_aborted<T>(client: &Client, result: Result<T, Error>) -> Option<T> {
    let is_expected =
        |error: &Error| error.code == CONFLICT || error.code == Error::MEMORY && may_lack_memory(client);
    result.inspect_err(|error| assert!(is_expected(error), "a statement has failed: {error}")).ok()
}

pub(super) async fn fresh_snapshot(client: &Client, run: &Run, mailbox: &Mailbox) -> ReadSnapshot {
    let allocation = async { Ok(run.node.allocate_timestamp(&client.sim).await) };
    let snapshot = ReadSnapshot::fresh(mailbox, client.sim.with(|world| world.append_counts), allocation)
        .await
        .expect("an allocation waits for the oracle");
    run.key_history.borrow_mut().on_snapshot(&snapshot);
    snapshot
}

impl<'a> Session<'a> {
    pub(super) async fn begin(client: &'a Client, run: &'a Run, age: Option<Timestamp>) -> Self {
        let (id, mailbox) = (client.begin(Kind::Transaction), Arc::new(Mailbox::new(&run.node)));
        let snapshot = fresh_snapshot(client, run, &mailbox).await;
        let options = TransactionOptions {
            attempt: Attempt {
                age: age.unwrap_or(snapshot.timestamp()),
                coordinator: client.id.into(),
                number: id as u64,
            },
            level: client.sim.with(|world| world.level),
            bytes_max: usize::MAX,
            batch_input_bytes_max: usize::MAX,
            sends_ids: false,
        };
        let mut transaction =
            Transaction::new(mailbox.clone(), Arc::new(Unlimited::default()), snapshot, options);
        if let Some(pin) = transaction.expect_projection() {
            let (demands, mut node) = (run.node.requests_projection(client), run.node.state());
            node.pins.push(Arc::downgrade(pin));
            node.demand.extend(demands.then(|| pin.timestamp()));
        }
        Self { client, run, id, mailbox, transaction }
    }

    /// `None`: the transaction is aborted.
    pub(super) async fn run(
        &mut self,
        result: u64,
        query: &Query,
        transcript: &mut Transcript,
    ) -> Option<(Vec<Vec<Value>>, Summary)> {
        let Self { client, run, mailbox, transaction, .. } = self;
        let parse = || Arc::new(Statement::parse(&query.text).expect("the statement is valid"));
        let statement =
            Arc::clone(run.statements.borrow_mut().entry(query.text.clone()).or_insert_with(parse));
        mailbox.drive(client, transaction.begin_statement(&statement)).await.expect("nothing interrupts it");
        if client.chance(if result == 0 { 100 } else { 300 })
            && let Some(savepoint) = transaction.savepoint()
        {
            unless_aborted(
                client,
                mailbox
                    .drive(
                        client,
                        with_refusals(client, execute(&statement, &mut *transaction, &query.parameters)),
                    )
                    .await,
            )?;
            transaction.undo_statement(savepoint);
            faults::stall(&client.sim).await;
            let snapshot = fresh_snapshot(client, run, mailbox).await;
            (mailbox.drive(client, transaction.refresh(snapshot)).await == Ok(true)).then_some(())?;
            mailbox
                .drive(client, transaction.attach_projection(&statement))
                .await
                .expect("nothing interrupts it");
        }
        let (rows, summary) = unless_aborted(
            client,
            mailbox
                .drive(
                    client,
                    with_refusals(client, execute(&statement, &mut *transaction, &query.parameters)),
                )
                .await,
        )?;
        transaction.end_statement();
        crate::probe::result(format_args!("{rows:?} {:?}", summary.counters));
        transcript.on_statement(
            result,
            &statement,
            &query.parameters,
            &Context::default(),
            [None, None],
            || 0,
        );
        transcript.on_rows(result, &rows, true);
        transcript.on_summary(result, &summary);
        let text = |_: &World| {
            format!("operation {} at {}: {} returns {rows:?}", self.id, transaction.timestamp(), query.text)
        };
        client.sim.with(|world| world.log(crate::trace::Kind::Client, None, text));
        Some((rows, summary))
    }

    /// Notes what the client has seen. It must hold at the snapshot as that is now, or else at the commit.
    fn record(&self, query: &Query, steps: &[Step]) {
        self.client.record(self.id, |operation| operation.snapshot = Some(self.transaction.timestamp()));
        if let Some((operation, _)) = query.meaning {
            self.run
                .records
                .borrow_mut()
                .insert(self.id, Record::Transaction(operation, steps.to_vec(), Ending::Aborted));
        }
    }

    pub(super) async fn commit(self) -> End {
        let Self { client, run, id, mailbox, mut transaction } = self;
        schema::hold_until_dropped(client, run).await;
        let end_with = |told| {
            if let Some(Record::Transaction(_, _, ending)) = run.records.borrow_mut().get_mut(&id) {
                *ending = told;
            }
            if told == Ending::Committed { End::Committed } else { End::RolledBack }
        };
        let preparing = async {
            if !transaction.finish(run.skips_unchanged_writes).await? {
                return Ok(None);
            }
            let PreparedWrites { writes, header, .. } = transaction.prepare().await?;
            if writes.is_empty() {
                return Ok(None);
            }
            Ok::<_, CommitError>(Some((header.version, transaction.plan(writes, header).await?)))
        };
        let prepared = mailbox.drive(client, with_refusals(client, preparing)).await;
        // The check of the constraints may move the snapshot of a transaction that has read nothing.
        client.record(id, |operation| operation.snapshot = Some(transaction.timestamp()));
        let (version, plan) = match prepared {
            Ok(Some(prepared)) => prepared,
            Ok(None) => return end_with(Ending::Committed),
            Err(CommitError::Cluster(error)) if error.code() == ErrorCode::Constraint => {
                return end_with(Ending::BreaksConstraint);
            }
            // A reservation was refused, or below feature level 9 a read set has outgrown its memory.
            Err(CommitError::Cluster(error)) if error.code() == ErrorCode::TooLarge => {
                return End::RolledBack;
            }
            Err(CommitError::Refused(failure)) if failure.message.contains("still has relationships") => {
                return end_with(Ending::StillConnected);
            }
            Err(CommitError::Refused(failure))
                if failure.code == Error::MEMORY && may_lack_memory(client) =>
            {
                return End::RolledBack;
            }
            Err(error) => panic!("a commit was refused: {error:?}"),
        };
        run.key_history.borrow_mut().on_prepared(id, transaction.snapshot(), version);
        if schema::hold_until_dropped(client, run).await {
            faults::hold_until_commit(&client.sim, 700).await;
        }
        let commit = Commit { id, session: client.session.clone() };
        let Some(decision) = commit.run(&client.sim, plan).await else { return End::Unknown };
        client.reply(id, decision);
        decision.map_or(End::Conflict, |_| End::Committed)
    }
}
