//! GraphML, one element at a time. Nested graphs become one, and what only says how it is drawn is left out.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::Read as _,
};

use kotoba_rpc::error::ClusterError;
use quick_xml::{
    Reader,
    escape::unescape,
    events::{BytesStart, Event},
};

use super::{
    CONVERT, Content, Load, Options,
    cells::{Notation, Type},
    record::labels,
};
use crate::files::{at, text::Text, wrong};

/// An element that is open.
#[derive(Default)]
struct Element {
    name: String,
    attributes: BTreeMap<String, String>,
    text: String,
    /// Its data by key, as [`Element::into_value`] returns it.
    data: BTreeMap<String, Option<String>>,
    has_children: bool,
    /// The depth of the nearest node, edge, key or graph around it.
    owner: Option<usize>,
    /// A key's default value.
    default: Option<String>,
}

struct Graph<'g> {
    options: &'g Options,
    load: &'g mut Load,
    keys: BTreeMap<String, Element>,
    /// The keys that have a default value.
    defaults: BTreeSet<String>,
    open: Vec<Element>,
    number: u64,
}

fn no_xml(error: impl std::fmt::Display) -> ClusterError {
    wrong(format!("not XML: {error}"))
}

pub(super) fn read(text: &Text, options: &Options, load: &mut Load) -> Result<(), ClusterError> {
    load.counts("element");
    let mut graph = Graph {
        options,
        load,
        keys: BTreeMap::new(),
        defaults: BTreeSet::new(),
        open: Vec::new(),
        number: 0,
    };
    let (mut reader, mut room) = (Reader::from_reader(text.reader()?), Vec::new());
    reader.config_mut().expand_empty_elements = true;
    let error = loop {
        room.clear();
        let taken = match reader.read_event_into(&mut room) {
            Ok(Event::Eof) if graph.open.is_empty() => return Ok(()),
            Ok(event) => graph.take(&event),
            Err(error) => Err(no_xml(error)),
        };
        if let Err(error) = taken {
            break error;
        }
    };
    let before = text.reader()?.take(reader.buffer_position()).bytes();
    let line = 1 + before.map_while(Result::ok).filter(|byte| *byte == b'\n').count();
    Err(at(format_args!("line {line}"))(error))
}

fn text_of(bytes: impl AsRef<[u8]>) -> String {
    String::from_utf8_lossy(bytes.as_ref()).replace("\r\n", "\n")
}

impl Graph<'_> {
    fn take(&mut self, event: &Event<'_>) -> Result<(), ClusterError> {
        let text = match event {
            Event::Start(start) => return self.begin(start),
            Event::End(_) => return self.end(),
            Event::Eof => return Err(no_xml("it ends too early")),
            Event::Text(text) => text_of(&**text),
            Event::CData(text) => text_of(&**text),
            Event::GeneralRef(name) => {
                unescape(&format!("&{};", text_of(&**name))).map_err(no_xml)?.into_owned()
            }
            _ => return Ok(()),
        };
        if let Some(element) = self
            .open
            .last_mut()
            .filter(|it| matches!(it.name.as_str(), "data" | "default" | "NodeLabel" | "EdgeLabel"))
        {
            element.text.push_str(&text);
        }
        Ok(())
    }

    fn begin(&mut self, start: &BytesStart<'_>) -> Result<(), ClusterError> {
        let mut element = Element { name: text_of(start.local_name().into_inner()), ..Element::default() };
        if self.open.is_empty() && element.name != "graphml" {
            return Err(wrong(format!("this looks like XML of the kind <{}>: {CONVERT}", element.name)));
        }
        for attribute in start.attributes() {
            let attribute = attribute.map_err(no_xml)?;
            let value = unescape(&text_of(&*attribute.value)).map_err(no_xml)?.into_owned();
            element.attributes.insert(text_of(attribute.key.into_inner()), value);
        }
        if let Some((depth, parent)) = self.open.iter_mut().enumerate().next_back() {
            parent.has_children = true;
            let is_owner = matches!(parent.name.as_str(), "node" | "edge" | "key" | "graph");
            element.owner = if is_owner { Some(depth) } else { parent.owner };
        }
        self.open.push(element);
        Ok(())
    }

    fn end(&mut self) -> Result<(), ClusterError> {
        let Some(element) = self.open.pop() else { return Ok(()) };
        let owner = element.owner.map(|depth| &mut self.open[depth]);
        match (element.name.as_str(), owner) {
            ("key", _) => {
                let id = element.required("id")?.to_owned();
                self.defaults.extend(element.default.is_some().then(|| id.clone()));
                self.keys.insert(id, element);
            }
            ("default", Some(key)) => key.default = element.into_value(),
            ("data", Some(owner)) => {
                _ = owner.data.insert(element.required("key")?.to_owned(), element.into_value());
            }
            // yEd's display label is the only name that its nodes have.
            ("NodeLabel" | "EdgeLabel", Some(owner)) => {
                let label = Some(element.text.trim().to_owned()).filter(|label| !label.is_empty());
                owner.data.entry("label".to_owned()).or_insert(label);
            }
            ("node" | "edge", _) => self.entity(&element)?,
            ("hyperedge", _) => self.load.skip(self.number + 1, "an edge between more than two nodes"),
            _ => {}
        }
        Ok(())
    }

    fn entity(&mut self, element: &Element) -> Result<(), ClusterError> {
        self.number += 1;
        let (mut content, mut kind, is_node) =
            (Content::default(), element.attribute("label"), element.name == "node");
        // APOC writes an edge's type like a node's labels.
        let mut listed = element.attribute("labels").map(labels).unwrap_or_default();
        let is_default = |(id, key): &(&String, &Element)| {
            !element.data.contains_key(*id)
                && key.attribute("for").is_none_or(|it| it == "all" || it == element.name)
        };
        let defaults = self.defaults.iter().map(|id| (id, &self.keys[id])).filter(is_default);
        let mut blanks = Vec::new();
        for (id, text) in element.data.iter().chain(defaults.map(|(id, key)| (id, &key.default))) {
            let Some(text) = text else { continue };
            let is_blank = text.trim().is_empty();
            let key_attribute = |name| self.keys.get(id).and_then(|key| key.attribute(name));
            let holds = key_attribute("attr.list")
                .map(|_| Type::Json(None))
                .or_else(|| Type::named(key_attribute("attr.type")?));
            match (key_attribute("attr.name").unwrap_or(id), is_node) {
                ("labels" | "labelV", true) => listed.extend(labels(text)),
                ("labels", false) if text.starts_with(':') => listed.extend(labels(text)),
                (name, false)
                    if self
                        .options
                        .type_column
                        .as_deref()
                        .map_or(matches!(name, "label" | "labelE"), |it| it == name) =>
                {
                    kind = if is_blank { kind } else { Some(text) };
                }
                (name, _) if is_blank => {
                    // A named key without a type holds strings. For other types a blank means no value.
                    let is_string =
                        holds.map_or(key_attribute("attr.name").is_some(), |holds| holds == Type::Text);
                    blanks.extend(is_string.then_some((name, text)));
                }
                (name, _) => {
                    holds.unwrap_or(Type::Text).put(name, text, Notation::default(), &mut content)?;
                }
            }
        }
        // Several keys may have one name, and then a value wins over a blank.
        for (name, text) in blanks {
            if !content.properties.contains_key(name) {
                Type::Text.put(name, text, Notation::default(), &mut content)?;
            }
        }
        if is_node {
            content.marks.labels.extend(listed);
            let key = element.required("id")?;
            content.properties.entry("id".to_owned()).or_insert_with(|| key.into());
            return self.options.node(self.load, self.number, key, content);
        }
        let ends = [element.required("source")?, element.required("target")?];
        self.options.edge(
            self.load,
            self.number,
            ends,
            kind.map(str::to_owned).or_else(|| listed.into_iter().next()),
            content,
        )
    }
}

impl Element {
    /// The text, unless it is only the indentation of child elements.
    fn into_value(self) -> Option<String> {
        (!self.has_children || !self.text.trim().is_empty()).then_some(self.text)
    }

    fn attribute(&self, name: &str) -> Option<&str> {
        self.attributes.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    fn required(&self, name: &str) -> Result<&str, ClusterError> {
        self.attribute(name).ok_or_else(|| wrong(format!("<{}> has no {name}", self.name)))
    }
}
