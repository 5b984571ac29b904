//! JSON: an object a line, arrays of them, and documents with lists of nodes and links. One object is in memory at a time.

use std::fmt;

use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value as Json, value::RawValue};

use super::{Content, Load, Options, Shape};
use crate::{
    cli::files::{at, text::Text, wrong},
    error::ClusterError,
    graph::{canonical_properties, json},
};

/// Members of a document that hold its graph.
const LISTS: [&str; 7] = ["nodes", "vertices", "links", "edges", "relationships", "rels", "elements"];

type Fields = Map<String, Json>;

pub(in crate::cli::import) fn read(
    text: &Text,
    options: &Options,
    load: &mut Load,
) -> Result<(), ClusterError> {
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
        return text.lines(&mut |number, line| object(line, None, number, options, load));
    }
    load.counts("object");
    let mut reader = serde_json::Deserializer::from_reader(text.reader()?);
    let mut documents = Documents { options, load, number: 0, are_nodes: false, failure: None };
    while reader.end().is_err() {
        if let Err(error) = documents.deserialize(&mut reader) {
            let what = format!("line {}: not JSON of a graph: {error}", error.line());
            return Err(documents.failure.unwrap_or_else(|| wrong(what)));
        }
    }
    Ok(())
}

struct Documents<'d> {
    options: &'d Options,
    load: &'d mut Load,
    number: u64,
    /// The list that is read now holds nodes.
    are_nodes: bool,
    failure: Option<ClusterError>,
}

impl Documents<'_> {
    fn take<E: de::Error>(&mut self, text: &str, position: Option<u64>) -> Result<(), E> {
        self.number += 1;
        object(text, position, self.number, self.options, self.load).map_err(|error| {
            self.failure = Some(at(format_args!("object {}", self.number))(error));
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
            self.take(item.get(), self.are_nodes.then_some(position))?;
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let (mut others, mut has_lists, before) = (Vec::new(), false, self.number);
        while let Some(name) = members.next_key::<String>()? {
            if LISTS.contains(&name.as_str()) {
                (has_lists, self.are_nodes) = (true, LISTS[..2].contains(&name.as_str()));
                members.next_value_seed(&mut *self)?;
                self.are_nodes = false;
            } else if name == "adjacency" {
                return Err(de::Error::custom(
                    "this looks like adjacency lists of NetworkX: write node_link_data instead",
                ));
            } else {
                others.push(format!("{}:{}", Json::from(name), members.next_value::<Box<RawValue>>()?));
            }
        }
        if has_lists && self.number == before && !others.is_empty() {
            self.load.skip(before + 1, "a document whose lists of nodes and links are empty");
        }
        if has_lists { Ok(()) } else { self.take(&format!("{{{}}}", others.join(",")), None) }
    }
}

/// One node or edge. In a list of nodes it has a position, by which links name it where it has no key.
fn object(
    text: &str,
    position: Option<u64>,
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
            return options.node(load, number, &key(fields.get("id"), "id")?, content(&mut fields)?);
        }
        Some("relationship") if fields.contains_key("start") => {
            let end = |name| key(fields.get(name).map(|end: &Json| end.get("id").unwrap_or(end)), name);
            let (from, to, kind) = (end("start")?, end("end")?, required(&mut fields, "label")?);
            return options.edge(load, number, [&from, &to], Some(kind), content(&mut fields)?);
        }
        _ => {}
    }
    let may_count = |name: &&str| {
        position.is_none() || ["id", "key"].contains(name) || options.key.as_deref() == Some(name)
    };
    let names: Vec<String> = fields.keys().map(String::as_str).filter(may_count).map(str::to_owned).collect();
    let plain = |fields| content(&mut Fields::from_iter([("properties".to_owned(), Json::Object(fields))]));
    match (options.shape(&names.iter().map(String::as_str).collect::<Vec<_>>()), position) {
        (Some(Shape::Edge { from, to, kind }), _) => {
            let mut take = |place: usize| key(fields.remove(&names[place]).as_ref(), &names[place]);
            let (from, to) = (take(from)?, take(to)?);
            let kind = kind.and_then(|kind| {
                key(fields.get(&names[kind]), "").ok().inspect(|_| _ = fields.remove(&names[kind]))
            });
            options.edge(load, number, [&from, &to], kind, plain(fields)?)
        }
        (Some(Shape::Node { key: place }), _) => {
            options.node(load, number, &key(fields.get(&names[place]), &names[place])?, plain(fields)?)
        }
        (None, Some(position)) => options.node(load, number, &position.to_string(), plain(fields)?),
        (None, None) => Err(wrong(format!(
            "neither \"node\" nor \"edge\" among {names:?}: name the key with --key, or the ends with --from and --to"
        ))),
    }
}

/// As `export` writes it.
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
