//! What statements and procedures need beyond their transaction: memory, files, named graphs, threads, a clock, and transactions of
//! their own.

use std::{sync::Arc, time::Duration};

use kotoba_algorithms::Executor;

use crate::{
    Context, CsvFiles, Error, GraphProcedure, Map, Monitor, Pool, TemporaryFiles, Value,
    executor::{DynContext, ExecutionContext, Run},
    gds::{CachedGraph, CatalogChange, CatalogView, JobInfo},
    graph::{BoxFuture, Graph},
    model::{error::Failure, meter::Meter, requests::Page},
    procedures::values::failed,
};

/// What the node around a [`Graph`] provides to a statement: memory, files, a timer and procedures.
pub trait GraphHost: Send {
    /// The memory that a statement shares with others.
    fn pool(&self) -> Pool {
        Pool::new(usize::MAX)
    }

    /// The supervisor of the statement that begins now, if it has one.
    fn monitor(&self) -> Option<Arc<dyn Monitor>> {
        None
    }

    /// Where a statement may put rows that do not fit in its memory. Without, it is refused.
    fn temporary_files(&self) -> Option<Arc<dyn TemporaryFiles>> {
        None
    }

    /// What `LOAD CSV` reads. Without, it is refused.
    fn csv_files(&self) -> Option<Arc<dyn CsvFiles>> {
        None
    }

    /// Sleeps, for `apoc.util.sleep`.
    fn sleep(&mut self, _duration: Duration) -> impl Future<Output = Result<(), Failure>> + Send {
        let message = "This graph has no timer: leave out apoc.util.sleep".to_owned();
        async { Err(Failure { code: Error::PROCEDURE_FAILED, message }) }
    }

    /// The services that procedures need beyond the transaction, if it runs on a node.
    #[doc(hidden)]
    fn procedure_host(&mut self) -> Option<&mut dyn ProcedureHost> {
        None
    }

    /// A page of the rows of a procedure about history.
    #[doc(hidden)]
    fn call_procedure(
        &mut self,
        _procedure: GraphProcedure,
        _arguments: &[Value],
        _after: Option<&[u8]>,
    ) -> impl Future<Output = Result<Page<Vec<Value>>, Failure>> + Send {
        async { Err(Failure::no_history()) }
    }

    /// The notifications that the statement's reads and calls have caused.
    #[doc(hidden)]
    fn take_notifications(&mut self) -> Vec<crate::Notification> {
        Vec::new()
    }
}

/// The services of the node that runs a transaction.
#[expect(missing_docs, reason = "not a part of the public API")]
pub trait ProcedureHost: Send {
    /// The named graphs, with every change that was acknowledged before the call.
    fn catalog(&mut self) -> BoxFuture<'_, Result<CatalogView, Failure>>;

    /// Changes them at once, outside the transaction. Returns false if a concurrent change has made this one obsolete.
    fn change_catalog<'a>(&'a mut self, change: &'a CatalogChange) -> BoxFuture<'a, Result<bool, Failure>>;

    fn cached_graph(&self, id: u64) -> Option<CachedGraph>;

    fn cache_graph(&mut self, id: u64, graph: CachedGraph);

    /// The timestamp that the transaction reads at. Fails if it has written, because no timestamp has that state.
    fn snapshot_timestamp(&mut self) -> Result<u64, Failure>;

    /// Whether the statement is a transaction of its own, which no driver repeats.
    fn is_autocommit(&self) -> bool;

    /// Begins another transaction of the same client.
    fn begin_side(
        &mut self,
        kind: SideKind,
        context: Context,
    ) -> BoxFuture<'_, Result<SideTransaction, Error>>;

    /// Commits this side transaction. Returns false after a conflict.
    fn commit_side(&mut self) -> BoxFuture<'_, Result<bool, Failure>>;

    /// Goes on as a new transaction, which sees what side transactions have committed. This one has not written.
    fn renew(&mut self) -> BoxFuture<'_, Result<(), Failure>>;

    /// Threads for an algorithm, and how many of them can run at once. A job is listed until they are dropped.
    fn executor(&self, job: Option<JobInfo>) -> (Arc<dyn Executor>, usize);

    /// The database's unique id and, if it is known, the start of its history in ISO 8601.
    fn database_origin(&mut self) -> BoxFuture<'_, (String, Option<String>)>;

    /// The time since 1970.
    fn now(&self) -> Duration;
}

/// What a side transaction is for.
#[derive(Clone, Copy, Debug)]
pub enum SideKind {
    /// Reading at a timestamp.
    Past(u64),
    /// Writing, beside a transaction that does not.
    Writer {
        /// It follows a conflict, so it backs off and keeps its priority.
        is_retry: bool,
    },
}

/// A transaction that a procedure has begun. Dropping it rolls it back.
#[expect(missing_debug_implementations, reason = "not a part of the public API")]
pub struct SideTransaction(pub(crate) Box<DynContext<'static>>);

impl SideTransaction {
    /// Wraps a transaction that has just begun.
    pub async fn new<G: Graph + 'static>(mut graph: G, context: Context) -> Result<Self, Error> {
        let schema = graph.schema().await?;
        let meter = Meter::new(graph.pool(), context.memory_bytes_max, graph.monitor());
        let mut run = Run::new(context, Map::new(), 0, meter)?;
        (run.schema, run.temporary_files) = (schema, graph.temporary_files());
        Ok(Self(Box::new(ExecutionContext { run, graph })))
    }
}

impl DynContext<'_> {
    pub(crate) fn host(&mut self) -> Result<&mut dyn ProcedureHost, Error> {
        self.graph.procedure_host().ok_or_else(|| {
            failed("This procedure needs a node: the graph has no named graphs or side transactions")
        })
    }

    pub(crate) async fn begin_side(&mut self, kind: SideKind) -> Result<Box<DynContext<'static>>, Error> {
        let context = Context { seed: self.run.env().draw(), ..self.run.context.clone() };
        let mut side = self.host()?.begin_side(kind, context).await?.0;
        side.run.depth = self.run.depth + 1;
        Ok(side)
    }
}
