//! Notifications on a `Transact` stream. The released messages can get no new field, so a client asks for them in the request's
//! metadata, and a summary then carries each as the name of a counter.

use kotoba_db_cluster_proto::v1;
use kotoba_query::{Notification, Severity};
use tonic::metadata::{MetadataMap, MetadataValue};

const WANTED: &str = "kotoba-notifications";
/// The prefix of such a counter's name. Its value is the notification's position.
const PREFIX: &str = "notification ";

pub fn request(metadata: &mut MetadataMap) {
    metadata.insert(WANTED, MetadataValue::from_static("on"));
}

pub fn are_wanted(metadata: &MetadataMap) -> bool {
    metadata.contains_key(WANTED)
}

pub fn write(notifications: &[Notification], summary: &mut v1::Summary) {
    for (place, Notification { severity, description, position, .. }) in (0..).zip(notifications) {
        let severity = if *severity == Severity::Warning { "warning" } else { "note" };
        let position = position.map(|at| format!(" (line {}, column {})", at.line, at.column));
        summary
            .counters
            .insert(format!("{PREFIX}{severity}{}: {description}", position.unwrap_or_default()), place);
    }
}

/// Removes the notifications from the counters, and formats each as a line.
pub fn take(summary: &mut v1::Summary) -> Vec<String> {
    let mut lines = Vec::new();
    summary.counters.retain(|name, place| {
        name.strip_prefix(PREFIX).map(|line| lines.push((*place, line.to_owned()))).is_none()
    });
    lines.sort();
    lines.into_iter().map(|(_, line)| line).collect()
}
