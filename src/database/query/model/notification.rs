//! Notifications: what is suspicious about a statement that works. Where Neo4j has the same, the codes and texts are its own, which
//! tools match.

use std::sync::Arc;

use crate::model::error::Position;

/// Notifications of one statement beyond which further ones are dropped.
pub(crate) const NOTIFICATIONS_MAX: usize = 16;
/// Names of one statement that are checked.
pub(crate) const NAMES_MAX: usize = u64::BITS as usize;

/// What a client's developers should know about a statement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notification {
    /// Such as `Neo.ClientNotification.Statement.UnknownLabelWarning`.
    pub code: Arc<str>,
    /// In a few words.
    pub title: Arc<str>,
    /// In a sentence or two.
    pub description: Arc<str>,
    /// The severity.
    pub severity: Severity,
    /// Such as `UNRECOGNIZED`: clients leave some categories out.
    pub category: Arc<str>,
    /// Where in the statement.
    pub position: Option<Position>,
}

/// The severity of a notification.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// No action is needed.
    #[default]
    Information,
    /// The statement should be fixed.
    Warning,
}

/// What a name in a statement stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameKind {
    /// A node's label.
    Label,
    /// A relationship's type.
    Type,
    /// A property of either.
    Property,
}

/// A name that a statement reads by.
#[derive(Debug)]
pub(crate) struct NameUse {
    pub(crate) kind: NameKind,
    pub(crate) name: Arc<str>,
    /// Where the pattern or expression with it begins.
    pub(crate) at: usize,
}

/// What the binder has found to warn about, or to check against the graph.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub(crate) names: Vec<NameUse>,
    /// Where a pattern begins whose parts nothing connects or restricts.
    pub(crate) cartesian_product: Option<usize>,
    /// Where a `SET` reads a property that it has assigned, and its name.
    pub(crate) old_value: Option<(usize, Arc<str>)>,
}

impl Findings {
    /// Whether there is a notification whatever the graph holds.
    pub(crate) fn has_certain(&self) -> bool {
        self.cartesian_product.is_some() || self.old_value.is_some()
    }
}
