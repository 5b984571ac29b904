//! Expressions of a given type. At depth 0 they are constants, variables and properties.

use super::{
    super::{
        ast::{Clause, Expr, Name, Query},
        model::Value,
    },
    Generator, LABELS, Scope,
    Type::{self, Boolean, Integer, List, Mixed, Node, Path, Relationship},
    clauses::Access,
};

pub(super) fn number(value: usize) -> Expr {
    Expr::Constant(value.to_string(), Value::Number(value as i64))
}

pub(super) fn binary(operator: Name, a: Expr, b: Expr) -> Expr {
    Expr::Binary(operator, Box::new([a, b]))
}

pub(super) fn function(name: Name, argument: Expr) -> Expr {
    Expr::Function(name, vec![argument])
}

fn constant(text: &str, value: Value) -> Expr {
    Expr::Constant(text.to_owned(), value)
}

impl Generator<'_> {
    /// A type of which the scope allows expressions other than null.
    pub(super) fn any_type(&mut self, scope: &Scope) -> Type {
        let mut types = vec![Integer, Integer, Integer, Boolean, Mixed, List(self.item_type(scope))];
        types.extend(scope.vars.iter().map(|(_, ty)| *ty));
        self.pick(&types)
    }

    pub(super) fn item_type(&mut self, scope: &Scope) -> &'static Type {
        let ty = self.pick(&Type::ITEMS);
        if scope.of(&[*ty, List(ty), Path]).is_empty() { &Integer } else { ty }
    }

    pub(super) fn mixed_constant(&mut self) -> Expr {
        let pair = Value::List(vec![Value::Number(1), Value::Number(2)]);
        let (text, value) = self.pick(&[
            ("1", Value::Number(1)),
            ("1.0", Value::Number(1)),
            ("-0.0", Value::Number(0)),
            ("'1'", Value::String("1")),
            ("''", Value::String("")),
            ("true", Value::Boolean(true)),
            ("[1, 2]", pair.clone()),
            ("[1.0, 2.0]", pair),
            ("[]", Value::List(Vec::new())),
        ]);
        constant(text, value)
    }

    fn leaf(&mut self, ty: Type, scope: &Scope) -> Expr {
        if let Some(var) = self.variable(scope, &[ty])
            && (ty.has_entities() || self.chance(55))
        {
            return Expr::Var(var);
        }
        if matches!(ty, Integer | Mixed)
            && self.chance(70)
            && let Some(entity) = self.variable(scope, &[Node, Relationship])
        {
            let key = if ty == Mixed { "mixed" } else { self.pick(&["k", "k", "w", "id"]) };
            return Expr::Property(Expr::Var(entity).into(), key);
        }
        match ty {
            Integer => match self.below(20) {
                19 => constant("$nothing", Value::Null),
                17.. => constant("$one", Value::Number(1)),
                choice => number(choice / 7),
            },
            Mixed => self.mixed_constant(),
            Boolean if self.chance(95) => self.comparison(scope, 0),
            Boolean => constant("true", Value::Boolean(true)),
            List(item) => match self.variable(scope, &[Path]) {
                Some(path) if *item == Node => function("nodes", Expr::Var(path)),
                Some(path) if *item == Relationship => function("relationships", Expr::Var(path)),
                _ => Expr::List(self.repeat([0, 3], 92, |this| this.leaf(*item, scope))),
            },
            Node | Relationship | Path => constant("$nothing", Value::Null),
        }
    }

    pub(super) fn expression(&mut self, ty: Type, scope: &Scope, depth: usize) -> Expr {
        if depth == 0 || !self.chance(if ty == Boolean { 75 } else { 45 }) {
            return self.leaf(ty, scope);
        }
        let depth = depth - 1;
        match (self.below(10), ty) {
            (9, _) => Expr::Case([Boolean, ty, ty].map(|ty| self.expression(ty, scope, depth)).into()),
            (8, _) | (_, Path) => {
                Expr::Function("coalesce", [ty, ty].map(|ty| self.expression(ty, scope, depth)).into())
            }
            (_, Integer | Mixed) => self.integer(scope, depth),
            (_, Boolean) => self.boolean(scope, depth),
            (_, List(item)) => self.list(item, scope, depth),
            (..5, Node) if !scope.of(&[Relationship]).is_empty() => {
                function(self.pick(&["startNode", "endNode"]), self.expression(Relationship, scope, depth))
            }
            (_, Node) => function(self.pick(&["head", "last"]), self.expression(List(&Node), scope, depth)),
            (_, Relationship) => function("last", self.expression(List(&Relationship), scope, depth)),
        }
    }

    fn integer(&mut self, scope: &Scope, depth: usize) -> Expr {
        let item = self.item_type(scope);
        match self.below(10) {
            0 | 1 => Expr::Binary(
                self.pick(&["+", "-", "*"]),
                [(); 2].map(|()| self.expression(Integer, scope, depth)).into(),
            ),
            2 => binary("%", self.expression(Integer, scope, depth), number(2)),
            3 => function("size", self.bag(item, scope, depth)),
            4 | 5 if *item == Integer => function("head", self.expression(List(item), scope, depth)),
            4 | 5 => {
                let ty = self.pick(&[Node, *item]);
                Expr::Property(self.expression(ty, scope, depth + 1).into(), "k")
            }
            6 => {
                let (total, var) = (self.fresh(), self.fresh());
                let (list, inner) = if self.chance(50) {
                    (self.expression(List(item), scope, depth), scope.with(total, Integer))
                } else {
                    (self.bag(item, scope, depth), scope.clone())
                };
                let term = self.expression(Integer, &inner.with(var, *item), depth);
                Expr::Reduce(
                    total,
                    var,
                    [self.leaf(Integer, scope), list, binary("+", Expr::Var(total), term)].into(),
                )
            }
            _ => Expr::Subquery("COUNT", self.subquery(scope, depth)),
        }
    }

    fn comparison(&mut self, scope: &Scope, depth: usize) -> Expr {
        let ty = Some(self.any_type(scope)).filter(|ty| *ty != Boolean).unwrap_or(Integer);
        let mut operands = [(); 2].map(|()| self.expression(ty, scope, depth));
        if matches!(ty, Node | Relationship) && self.chance(40) {
            operands = operands.map(|entity| function("elementId", entity));
        }
        let operators = ["=", "=", "<>", ">=", ">=", "<"];
        let count = if matches!(ty, Integer | Mixed) { 6 } else { 3 };
        Expr::Binary(self.pick(&operators[..count]), operands.into())
    }

    fn boolean(&mut self, scope: &Scope, depth: usize) -> Expr {
        let item = self.item_type(scope);
        match self.below(12) {
            0 | 1 => self.comparison(scope, depth + 1),
            2 => Expr::Not(self.expression(Boolean, scope, depth).into()),
            3 | 4 => Expr::Binary(
                self.pick(&["AND", "OR", "OR", "XOR"]),
                [(); 2].map(|()| self.expression(Boolean, scope, depth)).into(),
            ),
            5 => Expr::Not(Expr::IsNull(self.expression(*item, scope, depth).into()).into()),
            6 if !scope.of(&[Node]).is_empty() => {
                Expr::HasLabel(self.expression(Node, scope, depth).into(), self.pick(&LABELS))
            }
            6 | 7 => binary("IN", self.expression(*item, scope, depth), self.bag(item, scope, depth)),
            8 | 9 => {
                let list = self.bag(item, scope, depth);
                self.quantifier(list, *item, scope, depth)
            }
            _ => Expr::Subquery("EXISTS", self.subquery(scope, depth)),
        }
    }

    pub(super) fn quantifier(&mut self, list: Expr, item: Type, scope: &Scope, depth: usize) -> Expr {
        let var = if self.chance(15) { self.variable(scope, &[item]) } else { None }
            .unwrap_or_else(|| self.fresh());
        let predicate = self.expression(Boolean, &scope.with(var, item), depth);
        Expr::Quantifier(self.pick(&["all", "any", "none"]), var, [list, predicate].into())
    }

    fn list(&mut self, item: &'static Type, scope: &Scope, depth: usize) -> Expr {
        match self.below(6) {
            0 => function("reverse", self.expression(List(item), scope, depth)),
            1 => Expr::Binary("+", [(); 2].map(|()| self.expression(List(item), scope, depth)).into()),
            2 | 3 => {
                let (var, source) = (self.fresh(), self.item_type(scope));
                let list = self.expression(List(source), scope, depth);
                let [predicate, value] =
                    [Boolean, *item].map(|ty| self.expression(ty, &scope.with(var, *source), depth));
                Expr::Comprehension(var, [list, predicate, value].into())
            }
            _ => {
                let mut inner = Scope::importing(&scope.vars);
                let mut clauses = self.clauses(&mut inner, Access::Read, depth);
                let column = [(self.fresh(), *item)];
                let mut projection = self.projection(&column, &mut inner, depth);
                projection.order = self.total_order(&column);
                clauses.push(Clause::Return(projection));
                Expr::Subquery("COLLECT", Query::single(clauses))
            }
        }
    }

    /// A list for a use that ignores its order.
    fn bag(&mut self, item: &'static Type, scope: &Scope, depth: usize) -> Expr {
        if !self.chance(45) {
            return self.expression(List(item), scope, depth);
        }
        let mut inner = scope.clone();
        let pattern = self.chain(&mut inner, depth);
        Expr::PatternComprehension((pattern, self.expression(*item, &inner, depth)).into())
    }

    fn subquery(&mut self, scope: &Scope, depth: usize) -> Query {
        let mut inner = Scope::importing(&scope.vars);
        if self.chance(30) {
            self.query(&inner, Access::Read, depth).0
        } else {
            Query::single(vec![Clause::Match(self.pattern(&mut inner, depth))])
        }
    }

    /// The condition of a `WHERE`.
    pub(super) fn predicate(&mut self, scope: &Scope, depth: usize) -> Expr {
        let terms = self.repeat([1, 3], 15, |this| match this.below(10) {
            8 => Expr::Pattern(this.pattern_predicate(scope).into()),
            9 => Expr::Not(Expr::Pattern(this.pattern_predicate(scope).into()).into()),
            _ => this.expression(Boolean, scope, depth),
        });
        terms.into_iter().reduce(|a, b| binary("AND", a, b)).unwrap()
    }
}
