//! The responses to successful requests.

use std::{sync::Arc, time::Duration};

use kotoba_query::{Notification, Summary};

/// The payload of a SUCCESS message.
#[derive(Clone, Copy, Debug)]
pub enum Success<'a> {
    /// No metadata: for [`LogOn`](super::Request::LogOn), [`Begin`](super::Request::Begin), [`Rollback`](super::Request::Rollback) and
    /// [`Reset`](super::Request::Reset).
    Done,
    /// For [`Route`](super::Request::Route).
    Route(&'a RoutingTable),
    /// For [`Run`](super::Request::Run): the result is open.
    Open {
        /// The names of its columns.
        columns: &'a [Arc<str>],
        /// The time until the first row was available.
        took: Duration,
    },
    /// For [`Pull`](super::Request::Pull) and [`Discard`](super::Request::Discard): there are more rows.
    More,
    /// For the same requests: no rows are left, and the result is closed.
    End {
        /// The statement's summary.
        summary: &'a Summary,
        /// The time to send all rows.
        took: Duration,
        /// The database's name.
        database: &'a str,
        /// The bookmark of an auto-commit statement.
        bookmark: Option<&'a str>,
        /// Warnings and hints about the statement.
        notifications: &'a [Notification],
    },
    /// For [`Commit`](super::Request::Commit).
    Committed {
        /// The bookmark of the commit.
        bookmark: Option<&'a str>,
    },
}

/// The addresses of a cluster's nodes, as `host:port`. A node may have every role. Clients refuse a table without routers or readers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoutingTable {
    /// The time to live, which is sent in seconds.
    pub lifetime: Duration,
    /// The database's name. Empty: it is omitted.
    pub database: Arc<str>,
    /// The nodes that serve routing tables.
    pub routers: Vec<Arc<str>>,
    /// The nodes for read-only transactions.
    pub readers: Vec<Arc<str>>,
    /// The nodes for write transactions.
    pub writers: Vec<Arc<str>>,
}
