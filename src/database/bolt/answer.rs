//! What clients are told about requests that worked.

use std::{sync::Arc, time::Duration};

use kotoba_query::{Notification, Summary};

/// What a request that worked is answered with.
#[derive(Clone, Copy, Debug)]
pub enum Success<'a> {
    /// There is nothing to tell: to [`LogOn`](super::Request::LogOn), [`Begin`](super::Request::Begin),
    /// [`Rollback`](super::Request::Rollback) and [`Reset`](super::Request::Reset).
    Done,
    /// To [`Route`](super::Request::Route).
    Route(&'a RoutingTable),
    /// To [`Run`](super::Request::Run): the result is open.
    Open {
        /// The names of its columns.
        columns: &'a [Arc<str>],
        /// How long it took until rows could be had.
        took: Duration,
    },
    /// To [`Pull`](super::Request::Pull) and [`Discard`](super::Request::Discard): there are more rows.
    More,
    /// To those as well: there are no more, and the result is closed.
    End {
        /// What the statement did.
        summary: &'a Summary,
        /// How long it took to send all rows.
        took: Duration,
        /// In which database.
        database: &'a str,
        /// Names the state of the database that the statement left, where it was a transaction by itself.
        bookmark: Option<&'a str>,
        /// What the client's developers should know.
        notifications: &'a [Notification],
    },
    /// To [`Commit`](super::Request::Commit).
    Committed {
        /// Names the state of the database that the transaction left.
        bookmark: Option<&'a str>,
    },
}

/// Where a cluster's nodes are, as `host:port`. A node may have every role. Clients refuse a table without routers or readers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoutingTable {
    /// How long clients may use it. They count in seconds.
    pub lifetime: Duration,
    /// Which database it is for. Empty: the table names none.
    pub database: Arc<str>,
    /// Who has such tables.
    pub routers: Vec<Arc<str>>,
    /// Who answers transactions that only read.
    pub readers: Vec<Arc<str>>,
    /// Who takes the others.
    pub writers: Vec<Arc<str>>,
}
