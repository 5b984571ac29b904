//! Lists and drops named graphs, and lists running algorithms.

use super::{
    JobInfo,
    catalog::{Change, Definition},
    resolver,
};
use crate::{
    Error, LocalTime, TransactionInfo, Value,
    executor::DynContext,
    procedures::{
        handler::{Answer, Call, Fields, rows},
        values::{as_integer, failed, text},
    },
};

/// A string argument that may be left out.
fn optional<'a>(call: &Call<'a>, index: usize) -> Option<&'a str> {
    call.text(index).ok().filter(|text| !text.is_empty())
}

pub(super) async fn list(call: Call<'_>, session: &mut DynContext<'_>) -> Answer {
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

pub(super) async fn exists(call: Call<'_>, session: &mut DynContext<'_>) -> Answer {
    let (name, view) = (call.text(0)?, session.host()?.catalog().await?);
    rows([vec![text(name), Value::Boolean(view.find(name, Some(&view.user))?.is_some())]])
}

pub(super) async fn drop(call: Call<'_>, session: &mut DynContext<'_>) -> Answer {
    let name = call.text(0)?;
    if optional(&call, 2)
        .is_some_and(|database| !database.eq_ignore_ascii_case(&session.run.context.database))
    {
        return Err(failed("gds.graph.drop works in its own database: put USE before it"));
    }
    let view = session.host()?.catalog().await?;
    if let Some(definition) = view.find(name, optional(&call, 3))?
        && resolver::change(Change::Drop(definition.id), session).await?
    {
        return rows([row(call, definition, Fields::new(), session)]);
    }
    if call.arguments[1] == Value::Boolean(false) {
        rows([])
    } else {
        Err(resolver::not_found(name, session))
    }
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
pub(super) async fn progress(call: Call<'_>, session: &mut DynContext<'_>) -> Answer {
    if call.arguments[1] == Value::Boolean(true) {
        return Err(failed("Completed jobs are not kept: leave out showCompleted"));
    }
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
