//! Parsing the canonical text of [`to_text`](super::to_text), as blocks, exports and gRPC messages hold it.
//!
//! Zone rules differ between releases, so parsing never consults them: a datetime keeps the offset and the zone name that it
//! was written with. Two values are therefore equal exactly if their texts are, which indexes and constraints rely on.

use super::{
    create, duration,
    parts::Kind,
    time_zone::{self, TimeZone},
    zones::{NAME_BYTES_MAX, Rules},
};
use crate::{DateTime, Value, Zone};

/// Stands in for the current time, on which no canonical text depends.
const EPOCH: DateTime = DateTime { seconds: 0, nanoseconds: 0, zone: Zone::Offset(0) };

/// The inverse of [`to_text`](super::to_text). `kind` is the name of the type's function, such as `datetime`.
pub fn from_text(kind: &str, text: &str) -> Option<Value> {
    if kind == "duration" {
        return duration::parse_canonical(text).map(Value::Duration);
    }
    let kind = Kind::named(kind)?;
    let Some((text, name)) = text.strip_suffix(']').and_then(|text| text.split_once('[')) else {
        return create::parse(kind, text).ok()?.value(kind, &EPOCH).ok();
    };
    let parts = create::parse(kind, text).ok()?;
    match (&parts.timezone, parts.value(kind, &EPOCH).ok()?) {
        (Some(TimeZone::Offset(offset)), Value::DateTime(instant)) if is_zone_name(name) => {
            Some(Value::DateTime(DateTime { zone: Zone::Named(name.into(), *offset), ..instant }))
        }
        _ => None,
    }
}

/// Parses text from a client or a file: what the type's function accepts, or canonical text written under other zone rules.
pub fn from_external_text(kind: &str, text: &str) -> Option<Value> {
    let current = super::call(kind, &[Value::String(text.into())], &EPOCH)?;
    current.ok().or_else(|| {
        from_text(kind, text).filter(|value| match value {
            // Another spelling of a known zone was not written by any release.
            Value::DateTime(DateTime { zone: Zone::Named(name, _), .. }) => match TimeZone::parse(name) {
                Ok(TimeZone::Zone(known, _)) => known == *name,
                Ok(TimeZone::Offset(_)) => false,
                Err(_) => true,
            },
            _ => true,
        })
    })
}

/// Whether this program's zone rules give the datetime the offset that it has.
pub fn follows_zone_rules(instant: &DateTime) -> bool {
    let Zone::Named(name, _) = &instant.zone else { return true };
    Rules::named(name).and_then(|rules| rules.offset(instant.seconds))
        == Ok(time_zone::offset_of(&instant.zone))
}

/// Whether some version of the time zone database could have this name.
fn is_zone_name(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX
        && name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/_-+. ".contains(&byte))
}
