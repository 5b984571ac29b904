//! `neighbors`: the edges of a node, in one or both directions.

use std::process::ExitCode;

use kotoba_client::v1;
use kotoba_graph::Kind;
use kotoba_rpc::error::ClusterError;
use serde_json::{Value as Json, json};

use super::{
    args::{Direction, NeighborsArgs},
    connect::connect,
    names::resolve,
    output::{self, columns, row},
};

pub(super) async fn run(args: NeighborsArgs) -> Result<ExitCode, ClusterError> {
    let client = connect(args.connect).await?;
    let from = args.consistency.read_from();
    let text = resolve(&client, Kind::Node, &args.cid, &from).await?;
    let direction = match args.direction {
        Direction::Out => v1::Direction::Out,
        Direction::In => v1::Direction::In,
        Direction::Both => v1::Direction::Both,
    };
    let rows = client.neighbors(&text, direction, &args.label, from).await?;
    let json = Json::Array(rows.iter().map(row_json).collect());
    let table = || {
        let head = row!["direction", "label", "node", "edge"];
        let rows = rows.iter().map(|row| row![direction_name(row), row.label, row.node, row.edge]);
        columns(&std::iter::once(head).chain(rows).collect::<Vec<_>>())
    };
    output::print(args.output.output, &json, table)?;
    Ok(ExitCode::SUCCESS)
}

fn row_json(row: &v1::Neighbor) -> Json {
    json!({ "edge": row.edge, "label": row.label, "direction": direction_name(row), "node": row.node })
}

fn direction_name(row: &v1::Neighbor) -> &'static str {
    match row.direction() {
        v1::Direction::Out => "out",
        v1::Direction::In => "in",
        v1::Direction::Both => "both",
    }
}
