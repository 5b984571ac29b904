//! Progress reports: a bar on a terminal, and occasional lines elsewhere.

use std::{
    io::{self, IsTerminal as _},
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use indicatif::{ProgressBar, ProgressStyle};
use tokio::time::Instant;

use super::output;

/// Plain lines a run prints at most, beside the last.
const PLAIN_LINES: u64 = 10;
/// A run with this many steps always reports its progress.
const MANY_STEPS: u64 = 1000;
/// A smaller run reports nothing before this time.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// Counts towards a known total.
#[derive(Debug)]
pub(super) struct Progress {
    what: String,
    total: u64,
    done: AtomicU64,
    bar: Option<ProgressBar>,
    began: Instant,
}

impl Progress {
    pub(super) fn new(what: impl Into<String>, total: u64) -> Self {
        let what = what.into();
        let bar = io::stderr().is_terminal().then(|| bar(what.clone(), total));
        Self { what, total, done: AtomicU64::new(0), bar, began: Instant::now() }
    }

    pub(super) fn increment(&self) {
        let done = self.done.fetch_add(1, Ordering::Relaxed) + 1;
        match &self.bar {
            // The bar redraws at its own rate. Updating it for each step would cost more than the step.
            Some(bar) if done.is_multiple_of(64) || self.total < MANY_STEPS || done == self.total => {
                bar.set_position(done);
            }
            Some(_) => {}
            None if done.is_multiple_of((self.total / PLAIN_LINES).max(1))
                && (self.total >= MANY_STEPS || self.began.elapsed() >= REPORT_INTERVAL) =>
            {
                output::message(&format!("{}: {done} of {}", self.what, self.total));
            }
            None => {}
        }
    }

    /// Sets the number of remaining steps, which may raise the total.
    pub(super) fn set_remaining(&mut self, left: u64) {
        self.total = self.total.max(left);
        let done = self.total - left;
        let before = self.done.swap(done, Ordering::Relaxed);
        match &self.bar {
            Some(bar) => {
                bar.set_length(self.total);
                bar.set_position(done);
            }
            None if done != before => {
                let step = (self.total / PLAIN_LINES).max(1);
                if done / step != before / step || left == 0 {
                    output::message(&format!("{}: {done} of {}", self.what, self.total));
                }
            }
            None => {}
        }
    }

    pub(super) fn done(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(bar) = &self.bar {
            bar.set_position(self.done());
            bar.abandon();
        }
    }
}

/// Counts without a known total, and prints a line every two seconds.
#[derive(Debug)]
pub(super) struct Count {
    what: &'static str,
    done: u64,
    reported_at: Instant,
}

impl Count {
    pub(super) fn new(what: &'static str) -> Self {
        Self { what, done: 0, reported_at: Instant::now() }
    }

    pub(super) fn increment(&mut self) {
        self.add(1);
    }

    pub(super) fn add(&mut self, more: usize) {
        self.done += more as u64;
        if self.reported_at.elapsed() >= REPORT_INTERVAL {
            self.reported_at = Instant::now();
            output::message(&format!("{}: {} so far", self.what, self.done));
        }
    }
}

fn bar(what: String, total: u64) -> ProgressBar {
    let bar = ProgressBar::new(total).with_message(what);
    let template = "{msg:>8} {bar:40} {human_pos}/{human_len} {per_sec} eta {eta}";
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar.enable_steady_tick(Duration::from_millis(250));
    bar
}
