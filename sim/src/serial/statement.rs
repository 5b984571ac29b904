//! Statements: their Cypher text, and what they do to the reference graph.

use std::collections::BTreeSet;

use super::{
    graph::{Entity, Graph, ID, Id, Name, Value, WRITER, join},
    output::Output,
    pattern::{Binding, Direction, Hop, Pattern, Selector},
    search::Search,
};

/// The parameter that names the operation which a statement belongs to.
pub(crate) const OPERATION: &str = "op";
/// A last column with the numeric id of the entity before it.
pub(crate) const NUMERIC_ID: &str = "numeric";
/// The parameter of [`Change::Assign`].
pub(super) const ASSIGNED: &str = "assigned";
const COUNTER: Name = "c";

#[derive(Clone, Debug)]
pub(crate) enum Statement {
    Read(Pattern, Projection),
    Search(Search),
    /// `db.labels()`.
    Labels,
    /// A write, and whether it returns rows. Without rows the server may repeat it at the commit.
    Write(Write, bool),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Projection {
    Whole,
    WithNumericId,
    Property(Name),
    Count,
    /// A count that ends the read early.
    CountUpTo(usize),
    /// The first values of a property in their order.
    First {
        name: Name,
        descends: bool,
        limit: usize,
    },
    /// The number of a node's relationships.
    Degree,
}

/// Of the entities that a pattern finds, a write takes those with the lowest ids, up to a limit.
#[derive(Clone, Debug)]
pub(crate) enum Write {
    Update {
        pattern: Pattern,
        limit: usize,
        change: Change,
    },
    Delete {
        pattern: Pattern,
        limit: usize,
        detaches: bool,
    },
    /// Nodes, and relationships that each lead from one of them to the next.
    Create {
        nodes: Vec<Entity>,
        relationships: Vec<Entity>,
        change: Option<Change>,
    },
    Merge {
        pattern: Entity,
        id: Id,
        change: Option<Change>,
    },
    Link {
        from: Selector,
        to: Selector,
        relationship: Entity,
        merges: bool,
    },
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Change {
    Set(Name, Option<Value>),
    /// It names no writer, and so may change nothing. Its name and value are a parameter, which a read set cannot take from the text.
    Assign(Name, Value),
    Increment,
    AddLabel(Name),
    RemoveLabel(Name),
}

/// A statement deletes a node that has relationships, so its transaction must not commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StillConnected;

impl Change {
    fn cypher(self) -> String {
        let clause = match self {
            Self::Assign(..) => return format!(" SET t += ${ASSIGNED}"),
            Self::Set(name, Some(value)) => format!("SET t.{name} = {value}"),
            Self::Set(name, None) => format!("REMOVE t.{name}"),
            Self::Increment => format!("SET t.{COUNTER} = coalesce(t.{COUNTER}, 0) + 1"),
            Self::AddLabel(label) => format!("SET t:{label}"),
            Self::RemoveLabel(label) => format!("REMOVE t:{label}"),
        };
        format!(" {clause} SET t.{WRITER} = ${OPERATION}")
    }

    pub(crate) fn apply(self, entity: &mut Entity, writer: Id) {
        match self {
            Self::Assign(name, value) => return entity.set(name, Some(value)),
            Self::Set(name, value) => entity.set(name, value),
            Self::Increment => match entity.properties.entry(COUNTER).or_insert(Value::Integer(0)) {
                Value::Integer(count) => *count += 1,
                other => panic!("a counter holds {other}"),
            },
            Self::AddLabel(label) => _ = entity.labels.insert(label),
            Self::RemoveLabel(label) => _ = entity.labels.remove(label),
        }
        entity.set(WRITER, Some(Value::Integer(writer)));
    }
}

impl Statement {
    /// Whether its transaction must end with it: the reference graph cannot go on with the relationships of a deleted node.
    pub(crate) const fn is_last(&self) -> bool {
        matches!(self, Self::Write(Write::Delete { detaches: false, .. }, _))
    }

    pub(crate) fn cypher(&self) -> String {
        match self {
            Self::Read(pattern, projection) => {
                let start = if pattern.has_start() { "n.id, " } else { "" };
                let end = match projection {
                    Projection::Whole => format!("RETURN {start}t"),
                    Projection::WithNumericId => format!("RETURN {start}t, id(t) AS {NUMERIC_ID}"),
                    Projection::Property(name) => format!("RETURN {start}t.{name}"),
                    Projection::Count => "RETURN count(*)".to_owned(),
                    Projection::CountUpTo(limit) => format!("WITH t LIMIT {limit} RETURN count(*)"),
                    Projection::First { name, descends, limit } => {
                        let order = if *descends { " DESC" } else { "" };
                        format!("RETURN t.{name} ORDER BY t.{name}{order} LIMIT {limit}")
                    }
                    Projection::Degree => format!("RETURN {start}t.id, COUNT {{ (t)--() }}"),
                };
                format!("{} {end}", pattern.cypher())
            }
            Self::Search(search) => search.cypher(),
            Self::Labels => "CALL db.labels()".to_owned(),
            Self::Write(write, false) => write.cypher(),
            Self::Write(write @ Write::Delete { .. }, true) => format!("{} RETURN id", write.cypher()),
            Self::Write(write, true) => format!("{} RETURN t", write.cypher()),
        }
    }

    pub(crate) fn run(&self, graph: &mut Graph, operation: Id) -> Result<Output, StillConnected> {
        let before = graph.entities.len();
        let mut rows = match self {
            Self::Read(pattern, projection) => projection.rows(&pattern.find(graph), graph),
            Self::Search(search) => search.rows(graph),
            Self::Labels => {
                let labels: BTreeSet<_> = graph.nodes().flat_map(|node| &node.labels).collect();
                labels.into_iter().map(|label| format!("'{label}'")).collect()
            }
            Self::Write(write, returns) => {
                let written = write.run(graph, operation)?.into_iter().filter(|_| *returns);
                written
                    .map(|id| graph.entities.get(&id).map_or_else(|| id.to_string(), Entity::to_string))
                    .collect()
            }
        };
        rows.sort();
        let count = |entities: usize| i64::try_from(entities).expect("the graph is small");
        Ok(Output { rows, growth: count(graph.entities.len()) - count(before) })
    }
}

impl Projection {
    fn rows(self, bindings: &[Binding], graph: &Graph) -> Vec<String> {
        let each = |cell: &dyn Fn(&Entity) -> String| {
            let start = |binding: &Binding| binding.start.map(|id| format!("{id}, ")).unwrap_or_default();
            bindings.iter().map(|binding| start(binding) + &cell(&graph.entities[&binding.target])).collect()
        };
        match self {
            Self::Whole | Self::WithNumericId => each(&Entity::to_string),
            Self::Property(name) => {
                each(&|entity| entity.properties.get(name).map_or("null".into(), Value::to_string))
            }
            Self::Count => vec![bindings.len().to_string()],
            Self::CountUpTo(limit) => vec![bindings.len().min(limit).to_string()],
            Self::First { name, descends, limit } => {
                let value = |binding: &Binding| graph.entities[&binding.target].properties.get(name).copied();
                let mut values = Vec::from_iter(bindings.iter().map(value));
                values.sort_by_key(|value| (value.is_none(), value.map(Value::rank)));
                if descends {
                    values.reverse();
                }
                let text =
                    |value: Option<Value>| value.map_or("null".into(), |value| value.key().to_string());
                values.into_iter().take(limit).map(text).collect()
            }
            Self::Degree => {
                let any = Hop { direction: Direction::Both, types: Vec::new() };
                each(&|node| format!("{}, {}", node.id(), any.follow(graph, node.id()).count()))
            }
        }
    }
}

/// One statement that commits a `MERGE` and an increment for each id, and the same as separate statements.
pub(crate) fn batches(pattern: &Entity, ids: &[Id]) -> (String, Vec<Statement>) {
    let text = format!(
        "UNWIND {ids:?} AS id CALL {{ WITH id MERGE (t{pattern}) ON CREATE SET t.id = id{} }} IN TRANSACTIONS OF 1 ROWS",
        Change::Increment.cypher()
    );
    let merge = |&id| {
        Statement::Write(
            Write::Merge { pattern: pattern.clone(), id, change: Some(Change::Increment) },
            false,
        )
    };
    (text, ids.iter().map(merge).collect())
}

impl Write {
    fn cypher(&self) -> String {
        let first = |pattern: &Pattern, limit| {
            format!("{} WITH DISTINCT t ORDER BY t.id LIMIT {limit}", pattern.cypher())
        };
        let then = |change: &Option<Change>| change.map(Change::cypher).unwrap_or_default();
        match self {
            Self::Update { pattern, limit, change } => first(pattern, limit) + &change.cypher(),
            Self::Delete { pattern, limit, detaches } => {
                let detach = if *detaches { "DETACH " } else { "" };
                format!("{} WITH t, t.id AS id {detach}DELETE t", first(pattern, limit))
            }
            Self::Create { nodes, relationships, change } => {
                let link =
                    |at: usize| relationships.get(at).map_or(", ".into(), |link| format!("-[{link}]->"));
                let others = nodes[1..].iter().enumerate().map(|(at, node)| format!("{}({node})", link(at)));
                format!("CREATE (t{}){}{}", nodes[0], join(others, ""), then(change))
            }
            Self::Merge { pattern, id, change } => {
                format!("MERGE (t{pattern}) ON CREATE SET t.id = {id}{}", then(change))
            }
            Self::Link { from, to, relationship, merges } => {
                let (from, to) = (from.cypher("n"), to.cypher("m"));
                let ends =
                    format!("{from} WITH n ORDER BY n.id LIMIT 1 {to} WITH n, m ORDER BY m.id LIMIT 1");
                if !merges {
                    return format!("{ends} CREATE (n)-[t{relationship}]->(m)");
                }
                let properties = Entity { labels: BTreeSet::new(), ..relationship.clone() };
                format!(
                    "{ends} MERGE (n)-[t:{}]->(m) ON CREATE SET t += {properties}",
                    join(&relationship.labels, "")
                )
            }
        }
    }

    /// Returns what `t` is bound to.
    fn run(&self, graph: &mut Graph, operation: Id) -> Result<Vec<Id>, StillConnected> {
        let first = |pattern: &Pattern, graph: &Graph, limit: usize| -> Vec<Id> {
            let targets: BTreeSet<Id> = pattern.find(graph).iter().map(|binding| binding.target).collect();
            targets.into_iter().take(limit).collect()
        };
        let (targets, change) = match self {
            Self::Update { pattern, limit, change } => (first(pattern, graph, *limit), Some(*change)),
            Self::Delete { pattern, limit, detaches } => {
                let targets = first(pattern, graph, *limit);
                if !detaches && graph.ends.values().flatten().any(|end| targets.contains(end)) {
                    return Err(StillConnected);
                }
                for target in &targets {
                    graph.delete(*target);
                }
                (targets, None)
            }
            Self::Create { nodes, relationships, change } => {
                for node in nodes {
                    graph.create_node(node.clone());
                }
                for (relationship, ends) in relationships.iter().zip(nodes.windows(2)) {
                    graph.create_relationship(relationship.clone(), [ends[0].id(), ends[1].id()]);
                }
                (vec![nodes[0].id()], *change)
            }
            Self::Merge { pattern, id, change } => {
                let selector = Selector::Like(pattern.clone());
                if selector.find(graph).is_empty() {
                    graph.create_node(pattern.clone().with(ID, Value::Integer(*id)));
                }
                (selector.find(graph), *change)
            }
            Self::Link { from, to, relationship, merges } => {
                let [Some(start), Some(end)] = [from, to].map(|end| end.find(graph).into_iter().min()) else {
                    return Ok(Vec::new());
                };
                let hop =
                    Hop { direction: Direction::Out, types: relationship.labels.iter().copied().collect() };
                let found: Vec<Id> =
                    hop.follow(graph, start).filter(|(_, far)| *far == end).map(|(id, _)| id).collect();
                if *merges && !found.is_empty() {
                    return Ok(found);
                }
                graph.create_relationship(relationship.clone(), [start, end]);
                (vec![relationship.id()], None)
            }
        };
        if let Some(change) = change {
            for target in &targets {
                change.apply(graph.entities.get_mut(target).expect("it was just found"), operation);
            }
        }
        Ok(targets)
    }
}
