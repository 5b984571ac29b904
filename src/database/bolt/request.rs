//! What clients ask for.

use std::{fmt, sync::Arc, time::Duration};

use kotoba_query::Map;

/// A request that the embedder answers.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// Who the client is. Answer [`Success::Done`](super::Success::Done), or fail: that ends the connection.
    LogOn(Credentials),
    /// Where the cluster's nodes are.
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
    /// Stop what is under way, roll back, and answer when that is done. Whatever was asked before has been answered.
    Reset,
}

/// How a client proves who it is.
#[derive(Clone, PartialEq, Eq)]
pub enum Credentials {
    /// Not at all.
    None,
    /// With a password.
    Basic {
        /// Who it says it is.
        user: Arc<str>,
        /// Its password.
        password: Arc<str>,
    },
    /// Another way, such as `bearer` or `kerberos`.
    Other {
        /// The way's name.
        scheme: Arc<str>,
        /// Who it says it is.
        principal: Option<Arc<str>>,
        /// The proof.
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

/// Where a client wants to be led.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Route {
    /// The host and port by which it reached this server: what it can reach again.
    pub address: Option<Arc<str>>,
    /// What else its address said, as in `neo4j://host?policy=near`.
    pub context: Map,
    /// What it has seen.
    pub bookmarks: Vec<Arc<str>>,
    /// To which database. `None`: its own.
    pub database: Option<Arc<str>>,
    /// For which other user.
    pub impersonated_user: Option<Arc<str>>,
}

/// How a transaction is to be run.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TransactionOptions {
    /// Whether it may write.
    pub access: Access,
    /// In which database. `None`: the user's own.
    pub database: Option<Arc<str>>,
    /// What it must see.
    pub bookmarks: Vec<Arc<str>>,
    /// When to give it up. `None`: as the server likes. Zero: never.
    pub timeout: Option<Duration>,
    /// What the client wants to find beside it in lists of transactions.
    pub metadata: Map,
    /// As which other user.
    pub impersonated_user: Option<Arc<str>>,
    /// Which notifications the client wants.
    pub notifications: NotificationFilter,
}

/// Whether a transaction may write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Access {
    /// It only reads.
    Read,
    /// It may.
    #[default]
    Write,
}

/// Which notifications a client wants.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NotificationFilter {
    /// From which severity on: `WARNING` or `INFORMATION`, or `OFF` for none. `None`: as the server likes.
    pub minimum_severity: Option<Arc<str>>,
    /// None of these categories.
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
    /// What its result is called from now on.
    pub result: ResultId,
    /// In Cypher.
    pub statement: Arc<str>,
    /// What `$name` stands for in it.
    pub parameters: Map,
    /// The transaction that it is alone in, and that commits when its result ends. `None`: the one that has begun.
    pub auto_commit: Option<Box<TransactionOptions>>,
}

/// Names a result until its transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ResultId(pub u64);

/// Rows of a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// Of which one.
    pub result: ResultId,
    /// How many at most. `None`: all.
    pub rows_max: Option<u64>,
}

/// What a client says of itself.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Client {
    /// The program, or else its driver: `name/version`.
    pub user_agent: Option<Arc<str>>,
    /// The driver, from Bolt 5.3 on: `name/version`.
    pub driver: Option<Arc<str>>,
    /// It wants to be led ([`Request::Route`]): its address begins with `neo4j`.
    pub is_routed: bool,
    /// Which notifications it wants, unless a transaction says something else.
    pub notifications: NotificationFilter,
}
