//! Draws statements and single writes.
//!
//! An anomaly needs one transaction to change exactly what another has read. So clients share a *focus* for a few operations,
//! which fixes most of their choices: the same label, value, node and access path.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{
    graph::{Constraint, Entity, ID, Id, Name, Value},
    pattern::{Direction, Element, Hop, Pattern, Selector},
    search::{self, Search, VECTOR, VectorIndex},
    single::SingleWrite,
    statement::{self, Change, Projection, Statement, Write},
};

const LABELS: [Name; 3] = ["A", "B", "C"];
/// One is a prefix of the other.
const TYPES: [Name; 2] = ["R", "RS"];
const NAMES: [Name; 2] = ["x", "y"];
const VALUES: [Value; 5] =
    [Value::Integer(0), Value::Integer(1), Value::Integer(2), Value::Text(1), Value::List(1)];
/// The label of scripted races, which no drawn statement names.
pub(crate) const RACE_LABEL: Name = "D";
/// One for each label, and the last for races.
pub(crate) const CONSTRAINTS: [Constraint; 4] = [
    Constraint::Unique("A", &["x"]),
    Constraint::Unique("B", &NAMES),
    Constraint::NotNull("C", "x"),
    Constraint::Unique(RACE_LABEL, &["x"]),
];
/// The number of nodes, and of relationships, that the graph hovers around.
const SIZE: u64 = 9;
/// Odd, so that first ids have both parities.
const IDS_PER_OPERATION: Id = 101;

/// Entities that exist or recently did, with their element ids.
#[derive(Clone, Debug, Default)]
pub(crate) struct Known {
    pub(crate) nodes: BTreeMap<Id, String>,
    pub(crate) relationships: BTreeMap<Id, String>,
}

/// What the operations of a focus are mostly about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Theme {
    Nodes,
    Relationships,
    Constraints,
    /// Nodes by element id, which allows one-phase commits.
    Elements,
}

/// Draws the parts of one operation.
pub(crate) struct Generator<R> {
    /// Returns a number below its argument.
    random: R,
    focus: u64,
    next_id: Id,
    pub(crate) known: Known,
}

impl<R: FnMut(u64) -> u64> Generator<R> {
    pub(crate) fn new(random: R, focus: u64, operation: Id, known: Known) -> Self {
        Self { random, focus, next_id: operation * IDS_PER_OPERATION, known }
    }

    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        (self.random)(bound)
    }

    pub(crate) fn one_in(&mut self, cases: u64) -> bool {
        self.below(cases) == cases - 1
    }

    fn any<T: Copy>(&mut self, list: &[T]) -> T {
        list[self.below(list.len() as u64) as usize]
    }

    /// The focus's bits for a topic, two times in three.
    fn bits(&mut self, topic: &str) -> u64 {
        if self.one_in(3) { self.below(1 << 16) } else { xxh3_64_with_seed(topic.as_bytes(), self.focus) }
    }

    fn focused<T: Copy>(&mut self, topic: &str, list: &[T]) -> T {
        list[(self.bits(topic) % list.len() as u64) as usize]
    }

    pub(crate) fn theme(&self) -> Theme {
        use Theme::{Constraints, Elements, Nodes, Relationships};
        [Nodes, Nodes, Relationships, Relationships, Relationships, Constraints, Constraints, Elements]
            [self.focus as usize % 8]
    }

    fn label(&mut self) -> Name {
        LABELS[self.constraint()]
    }

    /// The index of a label, and of its constraint.
    pub(crate) fn constraint(&mut self) -> usize {
        self.focused("label", &[0, 0, 1, 2])
    }

    fn name(&mut self) -> Name {
        if self.theme() == Theme::Constraints {
            self.any(&["x", "x", "x", "y"])
        } else {
            self.focused("name", &NAMES)
        }
    }

    fn value(&mut self, name: Name) -> Value {
        // Indexes keep the rows of old values, so only a new one is absent from them.
        let (new, old) = (Value::Integer(self.focus.cast_signed()), self.focused(name, &VALUES));
        match self.focused("novelty", &[old, old, new]) {
            Value::Integer(number) if self.one_in(6) => Value::Float(number),
            value => value,
        }
    }

    fn with_value(&mut self, entity: Entity) -> Entity {
        let name = self.name();
        entity.with(name, self.value(name))
    }

    fn with_values(&mut self, entity: Entity) -> Entity {
        NAMES.into_iter().fold(entity, |entity, name| entity.with(name, self.value(name)))
    }

    fn id(&mut self) -> Id {
        self.next_id += 1;
        self.next_id
    }

    /// A node that no other statement is aimed at.
    pub(crate) fn plain_node(&mut self) -> Entity {
        Entity::default().with(ID, Value::Integer(self.id()))
    }

    pub(crate) fn new_node(&mut self) -> Entity {
        let mut node = self.plain_node();
        node.labels.extend([self.label(), self.any(&LABELS)].into_iter().take(self.any(&[1, 1, 1, 2, 2, 0])));
        if self.one_in(3) { self.with_value(node) } else { self.with_values(node) }
    }

    pub(crate) fn new_relationship(&mut self) -> Entity {
        Entity::labelled(self.focused("type", &TYPES)).with(ID, Value::Integer(self.id()))
    }

    /// Rendezvous hashing: clients that know slightly different entities still choose the same one.
    fn choose(among: &BTreeMap<Id, String>, bits: u64) -> Option<Element> {
        let (&id, cid) = among.iter().min_by_key(|(id, _)| xxh3_64_with_seed(&id.to_le_bytes(), bits))?;
        Some(Element { id, cid: cid.clone() })
    }

    /// Mostly the first of the focus's two nodes.
    pub(crate) fn node(&mut self) -> Option<Element> {
        let topic = self.any(&["node", "node", "other node"]);
        let bits = self.bits(topic);
        Self::choose(&self.known.nodes, bits)
    }

    fn relationship(&mut self) -> Option<Element> {
        let bits = self.bits("relationship");
        Self::choose(&self.known.relationships, bits)
    }

    fn elements(&mut self) -> Selector {
        Selector::Elements((0..self.any(&[1, 1, 1, 3])).filter_map(|_| self.node()).collect())
    }

    fn selector(&mut self) -> Selector {
        let is_by_element = match self.theme() {
            Theme::Elements => true,
            Theme::Relationships => !self.one_in(4),
            Theme::Nodes | Theme::Constraints => self.one_in(4),
        };
        if is_by_element {
            return self.elements();
        }
        let (label, name) = (self.label(), self.name());
        Selector::Like(match self.below(12) {
            0..3 => self.with_value(Entity::labelled(label)),
            3 => self.with_values(Entity::labelled(label)),
            4 => self.with_value(Entity::default()),
            5 | 6 => Entity::labelled(label),
            7 => Entity { labels: [label, self.any(&LABELS)].into(), ..Entity::default() },
            8 => Entity::default(),
            9 => return Selector::Parity(label, self.any(&[0, 1])),
            _ => {
                return Selector::AnyOf(
                    label,
                    name,
                    vec![self.any(&VALUES), self.value(name), self.any(&VALUES)],
                );
            }
        })
    }

    fn hop(&mut self) -> Hop {
        let types = match self.below(4) {
            0 => Vec::new(),
            1 => vec![TYPES[1], TYPES[0]],
            _ => vec![self.focused("type", &TYPES)],
        };
        Hop {
            direction: self.any(&[
                Direction::Out,
                Direction::Out,
                Direction::In,
                Direction::In,
                Direction::Both,
            ]),
            types,
        }
    }

    fn is_about_relationships(&mut self) -> bool {
        (self.theme() == Theme::Relationships) != self.one_in(8)
    }

    fn relationships(&mut self) -> Pattern {
        match self.focused("access path", &[0, 1, 2, 2]) {
            0 => Pattern::RelationshipScan(self.hop()),
            1 => Pattern::RelationshipElements(
                (0..self.any(&[1, 1, 3])).filter_map(|_| self.relationship()).collect(),
            ),
            _ => Pattern::Relationships(self.selector(), self.hop()),
        }
    }

    pub(crate) fn read(&mut self) -> Statement {
        let pattern = match (self.is_about_relationships(), self.below(8)) {
            (false, _) => Pattern::Nodes(self.selector()),
            (true, 0..5) => self.relationships(),
            (true, 5) => Pattern::Neighbours(self.selector(), self.hop(), Entity::default()),
            (true, 6) => Pattern::Neighbours(self.selector(), self.hop(), Entity::labelled(self.label())),
            (true, _) => Pattern::Paths(self.selector(), self.hop()),
        };
        let projection = match self.below(10) {
            0..7 => Projection::Whole,
            7 => Projection::Property(self.name()),
            8 => Projection::Count,
            _ => Projection::CountUpTo(self.any(&[1, 2])),
        };
        Statement::Read(pattern, projection)
    }

    pub(crate) fn search(&mut self) -> Statement {
        let index = self.focused("vector index", &VectorIndex::ALL);
        Statement::Search(Search { index, count: self.any(&[1, 2, search::ALL, search::ALL]) })
    }

    /// Sets or removes the vectors of some entities that an index covers.
    pub(crate) fn vector_write(&mut self) -> Statement {
        let pattern = match self.focused("vector index", &VectorIndex::ALL) {
            VectorIndex::Nodes(label) => Pattern::Nodes(Selector::Parity(label, self.any(&[0, 1]))),
            VectorIndex::Relationships(kind) => {
                Pattern::RelationshipScan(Hop { direction: Direction::Out, types: vec![kind] })
            }
        };
        let change = Change::Set(VECTOR, (!self.one_in(3)).then(|| Value::List(self.below(9).cast_signed())));
        Statement::Write(Write::Update { pattern, limit: self.any(&[1, 2, 5]), change }, true)
    }

    /// Reads of the whole graph by different access paths. The first two return all nodes and all relationships.
    pub(crate) fn audit(&self) -> Vec<Statement> {
        let all = || Selector::Like(Entity::default());
        let hop = |direction| Hop { direction, types: Vec::new() };
        let elements = |known: &BTreeMap<Id, String>| {
            known.iter().map(|(&id, cid)| Element { id, cid: cid.clone() }).collect()
        };
        let nodes = || Selector::Elements(elements(&self.known.nodes));
        let mut patterns = vec![
            Pattern::Nodes(all()),
            Pattern::RelationshipScan(hop(Direction::Out)),
            Pattern::Nodes(nodes()),
            Pattern::RelationshipElements(elements(&self.known.relationships)),
        ];
        patterns.extend(
            [Direction::Out, Direction::In, Direction::Both]
                .map(|way| Pattern::Relationships(nodes(), hop(way))),
        );
        for label in LABELS {
            patterns.push(Pattern::Nodes(Selector::Like(Entity::labelled(label))));
            patterns.extend(NAMES.map(|name| Pattern::Nodes(Selector::AnyOf(label, name, VALUES.to_vec()))));
        }
        patterns
            .into_iter()
            .map(|pattern| Statement::Read(pattern, Projection::Whole))
            .chain([Statement::Labels])
            .collect()
    }

    fn set(&mut self) -> Change {
        let name = self.name();
        Change::Set(name, (!self.one_in(6)).then(|| self.value(name)))
    }

    fn change(&mut self) -> Change {
        match self.below(8) {
            0..4 => self.set(),
            4 => Change::Increment,
            5 => Change::RemoveLabel(self.label()),
            _ => Change::AddLabel(self.label()),
        }
    }

    /// Whether to create rather than delete, given how many there are.
    fn grows(&mut self, count: usize) -> bool {
        SIZE / 2 + self.below(SIZE + 1) > count as u64
    }

    pub(crate) fn create(&mut self, nodes: usize) -> Write {
        Write::Create {
            nodes: (0..nodes).map(|_| self.new_node()).collect(),
            relationships: (0..self.below(nodes as u64)).map(|_| self.new_relationship()).collect(),
            change: self.one_in(3).then(|| self.change()),
        }
    }

    /// A write that reads nothing and meets no lock.
    pub(crate) fn blind_write(&mut self, nodes: usize) -> Write {
        Write::Create {
            nodes: (0..nodes).map(|_| self.plain_node()).collect(),
            relationships: Vec::new(),
            change: None,
        }
    }

    /// A write outside the focus, so that only validation protects the transaction's reads.
    pub(crate) fn unrelated_write(&mut self) -> Write {
        let bits = self.below(1 << 16);
        match Self::choose(&self.known.nodes, bits).filter(|_| !self.one_in(8)) {
            Some(node) => Write::Update {
                pattern: Pattern::Nodes(Selector::Elements(vec![node])),
                limit: 1,
                change: Change::Increment,
            },
            None => self.blind_write(1),
        }
    }

    pub(crate) fn write(&mut self) -> Write {
        let limit = self.any(&[1, 1, 2, 3]);
        if self.is_about_relationships() && !self.one_in(5) {
            return if self.one_in(3) {
                Write::Update { pattern: self.relationships(), limit, change: self.set() }
            } else if self.grows(self.known.relationships.len()) {
                let (from, to) = (self.selector(), self.selector());
                Write::Link { from, to, relationship: self.new_relationship(), merges: self.one_in(3) }
            } else {
                Write::Delete { pattern: self.relationships(), limit, detaches: true }
            };
        }
        if self.one_in(2) {
            Write::Update { pattern: Pattern::Nodes(self.selector()), limit, change: self.change() }
        } else if !self.grows(self.known.nodes.len()) {
            Write::Delete { pattern: Pattern::Nodes(self.selector()), limit, detaches: !self.one_in(3) }
        } else if self.one_in(3) {
            Write::Merge {
                pattern: self.merged(),
                id: self.id(),
                change: self.one_in(2).then(|| self.change()),
            }
        } else {
            self.create(limit)
        }
    }

    fn merged(&mut self) -> Entity {
        let label = self.label();
        self.with_value(Entity::labelled(label))
    }

    pub(crate) fn batches(&mut self) -> (String, Vec<Statement>) {
        statement::batches(&self.merged(), &[self.id(), self.id(), self.id()])
    }

    /// `own` is the node that only this client creates, again and again.
    pub(crate) fn single_write(&mut self, own: &Entity) -> Option<SingleWrite> {
        Some(if self.one_in(6) {
            SingleWrite::CreateNode(own.clone())
        } else if self.is_about_relationships() && !self.one_in(3) {
            match self.below(4) {
                0 => SingleWrite::UpdateRelationship(self.relationship()?, self.set()),
                1 => SingleWrite::DeleteRelationship(self.relationship()?),
                _ => SingleWrite::CreateRelationship(self.new_relationship(), [self.node()?, self.node()?]),
            }
        } else {
            match self.below(6) {
                0 | 1 => SingleWrite::UpdateNode(self.node()?, self.set()),
                2 => SingleWrite::UpdateNode(self.node()?, Change::AddLabel(self.label())),
                _ if self.theme() == Theme::Constraints || self.grows(self.known.nodes.len()) => {
                    SingleWrite::CreateNode(self.new_node())
                }
                _ => SingleWrite::DeleteNode(self.node()?),
            }
        })
    }
}
