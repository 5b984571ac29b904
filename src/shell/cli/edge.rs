//! `edge create|get|update|delete|history`.

use std::process::ExitCode;

use kotoba_client::v1::{self, operation::Kind as Operation};
use kotoba_graph::{Kind, Marks};
use kotoba_rpc::error::ClusterError;

use super::{
    args::EdgeCommand,
    connect::partition,
    entity::{self, Update},
    properties,
};

pub(super) async fn run(command: EdgeCommand) -> Result<ExitCode, ClusterError> {
    match command {
        EdgeCommand::Create(args) => {
            let create = v1::CreateEdge {
                source_cid: args.source,
                target_cid: args.target,
                properties: properties::to_wire(properties::parse(&args.properties)?),
                label: args.label,
            };
            entity::write(
                (args.connect, args.request),
                args.output.output,
                (Operation::CreateEdge(create), Marks { edge_key: args.key, ..Marks::default() }),
                None,
            )
            .await
        }
        EdgeCommand::Get(args) => entity::get(args, Kind::Edge).await,
        EdgeCommand::Update(args) => {
            let Update { cid, set, unset } = Update::read(&args)?;
            let update = v1::UpdateEdge { cid, properties: properties::to_wire(set), unset };
            let at = partition(args.partition);
            entity::write(
                (args.connect, args.request),
                args.output.output,
                (Operation::UpdateEdge(update), Marks::default()),
                at,
            )
            .await
        }
        EdgeCommand::Delete(args) => {
            entity::delete(args, |cid| Operation::DeleteEdge(v1::DeleteEdge { cid })).await
        }
        EdgeCommand::History(args) => entity::history(args, Kind::Edge).await,
    }
}
