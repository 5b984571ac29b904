//! Parses and authorizes statements, through the plan cache.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
};

use kotoba_base::{hashed::HashMap, limits::STATEMENT_BYTES_MAX};
use kotoba_isolation::{
    errors::failure,
    memory::{Purpose, Reservation},
};
use kotoba_placement::database::DatabaseId;
use kotoba_query::{Error, Failure, Monitor as _, Share, Statement};
use kotoba_rpc::{error::ErrorCode, types::Role};
use kotoba_runtime::MutexExt as _;

use crate::{
    manager::TransactionManager,
    supervision::activity::{Abort, Activity},
};

/// The cached statements of a database, at most.
const KEPT_MAX: usize = 512;
/// A longer text has its data inline and will not recur, so it is not cached.
const TEXT_BYTES_MAX: usize = 4096;
/// Memory that a token takes on its way to a plan.
const TOKEN_BYTES: usize = 320;

/// Parsed statements by their texts. Each keeps its plans.
#[derive(Debug)]
pub(crate) struct PlanCache {
    entries: Mutex<Entries>,
    bytes_max: usize,
}

#[derive(Debug, Default)]
struct Entries {
    /// Plans depend on the database.
    statements: BTreeMap<DatabaseId, HashMap<String, Arc<Statement>>>,
    bytes: usize,
}

impl TransactionManager {
    /// Makes a statement the activity's current one. Also returns the memory of its plan.
    pub(crate) fn parse(
        &self,
        activity: &Arc<Activity>,
        text: &str,
    ) -> Result<(Arc<Statement>, Option<Share>), Error> {
        activity.begin_statement(text);
        self.plans.parse(self.database().id, activity, text)
    }

    /// Refuses a statement that the activity's client may not run in this database.
    pub(crate) fn authorize(&self, activity: &Activity, statement: &Statement) -> Result<(), Failure> {
        let needed = Role::with(statement.privilege());
        // A command about users is authorized again when it takes effect, and may revoke the role that it needs.
        if !statement.is_administration() {
            let mut current = activity.statement();
            current.needed = current.needed.max(needed);
        }
        self.users.authorize(&activity.client.login, needed, "the statement").map_err(|error| {
            match error.code() {
                ErrorCode::PermissionDenied => failure(error),
                _ => activity.failure(activity.abort(Abort::Unauthorized)),
            }
        })
    }
}

impl PlanCache {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { entries: Mutex::default(), bytes_max }
    }

    /// Parses a statement unless it is cached.
    pub(super) fn parse(
        &self,
        database: DatabaseId,
        activity: &Arc<Activity>,
        text: &str,
    ) -> Result<(Arc<Statement>, Option<Share>), Error> {
        if text.len() > TEXT_BYTES_MAX {
            let memory = reserve_plan(activity, text)?;
            return Ok((Arc::new(Statement::parse_for_any_database(text)?), memory));
        }
        if let Some(statement) = self.entries().statements.get(&database).and_then(|own| own.get(text)) {
            return Ok((Arc::clone(statement), None));
        }
        let statement = Arc::new(Statement::parse_for_any_database(text)?);
        if statement.is_administration() {
            // It may hold a password.
            return Ok((statement, None));
        }
        let mut entries = self.entries();
        if entries.bytes >= self.bytes_max {
            *entries = Entries::default();
        }
        let Entries { statements, bytes } = &mut *entries;
        let own = statements.entry(database).or_default();
        if own.len() >= bound!(KEPT_MAX, 4) {
            *bytes -= own.drain().map(|(text, _)| plan_bytes(&text)).sum::<usize>();
        }
        *bytes += plan_bytes(text);
        own.insert(text.to_owned(), Arc::clone(&statement));
        Ok((statement, None))
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.entries.locked()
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
