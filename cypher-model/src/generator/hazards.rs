//! Short statements around one interaction that executors get wrong, and that free generation rarely produces.
//! They return every variable, so that no wrong value stays hidden.

use super::{
    super::ast::{Assignment, Clause, Direction, Element, Expr, Hop, Part, Pattern, Projection, Query, Var},
    Generator, LABELS, Scope, TYPES,
    Type::{Integer, Node, Path, Relationship},
    bare,
    clauses::keep,
    expressions::{binary, function, number},
};

fn key(entity: Var) -> Expr {
    Expr::Property(Expr::Var(entity).into(), "k")
}

fn one_hop(start: Var, relationship: Element, direction: Direction, node: Var) -> Pattern {
    let hop = Hop { relationship, direction, length: None, node: bare(node) };
    Pattern { parts: vec![Part::new(bare(start), vec![hop])], predicate: None }
}

fn call(scope: &Scope, query: Query) -> Clause {
    Clause::Call(scope.vars.iter().map(|(var, _)| *var).collect(), query)
}

impl Generator<'_> {
    pub(super) fn hazard(&mut self) -> Query {
        let scope = &mut Scope::default();
        let mut clauses = self.ordered_input(scope);
        match self.below(7) {
            0 => clauses.push(self.swapped_aliases(scope)),
            1 => clauses.extend(self.null_rebound(scope)),
            2 => clauses.push(self.merge_feedback(scope)),
            3 => clauses.push(self.writing_union(scope)),
            4 => clauses.extend(self.aliased_assignments(scope)),
            5 => clauses.extend(self.changed_creation(scope)),
            _ => clauses.push(self.detour(scope)),
        }
        clauses.push(Clause::Return(keep(&scope.vars)));
        Query::single(clauses)
    }

    fn any_node(&mut self, scope: &Scope) -> Var {
        self.pick(&scope.of(&[Node]))
    }

    /// A grouping `WITH` whose `WHERE` has the text of an item, but another meaning.
    fn swapped_aliases(&mut self, scope: &mut Scope) -> Clause {
        let nodes = scope.of(&[Node]);
        scope.vars.retain(|(_, ty)| *ty == Node);
        let repeated = self.expression(Integer, scope, 1);
        let mut items: Vec<_> =
            nodes.iter().zip(nodes.iter().rev()).map(|(a, b)| (*a, Expr::Var(*b))).collect();
        items.push((self.declare(Integer, scope), repeated.clone()));
        let is_distinct = self.chance(50);
        if !is_distinct {
            items.push((
                self.declare(Integer, scope),
                Expr::Aggregate { function: "count", is_distinct, argument: None },
            ));
        }
        let predicate =
            if self.chance(40) { self.predicate(scope, 1) } else { binary("=", repeated, number(1)) };
        Clause::With(Projection { is_distinct, items, predicate: Some(predicate), ..Projection::default() })
    }

    /// A pattern of variables that are bound, and null in some rows.
    fn null_rebound(&mut self, scope: &mut Scope) -> [Clause; 2] {
        let relationship =
            Element { labels: vec![self.pick(&TYPES)], ..bare(self.declare(Relationship, scope)) };
        let optional =
            one_hop(self.any_node(scope), relationship, self.direction(), self.declare(Node, scope));
        let [start, relationship, end] = [Node, Relationship, Node]
            .map(|ty| if self.chance(30) { self.declare(ty, scope) } else { self.pick(&scope.of(&[ty])) });
        let pattern = one_hop(start, bare(relationship), self.direction(), end);
        [
            Clause::OptionalMatch(optional),
            if self.chance(40) { Clause::OptionalMatch(pattern) } else { Clause::Match(pattern) },
        ]
    }

    /// A `MERGE` whose actions change what later rows look for, or what they find.
    fn merge_feedback(&mut self, scope: &mut Scope) -> Clause {
        let value = Expr::Function("coalesce", vec![key(self.any_node(scope)), number(0)]);
        let node = Element {
            labels: vec![self.pick(&LABELS)],
            properties: vec![(self.pick(&["k", "w"]), value)],
            ..bare(self.fresh())
        };
        let inner = scope.with(node.var, Node);
        let [on_create, on_match] =
            [(); 2].map(|()| self.repeat([0, 2], 65, |this| this.change_of_key(&inner)));
        let merge = Clause::Merge { part: Part::new(node, Vec::new()), on_create, on_match };
        match self.below(3) {
            0 => {
                *scope = inner;
                merge
            }
            1 => call(scope, Query::single(vec![merge])),
            _ => Clause::Foreach(self.fresh(), Expr::List(vec![number(0), number(1)]), vec![merge]),
        }
    }

    fn change_of_key(&mut self, scope: &Scope) -> (Var, Assignment) {
        let value = binary(self.pick(&["+", "-"]), number(1), key(self.any_node(scope)));
        (self.any_node(scope), Assignment::Property("k", value))
    }

    /// One `SET` through variables that may hold the same node.
    fn aliased_assignments(&mut self, scope: &mut Scope) -> [Clause; 2] {
        let (mut projection, node) = (keep(&scope.vars), self.any_node(scope));
        projection.items.push((self.declare(Node, scope), Expr::Var(node)));
        [Clause::With(projection), Clause::Set(self.repeat([2, 4], 40, |this| this.change_of_key(scope)))]
    }

    /// A new node and relationship that the same statement changes. Their first state must leave no trace.
    fn changed_creation(&mut self, scope: &mut Scope) -> Vec<Clause> {
        let start = bare(self.any_node(scope));
        let [relationship, node] = [(Relationship, TYPES), (Node, LABELS)].map(|(ty, names)| Element {
            labels: vec![self.pick(&names)],
            properties: vec![("k", number(self.below(2))), ("w", number(7))],
            ..bare(self.declare(ty, scope))
        });
        let created = [node.var, relationship.var];
        let part =
            Part::new(start, vec![Hop { relationship, direction: Direction::Out, length: None, node }]);
        let creation = match self.chance(40) {
            true => Clause::Merge { part, on_create: Vec::new(), on_match: Vec::new() },
            false => Clause::Create(vec![part]),
        };
        let changes = self.repeat([1, 3], 50, |this| {
            let entity = this.pick(&created);
            match this.below(4) {
                0 => Clause::RemoveProperty(entity, "w"),
                1 => Clause::Set(vec![(created[0], Assignment::Label(this.pick(&LABELS)))]),
                _ => Clause::Set(vec![(
                    entity,
                    Assignment::Property("k", binary("+", key(entity), number(1))),
                )]),
            }
        });
        [vec![creation], changes].concat()
    }

    /// Branches that read what other branches and earlier rows write.
    fn writing_union(&mut self, scope: &mut Scope) -> Clause {
        let column = self.fresh();
        let branches = self.repeat([2, 3], 20, |this| {
            let mut inner = Scope::importing(&scope.vars);
            let mut clauses = match this.below(3) {
                0 => Vec::new(),
                1 => vec![Clause::Set(vec![this.change_of_key(&inner)])],
                _ => this.updates(&mut inner, 1),
            };
            clauses.push(Clause::Return(this.projection(&[(column, Integer)], &mut inner, 1)));
            clauses
        });
        let clause = call(scope, Query { branches, is_distinct: self.chance(30) });
        scope.vars.push((column, Integer));
        clause
    }

    /// Shortest paths that must avoid, or pass, a node of the same `MATCH`.
    fn detour(&mut self, scope: &mut Scope) -> Clause {
        let (start, item) = (self.any_node(scope), self.fresh());
        let [end, third, path] = [Node, Node, Path].map(|ty| self.declare(ty, scope));
        let (list, touches) = match self.below(3) {
            0 => ("nodes", binary("=", Expr::Var(item), Expr::Var(third))),
            1 => ("relationships", binary("=", function("endNode", Expr::Var(item)), Expr::Var(third))),
            _ => {
                let pattern = one_hop(item, bare(self.fresh()), Direction::Out, third);
                ("nodes", Expr::Subquery("EXISTS", Query::single(vec![Clause::Match(pattern)])))
            }
        };
        let predicate = Expr::Quantifier(
            self.pick(&["none", "any"]),
            item,
            [function(list, Expr::Var(path)), touches].into(),
        );
        let hop = Hop {
            relationship: bare(self.fresh()),
            direction: self.direction(),
            length: Some((1, Some(3))),
            node: bare(end),
        };
        let mut parts = vec![Part {
            path: Some(path),
            selector: Some("allShortestPaths"),
            start: bare(start),
            hops: vec![hop],
        }];
        let third = Element { properties: vec![("id", number(1 + self.below(3)))], ..bare(third) };
        parts.insert(self.below(2), Part::new(third, Vec::new()));
        let differ = binary("<>", Expr::Var(start), Expr::Var(end));
        Clause::Match(Pattern { parts, predicate: Some(binary("AND", differ, predicate)) })
    }
}
