//! Timestamps, times, bookmarks and cursors, as users name them.

use std::sync::Arc;

use data_encoding::BASE32_NOPAD;
use futures_util::future::BoxFuture;
use kotoba_graph::history::{FeedPosition, Unreadable};
use kotoba_placement::TimeAnchors;
use kotoba_query::{DateTime, Value, Zone, excerpt, show, temporal};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::database::{qualified_id, split_id},
};
use kotoba_runtime::clock;
use kotoba_txn::Timestamp;
use tokio::time::timeout;

use crate::{history::refusal, manager::TransactionManager};

const MICROS_PER_SECOND: u64 = 1_000_000;
const CURSOR: &str = "cursor";
/// The largest encoded position, with its checksum.
const CURSOR_BYTES: usize = 64;
/// Characters of the cluster's id in a cursor.
const CLUSTER_CHARACTERS: usize = 8;

/// A point in the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PointInTime {
    /// A cursor, or the snapshot at a timestamp.
    Position(FeedPosition),
    /// Microseconds since 1970.
    Time(u64),
}

impl PointInTime {
    /// Reads a timestamp, a datetime, a cursor, or one or several bookmarks of a cluster. Strings stand for all of them.
    pub fn parse(value: &Value, cluster: &str) -> Result<Self, ClusterError> {
        let time = |seconds: i64, nanoseconds: u32| {
            let micros = u64::try_from(seconds).unwrap_or(0).saturating_mul(MICROS_PER_SECOND);
            Some(Self::Time(micros.saturating_add(u64::from(nanoseconds / 1000))))
        };
        let point = match value {
            Value::Integer(timestamp) => u64::try_from(*timestamp).ok().map(Self::at),
            // JavaScript's numbers are floats.
            Value::Float(timestamp) => timestamp.to_string().parse().ok().map(Self::at),
            Value::DateTime(instant) => time(instant.seconds, instant.nanoseconds),
            Value::LocalDateTime(instant) => time(instant.seconds, instant.nanoseconds),
            Value::Date(date) => time(date.days.saturating_mul(86_400), 0),
            Value::String(text) => Self::parse_text(text.trim(), cluster)?,
            Value::List(bookmarks) => {
                let position = |bookmark: &Value| match bookmark {
                    Value::String(_) => Self::parse(bookmark, cluster).map(Self::position),
                    _ => Ok(None),
                };
                let positions = bookmarks.iter().map(position).collect::<Result<Option<Vec<_>>, _>>()?;
                positions.and_then(|positions| positions.into_iter().max()).map(Self::Position)
            }
            _ => None,
        };
        point.ok_or_else(|| {
            refusal(format!("{} is no datetime, timestamp, bookmark or cursor", excerpt(&show(value))))
        })
    }

    fn parse_text(text: &str, cluster: &str) -> Result<Option<Self>, ClusterError> {
        let foreign = |kind| {
            Err(refusal(format!(
                "the {kind} {:?} is of another cluster or database, or from before a restore; next: use one that this database has returned, or a time",
                excerpt(text)
            )))
        };
        Ok(match Vec::from_iter(text.splitn(3, ':'))[..] {
            ["kdb", own, _] if own != cluster => return foreign("bookmark"),
            ["kdb", _, rest] => {
                rest.strip_prefix('c').and_then(|timestamp| timestamp.parse().ok()).map(Self::at)
            }
            [CURSOR, own, _] if own != short(cluster) => return foreign("cursor"),
            [CURSOR, _, rest] => {
                let bytes = BASE32_NOPAD.decode(rest.to_ascii_uppercase().as_bytes()).unwrap_or_default();
                let (position, checksum) = bytes.split_last_chunk().unwrap_or((&[], &[0; 4]));
                let is_whole = crc32fast::hash(position).to_le_bytes() == *checksum;
                postcard::from_bytes(position).ok().filter(|_| is_whole).map(Self::Position)
            }
            _ if text.bytes().all(|byte| byte.is_ascii_digit()) => text.parse().ok().map(Self::at),
            _ => {
                let time = temporal::from_external_text("datetime", &text.replacen(' ', "T", 1));
                time.map(|time| Self::parse(&time, cluster)).transpose()?
            }
        })
    }

    const fn at(timestamp: u64) -> Self {
        Self::Position(FeedPosition::at(Timestamp(timestamp)))
    }

    const fn position(self) -> Option<FeedPosition> {
        if let Self::Position(position) = self { Some(position) } else { None }
    }

    /// The position by a cluster's anchors. A time may give a timestamp that was not issued yet.
    pub fn resolve(self, anchors: &TimeAnchors) -> Result<FeedPosition, ClusterError> {
        let micros = match self {
            Self::Position(position) => return Ok(position),
            Self::Time(micros) => micros,
        };
        let timestamp = anchors.timestamp_at(micros).ok_or_else(|| {
            let first = anchors.as_slice().iter().map(|anchor| anchor.unix_micros).min();
            let known = first.map_or_else(
                || "no times are known".to_owned(),
                |first| format!("times are known from {} on", text_of(first)),
            );
            ClusterError::new(ErrorCode::Expired, format!("{} has no timestamp: {known}", text_of(micros)))
        })?;
        Ok(FeedPosition::at(Timestamp(timestamp)))
    }
}

/// The snapshot that has exactly the changes up to a position.
pub fn snapshot_of(position: FeedPosition) -> Result<Timestamp, ClusterError> {
    let within =
        || refusal("the cursor is within a transaction; next: use the change's timestamp, or that plus one");
    position.is_snapshot().then_some(position.timestamp).ok_or_else(within)
}

fn short(cluster: &str) -> String {
    let (cluster, database) = cluster.split_at(split_id(cluster).0.len());
    format!("{cluster:.CLUSTER_CHARACTERS$}{database}")
}

/// A position as consumers keep it.
pub fn cursor(position: FeedPosition, cluster: &str) -> String {
    let mut bytes = postcard::serialize_with_flavor(&position, Vec::with_capacity(CURSOR_BYTES))
        .expect("plain data always encodes");
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    let mut text = BASE32_NOPAD.encode(&bytes);
    text.make_ascii_lowercase();
    [CURSOR, &short(cluster), &text].join(":")
}

pub(crate) fn datetime(micros: u64) -> Value {
    let (seconds, nanoseconds) =
        ((micros / MICROS_PER_SECOND).cast_signed(), (micros % MICROS_PER_SECOND) as u32 * 1000);
    Value::DateTime(DateTime { seconds, nanoseconds, zone: Zone::Offset(0) })
}

pub(crate) fn text_of(micros: u64) -> String {
    temporal::to_text(&datetime(micros)).unwrap_or_default()
}

/// The time of a timestamp, or null.
pub(crate) fn time_of(timestamp: Timestamp, anchors: &TimeAnchors) -> Value {
    anchors.time_of(timestamp.0).map_or(Value::Null, datetime)
}

pub(crate) const fn integer(timestamp: Timestamp) -> Value {
    Value::Integer(timestamp.0.cast_signed())
}

impl TransactionManager {
    /// What bookmarks and cursors carry: see [`qualified_id`].
    pub fn cluster_id(&self) -> String {
        qualified_id(self.router.handle.shared.meta().cluster_id, self.database().id)
    }

    pub fn point_in_time(&self, value: &Value) -> Result<PointInTime, ClusterError> {
        PointInTime::parse(value, &self.cluster_id())
    }

    /// The anchors of all timestamps that were issued before the call, or without a meta leader those that are known.
    pub fn anchors(&self) -> BoxFuture<'_, Arc<TimeAnchors>> {
        Box::pin(async move {
            let handle = &self.router.handle;
            // Times are approximate anyway.
            drop(timeout(self.router.deadline / 4, self.read_control()).await);
            handle.database.anchors()
        })
    }

    /// The position of a point in time that is not in the future, and a timestamp that was issued for the call.
    pub(crate) async fn locate(&self, point: PointInTime) -> Result<(FeedPosition, Timestamp), ClusterError> {
        let now = self.timestamps.allocate_timestamp(self.router.deadline()).await?;
        let PointInTime::Time(micros) = point else {
            let position = point.resolve(&TimeAnchors::default())?;
            return if position.timestamp <= now {
                Ok((position, now))
            } else {
                Err(self.unreadable(position.timestamp, Unreadable::Future))
            };
        };
        let position = point.resolve(&*self.anchors().await)?;
        // This node's clock may be ahead of the oracle's.
        if position.timestamp > now && u128::from(micros) > clock::time_of_day().as_micros() {
            return Err(refusal(format!("{} is in the future", text_of(micros))));
        }
        Ok((position.min(FeedPosition::at(now)), now))
    }

    /// Like [`Self::locate`], for an end of the change feed. A time before the database began is its beginning.
    pub(crate) async fn locate_in_feed(&self, point: PointInTime) -> Result<FeedPosition, ClusterError> {
        match self.locate(point).await {
            Err(error) if self.is_before_origin(point, &error) => Ok(FeedPosition::at(Timestamp(0))),
            located => Ok(located?.0),
        }
    }

    /// Whether a point has no timestamp only because the database is younger. The failed call has refreshed the anchors.
    pub(crate) fn is_before_origin(&self, point: PointInTime, error: &ClusterError) -> bool {
        let origin = self.router.handle.database.anchors().origin();
        error.code() == ErrorCode::Expired
            && matches!((point, origin), (PointInTime::Time(micros), Some(origin)) if micros < origin)
    }

    /// The snapshot of a point in time, if it is retained.
    pub(crate) async fn snapshot_at(&self, point: PointInTime) -> Result<Timestamp, ClusterError> {
        let (position, now) = self.locate(point).await?;
        let snapshot = snapshot_of(position)?;
        self.retention()?
            .check(snapshot, now)
            .map(|()| snapshot)
            .map_err(|why| self.unreadable(snapshot, why))
    }

    pub(crate) fn unreadable(&self, snapshot: Timestamp, why: Unreadable) -> ClusterError {
        let Unreadable::Expired(horizon) = why else {
            return refusal(format!("timestamp {snapshot} is in the future"));
        };
        let time = self.router.handle.database.anchors().time_of(horizon.0);
        let time = time.map(|micros| format!(" ({})", text_of(micros))).unwrap_or_default();
        ClusterError::new(
            ErrorCode::Expired,
            format!("timestamp {snapshot} is below the horizon: history begins at {horizon}{time}"),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_a_point_in_time_parses_and_invalid_text_is_refused() {
        let cluster = "0123456789abcdef";
        let parse = |text: &str| PointInTime::parse(&Value::String(text.into()), cluster);
        let own = cursor(FeedPosition::at(Timestamp(7)), cluster);
        for text in ["7", " 7\n", "kdb:0123456789abcdef:c7", &own] {
            assert_eq!(parse(text), Ok(PointInTime::at(7)), "{text}");
        }
        for text in ["1970-01-01T00:00:02Z", "1970-01-01 01:00:02+01:00", "1970-01-01T00:00:02"] {
            assert_eq!(parse(text), Ok(PointInTime::Time(2 * MICROS_PER_SECOND)), "{text}");
        }
        let bookmarks =
            ["kdb:0123456789abcdef:c9", "kdb:0123456789abcdef:c7"].map(|text| Value::String(text.into()));
        assert_eq!(
            PointInTime::parse(&Value::List(Arc::new(bookmarks.into())), cluster),
            Ok(PointInTime::at(9))
        );
        let foreign = cursor(FeedPosition::at(Timestamp(7)), "another cluster");
        for text in
            ["", "yesterday", "kdb:other:c7", "kdb:0123456789abcdef:7", &foreign, &own[..own.len() - 2]]
        {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
