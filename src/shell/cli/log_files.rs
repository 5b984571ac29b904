//! The settings and the files of the audit log and the slow-statement log.

use std::{
    fs::{File, OpenOptions},
    io::{self, Write as _},
    os::{fd::AsFd as _, unix::fs::OpenOptionsExt as _},
    path::{Path, PathBuf},
    sync::{Arc, mpsc::RecvTimeoutError},
    time::Duration,
};

use clap::Args;
use kotoba_node::backup::unwritable;
use kotoba_placement::NodeId;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::thread::{self, Inbox, Outbox, Thread};
use kotoba_server::service::audit::{LineBuffer, Logs};
use tokio::time::timeout;

use crate::settings::{Span, number};

const WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// How long a node that stops waits for a log.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Default, PartialEq, Args)]
pub(super) struct LogArgs {
    /// Appends a JSON line for each logon, statement and call to this file; `-` is standard output.
    #[arg(long, value_name = "FILE")]
    pub(super) audit_log: Option<PathBuf>,
    /// Appends a JSON line for each slow statement to this file; `-` is standard output.
    #[arg(long, value_name = "FILE")]
    pub(super) slow_log: Option<PathBuf>,
    /// The duration from which a statement counts as slow [default: 250ms].
    #[arg(long, value_name = "TIME")]
    pub(super) slow_threshold: Option<Span>,
    /// Both logs show literals and parameters, but never passwords.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(super) log_values: Option<bool>,
}

/// The threads that write the logs.
#[derive(Default)]
pub(super) struct LogWriters(Vec<(Outbox<()>, Thread<()>)>);

impl LogArgs {
    pub(super) fn gather(
        self,
        variable: &impl Fn(&str) -> Option<String>,
        file: Self,
    ) -> Result<Self, ClusterError> {
        let all = Self {
            audit_log: number(self.audit_log, variable, "KOTOBA_AUDIT_LOG", file.audit_log)?,
            slow_log: number(self.slow_log, variable, "KOTOBA_SLOW_LOG", file.slow_log)?,
            slow_threshold: number(
                self.slow_threshold,
                variable,
                "KOTOBA_SLOW_THRESHOLD",
                file.slow_threshold,
            )?,
            log_values: number(self.log_values, variable, "KOTOBA_LOG_VALUES", file.log_values)?,
        };
        if all.log_values == Some(true) && all.audit_log.is_none() && all.slow_log.is_none() {
            return Err(ClusterError::new(ErrorCode::Usage, "--log-values needs --audit-log or --slow-log"));
        }
        Ok(all)
    }

    pub(super) fn open(&self, node: &NodeId) -> Result<(Logs, LogWriters), ClusterError> {
        let mut writers = LogWriters::default();
        let mut start = |path: &PathBuf| writers.start(path, node).map_err(|error| unwritable(path, &error));
        let logs = Logs {
            audit: self.audit_log.as_ref().map(&mut start).transpose()?,
            // The audit log has the same lines.
            slow: self
                .slow_log
                .as_ref()
                .filter(|_| self.slow_log != self.audit_log)
                .map(start)
                .transpose()?,
            slow_threshold: self.slow_threshold.map_or(Logs::default().slow_threshold, Into::into),
            has_values: self.log_values.unwrap_or(false),
        };
        Ok((logs, writers))
    }
}

impl LogWriters {
    fn start(&mut self, path: &Path, node: &NodeId) -> io::Result<Arc<LineBuffer>> {
        open(path)?;
        let (buffer, (stop, stopping)) =
            (Arc::new(LineBuffer::new(node.0.clone())), thread::channel("log-file"));
        self.0.push((stop, thread::spawn("log-file", write(path.into(), Arc::clone(&buffer), stopping))?));
        Ok(buffer)
    }

    /// Writes the last lines.
    pub(super) async fn close(self) {
        for (stop, writer) in self.0 {
            drop(stop);
            _ = timeout(CLOSE_TIMEOUT, writer.join()).await;
        }
    }
}

/// What a failed write has left is written first by the next, so no line is torn.
async fn write(path: PathBuf, buffer: Arc<LineBuffer>, mut stopping: Inbox<()>) {
    let (mut unwritten, mut is_failing, mut is_running) = (Vec::new(), false, true);
    while is_running {
        is_running = stopping.recv_timeout(WRITE_INTERVAL).await == Err(RecvTimeoutError::Timeout);
        let written = append(&path, &mut unwritten).and_then(|()| {
            unwritten = buffer.take();
            append(&path, &mut unwritten)
        });
        if let (false, Err(error)) = (std::mem::replace(&mut is_failing, written.is_err()), written) {
            tracing::warn!("cannot write {}, so its lines wait in memory: {error}", path.display());
        }
    }
}

/// Opens the file anew each time, so that it can be rotated by renaming it.
fn append(path: &Path, lines: &mut Vec<u8>) -> io::Result<()> {
    while !lines.is_empty() {
        match open(path)?.write(lines)? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => drop(lines.drain(..written)),
        }
    }
    Ok(())
}

fn open(path: &Path) -> io::Result<File> {
    if path == "-" {
        return io::stdout().as_fd().try_clone_to_owned().map(File::from);
    }
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)
}
