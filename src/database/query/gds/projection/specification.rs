//! The arguments of `gds.graph.project`: which labels, types and properties a named graph gets.

use std::{collections::BTreeMap, sync::Arc};

use super::builder::Aggregation;
use crate::{
    Error, Map, Value,
    gds::{Name, named_graph::ALL},
    model::excerpt::excerpt,
    procedures::{
        options::Options,
        values::{as_float, failed, items_of, map, text},
    },
    show,
};

/// `None` keeps parallel relationships. A count is a sum of ones.
const AGGREGATIONS: [(&str, Option<Aggregation>); 7] = [
    ("DEFAULT", None),
    ("NONE", None),
    ("SINGLE", Some(Aggregation::Single)),
    ("SUM", Some(Aggregation::Sum)),
    ("COUNT", Some(Aggregation::Sum)),
    ("MIN", Some(Aggregation::Min)),
    ("MAX", Some(Aggregation::Max)),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Orientation {
    Natural,
    Reverse,
    Undirected,
}

impl Orientation {
    pub(crate) fn read(options: &mut Options<'_>) -> Result<Self, Error> {
        options.choice(
            "orientation",
            &[("NATURAL", Self::Natural), ("REVERSE", Self::Reverse), ("UNDIRECTED", Self::Undirected)],
        )
    }
}

pub(crate) struct Specification {
    pub(crate) nodes: Vec<Element>,
    pub(crate) relationships: Vec<Element>,
    /// A relationship whose nodes are not both projected is an error.
    pub(super) validates: bool,
}

/// A label or a type of the named graph.
pub(crate) struct Element {
    pub(super) name: Name,
    /// The one in the database. `None`: any.
    pub(crate) source: Option<Name>,
    /// In the order of their names.
    pub(crate) properties: Vec<Property>,
    pub(crate) orientation: Orientation,
    pub(super) aggregations: Option<Vec<Aggregation>>,
}

pub(crate) struct Property {
    pub(super) name: Name,
    pub(super) source: Name,
    default: Value,
    aggregation: (&'static str, Option<Aggregation>),
}

impl Property {
    /// What is projected for a stored value.
    pub(super) fn value(&self, stored: Value) -> Value {
        match stored {
            _ if self.aggregation.0 == "COUNT" => {
                Value::Integer((&*self.source == "*" || stored != Value::Null).into())
            }
            Value::Null => self.default.clone(),
            stored => stored,
        }
    }
}

impl Specification {
    pub(crate) fn parse(
        nodes: &Value,
        relationships: &Value,
        options: &mut Options<'_>,
    ) -> Result<Self, Error> {
        let mut elements = |given: &Value, key: &str, shared_key: &str, source_key: &str| {
            let (shared, mut elements, mut effective) =
                (options.value(shared_key).unwrap_or(Value::Null), Vec::new(), Map::new());
            for (name, given) in entries(items_of(given), key, source_key)? {
                let mut own = Options::new(key, &given)?;
                let element = Element::parse(name, source_key, &shared, &mut own)?;
                effective.insert(Arc::clone(&element.name), own.finish()?);
                elements.push(element);
            }
            options.set(key, Value::Map(effective.into()));
            if elements.is_empty() {
                Err(failed(format!("The {key} is empty: name a {source_key}, or '*' for all")))
            } else {
                Ok(elements)
            }
        };
        let nodes = elements(nodes, "nodeProjection", "nodeProperties", "label")?;
        let relationships =
            elements(relationships, "relationshipProjection", "relationshipProperties", "type")?;
        Ok(Self { nodes, relationships, validates: options.boolean("validateRelationships", false)? })
    }
}

impl Element {
    /// The sources of the properties that have no default, and no value in the graph.
    pub(super) fn absent_properties(&self, is_absent: impl Fn(&str) -> bool) -> impl Iterator<Item = &Name> {
        let required = self
            .properties
            .iter()
            .filter(|property| property.default == Value::Null && &*property.source != "*");
        required.filter(move |property| is_absent(&property.name)).map(|property| &property.source)
    }

    fn parse(name: Name, source_key: &str, shared: &Value, options: &mut Options<'_>) -> Result<Self, Error> {
        let (source, is_type) = (source(options, source_key, &name)?, source_key == "type");
        let read_aggregation = |options: &mut Options<'_>| match is_type {
            true => options.choice("aggregation", &AGGREGATIONS.map(|entry| (entry.0, entry))),
            false => Ok(AGGREGATIONS[0]),
        };
        let (inherited, own) =
            (read_aggregation(options)?, options.value("properties").unwrap_or(Value::Null));
        let (mut properties, mut effective) = (Vec::new(), Map::new());
        for (name, given) in entries(&[items_of(&own), items_of(shared)].concat(), "properties", "property")?
        {
            let mut own = Options::new("A projected property", &given)?;
            let (source, default) = (
                self::source(&mut own, "property", &name)?,
                own.value("defaultValue").unwrap_or(Value::Null),
            );
            let aggregation =
                Some(read_aggregation(&mut own)?).filter(|own| own.0 != "DEFAULT").unwrap_or(inherited);
            if items_of(&default).iter().any(|item| as_float(item).is_none()) {
                return Err(own.invalid("defaultValue", "numbers", &default));
            }
            if &*source == "*" && aggregation.0 != "COUNT" {
                return Err(failed("The property '*' counts relationships: add aggregation: 'COUNT'"));
            }
            effective.insert(Arc::clone(&name), own.finish()?);
            properties.push(Property { name, source, default, aggregation });
        }
        options.set("properties", Value::Map(effective.into()));
        let aggregations = match properties.iter().filter(|property| property.aggregation.1.is_some()).count()
        {
            0 => (properties.is_empty() && inherited.1.is_some()).then(Vec::new),
            all if all == properties.len() => {
                properties.iter().map(|property| property.aggregation.1).collect()
            }
            _ => {
                return Err(failed(format!(
                    "Some properties of {} are aggregated: give the others an aggregation too",
                    excerpt(&name)
                )));
            }
        };
        // Every algorithm can follow relationships backwards, with or without `indexInverse`.
        let orientation = if is_type {
            options.boolean("indexInverse", false).and(Orientation::read(options))?
        } else {
            Orientation::Natural
        };
        let name = if &*name == "*" { ALL.into() } else { name };
        Ok(Self {
            name,
            source: Some(source).filter(|source| &**source != "*"),
            properties,
            orientation,
            aggregations,
        })
    }
}

fn source(options: &mut Options<'_>, key: &str, default: &Name) -> Result<Name, Error> {
    let source = options.text(key)?.unwrap_or_else(|| Arc::clone(default));
    options.set(key, text(&source));
    Ok(source)
}

/// Expands the short forms `name` and `{name: source}` to a map of options for each name.
fn entries(items: &[Value], what: &str, source_key: &str) -> Result<BTreeMap<Name, Value>, Error> {
    let mut entries = BTreeMap::new();
    for item in items {
        let named = match item {
            Value::String(name) => &Map::from([(Arc::clone(name), Value::Null)]),
            Value::Map(named) => &**named,
            other => {
                return Err(failed(format!(
                    "Expected names or maps in the {what}, not {}",
                    excerpt(&show(other))
                )));
            }
        };
        for (name, given) in named {
            let given =
                if let Value::String(_) = given { map([(source_key, given.clone())]) } else { given.clone() };
            if entries.insert(Arc::clone(name), given.clone()).is_some_and(|earlier| earlier != given) {
                return Err(failed(format!(
                    "There are two definitions of '{}' in the {what}: remove one",
                    excerpt(name)
                )));
            }
        }
    }
    Ok(entries)
}
