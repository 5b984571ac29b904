//! Built-in functions that need operators: those written in Cypher, and the aggregate `gds.graph.project`.

use std::{
    mem::{replace, take},
    sync::Arc,
};

use super::{Binder, Type, scope::Variable};
use crate::{
    Error, Procedures,
    eval::{Function, Kind, function, functions::Implementation},
    gds,
    parser::{
        self,
        ast::{Body, ClauseKind},
    },
    plan::{Expr, Operator, Slot},
};

/// Whether a function is written in Cypher, and so reads the graph.
pub(super) fn is_cypher(name: &str) -> bool {
    name.contains('.')
        && function(name).is_some_and(|function| matches!(function.implementation, Implementation::Cypher(_)))
}

impl Binder<'_> {
    pub(super) fn expand_function(
        &mut self,
        function: &Function,
        arguments: Vec<Expr>,
    ) -> Result<Expr, Error> {
        let Implementation::Cypher(body) = function.implementation else { return Ok(Expr::NULL) };
        self.expand(
            body,
            function
                .argument_names()
                .zip(arguments.into_iter().chain(std::iter::repeat(Expr::NULL)))
                .collect(),
        )
    }

    /// Binds a built-in expression, which sees only some named values.
    pub(super) fn expand(&mut self, text: &str, values: Vec<(&str, Expr)>) -> Result<Expr, Error> {
        let Body::Query(query) =
            parser::parse(&format!("RETURN {text}"), crate::Procedures::built_in_columns)?.body
        else {
            unreachable!("it is a query")
        };
        let ClauseKind::Return(projection) = &query.parts[0][0].kind else {
            unreachable!("it begins with RETURN")
        };
        let variable = |(name, value): (&str, Expr)| {
            (name.into(), Variable { slot: self.slot_for(value), kind: Type::ANY })
        };
        let names = values.into_iter().map(variable).collect();
        let outer = (
            replace(&mut self.scope.names, names),
            take(&mut self.scope.hidden),
            self.grouping.take(),
            replace(&mut self.is_built_in, true),
        );
        let bound = self.expression(&projection.items[0].expression);
        (self.scope.names, self.scope.hidden, self.grouping, self.is_built_in) = outer;
        Ok(bound?.0)
    }

    /// The list that `gds.graph.project` aggregates: the name, the ids of both ends, the data, and the options.
    pub(super) fn projected_row(
        &mut self,
        function: &Function,
        mut arguments: Vec<(Expr, Type)>,
    ) -> Result<Expr, Error> {
        arguments.resize(function.arguments.1, (Expr::NULL, Type::ANY));
        let mut row = Vec::new();
        for (index, (value, kind)) in arguments.into_iter().enumerate() {
            row.push(match index {
                1 | 2 if kind.kind == Kind::NODE => self.expand("id(node)", vec![("node", value)])?,
                1 | 2 => self.expand("internal.projectedId(node)", vec![("node", value)])?,
                _ => value,
            });
        }
        if row.len() > 5 {
            let older = vec![("nodes", row.remove(3)), ("rel", row.remove(3))];
            let data = "apoc.map.merge(nodes, apoc.map.merge({relationshipProperties: rel.properties}, apoc.map.removeKey(rel, 'properties')))";
            row.insert(3, self.expand(data, older)?);
        }
        Ok(Expr::List(row))
    }

    /// Makes the named graph of the rows in a slot, and returns the slot of its summary.
    pub(super) fn finalize_projection(&mut self, rows: Slot) -> Slot {
        let (procedure, slot) = (
            Arc::clone(Procedures::built_in().named(gds::FINALIZER).expect("it is built in")),
            self.scope.slot(),
        );
        self.plan.push(Operator::Procedure {
            procedure,
            arguments: vec![Expr::Slot(rows)],
            columns: vec![(0, slot)],
            is_void: false,
        });
        slot
    }
}
