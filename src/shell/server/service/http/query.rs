//! Runs a console statement in its own transaction.

use std::{sync::Arc, time::Duration};

use axum::{
    body::Body,
    http::{StatusCode, request::Parts},
};
use kotoba_base::limits::PAGE_STATEMENT_MAX;
use kotoba_coordinator::{
    statement::{options::BeginOptions, session::Session},
    supervision::activity::{Client, Protocol},
};
use kotoba_node::handle::calls::Call;
use kotoba_query::{Description, Effect, Error, Failure, Kind, Map, Value};
use kotoba_rpc::{net, wire::json::from_json};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use tokio::time::Instant;

use super::{Http, Refusal, guard::Viewer, sheet::Sheet};
use crate::service::{recorder::StatementRecorder, transact};

/// Rows that are read at a time.
const BATCH_ROWS: usize = 128;
/// The id of the only result.
const RESULT: u64 = 0;
const ACCESS_MODE: &str = "Neo.ClientError.Statement.AccessMode";

#[derive(Deserialize)]
struct QueryRequest {
    statement: String,
    #[serde(default)]
    writes: bool,
    /// A map, in JSON or in Cypher. Text, since a browser rounds large integers.
    #[serde(default)]
    parameters: String,
    /// A point in time to read at.
    as_of: Option<String>,
    /// The console has sent the statement by itself, to fill the page.
    #[serde(default)]
    background: bool,
}

impl Http {
    pub(super) async fn query(&self, request: &Parts, body: Body) -> Result<Json, Refusal> {
        let (Viewer { services, login, .. }, input) =
            self.admit_request::<QueryRequest>(request, body).await?;
        let serving = services.serving()?;
        let as_of = input
            .as_of
            .as_deref()
            .map(|text| serving.transactions.point_in_time(&Value::String(text.into())));
        let as_of =
            as_of.transpose().map_err(|error| Refusal(StatusCode::UNPROCESSABLE_ENTITY, error.what()))?;
        let client = Client::new(Protocol::Http, login.clone(), net::client_address(&request.extensions));
        let mut session = Session::new(Arc::clone(&serving.transactions), client);
        let mut recorder = StatementRecorder::new(serving, Call::PageRun, &session);
        if input.background && !input.writes {
            recorder.count_as_console_reads();
        }
        let limit = serving
            .transactions
            .default_timeout()
            .map_or(PAGE_STATEMENT_MAX, |limit| limit.min(PAGE_STATEMENT_MAX));
        let options = BeginOptions {
            timeout: Some(limit),
            only_reads: !input.writes,
            effect_max: (!input.writes).then_some(Effect::Read),
            as_of,
            ..BeginOptions::default()
        };
        let running = async move {
            let result = run(&mut session, &mut recorder, input, options).await;
            recorder.follow(&session);
            recorder.end(&result);
            result
        };
        // If the browser disconnects, this future is dropped, which cancels the statement.
        let result = serving.transactions.job(Box::pin(running)).await?;
        let mut answer = result
            .map_err(|error| Refusal(StatusCode::UNPROCESSABLE_ENTITY, explain(&error, options, limit)))?;
        // The statement may have created the first user, whom the login then stands for, or have dropped its own.
        answer["user"] = serving.users.allows(&login, None).then(|| login.name()).into();
        Ok(answer)
    }
}

async fn run(
    session: &mut Session,
    recorder: &mut StatementRecorder,
    input: QueryRequest,
    options: BeginOptions,
) -> Result<Json, Error> {
    let (began, mut sheet) = (Instant::now(), Sheet::default());
    let parameters = parameters(session, recorder, input.parameters.trim(), options).await?;
    recorder.begin(&input.statement, &parameters);
    let columns = session.run_autocommit(options, Map::new(), RESULT, &input.statement, parameters).await?;
    let as_of = session.chosen_snapshot(RESULT);
    let (summary, is_cut) = loop {
        let (batch, end) = session.next(RESULT, BATCH_ROWS).await?;
        let is_cut = batch.rows.iter().any(|row| sheet.add(row).is_err());
        match end {
            Some(summary) => break (summary, is_cut),
            None if is_cut => break (session.close(RESULT).await?, is_cut),
            None => {}
        }
    };
    let step = |step: &Description| {
        json!({
            "operator": step.operator, "depth": step.depth, "arguments": step.arguments(), "variables": step.identifiers(),
            "estimated": step.estimated_rows(), "rows": step.rows, "hits": step.hits,
        })
    };
    let notifications = session.notifications.iter().map(|notification| &*notification.description);
    Ok(json!({
        "columns": columns.iter().map(|name| &**name).collect::<Json>(),
        "rows": sheet.rows,
        "json": sheet.json,
        "is_cut": is_cut,
        "only_reads": summary.kind == Kind::Read,
        "database": *session.database.name,
        "as_of": as_of.map(|timestamp| timestamp.to_string()),
        "graph": sheet.picture,
        "changes": transact::summary(&summary).counters,
        "plan": summary.plan.iter().flatten().map(step).collect::<Json>(),
        "notifications": notifications.collect::<Json>(),
        "ms": began.elapsed().as_millis(),
    }))
}

/// Reads JSON, or evaluates Cypher without writing.
async fn parameters(
    session: &mut Session,
    recorder: &mut StatementRecorder,
    text: &str,
    options: BeginOptions,
) -> Result<Map, Error> {
    let value = match serde_json::from_str(if text.is_empty() { "{}" } else { text }) {
        Ok(json) => Some(from_json(json)),
        Err(_) => {
            let (options, statement) = (
                BeginOptions { only_reads: true, effect_max: Some(Effect::Read), ..options },
                format!("RETURN\n{text}\nAS parameters"),
            );
            recorder.begin(&statement, &Map::new());
            let started = session.run_autocommit(options, Map::new(), RESULT, &statement, Map::new()).await;
            let in_parameters = |error: Error| match error.code {
                ACCESS_MODE => invalid("The parameters may only read: move the write into the statement."),
                _ => Error { message: format!("In the parameters: {}", error.message), ..error },
            };
            started.map_err(in_parameters)?;
            let (batch, end) = session.next(RESULT, BATCH_ROWS).await.map_err(in_parameters)?;
            if end.is_none() {
                session.close(RESULT).await?;
            }
            recorder.pause();
            batch.rows.first().and_then(|row| row.first().cloned())
        }
    };
    match value {
        Some(Value::Map(map)) => Ok(Arc::unwrap_or_clone(map)),
        _ => Err(invalid("The parameters are no map: write {name: 'Ann'}.")),
    }
}

fn invalid(message: &str) -> Error {
    Failure { code: "Neo.ClientError.Request.Invalid", message: message.into() }.into()
}

/// The advice for drivers does not help where the console has set the options. The console matches "The statement writes".
fn explain(error: &Error, options: BeginOptions, limit: Duration) -> String {
    match error.code {
        ACCESS_MODE if options.only_reads || options.as_of.is_some() => {
            "The statement writes: tick \"Allow writes\" to run it.".to_owned()
        }
        "Neo.ClientError.Transaction.TransactionTimedOut" => format!(
            "The statement was stopped after {} s; what IN TRANSACTIONS has committed stays. Run the rest with `kotoba-cluster query`.",
            limit.as_secs_f64()
        ),
        code => format!("{}\n{code}", error.message),
    }
}
