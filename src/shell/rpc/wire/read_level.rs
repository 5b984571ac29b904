//! Consistency levels on a `Transact` stream. The released messages can get no new field, so the request's metadata chooses the level,
//! and a summary carries the age among its counters.

use std::time::Duration;

use kotoba_db_cluster_proto::v1;
use kotoba_error::ClusterError;
use tonic::metadata::MetadataMap;

use crate::types::{Bookmark, Freshness, QueryOptions, ReadLevel};

const LEVEL: &str = "kotoba-consistency";
const MAX_STALENESS: &str = "kotoba-max-staleness-ms";
/// The highest timestamp (`number` on the wire) that the client has seen.
const AFTER: &str = "kotoba-after";
/// The counter of a weak read. Negative: its age is unknown.
const AGE: &str = "age-ms";

pub fn write_options(options: &QueryOptions, metadata: &mut MetadataMap) {
    if options.level == ReadLevel::Strong {
        return;
    }
    metadata.insert(LEVEL, options.level.to_string().parse().expect("a level is ASCII"));
    metadata.insert(AFTER, options.after.0.saturating_sub(1).into());
    if let Some(bound) = options.max_staleness {
        metadata.insert(MAX_STALENESS, u64::try_from(bound.as_millis()).unwrap_or(u64::MAX).into());
    }
}

pub fn read_options(metadata: &MetadataMap) -> Result<QueryOptions, ClusterError> {
    let text = |key| metadata.get(key).map(|value| value.to_str().unwrap_or("?"));
    let Bookmark(number) = text(AFTER).map(str::parse).transpose()?.unwrap_or_default();
    QueryOptions { after: bookmark(number), ..QueryOptions::default() }.with(text(LEVEL), text(MAX_STALENESS))
}

/// The bookmark for the timestamp (`number`) of a summary or receipt.
pub const fn bookmark(number: u64) -> Bookmark {
    Bookmark(number.saturating_add(1))
}

/// Only for a weak read.
pub fn write_freshness(freshness: &Freshness, summary: &mut v1::Summary) {
    let age = freshness.age_millis().and_then(|millis| i64::try_from(millis).ok());
    summary.counters.insert(AGE.to_owned(), age.unwrap_or(-1));
    summary.number = freshness.bookmark.0.saturating_sub(1);
}

/// `level` is the stream's.
pub fn take_freshness(summary: &mut v1::Summary, level: ReadLevel) -> Freshness {
    let strong = Freshness { bookmark: bookmark(summary.number), ..Freshness::default() };
    summary.counters.remove(AGE).map_or(strong, |age| Freshness {
        level,
        age: u64::try_from(age).ok().map(Duration::from_millis),
        ..strong
    })
}
