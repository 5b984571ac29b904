//! The summary that ends a suite.

use std::time::Duration;

use serde::Serialize;

use super::parts::{Part, PartResult};
use crate::cli::{
    CommandError,
    failure::Failure,
    output::{self, Format},
};

#[derive(Serialize)]
pub(super) struct Summary {
    status: Status,
    budget_seconds: f64,
    /// Wall-clock time without the build.
    pub(super) seconds: f64,
    parts: Vec<Row>,
    pub(super) failures: Vec<Failure>,
}

#[derive(Serialize)]
pub(super) struct Row {
    name: String,
    pub(super) status: Status,
    runs: u64,
    simulated_seconds: f64,
    faults: u64,
    pub(super) seconds: f64,
    pub(super) detail: String,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Status {
    Passed,
    Skipped,
    Incomplete,
    Failed,
}

impl Status {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Skipped => "skipped",
            Self::Incomplete => "incomplete",
            Self::Failed => "failed",
        }
    }
}

impl Row {
    pub(super) fn new(part: &Part, result: &PartResult, elapsed: Duration) -> Self {
        let status = if result.failures.is_empty() { Status::Passed } else { Status::Failed };
        Self {
            name: part.name.clone(),
            status,
            runs: result.runs,
            simulated_seconds: result.simulated_seconds,
            faults: result.faults,
            seconds: elapsed.as_secs_f64(),
            detail: result.detail.clone(),
        }
    }

    pub(super) fn skipped(part: &Part, reason: &str) -> Self {
        Self {
            name: part.name.clone(),
            status: Status::Skipped,
            runs: 0,
            simulated_seconds: 0.0,
            faults: 0,
            seconds: 0.0,
            detail: reason.to_owned(),
        }
    }
}

impl Summary {
    pub(super) fn new(budget: Duration) -> Self {
        Self {
            status: Status::Passed,
            budget_seconds: budget.as_secs_f64(),
            seconds: 0.0,
            parts: Vec::new(),
            failures: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, row: Row) {
        self.status =
            self.status.max(if row.status == Status::Skipped { Status::Incomplete } else { row.status });
        self.parts.push(row);
    }

    pub(super) fn print(&self, format: Format) -> Result<(), CommandError> {
        if format == Format::Json {
            return output::json(self);
        }
        let rows = self.parts.iter().map(|Row { name, status, seconds, detail, .. }| {
            format!("{name:<31} {:<10} {seconds:>7.1} s  {detail}", status.name())
        });
        let count = |status| self.parts.iter().filter(|row| row.status == status).count();
        let total = format!(
            "suite {}: {} of {} parts passed, {} failed; {} runs in {:.0} s (budget {:.0} s)",
            self.status.name(),
            count(Status::Passed),
            self.parts.len(),
            count(Status::Failed),
            self.parts.iter().map(|row| row.runs).sum::<u64>(),
            self.seconds,
            self.budget_seconds,
        );
        output::message("");
        output::lines(rows.chain([total]))
    }
}
