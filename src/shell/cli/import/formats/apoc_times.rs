//! APOC's JSON writes temporal values like strings. A property all of whose strings look like them may have been either, and
//! comparisons find nothing if it gets the wrong type.

use std::collections::BTreeMap;

use kotoba_graph::Value;
use kotoba_rpc::{error::ClusterError, wire::marks::canonical_time_text};

use super::{Content, Options, dates, survey::declare};
use crate::{
    files::wrong,
    import::load::{Files, Place},
};

/// By label or type, and by property. `None`: one of its strings is nothing else.
#[derive(Default)]
pub(in crate::import) struct ApocTimes(BTreeMap<String, BTreeMap<String, Option<Candidate>>>);

struct Candidate {
    place: Place,
    text: String,
    holds: String,
}

impl ApocTimes {
    pub(super) fn note(&mut self, place: Place, owner: &str, content: &Content, options: &Options) {
        let properties = self.0.entry(owner.to_owned()).or_default();
        for (name, value) in &content.properties {
            let (text, brackets) = match value {
                Value::String(text) => (text, ""),
                Value::Array(items) if let Some(Value::String(text)) = items.first() => (text, "[]"),
                _ => continue,
            };
            let is_decided = options.is_null(text) || options.declared_type(name).is_some();
            match properties.get_mut(name) {
                Some(None) => {}
                _ if is_decided => {}
                Some(candidate) => _ = candidate.take_if(|_| kind_of(text).is_none()),
                None => {
                    let candidate =
                        |kind| Candidate { place, text: text.clone(), holds: format!("{kind}{brackets}") };
                    properties.insert(name.clone(), kind_of(text).map(candidate));
                }
            }
        }
    }

    /// Names all such properties at once.
    pub(super) fn check(&self, files: &Files) -> Result<(), ClusterError> {
        let candidates = self.0.values().flatten().filter_map(|(name, it)| Some((name, it.as_ref()?)));
        let candidates = BTreeMap::from_iter(candidates);
        let Some((name, first)) = candidates.iter().min_by_key(|(_, it)| it.place) else { return Ok(()) };
        let flags = Vec::from_iter(candidates.iter().map(|(name, it)| declare(name, &it.holds))).join(" ");
        Err(wrong(format!(
            "{}: {:?} in {name:?} may have been a {} or a string, which APOC's JSON writes alike: say {flags}, with :string for those that were strings",
            files.name(first.place),
            first.text,
            first.holds
        )))
    }
}

/// The temporal type whose values Neo4j prints like this.
fn kind_of(text: &str) -> Option<&'static str> {
    let kind = match text.as_bytes() {
        [_, _, _, _, b'-', _, _, b'-', _, _] => "date",
        [_, _, _, _, b'-', _, _, b'-', _, _, b'T', ..] => dates::type_of(text)
            .filter(|(kind, _)| *kind == "datetime")
            .map_or("localdatetime", |(kind, _)| kind),
        [_, _, b':', ..] if text.contains(['Z', '+', '-']) => "time",
        [_, _, b':', ..] => "localtime",
        [b'P', .., b'Y' | b'M' | b'D' | b'H' | b'S'] => "duration",
        _ => return None,
    };
    canonical_time_text(kind, text).map(|_| kind)
}
