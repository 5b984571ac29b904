//! Lists and drops named graphs, and lists running algorithms.

use std::collections::BTreeMap;

use super::{
    JobInfo,
    catalog::{Change, Definition},
    resolver,
};
use crate::{
    Error, LocalTime, TransactionInfo, Value,
    executor::DynContext,
    procedures::{
        handler::{Call, CallResult, Fields, rows},
        values::{as_integer, failed, text},
    },
};

/// A string argument that may be left out.
fn optional<'a>(call: &Call<'a>, index: usize) -> Option<&'a str> {
    call.text(index).ok().filter(|text| !text.is_empty())
}

pub(super) async fn list(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    let (view, wanted, mut found) = (session.host()?.catalog().await?, optional(&call, 0), Vec::new());
    let mut definitions =
        Vec::from_iter(view.visible().filter(|graph| wanted.is_none_or(|name| *name == *graph.name)));
    definitions.sort_by_key(|graph| (&graph.name, graph.owner != view.user, &graph.owner));
    let has_counts = ["nodeCount", "relationshipCount", "density", "degreeDistribution"]
        .iter()
        .any(|column| call.yields(column));
    for definition in definitions {
        let mut fields = Fields::new();
        if has_counts && view.erasure.affects(definition.timestamp) {
            match resolver::materialize(definition, view.erasure, session).await {
                Ok(cached) => fields = cached.graph.describe(),
                // A graph that cannot be rebuilt is still listed, so that it can be dropped.
                Err(error) if error.code == Error::PROCEDURE_FAILED => {}
                Err(error) => return Err(error),
            }
        }
        found.push(row(call, definition, fields, session));
    }
    rows(found)
}

pub(super) async fn exists(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    let (name, view) = (call.text(0)?, session.host()?.catalog().await?);
    rows([vec![text(name), Value::Boolean(view.find(name, Some(&view.user))?.is_some())]])
}

pub(super) async fn drop(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    let names = if let Value::List(names) = &call.arguments[0] { &names[..] } else { &call.arguments[..1] };
    if optional(&call, 2)
        .is_some_and(|database| !database.eq_ignore_ascii_case(&session.run.context.database))
    {
        return Err(failed("gds.graph.drop works in its own database: put USE before it"));
    }
    let (view, mut found, mut dropped) = (session.host()?.catalog().await?, BTreeMap::new(), Vec::new());
    let must_exist = call.arguments[1] != Value::Boolean(false);
    for name in names {
        let Value::String(name) = name else {
            return Err(failed("graphName is a string or a list of strings"));
        };
        match view.find(name, optional(&call, 3))? {
            None if must_exist => return Err(resolver::not_found(name, session)),
            definition => found.extend(definition.map(|definition| (name, definition))),
        }
    }
    for (name, definition) in found {
        if resolver::change(Change::Drop(definition.id), session).await? {
            dropped.push(row(call, definition, Fields::new(), session));
        } else if must_exist {
            return Err(resolver::not_found(name, session));
        }
    }
    rows(dropped)
}

pub(super) async fn system_info(_: Call<'_>, _: &mut DynContext<'_>) -> CallResult {
    rows([["gdsVersion", super::VERSION], ["gdsEdition", "Unlicensed"]].map(|row| row.map(text).to_vec()))
}

/// `fields` come before those of the definition.
fn row<'a>(
    call: Call<'_>,
    definition: &'a Definition,
    mut fields: Vec<(&'a str, Value)>,
    session: &DynContext<'_>,
) -> Vec<Value> {
    fields.extend([
        ("graphName", text(&definition.name)),
        ("database", text(&session.run.context.database)),
        ("databaseLocation", text("local")),
        ("username", text(&definition.owner)),
        ("timestamp", Value::Integer(definition.timestamp.cast_signed())),
    ]);
    fields.extend(definition.listing.iter().map(|(name, value)| (&**name, value.clone())));
    call.row(&fields)
}

/// The jobs of all nodes, as far as `SHOW TRANSACTIONS` shows them to the user.
pub(super) async fn progress(call: Call<'_>, session: &mut DynContext<'_>) -> CallResult {
    let transactions = session.graph.transactions().await?;
    let row = |transaction: &TransactionInfo| {
        let Value::Map(job) = transaction.metadata.get(JobInfo::METADATA_KEY)? else { return None };
        let id =
            job.get("jobId").filter(|id| optional(&call, 0).is_none_or(|wanted| **id == text(wanted)))?;
        let (percent, elapsed) =
            (as_integer(job.get("percent")?)?.clamp(0, 100) as usize, transaction.statement.as_ref()?.2);
        let began = (transaction.start_time + transaction.elapsed).saturating_sub(elapsed);
        Some(call.row(&[
            ("username", text(&transaction.username)),
            ("jobId", id.clone()),
            ("taskName", job.get("taskName")?.clone()),
            ("progress", text(&format!("{percent}%"))),
            ("progressBar", text(&format!("[{:~<10}]", "#".repeat(percent / 10)))),
            ("status", text("RUNNING")),
            (
                "timeStarted",
                Value::LocalTime(LocalTime {
                    nanoseconds: (began.as_secs() % 86_400).cast_signed() * 1_000_000_000,
                }),
            ),
            ("elapsedTime", text(&format!("{} seconds", elapsed.as_secs()))),
            ("transactionId", text(&transaction.id)),
        ]))
    };
    let found = Vec::from_iter(transactions.iter().filter_map(row));
    match optional(&call, 0) {
        // The Python client looks for these words.
        Some(id) if found.is_empty() => {
            Err(failed(format!("No task with job id `{}` was found.", crate::excerpt(id))))
        }
        _ => rows(found),
    }
}
