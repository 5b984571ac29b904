//! Consistency levels and bookmarks over Bolt.

use std::sync::Arc;

use kotoba_bolt::{Notification, Severity};
use kotoba_coordinator::statement::options::INVALID_BOOKMARK;
use kotoba_placement::database::DatabaseId;
use kotoba_query::{Failure, Map, Value};
use kotoba_rpc::{
    net::database::{qualified_id, split_id},
    types::{Bookmark, Freshness, QueryOptions, ReadLevel},
};

/// Drivers report this code without retrying, even during a routing table request.
const INVALID_ARGUMENT: &str = "Neo.ClientError.Statement.ArgumentError";
const CATEGORY: &str = "GENERIC";
/// Precedes a bookmark's commit timestamp.
const COMMIT_PREFIX: &str = "c";
/// Drivers add `address` themselves. `policy` and `region` choose among Neo4j's servers, which changes no result.
const URL_KEYS: &[&str] = &["consistency", "max_staleness_ms", "zone", "address", "policy", "region"];
const METADATA_KEYS: &[&str] = &["consistency", "max_staleness_ms", "as_of"];

/// Applies the parameters of a URL, or with the prefix `kotoba.` a transaction's metadata.
pub(super) fn choose(options: QueryOptions, entries: &Map, prefix: &str) -> Result<QueryOptions, Failure> {
    let (place, known) =
        if prefix.is_empty() { ("the URL", URL_KEYS) } else { ("the transaction's metadata", METADATA_KEYS) };
    let refusal = |what: &str| Failure { code: INVALID_ARGUMENT, message: format!("In {place}, {what}.") };
    if let Some(key) =
        entries.keys().find(|key| key.strip_prefix(prefix).is_some_and(|name| !known.contains(&name)))
    {
        let known = Vec::from_iter(known.iter().map(|name| format!("{prefix}{name}"))).join(", ");
        return Err(refusal(&format!("'{key:.100}' is no option: use one of {known}")));
    }
    let text = |name: &str| {
        let (_, value) = entries.iter().find(|(key, _)| key.strip_prefix(prefix) == Some(name))?;
        Some(match value {
            Value::String(text) => text.to_string(),
            Value::Integer(number) => number.to_string(),
            // JavaScript's numbers are floats.
            Value::Float(number) => number.to_string(),
            _ => "neither a string nor a number".to_owned(),
        })
    };
    options
        .with(text("consistency").as_deref(), text("max_staleness_ms").as_deref())
        .map_err(|error| refusal(&error.what()))
}

/// Adds a client's bookmarks for a cluster's database. A bookmark from before a restore makes a session read strong: a running
/// driver keeps sending it until a transaction succeeds.
pub(super) fn add_bookmarks(
    options: &mut QueryOptions,
    bookmarks: &[Arc<str>],
    (cluster, database): (&str, DatabaseId),
    is_ancestor: &dyn Fn(&str) -> bool,
) -> Result<(), Failure> {
    for bookmark in bookmarks {
        let foreign = || Failure {
            code: INVALID_BOOKMARK,
            message: format!("The bookmark '{bookmark:.100}' is not of this cluster: begin without it."),
        };
        let (origin, own) =
            bookmark.strip_prefix("kdb:").and_then(|rest| rest.split_once(':')).ok_or_else(foreign)?;
        match split_id(origin) {
            origin if origin == (cluster, database) => {}
            (sibling, _) if sibling == cluster => {
                // The driver may have replaced this database's bookmark with it.
                if options.level == ReadLevel::Session {
                    options.level = ReadLevel::Strong;
                }
                continue;
            }
            (other, _) if is_ancestor(other) => {
                options.level = ReadLevel::Strong;
                continue;
            }
            _ => return Err(foreign()),
        }
        let timestamp = own.strip_prefix(COMMIT_PREFIX).and_then(|text| text.parse().ok());
        options.after = options.after.max(timestamp.ok_or_else(foreign)?);
    }
    Ok(())
}

pub(super) fn bookmark_text((cluster, database): (&str, DatabaseId), bookmark: Bookmark) -> String {
    format!("kdb:{}:{COMMIT_PREFIX}{bookmark}", qualified_id(cluster, database))
}

/// JavaScript's driver drops unknown fields of a summary, so a weak read is reported as a notification.
pub(super) fn notification(freshness: &Freshness) -> Option<Notification> {
    (freshness.level != ReadLevel::Strong).then(|| {
        let age = freshness.age_millis().map_or_else(|| "unknown".to_owned(), |millis| millis.to_string());
        Notification {
            code: "Kotoba.ClientNotification.Transaction.WeakRead".into(),
            title: "The snapshot may lack recent writes.".into(),
            description: format!("consistency={} age_ms={age}", freshness.level).into(),
            severity: Severity::Information,
            category: CATEGORY.into(),
            position: None,
        }
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn metadata_overrides_the_url_and_nonsense_names_its_place() {
        let map = |entries: &[(&str, Value)]| {
            Map::from_iter(entries.iter().map(|(key, value)| ((*key).into(), value.clone())))
        };
        let text = |text: &str| Value::String(text.into());
        let url = map(&[
            ("consistency", text("Eventual")),
            ("max_staleness_ms", text("500")),
            ("policy", text("x")),
        ]);
        let url = choose(QueryOptions::default(), &url, "").unwrap();
        assert_eq!(url, QueryOptions::eventual(Some(Duration::from_millis(500))));
        let metadata = |key, value| choose(url, &map(&[(key, value)]), "kotoba.");
        assert_eq!(metadata("consistency", text("strong")), Ok(url));
        assert_eq!(metadata("kotoba.consistency", text("strong")).unwrap().level, ReadLevel::Strong);
        assert_eq!(
            metadata("kotoba.max_staleness_ms", Value::Float(20.0)).unwrap().max_staleness,
            Some(Duration::from_millis(20))
        );
        assert_eq!(metadata("kotoba.as_of", text("7")), Ok(url));
        assert!(metadata("kotoba.asof", text("7")).unwrap_err().message.contains("kotoba.as_of"));
        let misspelt = choose(url, &map(&[("max_staleness", text("5"))]), "");
        assert!(misspelt.unwrap_err().message.contains("'max_staleness' is no option"));
        assert!(
            metadata("kotoba.consistency", text("weak"))
                .unwrap_err()
                .message
                .contains("strong, session or eventual")
        );
        assert!(
            metadata("kotoba.max_staleness_ms", Value::Integer(-1)).unwrap_err().message.contains("metadata")
        );
    }

    #[test]
    fn a_bookmark_of_another_database_makes_a_read_strong() {
        let add = |bookmarks: &[String]| {
            let mut options = QueryOptions::session(Bookmark::default());
            add_bookmarks(
                &mut options,
                &Vec::from_iter(bookmarks.iter().map(|text| text.as_str().into())),
                ("a", DatabaseId::DEFAULT),
                &|_| false,
            )
            .map(|()| options)
        };
        let own = bookmark_text(("a", DatabaseId::DEFAULT), Bookmark(7));
        assert_eq!(add(&[own]), Ok(QueryOptions::session(Bookmark(7))));
        let sibling = add(&[bookmark_text(("a", DatabaseId(3)), Bookmark(9))]).unwrap();
        assert_eq!((sibling.level, sibling.after), (ReadLevel::Strong, Bookmark::default()));
        assert!(add(&["kdb:b:c7".to_owned()]).is_err());
        assert!(add(&["kdb:a:7".to_owned()]).is_err(), "it has a start timestamp, as in release 0.2.0");
    }
}
