//! Caches that let statements start quickly: parsed statements, the indexes, and cardinality estimates for labels and types.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use kotoba_base::{
    hashed::HashMap,
    limits::{LABEL_BYTES_MAX, STATEMENT_BYTES_MAX},
};
use kotoba_graph::Kind;
use kotoba_isolation::{
    constraints::Constraints,
    errors::failure,
    memory::{Purpose, Reservation},
};
use kotoba_query::{Counted, EntityKind, Error, Index, Monitor as _, Share, Statement};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::Role,
};
use tokio::time::Instant;

use crate::{
    TransactionManager,
    supervision::activity::{Abort, Activity},
};

/// The cached statements, and the cached estimates, at most.
const KEPT_MAX: usize = 512;
/// A longer text has its data inline and will not recur, so it is not cached.
const TEXT_BYTES_MAX: usize = 4096;
/// Memory that a token takes on its way to a plan.
const TOKEN_BYTES: usize = 320;
/// How long an estimate is used.
const ESTIMATE_AGE: Duration = Duration::from_secs(10);
/// The same for an estimate of zero: a follower may be about to apply a label's first entities.
const EMPTY_ESTIMATE_AGE: Duration = Duration::from_millis(100);
/// Partitions that an estimate is made from. Entities are spread by their hashes, so any will do.
const SAMPLED: usize = 4;

#[derive(Debug, Default)]
pub(crate) struct Planning(Mutex<Kept>);

#[derive(Debug, Default)]
struct Kept {
    statements: HashMap<String, Arc<Statement>>,
    statement_bytes: usize,
    schema: Option<Arc<DecodedSchema>>,
    /// Cardinality estimates of nodes, and of edges.
    estimates: [BTreeMap<String, (Instant, u64)>; 2],
}

/// What every transaction needs of the catalogue.
#[derive(Debug)]
pub(crate) struct DecodedSchema {
    /// A version of the registers that it is no older than.
    version: u64,
    /// The indexes and constraints on nodes.
    pub(crate) indexes: Vec<Index>,
    pub(crate) constraints: Arc<Constraints>,
}

impl TransactionManager {
    /// Makes a statement the activity's current one, if its client may run it. Also returns the memory of its plan.
    pub(crate) fn prepare(
        &self,
        activity: &Arc<Activity>,
        text: &str,
    ) -> Result<(Arc<Statement>, Option<Share>), Error> {
        activity.begin_statement(text);
        let (statement, memory) = self.parse(activity, text)?;
        let needed = Role::with(statement.privilege());
        // A command about users is authorized again when it takes effect, and may revoke the role that it needs.
        if !statement.changes_users() {
            let mut current = activity.statement();
            current.needed = current.needed.max(needed);
        }
        self.users.authorize(&activity.client.login, needed, "the statement").map_err(|error| match error
            .code()
        {
            ErrorCode::PermissionDenied => failure(error),
            _ => activity.failure(activity.abort(Abort::Unauthorized)),
        })?;
        Ok((statement, memory))
    }

    /// Parses a statement unless it is cached.
    fn parse(&self, activity: &Arc<Activity>, text: &str) -> Result<(Arc<Statement>, Option<Share>), Error> {
        if text.len() > TEXT_BYTES_MAX {
            let memory = reserve_plan(activity, text)?;
            return Ok((Arc::new(Statement::parse(text)?), memory));
        }
        if let Some(statement) = self.kept().statements.get(text) {
            return Ok((Arc::clone(statement), None));
        }
        let statement = Arc::new(Statement::parse(text)?);
        if statement.changes_users() {
            // It may hold a password.
            return Ok((statement, None));
        }
        let mut kept = self.kept();
        if kept.statements.len() >= bound!(KEPT_MAX, 4)
            || kept.statement_bytes >= self.budget.query_bytes / 16
        {
            kept.statements.clear();
            kept.statement_bytes = 0;
        }
        kept.statement_bytes += plan_bytes(text);
        kept.statements.insert(text.to_owned(), Arc::clone(&statement));
        Ok((statement, None))
    }

    pub(crate) fn schema(&self) -> Result<Arc<DecodedSchema>, ClusterError> {
        let version = self.router.handle.shared.registers().version();
        if let Some(schema) = self.kept().schema.as_ref().filter(|schema| schema.version == version) {
            return Ok(Arc::clone(schema));
        }
        let catalogue = self.catalogue()?;
        let constraints = Arc::new(catalogue.in_force());
        let schema = DecodedSchema { version, indexes: catalogue.indexes(EntityKind::Node), constraints };
        Ok(Arc::clone(self.kept().schema.insert(Arc::new(schema))))
    }

    /// Estimates a cluster-wide count from this node's replicas.
    pub(crate) fn estimate(&self, counted: Counted<'_>) -> Option<u64> {
        let (kind, place, label) = match counted {
            Counted::Nodes(label) => (Kind::Node, 0, label),
            Counted::Relationships(label) => (Kind::Edge, 1, label),
        };
        if label.len() > LABEL_BYTES_MAX {
            return Some(0);
        }
        let is_fresh = |(made, count): &&(Instant, u64)| {
            made.elapsed() < if *count == 0 { EMPTY_ESTIMATE_AGE } else { ESTIMATE_AGE }
        };
        if let Some((_, count)) = self.kept().estimates[place].get(label).filter(is_fresh) {
            return Some(*count);
        }
        let here =
            self.router.partitions().filter(|partition| self.router.routing.is_here(partition.group()));
        let samples = here.filter_map(|partition| self.router.reads.estimate(partition, kind, label));
        let (sum, sampled) =
            samples.take(SAMPLED).fold((0_u64, 0), |(sum, sampled), count| (sum + count, sampled + 1));
        let count = sum.saturating_mul(self.router.partitions().count() as u64).checked_div(sampled)?;
        let estimates = &mut self.kept().estimates[place];
        if estimates.len() >= bound!(KEPT_MAX, 4) {
            estimates.clear();
        }
        estimates.insert(label.to_owned(), (Instant::now(), count));
        Some(count)
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.planning.0.lock().expect("no holder of this lock panics")
    }
}

/// Reserves memory for parsing and planning a text, and a thread if that takes long.
pub(crate) fn reserve_plan(activity: &Arc<Activity>, text: &str) -> Result<Option<Share>, Error> {
    let mut memory = Reservation::new(activity, Purpose::Request);
    // The parser refuses a longer text unread.
    if text.len() <= STATEMENT_BYTES_MAX {
        memory.add(plan_bytes(text))?;
    }
    if memory.bytes() > TEXT_BYTES_MAX * TOKEN_BYTES / 2 {
        activity.check_before_long_step()?;
    }
    Ok(memory.into_share())
}

/// An estimate of the memory for a text's tokens, syntax tree and plans.
pub(super) fn plan_bytes(text: &str) -> usize {
    let is_word = |c: char| c.is_ascii_alphanumeric() || !c.is_ascii();
    let (mut rest, mut tokens) = (text, 0);
    while let Some(first) = rest.chars().next() {
        let (tail, mut is_escaped) = (&rest[first.len_utf8()..], false);
        let closes = |c| {
            let closes = c == first && !is_escaped;
            is_escaped = c == '\\' && first != '`' && !is_escaped;
            closes
        };
        rest = match first {
            '\'' | '"' | '`' => tail.split_once(closes).unwrap_or_default().1,
            '/' if tail.starts_with('/') => tail.split_once(['\n', '\r']).unwrap_or_default().1,
            '/' if tail.starts_with('*') => tail[1..].split_once("*/").unwrap_or_default().1,
            _ if is_word(first) => tail.trim_start_matches(is_word),
            _ => tail,
        }
        .trim_start();
        tokens += 1;
    }
    8 * text.len() + TOKEN_BYTES * tokens
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_string_or_comment_is_one_token() {
        for (text, tokens) in
            [("RETURN [1, 22]", 6), (r"'{a: \'b\'}\\' + 1", 3), ("// it's\n1 /* ' */ / 2", 5)]
        {
            assert_eq!(plan_bytes(text), 8 * text.len() + tokens * TOKEN_BYTES, "{text}");
        }
    }
}
