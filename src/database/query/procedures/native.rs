//! The procedures that are written in Rust.

use std::{sync::Arc, time::Duration};

use super::{Procedures, databases, handler::Rows, rules, subgraph, text, texts, users};
use crate::{
    Analyzer, Context, EntityKind, Error, NodeFilter, Privilege, Schema, Value,
    eval::{
        functions::{Function, listed, validate},
        label_names,
    },
    executor::DynContext,
    search, transactions,
};

/// The version of Neo4j whose language and procedures are followed. Libraries choose their statements by it.
pub(crate) const KERNEL_VERSION: &str = "5.26.0";

#[derive(Clone, Copy, Debug)]
pub(super) enum Native {
    /// Reports on the graph or the program.
    Report(fn(&Schema, &Context) -> Rows),
    Components,
    DatabaseInfo,
    Databases(databases::Listing),
    Indexes,
    Constraints,
    Users(users::Listing),
    ShowTransactions,
    TerminateTransactions,
    FindNodes,
    Nearest(EntityKind),
    AwaitIndexes,
    Sleep,
    Subgraph,
    Validate,
}

impl Native {
    /// No arm is a wildcard, so that a new procedure has to be classified.
    pub(super) fn effect(self) -> crate::Effect {
        match self {
            Self::TerminateTransactions => crate::Effect::Irreversible,
            Self::Report(_)
            | Self::Components
            | Self::DatabaseInfo
            | Self::Databases(_)
            | Self::Indexes
            | Self::Constraints
            | Self::Users(_)
            | Self::ShowTransactions
            | Self::FindNodes
            | Self::Nearest(_)
            | Self::AwaitIndexes
            | Self::Sleep
            | Self::Subgraph
            | Self::Validate => crate::Effect::Read,
        }
    }

    pub(super) fn privilege(self) -> Privilege {
        match self {
            Self::Users(listing) => listing.privilege(),
            // The graph limits these to the transactions that the user may see.
            Self::ShowTransactions | Self::TerminateTransactions => Privilege::Read,
            // The graph lists only what the user may see.
            Self::Components | Self::Databases(_) => Privilege::OwnAccount,
            Self::Report(_)
            | Self::DatabaseInfo
            | Self::Indexes
            | Self::Constraints
            | Self::FindNodes
            | Self::Nearest(_)
            | Self::AwaitIndexes
            | Self::Sleep
            | Self::Subgraph
            | Self::Validate => Privilege::Read,
        }
    }

    pub(super) async fn call(self, arguments: &[Value], session: &mut DynContext<'_>) -> Result<Rows, Error> {
        let DynContext { graph, run } = session;
        match self {
            Self::Report(report) => Ok(report(&run.schema, &run.context)),
            Self::Components => {
                Ok(vec![vec![text("Neo4j Kernel"), texts([KERNEL_VERSION]), text(&graph.edition())]])
            }
            Self::DatabaseInfo => {
                let [id, created] = match graph.procedure_host() {
                    Some(host) => {
                        let (id, created) = host.database_origin().await;
                        [text(&id), created.as_deref().map_or(Value::Null, text)]
                    }
                    None => [Value::Null, Value::Null],
                };
                Ok(vec![vec![id, text(&run.context.database), created]])
            }
            Self::Databases(listing) => listing.rows(&arguments[0], &run.context, graph).await,
            Self::Indexes | Self::Constraints => {
                rules::rows(matches!(self, Self::Constraints), &arguments[0], &run.schema, graph)
            }
            Self::Users(listing) => listing.rows(graph).await,
            Self::ShowTransactions => transactions::show(graph, &arguments[0], &run.context.database).await,
            Self::TerminateTransactions => transactions::terminate(graph, &arguments[0]).await,
            Self::FindNodes => find_nodes(&arguments[0], &arguments[1], session).await,
            Self::Nearest(entity) => search::nearest(entity, arguments, session).await,
            Self::AwaitIndexes => search::await_indexes(arguments, graph).await.map(|()| Rows::new()),
            Self::Sleep => {
                let milliseconds = if let Value::Integer(number) = arguments[0] { number } else { 0 };
                graph.sleep(Duration::from_millis(milliseconds.try_into().unwrap_or(0))).await?;
                Ok(Rows::new())
            }
            Self::Subgraph => subgraph::nodes(arguments, session).await,
            Self::Validate => validate(arguments).map(|_| Rows::new()),
        }
    }
}

async fn find_nodes(labels: &Value, properties: &Value, session: &mut DynContext<'_>) -> Result<Rows, Error> {
    let (labels, Value::Map(properties)) = (label_names(labels)?, properties) else { return Ok(Rows::new()) };
    if properties.is_empty() {
        return Err(Error::argument(
            "db.findNodes needs a property to seek by: use MATCH for all nodes of a label",
        ));
    }
    if properties.values().any(|value| *value == Value::Null) {
        return Ok(Rows::new());
    }
    let filter = NodeFilter {
        labels,
        equal: properties.iter().map(|(name, value)| (Arc::clone(name), value.clone())).collect(),
    };
    let found = session.graph.find_nodes(&[filter]).await?.into_iter().flatten().map(Value::Node);
    Ok(found.filter(|node| session.run.env().check(node).is_ok()).map(|node| vec![node]).collect())
}

pub(super) fn column<'a>(items: impl IntoIterator<Item = &'a Arc<str>>) -> Rows {
    items.into_iter().map(|item| vec![Value::String(Arc::clone(item))]).collect()
}

pub(super) fn product(_: &Schema, context: &Context) -> Rows {
    let (name, version) = &context.product;
    vec![vec![text(name), text(version)]]
}

/// A description without the targets of its Markdown links, which resolve only in the manual.
fn without_links(mut description: &str) -> String {
    let mut plain = String::new();
    while let Some((head, tail)) = description.split_once("](")
        && let (Some((before, label)), Some((_, after))) = (head.rsplit_once('['), tail.split_once(')'))
    {
        plain.extend([before, label]);
        description = after;
    }
    plain + description
}

pub(super) fn procedures(_: &Schema, _: &Context) -> Rows {
    let row = |own: &Arc<super::Procedure>| {
        vec![
            text(&own.name),
            text(&without_links(own.description)),
            text(if own.writes() { "WRITE" } else { "READ" }),
            Value::Boolean(!own.writes()),
            text(&own.signature),
        ]
    };
    Procedures::built_in().listed().map(row).collect()
}

pub(super) fn functions(_: &Schema, _: &Context) -> Rows {
    let mut all = Vec::from_iter(listed());
    all.sort_by_key(|(_, function)| function.name);
    let row = |(category, function): (&str, &Function)| {
        let texts =
            [function.name, category, &without_links(function.description), function.signature].map(text);
        texts.into_iter().chain([true, category == "Aggregates"].map(Value::Boolean)).collect()
    };
    all.into_iter().map(row).collect()
}

pub(super) fn analyzers(_: &Schema, _: &Context) -> Rows {
    Analyzer::all().map(|analyzer| vec![text(analyzer.name())]).collect()
}
