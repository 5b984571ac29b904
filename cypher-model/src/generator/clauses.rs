//! Queries, reading clauses and projections.

use super::{
    super::{
        ast::{Clause, Direction, Expr, Hop, Part, Pattern, Projection, Query, Var},
        model::Value,
    },
    Generator, Scope,
    Type::{self, Boolean, Integer, List, Mixed, Node, Path, Relationship},
    bare,
    expressions::{function, number},
};

const DEPTH: usize = 2;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Access {
    Read,
    Write,
}

/// A projection that passes variables on.
pub(super) fn keep(vars: &[(Var, Type)]) -> Projection {
    Projection {
        items: vars.iter().map(|(var, _)| (*var, Expr::Var(*var))).collect(),
        ..Projection::default()
    }
}

impl Generator<'_> {
    pub fn statement(&mut self) -> Query {
        if self.chance(15) {
            return self.hazard();
        }
        let access = if self.chance(45) { Access::Write } else { Access::Read };
        let mut query = self.query(&Scope::default(), access, DEPTH).0;
        if access == Access::Write {
            // An entity that one branch returns and the next changes has no defined state.
            query = Query::single(query.branches.swap_remove(0));
        }
        query
    }

    /// A query that only reads, and whose result has neither `SKIP` nor `LIMIT`.
    pub fn pageable(&mut self) -> Query {
        let mut clauses = self.query(&Scope::default(), Access::Read, DEPTH).0.branches.swap_remove(0);
        if let Some(Clause::Return(projection)) = clauses.last_mut() {
            (projection.skip, projection.limit) = (None, None);
        }
        Query::single(clauses)
    }

    /// A query and its columns.
    pub(super) fn query(
        &mut self,
        imports: &Scope,
        access: Access,
        depth: usize,
    ) -> (Query, Vec<(Var, Type)>) {
        if access == Access::Write && self.chance(35) {
            let mut scope = imports.clone();
            let before = self.pick(&[Access::Read, Access::Write]);
            let mut clauses = if self.chance(if depth == DEPTH { 95 } else { 40 }) {
                self.clauses(&mut scope, before, depth)
            } else {
                Vec::new()
            };
            clauses.extend(self.updates(&mut scope, depth));
            return (Query::single(clauses), Vec::new());
        }
        let mut columns = Vec::new();
        let branches = self.repeat([1, 3], if depth == DEPTH { 8 } else { 30 }, |this| {
            let mut scope = imports.clone();
            let mut clauses = if depth == DEPTH || this.chance(85) {
                this.clauses(&mut scope, access, depth)
            } else {
                Vec::new()
            };
            if columns.is_empty() {
                columns = this.repeat([1, 4], 55, |this| (this.fresh(), this.any_type(&scope)));
            }
            clauses.push(Clause::Return(this.projection(&columns, &mut scope, depth)));
            clauses
        });
        (Query { is_distinct: branches.len() > 1 && self.chance(40), branches }, columns)
    }

    /// Clauses that any other clause may follow.
    pub(super) fn clauses(&mut self, scope: &mut Scope, access: Access, depth: usize) -> Vec<Clause> {
        let input = if depth == DEPTH && self.chance(45) { self.ordered_input(scope) } else { Vec::new() };
        let percent = if depth == DEPTH && input.is_empty() { 62 } else { 30 };
        let groups = self.repeat([1, 5], percent, |this| {
            if access == Access::Write && this.chance(if scope.vars.is_empty() { 10 } else { 55 }) {
                this.writing(scope, depth)
            } else {
                this.reading(scope, depth)
            }
        });
        [input, groups.concat()].concat()
    }

    /// Several rows in a defined order that share entities. Bugs of order and of visibility need such input.
    pub(super) fn ordered_input(&mut self, scope: &mut Scope) -> Vec<Clause> {
        let start = bare(self.declare(Node, scope));
        let hops = self.repeat([0, 1], 60, |this| Hop {
            relationship: bare(this.declare(Relationship, scope)),
            direction: Direction::Out,
            length: None,
            node: bare(this.declare(Node, scope)),
        });
        let mut clauses = vec![
            Clause::Match(Pattern { parts: vec![Part::new(start, hops)], predicate: None }),
            self.sorting(scope),
        ];
        if self.chance(30) {
            clauses
                .push(Clause::Unwind(Expr::List(vec![number(1), number(0)]), self.declare(Integer, scope)));
        }
        clauses
    }

    fn reading(&mut self, scope: &mut Scope, depth: usize) -> Vec<Clause> {
        vec![match self.below(20) {
            5..8 => Clause::OptionalMatch(self.pattern(scope, depth)),
            8..11 => self.unwind(scope, depth),
            11..15 if !scope.vars.is_empty() => self.with(scope, depth),
            15 | 16 if !scope.own().is_empty() => self.sorting(scope),
            17 | 18 if depth > 0 => self.call(scope, Access::Read, depth - 1),
            19 => return self.shortest_path(scope, depth),
            _ => Clause::Match(self.pattern(scope, depth)),
        }]
    }

    fn writing(&mut self, scope: &mut Scope, depth: usize) -> Vec<Clause> {
        let deletes = self.deletes;
        let mut clauses = Vec::new();
        if !scope.own().is_empty() && self.chance(50) {
            clauses.push(self.sorting(scope));
        }
        if depth > 0 && self.chance(30) {
            clauses.push(self.call(scope, Access::Write, depth - 1));
        } else {
            clauses.extend(self.updates(scope, depth));
        }
        if self.deletes > deletes && self.chance(80) {
            let own = scope.vars.split_off(scope.imported);
            scope.vars.extend(own.into_iter().filter(|(_, ty)| !ty.has_entities()));
        }
        let mut projection = keep(scope.own());
        if projection.items.is_empty() {
            projection.items.push((self.declare(Integer, scope), number(1)));
        }
        clauses.push(Clause::With(projection));
        clauses
    }

    fn unwind(&mut self, scope: &mut Scope, depth: usize) -> Clause {
        let item = self.item_type(scope);
        let list = if scope.vars.is_empty() && self.chance(2) {
            // More rows than the executor has in one batch.
            let items = (1..=1030).map(|i| Value::Number(i % 3)).collect();
            Expr::Constant("[i IN range(1, 1030) | i % 3]".to_owned(), Value::List(items))
        } else {
            self.expression(List(item), scope, depth)
        };
        Clause::Unwind(list, self.declare(*item, scope))
    }

    fn call(&mut self, scope: &mut Scope, access: Access, depth: usize) -> Clause {
        let imports: Vec<_> = scope.vars.iter().copied().filter(|_| !self.chance(25)).collect();
        let (query, columns) = self.query(&Scope::importing(&imports), access, depth);
        scope.vars.extend(columns);
        Clause::Call(imports.into_iter().map(|(var, _)| var).collect(), query)
    }

    /// A `WITH` that gives the rows an order, which later clauses must keep.
    fn sorting(&mut self, scope: &Scope) -> Clause {
        Clause::With(Projection { order: self.total_order(scope.own()), ..keep(scope.own()) })
    }

    /// Sort keys that tell most rows apart.
    pub(super) fn total_order(&mut self, vars: &[(Var, Type)]) -> Vec<(Expr, bool)> {
        let keys = vars.iter().map(|(var, ty)| match ty {
            Node | Relationship => Expr::Property(Expr::Var(*var).into(), "id"),
            Path => function("length", Expr::Var(*var)),
            List(Node | Relationship) => function("size", Expr::Var(*var)),
            _ => Expr::Var(*var),
        });
        keys.map(|key| (key, self.chance(50))).collect()
    }

    /// A `WITH` whose aliases often shadow the variables that its items read.
    fn with(&mut self, scope: &mut Scope, depth: usize) -> Clause {
        let mut names = scope.own().to_vec();
        let columns = self.repeat([1, 4], 65, |this| {
            if names.is_empty() || !this.chance(65) {
                return (this.fresh(), this.any_type(scope));
            }
            let (var, ty) = names.remove(this.below(names.len()));
            (var, if this.chance(25) { this.any_type(scope) } else { ty })
        });
        let projection = self.projection(&columns, scope, depth);
        Clause::With(Projection {
            predicate: self.chance(40).then(|| self.predicate(scope, depth)),
            ..projection
        })
    }

    /// A projection to these columns, which replace the scope's own variables.
    pub(super) fn projection(
        &mut self,
        columns: &[(Var, Type)],
        scope: &mut Scope,
        depth: usize,
    ) -> Projection {
        let aggregates = self.chance(35);
        let items = columns.iter().map(|(alias, ty)| {
            let item = if aggregates && self.chance(65) { self.aggregate(*ty, scope, depth) } else { None };
            (*alias, item.unwrap_or_else(|| self.expression(*ty, scope, depth)))
        });
        let mut projection =
            Projection { items: items.collect(), is_distinct: self.chance(20), ..Projection::default() };
        let both = columns.iter().fold(scope.clone(), |both, (var, ty)| both.with(*var, *ty));
        scope.vars.splice(scope.imported.., columns.iter().copied());
        if self.chance(15) {
            let ty = self.pick(&[Integer, Integer, Mixed, Boolean]);
            let visible = if projection.is_grouping() { &*scope } else { &both };
            projection.order.push((self.expression(ty, visible, depth), self.chance(50)));
        }
        if self.chance(20) {
            projection.order.extend(self.total_order(columns));
        }
        if self.chance(if projection.order.is_empty() { 8 } else { 40 }) {
            projection.skip = self.chance(25).then_some(1);
            projection.limit = self.chance(85).then(|| self.pick(&[1, 1, 2, 2, 3, 3, 5, 0]));
        }
        projection
    }

    fn aggregate(&mut self, ty: Type, scope: &Scope, depth: usize) -> Option<Expr> {
        let (function, argument) = match (ty, self.below(4)) {
            (Integer, 0) => {
                return Some(Expr::Aggregate { function: "count", is_distinct: false, argument: None });
            }
            (Integer, 1) => ("count", self.any_type(scope)),
            (Integer, 2) => ("sum", ty),
            (Integer | Mixed, _) => (self.pick(&["min", "max"]), ty),
            (List(item), _) => ("collect", *item),
            _ => return None,
        };
        let argument = Some(self.expression(argument, scope, depth.min(1)).into());
        Some(Expr::Aggregate { function, is_distinct: self.chance(30), argument })
    }
}
