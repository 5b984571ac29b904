//! `changes`, `erase` and `retention`.

use std::{
    io::{self, Write as _},
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use clap::Args;
use kotoba_base::level::FeatureLevel;
use kotoba_client::{Client, Records};
use kotoba_graph::Cid;
use kotoba_query::{self as query, Map, Value};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::QueryOptions,
    wire::{errors, json::to_json},
};
use serde_json::Value as Json;

use super::{
    args::{ConnectArgs, OutputArgs},
    connect::connect,
    databases, output,
    serve::stop_signal,
};

/// The exit status while a node's files or a related database still hold erased data.
const PENDING: u8 = 3;
const REPORT: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub(super) struct ChangesArgs {
    /// A cursor, a timestamp, a bookmark or a time such as 2026-12-01T09:00Z [default: the earliest retained change].
    #[arg(long, value_name = "WHEN")]
    from: Option<String>,
    /// Keeps printing new changes until it is stopped.
    #[arg(long)]
    follow: bool,
    /// Keeps the cursor in this file. If the file exists, the feed resumes from there instead of --from.
    #[arg(long, value_name = "FILE")]
    cursor_file: Option<PathBuf>,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Args)]
pub(super) struct EraseArgs {
    /// The CIDs (element ids) of nodes and edges, or the keys of nodes. Each command rewrites the database's tables, so name many at once.
    #[arg(value_name = "CID|KEY", required = true)]
    entities: Vec<String>,
    /// Keeps the current versions, and all relationships.
    #[arg(long)]
    history_only: bool,
    /// How long to wait for the nodes to rewrite their files. They continue afterwards.
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = humantime::parse_duration)]
    wait: Duration,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Args)]
pub(super) struct RetentionArgs {
    /// How long history is kept from now on, such as 30d, or `forever`. Older history is deleted permanently. Without --database
    /// this is the cluster's default: it holds for neo4j, for new databases, and for those without a period of their own.
    #[arg(value_name = "TIME")]
    period: Option<String>,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) async fn changes(args: ChangesArgs) -> Result<ExitCode, ClusterError> {
    let saved = args.cursor_file.as_deref().map(read_cursor).transpose()?.flatten();
    let mut changes = connect(args.connect).await?.changes(saved.or(args.from).as_deref(), args.follow);
    let printing = async {
        loop {
            let text = match changes.next_json().await {
                Ok(Some(text)) => text,
                Ok(None) => return Ok(ExitCode::SUCCESS),
                Err(error) if args.follow && errors::is_transient(&error) => {
                    output::message(&format!("the feed waits: {}", error.what()));
                    continue;
                }
                Err(error) => return Err(error),
            };
            // The cursor must not advance past changes that were not written out.
            if let Err(error) = io::stdout().write_all(&text).and_then(|()| io::stdout().flush()) {
                return output::whole(Err(error)).map(|()| ExitCode::SUCCESS);
            }
            args.cursor_file.iter().try_for_each(|path| write_cursor(path, changes.cursor()))?;
        }
    };
    tokio::select! {
        biased;
        status = stop_signal()? => Ok(status),
        ended = printing => ended,
    }
}

fn read_cursor(path: &Path) -> Result<Option<String>, ClusterError> {
    match std::fs::read_to_string(path) {
        Ok(text) => {
            Ok(Some(text.trim_start_matches('\u{feff}').trim().to_owned())
                .filter(|cursor| !cursor.is_empty()))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => {
            Err(ClusterError::new(ErrorCode::File, format!("cannot read {}: {error}", path.display())))
        }
    }
}

/// A crash leaves the old cursor or the new one.
fn write_cursor(path: &Path, cursor: &str) -> Result<(), ClusterError> {
    let unfinished = path.with_added_extension("new");
    let write = || {
        let mut file = std::fs::File::create(&unfinished)?;
        writeln!(file, "{cursor}")?;
        file.sync_data()?;
        std::fs::rename(&unfinished, path)
    };
    write().map_err(|error| {
        ClusterError::new(ErrorCode::File, format!("cannot write {}: {error}", path.display()))
    })
}

pub(super) async fn erase(args: EraseArgs) -> Result<ExitCode, ClusterError> {
    let entity = |name: &String| match (name.parse::<Cid>(), Value::String(name.as_str().into())) {
        (Ok(_), cid) => cid,
        (Err(_), key) => Value::Map(Arc::new(Map::from([("key".into(), key)]))),
    };
    let cids = Value::List(Arc::new(args.entities.iter().map(entity).collect()));
    let parameters =
        [("cids", cids), ("historyOnly", Value::Boolean(args.history_only)), ("wait", duration(args.wait))];
    let client = connect(args.connect).await?;
    let reporting = async {
        let mut elapsed = std::time::Duration::ZERO;
        loop {
            tokio::time::sleep(REPORT).await;
            elapsed += REPORT;
            output::message(&format!("erasing: the nodes rewrite their files ({} s)", elapsed.as_secs()));
        }
    };
    let result = tokio::select! {
        biased;
        result = call(&client, "CALL db.erase($cids, {historyOnly: $historyOnly, wait: $wait})", parameters) => result?,
        never = reporting => never,
    };
    let names = |column: &str| {
        Vec::from_iter(result[column].as_array().into_iter().flatten().filter_map(Json::as_str))
    };
    let [unknown, pending, erased_in, held_by] = ["unknown", "pending", "erasedIn", "heldBy"].map(names);
    output::print(args.output.output, &result, || {
        let what = if args.history_only { "the history of " } else { "" };
        let also = if erased_in.is_empty() {
            String::new()
        } else {
            format!(", and their copies in {}", erased_in.join(", "))
        };
        format!("erased {what}{} nodes and {} relationships{also}", result["nodes"], result["relationships"])
    })?;
    if !pending.is_empty() {
        output::message(&format!(
            "not yet erased in {}: each removes it when it can, and `status` tells",
            pending.join(", ")
        ));
    }
    if !unknown.is_empty() {
        return Err(ClusterError::NotFound(format!(
            "no node or edge has the CID or key {}",
            unknown.join(", ")
        )));
    }
    Ok(if pending.is_empty() && held_by.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(PENDING) })
}

pub(super) async fn retention(args: RetentionArgs) -> Result<ExitCode, ClusterError> {
    let parse = |text: &str| match text {
        "forever" => Ok(Value::Null),
        text => humantime::parse_duration(text).map(duration).map_err(|error| {
            ClusterError::new(
                ErrorCode::Usage,
                format!("{text:?} is no time such as 30d, and not `forever`: {error}"),
            )
        }),
    };
    let (period, is_named) =
        (args.period.as_deref().map(parse).transpose()?, args.connect.database_name().is_some());
    let client = connect(args.connect).await?;
    let change = async |client: &Client, as_default: bool| match (period.clone(), as_default) {
        (Some(period), true) => {
            call(client, "CALL db.retention.set($period, {asDefault: true})", [("period", period)]).await
        }
        (Some(period), false) => call(client, "CALL db.retention.set($period)", [("period", period)]).await,
        (None, _) => call(client, "CALL db.retention()", []).await,
    };
    let mut result = change(&client, false).await?;
    if !is_named && client.status().await?.feature_level >= FeatureLevel::LINEAGE.number() {
        // First, so that a database that is created meanwhile has it.
        if let Some(text) = &args.period {
            let setting = "CALL db.settings.set('default_retention', $period) YIELD name RETURN count(*)";
            call(&client, setting, [("period", Value::String(text.as_str().into()))]).await?;
        }
        let following = async |client: Client| change(&client, true).await;
        for database in databases::further(&client).await? {
            if let Some(own) = databases::visit(&client, &database, following).await? {
                result["further_databases"][&database.name] = own;
            }
        }
    }
    output::print(args.output.output, &result, || {
        let mut text = format!("retention: {}", result["period"].as_str().unwrap_or("forever"));
        let mut add = |line: String| text.extend(["\n", &line]);
        if result["horizon"] != 0 {
            add(format!(
                "history begins at timestamp {}, {}",
                result["horizon"],
                result["time"].as_str().unwrap_or("of unknown time")
            ));
        }
        for hold in result["holds"].as_array().into_iter().flatten() {
            add(format!(
                "hold {} keeps timestamp {} until {}",
                hold["name"],
                hold["timestamp"],
                hold["expires"].as_str().unwrap_or("?")
            ));
        }
        for (name, own) in result["further_databases"].as_object().into_iter().flatten() {
            add(format!("database {name}: {}", own["period"].as_str().unwrap_or("forever")));
        }
        text
    })?;
    Ok(ExitCode::SUCCESS)
}

pub(super) fn duration(duration: Duration) -> Value {
    let seconds = i64::try_from(duration.as_secs()).unwrap_or(i64::MAX);
    Value::Duration(query::Duration { months: 0, days: 0, seconds, nanoseconds: duration.subsec_nanos() })
}

/// The only row of a statement, as an object.
pub(super) async fn call<const N: usize>(
    client: &Client,
    statement: &str,
    parameters: [(&str, Value); N],
) -> Result<Json, ClusterError> {
    let parameters = Map::from_iter(parameters.map(|(name, value)| (name.into(), value)));
    let (Records { columns, rows, .. }, notifications) =
        client.cypher_with_notifications(statement, &parameters, QueryOptions::default()).await?;
    notifications.iter().for_each(|line| output::message(line));
    Ok(columns.iter().map(ToString::to_string).zip(rows.iter().flatten().map(to_json)).collect())
}
