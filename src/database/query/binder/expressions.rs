//! Binds expressions: resolves names to slots, and checks types.

use std::sync::Arc;

use crate::{
    binder::{
        Binder, Type, budget::EXPRESSION_UNITS, numeric_ids::is_id, patterns::is_endpoint,
        subqueries::unless_null,
    },
    eval::{AggregateKind, Kind, function, functions::Implementation},
    model::{error::Error, value::Value},
    parser::ast::{Expression, ExpressionKind, MapItem, Name, Quantifier},
    plan::{Expr, Operator, ProjectedEntry},
    procedures::is_internal,
};

impl Binder<'_> {
    pub(super) fn expression(&mut self, expression: &Expression) -> Result<(Expr, Type), Error> {
        self.budget.spend(EXPRESSION_UNITS);
        self.check_budget(expression.at)?;
        if let Some(mut grouping) = self.grouping.take() {
            let result = self.grouped(&mut grouping, expression);
            self.grouping = Some(grouping);
            if let Some(bound) = result? {
                return Ok(bound);
            }
        }
        match &expression.kind {
            ExpressionKind::Literal(value) => Ok((Expr::Constant(value.clone()), Type::of_value(value))),
            ExpressionKind::Variable(name) => {
                // A variable can have the name of a constant.
                if let Some(number) = float_constant(name).filter(|_| !self.scope.names.contains_key(name)) {
                    return Ok((Expr::Constant(Value::Float(number)), Type::of(Kind::FLOAT)));
                }
                let variable = self.variable(name, expression.at)?;
                Ok((Expr::Slot(variable.slot), variable.kind.clone()))
            }
            ExpressionKind::Parameter(name) => Ok((Expr::Parameter(Arc::clone(name)), Type::ANY)),
            ExpressionKind::Function { .. } | ExpressionKind::CountStar => self.call(expression),
            ExpressionKind::List(items) => self.list(items),
            ExpressionKind::Map(entries) => {
                let entries: Result<_, Error> = entries
                    .iter()
                    .map(|(name, value)| Ok((Arc::clone(name), self.expression(value)?.0)))
                    .collect();
                Ok((Expr::Map(entries?), Type::of(Kind::MAP)))
            }
            ExpressionKind::MapProjection { variable, items } => self.map_projection(variable, items),
            ExpressionKind::Case { subject, branches, other } => {
                self.case(subject.as_deref(), branches, other.as_deref())
            }
            ExpressionKind::ListComprehension { variable, list, condition, map } => {
                self.comprehension(variable, list, condition.as_deref(), map.as_deref())
            }
            ExpressionKind::Quantifier { kind, variable, list, condition } => {
                self.quantifier(*kind, variable, list, condition)
            }
            ExpressionKind::Reduce { accumulator, start, variable, list, step } => {
                self.reduce((accumulator, start), (variable, list), step)
            }
            ExpressionKind::Pattern(pattern) if pattern.shortest.is_some() => {
                self.pattern_expression(pattern)
            }
            ExpressionKind::Pattern(_) => {
                let message = "A pattern can only be a condition: use exists { } or a pattern comprehension";
                Err(Error::syntax("UnexpectedSyntax", expression.at, message))
            }
            ExpressionKind::PatternComprehension { pattern, condition, map } => {
                self.pattern_comprehension(pattern, condition.as_deref(), map)
            }
            ExpressionKind::Subquery(kind, query) => self.subquery(*kind, query),
            _ => self.operator(expression),
        }
    }

    /// Binds an operand whose static type may be a list.
    pub(super) fn list_operand(&mut self, list: &Expression) -> Result<(Expr, Type), Error> {
        let (bound, kind) = self.expression(list)?;
        if kind.kind.meets(Kind::LIST) {
            return Ok((bound, kind));
        }
        Err(Error::syntax("InvalidArgumentType", list.at, format!("Expected a list, not {}", kind.name())))
    }

    /// Binds with a local variable in scope, which shadows any other of that name.
    pub(super) fn with_local<T>(
        &mut self,
        name: &Name,
        kind: Type,
        rule: impl FnOnce(&mut Self) -> Result<T, Error>,
    ) -> Result<(usize, T), Error> {
        let before = self.scope.names.remove(&name.text);
        let slot = self.scope.define(&name.text, kind);
        let result = rule(self);
        self.scope.names.remove(&name.text);
        self.scope.names.extend(before.map(|variable| (Arc::clone(&name.text), variable)));
        Ok((slot, result?))
    }

    fn list(&mut self, items: &[Expression]) -> Result<(Expr, Type), Error> {
        let mut bound = Vec::new();
        let mut common: Option<Type> = None;
        for item in items {
            let (item, kind) = self.expression(item)?;
            bound.push(item);
            common = Some(common.map_or(kind.clone(), |common| common.or(&kind)));
        }
        // A flat list of literals is built once, not for each row.
        let literals = bound.iter().map(|item| match item {
            Expr::Constant(value) if !matches!(value, Value::List(_)) => Some(value.clone()),
            _ => None,
        });
        let list = literals
            .collect::<Option<_>>()
            .map_or(Expr::List(bound), |items| Expr::Constant(Value::List(Arc::new(items))));
        Ok((list, Type::list(common.unwrap_or(Type::ANY))))
    }

    fn map_projection(&mut self, variable: &Name, items: &[MapItem]) -> Result<(Expr, Type), Error> {
        let name = |name: &Name| {
            let kind = ExpressionKind::Variable(Arc::clone(&name.text));
            Expression { at: name.at, height: 1, kind }
        };
        let (base, kind) = self.expression(&name(variable))?;
        if !kind.kind.meets(Kind::NODE.or(Kind::RELATIONSHIP).or(Kind::MAP)) {
            let message = format!("{} is {}, which has no properties", variable.text, kind.name());
            return Err(Error::syntax("InvalidArgumentType", variable.at, message));
        }
        let entries: Result<_, Error> = items
            .iter()
            .map(|item| {
                Ok(match item {
                    MapItem::All => ProjectedEntry::All,
                    MapItem::Property(name) => {
                        let value = Expr::Property(base.clone().into(), Arc::clone(name));
                        ProjectedEntry::Entry(Arc::clone(name), value)
                    }
                    MapItem::Entry(name, value) => {
                        ProjectedEntry::Entry(Arc::clone(name), self.expression(value)?.0)
                    }
                    MapItem::Variable(other) => {
                        ProjectedEntry::Entry(Arc::clone(&other.text), self.expression(&name(other))?.0)
                    }
                })
            })
            .collect();
        // Explicit entries override `.*`, whatever their order.
        let mut entries: Vec<_> = entries?;
        entries.sort_by_key(|entry| !matches!(entry, ProjectedEntry::All));
        Ok((Expr::MapProjection(base.into(), entries), Type::of(Kind::MAP)))
    }

    fn comprehension(
        &mut self,
        variable: &Name,
        list: &Expression,
        condition: Option<&Expression>,
        map: Option<&Expression>,
    ) -> Result<(Expr, Type), Error> {
        let (list, items) = self.list_operand(list)?;
        let (slot, ((mut plan, condition), (mapping, map))) =
            self.with_local(variable, items.item(), |binder| {
                let condition = binder
                    .capture(|binder| condition.map(|condition| binder.condition(condition)).transpose())?;
                Ok((condition, binder.capture(|binder| map.map(|map| binder.expression(map)).transpose())?))
            })?;
        let (map, item) = map.map_or((None, items.item()), |(map, kind)| (Some(map), kind));
        if plan.is_empty() && mapping.is_empty() {
            let (condition, map) = (condition.map(Box::new), map.map(Box::new));
            return Ok((Expr::Comprehension { slot, list: list.into(), condition, map }, Type::list(item)));
        }
        plan.extend(condition.map(|condition| Operator::Filter(vec![condition])).into_iter().chain(mapping));
        Ok((self.each_item(slot, list, (plan, map.unwrap_or(Expr::Slot(slot)))), Type::list(item)))
    }

    fn quantifier(
        &mut self,
        kind: Quantifier,
        variable: &Name,
        list: &Expression,
        condition: &Expression,
    ) -> Result<(Expr, Type), Error> {
        let (mut list, items) = self.list_operand(list)?;
        let (slot, (plan, mut condition)) = self.with_local(variable, items.item(), |binder| {
            binder.capture(|binder| binder.condition(condition))
        })?;
        if !plan.is_empty() {
            (list, condition) = (self.each_item(slot, list, (plan, condition)), Expr::Slot(slot));
        }
        Ok((
            Expr::Quantifier { kind, slot, list: list.into(), condition: condition.into() },
            Type::of(Kind::BOOLEAN),
        ))
    }

    /// Binds a predicate. Only here can a pattern be an expression.
    pub(super) fn condition(&mut self, condition: &Expression) -> Result<Expr, Error> {
        let (bound, kind) = match &condition.kind {
            ExpressionKind::Pattern(pattern) => self.pattern_expression(pattern)?,
            _ => self.expression(condition)?,
        };
        if kind.kind.meets(Kind::BOOLEAN) {
            return Ok(bound);
        }
        let message = format!("A condition is true or false, not {}", kind.name());
        Err(Error::syntax("InvalidArgumentType", condition.at, message))
    }

    fn reduce(
        &mut self,
        (accumulator, start): (&Name, &Expression),
        (variable, list): (&Name, &Expression),
        step: &Expression,
    ) -> Result<(Expr, Type), Error> {
        let start = self.expression(start)?.0;
        let (list, items) = self.list_operand(list)?;
        let (accumulator, (slot, (mut plan, step))) = self.with_local(accumulator, Type::ANY, |binder| {
            binder.with_local(variable, items.item(), |binder| binder.operand(step))
        })?;
        if plan.is_empty() {
            let [start, list, step] = [start, list, step].map(Box::new);
            return Ok((Expr::Reduce { accumulator, start, slot, list, step }, Type::ANY));
        }
        let list = self.store(list);
        plan.push(Operator::Extend(vec![(accumulator, step)]));
        self.plan.extend([
            Operator::Extend(vec![(accumulator, start)]),
            Operator::Reduce { list: list.clone(), slot, plan },
        ]);
        Ok((unless_null(list, Expr::Slot(accumulator)), Type::ANY))
    }

    fn call(&mut self, expression: &Expression) -> Result<(Expr, Type), Error> {
        let ExpressionKind::Function { name, is_distinct, arguments } = &expression.kind else {
            return Err(self.misplaced_aggregate(expression));
        };
        if is_aggregate(expression) {
            return Err(self.misplaced_aggregate(expression));
        }
        if *is_distinct {
            let message = format!("DISTINCT goes with functions over many rows, which {name}() is not");
            return Err(Error::syntax("UnexpectedSyntax", expression.at, message));
        }
        if let Some(bound) = self.csv_function(name, arguments, expression.at)? {
            return Ok(bound);
        }
        if is_id(name) {
            return self.numeric_id(arguments, expression.at);
        }
        if let [argument] = &arguments[..] {
            if is_endpoint(name) {
                return self.endpoint(name.eq_ignore_ascii_case("startNode"), argument);
            }
            if let ExpressionKind::Pattern(pattern) = &argument.kind
                && name.eq_ignore_ascii_case("exists")
            {
                return self.pattern_expression(pattern);
            }
        }
        if let Some(coalesce) =
            function(name).filter(|function| function.name == "coalesce" && !arguments.is_empty())
        {
            let operands =
                arguments.iter().map(|argument| self.operand(argument)).collect::<Result<_, _>>()?;
            let call = self.short_circuit(
                operands,
                |operands| Expr::Call(coalesce, operands),
                |so_far| Expr::IsNull(so_far.into()),
            );
            return Ok((call, Type::ANY));
        }
        let mut bound = Vec::new();
        let mut kinds = Vec::new();
        for argument in arguments {
            let (argument, kind) = self.expression(argument)?;
            bound.push(argument);
            kinds.push(kind);
        }
        let unknown =
            || Error::syntax("UnknownFunction", expression.at, format!("There is no function {name}()"));
        let function = function(name)
            .filter(|function| self.is_built_in || !is_internal(function.name))
            .ok_or_else(unknown)?;
        if let Implementation::Temporal = function.implementation {
            return Ok((Expr::Temporal(name.to_lowercase().into(), bound), Type::ANY));
        }
        function.check_count(bound.len(), expression.at)?;
        match function.implementation {
            Implementation::Scalar(_) => {}
            Implementation::Cypher(_) => {
                return Ok((self.expand_function(function, bound)?, Type::of(function.result)));
            }
            _ => {
                return Err(Error::syntax(
                    "UnknownFunction",
                    expression.at,
                    format!("{name}() is written as {}", function.signature),
                ));
            }
        }
        if let Some(first) = kinds.first().filter(|first| !first.kind.meets(function.accepts)) {
            let message = format!("{}() does not take {}", function.name, first.name());
            return Err(Error::syntax("InvalidArgumentType", arguments[0].at, message));
        }
        // The first item, the last item and the reversal of a list keep its item type.
        let result = match (function.name, kinds.first()) {
            ("head" | "last", Some(list)) => list.item(),
            ("tail" | "reverse", Some(list)) => list.clone(),
            ("nodes", _) => Type::list(Type::of(Kind::NODE)),
            ("relationships", _) => Type::list(Type::of(Kind::RELATIONSHIP)),
            ("labels" | "keys" | "split", _) => Type::list(Type::of(Kind::STRING)),
            ("range", _) => Type::list(Type::of(Kind::INTEGER)),
            _ => Type::of(function.result),
        };
        Ok((Expr::Call(function, bound), result))
    }

    fn misplaced_aggregate(&self, expression: &Expression) -> Error {
        if self.in_aggregate {
            let message = "An aggregation cannot be inside another one: name the inner one in a WITH before";
            return Error::syntax("NestedAggregation", expression.at, message);
        }
        let message = "An aggregation can only be in WITH and RETURN: name it in a WITH before";
        Error::syntax("InvalidAggregation", expression.at, message)
    }
}

fn float_constant(name: &str) -> Option<f64> {
    let constants = [("NaN", f64::NAN), ("Inf", f64::INFINITY), ("Infinity", f64::INFINITY)];
    constants.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, number)| number)
}

/// Whether the function is an aggregate.
pub(super) fn is_aggregate(expression: &Expression) -> bool {
    match &expression.kind {
        ExpressionKind::CountStar => true,
        ExpressionKind::Function { name, .. } => AggregateKind::named(name).is_some(),
        _ => false,
    }
}
