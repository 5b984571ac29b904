//! The requests that the embedder handles.

use std::{fmt, sync::Arc, time::Duration};

use kotoba_query::Map;

/// A request that the embedder answers.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// Authenticate the client. Answer [`Success::Done`](super::Success::Done), or fail, which closes the connection.
    LogOn(Credentials),
    /// Return a routing table.
    Route(Route),
    /// Begin a transaction.
    Begin(TransactionOptions),
    /// Run a statement.
    Run(Run),
    /// Send rows of a statement's result.
    Pull(Fetch),
    /// Skip rows of a statement's result.
    Discard(Fetch),
    /// Commit the transaction. Results that are still open end with it.
    Commit,
    /// Roll the transaction back.
    Rollback,
    /// Cancel the running request, roll back, and then answer. All earlier requests have been answered.
    Reset,
}

/// A client's authentication token.
#[derive(Clone, PartialEq, Eq)]
pub enum Credentials {
    /// No authentication.
    None,
    /// A user name and a password.
    Basic {
        /// The user name.
        user: Arc<str>,
        /// The password.
        password: Arc<str>,
    },
    /// Another scheme, such as `bearer` or `kerberos`.
    Other {
        /// The scheme's name.
        scheme: Arc<str>,
        /// The claimed identity.
        principal: Option<Arc<str>>,
        /// The secret.
        credentials: Option<Arc<str>>,
    },
}

/// Never shows a secret.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("None"),
            Self::Basic { user, .. } => f.debug_struct("Basic").field("user", user).finish_non_exhaustive(),
            Self::Other { scheme, principal, .. } => f
                .debug_struct("Other")
                .field("scheme", scheme)
                .field("principal", principal)
                .finish_non_exhaustive(),
        }
    }
}

/// A request for a routing table.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Route {
    /// The host and port by which the client reached this server, and so can reach it again.
    pub address: Option<Arc<str>>,
    /// The other parameters of its URL, as in `neo4j://host?policy=near`.
    pub context: Map,
    /// The client's bookmarks.
    pub bookmarks: Vec<Arc<str>>,
    /// The database. `None`: the user's default.
    pub database: Option<Arc<str>>,
    /// The user to impersonate.
    pub impersonated_user: Option<Arc<str>>,
}

/// The options of a transaction.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TransactionOptions {
    /// Whether it may write.
    pub access: Access,
    /// The database. `None`: the user's default.
    pub database: Option<Arc<str>>,
    /// The commits that it must see.
    pub bookmarks: Vec<Arc<str>>,
    /// The timeout. `None`: the server's default. Zero: no timeout.
    pub timeout: Option<Duration>,
    /// The client's metadata, shown in lists of transactions.
    pub metadata: Map,
    /// The user to impersonate.
    pub impersonated_user: Option<Arc<str>>,
    /// Which notifications the client wants.
    pub notifications: NotificationFilter,
}

/// Whether a transaction may write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Access {
    /// Read-only.
    Read,
    /// Read-write.
    #[default]
    Write,
}

/// Which notifications a client wants.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NotificationFilter {
    /// `WARNING` or `INFORMATION`, or `OFF` for none. `None`: the server's default.
    pub minimum_severity: Option<Arc<str>>,
    /// The categories to suppress.
    pub disabled_categories: Vec<Arc<str>>,
}

impl NotificationFilter {
    /// Whether the client wants a notification.
    #[must_use]
    pub fn admits(&self, notification: &kotoba_query::Notification) -> bool {
        let is_severe_enough = match self.minimum_severity.as_deref() {
            Some("OFF") => false,
            Some("WARNING") => notification.severity >= kotoba_query::Severity::Warning,
            _ => true,
        };
        is_severe_enough && !self.disabled_categories.contains(&notification.category)
    }
}

/// A statement.
#[derive(Clone, Debug, PartialEq)]
pub struct Run {
    /// The id of its result.
    pub result: ResultId,
    /// The Cypher text.
    pub statement: Arc<str>,
    /// The values of its `$name` parameters.
    pub parameters: Map,
    /// The options of an auto-commit transaction, which commits when the result ends. `None`: it runs in the open transaction.
    pub auto_commit: Option<Box<TransactionOptions>>,
}

/// Identifies a result until its transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ResultId(pub u64);

/// Rows of a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// The result's id.
    pub result: ResultId,
    /// The most rows to fetch. `None`: all.
    pub rows_max: Option<u64>,
}

/// A client's metadata from HELLO.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Client {
    /// The program, or else its driver: `name/version`.
    pub user_agent: Option<Arc<str>>,
    /// The driver, from Bolt 5.3 on: `name/version`.
    pub driver: Option<Arc<str>>,
    /// The client uses routing ([`Request::Route`]): its URL begins with `neo4j`.
    pub is_routed: bool,
    /// The default filter of its transactions.
    pub notifications: NotificationFilter,
}
