//! What history occupies at each node.

use std::time::Duration;

use futures_util::future::join_all;
use indicatif::HumanBytes;
use kotoba_client::{Client, v1};
use serde_json::{Value as Json, json};
use tokio::time::timeout;

/// A node that takes longer is left out: `status` is needed most when nodes are sick.
const WAIT: Duration = Duration::from_millis(500);

type Report = v1::GetHistoryResponse;

/// Released nodes have no report.
pub(super) async fn gather(client: &Client, nodes: &[v1::NodeStatus]) -> Vec<Option<Report>> {
    let asking = nodes.iter().map(|node| async move {
        (node.state != "unreachable").then_some(())?;
        timeout(WAIT, client.history_of_node(&node.address)).await.ok()?.ok()
    });
    join_all(asking).await
}

pub(super) fn json(report: Option<&Report>) -> Json {
    report.map_or(Json::Null, |report| {
        json!({
            "retention_seconds": report.retention_micros.map(|micros| Duration::from_micros(micros).as_secs()),
            "horizon": report.horizon,
            "versions": report.versions,
            "bytes": report.bytes,
            "erasure_pending": report.erasure_pending,
        })
    })
}

/// One line for the node with the most history, and one for the nodes that have yet to complete an erasure.
pub(super) fn lines(nodes: &[v1::NodeStatus], reports: &[Option<Report>]) -> Vec<String> {
    let known =
        || nodes.iter().zip(reports).filter_map(|(node, report)| Some((node.id.as_str(), report.as_ref()?)));
    let largest =
        known().filter(|(_, report)| report.versions > Some(0) || report.retention_micros.is_some());
    let usage = largest.max_by_key(|(_, report)| report.bytes).map(|(node, report)| {
        let period =
            report.retention_micros.map(|micros| humantime::format_duration(Duration::from_micros(micros)));
        let period = period.map_or_else(|| "ever".to_owned(), |period| period.to_string());
        let size = report.versions.zip(report.bytes).map(|(versions, bytes)| {
            format!(": {versions} superseded versions, {} before compression, at {node}", HumanBytes(bytes))
        });
        format!("history is kept for {period}{}\n", size.unwrap_or_default())
    });
    let pending = Vec::from_iter(known().filter(|(_, report)| report.erasure_pending).map(|(node, _)| node));
    let pending = (!pending.is_empty())
        .then(|| format!("erased data is still in the files of {}\n", pending.join(", ")));
    usage.into_iter().chain(pending).collect()
}
