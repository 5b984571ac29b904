//! Writing clauses.

use super::{
    super::ast::{Assignment, Assignments, Clause, Direction, Element, Expr, Hop, Part, Pattern, Query},
    Generator, LABELS, Scope, TYPES,
    Type::{self, List, Node, Path, Relationship},
    bare,
    expressions::number,
};

#[derive(Clone, Copy, PartialEq)]
enum Verb {
    Create,
    Merge,
}

impl Generator<'_> {
    /// A statement that changes little: one clause, on entities that it finds by their ids.
    pub fn edit(&mut self) -> Query {
        let scope = &mut Scope::default();
        let mut by_id = |this: &mut Self, ty, ids: std::ops::Range<usize>| Element {
            properties: vec![("id", number(ids.start + this.below(ids.len())))],
            ..bare(this.declare(ty, scope))
        };
        let parts = match self.below(4) {
            0 | 1 => vec![Part::new(by_id(self, Node, 1..6), Vec::new())],
            2 => [(); 2].map(|()| Part::new(by_id(self, Node, 1..6), Vec::new())).into(),
            _ => {
                let [start, node] = [(); 2].map(|()| Element { is_named: false, ..bare(self.fresh()) });
                let relationship = by_id(self, Relationship, 3..12);
                vec![Part::new(
                    start,
                    vec![Hop { relationship, direction: Direction::Out, length: None, node }],
                )]
            }
        };
        Query::single(vec![Clause::Match(Pattern { parts, predicate: None }), self.update(scope, 0)])
    }

    pub(super) fn updates(&mut self, scope: &mut Scope, depth: usize) -> Vec<Clause> {
        self.repeat([1, 3], 30, |this| this.update(scope, depth))
    }

    fn update(&mut self, scope: &mut Scope, depth: usize) -> Clause {
        match (self.below(16), self.variable(scope, &[Node, Relationship])) {
            (..4, Some(_)) => Clause::Set(self.assignments(1, scope, depth)),
            (4, Some(var)) if scope.of(&[Node]).contains(&var) && self.chance(60) => {
                Clause::RemoveLabel(var, self.pick(&LABELS))
            }
            (4, Some(var)) => Clause::RemoveProperty(var, "k"),
            (5..8, Some(_)) => {
                self.deletes += 1;
                let targets =
                    self.repeat([1, 3], 40, |this| this.pick(&scope.of(&[Node, Relationship, Path])));
                Clause::Delete { detaches: self.chance(50), targets }
            }
            (10..14, _) => {
                let part = self.new_part(Verb::Merge, scope);
                let [on_create, on_match] = [(); 2].map(|()| self.assignments(0, scope, depth));
                Clause::Merge { part, on_create, on_match }
            }
            (14.., _) if depth > 0 => {
                let (var, item) = (self.fresh(), self.item_type(scope));
                let list = self.expression(List(item), scope, depth - 1);
                Clause::Foreach(var, list, self.updates(&mut scope.with(var, *item), depth - 1))
            }
            _ => Clause::Create(self.repeat([1, 3], 30, |this| this.new_part(Verb::Create, scope))),
        }
    }

    fn assignments(&mut self, min: usize, scope: &Scope, depth: usize) -> Assignments {
        self.repeat([min, 3], 45, |this| {
            let var = this.pick(&scope.of(&[Node, Relationship]));
            let (key, value) = this.property(scope, depth.min(1));
            let assignment = match this.below(10) {
                6 | 7 if scope.of(&[Node]).contains(&var) => Assignment::Label(this.pick(&LABELS)),
                8 => Assignment::Update(vec![(key, value)]),
                9 => Assignment::Replace(vec![(key, value)]),
                _ => Assignment::Property(key, value),
            };
            (var, assignment)
        })
    }

    /// A part whose maps read only what was bound before it.
    fn new_part(&mut self, verb: Verb, scope: &mut Scope) -> Part {
        let before = scope.clone();
        if !self.chance(50) {
            return Part::new(self.new_element(verb, Node, &before, scope), Vec::new());
        }
        let end = |this: &mut Self, scope: &mut Scope| match this.variable(&before, &[Node]) {
            Some(var) if !this.chance(35) => bare(var),
            _ => this.new_element(verb, Node, &before, scope),
        };
        let start = end(self, scope);
        let hops = self.repeat([1, 2], 15, |this| Hop {
            relationship: this.new_element(verb, Relationship, &before, scope),
            direction: if verb == Verb::Merge {
                this.direction()
            } else {
                this.pick(&[Direction::Out, Direction::In])
            },
            length: None,
            node: end(this, scope),
        });
        Part::new(start, hops)
    }

    fn new_element(&mut self, verb: Verb, ty: Type, readable: &Scope, scope: &mut Scope) -> Element {
        let label =
            if ty == Node { self.chance(75).then(|| self.pick(&LABELS)) } else { Some(self.pick(&TYPES)) };
        let property = self.chance(70).then(|| match self.property(readable, 0) {
            // MERGE refuses null.
            (key, value) if verb == Verb::Merge => (key, Expr::Function("coalesce", vec![value, number(0)])),
            property => property,
        });
        Element {
            labels: Vec::from_iter(label),
            properties: Vec::from_iter(property),
            ..bare(self.declare(ty, scope))
        }
    }
}
