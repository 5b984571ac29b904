//! `refused list|retry|forget`: queued writes that their partitions have refused.

use std::process::ExitCode;

use kotoba_client::{Client, routes, v1};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use serde_json::{Value as Json, json};

use super::{
    args::{MembersArgs, RefusedCommand, SettleArgs},
    connect::connect,
    output::{self, columns, row},
    properties,
};

pub(super) async fn run(command: RefusedCommand) -> Result<ExitCode, ClusterError> {
    match command {
        RefusedCommand::List(args) => list(args).await,
        RefusedCommand::Retry(args) => settle(args, true).await,
        RefusedCommand::Forget(args) => settle(args, false).await,
    }
}

async fn list(args: MembersArgs) -> Result<ExitCode, ClusterError> {
    let client = connect(args.connect).await?;
    let mut rows = vec![row!["node", "number", "write", "refused because"]];
    let mut refused = Vec::new();
    let mut missing = None;
    for (node, address) in nodes(&client).await? {
        let writes = match all_of(&client, &address).await {
            Ok(writes) => writes,
            Err(error) => {
                output::message(&error.report());
                missing.get_or_insert(error.code());
                continue;
            }
        };
        for write in writes {
            let operation = operation_json(write.operation)?;
            let named = operation.as_object().and_then(|operation| operation.iter().next());
            let shown = named.map(|(name, parts)| format!("{name} {parts}")).unwrap_or_default();
            let reason = format!("{}: {}", write.error_code, write.error_message);
            rows.push(row![node, write.number, shown, reason]);
            refused.push(json!({
                "node": node,
                "number": write.number,
                "operation": operation,
                "code": write.error_code,
                "reason": write.error_message,
            }));
        }
    }
    output::print(args.output.output, &json!({ "refused": refused }), || match rows.len() {
        1 => "no write was refused".to_owned(),
        _ => columns(&rows),
    })?;
    Ok(missing.map_or(ExitCode::SUCCESS, |code| ExitCode::from(code.exit_status().number())))
}

async fn settle(args: SettleArgs, again: bool) -> Result<ExitCode, ClusterError> {
    let client = connect(args.connect).await?;
    let Some((_, address)) = nodes(&client).await?.into_iter().find(|(node, _)| *node == args.node_id) else {
        let what = format!("no member is called {}", args.node_id);
        return Err(ClusterError::new(ErrorCode::NotFound, what));
    };
    let numbers = match args.all {
        true => {
            // Those writes have unknown outcomes, so the user must name them to retry them.
            let in_doubt =
                |write: &v1::RefusedWrite| write.error_code == ErrorCode::SessionExpired.to_string();
            let mut writes = all_of(&client, &address).await?;
            writes.retain(|write| !again || !in_doubt(write));
            writes.iter().map(|write| write.number).collect()
        }
        false => args.numbers,
    };
    let (mut settled, mut unknown) = (Vec::new(), None);
    for number in numbers {
        match client.settle_refused(&address, number, again).await {
            Ok(()) => settled.push(number),
            // Another client may have settled this write. The others still proceed.
            Err(error) if error.code() == ErrorCode::NotFound => _ = unknown.insert(error),
            Err(error) => return Err(error),
        }
    }
    if let Some(unknown) = unknown.filter(|_| settled.is_empty()) {
        return Err(unknown);
    }
    let done = if again { "queued again" } else { "forgotten" };
    let json = json!({ "node": args.node_id, "settled": settled });
    output::print(args.output.output, &json, || format!("{} {done}", settled.len()))?;
    Ok(ExitCode::SUCCESS)
}

/// The members and their addresses.
async fn nodes(client: &Client) -> Result<Vec<(String, String)>, ClusterError> {
    let nodes = client.refresh().await?.nodes;
    Ok(nodes.into_iter().filter_map(|node| Some((node.id.clone(), routes::address_of(&node)?))).collect())
}

async fn all_of(client: &Client, address: &str) -> Result<Vec<v1::RefusedWrite>, ClusterError> {
    let mut writes: Vec<v1::RefusedWrite> = Vec::new();
    loop {
        let from = writes.last().map_or(0, |write| write.number + 1);
        let page = client.refused(address, from).await?;
        if page.is_empty() {
            return Ok(writes);
        }
        writes.extend(page);
    }
}

/// An operation as JSON, under its protobuf name.
fn operation_json(operation: Option<v1::Operation>) -> Result<Json, ClusterError> {
    use v1::operation::Kind;
    let properties = properties::wire_to_json;
    Ok(match operation.and_then(|operation| operation.kind) {
        Some(Kind::CreateNode(create)) => {
            json!({ "create_node": { "key": create.key, "properties": properties(create.properties)? } })
        }
        Some(Kind::UpdateNode(v1::UpdateNode { cid, properties: set, unset })) => {
            json!({ "update_node": { "cid": cid, "properties": properties(set)?, "unset": unset } })
        }
        Some(Kind::DeleteNode(delete)) => json!({ "delete_node": { "cid": delete.cid } }),
        Some(Kind::CreateEdge(create)) => json!({ "create_edge": {
            "source": create.source_cid,
            "label": create.label,
            "target": create.target_cid,
            "properties": properties(create.properties)?,
        } }),
        Some(Kind::UpdateEdge(v1::UpdateEdge { cid, properties: set, unset })) => {
            json!({ "update_edge": { "cid": cid, "properties": properties(set)?, "unset": unset } })
        }
        Some(Kind::DeleteEdge(delete)) => json!({ "delete_edge": { "cid": delete.cid } }),
        None => Json::Null,
    })
}
