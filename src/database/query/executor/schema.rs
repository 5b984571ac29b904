//! Changes of the schema.

use std::sync::Arc;

use super::{DynContext, Output, Stage};
use crate::{
    EntityKind, Error, Index, SchemaChange, SearchIndex, Value,
    eval::{Values, evaluate},
    index_options::IndexOptions,
    model::{
        schema_command::{SchemaAction, SchemaCommand},
        text::kind_name,
    },
    plan::Expr,
};

const NOT_FOUND: &str = "Neo.DatabaseError.Schema.SchemaRuleNotFound";

impl Stage {
    pub(super) async fn change_schema(
        &mut self,
        command: &SchemaCommand<Expr>,
        session: &mut DynContext<'_>,
    ) -> Result<Output, Error> {
        if self.inbox.take(1).is_none() {
            return Ok(self.inbox.wait());
        }
        let [name, options] = [&command.name, &command.options].map(|expr| {
            expr.as_ref().map(|expr| evaluate(expr, &mut Values::new(), &session.run.env())).transpose()
        });
        let (options, if_missing) = (options?, command.is_conditional);
        let name = match name? {
            None => command.action.default_name().into(),
            Some(Value::String(name)) => name,
            Some(other) => {
                return Err(Error::type_mismatch(format!(
                    "The name of an index or constraint is a string, not {}",
                    kind_name(&other)
                )));
            }
        };
        let search_kind =
            if let SchemaAction::CreateSearch(index) = &command.action { Some(index.kind) } else { None };
        let options = IndexOptions::read(search_kind, options.as_ref())?;
        let is_changed = match &command.action {
            SchemaAction::Create(kind, index) => {
                let change = SchemaChange::Create { index: Index { name, ..index.clone() }, if_missing };
                match kind {
                    EntityKind::Node => session.graph.change_schema(change).await?,
                    EntityKind::Relationship => session.graph.change_relationship_schema(change).await?,
                }
            }
            SchemaAction::CreateSearch(index) => {
                let index = SearchIndex { name, kind: options.kind.unwrap_or(index.kind), ..index.clone() };
                session.graph.create_search_index(index, if_missing).await?
            }
            SchemaAction::Drop { is_constraint } => {
                session.drop_rule(name, *is_constraint, command.is_conditional).await?
            }
        };
        options.warnings().for_each(|warning| session.run.notify(warning));
        let counters = &mut session.run.counters;
        *match (&command.action, command.action.is_of_constraint()) {
            (SchemaAction::Drop { .. }, false) => &mut counters.indexes_removed,
            (SchemaAction::Drop { .. }, true) => &mut counters.constraints_removed,
            (_, false) => &mut counters.indexes_added,
            (_, true) => &mut counters.constraints_added,
        } += u64::from(is_changed);
        Ok(Output::Rows(Vec::new()))
    }
}

impl DynContext<'_> {
    async fn drop_rule(
        &mut self,
        name: Arc<str>,
        is_constraint: bool,
        if_there: bool,
    ) -> Result<bool, Error> {
        let code = if is_constraint {
            "Neo.DatabaseError.Schema.ConstraintDropFailed"
        } else {
            "Neo.DatabaseError.Schema.IndexDropFailed"
        };
        let mut known = [self.run.schema.indexes.clone(), self.graph.relationship_indexes()?].concat();
        known.extend(self.graph.search_indexes()?.iter().map(SearchIndex::as_name));
        if known.iter().any(|index| index.name == name && index.is_constraint() != is_constraint) {
            let advice =
                if is_constraint { "an index: use DROP INDEX" } else { "a constraint: use DROP CONSTRAINT" };
            return Err(Error::run(code, "", format!("{name} is {advice}")));
        }
        let dropped = self.graph.change_schema(SchemaChange::Drop { name, if_there }).await;
        dropped.map_err(|failure| Error {
            code: if failure.code == NOT_FOUND { code } else { failure.code },
            ..failure.into()
        })
    }
}
