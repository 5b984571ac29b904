//! The audit log and the slow-statement log. Lines are buffered in memory until the program writes them.

use std::{
    net::SocketAddr,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, UNIX_EPOCH},
};

use kotoba_coordinator::supervision::activity::{Client, Protocol};
use kotoba_query::{Map, outline};
use kotoba_rpc::wire::json::to_json;
use kotoba_runtime::{MutexExt as _, clock};
use serde::Serialize;
use serde_json::Value as Json;

/// Lines beyond this are dropped: a log that hangs must not stop the database.
const BUFFER_BYTES_MAX: usize = 16 << 20;
/// A longer parameter is left out.
const PARAMETER_BYTES_MAX: usize = 4096;
pub(super) const OK: &str = "ok";
/// The outcome of a request that its client cancelled.
pub(super) const INTERRUPTED: &str = "interrupted";

#[derive(Clone, Debug)]
pub struct Logs {
    pub audit: Option<Arc<LineBuffer>>,
    pub slow: Option<Arc<LineBuffer>>,
    pub slow_threshold: Duration,
    /// Statements are logged with their literals and parameters.
    pub has_values: bool,
}

impl Default for Logs {
    fn default() -> Self {
        Self { audit: None, slow: None, slow_threshold: Duration::from_millis(250), has_values: false }
    }
}

#[derive(Debug)]
pub struct LineBuffer {
    node: String,
    /// The buffered lines, and how many were dropped after them.
    waiting: Mutex<(Vec<u8>, u64)>,
    dropped: AtomicU64,
}

/// One line. Empty fields are left out.
#[derive(Debug, Default, Serialize)]
pub(super) struct Entry<'e> {
    pub(super) event: &'e str,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) user: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) address: Option<SocketAddr>,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(super) protocol: &'e str,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(super) connection: &'e str,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(super) database: &'e str,
    /// [`OK`], or the code of an error. Its message may quote data.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(super) outcome: &'e str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) duration_us: Option<u128>,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(super) method: &'e str,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(super) subject: &'e str,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(super) statement: &'e str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) parameters: Option<&'e Json>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) lines: Option<u64>,
}

#[derive(Serialize)]
struct Line<'l> {
    time: String,
    node: &'l str,
    #[serde(flatten)]
    entry: &'l Entry<'l>,
}

/// What a gRPC method adds to the line of its call. It is an extension of the request, because a call may end without a response.
#[derive(Debug, Default)]
pub(super) struct CallDetails {
    pub(super) subject: OnceLock<String>,
    pub(super) error_code: OnceLock<String>,
}

impl CallDetails {
    /// `None` if the call is not audited.
    pub(super) fn of<T>(request: &tonic::Request<T>) -> Option<Arc<Self>> {
        request.extensions().get().cloned()
    }
}

impl<'e> Entry<'e> {
    pub(super) fn of(event: &'e str, client: &'e Client, database: &'e str, outcome: &'e str) -> Self {
        let protocol = match client.protocol {
            Protocol::Bolt => "bolt",
            Protocol::Grpc => "grpc",
            Protocol::Http => "http",
            Protocol::Embedded => "embedded",
        };
        Self {
            event,
            user: client.login.name(),
            address: client.address,
            protocol,
            connection: &client.connection_id,
            database,
            outcome,
            ..Self::default()
        }
    }
}

impl Logs {
    pub(super) fn dropped(&self) -> u64 {
        self.audit.iter().chain(&self.slow).map(|log| log.dropped.load(Relaxed)).sum()
    }

    /// A statement and its parameters, as they may be logged.
    pub(super) fn disclose(&self, text: &str, parameters: &Map) -> (String, Option<Json>) {
        if !self.has_values || may_have_password(text) {
            return (outline(text), None);
        }
        // A shell sends all its parameters with every statement.
        let used = parameters.iter().filter(|(name, _)| uses_parameter(text, name));
        let shown = used.map(|(name, value)| {
            let json = to_json(value);
            let encoded = json.to_string();
            (
                name.to_string(),
                if encoded.len() > PARAMETER_BYTES_MAX || may_have_password(&encoded) {
                    "…".into()
                } else {
                    json
                },
            )
        });
        (text.to_owned(), Some(Json::Object(shown.collect())))
    }
}

fn uses_parameter(text: &str, name: &str) -> bool {
    let mut rests =
        text.split('$').skip(1).filter_map(|rest| rest.trim_start_matches('`').strip_prefix(name));
    rests.any(|rest| !rest.starts_with(|next: char| next.is_alphanumeric() || next == '_'))
}

/// Errs on the safe side: it also matches mistyped commands, URLs with credentials, and the statements with which the shell and the console
/// evaluate parameters.
fn may_have_password(text: &str) -> bool {
    let words = text.to_ascii_lowercase();
    words.contains("passw")
        || ["\nAS value", "\nAS parameters"].iter().any(|end| text.ends_with(end))
        || words.split_whitespace().take(4).any(|word| word == "user")
        || words
            .split("://")
            .skip(1)
            .any(|url| url.split(['/', ' ']).next().is_some_and(|authority| authority.contains('@')))
}

impl LineBuffer {
    pub fn new(node: String) -> Self {
        Self { node, waiting: Mutex::default(), dropped: AtomicU64::new(0) }
    }

    pub(super) fn push(&self, entry: &Entry<'_>) {
        let line = self.encode(entry);
        let (lines, dropped) = &mut *self.waiting();
        if lines.len() < BUFFER_BYTES_MAX {
            lines.extend(line);
        } else {
            *dropped += 1;
            self.dropped.fetch_add(1, Relaxed);
        }
    }

    /// Takes the buffered lines. The last one reports any dropped lines.
    pub fn take(&self) -> Vec<u8> {
        let (mut lines, dropped) = std::mem::take(&mut *self.waiting());
        if dropped > 0 {
            lines.extend(self.encode(&Entry { event: "dropped", lines: Some(dropped), ..Entry::default() }));
        }
        lines
    }

    fn encode(&self, entry: &Entry<'_>) -> Vec<u8> {
        let time = humantime::format_rfc3339_millis(UNIX_EPOCH + clock::time_of_day()).to_string();
        let mut line = Vec::with_capacity(512);
        serde_json::to_writer(&mut line, &Line { time, node: &self.node, entry })
            .expect("plain data always encodes");
        line.push(b'\n');
        line
    }

    fn waiting(&self) -> MutexGuard<'_, (Vec<u8>, u64)> {
        self.waiting.locked()
    }
}

#[cfg(test)]
mod tests {
    use kotoba_query::Value;

    use super::*;

    #[test]
    fn a_password_is_not_disclosed_even_with_values() {
        let logs = Logs { has_values: true, ..Logs::default() };
        let parameters = Map::from([("p".into(), Value::String("hunter2".into()))]);
        for text in [
            "CREATE USER a SET PASSWORD 'hunter2'",
            "ALTER CURRENT USER SET PASSWORD FROM $p TO $p",
            "CRATE USR a SET password $p",
            "CREATE USER a SET PASWORD 'hunter2'",
            "LOAD CSV FROM 'https://ann:hunter2@example.org/a.csv' AS row RETURN row",
            "RETURN $page",
            "RETURN {p: 'hunter2'\n}\nAS value",
        ] {
            assert!(!format!("{:?}", logs.disclose(text, &parameters)).contains("hunter2"), "{text}");
        }
        assert_eq!(
            logs.disclose("RETURN $p, 7", &parameters),
            ("RETURN $p, 7".into(), Some(serde_json::json!({ "p": "hunter2" })))
        );
        assert_eq!(Logs::default().disclose("RETURN $p, 7", &parameters), ("RETURN $p, ?".into(), None));
    }

    #[test]
    fn a_log_that_is_not_written_is_bounded_and_counts_its_losses() {
        let (log, statement) = (LineBuffer::new("n1".into()), "x".repeat(BUFFER_BYTES_MAX / 4));
        (0..6).for_each(|_| log.push(&Entry { statement: &statement, ..Entry::default() }));
        let lines = String::from_utf8(log.take()).unwrap();
        assert_eq!(lines.lines().count(), 5);
        assert!(lines.ends_with("\"event\":\"dropped\",\"lines\":2}\n"));
    }
}
