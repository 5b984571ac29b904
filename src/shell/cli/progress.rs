//! A progress bar on a terminal, a line now and then elsewhere.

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
/// So many steps take a while, whatever they are.
const MANY: u64 = 1000;
/// What takes less says nothing.
const A_WHILE: Duration = Duration::from_secs(2);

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

    pub(super) fn one_more(&self) {
        let done = self.done.fetch_add(1, Ordering::Relaxed) + 1;
        match &self.bar {
            // The bar draws at its own pace; telling it each time would cost more than the operation.
            Some(bar) if done.is_multiple_of(64) || self.total < MANY || done == self.total => {
                bar.set_position(done);
            }
            Some(_) => {}
            None if done.is_multiple_of((self.total / PLAIN_LINES).max(1))
                && (self.total >= MANY || self.began.elapsed() >= A_WHILE) =>
            {
                output::message(&format!("{}: {done} of {}", self.what, self.total));
            }
            None => {}
        }
    }

    /// So many are left. There may be more than there were.
    pub(super) fn leave(&mut self, left: u64) {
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

/// Counts where nobody knows how many there will be: a line every two seconds.
#[derive(Debug)]
pub(super) struct Count {
    what: &'static str,
    done: u64,
    told: Instant,
}

impl Count {
    pub(super) fn new(what: &'static str) -> Self {
        Self { what, done: 0, told: Instant::now() }
    }

    pub(super) fn one_more(&mut self) {
        self.add(1);
    }

    pub(super) fn add(&mut self, more: usize) {
        self.done += more as u64;
        if self.told.elapsed() >= A_WHILE {
            self.told = Instant::now();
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
