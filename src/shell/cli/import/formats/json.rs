//! JSON: an object a line, arrays of them, and documents with lists of nodes and links. One object is in memory at a time.

use std::fmt;

use kotoba_graph::{Value, canonical_properties, json};
use kotoba_rpc::error::ClusterError;
use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value as Json, value::RawValue};

use super::{
    Content, Load, Options, Shape,
    cells::{self, is_direction},
    dates,
    survey::declare,
};
use crate::files::{text::Text, wrong};

/// Members of a document that hold its graph.
const LISTS: [&str; 7] = ["nodes", "vertices", "links", "edges", "relationships", "rels", "elements"];

/// What tools other than NetworkX and D3 call the ends of an edge.
const ENDS: [[&str; 2]; 7] = [
    ["fromId", "toId"],
    ["startNode", "endNode"],
    ["start", "end"],
    ["startNodeElementId", "endNodeElementId"],
    ["sourceId", "targetId"],
    ["outV", "inV"],
    ["_outV", "_inV"],
];
/// What may stand beside `properties` in an object that wraps them.
const ENVELOPE: [&str; 9] =
    ["id", "_id", "key", "elementId", "identity", "labels", "label", "type", "caption"];

type Fields = Map<String, Json>;

/// The list that contains an object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Listing {
    Any,
    /// With the position by which links name a node that has no key.
    Nodes(u64),
    Edges,
}

pub(in crate::import) fn read(text: &Text, options: &Options, load: &mut Load) -> Result<(), ClusterError> {
    let head = text.head()?;
    let first = head.trim_start().lines().next().unwrap_or_default().trim();
    if first.starts_with(['/', '#']) {
        return Err(wrong("line 1: a comment, which JSON does not have: remove it"));
    }
    let has_lines = match serde_json::from_str::<Fields>(first) {
        Ok(_) if head.trim().contains('\n') => true,
        Ok(fields) => {
            !LISTS.iter().any(|name| fields.get(*name).is_some_and(|it| it.is_array() || it.is_object()))
        }
        // It may be longer than the head.
        Err(error) => first.is_empty() || (!first.starts_with('[') && !error.is_eof()),
    };
    if has_lines {
        return text.lines(&mut |number, line| {
            object(line, Listing::Any, number, options, load)
                .map_err(|error| with_advice(error, line))
                .or_else(|error| load.reject(number, error, || Ok(line.to_owned())))
        });
    }
    load.counts("object");
    let mut reader = serde_json::Deserializer::from_reader(text.reader()?);
    let mut documents = Documents { options, load, number: 0, listing: Listing::Any, failure: None };
    while reader.end().is_err() {
        if let Err(error) = documents.deserialize(&mut reader) {
            let what = format!("line {}: not JSON of a graph: {error}", error.line());
            return Err(documents.failure.unwrap_or_else(|| with_advice(wrong(what), &head)));
        }
    }
    Ok(())
}

/// Python writes floats that JSON does not have.
fn with_advice(error: ClusterError, text: &str) -> ClusterError {
    match [" NaN", ":NaN", "[NaN", "Infinity"].iter().any(|word| text.contains(word))
        && error.what().contains("not JSON")
    {
        true => wrong(format!("{}; JSON has no NaN or Infinity: write null for them", error.what())),
        false => error,
    }
}

struct Documents<'d> {
    options: &'d Options,
    load: &'d mut Load,
    number: u64,
    /// The list that is read now.
    listing: Listing,
    failure: Option<ClusterError>,
}

impl Documents<'_> {
    fn take<E: de::Error>(&mut self, text: &str, listing: Listing) -> Result<(), E> {
        self.number += 1;
        let taken = object(text, listing, self.number, self.options, self.load);
        taken.or_else(|error| self.load.reject(self.number, error, || Ok(text.to_owned()))).map_err(|error| {
            self.failure = Some(error);
            E::custom("refused")
        })
    }
}

impl<'de> DeserializeSeed<'de> for &mut Documents<'_> {
    type Value = ();

    fn deserialize<D: de::Deserializer<'de>>(self, reader: D) -> Result<(), D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut Documents<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array of objects")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        for position in 0.. {
            let Some(item) = items.next_element::<Box<RawValue>>()? else { break };
            self.take(
                item.get(),
                if let Listing::Nodes(_) = self.listing { Listing::Nodes(position) } else { self.listing },
            )?;
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let (mut others, mut has_lists, before) = (Vec::new(), false, self.number);
        let mut other_lists = Vec::new();
        while let Some(name) = members.next_key::<String>()? {
            if LISTS.contains(&name.as_str()) {
                has_lists = true;
                self.listing = match name.as_str() {
                    "nodes" | "vertices" => Listing::Nodes(0),
                    "elements" => Listing::Any,
                    _ => Listing::Edges,
                };
                members.next_value_seed(&mut *self)?;
                self.listing = Listing::Any;
            } else if name == "adjacency" {
                return Err(de::Error::custom(
                    "this looks like adjacency lists of NetworkX: write node_link_data instead",
                ));
            } else {
                let value = members.next_value::<Box<RawValue>>()?;
                if value.get().strip_prefix('[').is_some_and(|items| items.trim_start().starts_with('{')) {
                    other_lists.push(name.clone());
                }
                others.push(format!("{}:{value}", Json::from(name)));
            }
        }
        if has_lists && !other_lists.is_empty() {
            self.load.notice(
                None,
                format_args!(
                    "the lists {other_lists:?} are left out: call them \"nodes\" or \"edges\" to import them"
                ),
            );
        }
        if has_lists && self.number == before && !others.is_empty() {
            self.load.skip(before + 1, "a document whose lists of nodes and links are empty");
        }
        if has_lists { Ok(()) } else { self.take(&format!("{{{}}}", others.join(",")), Listing::Any) }
    }
}

/// One node or edge.
fn object(
    text: &str,
    listing: Listing,
    number: u64,
    options: &Options,
    load: &mut Load,
) -> Result<(), ClusterError> {
    let Json::Object(mut fields) = json::parse_document(text)? else {
        return Err(wrong("not a JSON object"));
    };
    if fields.contains_key("node") || fields.contains_key("edge") {
        return own(fields, number, options, load);
    }
    let is_graphson = fields
        .get("@type")
        .and_then(Json::as_str)
        .is_some_and(|kind| kind.starts_with("g:") || kind == "tinker:graph");
    if is_graphson || ["outE", "inE"].iter().any(|name| fields.get(*name).is_some_and(Json::is_object)) {
        return Err(wrong(
            "this looks like GraphSON, which is not read: write GraphML with g.io('graph.xml').write()",
        ));
    }
    // Cytoscape has everything one level down.
    if !fields.contains_key("id")
        && let Some(Json::Object(data)) =
            fields.get_mut("data").filter(|data| data.get("id").or(data.get("source")).is_some())
    {
        fields = std::mem::take(data);
    }
    let only = |names: &[&str]| fields.keys().all(|name| names.contains(&name.as_str()));
    match fields.get("type").and_then(Json::as_str) {
        Some("node") if only(&["type", "id", "labels", "properties", "types"]) => {
            let (key, content) =
                (key(fields.get("id"), "id")?, of_apoc(&mut fields, None, number, options, load)?);
            return options.node(load, number, &key, content);
        }
        Some("relationship") if fields.contains_key("start") => {
            let end = |name| key(fields.get(name).map(|end: &Json| end.get("id").unwrap_or(end)), name);
            let (from, to, kind) = (end("start")?, end("end")?, required(&mut fields, "label")?);
            let content = of_apoc(&mut fields, Some(&kind), number, options, load)?;
            return options.edge(load, number, [&from, &to], Some(kind), content);
        }
        _ => {}
    }
    notice_dates(&fields, number, options, load);
    let position = if let Listing::Nodes(position) = listing { Some(position) } else { None };
    let may_count = |name: &&str| {
        position.is_none() || ["id", "key"].contains(name) || options.key.as_deref() == Some(name)
    };
    let names: Vec<String> = fields.keys().map(String::as_str).filter(may_count).map(str::to_owned).collect();
    let mut shape = options.shape(&names.iter().map(String::as_str).collect::<Vec<_>>());
    let place = |wanted: &str| names.iter().position(|name| name == wanted);
    let kind = options
        .type_column
        .as_deref()
        .map_or_else(|| ["type", "label", "_label"].into_iter().find_map(place), place);
    // Outside a list of edges, `start` and `end` are more often times.
    let may_be_edge = |ends: &&[&str; 2]| {
        listing == Listing::Edges || (kind.is_some() && options.key.is_none() && ends[0] != "start")
    };
    if !matches!(shape, Some(Shape::Edge { .. })) {
        match ENDS.iter().filter(may_be_edge).find_map(|[from, to]| place(from).zip(place(to))) {
            Some((from, to)) => shape = Some(Shape::Edge { from, to, kind }),
            None if listing == Listing::Edges => {
                return Err(wrong(format!(
                    "an edge has no ends among {names:?}: name them with --from and --to"
                )));
            }
            None => {}
        }
    }
    match (shape, position) {
        (Some(Shape::Edge { from, to, kind }), _) => {
            let is_whole_float =
                |end: &Json| end.is_f64() && end.as_f64().is_some_and(|end| end.fract() == 0.0);
            if [from, to].iter().any(|place| fields.get(&names[*place]).is_some_and(is_whole_float)) {
                load.notice_once("keys are compared as they are written, so an end like 2.0 does not name 2");
            }
            let mut take = |place: usize| key(fields.remove(&names[place]).as_ref(), &names[place]);
            let (from, to) = (take(from)?, take(to)?);
            let is_type = |kind: &usize| {
                options.type_column.is_some() || !fields[&names[*kind]].as_str().is_some_and(is_direction)
            };
            let kind =
                kind.filter(|kind| fields.contains_key(&names[*kind])).filter(is_type).and_then(|kind| {
                    key(fields.get(&names[kind]), "").ok().inspect(|_| _ = fields.remove(&names[kind]))
                });
            let content = plain(fields, load)?;
            options.edge(load, number, [&from, &to], kind, content)
        }
        (Some(Shape::Node { key: place }), _) => {
            let (key, content) = (key(fields.get(&names[place]), &names[place])?, plain(fields, load)?);
            options.node(load, number, &key, content)
        }
        (None, Some(position)) => {
            let content = plain(fields, load)?;
            options.node(load, number, &position.to_string(), content)
        }
        (None, None) => Err(wrong(format!(
            "neither \"node\" nor \"edge\" among {names:?}: name the key with --key, or the ends with --from and --to"
        ))),
    }
}

/// The content of a node, or of a relationship of this `kind`. Only `export` writes `types`, and then no value hides its own.
fn of_apoc(
    fields: &mut Fields,
    kind: Option<&str>,
    number: u64,
    options: &Options,
    load: &mut Load,
) -> Result<Content, ClusterError> {
    if fields.contains_key("types") {
        return content(fields);
    }
    let (content, place) = (with_points(content(fields)?), load.place(number));
    let owner = kind.or_else(|| content.marks.labels.first().map(String::as_str));
    load.apoc_times.note(place, owner.unwrap_or_default(), &content, options);
    Ok(content)
}

/// JSON has no dates, so other programs write them as texts.
fn notice_dates(fields: &Fields, number: u64, options: &Options, load: &mut Load) {
    for (name, value) in fields.get("properties").and_then(Json::as_object).unwrap_or(fields) {
        if let Some((kind, is_ambiguous)) = value.as_str().and_then(dates::type_of)
            && options.declared_type(name).is_none()
            && load.is_first_date(name)
        {
            let order = if is_ambiguous { " with --date-order dmy or mdy" } else { "" };
            let next = format!("{}{order} reads dates", declare(name, &kind));
            load.notice(Some(number), format_args!("{value} in {name:?} stays a text: {next}"));
        }
    }
}

/// An object whose members are properties, or which has them in `properties`, perhaps beside its `labels`.
fn plain(mut fields: Fields, load: &mut Load) -> Result<Content, ClusterError> {
    let is_drawing = |name: &str, value: &Json| {
        (["position", "style"].contains(&name) && value.is_object()) || (name == "caption" && value == "")
    };
    let is_envelope = fields.get("properties").and_then(Json::as_object).is_some_and(|inner| {
        // An inner `id` is the user's, and the outer one stays the key.
        let fits = |name: &str| ENVELOPE.contains(&name) && (name == "id" || !inner.contains_key(name));
        fields.iter().all(|(name, value)| name == "properties" || fits(name) || is_drawing(name, value))
    });
    let mut nested = Fields::new();
    if is_envelope && let Some(Json::Object(properties)) = fields.remove("properties") {
        load.notice_once("the members of \"properties\" become properties, and \"labels\" beside it labels");
        fields.retain(|name, value| !is_drawing(name, value));
        if fields
            .get("labels")
            .and_then(Json::as_array)
            .is_some_and(|labels| labels.iter().all(Json::is_string))
        {
            nested.extend(fields.remove_entry("labels"));
        }
        fields.extend(properties);
    }
    nested.insert("properties".to_owned(), Json::Object(fields));
    content(&mut nested)
}

/// APOC writes a point as a map with its `crs`.
fn with_points(mut content: Content) -> Content {
    fn point(value: &Value) -> Option<Value> {
        match value {
            Value::Array(items) if !items.is_empty() => {
                items.iter().map(point).collect::<Option<_>>().map(Value::Array)
            }
            Value::Map(members) => {
                let names = ["crs", "x", "y", "z", "longitude", "latitude", "height"];
                let is_system = matches!(members.get("crs")?, Value::String(crs) if ["wgs-84", "cartesian"].contains(&crs.trim_end_matches("-3d")));
                let is_point = is_system && members.keys().all(|name| names.contains(&name.as_str()));
                is_point.then(|| cells::point(&json::properties_to_text(members))).flatten()
            }
            _ => None,
        }
    }
    for (name, value) in &mut content.properties {
        if let Some(point) = point(value) {
            *value = point;
            content.marks.types.insert(name.clone(), "point".to_owned());
        }
    }
    content
}

/// An object in the format of `export`.
fn own(mut fields: Fields, number: u64, options: &Options, load: &mut Load) -> Result<(), ClusterError> {
    let content = content(&mut fields)?;
    let is_node = fields.contains_key("node");
    let mut text = |name| required(&mut fields, name);
    let (name, ends) =
        if is_node { (text("node")?, None) } else { (text("edge")?, Some([text("from")?, text("to")?])) };
    match (fields.keys().next(), ends) {
        (Some(name), _) if name == "edge" => Err(wrong("both \"node\" and \"edge\"")),
        (Some(name), _) => Err(wrong(format!("unknown field {name:?}"))),
        (None, None) => options.node(load, number, &name, content),
        (None, Some([from, to])) => options.edge(load, number, [&from, &to], Some(name), content),
    }
}

fn content(fields: &mut Fields) -> Result<Content, ClusterError> {
    fn member<T: de::DeserializeOwned + Default>(fields: &mut Fields, name: &str) -> Result<T, ClusterError> {
        let read = fields.remove(name).map(serde_json::from_value).transpose();
        read.map(Option::unwrap_or_default).map_err(|error| wrong(format!("{name:?}: {error}")))
    }
    let mut content = Content::default();
    if let Some(properties) = fields.remove("properties") {
        content.properties = canonical_properties(json::properties_from_json(properties)?)?;
    }
    content.marks.labels = member(fields, "labels")?;
    content.marks.types = member(fields, "types")?;
    content.marks.edge_key = Some(member::<String>(fields, "key")?).filter(|key| !key.is_empty());
    Ok(content)
}

fn required(fields: &mut Fields, name: &str) -> Result<String, ClusterError> {
    match fields.remove(name) {
        Some(Json::String(text)) if !text.is_empty() => Ok(text),
        Some(Json::String(_)) => Err(wrong(format!("{name:?} is empty"))),
        Some(_) => Err(wrong(format!("{name:?} is no text"))),
        None => Err(wrong(format!("{name:?} is missing"))),
    }
}

fn key(value: Option<&Json>, name: &str) -> Result<String, ClusterError> {
    match value {
        Some(Json::String(text)) if !text.is_empty() => Ok(text.clone()),
        Some(other @ (Json::Number(_) | Json::Array(_))) => Ok(other.to_string()),
        _ => Err(wrong(format!("{name:?} is neither a text nor a number"))),
    }
}
