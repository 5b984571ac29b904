//! The threads, progress and timing of a call.

use std::time::Duration;

use kotoba_algorithms::{Cancelled, Job};

use super::Name;
use crate::{
    Error, Value,
    executor::DynContext,
    procedures::{
        options::Options,
        values::{map, text},
    },
};

/// A running call, as `gds.listProgress` shows it.
#[derive(Clone, Debug)]
pub struct JobInfo {
    id: Name,
    task: Name,
}

impl JobInfo {
    /// The key of a job in the listed metadata of its transaction.
    pub const METADATA_KEY: &str = "gds.job";

    pub fn metadata(&self, percent: u8) -> Value {
        map([
            ("jobId", text(&self.id)),
            ("taskName", text(&self.task)),
            ("percent", Value::Integer(percent.into())),
        ])
    }
}

/// The options that all calls take.
pub(super) struct JobOptions {
    info: Option<JobInfo>,
    /// An upper bound.
    pub(super) threads: usize,
    /// Whose graph an admin means.
    pub(super) owner: Option<Name>,
}

impl JobOptions {
    pub(super) fn read(
        options: &mut Options<'_>,
        task: &str,
        threads_key: &str,
        seed: u64,
    ) -> Result<Self, Error> {
        let id = options.text("jobId")?.unwrap_or_else(|| format!("{seed:016x}").into());
        options.set("jobId", text(&id));
        options.fixed("sudo", Value::Boolean(false))?;
        Ok(Self {
            info: options.boolean("logProgress", true)?.then(|| JobInfo { id, task: task.into() }),
            threads: options.count(threads_key, 4, 1..)?,
            owner: options.text("username")?,
        })
    }

    pub(super) fn start(&self, session: &mut DynContext<'_>) -> Result<Job, Error> {
        let (executor, threads_max) = session.host()?.executor(self.info.clone());
        Ok(Job::new(executor, self.threads.min(threads_max)))
    }
}

impl From<Cancelled> for Error {
    /// The host replaces this by its reason.
    fn from(_: Cancelled) -> Self {
        Self::run("Neo.ClientError.Transaction.Terminated", "", "The algorithm was stopped")
    }
}

pub(super) struct Stopwatch(Duration);

impl Stopwatch {
    pub(super) fn start(session: &mut DynContext<'_>) -> Result<Self, Error> {
        Ok(Self(session.host()?.now()))
    }

    /// One that has run since the statement began.
    pub(super) fn of_statement(session: &DynContext<'_>) -> Self {
        let now = &session.run.context.now;
        Self(Duration::new(now.seconds.unsigned_abs(), now.nanoseconds))
    }

    /// The milliseconds since the last lap.
    pub(super) fn lap(&mut self, session: &mut DynContext<'_>) -> Result<Value, Error> {
        let began = std::mem::replace(&mut self.0, session.host()?.now());
        Ok(Value::Integer(self.0.saturating_sub(began).as_millis() as i64))
    }
}
