//! The embedder, which answers requests and independently tracks which ones are allowed.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use kotoba_db_cluster::{
    bolt::{Connection, Limits, Request, ResultId, RoutingTable, Success, Version},
    query::{Counters, Kind, Map, Summary, Value},
};

use super::client::{PULL, RUN, chunked, log_on, messages};
use crate::{Situations, choices::Choices};

const OPEN: Success<'_> = Success::Open { columns: &[], took: Duration::ZERO };

pub(super) struct Embedder {
    pub(super) connection: Connection,
    pub(super) reached: Situations,
    asked: Option<Request>,
    has_logged_on: bool,
    has_failed: bool,
    is_in_transaction: bool,
    results: BTreeSet<ResultId>,
}

impl Embedder {
    pub(super) fn new(connection: Connection) -> Self {
        Self {
            connection,
            reached: Situations::default(),
            asked: None,
            has_logged_on: false,
            has_failed: false,
            is_in_transaction: false,
            results: BTreeSet::new(),
        }
    }

    pub(super) fn receive(&mut self, bytes: &[u8]) {
        if self.connection.receive(bytes).is_err() {
            assert!(self.connection.is_closed());
            self.reached.reach("no Bolt");
        }
        self.reached.reach_if(!self.connection.has_room(), "no room");
    }

    /// Takes a request or answers one. Returns whether there was any.
    pub(super) fn step(&mut self, choices: &mut Choices<'_>) -> bool {
        if let Some(request) = self.connection.poll_request() {
            assert!(self.fits(&request), "{request:?} cannot be asked now");
            self.reached.reach_if(self.asked.replace(request).is_some(), "interrupted");
            return true;
        }
        let Some(request) = self.asked.take() else { return false };
        self.connection.keep_alive();
        match choices.below(32) {
            31 => {
                self.connection.dismiss("Dismissed", "");
                self.reached.reach("dismissed");
            }
            29 | 30 => {
                self.connection.failure("Failed", "");
                assert!(self.connection.is_closed() || !matches!(request, Request::LogOn(_)), "a second try");
                self.has_failed = true;
            }
            _ => self.succeed(request, choices),
        }
        true
    }

    fn fits(&self, request: &Request) -> bool {
        let is_idle = !self.is_in_transaction && self.results.is_empty();
        match request {
            _ if self.connection.is_closed() => false,
            Request::Reset => self.has_logged_on && !matches!(self.asked, Some(Request::LogOn(_))),
            _ if self.asked.is_some() || self.has_failed => false,
            Request::LogOn(_) => is_idle,
            _ if !self.has_logged_on => false,
            Request::Route(_) | Request::Begin(_) => is_idle,
            Request::Run(run) if run.auto_commit.is_some() => is_idle,
            Request::Run(run) => self.is_in_transaction && !self.results.contains(&run.result),
            Request::Pull(fetch) | Request::Discard(fetch) => self.results.contains(&fetch.result),
            Request::Commit | Request::Rollback => self.is_in_transaction,
        }
    }

    fn succeed(&mut self, request: Request, choices: &mut Choices<'_>) {
        let table = RoutingTable::default();
        let summary = &Summary { kind: Kind::Read, counters: Counters::default(), plan: None };
        if matches!(request, Request::Commit | Request::Rollback | Request::Reset) {
            (self.is_in_transaction, self.has_failed) = (false, false);
            self.results.clear();
        }
        let success = match request {
            Request::LogOn(_) => {
                self.reached.reach_if(std::mem::replace(&mut self.has_logged_on, true), "logged on again");
                Success::Done
            }
            Request::Route(_) => {
                self.reached.reach("routed");
                Success::Route(&table)
            }
            Request::Begin(_) => {
                self.is_in_transaction = true;
                Success::Done
            }
            Request::Run(run) => {
                self.results.insert(run.result);
                self.reached.reach_if(self.results.len() > 1, "two results open");
                self.check_echo(run.parameters);
                OPEN
            }
            Request::Pull(_) if choices.once_in(2) => {
                self.connection.record(&[Value::Null]);
                Success::More
            }
            Request::Pull(fetch) | Request::Discard(fetch) => {
                self.results.remove(&fetch.result);
                Success::End {
                    summary,
                    took: Duration::ZERO,
                    database: "d",
                    bookmark: None,
                    notifications: &[],
                }
            }
            Request::Commit => {
                self.reached.reach("committed");
                Success::Committed { bookmark: Some("b") }
            }
            Request::Rollback | Request::Reset => Success::Done,
        };
        self.connection.success(success);
    }

    fn check_echo(&mut self, parameters: Map) {
        if parameters.is_empty() {
            return;
        }
        // As texts, since a float may not equal itself.
        let sent = format!("{parameters:?}");
        // Bolt 4 encodes date-times in local time, unless the client asks for UTC as in Bolt 5. One of the two must match the input.
        let versions = [Version { major: 5, minor: 4 }, self.connection.version().expect("it is agreed on")];
        let row = [Value::Map(Arc::new(parameters))];
        let is_same = |version| echo(version, &row).is_some_and(|back| format!("{back:?}") == sent);
        assert!(versions.into_iter().rev().any(is_same), "{sent} does not come back");
        self.reached.reach_if(sent.contains("Named("), "a time zone came back");
    }
}

/// Has a map sent as a row, and gives those bytes back as parameters.
fn echo(version: Version, row: &[Value]) -> Option<Map> {
    let ask = |connection: &mut Connection, bytes: &[u8]| {
        connection.receive(bytes).expect("it is Bolt");
        connection.poll_request()
    };
    let run = |parameters: &[u8]| chunked(&[RUN, parameters, &[0xA0]].concat(), 60_000);
    let connection = &mut super::connection(Limits::default());
    let before = [
        (log_on(version.major, version.minor), Success::Done),
        (chunked(b"\xB1\x11\xA0", 3), Success::Done),
        (run(&[0xA0]), OPEN),
    ];
    for (bytes, success) in before {
        ask(connection, &bytes)?;
        connection.success(success);
    }
    ask(connection, &chunked(&[0xB1, PULL, 0xA0], 3))?;
    connection.take_output();
    connection.record(row);
    let (records, _) = messages(&connection.take_output());
    connection.success(Success::More);
    match ask(connection, &run(records[0].strip_prefix(b"\xB1\x71\x91")?))? {
        Request::Run(run) => Some(run.parameters),
        _ => None,
    }
}
