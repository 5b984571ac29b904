//! The page's query box: one statement, as a transaction of its own.

use std::{sync::Arc, time::Duration};

use axum::{
    body::{Body, to_bytes},
    http::{StatusCode, request::Parts},
};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use tokio::time::{Instant, timeout};

use super::{
    Http, Refusal,
    guard::{Viewer, forbidden},
    sheet::Sheet,
};
use crate::{
    limits::{PAGE_STATEMENT_MAX, STATEMENT_BYTES_MAX},
    net,
    node::{
        handle::calls::{Call, Ending},
        service::{timing::StatementClock, transact},
        txn::{
            statement::{options::BeginOptions, session::Session},
            supervision::activity::{Client, Protocol},
        },
    },
    query::{Error, Map},
};

/// Rows that are read at a time.
const ROWS: usize = 128;
/// There is one.
const RESULT: u64 = 0;

#[derive(Deserialize)]
struct Question {
    statement: String,
    #[serde(default)]
    writes: bool,
}

impl Http {
    pub(super) async fn query(&self, request: &Parts, body: Body) -> Result<Json, Refusal> {
        let Viewer { serving, login, closed } = self.admit(request).await?;
        if let Some(why) = closed {
            return Err(forbidden(why));
        }
        let question = read(body).await?;
        // Its sender may have taken its time.
        serving.users.authorize(&login, None, "the page")?;
        let mut clock = StatementClock::new(serving, Call::PageRun);
        clock.begin(&question.statement);
        let client = Client::new(Protocol::Http, login, net::client_address(&request.extensions));
        let session = Session::new(Arc::clone(&serving.transactions), client);
        let limit = serving
            .transactions
            .default_timeout()
            .map_or(PAGE_STATEMENT_MAX, |limit| limit.min(PAGE_STATEMENT_MAX));
        // Where the browser leaves, this is dropped, and the statement ends wherever it is.
        let result = serving.transactions.job(Box::pin(run(session, question, limit))).await?;
        clock.end(Ending::done_if(result.is_ok()));
        result.map_err(|error| Refusal(StatusCode::UNPROCESSABLE_ENTITY, explain(&error, limit)))
    }
}

async fn read(body: Body) -> Result<Question, Refusal> {
    let Ok(Ok(bytes)) = timeout(PAGE_STATEMENT_MAX, to_bytes(body, STATEMENT_BYTES_MAX)).await else {
        let why = format!(
            "The request is longer than {STATEMENT_BYTES_MAX} bytes, or did not arrive: send a shorter one."
        );
        return Err(Refusal(StatusCode::PAYLOAD_TOO_LARGE, why));
    };
    serde_json::from_slice(&bytes).map_err(|error| {
        Refusal(StatusCode::BAD_REQUEST, format!("The request cannot be read ({error}): reload the page."))
    })
}

async fn run(mut session: Session, question: Question, limit: Duration) -> Result<Json, Error> {
    let (began, mut sheet) = (Instant::now(), Sheet::default());
    let terms =
        BeginOptions { timeout: Some(limit), only_reads: !question.writes, ..BeginOptions::default() };
    let columns = session.run_alone(terms, Map::new(), RESULT, &question.statement, Map::new()).await?;
    let (summary, is_cut) = loop {
        let (batch, end) = session.next(RESULT, ROWS).await?;
        let is_cut = batch.rows.iter().any(|row| sheet.add(row).is_err());
        match end {
            Some(summary) => break (summary, is_cut),
            None if is_cut => break (session.close(RESULT).await?, is_cut),
            None => {}
        }
    };
    let summary = transact::summary(&summary);
    Ok(json!({
        "columns": columns.iter().map(|name| &**name).collect::<Json>(),
        "rows": sheet.rows,
        "is_cut": is_cut,
        "graph": sheet.picture,
        "changes": summary.counters,
        "plan": summary.plan,
        "ms": began.elapsed().as_millis(),
    }))
}

/// Where the page has set the terms, the advice for drivers does not help.
fn explain(error: &Error, limit: Duration) -> String {
    match error.code {
        "Neo.ClientError.Statement.AccessMode" => {
            "The statement writes: tick \"Allow writes\" to run it.".to_owned()
        }
        "Neo.ClientError.Transaction.TransactionTimedOut" => format!(
            "The statement was stopped after {} s; what IN TRANSACTIONS has committed stays. Run the rest with `kotoba-cluster query`.",
            limit.as_secs_f64()
        ),
        code => format!("{}\n{code}", error.message),
    }
}
