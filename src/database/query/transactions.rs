//! The rows of `SHOW TRANSACTIONS` and `TERMINATE TRANSACTIONS`.

use std::{sync::Arc, time::Duration};

use crate::{
    graph::DynGraph,
    model::{
        error::Error,
        temporal,
        value::{self, DateTime, Map, Value, Zone},
    },
};

/// An open transaction, as [`GraphAdministration::transactions`](crate::GraphAdministration::transactions) reports it.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct TransactionInfo {
    /// Its id, unique in the cluster.
    pub id: String,
    /// Its database. `None`: that of the statement which lists it.
    pub database: Option<String>,
    /// The node that coordinates it.
    pub node: String,
    /// Its user; empty without one.
    pub username: String,
    /// The protocol of its client.
    pub protocol: String,
    /// The id of its client's connection, or empty.
    pub connection_id: String,
    /// The address of its client, or empty.
    pub client_address: String,
    /// What its client has attached to it.
    pub metadata: Map,
    /// `Running`, `Closing` or `Terminated with reason: CODE`.
    pub status: String,
    /// When it began, since 1970.
    pub start_time: Duration,
    /// The time since then.
    pub elapsed: Duration,
    /// The id, text and elapsed time of its statement, unless it is idle.
    pub statement: Option<(String, String, Duration)>,
    /// The memory charged to it.
    pub memory_bytes: u64,
}

/// The outcome of [`GraphAdministration::terminate_transactions`](crate::GraphAdministration::terminate_transactions) for one id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Termination {
    /// The transaction's user, if the transaction was found.
    pub username: Option<String>,
    /// What happened.
    pub message: String,
}

impl Termination {
    /// No transaction has the id.
    #[must_use]
    pub fn not_found() -> Self {
        Self { username: None, message: "Transaction not found.".into() }
    }
}

/// Lists the transactions named by a list of id expressions, or all if there are none.
pub(super) async fn show(
    graph: &mut dyn DynGraph,
    named: &Value,
    database: &str,
) -> Result<Vec<Vec<Value>>, Error> {
    let (mut ids, wants_all) = (ids(named)?, matches!(named, Value::List(items) if items.is_empty()));
    ids.sort_unstable();
    let mut found = graph.transactions().await?;
    found.retain(|info| wants_all || ids.binary_search_by(|id| (**id).cmp(&info.id)).is_ok());
    Ok(found.into_iter().map(|info| row(info, database)).collect())
}

pub(super) async fn terminate(graph: &mut dyn DynGraph, named: &Value) -> Result<Vec<Vec<Value>>, Error> {
    let ids = ids(named)?;
    let outcomes = graph.terminate_transactions(&ids).await?;
    let row = |(id, Termination { username, message })| {
        vec![Value::String(id), username.as_deref().map_or(Value::Null, text), text(&message)]
    };
    Ok(ids.into_iter().zip(outcomes).map(row).collect())
}

/// Each expression of a command is an id or a list of ids.
fn ids(named: &Value) -> Result<Vec<Arc<str>>, Error> {
    /// More than a node has connections.
    const IDS_MAX: usize = 1 << 15;
    fn items(value: &Value) -> &[Value] {
        if let Value::List(items) = value { items } else { std::slice::from_ref(value) }
    }
    let id = |(count, value): (usize, &Value)| match value {
        Value::String(id) if count < IDS_MAX => Ok(Arc::clone(id)),
        _ => Err(Error::type_mismatch(format!(
            "Expected a transaction id or a list of at most {IDS_MAX}, as strings: SHOW TRANSACTIONS lists them"
        ))),
    };
    items(named).iter().flat_map(items).enumerate().map(id).collect()
}

fn row(info: TransactionInfo, database: &str) -> Vec<Value> {
    let parts = |time: Duration| (time.as_secs().cast_signed(), time.subsec_millis() * 1_000_000);
    let duration = |time| {
        let (seconds, nanoseconds) = parts(time);
        Value::Duration(value::Duration { months: 0, days: 0, seconds, nanoseconds })
    };
    let (seconds, nanoseconds) = parts(info.start_time);
    let start = Value::DateTime(DateTime { seconds, nanoseconds, zone: Zone::Offset(0) });
    let running = info.statement.as_ref().map_or(Value::Null, |(.., elapsed)| duration(*elapsed));
    let (statement_id, statement, _) = info.statement.unwrap_or_default();
    vec![
        text(info.database.as_deref().unwrap_or(database)),
        text(&info.id),
        text(&statement_id),
        text(&info.connection_id),
        text(&info.client_address),
        text(&info.username),
        text(&statement),
        text(&temporal::to_text(&start).unwrap_or_default()),
        text(&info.status),
        duration(info.elapsed),
        text(&info.protocol),
        Value::Map(Arc::new(info.metadata)),
        running,
        Value::Integer(info.memory_bytes.cast_signed()),
        text(&info.node),
    ]
}

fn text(text: &str) -> Value {
    Value::String(text.into())
}
