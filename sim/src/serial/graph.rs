//! The reference graph: no versions, partitions or indexes.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

/// The property [`ID`] of a node or relationship, which no other has.
pub(crate) type Id = i64;
/// A label, a relationship type or a property name.
pub(crate) type Name = &'static str;

pub(crate) const ID: Name = "id";
/// The property that names the last operation that wrote an entity.
pub(crate) const WRITER: Name = "w";

/// A property value. Displayed, it is a Cypher literal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Value {
    Integer(i64),
    /// A whole number, which equals the integer.
    Float(i64),
    /// The number and a half.
    Half(i64),
    Text(i64),
    /// A text of the [`words`] of a number.
    Words(i64),
    /// A text that the projection leaves to the store.
    Large,
    /// A list of one integer. Lists have no index rows.
    List(i64),
}

/// The digits of a positive number in bijective base 3, as words.
pub(crate) fn words(number: i64) -> Vec<&'static str> {
    let numbers = std::iter::successors(Some(number), |number| Some((number - 1) / 3));
    numbers
        .take_while(|number| *number > 0)
        .map(|number| ["elk", "hen", "ox"][(number - 1) as usize % 3])
        .collect()
}

impl Value {
    /// The same for values that Cypher takes for equal.
    pub(crate) const fn key(self) -> Self {
        if let Self::Float(number) = self { Self::Integer(number) } else { self }
    }

    /// Twice a number, which is whole.
    pub(crate) const fn doubled(self) -> Option<i64> {
        match self {
            Self::Integer(number) | Self::Float(number) => Some(2 * number),
            Self::Half(number) => Some(2 * number + 1),
            _ => None,
        }
    }

    pub(crate) fn text(self) -> Option<String> {
        match self {
            Self::Text(number) => Some(number.to_string()),
            Self::Words(number) => Some(words(number).join(" ")),
            Self::Large => Some("x".repeat(4_200)),
            _ => None,
        }
    }

    /// Its place in Cypher's order: lists, texts, and then numbers.
    pub(crate) fn rank(self) -> impl Ord + use<> {
        (self.doubled(), self.text(), self.key())
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Integer(number) => write!(f, "{number}"),
            Self::Float(number) => write!(f, "{number}.0"),
            Self::Half(number) => write!(f, "{number}.5"),
            Self::Text(_) | Self::Words(_) | Self::Large => {
                write!(f, "'{}'", self.text().unwrap_or_default())
            }
            Self::List(number) => write!(f, "[{number}]"),
        }
    }
}

/// The labels and properties of a node, or the type and properties of a relationship. Displayed, it is the inside of a pattern.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Entity {
    pub(crate) labels: BTreeSet<Name>,
    pub(crate) properties: BTreeMap<Name, Value>,
}

impl Entity {
    pub(crate) fn labelled(label: Name) -> Self {
        Self { labels: [label].into(), ..Self::default() }
    }

    pub(crate) fn with(mut self, name: Name, value: Value) -> Self {
        self.properties.insert(name, value);
        self
    }

    pub(crate) fn id(&self) -> Id {
        let Some(&Value::Integer(id)) = self.properties.get(ID) else { panic!("{self} has no id") };
        id
    }

    /// Sets or removes a property.
    pub(crate) fn set(&mut self, name: Name, value: Option<Value>) {
        self.properties.remove(name);
        self.properties.extend(value.map(|value| (name, value)));
    }

    fn key(&self, name: Name) -> Option<Value> {
        self.properties.get(name).map(|value| value.key())
    }

    /// Whether it has all labels and values of `pattern`.
    pub(crate) fn matches(&self, pattern: &Self) -> bool {
        self.labels.is_superset(&pattern.labels)
            && pattern.properties.keys().all(|name| self.key(name) == pattern.key(name))
    }
}

impl fmt::Display for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&describe(&self.labels, &self.properties))
    }
}

/// The text by which entities of the database and of the reference graph are compared.
pub(crate) fn describe(
    labels: impl IntoIterator<Item = impl fmt::Display>,
    properties: impl IntoIterator<Item = (impl fmt::Display, impl fmt::Display)>,
) -> String {
    let labels = join(labels.into_iter().map(|label| format!(":{label}")), "");
    let properties = join(properties.into_iter().map(|(name, value)| format!("{name}: {value}")), ", ");
    if properties.is_empty() { labels } else { format!("{labels}{{{properties}}}") }
}

pub(crate) fn join(items: impl IntoIterator<Item = impl fmt::Display>, separator: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(separator)
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Graph {
    /// Nodes and relationships.
    pub(crate) entities: BTreeMap<Id, Entity>,
    /// The start and end node of each relationship.
    pub(crate) ends: BTreeMap<Id, [Id; 2]>,
}

impl Graph {
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Entity> {
        self.entities.iter().filter(|(id, _)| !self.ends.contains_key(id)).map(|(_, node)| node)
    }

    pub(crate) fn create_node(&mut self, node: Entity) {
        self.entities.insert(node.id(), node);
    }

    pub(crate) fn create_relationship(&mut self, relationship: Entity, ends: [Id; 2]) {
        self.ends.insert(relationship.id(), ends);
        self.entities.insert(relationship.id(), relationship);
    }

    /// Deletes a relationship, or a node with its relationships.
    pub(crate) fn delete(&mut self, id: Id) {
        for (relationship, _) in self.ends.extract_if(.., |own, ends| *own == id || ends.contains(&id)) {
            self.entities.remove(&relationship);
        }
        self.entities.remove(&id);
    }
}

/// A constraint on the nodes of a label, or the relationships of a type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Constraint {
    Unique(Name, &'static [Name]),
    NotNull(Name, Name),
}

impl Constraint {
    pub(crate) fn holds(self, graph: &Graph) -> bool {
        // No label is also a type.
        let nodes = |label| graph.entities.values().filter(move |node| node.labels.contains(label));
        match self {
            Self::NotNull(label, name) => nodes(label).all(|node| node.properties.contains_key(name)),
            Self::Unique(label, names) => {
                let key = |node: &Entity| names.iter().map(|name| node.key(name)).collect::<Option<Vec<_>>>();
                let mut keys = BTreeSet::new();
                nodes(label).filter_map(key).all(|key| keys.insert(key))
            }
        }
    }
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Unique(label, _) | Self::NotNull(label, _)) = *self;
        let is_type = super::generator::TYPES.contains(&label);
        let pattern = if is_type { format!("()-[n:{label}]-()") } else { format!("(n:{label})") };
        match *self {
            Self::Unique(_, names) => write!(f, "FOR {pattern} REQUIRE (n.{}) IS UNIQUE", names.join(", n.")),
            Self::NotNull(_, name) => write!(f, "FOR {pattern} REQUIRE n.{name} IS NOT NULL"),
        }
    }
}
