//! The stops of the console's history slider. Timestamps are text, since a browser rounds large integers.

use std::sync::Arc;

use axum::{
    body::Body,
    http::{StatusCode, request::Parts},
};
use kotoba_base::limits::PAGE_STATEMENT_MAX;
use kotoba_coordinator::history::{
    History,
    commits::{CommitGroup, CommitQuery, Side},
};
use kotoba_query::temporal;
use kotoba_txn::Timestamp;
use serde::Deserialize;
use serde_json::{Value as Json, json};
use tokio::time::timeout;

use super::{Http, Refusal};

/// Timestamps in one answer.
const LIMIT_MAX: usize = 500;

#[derive(Deserialize)]
struct CommitsRequest {
    from: Option<String>,
    to: Option<String>,
    /// Whether to return the last page of the range instead of the first.
    #[serde(default)]
    newest: bool,
    limit: usize,
}

impl Http {
    pub(super) async fn commits(&self, request: &Parts, body: Body) -> Result<Json, Refusal> {
        let (viewer, input) = self.admit_request::<CommitsRequest>(request, body).await?;
        let query = CommitQuery {
            from: input.from.as_deref().map(timestamp).transpose()?,
            to: input.to.as_deref().map(timestamp).transpose()?,
            side: if input.newest { Side::Newest } else { Side::Oldest },
            limit: input.limit.min(LIMIT_MAX),
        };
        let transactions = &viewer.services.serving()?.transactions;
        let manager = Arc::clone(transactions);
        let listing =
            transactions.job(Box::pin(async move { History::of(&manager).list_commits(query).await }));
        let Ok(page) = timeout(PAGE_STATEMENT_MAX, listing).await else {
            let why = "The commits could not be listed in time: use db.changes with a short range.";
            return Err(Refusal(StatusCode::SERVICE_UNAVAILABLE, why.to_owned()));
        };
        let page = page??;
        Ok(json!({
            "stops": page.groups.iter().map(stop).collect::<Json>(),
            "is_complete": page.is_complete,
            "until": page.range.end.to_string(),
            "horizon": page.horizon.to_string(),
            "erased": page.erased.to_string(),
            // A database that replaces another one of its name has its own history.
            "history": transactions.cluster_id(),
        }))
    }
}

fn timestamp(text: &str) -> Result<Timestamp, Refusal> {
    let refusal =
        |_| Refusal(StatusCode::BAD_REQUEST, format!("{text:.40} is no timestamp: reload the page."));
    text.parse().map(Timestamp).map_err(refusal)
}

fn stop(group: &CommitGroup) -> Json {
    let commits = group.commits.iter().map(|(id, commit)| {
        json!({ "name": id.map(|id| id.to_string()), "user": commit.user, "changes": commit.changes })
    });
    json!({
        "timestamp": group.timestamp.to_string(),
        "time": temporal::to_text(&group.time),
        "commits": commits.collect::<Json>(),
        "is_cut": group.is_cut,
    })
}
