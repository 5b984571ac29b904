//! Encodes the metadata maps of responses.

use std::{sync::Arc, time::Duration};

use kotoba_query::{Counters, Description, Notification, Severity, Summary};

use super::{answer::RoutingTable, chunks::Chunker, pack::strings};

/// A map of at most 15 entries, whose length is patched in afterwards.
#[derive(Debug)]
pub(super) struct Entries<'a> {
    output: &'a mut Chunker,
    length: u8,
}

/// Writes a map.
pub(super) fn entries(output: &mut Chunker, write: impl FnOnce(&mut Entries<'_>)) {
    let at = output.put_byte(0xA0);
    let mut entries = Entries { output, length: 0 };
    write(&mut entries);
    let length = entries.length;
    assert!(length < 0x10, "a longer map has its length elsewhere");
    output.set_byte(at, 0xA0 | length);
}

impl Entries<'_> {
    /// Writes an entry's key. The caller writes its value next.
    fn name(&mut self, name: &str) -> &mut Chunker {
        self.length += 1;
        self.output.string(name);
        self.output
    }

    pub(super) fn text(&mut self, name: &str, value: &str) {
        self.name(name).string(value);
    }

    pub(super) fn optional_text(&mut self, name: &str, value: Option<&str>) {
        if let Some(value) = value {
            self.text(name, value);
        }
    }

    pub(super) fn texts(&mut self, name: &str, values: &[Arc<str>]) {
        strings(self.name(name), values);
    }

    pub(super) fn integer(&mut self, name: &str, value: i64) {
        self.name(name).integer(value);
    }

    pub(super) fn boolean(&mut self, name: &str, value: bool) {
        self.name(name).boolean(value);
    }

    pub(super) fn count(&mut self, name: &str, value: u64) {
        self.integer(name, i64::try_from(value).unwrap_or(i64::MAX));
    }

    pub(super) fn milliseconds(&mut self, name: &str, value: Duration) {
        self.integer(name, i64::try_from(value.as_millis()).unwrap_or(i64::MAX));
    }

    pub(super) fn map(&mut self, name: &str, write: impl FnOnce(&mut Entries<'_>)) {
        entries(self.name(name), write);
    }

    pub(super) fn routing_table(&mut self, table: &RoutingTable) {
        self.map("rt", |rt| {
            rt.count("ttl", table.lifetime.as_secs());
            rt.optional_text("db", Some(&*table.database).filter(|name| !name.is_empty()));
            let output = rt.name("servers");
            output.list(3);
            let roles = [("ROUTE", &table.routers), ("READ", &table.readers), ("WRITE", &table.writers)];
            for (role, addresses) in roles {
                entries(output, |server| {
                    server.text("role", role);
                    server.texts("addresses", addresses);
                });
            }
        });
    }

    pub(super) fn summary(&mut self, summary: &Summary) {
        self.text("type", summary.kind.code());
        if summary.counters != Counters::default() {
            self.map("stats", |stats| {
                for (name, count) in summary.counters.named().into_iter().filter(|(_, count)| *count > 0) {
                    stats.count(name, count);
                }
                let is_system = summary.counters.system_updates > 0;
                stats.boolean(if is_system { "contains-system-updates" } else { "contains-updates" }, true);
            });
        }
        // A statement such as `FINISH` has no operator.
        if let Some(operators) = summary.plan.as_ref().filter(|operators| !operators.is_empty()) {
            let is_profile = operators.iter().any(|operator| operator.rows.is_some());
            plan(self.name(if is_profile { "profile" } else { "plan" }), operators);
        }
    }

    pub(super) fn notifications(&mut self, notifications: &[Notification]) {
        if !notifications.is_empty() {
            let output = self.name("notifications");
            output.list(notifications.len());
            for notification in notifications {
                entries(output, |entries| entries.notification(notification));
            }
        }
    }

    fn notification(&mut self, notification: &Notification) {
        self.text("code", &notification.code);
        self.text("title", &notification.title);
        self.text("description", &notification.description);
        self.text(
            "severity",
            match notification.severity {
                Severity::Information => "INFORMATION",
                Severity::Warning => "WARNING",
            },
        );
        self.text("category", &notification.category);
        if let Some(position) = notification.position {
            self.map("position", |entries| {
                entries.count("offset", position.offset as u64);
                entries.count("line", position.line as u64);
                entries.count("column", position.column as u64);
            });
        }
    }
}

/// Writes operators as the tree that clients expect: an operator's children are its nested operators and its predecessor. The predecessor
/// comes last, so a loop handles it and the stack does not grow with the statement's length.
fn plan(output: &mut Chunker, mut operators: &[Description]) {
    while let Some(depth) = operators.first().map(|first| first.depth) {
        let last = operators.iter().rposition(|operator| operator.depth == depth).unwrap_or_default();
        let (before, operator, inside) = (&operators[..last], &operators[last], &operators[last + 1..]);
        let counts = [("Rows", "rows", operator.rows), ("DbHits", "dbHits", operator.hits)];
        let counts = counts.iter().filter_map(|(argument, name, count)| Some((argument, name, (*count)?)));
        output.map(4 + counts.clone().count());
        output.string("operatorType");
        output.string(operator.operator);
        output.string("identifiers");
        let identifiers = operator.identifiers();
        output.list(identifiers.len());
        identifiers.iter().for_each(|name| output.string(name));
        output.string("args");
        entries(output, |arguments| {
            arguments.text("Details", operator.arguments());
            if let Some(rows) = operator.estimated_rows() {
                #[expect(
                    clippy::cast_precision_loss,
                    reason = "it is an estimate, and tools expect a float"
                )]
                arguments.name("EstimatedRows").float(rows as f64);
            }
            // Some tools read the counts from the arguments, others from the operator.
            counts.clone().for_each(|(argument, _, count)| arguments.count(argument, count));
        });
        for (_, name, count) in counts {
            output.string(name);
            output.integer(i64::try_from(count).unwrap_or(i64::MAX));
        }
        output.string("children");
        output.list(usize::from(!inside.is_empty()) + usize::from(!before.is_empty()));
        plan(output, inside);
        operators = before;
    }
}
