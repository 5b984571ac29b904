//! Records one client's statements in the metrics, the statistics and the logs.

use std::{sync::Arc, time::Duration};

use kotoba_base::limits::SLOW_STATEMENT_BYTES_MAX;
use kotoba_coordinator::{Databases, statement::session::Session, supervision::activity::Client};
use kotoba_node::handle::calls::{Call, Ending};
use kotoba_query::{Error, Map, outline};
use tokio::time::Instant;

use super::{
    Serving,
    audit::{Entry, INTERRUPTED, Logs, OK},
    slow::SlowStatements,
};

/// The statistics key for all reads that the console issues by itself.
const CONSOLE_READS: &str = "// the console's own reads";

/// Records one statement at a time. Its clock is paused while rows wait for the client.
pub(super) struct StatementRecorder {
    databases: Arc<Databases>,
    logs: Logs,
    slow: Arc<SlowStatements>,
    call: Call,
    client: Arc<Client>,
    database: Arc<str>,
    /// The start of the latest statement's text, and its outline.
    text: String,
    outline: Arc<str>,
    /// What the statistics count the statements as, in place of their outlines.
    counted_as: Option<Arc<str>>,
    /// The whole statement and its parameters, if a log needs more than the outline.
    whole: Option<(String, Map)>,
    /// The latest statement's run time up to the last pause. `None` once it has ended.
    worked: Option<Duration>,
    resumed: Option<Instant>,
    /// The `begin`, `commit` or `rollback` in progress.
    boundary: Option<&'static str>,
}

impl StatementRecorder {
    pub(super) fn new(serving: &Serving, call: Call, session: &Session) -> Self {
        Self {
            databases: Arc::clone(&serving.databases),
            logs: serving.logs.clone(),
            slow: Arc::clone(&serving.slow),
            call,
            client: Arc::clone(&session.client),
            database: Arc::clone(&session.database.name),
            text: String::new(),
            outline: Arc::default(),
            counted_as: None,
            whole: None,
            worked: None,
            resumed: None,
            boundary: None,
        }
    }

    /// Names the database that a client asks for, which may not exist.
    #[cfg(not(madsim))]
    pub(super) fn select(&mut self, database: &str) {
        if *self.database != *database {
            self.database = database[..database.floor_char_boundary(100)].to_ascii_lowercase().into();
        }
    }

    /// Sums the statements up in one row of the statistics. The logs still have each, because the client only claims this.
    pub(super) fn count_as_console_reads(&mut self) {
        self.counted_as = Some(CONSOLE_READS.into());
    }

    /// Takes the database in which the latest statement has begun.
    pub(super) fn follow(&mut self, session: &Session) {
        self.database.clone_from(&session.database.name);
    }

    pub(super) fn begin(&mut self, text: &str, parameters: &Map) {
        self.finish_previous();
        let start = &text[..text.floor_char_boundary(SLOW_STATEMENT_BYTES_MAX)];
        if self.text != text {
            start.clone_into(&mut self.text);
            self.text.extend((start.len() < text.len()).then_some('…'));
            self.outline = outline(&self.text).into();
        }
        let Logs { audit, slow, has_values, .. } = &self.logs;
        if (audit.is_some() || slow.is_some()) && (*has_values || start.len() < text.len()) {
            self.whole = Some((text.to_owned(), if *has_values { parameters.clone() } else { Map::new() }));
        }
        self.worked = Some(Duration::ZERO);
        self.resume();
    }

    /// Begins the event `begin`, `commit` or `rollback`.
    pub(super) fn begin_boundary(&mut self, event: &'static str) {
        self.finish_previous();
        self.boundary = Some(event);
        self.resume();
    }

    pub(super) fn pause(&mut self) {
        if let (Some(resumed), Some(worked)) = (self.resumed.take(), &mut self.worked) {
            *worked += resumed.elapsed();
        }
    }

    pub(super) fn resume(&mut self) {
        self.resumed = Some(Instant::now());
    }

    pub(super) fn end<T>(&mut self, result: &Result<T, Error>) {
        self.record(result.as_ref().map_or_else(|error| error.code, |_| OK));
    }

    /// A statement whose remaining rows were never fetched has succeeded. One that is abandoned while it runs has failed.
    fn finish_previous(&mut self) {
        self.record(if self.resumed.is_none() { OK } else { INTERRUPTED });
    }

    fn record(&mut self, outcome: &str) {
        self.pause();
        if let Some((event, audit)) = self.boundary.take().zip(self.logs.audit.as_ref()) {
            audit.push(&Entry::of(event, &self.client, &self.database, outcome));
        }
        let Some(took) = self.worked.take() else { return };
        let (ending, is_slow, whole) =
            (Ending::from_success(outcome == OK), took >= self.logs.slow_threshold, self.whole.take());
        self.databases.default.router.handle.shared.metrics.calls.count(self.call, took, ending);
        self.databases.statistics.record(
            (Arc::clone(&self.database), Arc::clone(self.counted_as.as_ref().unwrap_or(&self.outline))),
            took,
            outcome != OK,
        );
        if is_slow {
            self.slow.note(&self.outline, self.call, took, ending);
        }
        let mut logs = self.logs.audit.iter().chain(self.logs.slow.iter().filter(|_| is_slow)).peekable();
        if logs.peek().is_some() {
            let disclosed = whole.map(|(text, parameters)| self.logs.disclose(&text, &parameters));
            let (statement, parameters) = disclosed
                .as_ref()
                .map_or((&*self.outline, None), |(text, parameters)| (text, parameters.as_ref()));
            let entry = Entry {
                duration_us: Some(took.as_micros()),
                statement,
                parameters,
                ..Entry::of("statement", &self.client, &self.database, outcome)
            };
            logs.for_each(|log| log.push(&entry));
        }
    }
}

impl Drop for StatementRecorder {
    fn drop(&mut self) {
        self.finish_previous();
    }
}
