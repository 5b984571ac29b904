//! Draws statements and single writes.
//!
//! An anomaly needs one transaction to change exactly what another has read. So clients share a *focus* for a few operations,
//! which fixes most of their choices: the same label, value, node and access path. Each run also leaves out some alternatives of
//! some choices altogether (swarm testing), which makes the others more frequent.

mod follow_up;

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{
    graph::{Constraint, Entity, ID, Id, Name, Value},
    pattern::{Bounds, Direction, Element, Hop, Pattern, Selector},
    search::{self, Search, SearchIndex, TEXT, VECTOR},
    single::SingleWrite,
    statement::{self, Change, Projection, Statement, Write},
};

pub(crate) const LABELS: [Name; 3] = ["A", "B", "C"];
/// One is a prefix of the other.
pub(super) const TYPES: [Name; 2] = ["R", "RS"];
const NAMES: [Name; 2] = ["x", "y"];
const VALUES: [Value; 6] =
    [Value::Integer(0), Value::Integer(1), Value::Integer(2), Value::Text(1), Value::List(1), Value::Half(1)];
/// One for each label, and then for each type.
pub(crate) const CONSTRAINTS: [Constraint; 5] = [
    Constraint::Unique("A", &["x"]),
    Constraint::Unique("B", &NAMES),
    Constraint::NotNull("C", "x"),
    Constraint::Unique("R", &["x"]),
    Constraint::NotNull("RS", "x"),
];
/// The number of nodes, and of relationships, that a run's graph hovers around.
const SIZES: [u64; 4] = [9, 3, 3, 5];
/// Odd, so that first ids have both parities.
const IDS_PER_OPERATION: Id = 101;

/// Entities that exist or recently did, with their element ids.
#[derive(Clone, Debug, Default)]
pub(crate) struct Known {
    pub(crate) nodes: BTreeMap<Id, String>,
    pub(crate) relationships: BTreeMap<Id, String>,
    /// What `id()` has returned.
    pub(crate) numeric_ids: BTreeMap<Id, i64>,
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

impl Theme {
    const WEIGHTED: [Self; 6] = {
        use Theme::{Elements, Nodes, Relationships};
        [Nodes, Nodes, Relationships, Relationships, Relationships, Elements]
    };
    const WITH_CONSTRAINTS: [Self; 4] =
        [Self::Constraints, Self::Constraints, Self::Constraints, Self::Nodes];
}

/// What the statements of a run may use.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Repertoire {
    /// Decides which alternatives this run has. Zero: all.
    pub(crate) swarm: u64,
    pub(crate) has_constraints: bool,
    /// The constraints are those of the types.
    pub(crate) constrains_relationships: bool,
    pub(crate) has_numeric_ids: bool,
    /// The focus is always on the first label.
    pub(crate) has_one_label: bool,
}

/// Draws the parts of one operation.
pub(crate) struct Generator<R> {
    /// Returns a number below its argument.
    random: R,
    repertoire: Repertoire,
    focus: u64,
    next_id: Id,
    pub(crate) known: Known,
}

impl<R: FnMut(u64) -> u64> Generator<R> {
    pub(crate) fn new(random: R, repertoire: Repertoire, focus: u64, operation: Id, known: Known) -> Self {
        Self { random, repertoire, focus, next_id: operation * IDS_PER_OPERATION, known }
    }

    /// Whether this run has an alternative. It has all alternatives of a third of the topics, and half of the others'.
    fn allows(&self, topic: &str, alternative: u64) -> bool {
        let key = xxh3_64_with_seed(topic.as_bytes(), self.repertoire.swarm);
        self.repertoire.swarm == 0
            || key.is_multiple_of(3)
            || xxh3_64_with_seed(&alternative.to_le_bytes(), key) & 1 == 0
    }

    /// The place of one of this run's alternatives, by their weights.
    pub(crate) fn alternative(&mut self, topic: &str, weights: &[u64]) -> usize {
        let mut allowed: Vec<_> = (0..weights.len()).filter(|at| self.allows(topic, *at as u64)).collect();
        if allowed.is_empty() {
            allowed.extend(0..weights.len());
        }
        let mut drawn = self.below(allowed.iter().map(|at| weights[*at]).sum());
        let is_drawn = |at: &usize| drawn.checked_sub(weights[*at]).map(|rest| drawn = rest).is_none();
        allowed.into_iter().find(is_drawn).expect("it is below the sum of the weights")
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
        let themes: &[_] =
            if self.repertoire.has_constraints { &Theme::WITH_CONSTRAINTS } else { &Theme::WEIGHTED };
        let in_turn = themes.iter().copied().cycle().skip(self.focus as usize % themes.len());
        let is_allowed = |theme: &Theme| *theme == Theme::Constraints || self.allows("theme", *theme as u64);
        in_turn.take(themes.len()).find(is_allowed).unwrap_or(Theme::Nodes)
    }

    fn label(&mut self) -> Name {
        LABELS[self.constraint()]
    }

    /// The index of a label, and of its constraint.
    pub(crate) fn constraint(&mut self) -> usize {
        let lists: [&[usize]; 4] = [&[0, 0, 1, 2], &[0], &[0, 1], &[1, 2]];
        let list = if self.repertoire.has_one_label { 1 } else { (self.repertoire.swarm >> 8) as usize };
        self.focused("label", lists[list % lists.len()])
    }

    /// The index of a constraint to create or drop.
    pub(crate) fn schema_constraint(&mut self) -> usize {
        match self.repertoire.constrains_relationships {
            true => LABELS.len() + self.focused("type", &[0, 1]),
            false => self.constraint(),
        }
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
        // The first operations have none, so that plans are made without them.
        let has_large = self.focus.is_multiple_of(8) && self.next_id > 5 * IDS_PER_OPERATION;
        let is_large = has_large && !self.repertoire.has_constraints && self.one_in(2);
        match self.focused("novelty", &[old, old, new]) {
            _ if is_large => Value::Large,
            Value::Integer(number) if self.one_in(4) => Value::Float(number),
            value => value,
        }
    }

    fn bounds(&mut self) -> Bounds {
        let low = self.any(&[0, 0, 1, 2]);
        self.focused(
            "bounds",
            &[Bounds::AtLeast(low), Bounds::AtLeast(low), Bounds::Between(low, low + 1), Bounds::Prefix(1)],
        )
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
        let plain = Entity::labelled(self.focused("type", &TYPES)).with(ID, Value::Integer(self.id()));
        if self.repertoire.constrains_relationships || self.one_in(2) {
            self.with_value(plain)
        } else {
            plain
        }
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
        let nodes = Vec::from_iter((0..self.any(&[1, 1, 1, 3])).filter_map(|_| self.node()));
        self.numeric_ids(&nodes).map_or(Selector::Elements(nodes), Selector::NumericIds)
    }

    /// Mostly, if the ids of all are known.
    fn numeric_ids(&mut self, elements: &[Element]) -> Option<Vec<(Id, i64)>> {
        let ids =
            elements.iter().map(|element| Some((element.id, *self.known.numeric_ids.get(&element.id)?)));
        ids.collect::<Option<Vec<_>>>().filter(|ids| !ids.is_empty() && !self.one_in(4))
    }

    fn whole(&self) -> Projection {
        if self.repertoire.has_numeric_ids { Projection::WithNumericId } else { Projection::Whole }
    }

    fn selector(&mut self) -> Selector {
        let is_by_element = match self.theme() {
            Theme::Elements => true,
            Theme::Relationships => self.one_in(2),
            Theme::Nodes | Theme::Constraints => self.one_in(4),
        };
        if is_by_element {
            return self.elements();
        }
        let (label, name) = (self.label(), self.name());
        Selector::Like(match self.alternative("selector", &[3, 1, 1, 2, 1, 1, 1, 3, 2]) {
            0 => self.with_value(Entity::labelled(label)),
            1 => self.with_values(Entity::labelled(label)),
            2 => self.with_value(Entity::default()),
            3 => Entity::labelled(label),
            4 => Entity { labels: [label, self.any(&LABELS)].into(), ..Entity::default() },
            5 => Entity::default(),
            6 => return Selector::Parity(label, self.any(&[0, 1])),
            7 => return Selector::Within(label, name, self.bounds()),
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
        let constrained = self.repertoire.constrains_relationships.then_some(Theme::Constraints);
        [Some(Theme::Relationships), constrained].contains(&Some(self.theme())) != self.one_in(8)
    }

    fn relationships(&mut self) -> Pattern {
        match self.focused("access path", &[0, 1, 2, 2, 3, 4, 5]) {
            0 => Pattern::RelationshipScan(self.hop()),
            1 => {
                let named = Vec::from_iter((0..self.any(&[1, 1, 3])).filter_map(|_| self.relationship()));
                let by_id = self.numeric_ids(&named);
                by_id.map_or(Pattern::RelationshipElements(named), Pattern::RelationshipNumericIds)
            }
            3 => {
                let kind = self.focused("type", &TYPES);
                Pattern::RelationshipSeek(self.with_value(Entity::labelled(kind)))
            }
            4 => Pattern::RelationshipsWithin(self.focused("type", &TYPES), self.name(), self.bounds()),
            5 => Pattern::Between(self.elements(), self.hop(), self.elements()),
            _ => Pattern::Relationships(self.selector(), self.hop()),
        }
    }

    pub(crate) fn read(&mut self) -> Statement {
        if self.theme() == Theme::Nodes && self.alternative("order", &[3, 1]) == 1 {
            return self.ordered_read();
        }
        let pattern = match (self.is_about_relationships(), self.alternative("traversal", &[4, 1, 2, 1, 1])) {
            (false, _) => Pattern::Nodes(self.selector()),
            (true, 0) => self.relationships(),
            (true, 1) => Pattern::Neighbours(self.selector(), self.hop(), Entity::default()),
            (true, 2) => Pattern::Neighbours(self.selector(), self.hop(), Entity::labelled(self.label())),
            (true, 3) => Pattern::Neighbours(self.selector(), self.hop(), self.merged()),
            (true, _) => Pattern::Paths(self.selector(), self.hop()),
        };
        self.read_of(pattern)
    }

    /// A read that a sorted index can serve, and that its limit may end.
    fn ordered_read(&mut self) -> Statement {
        let (label, name) = (self.label(), self.name());
        let nodes = match self.one_in(2) {
            true => Selector::Like(Entity::labelled(label)),
            false => Selector::Within(label, name, Bounds::AtLeast(self.any(&[0, 0, 1]))),
        };
        Statement::Read(Pattern::Nodes(nodes), self.first(name))
    }

    fn first(&mut self, name: Name) -> Projection {
        Projection::First { name, descends: self.one_in(3), limit: self.any(&[1, 2, 9]) }
    }

    /// A read of some nodes' relationships.
    pub(crate) fn read_around(&mut self, nodes: Selector) -> Statement {
        let direction = self.any(&[Direction::Out, Direction::Both]);
        self.read_of(Pattern::Relationships(nodes, Hop { direction, types: Vec::new() }))
    }

    fn read_of(&mut self, pattern: Pattern) -> Statement {
        let projection = match self.alternative("projection", &[5, 4, 2, 1, 1, 1]) {
            0 => self.whole(),
            1 => Projection::Property(self.name()),
            2 => Projection::Count,
            4 => {
                let name = self.name();
                self.first(name)
            }
            5 if matches!(pattern, Pattern::Nodes(_)) => Projection::Degree,
            _ => Projection::CountUpTo(self.any(&[1, 2])),
        };
        Statement::Read(pattern, projection)
    }

    pub(crate) fn search_index(&mut self) -> SearchIndex {
        self.focused("search index", &SearchIndex::ALL)
    }

    pub(crate) fn search(&mut self) -> Statement {
        let (index, count) = (self.search_index(), self.any(&[1, 2, search::ALL, search::ALL]));
        // One word, or two different ones.
        Statement::Search(Search { index, count, words: self.any(&[1, 2, 3, 5, 9]) })
    }

    /// Sets or removes the indexed values of some entities.
    pub(crate) fn indexed_write(&mut self, index: SearchIndex) -> Statement {
        let (parity, number) = (self.any(&[0, 1]), self.below(40).cast_signed());
        let nodes = |label| Pattern::Nodes(Selector::Parity(label, parity));
        let (pattern, name, value) = match index {
            SearchIndex::NodeVectors(label) => (nodes(label), VECTOR, Value::List(number % 9)),
            SearchIndex::RelationshipVectors(kind) => {
                let hop = Hop { direction: Direction::Out, types: vec![kind] };
                (Pattern::RelationshipScan(hop), VECTOR, Value::List(number % 9))
            }
            SearchIndex::NodeTexts(label) => (nodes(label), TEXT, Value::Words(1 + number)),
        };
        let change = Change::Set(name, (!self.one_in(4)).then_some(value));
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
        // The projection keeps these counts.
        let typed = |kind| Hop { direction: Direction::Out, types: vec![kind] };
        let labelled = |label| Selector::Like(Entity::labelled(label));
        let counted = [
            Pattern::Nodes(labelled(LABELS[0])),
            Pattern::RelationshipScan(typed(TYPES[0])),
            Pattern::Relationships(labelled(LABELS[0]), typed(TYPES[0])),
            Pattern::Relationships(labelled(LABELS[1]), hop(Direction::In)),
        ];
        let listed = patterns.into_iter().map(|pattern| Statement::Read(pattern, self.whole()));
        let counted = counted.map(|pattern| Statement::Read(pattern, Projection::Count));
        listed.chain(counted).chain([Statement::Labels]).collect()
    }

    fn set(&mut self) -> Change {
        let name = self.name();
        Change::Set(name, (!self.one_in(6)).then(|| self.value(name)))
    }

    fn change(&mut self) -> Change {
        match self.alternative("change", &[4, 1, 1, 2, 3]) {
            0 => self.set(),
            1 => Change::Increment,
            2 => Change::RemoveLabel(self.label()),
            3 => Change::AddLabel(self.label()),
            _ => {
                let name = self.name();
                Change::Assign(name, self.value(name))
            }
        }
    }

    /// Whether to create rather than delete, given how many there are.
    fn grows(&mut self, count: usize) -> bool {
        let size = SIZES[self.repertoire.swarm as usize % SIZES.len()];
        size / 2 + self.below(size + 1) > count as u64
    }

    pub(crate) fn create(&mut self, nodes: usize) -> Write {
        Write::Create {
            nodes: (0..nodes).map(|_| self.new_node()).collect(),
            relationships: (0..self.below(nodes as u64)).map(|_| self.new_relationship()).collect(),
            change: self.one_in(3).then(|| self.change()),
        }
    }

    /// A node that a constraint covers, with one value in all its properties.
    pub(crate) fn constrained_node(&mut self, constraint: usize, value: Value) -> Entity {
        Entity { labels: [LABELS[constraint]].into(), ..self.plain_node().with("x", value).with("y", value) }
    }

    /// A write that deletes all that a constraint on nodes covers, and one that breaks it in several partitions.
    pub(crate) fn violation(&mut self, constraint: usize) -> Option<[Write; 2]> {
        let (label, value) = (Entity::labelled(LABELS.get(constraint)?), Value::Integer(0));
        let like = match CONSTRAINTS[constraint] {
            Constraint::Unique(..) => label.clone().with("x", value).with("y", value),
            Constraint::NotNull(..) => label.clone(),
        };
        let nodes = (0..3).map(|_| like.clone().with(ID, Value::Integer(self.id()))).collect();
        Some([
            Write::Delete { pattern: Pattern::Nodes(Selector::Like(label)), limit: 100, detaches: true },
            Write::Create { nodes, relationships: Vec::new(), change: None },
        ])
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

    /// Gives a known node a value that it may have already.
    pub(crate) fn assignment(&mut self) -> Write {
        let (node, name) = (Selector::Elements(Vec::from_iter(self.node())), self.name());
        Write::Update {
            pattern: Pattern::Nodes(node),
            limit: 1,
            change: Change::Assign(name, self.value(name)),
        }
    }

    /// Moves a value from the node that has it to a new one, as for a unique key. The read finds its holder.
    pub(crate) fn handover(&mut self) -> [Statement; 3] {
        let holder = Entity::labelled(self.label()).with(NAMES[0], VALUES[0]);
        let pattern = Pattern::Nodes(Selector::Like(holder.clone()));
        let nodes = vec![holder.with(ID, Value::Integer(self.id()))];
        [
            Statement::Write(Write::Delete { pattern: pattern.clone(), limit: 1, detaches: true }, false),
            Statement::Write(Write::Create { nodes, relationships: Vec::new(), change: None }, false),
            self.read_of(pattern),
        ]
    }

    /// A relationship between known nodes.
    pub(crate) fn connect(&mut self) -> Option<Write> {
        let [from, to] = [self.node()?, self.node()?].map(|end| Selector::Elements(vec![end]));
        Some(Write::Link { from, to, relationship: self.new_relationship(), merges: false })
    }

    /// A change of the focus's node or of its relationships, which is cheap and invalidates what others read.
    pub(crate) fn point_write(&mut self) -> Write {
        if self.theme() == Theme::Relationships
            && self.grows(self.known.relationships.len())
            && let Some(link) = self.connect()
        {
            return link;
        }
        match self.node().filter(|_| self.known.nodes.len() > 1) {
            Some(node) => Write::Update {
                pattern: Pattern::Nodes(Selector::Elements(vec![node])),
                limit: 1,
                change: self.change(),
            },
            None => self.create(1),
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
