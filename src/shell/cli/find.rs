//! `find`: nodes and edges by a property, edges by their label.

use std::{collections::BTreeSet, process::ExitCode};

use kotoba_client::v1::{self, query_request::Query};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use serde_json::Value as Json;

use super::{
    args::FindArgs,
    connect::connect,
    entity::entity_json,
    output::{self, columns, row},
    properties,
};

pub(super) async fn run(args: FindArgs) -> Result<ExitCode, ClusterError> {
    let query = query(args.label, args.property)?;
    let client = connect(args.connect).await?;
    let mut request = v1::QueryRequest {
        query: Some(query),
        options: args.consistency.read_from().options(),
        ..Default::default()
    };
    let (mut found, mut known) = (Vec::new(), BTreeSet::new());
    let limit = args.limit as usize;
    let mut progress = super::progress::Count::new("found");
    loop {
        request.limit = u32::try_from(limit - found.len()).unwrap_or(u32::MAX);
        let answer = client.query(request.clone()).await?;
        progress.add(answer.entities.len());
        for entity in answer.entities {
            // A node comes with each page of its edges.
            if known.insert(entity.cid.clone()) {
                found.push(entity_json(entity)?);
            }
        }
        if answer.resume.is_empty() {
            break;
        }
        if found.len() >= limit {
            output::message(&format!("there may be more than {limit} results: see --limit"));
            break;
        }
        request.resume = answer.resume;
    }
    let table = || {
        let text = |entity: &Json, name: &str| entity[name].as_str().unwrap_or_default().to_owned();
        let rows =
            found.iter().map(|entity| row![text(entity, "cid"), text(entity, "label"), entity["properties"]]);
        columns(&std::iter::once(row!["cid", "label", "properties"]).chain(rows).collect::<Vec<_>>())
    };
    output::print(args.output.output, &Json::Array(found.clone()), table)?;
    Ok(ExitCode::SUCCESS)
}

fn query(label: Option<String>, property: Option<String>) -> Result<Query, ClusterError> {
    if let Some(label) = label {
        return Ok(Query::ByLabel(label));
    }
    let named = properties::parse(&property.into_iter().collect::<Vec<_>>())?;
    let (name, value) = properties::to_wire(named)
        .into_iter()
        .next()
        .ok_or_else(|| ClusterError::new(ErrorCode::Usage, "neither a property nor a label is given"))?;
    Ok(Query::ByProperty(v1::PropertyEquals { name, value: Some(value) }))
}
