//! Random graphs and well-typed statements, made from a tape of bytes.
//!
//! Zero is always the simplest choice, and a tape that has run out gives zeros. So any tape makes a valid case, and a case is
//! shrunk by deleting and lowering bytes.

mod clauses;
mod expressions;
mod hazards;
mod patterns;
mod writes;

use self::expressions::number;
use super::ast::{Assignment, Clause, Direction, Element, Hop, Name, Part, Query, Var};

const LABELS: [Name; 2] = ["A", "B"];
const TYPES: [Name; 2] = ["R", "S"];

/// Every type includes null.
#[derive(Clone, Copy, PartialEq)]
enum Type {
    Integer,
    Boolean,
    /// The values of the property `mixed`.
    Mixed,
    Node,
    Relationship,
    Path,
    List(&'static Type),
}

impl Type {
    const ITEMS: [&'static Self; 3] = [&Self::Integer, &Self::Node, &Self::Relationship];

    fn has_entities(self) -> bool {
        !matches!(self, Self::Integer | Self::Boolean | Self::Mixed | Self::List(Self::Integer))
    }
}

#[derive(Clone, Default)]
struct Scope {
    vars: Vec<(Var, Type)>,
    /// How many of the first variables a subquery has imported. They stay visible and cannot be shadowed.
    imported: usize,
}

impl Scope {
    fn of(&self, types: &[Type]) -> Vec<Var> {
        self.vars.iter().rev().filter(|(_, ty)| types.contains(ty)).map(|(var, _)| *var).collect()
    }

    fn own(&self) -> &[(Var, Type)] {
        &self.vars[self.imported..]
    }

    fn importing(vars: &[(Var, Type)]) -> Self {
        Self { vars: vars.to_vec(), imported: vars.len() }
    }

    fn with(&self, var: Var, ty: Type) -> Self {
        let others = self.vars.iter().copied().filter(|(other, _)| *other != var);
        Self { vars: others.chain([(var, ty)]).collect(), imported: self.imported }
    }
}

pub struct Generator<'a> {
    tape: std::slice::Iter<'a, u8>,
    vars: usize,
    /// How many `DELETE` clauses have been made.
    deletes: usize,
}

impl<'a> Generator<'a> {
    pub fn new(tape: &'a [u8]) -> Self {
        Self { tape: tape.iter(), vars: 0, deletes: 0 }
    }

    pub fn unread(&self) -> usize {
        self.tape.len()
    }

    fn below(&mut self, bound: usize) -> usize {
        self.tape.next().map_or(0, |byte| usize::from(*byte) * bound / 256)
    }

    pub fn chance(&mut self, percent: usize) -> bool {
        self.below(100) >= 100 - percent
    }

    pub fn pick<T: Clone>(&mut self, options: &[T]) -> T {
        options[self.below(options.len())].clone()
    }

    /// Between `min` and `max` items: each further one with the given chance.
    fn repeat<T>(
        &mut self,
        [min, max]: [usize; 2],
        percent: usize,
        mut make: impl FnMut(&mut Self) -> T,
    ) -> Vec<T> {
        let mut items = Vec::new();
        while items.len() < min || (items.len() < max && self.chance(percent)) {
            items.push(make(self));
        }
        items
    }

    fn fresh(&mut self) -> Var {
        self.vars += 1;
        Var(self.vars)
    }

    fn variable(&mut self, scope: &Scope, types: &[Type]) -> Option<Var> {
        let vars = scope.of(types);
        (!vars.is_empty()).then(|| self.pick(&vars))
    }

    /// The statement that creates a small graph, with loops and parallel relationships.
    pub fn graph(&mut self) -> Query {
        let nodes = self.repeat([1, 5], 90, |this| {
            let labels = this.chance(85).then(|| this.pick(&LABELS));
            this.stored(labels)
        });
        let vars: Vec<_> = nodes.iter().map(|node| node.var).collect();
        let mut parts: Vec<_> = nodes.into_iter().map(|node| Part::new(node, Vec::new())).collect();
        parts.extend(self.repeat([0, vars.len() + 2], 96, |this| {
            let label = this.pick(&TYPES);
            let relationship = Element { is_named: false, ..this.stored(Some(label)) };
            let [start, node] = [(); 2].map(|()| bare(this.pick(&vars)));
            Part::new(start, vec![Hop { relationship, direction: Direction::Out, length: None, node }])
        }));
        let mut clauses = vec![Clause::Create(parts)];
        clauses.extend(self.repeat([0, 3], 70, |this| {
            Clause::Set(vec![(this.pick(&vars), Assignment::Label(this.pick(&LABELS)))])
        }));
        Query::single(clauses)
    }

    fn stored(&mut self, label: Option<Name>) -> Element {
        let var = self.fresh();
        let mut properties = vec![("id", number(var.0))];
        properties.extend(self.chance(90).then(|| ("k", number(self.below(2)))));
        properties.extend(self.chance(75).then(|| ("w", number(self.below(3)))));
        properties.extend(self.chance(75).then(|| ("mixed", self.mixed_constant())));
        Element { labels: label.into_iter().collect(), properties, ..bare(var) }
    }
}

/// An element that is only a variable.
fn bare(var: Var) -> Element {
    Element { var, is_named: true, labels: Vec::new(), properties: Vec::new() }
}
