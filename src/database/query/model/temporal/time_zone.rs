//! Time zones, and their offsets from UTC.

use std::sync::Arc;

use super::{
    Problem,
    clock::{self, SECONDS_OF_DAY},
    follows_zone_rules, read,
    zones::Rules,
};
use crate::{DateTime, LocalDateTime, Zone, model::excerpt::excerpt};

/// The largest offset from UTC, in seconds.
const OFFSET_SECONDS_MAX: i32 = 18 * 3600;

/// A fixed offset, or a zone of the time zone database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TimeZone {
    /// At an offset from UTC, in seconds east of Greenwich.
    Offset(i32),
    /// In a zone of the time zone database. The offset is the one to prefer for a local time
    /// that is ambiguous.
    Zone(Arc<str>, Option<i32>),
}

impl From<&DateTime> for TimeZone {
    /// A datetime stored under other zone rules counts as having a fixed offset, which preserves both its instant and its
    /// local time in calculations.
    fn from(instant: &DateTime) -> Self {
        match &instant.zone {
            Zone::Named(name, offset) if follows_zone_rules(instant) => {
                Self::Zone(Arc::clone(name), Some(*offset))
            }
            zone => Self::Offset(offset_of(zone)),
        }
    }
}

impl TimeZone {
    /// Reads an offset such as `+01:00`, `GMT+01:00` or `Z`, or the name of a zone.
    pub(crate) fn parse(text: &str) -> Result<Self, Problem> {
        if text.eq_ignore_ascii_case("z") {
            return Ok(Self::Offset(0));
        }
        if text.starts_with(['+', '-']) {
            let offset = offset(text).ok_or_else(|| {
                Problem::Argument(format!(
                    "'{}' is no offset: write one as +01:00, up to 18 hours, or as Z",
                    excerpt(text)
                ))
            })?;
            return Ok(Self::Offset(offset));
        }
        // The database comes first: it has `GMT+0`.
        match Rules::named(text) {
            Ok(rules) => Ok(Self::Zone(rules.name.into(), None)),
            Err(unknown) => prefixed_offset(text).map(Self::Offset).ok_or(unknown),
        }
    }

    /// The instant in this zone.
    pub(crate) fn at_instant(&self, seconds: i64, nanoseconds: u32) -> Result<DateTime, Problem> {
        let zone = match self {
            Self::Offset(offset) => Zone::Offset(*offset),
            Self::Zone(name, _) => Zone::Named(Arc::clone(name), Rules::named(name)?.offset(seconds)?),
        };
        in_range(DateTime { seconds, nanoseconds, zone })
    }

    /// The instant of a local time. In a gap it is later by the length of the gap; in an overlap it is the first,
    /// unless the preferred offset is that of the second.
    pub(crate) fn instant(&self, local: LocalDateTime) -> Result<DateTime, Problem> {
        let (name, preferred) = match self {
            Self::Offset(offset) => {
                return self.at_instant(local.seconds.saturating_sub(i64::from(*offset)), local.nanoseconds);
            }
            Self::Zone(name, preferred) => (name, *preferred),
        };
        let rules = Rules::named(name)?;
        let utc_seconds = |offset: i32| local.seconds.saturating_sub(i64::from(offset));
        let holds = |offset: i32| Ok(rules.offset(utc_seconds(offset))? == offset);
        let offset = match preferred {
            Some(preferred) if holds(preferred)? => preferred,
            _ => {
                // No offset is as large as a day, so these are the offsets before and after a nearby transition.
                let before = rules.offset(local.seconds.saturating_sub(SECONDS_OF_DAY))?;
                let after = rules.offset(local.seconds.saturating_add(SECONDS_OF_DAY))?;
                if holds(before)? || !holds(after)? { before } else { after }
            }
        };
        // In a gap this is the offset before the transition, and another one holds at the instant.
        self.at_instant(utc_seconds(offset), local.nanoseconds)
    }
}

/// The local time of an instant in its zone.
pub(crate) fn local(instant: &DateTime) -> LocalDateTime {
    let seconds = instant.seconds.saturating_add(i64::from(offset_of(&instant.zone)));
    LocalDateTime { seconds, nanoseconds: instant.nanoseconds }
}

/// Seconds east of Greenwich.
pub(crate) fn offset_of(zone: &Zone) -> i32 {
    match zone {
        Zone::Offset(offset) | Zone::Named(_, offset) => *offset,
    }
}

/// Reads `GMT+02:00`, `UTC-5` and the like, as Java's `ZoneId` does.
fn prefixed_offset(text: &str) -> Option<i32> {
    let rest = ["GMT", "UTC", "UT"].into_iter().find_map(|prefix| text.strip_prefix(prefix))?;
    match rest.as_bytes() {
        [] => Some(0),
        [b'+' | b'-', _] => offset(&format!("{}0{}", &rest[..1], &rest[1..])),
        [b'+' | b'-', ..] => offset(rest),
        _ => None,
    }
}

/// Reads an offset that has a sign.
fn offset(text: &str) -> Option<i32> {
    let magnitude = read::clock_fields(text.get(1..)?)?.time(None).ok()?;
    let seconds = i32::try_from(magnitude / clock::NANOSECONDS_OF_SECOND).ok()?;
    let is_offset = seconds <= OFFSET_SECONDS_MAX && magnitude % clock::NANOSECONDS_OF_SECOND == 0;
    is_offset.then_some(if text.starts_with('-') { -seconds } else { seconds })
}

fn in_range(instant: DateTime) -> Result<DateTime, Problem> {
    clock::after(local(&instant), 0, 0)?;
    Ok(instant)
}
