//! Statements that follow from an earlier one: reads of what it has written, and writes that change what it has read.

use super::{Generator, TYPES, VALUES};
use crate::serial::{
    graph::{Entity, ID, Value},
    pattern::{Direction, Hop, Pattern, Selector},
    statement::{Change, Projection, Statement, Write},
};

impl<R: FnMut(u64) -> u64> Generator<R> {
    /// A write that probably changes a statement's result.
    pub(crate) fn write_against(&mut self, statement: &Statement) -> Statement {
        let (pattern, change) = match statement {
            Statement::Read(pattern, Projection::Property(name) | Projection::First { name, .. }) => {
                (pattern.clone(), Change::Set(name, Some(self.any(&VALUES))))
            }
            Statement::Read(pattern, _) => (pattern.clone(), self.set()),
            Statement::Write(write, _) => (self.affected_by(write), self.set()),
            Statement::Search(search) => return self.indexed_write(search.index),
            Statement::Labels => (Pattern::Nodes(self.selector()), self.change()),
        };
        let write = match (self.below(8), pattern) {
            (0 | 1, pattern) => Write::Update { pattern, limit: 1, change },
            (2, pattern) => Write::Delete { pattern, limit: 1, detaches: true },
            (_, Pattern::Nodes(selector)) => self.write_across(selector),
            (
                3,
                Pattern::Relationships(from, _) | Pattern::Neighbours(from, ..) | Pattern::Paths(from, _),
            ) => self.write_across(from),
            (4, Pattern::Neighbours(from, hop, like)) => {
                let change = self.change_of(&like);
                Write::Update { pattern: Pattern::Neighbours(from, hop, Entity::default()), limit: 3, change }
            }
            (4, Pattern::Paths(from, hop)) => {
                Write::Delete { pattern: Pattern::Relationships(from, hop), limit: 1, detaches: true }
            }
            (
                _,
                Pattern::Relationships(from, hop)
                | Pattern::Neighbours(from, hop, _)
                | Pattern::Paths(from, hop),
            ) => {
                let to = self.elements();
                self.link(from, &hop, to)
            }
            (3..6, Pattern::RelationshipSeek(like)) => self.link_like(like),
            (3..6, Pattern::RelationshipsWithin(kind, name, bounds)) => {
                self.link_like(Entity::labelled(kind).with(name, bounds.example()))
            }
            (_, Pattern::Between(from, hop, to)) => self.link(from, &hop, to),
            (_, Pattern::RelationshipScan(hop)) => {
                let (from, to) = (self.elements(), self.elements());
                self.link(from, &hop, to)
            }
            (_, pattern) => Write::Update { pattern, limit: 1, change },
        };
        Statement::Write(write, self.one_in(2))
    }

    /// Moves a node into a selector's result, or out of it.
    fn write_across(&mut self, selector: Selector) -> Write {
        let like = match &selector {
            Selector::Like(like) => like.clone(),
            Selector::AnyOf(label, name, values) => Entity::labelled(label).with(name, self.any(values)),
            Selector::Within(label, name, bounds) => Entity::labelled(label).with(name, bounds.example()),
            Selector::Parity(label, _) => Entity::labelled(label),
            Selector::Elements(_) | Selector::NumericIds(_) => {
                return Write::Update { pattern: Pattern::Nodes(selector), limit: 1, change: self.change() };
            }
        };
        if self.one_in(3) {
            let nodes = vec![like.with(ID, Value::Integer(self.id()))];
            return Write::Create { nodes, relationships: Vec::new(), change: None };
        }
        let change = self.change_of(&like);
        let is_leaving = matches!(change, Change::RemoveLabel(_) | Change::Set(_, None));
        Write::Update {
            pattern: Pattern::Nodes(if is_leaving { selector } else { self.elements() }),
            limit: 1,
            change,
        }
    }

    /// Gives a node one label or value of a pattern, or takes it away.
    fn change_of(&mut self, like: &Entity) -> Change {
        let labels =
            like.labels.iter().flat_map(|label| [Change::AddLabel(label), Change::RemoveLabel(label)]);
        let values = like.properties.iter().filter(|(name, _)| **name != ID);
        let values =
            values.flat_map(|(name, value)| [Change::Set(name, Some(*value)), Change::Set(name, None)]);
        let changes = Vec::from_iter(labels.chain(values));
        if changes.is_empty() { self.change() } else { self.any(&changes) }
    }

    /// A new relationship that a hop follows.
    fn link(&mut self, near: Selector, hop: &Hop, far: Selector) -> Write {
        let kind = self.any(if hop.types.is_empty() { &TYPES } else { &hop.types });
        let is_incoming =
            hop.direction == Direction::In || hop.direction == Direction::Both && self.one_in(2);
        let (from, to) = if is_incoming { (far, near) } else { (near, far) };
        Write::Link {
            from,
            to,
            relationship: Entity { labels: [kind].into(), ..self.new_relationship() },
            merges: false,
        }
    }

    fn link_like(&mut self, like: Entity) -> Write {
        let relationship = like.with(ID, Value::Integer(self.id()));
        Write::Link { from: self.elements(), to: self.elements(), relationship, merges: false }
    }

    /// Mostly a read of what a write has changed.
    pub(crate) fn read_after(&mut self, write: Option<&Write>) -> Statement {
        match write.filter(|_| !self.one_in(3)) {
            Some(write) => {
                let pattern = self.affected_by(write);
                self.read_of(pattern)
            }
            None => self.read(),
        }
    }

    /// Now and then a second change of what a write has changed.
    pub(crate) fn write_after(&mut self, write: Option<&Write>) -> Write {
        match write.filter(|_| self.one_in(3)).map(|write| self.affected_by(write)) {
            Some(pattern @ (Pattern::Nodes(_) | Pattern::Neighbours(..) | Pattern::Paths(..))) => {
                Write::Update { pattern, limit: 2, change: self.change() }
            }
            Some(pattern) => Write::Update { pattern, limit: 2, change: self.set() },
            None => self.write(),
        }
    }

    /// A pattern that matches a write's entities as they were before it, or as they are after it.
    fn affected_by(&mut self, write: &Write) -> Pattern {
        let mut like = match write {
            Write::Update { pattern: Pattern::Nodes(Selector::Like(like)), .. }
            | Write::Delete { pattern: Pattern::Nodes(Selector::Like(like)), .. }
            | Write::Merge { pattern: like, .. } => like.clone(),
            Write::Update { pattern: Pattern::Nodes(_), .. }
            | Write::Delete { pattern: Pattern::Nodes(_), .. } => {
                let label = self.label();
                self.with_values(Entity::labelled(label))
            }
            Write::Update { pattern, .. } | Write::Delete { pattern, .. } => return pattern.clone(),
            Write::Create { nodes, relationships, .. } if !relationships.is_empty() && self.one_in(2) => {
                let end = Entity::default().with(ID, Value::Integer(nodes[self.below(2) as usize].id()));
                return self.traversal(Selector::Like(end));
            }
            Write::Create { nodes, .. } => nodes[0].clone(),
            Write::Link { from, to, .. } => {
                let end = self.any(&[from, to]).clone();
                return self.traversal(end);
            }
        };
        let mut name = self.name();
        if let Write::Update { change, .. }
        | Write::Create { change: Some(change), .. }
        | Write::Merge { change: Some(change), .. } = write
        {
            if let Change::Set(changed, _) | Change::Assign(changed, _) = change {
                name = changed;
            }
            if self.one_in(2) {
                change.apply(&mut like, 0);
            }
        }
        let label = like.labels.first().copied().unwrap_or_else(|| self.label());
        let value = like.properties.get(name).copied();
        match (self.below(8), value, write) {
            (0..2, _, Write::Update { pattern, .. } | Write::Delete { pattern, .. }) => pattern.clone(),
            (0..4, Some(value), _) => {
                Pattern::Nodes(Selector::Like(Entity::labelled(label).with(name, value)))
            }
            (4 | 5, Some(value), _) => {
                Pattern::Nodes(Selector::AnyOf(label, name, vec![value, self.any(&VALUES)]))
            }
            (7, ..) => Pattern::Nodes(Selector::Like(Entity::default())),
            _ => Pattern::Nodes(Selector::Like(Entity::labelled(label))),
        }
    }

    fn traversal(&mut self, from: Selector) -> Pattern {
        match self.below(4) {
            0 | 1 => Pattern::Relationships(from, self.hop()),
            2 => Pattern::Neighbours(from, self.hop(), Entity::default()),
            _ => Pattern::Paths(from, self.hop()),
        }
    }
}
