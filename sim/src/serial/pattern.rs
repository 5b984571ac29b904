//! Access paths: each `MATCH` as Cypher, and by brute force.

use super::graph::{Entity, Graph, Id, Name, Value, join};

/// An entity with its element id.
#[derive(Clone, Debug)]
pub(crate) struct Element {
    pub(crate) id: Id,
    pub(crate) cid: String,
}

/// A way to find nodes.
#[derive(Clone, Debug)]
pub(crate) enum Selector {
    /// By element id.
    Elements(Vec<Element>),
    /// By what `id()` has returned for each.
    NumericIds(Vec<(Id, i64)>),
    /// An index seek, or a scan without a label or value.
    Like(Entity),
    /// A batch of index seeks.
    AnyOf(Name, Name, Vec<Value>),
    /// A label scan with a filter that can be pushed down: the id's remainder by 2.
    Parity(Name, Id),
    /// A range of an index.
    Within(Name, Name, Bounds),
}

/// A condition on a property that a sorted index can serve.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Bounds {
    AtLeast(i64),
    Between(i64, i64),
    /// Texts that begin with a digit.
    Prefix(i64),
}

impl Bounds {
    fn cypher(self, variable: &str, name: Name) -> String {
        match self {
            Self::AtLeast(low) => format!("WHERE {variable}.{name} >= {low}"),
            Self::Between(low, high) => format!("WHERE {low} <= {variable}.{name} <= {high}"),
            Self::Prefix(digit) => format!("WHERE {variable}.{name} STARTS WITH '{digit}'"),
        }
    }

    fn admit(self, entity: &Entity, name: Name) -> bool {
        entity.properties.get(name).is_some_and(|value| match self {
            Self::AtLeast(low) => value.doubled() >= Some(2 * low),
            Self::Between(low, high) => (Some(2 * low)..=Some(2 * high)).contains(&value.doubled()),
            Self::Prefix(digit) => value.text().is_some_and(|text| text.starts_with(&digit.to_string())),
        })
    }

    /// A value within them.
    pub(crate) const fn example(self) -> Value {
        match self {
            Self::AtLeast(low) | Self::Between(low, _) => Value::Integer(low),
            Self::Prefix(digit) => Value::Text(digit),
        }
    }
}

impl Selector {
    /// The clauses that bind the variable `n`.
    pub(crate) fn cypher(&self, n: &str) -> String {
        match self {
            Self::Elements(elements) => by_element_id(&format!("({n})"), n, elements),
            Self::NumericIds(ids) => by_numeric_id(&format!("({n})"), n, ids),
            // Other clients' nodes have neither labels nor ids.
            Self::Like(pattern) if *pattern == Entity::default() => {
                format!("MATCH ({n}) WHERE {n}.id IS NOT NULL")
            }
            Self::Like(pattern) => format!("MATCH ({n}{pattern})"),
            Self::AnyOf(label, name, values) => {
                format!(
                    "UNWIND [{}] AS {n}_value MATCH ({n}:{label} {{{name}: {n}_value}})",
                    join(values, ", ")
                )
            }
            Self::Parity(label, remainder) => format!("MATCH ({n}:{label}) WHERE {n}.id % 2 = {remainder}"),
            Self::Within(label, name, bounds) => format!("MATCH ({n}:{label}) {}", bounds.cypher(n, name)),
        }
    }

    pub(crate) fn find(&self, graph: &Graph) -> Vec<Id> {
        let like = |pattern: Entity| graph.nodes().filter(move |node| node.matches(&pattern)).map(Entity::id);
        match self {
            Self::Elements(elements) => existing(elements.iter().map(|it| it.id), graph).collect(),
            Self::NumericIds(ids) => existing(ids.iter().map(|it| it.0), graph).collect(),
            Self::Like(pattern) => like(pattern.clone()).collect(),
            Self::AnyOf(label, name, values) => {
                values.iter().flat_map(|value| like(Entity::labelled(label).with(name, *value))).collect()
            }
            Self::Parity(label, remainder) => {
                like(Entity::labelled(label)).filter(|id| id % 2 == *remainder).collect()
            }
            Self::Within(label, name, bounds) => {
                like(Entity::labelled(label)).filter(|id| bounds.admit(&graph.entities[id], name)).collect()
            }
        }
    }
}

fn by_element_id(pattern: &str, variable: &str, elements: &[Element]) -> String {
    seek(pattern, variable, "elementId", &Vec::from_iter(elements.iter().map(|it| format!("'{}'", it.cid))))
}

fn by_numeric_id(pattern: &str, variable: &str, ids: &[(Id, i64)]) -> String {
    seek(pattern, variable, "id", &Vec::from_iter(ids.iter().map(|(_, id)| id.to_string())))
}

fn seek(pattern: &str, variable: &str, function: &str, keys: &[String]) -> String {
    match keys {
        [key] => format!("MATCH {pattern} WHERE {function}({variable}) = {key}"),
        _ => format!(
            "UNWIND [{}] AS {variable}_id MATCH {pattern} WHERE {function}({variable}) = {variable}_id",
            keys.join(", ")
        ),
    }
}

fn existing(ids: impl Iterator<Item = Id>, graph: &Graph) -> impl Iterator<Item = Id> {
    ids.filter(|id| graph.entities.contains_key(id))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Out,
    In,
    Both,
}

/// The relationships that a traversal follows.
#[derive(Clone, Debug)]
pub(crate) struct Hop {
    pub(crate) direction: Direction,
    /// Empty for all types.
    pub(crate) types: Vec<Name>,
}

impl Hop {
    fn cypher(&self, variable: &str, length: &str) -> String {
        let colon = if self.types.is_empty() { "" } else { ":" };
        let inside = format!("-[{variable}{colon}{}{length}]-", self.types.join("|"));
        match self.direction {
            Direction::Out => format!("{inside}>"),
            Direction::In => format!("<{inside}"),
            Direction::Both => inside,
        }
    }

    /// Each relationship of a node, with the node at its other end.
    pub(crate) fn follow(&self, graph: &Graph, from: Id) -> impl Iterator<Item = (Id, Id)> {
        let has_type = |id| {
            self.types.is_empty() || self.types.iter().any(|name| graph.entities[&id].labels.contains(name))
        };
        graph.ends.iter().filter(move |(id, _)| has_type(**id)).filter_map(move |(&id, &[start, end])| {
            let forward = (start == from && self.direction != Direction::In).then_some((id, end));
            forward.or((end == from && self.direction != Direction::Out).then_some((id, start)))
        })
    }
}

/// A `MATCH` that binds the variable `t`, its target. Traversals also bind `n`, their start.
#[derive(Clone, Debug)]
pub(crate) enum Pattern {
    Nodes(Selector),
    /// The relationships of some nodes.
    Relationships(Selector, Hop),
    /// The nodes at their other ends that are like this.
    Neighbours(Selector, Hop, Entity),
    /// The ends of paths of one or two relationships.
    Paths(Selector, Hop),
    /// The relationships between known nodes.
    Between(Selector, Hop, Selector),
    RelationshipScan(Hop),
    /// By type and value.
    RelationshipSeek(Entity),
    RelationshipsWithin(Name, Name, Bounds),
    RelationshipElements(Vec<Element>),
    RelationshipNumericIds(Vec<(Id, i64)>),
}

/// One row of a `MATCH`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Binding {
    pub(crate) start: Option<Id>,
    pub(crate) target: Id,
}

impl Pattern {
    pub(crate) fn cypher(&self) -> String {
        match self {
            Self::Nodes(selector) => selector.cypher("t"),
            Self::Relationships(from, hop) => {
                format!("{} MATCH (n){}()", from.cypher("n"), hop.cypher("t", ""))
            }
            Self::Neighbours(from, hop, like) => {
                format!("{} MATCH (n){}(t{like})", from.cypher("n"), hop.cypher("", ""))
            }
            Self::Paths(from, hop) => format!("{} MATCH (n){}(t)", from.cypher("n"), hop.cypher("", "*1..2")),
            Self::Between(from, hop, to) => {
                format!("{} {} MATCH (n){}(m)", from.cypher("n"), to.cypher("m"), hop.cypher("t", ""))
            }
            Self::RelationshipsWithin(kind, name, bounds) => {
                format!("MATCH ()-[t:{kind}]->() {}", bounds.cypher("t", name))
            }
            Self::RelationshipScan(hop) => format!("MATCH (){}()", hop.cypher("t", "")),
            Self::RelationshipSeek(like) => format!("MATCH ()-[t{like}]->()"),
            Self::RelationshipElements(elements) => by_element_id("()-[t]->()", "t", elements),
            Self::RelationshipNumericIds(ids) => by_numeric_id("()-[t]->()", "t", ids),
        }
    }

    pub(crate) const fn has_start(&self) -> bool {
        matches!(self, Self::Relationships(..) | Self::Neighbours(..) | Self::Paths(..) | Self::Between(..))
    }

    pub(crate) fn find(&self, graph: &Graph) -> Vec<Binding> {
        let alone = |target| Binding { start: None, target };
        let traverse = |from: &Selector, hop: &Hop, targets: &dyn Fn(Id, Id) -> Vec<Id>| {
            let mut bindings = Vec::new();
            for start in from.find(graph) {
                let targets =
                    hop.follow(graph, start).flat_map(|(relationship, node)| targets(relationship, node));
                bindings.extend(targets.map(|target| Binding { start: Some(start), target }));
            }
            bindings
        };
        match self {
            Self::Nodes(selector) => selector.find(graph).into_iter().map(alone).collect(),
            Self::Relationships(from, hop) => traverse(from, hop, &|relationship, _| vec![relationship]),
            Self::Neighbours(from, hop, like) => traverse(from, hop, &|_, node| {
                Vec::from_iter(graph.entities[&node].matches(like).then_some(node))
            }),
            Self::Paths(from, hop) => traverse(from, hop, &|first, node| {
                let further = hop.follow(graph, node).filter(|(second, _)| *second != first);
                further.map(|(_, end)| end).chain([node]).collect()
            }),
            Self::Between(from, hop, to) => traverse(from, hop, &|relationship, node| {
                to.find(graph).into_iter().filter(|end| *end == node).map(|_| relationship).collect()
            }),
            Self::RelationshipsWithin(kind, name, bounds) => {
                let typed = Self::RelationshipSeek(Entity::labelled(kind)).find(graph).into_iter();
                typed.filter(|binding| bounds.admit(&graph.entities[&binding.target], name)).collect()
            }
            Self::RelationshipScan(hop) => {
                graph.nodes().flat_map(|node| hop.follow(graph, node.id())).map(|(id, _)| alone(id)).collect()
            }
            Self::RelationshipSeek(like) => {
                graph.ends.keys().copied().filter(|id| graph.entities[id].matches(like)).map(alone).collect()
            }
            Self::RelationshipElements(elements) => {
                existing(elements.iter().map(|it| it.id), graph).map(alone).collect()
            }
            Self::RelationshipNumericIds(ids) => {
                existing(ids.iter().map(|it| it.0), graph).map(alone).collect()
            }
        }
    }
}
