//! Patterns to match.

use super::{
    super::ast::{Clause, Direction, Element, Expr, Hop, Name, Part, Pattern, Var},
    Generator, LABELS, Scope, TYPES,
    Type::{self, Integer, List, Mixed, Node, Path, Relationship},
    bare,
    clauses::keep,
    expressions::{binary, function, number},
};

impl Generator<'_> {
    pub(super) fn declare(&mut self, ty: Type, scope: &mut Scope) -> Var {
        let var = self.fresh();
        scope.vars.push((var, ty));
        var
    }

    fn element(&mut self, bound: Option<Var>, ty: Type, scope: &mut Scope) -> Element {
        let element = match bound {
            Some(var) => bare(var),
            None if self.chance(if ty == Node { 20 } else { 50 }) => {
                Element { is_named: false, ..bare(self.fresh()) }
            }
            None => bare(self.declare(ty, scope)),
        };
        let names = if ty == Node { LABELS } else { TYPES };
        let labels = match self.below(16) {
            ..11 => Vec::new(),
            15 => names.into(),
            _ => vec![self.pick(&names)],
        };
        Element { labels, ..element }
    }

    fn node(&mut self, scope: &mut Scope, percent_bound: usize) -> Element {
        let bound = if self.chance(percent_bound) { self.variable(scope, &[Node]) } else { None };
        self.element(bound, Node, scope)
    }

    pub(super) fn direction(&mut self) -> Direction {
        self.pick(&[Direction::Out, Direction::In, Direction::Both])
    }

    /// `unused` has the bound relationships that the pattern does not name yet.
    fn part(&mut self, hops_min: usize, scope: &mut Scope, unused: &mut Vec<Var>) -> Part {
        let start = self.node(scope, 55);
        let hops = self.repeat([hops_min, 3], 45, |this| {
            let lengths = [
                (0, Some(1)),
                (1, Some(2)),
                (0, Some(2)),
                (2, Some(3)),
                (0, Some(0)),
                (1, Some(1)),
                (1, None),
            ];
            let length = this.chance(22).then(|| this.pick(&lengths));
            let bound = if length.is_none() && this.chance(25) { unused.pop() } else { None };
            let ty = if length.is_some() { List(&Relationship) } else { Relationship };
            let relationship = this.element(bound, ty, scope);
            Hop { relationship, direction: this.direction(), length, node: this.node(scope, 15) }
        });
        Part::new(start, hops)
    }

    pub(super) fn property(&mut self, scope: &Scope, depth: usize) -> (Name, Expr) {
        let (key, ty) =
            self.pick(&[("k", Integer), ("k", Integer), ("k", Integer), ("w", Integer), ("mixed", Mixed)]);
        (key, self.expression(ty, scope, depth))
    }

    fn add_maps(&mut self, part: &mut Part, scope: &Scope, depth: usize) {
        let others = part.hops.iter_mut().flat_map(|hop| [&mut hop.relationship, &mut hop.node]);
        for element in others.chain([&mut part.start]) {
            element.properties.extend(self.chance(12).then(|| self.property(scope, depth.min(1))));
        }
    }

    /// Adds maps, which may read any variable of the pattern but its paths, and then paths and `WHERE`.
    fn finish_pattern(&mut self, mut parts: Vec<Part>, scope: &mut Scope, depth: usize) -> Pattern {
        parts.iter_mut().for_each(|part| self.add_maps(part, scope, depth));
        parts.iter_mut().for_each(|part| part.path = self.chance(12).then(|| self.declare(Path, scope)));
        Pattern { parts, predicate: self.chance(35).then(|| self.predicate(scope, depth)) }
    }

    pub(super) fn pattern(&mut self, scope: &mut Scope, depth: usize) -> Pattern {
        let mut unused = scope.of(&[Relationship]);
        let parts = self.repeat([1, 3], 22, |this| this.part(0, scope, &mut unused));
        self.finish_pattern(parts, scope, depth)
    }

    /// One part with at least one relationship.
    pub(super) fn chain(&mut self, scope: &mut Scope, depth: usize) -> Pattern {
        let mut unused = scope.of(&[Relationship]);
        let part = self.part(1, scope, &mut unused);
        self.finish_pattern(vec![part], scope, depth)
    }

    /// A pattern that introduces no variable.
    pub(super) fn pattern_predicate(&mut self, scope: &Scope) -> Pattern {
        let mut element = |ty, percent_bound| {
            let bound = if self.chance(percent_bound) { self.variable(scope, &[ty]) } else { None };
            Element { is_named: bound.is_some(), ..self.element(bound, ty, &mut Scope::default()) }
        };
        let (start, relationship, node) = (element(Node, 100), element(Relationship, 15), element(Node, 30));
        let mut part =
            Part::new(start, vec![Hop { relationship, direction: self.direction(), length: None, node }]);
        self.add_maps(&mut part, scope, 0);
        Pattern { parts: vec![part], predicate: None }
    }

    /// A shortest path, possibly beside a node that its predicate reads.
    pub(super) fn shortest_path(&mut self, scope: &mut Scope, depth: usize) -> Vec<Clause> {
        let (start, node) = (self.node(scope, 40), self.node(scope, 15));
        let beside = self.chance(30).then(|| Part::new(self.node(scope, 0), Vec::new()));
        let mut inner = scope.clone();
        let relationship = self.element(None, List(&Relationship), &mut inner);
        let path = self.declare(Path, &mut inner);
        // Cypher does not define a shortest cycle, so the ends differ unless the empty path is a match.
        let differ = binary("<>", Expr::Var(start.var), Expr::Var(node.var));
        let predicate = (start.is_named && node.is_named && self.chance(90)).then(|| {
            let terms = self.repeat([0, 2], 55, |this| match this.below(4) {
                0 => binary(">=", function("length", Expr::Var(path)), number(2)),
                1 => this.quantifier(function("nodes", Expr::Var(path)), Node, scope, depth),
                2 => this.quantifier(function("relationships", Expr::Var(path)), Relationship, scope, depth),
                _ => this.predicate(&inner, depth),
            });
            terms.into_iter().fold(differ, |a, b| binary("AND", a, b))
        });
        let length =
            Some((usize::from(predicate.is_some() && self.chance(75)), self.pick(&[Some(3), Some(2), None])));
        let hops = vec![Hop { relationship, direction: self.direction(), length, node }];
        let selector = self.pick(&["allShortestPaths", "shortestPath"]);
        let mut parts = vec![Part { path: Some(path), selector: Some(selector), start, hops }];
        if let Some(part) = beside {
            parts.insert(self.below(2), part);
        }
        let pattern = Pattern { parts, predicate };
        let clause = if self.chance(30) { Clause::OptionalMatch(pattern) } else { Clause::Match(pattern) };
        if selector == "allShortestPaths" {
            *scope = inner;
            return vec![clause];
        }
        // Any of several shortest paths is right, so only the length is kept.
        let mut projection = keep(scope.own());
        projection.items.push((self.declare(Integer, scope), function("length", Expr::Var(path))));
        vec![clause, Clause::With(projection)]
    }
}
