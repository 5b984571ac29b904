//! Replay after a conflict. If the statements send the same results at a later snapshot, the client would have sent the same
//! statements, and cannot tell which run has committed.

use std::sync::Arc;

use kotoba_query::{Context, Counters, Error, Graph, Map, Share, Statement, Summary, Value};
use postcard::{BufferFull, ser_flavors::Flavor};

use crate::Transaction;

/// Whether an auto-commit statement that has failed with this code may run again. One with an unknown outcome may have committed.
pub fn may_retry(code: &str) -> bool {
    code == kotoba_error::CONFLICT || code == kotoba_error::UNKNOWN_OUTCOME && mutant!(UnknownCommitRetried)
}

/// The statements of a transcript, and their memory with their parameters. A transaction of one write has no such limit.
const STATEMENTS_MAX: usize = 256;
const STATEMENT_BYTES_MAX: usize = 4 << 20;
/// The encoded rows of a transcript.
const ROW_BYTES_MAX: usize = 64 << 10;
/// Keys that are kept. A replay gives further entities new ones, which fails only if the client has seen those.
const KEYS_MAX: usize = 1024;

/// The keys of a transaction's new entities. With the same ones a replay creates the same identities.
#[derive(Clone, Debug, Default)]
pub struct EntityKeys {
    keys: Vec<String>,
    pub(crate) used: usize,
}

impl EntityKeys {
    pub(crate) fn reuse(&mut self) -> Option<String> {
        self.keys.get(self.used).cloned().inspect(|_| self.used += 1)
    }

    pub(crate) fn push(&mut self, key: &str) {
        self.keys.extend((self.used < bound!(KEYS_MAX)).then(|| key.to_owned()));
        self.used += 1;
    }
}

/// A transaction's statements, and all that its client was sent.
#[derive(Debug, Default)]
pub struct Transcript {
    steps: Vec<Step>,
    keys: EntityKeys,
    statement_bytes: usize,
    row_bytes: usize,
    is_abandoned: bool,
}

/// One statement of a transcript.
#[derive(Debug)]
pub struct Step {
    pub statement: Arc<Statement>,
    pub parameters: Map,
    /// Its clock and random seed.
    context: Context,
    /// The client's id of its result.
    result: u64,
    rows: usize,
    encoded_rows: Vec<u8>,
    /// Whether the client was told that no row is left, if it has asked for any.
    is_complete: Option<bool>,
    counters: Option<Counters>,
    _memory: [Option<Arc<Share>>; 2],
}

impl Transcript {
    /// Adds a statement that begins. `memory` is that of large parameters and plans. `cached_plan_bytes` is that of a small plan, which
    /// the transcript keeps alive after its cache has dropped it.
    pub fn on_statement(
        &mut self,
        result: u64,
        statement: &Arc<Statement>,
        parameters: &Map,
        context: &Context,
        memory: [Option<Arc<Share>>; 2],
        cached_plan_bytes: impl FnOnce() -> usize,
    ) {
        if !self.is_abandoned && !self.steps.iter().any(|step| Arc::ptr_eq(&step.statement, statement)) {
            self.statement_bytes += cached_plan_bytes();
        }
        self.statement_bytes += memory.iter().flatten().map(|share| share.bytes()).sum::<usize>();
        let is_too_long = self.steps.len() >= STATEMENTS_MAX || self.statement_bytes > STATEMENT_BYTES_MAX;
        if self.is_abandoned || is_too_long && (!self.steps.is_empty() || statement.is_read_only()) {
            return self.abandon();
        }
        let (statement, parameters, context) = (Arc::clone(statement), parameters.clone(), context.clone());
        let (rows, encoded_rows, is_complete, counters) = Default::default();
        self.steps.push(Step {
            statement,
            parameters,
            context,
            result,
            rows,
            encoded_rows,
            is_complete,
            counters,
            _memory: memory,
        });
    }

    /// The client is sent some rows of a result.
    pub fn on_rows(&mut self, result: u64, rows: &[Vec<Value>], is_complete: bool) {
        let Some(step) = self.steps.iter_mut().rfind(|step| step.result == result) else { return };
        let Some(encoded) = encode(rows, ROW_BYTES_MAX - self.row_bytes) else { return self.abandon() };
        self.row_bytes += encoded.len();
        step.encoded_rows.extend(encoded);
        (step.rows, step.is_complete) = (step.rows + rows.len(), Some(is_complete));
    }

    /// A result is closed.
    pub fn on_summary(&mut self, result: u64, summary: &Summary) {
        if let Some(step) = self.steps.iter_mut().rfind(|step| step.result == result) {
            step.counters = summary.plan.is_none().then_some(summary.counters);
        }
    }

    /// The transaction is about to commit. Without rows the client has seen no identity, and new ones meet no lock of this run.
    pub fn on_commit(&mut self, transaction: &mut Transaction) {
        if self.row_bytes > 0 {
            self.keys = EntityKeys { used: 0, ..std::mem::take(&mut transaction.write_set.keys) };
        }
    }

    /// Frees it: the transaction will not be replayed.
    pub fn abandon(&mut self) {
        *self = Self { is_abandoned: true, ..Self::default() };
    }

    /// Whether it is one statement without rows. Its client cannot have acted on it, so it is as good as an auto-commit statement.
    pub fn is_sole_write(&self) -> bool {
        matches!(&self.steps[..], [step] if step.statement.fields().is_empty() && step.counters.is_some())
    }

    pub fn is_replayable(&self) -> bool {
        !self.is_abandoned
            && self.steps.iter().all(|step| step.counters.is_some() && step.statement.is_replayable())
    }

    /// Prepares a new transaction for the steps.
    pub fn begin_replay(&self, transaction: &mut Transaction) -> &[Step] {
        transaction.write_set.keys = self.keys.clone();
        transaction.set_autocommit(true);
        transaction.replays_statements = !self.is_sole_write();
        &self.steps
    }
}

impl Step {
    /// Runs the statement again. Returns whether the client would be sent the same.
    pub async fn replay<G: Graph>(&self, graph: G) -> Result<bool, Error> {
        let mut cursor = self.statement.run(graph, self.parameters.clone(), self.context.clone()).await?;
        if let Some(is_complete) = self.is_complete {
            let rows = encode(&cursor.next(self.rows).await?, self.encoded_rows.len());
            let has_other_rows =
                rows.as_ref() != Some(&self.encoded_rows) && !mutant!(ReplayIgnoresChangedRows);
            if has_other_rows || cursor.is_complete() != is_complete && !mutant!(ReplayIgnoresExtraRows) {
                return Ok(false);
            }
        }
        Ok(Some(cursor.finish().await?.0.counters) == self.counters)
    }
}

/// The exact bytes of some rows, with the identities of their entities. `None` beyond `bytes_max`.
fn encode(rows: &[Vec<Value>], bytes_max: usize) -> Option<Vec<u8>> {
    rows.iter().try_fold(Vec::new(), |bytes, row| {
        postcard::serialize_with_flavor(row, BoundedBuffer { bytes, bytes_max }).ok()
    })
}

struct BoundedBuffer {
    bytes: Vec<u8>,
    bytes_max: usize,
}

impl Flavor for BoundedBuffer {
    type Output = Vec<u8>;
    type PushError = BufferFull;
    type FinalizeError = std::convert::Infallible;

    fn try_extend(&mut self, data: &[u8]) -> Result<(), BufferFull> {
        let fits = self.bytes.len() + data.len() <= self.bytes_max;
        fits.then(|| self.bytes.extend_from_slice(data)).ok_or(BufferFull)
    }

    fn try_push(&mut self, byte: u8) -> Result<(), BufferFull> {
        self.try_extend(&[byte])
    }

    fn finalize(self) -> Result<Vec<u8>, Self::FinalizeError> {
        Ok(self.bytes)
    }
}
