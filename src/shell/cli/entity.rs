//! What the commands for nodes and for edges have in common.

use std::process::ExitCode;

use kotoba_client::{Client, ReadFrom, Receipt, v1};
use kotoba_graph::{Block, Change, Kind, Marks};
use kotoba_placement::PartitionId;
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::Staleness,
    wire::convert::staleness_from_wire,
};
use serde_json::{Value as Json, json};

use super::{
    args::{ConnectArgs, DeleteArgs, GetArgs, Output, RequestArgs, UpdateArgs, WriteConsistency},
    connect::{connect, connect_to_write, partition},
    names::resolve,
    output::{self, columns, row},
    properties,
};

/// Executes one write and prints its receipt.
pub(super) async fn write(
    (connect, request): (ConnectArgs, RequestArgs),
    output: Output,
    (mut operation, marks): (v1::operation::Kind, Marks),
    partition: Option<PartitionId>,
) -> Result<ExitCode, ClusterError> {
    let client = connect_to_write(connect, &request).await?;
    for (kind, name) in names_in(&mut operation) {
        *name = resolve(&client, kind, name, &ReadFrom::default()).await?;
    }
    let operation = v1::Operation { kind: Some(operation) };
    if request.consistency == WriteConsistency::Eventual {
        if !marks.is_empty() {
            return Err(ClusterError::new(
                ErrorCode::Usage,
                "a write with labels or an edge's key cannot be eventual",
            ));
        }
        let queued = match request.request_id {
            Some(request_id) => client.queue_as(request_id, operation, partition).await?,
            None => client.queue(operation, partition).await?,
        };
        let json = json!({ "queued": true, "cid": queued.cid });
        output::print(output, &json, || queued.cid.unwrap_or_default())?;
        return Ok(ExitCode::SUCCESS);
    }
    let (receipt, change) = client.execute_marked(request.request_id, operation, marks, partition).await?;
    if change == Some(Change::ChangedSince) {
        let what = format!("{receipt} was created with this content, and has changed since");
        return Err(ClusterError::new(ErrorCode::ChangedSince, what));
    }
    if change == Some(Change::Unchanged) && matches!(output, Output::Table) {
        output::message("it was there already: nothing was created");
    }
    let mut json = receipt_json(&receipt);
    json["change"] = change.map(Change::name).into();
    output::print(output, &json, || receipt.cid.clone())?;
    Ok(ExitCode::SUCCESS)
}

/// The entity references in an operation.
fn names_in(operation: &mut v1::operation::Kind) -> Vec<(Kind, &mut String)> {
    use v1::operation::Kind as Of;
    match operation {
        Of::CreateNode(_) => Vec::new(),
        Of::CreateEdge(edge) => vec![(Kind::Node, &mut edge.source_cid), (Kind::Node, &mut edge.target_cid)],
        Of::UpdateNode(v1::UpdateNode { cid, .. }) | Of::DeleteNode(v1::DeleteNode { cid }) => {
            vec![(Kind::Node, cid)]
        }
        Of::UpdateEdge(v1::UpdateEdge { cid, .. }) | Of::DeleteEdge(v1::DeleteEdge { cid }) => {
            vec![(Kind::Edge, cid)]
        }
    }
}

pub(super) fn receipt_json(receipt: &Receipt) -> Json {
    json!({
        "cid": receipt.cid,
        "version": receipt.version,
        "partition": receipt.partition.0,
        "index": receipt.index,
    })
}

pub(super) async fn get(args: GetArgs, kind: Kind) -> Result<ExitCode, ClusterError> {
    let from = read_from(&args);
    let client = connect(args.connect).await?;
    let text = resolve(&client, kind, &args.cid, &from).await?;
    let (entity, staleness) = entity_of_kind(&client, &text, kind, from.clone()).await?;
    let labels = marks_of(&client, &entity, from).await?.labels;
    let mut json = entity_json(entity)?;
    if !labels.is_empty() {
        json["labels"] = json!(labels);
    }
    if let Some(staleness) = staleness {
        output::message(&format!("this answer is {staleness}"));
        let age = staleness.age.map(|age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        json["staleness"] = json!({ "age_ms": age, "entries": staleness.entries });
    }
    output::print(args.output.output, &json, || entity_table(&json))?;
    Ok(ExitCode::SUCCESS)
}

/// A node's labels and property types.
pub(super) async fn marks_of(
    client: &Client,
    entity: &v1::Entity,
    from: ReadFrom,
) -> Result<Marks, ClusterError> {
    if entity.kind != Kind::Node.name() {
        return Ok(Marks::default());
    }
    let node = super::connect::cid(&entity.cid)?.to_bytes();
    let partition = client.partition_count().map(|count| kotoba_placement::partition_of(&node, count));
    let block = client.block(&entity.version, ReadFrom { partition, ..from }).await?;
    Ok(block
        .and_then(|block| Block::decode_with_marks(&block).ok())
        .map(|(_, marks)| marks)
        .unwrap_or_default())
}

async fn entity_of_kind(
    client: &Client,
    cid: &str,
    kind: Kind,
    from: ReadFrom,
) -> Result<(v1::Entity, Option<Staleness>), ClusterError> {
    let answer = client.entity_answer(cid, from.clone()).await?;
    let Some(entity) = answer.entity else {
        return Err(missing(client, kind, cid, from).await);
    };
    if entity.kind == kind.name() {
        return Ok((entity, answer.staleness.map(staleness_from_wire)));
    }
    let what = format!("{cid} is no {kind} but has the kind {}", entity.kind);
    Err(ClusterError::new(ErrorCode::WrongKind, what))
}

pub(super) fn entity_json(entity: v1::Entity) -> Result<Json, ClusterError> {
    let mut json = json!({
        "cid": entity.cid,
        "version": entity.version,
        "deleted": entity.deleted,
        "properties": properties::wire_to_json(entity.properties)?,
    });
    if entity.kind == Kind::Edge.name() {
        json["label"] = entity.label.into();
        json["source"] = entity.source.into();
        json["target"] = entity.target.into();
    }
    Ok(json)
}

fn entity_table(json: &Json) -> String {
    let text = |name: &str| json[name].as_str().map_or_else(|| json[name].to_string(), str::to_owned);
    let mut rows: Vec<Vec<String>> = ["cid", "version", "deleted", "labels", "label", "source", "target"]
        .into_iter()
        .filter(|name| json.get(name).is_some())
        .map(|name| row![name, text(name)])
        .collect();
    for (name, value) in json["properties"].as_object().into_iter().flatten() {
        rows.push(row![format!("  {name}"), value]);
    }
    columns(&rows)
}

pub(super) async fn history(args: GetArgs, kind: Kind) -> Result<ExitCode, ClusterError> {
    let from = read_from(&args);
    let client = connect(args.connect).await?;
    let text = resolve(&client, kind, &args.cid, &from).await?;
    entity_of_kind(&client, &text, kind, from.clone()).await?;
    let versions = client.history(&text, from).await?.ok_or_else(|| not_found(kind, &text))?;
    let rows = versions.into_iter().map(version_json).collect::<Result<Vec<_>, _>>()?;
    let table = || {
        let head = row!["generation", "index", "version", "properties"];
        let rows = rows.iter().map(|version| {
            let content =
                if version["deleted"] == true { "deleted".into() } else { version["properties"].to_string() };
            let cid = version["version"].as_str().unwrap_or_default();
            row![version["generation"], version["index"], cid, content]
        });
        columns(&std::iter::once(head).chain(rows).collect::<Vec<_>>())
    };
    output::print(args.output.output, &Json::Array(rows.clone()), table)?;
    Ok(ExitCode::SUCCESS)
}

fn version_json(version: v1::Version) -> Result<Json, ClusterError> {
    Ok(json!({
        "version": version.version,
        "deleted": version.deleted,
        "generation": version.generation,
        "index": version.log_index,
        "properties": properties::wire_to_json(version.properties)?,
    }))
}

/// The parts of an update, checked.
pub(super) struct Update {
    pub(super) cid: String,
    pub(super) set: kotoba_graph::Properties,
    pub(super) unset: Vec<String>,
}

impl Update {
    pub(super) fn read(args: &UpdateArgs) -> Result<Self, ClusterError> {
        let cid = args.cid.clone();
        let set = properties::parse(&args.properties)?;
        if let Some(name) = args.unset.iter().find(|name| set.contains_key(*name)) {
            let what = format!("the property {name:?} is both set and removed");
            return Err(ClusterError::new(ErrorCode::Usage, what));
        }
        Ok(Self { cid, set, unset: args.unset.clone() })
    }
}

pub(super) async fn delete(
    args: DeleteArgs,
    operation: impl FnOnce(String) -> v1::operation::Kind,
) -> Result<ExitCode, ClusterError> {
    let to = (args.connect, args.request);
    write(to, args.output.output, (operation(args.cid), Marks::default()), partition(args.partition)).await
}

fn read_from(args: &GetArgs) -> ReadFrom {
    let freshness = args.consistency.read_from();
    ReadFrom { partition: partition(args.partition), ..freshness }
}

/// The error for a missing entity. The CID may be that of one of its versions.
async fn missing(client: &Client, kind: Kind, cid: &str, from: ReadFrom) -> ClusterError {
    let eventual = from.consistency == v1::Consistency::Eventual;
    let block = match client.block(cid, from).await {
        Ok(block) => block.and_then(|block| Block::decode(&block).ok()),
        Err(error) => return error,
    };
    match block {
        Some(Block::Version(version)) => {
            let what = format!(
                "{cid} is a version of {identity}: its content is at `block get {cid}` and in the history of {identity}",
                identity = version.identity
            );
            ClusterError::NotFound(what)
        }
        Some(Block::Node(_) | Block::Edge(_)) | None if eventual => {
            let what = format!("the node that was asked has not heard of a {kind} {cid}, others may have");
            ClusterError::NotFound(what)
        }
        Some(Block::Node(_) | Block::Edge(_)) | None => not_found(kind, cid),
    }
}

pub(super) fn not_found(kind: impl std::fmt::Display, cid: &str) -> ClusterError {
    ClusterError::NotFound(format!("there is no {kind} {cid} in this cluster"))
}
