//! Progress on standard error: a bar on a terminal, otherwise a line every ten seconds.

use std::{
    sync::mpsc::{self, RecvTimeoutError, Sender},
    thread::{self, JoinHandle},
    time::Duration,
};

use indicatif::{ProgressBar, ProgressStyle};

use super::output;

const LINE_INTERVAL: Duration = Duration::from_secs(10);
const REDRAW_INTERVAL: Duration = Duration::from_millis(200);

/// Shows progress until it is dropped.
pub(super) struct Progress {
    pub(super) bar: ProgressBar,
    ticker: Option<(Sender<()>, JoinHandle<()>)>,
}

impl Progress {
    /// Counts `unit`s, up to `total` if that is known.
    pub(super) fn start(unit: &str, total: Option<u64>) -> Self {
        let (bar, unit, template) = match total {
            Some(total) => (
                ProgressBar::new(total),
                format!("of {total} {unit}"),
                "{bar:12} {pos} {prefix}, {eta} left {wide_msg}",
            ),
            None => {
                (ProgressBar::no_length(), unit.to_owned(), "{spinner} {elapsed}: {pos} {prefix} {wide_msg}")
            }
        };
        let bar = bar
            .with_style(ProgressStyle::with_template(template).expect("a valid template"))
            .with_prefix(unit);
        let (stop, stopped) = mpsc::channel();
        let shown = bar.clone();
        let ticker = thread::Builder::new().spawn(move || {
            let interval = if shown.is_hidden() { LINE_INTERVAL } else { REDRAW_INTERVAL };
            while stopped.recv_timeout(interval) == Err(RecvTimeoutError::Timeout) {
                show(&shown);
            }
        });
        Self { bar, ticker: ticker.ok().map(|ticker| (stop, ticker)) }
    }
}

fn show(bar: &ProgressBar) {
    if bar.is_hidden() {
        let line =
            format!("  {} s: {} {} {}", bar.elapsed().as_secs(), bar.position(), bar.prefix(), bar.message());
        output::message(line.trim_end());
    } else {
        bar.tick();
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some((stop, ticker)) = self.ticker.take() {
            drop(stop);
            // Joined so that no progress line follows the command's result.
            let _ = ticker.join();
        }
        self.bar.finish_and_clear();
    }
}
