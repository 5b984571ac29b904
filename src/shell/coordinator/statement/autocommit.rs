//! Auto-commit statements, and the steps that all statements begin with.

use std::{
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use kotoba_graph::Cid;
use kotoba_isolation::{
    ReadSnapshot,
    errors::failure,
    memory::{Cost, Purpose, Reservation},
    replay::may_retry,
};
use kotoba_query::{Context, DateTime, Error, Failure, Map, Share, Statement, Zone};
use kotoba_rpc::{
    error::{ClusterError, of_statement},
    types::{Bookmark, Freshness, ReadLevel},
};
use kotoba_runtime::{Step, clock};
use kotoba_txn::Timestamp;
use tokio::time::Instant;

use super::{
    options::BeginOptions,
    results::{Buffer, Rows, Stream},
};
use crate::{
    history::History,
    manager::{TransactionManager, random_bytes},
    supervision::activity::Activity,
    transaction::Transaction,
};

/// How long a statement is retried after its first conflict. It matches the drivers' retry time.
pub(super) const RETRY_PERIOD: Duration = Duration::from_secs(30);

impl TransactionManager {
    /// Runs a statement as a transaction of its own, and again after a conflict.
    pub(crate) async fn run_on(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        mut options: BeginOptions,
        text: &str,
        parameters: Map,
    ) -> Result<(Rows, Freshness), Error> {
        let waiting = reserve_parameters(activity, &parameters)?;
        let (mut statement, plan_memory) = self.parse(activity, text)?;
        options.leave_system(&statement);
        let other = match self.target(&statement)? == &*self.database().name {
            true => None,
            false => Some(Box::pin(self.switch(activity, &mut options, &mut statement, text)).await?),
        };
        let running = other.as_ref().unwrap_or(self).run_parsed(
            activity,
            options,
            statement,
            parameters,
            [waiting, plan_memory],
        );
        running.await.map(|(rows, freshness)| (rows, self.own_freshness(activity, freshness)))
    }

    async fn run_parsed(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        options: BeginOptions,
        statement: Arc<Statement>,
        parameters: Map,
        [waiting, plan_memory]: [Option<Share>; 2],
    ) -> Result<(Rows, Freshness), Error> {
        self.authorize(activity, &statement)?;
        options.allow(&statement)?;
        if statement.erases() {
            let buffer =
                Box::pin(History::of(self).run_erasing(activity, options, &statement, parameters)).await?;
            return Ok((Rows::Buffered(buffer), self.freshness_of_writes()));
        }
        if !statement.is_read_only() {
            return Box::pin(self.run_writing(activity, options, &statement, parameters, waiting)).await;
        }
        let mut transaction = if statement.only_calls("dbms.transactions.") {
            // The statement reads no data, so it needs neither a new timestamp nor a quorum.
            self.current().at(
                activity,
                ReadSnapshot::at(self.router.known().max(options.after.unwrap_or(Timestamp::ZERO))),
                None,
            )
        } else {
            self.begin_on(activity, BeginOptions { only_reads: true, ..options }, None).await?
        };
        transaction.core.set_autocommit(true);
        transaction.begin_statement(&statement).await?;
        drop(waiting);
        transaction.trace_statement(&parameters);
        let freshness = options.freshness_of(&transaction);
        let cursor =
            activity.within(pin!(statement.run(transaction, parameters, context(activity)?))).await?;
        let stream =
            Stream { cursor, activity: Arc::clone(activity), _plan_memory: plan_memory.map(Arc::new) };
        Ok((Rows::Streaming(Box::new(stream)), freshness))
    }

    async fn run_writing(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        options: BeginOptions,
        statement: &Statement,
        parameters: Map,
        _parameter_memory: Option<Share>,
    ) -> Result<(Rows, Freshness), Error> {
        let has_batches = statement.commits_in_batches();
        if has_batches {
            activity.checkpoint(Step::Irreversible)?;
        }
        let explain = |error| {
            if has_batches { activity.after_batches(error) } else { activity.after_side_batches(error) }
        };
        let (mut age, mut first_retry) = (None, None);
        loop {
            let mut transaction = self.begin_on(activity, options, age).await?;
            if age.is_some() {
                first_retry.get_or_insert_with(Instant::now);
            }
            transaction.core.set_autocommit(true);
            if has_batches {
                // Batches are transactions of their own, and this one only reads their input.
                transaction.core.only_reads();
            }
            transaction.begin_statement(statement).await?;
            transaction.trace_statement(&parameters);
            age = Some(transaction.age());
            let running = pin!(async {
                Buffer::fill(
                    statement.run(transaction, parameters.clone(), context(activity)?).await?,
                    activity,
                )
                .await
            });
            let done = match activity.within(running).await {
                // Batches are committed by now.
                Ok((buffer, transaction))
                    if transaction.core.write_set().is_empty()
                        && transaction.deferred().is_empty()
                        && transaction.commands().is_none() =>
                {
                    Ok(buffer)
                }
                Ok((buffer, transaction)) => Box::pin(transaction.commit())
                    .await
                    .map(|()| buffer)
                    .map_err(|error| explain(error.into())),
                Err(error) => Err(explain(error)),
            };
            let has_time =
                first_retry.is_none_or(|since| since.elapsed() < RETRY_PERIOD) && activity.may_repeat();
            match done {
                Err(error) if has_time && may_retry(error.code) => {}
                done => return Ok((Rows::Buffered(done?), self.freshness_of_commit(activity))),
            }
        }
    }

    /// Begins a transaction with a client's options.
    pub(crate) async fn begin_on(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        options: BeginOptions,
        age: Option<Timestamp>,
    ) -> Result<Transaction, Error> {
        let beginning = self.begin_serving(|manager| async move {
            match (options.as_of, options.only_reads && options.level != ReadLevel::Strong) {
                (Some(point), _) => Box::pin(manager.begin_past(activity, point)).await.map_err(failure),
                (None, true) => manager.begin_weak(activity, options).await,
                (None, false) => manager.begin_strong(activity, options, age).await,
            }
        });
        Ok(activity.within(pin!(beginning)).await?)
    }

    pub(crate) async fn begin_strong(
        self: &Arc<Self>,
        activity: &Arc<Activity>,
        options: BeginOptions,
        age: Option<Timestamp>,
    ) -> Result<Transaction, Failure> {
        if options.only_reads
            && let Some(reader) = self.begin_fenced(activity, options.after).await
        {
            return Ok(reader);
        }
        let begun = match options.only_reads {
            true => self.begin_reading(activity, options.after).await,
            false => Box::pin(self.begin_again(activity, age)).await,
        };
        let transaction = begun.map_err(failure)?;
        options.check_order(&transaction).map(|()| transaction)
    }

    /// Its bookmark includes every transaction that this node has acknowledged.
    pub fn freshness_of_writes(&self) -> Freshness {
        let mut freshness = Freshness::default();
        freshness.bookmark = Bookmark(self.router.known().including().0);
        freshness
    }

    /// Its bookmark names the snapshot just above the activity's commit, which has all that its client has seen before.
    pub(crate) fn freshness_of_commit(&self, activity: &Activity) -> Freshness {
        let (mut freshness, committed) =
            (self.freshness_of_writes(), activity.committed.load(Ordering::Relaxed));
        if committed > 0 {
            freshness.bookmark = Bookmark(Timestamp(committed).including().0);
        }
        freshness
    }
}

/// Charges parameters while they are kept outside the query engine: before a run, or for a retry.
pub(crate) fn reserve_parameters(activity: &Arc<Activity>, parameters: &Map) -> Result<Option<Share>, Error> {
    let mut memory = Reservation::new(activity, Purpose::Request);
    memory.add_values(parameters.values(), Cost::VALUES)?;
    Ok(memory.into_share())
}

/// The context of a statement: its time, random seed and limits.
pub(crate) fn context(activity: &Activity) -> Result<Context, Error> {
    let now = clock::time_of_day();
    let seconds = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    let [s0, s1, s2, s3, s4, s5, s6, s7, uuid_key @ ..] = random_bytes::<40>().map_err(failure)?;
    Ok(Context {
        now: DateTime { seconds, nanoseconds: now.subsec_nanos(), zone: Zone::Offset(0) },
        seed: u64::from_le_bytes([s0, s1, s2, s3, s4, s5, s6, s7]),
        uuid_key,
        memory_bytes_max: activity.statement_bytes_max,
        element_id: |digest| Cid::from_digest(*digest).to_string(),
        parse_element_id: |text| text.parse::<Cid>().ok().map(|cid| *cid.digest()),
        database: activity.database().name.to_string(),
        ..Context::default()
    })
}

/// Converts a statement's error to this database's error codes.
#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
pub(crate) fn to_cluster_error(error: Error) -> ClusterError {
    of_statement(error.code, &error.message)
}
