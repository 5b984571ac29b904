//! What a node writes to standard error.

use std::{
    env,
    io::{self, IsTerminal as _},
};

use clap::ValueEnum;
use kotoba_rpc::error::ClusterError;
use serde::Deserialize;
use tracing_subscriber::EnvFilter;

use super::output;

/// The log target that `KOTOBA_LOG` cannot filter out. It reports that the node is ready, and why it exits.
const ALWAYS: &str = "kotoba_cluster";

/// The form of a node's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(super) enum LogFormat {
    /// Plain text.
    #[default]
    Text,
    /// One JSON object a line.
    Json,
}

impl LogFormat {
    /// Installs the logger, unless an embedding program has its own.
    pub(super) fn begin(self) {
        // These libraries read the tables of earlier releases. `lsm_tree::tree` warns needlessly of the migration's small cache.
        let filter = EnvFilter::try_from_env("KOTOBA_LOG")
            .unwrap_or_else(|_| EnvFilter::new("info,fjall=warn,lsm_tree=warn,lsm_tree::tree=error"))
            .add_directive(format!("{ALWAYS}=info").parse().expect("a target and a level"));
        let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(io::stderr);
        match self {
            Self::Text => {
                let wanted = env::var_os("NO_COLOR").is_none_or(|no| no.is_empty());
                let _ = log.with_ansi(wanted && io::stderr().is_terminal()).try_init();
            }
            Self::Json => {
                if log.json().flatten_event(true).try_init().is_ok() {
                    std::panic::set_hook(Box::new(|panic| {
                        let backtrace = std::backtrace::Backtrace::capture();
                        tracing::error!(target: ALWAYS, %backtrace, "{panic}");
                    }));
                }
            }
        }
    }

    pub(super) fn say(self, line: &str) {
        match self {
            Self::Text => output::message(line),
            Self::Json => tracing::info!(target: ALWAYS, "{line}"),
        }
    }

    pub(super) fn report(self, error: &ClusterError) {
        match self {
            Self::Text => output::message(&output::visible(&error.report())),
            Self::Json => tracing::error!(target: ALWAYS, code = %error.code(), "{}", error.report()),
        }
    }
}
