//! Turns the binder's findings into notifications, by comparing them with the graph's schema.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::{
    graph::{DynGraph, Schema},
    model::{
        error::Position,
        excerpt::excerpt,
        notification::{Findings, NOTIFICATIONS_MAX, NameKind, NameUse, Notification, Severity},
    },
    parser::offset_of_name,
};

/// The notifications of one statement. A name that a graph has known once is not checked again.
#[derive(Debug)]
pub(crate) struct Checks {
    text: Box<str>,
    findings: Findings,
    /// A bit for each name that is not known yet.
    open: AtomicU64,
}

impl Checks {
    /// `None`: the statement can have no such notification.
    pub(crate) fn new(text: &str, findings: Findings) -> Option<Self> {
        let open = AtomicU64::new((0..findings.names.len()).map(|place| 1 << place).sum());
        let has_any = !findings.names.is_empty() || findings.has_certain();
        has_any.then(|| Self { text: text.into(), findings, open })
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.open.load(Relaxed) == 0 && !self.findings.has_certain()
    }

    pub(crate) async fn run(&self, graph: &mut dyn DynGraph, schema: &Schema) -> Vec<Notification> {
        let (open, mut found) = (self.open.load(Relaxed), Vec::new());
        found.extend(
            self.findings.cartesian_product.map(|at| cartesian_product(Position::in_text(&self.text, at))),
        );
        found.extend(
            self.findings
                .old_value
                .iter()
                .map(|(at, name)| old_value(name, Position::in_text(&self.text, *at))),
        );
        for (place, used) in
            self.findings.names.iter().enumerate().filter(|(place, _)| open >> place & 1 == 1)
        {
            let is_known = if used.is_indexed(schema) {
                Some(true)
            } else {
                graph.knows_name(used.kind, &used.name).await
            };
            match is_known {
                Some(true) => _ = self.open.fetch_and(!(1 << place), Relaxed),
                Some(false) if found.len() < NOTIFICATIONS_MAX => found.push(used.warning(&self.text)),
                Some(false) | None => {}
            }
        }
        found
    }
}

impl NameUse {
    /// A name in an index or constraint is no typo, even before it has data.
    fn is_indexed(&self, schema: &Schema) -> bool {
        schema.indexes.iter().any(|index| match self.kind {
            NameKind::Label => index.label == self.name,
            NameKind::Type => false,
            NameKind::Property => index.properties.contains(&self.name),
        })
    }

    fn warning(&self, text: &str) -> Notification {
        let (code, title, noun, missing) = match self.kind {
            NameKind::Label => ("UnknownLabelWarning", "label", "labels", "label name"),
            NameKind::Type => (
                "UnknownRelationshipTypeWarning",
                "relationship type",
                "relationship types",
                "relationship type",
            ),
            NameKind::Property => {
                ("UnknownPropertyKeyWarning", "property key", "property names", "property name")
            }
        };
        let description = format!(
            "One of the {noun} in your query is not available in the database, make sure you didn't misspell it or that the \
             {title} is available when you run this statement in your application (the missing {missing} is: {})",
            excerpt(&self.name)
        );
        Notification {
            code: format!("Neo.ClientNotification.Statement.{code}").into(),
            title: format!("The provided {title} is not in the database").into(),
            description: description.into(),
            severity: Severity::Warning,
            category: "UNRECOGNIZED".into(),
            position: Some(Position::in_text(text, offset_of_name(text, self.at, &self.name, self.kind))),
        }
    }
}

pub(crate) fn old_value(name: &str, position: Position) -> Notification {
    Notification {
        code: "Kotoba.ClientNotification.Statement.SetReadsOldValue".into(),
        title: "This SET reads a property that it has assigned.".into(),
        description: format!(
            "Consecutive assignments to one variable read before any of them writes, so this is the old value of {}. Use a second \
             SET clause for the new one.",
            excerpt(name)
        )
        .into(),
        severity: Severity::Warning,
        category: "GENERIC".into(),
        position: Some(position),
    }
}

pub(crate) fn cartesian_product(position: Position) -> Notification {
    Notification {
        code: "Neo.ClientNotification.Statement.CartesianProduct".into(),
        title: "This query builds a cartesian product between disconnected patterns.".into(),
        description: "Each match of one pattern is combined with each match of the other, which can be very many rows: connect \
                      them by a relationship or a condition."
            .into(),
        severity: Severity::Information,
        category: "PERFORMANCE".into(),
        position: Some(position),
    }
}
