//! `status`: nodes, leaders, positions, digests.

mod history;
mod screen;

use std::{collections::BTreeMap, process::ExitCode, time::Duration};

use kotoba_base::level::FeatureLevel;
use kotoba_client::{Client, v1};
use kotoba_rpc::{
    error::ClusterError,
    net::secret::OPEN_PEER_CALLS,
    types::{HealthProblem, resources::NoProjection},
    wire::projection::ProjectionReport,
};
use serde_json::{Value as Json, json};
use tokio::time::sleep;

use self::screen::Screen;
use super::{
    args::{Output, StatusArgs},
    connect::connect_briefly,
    output::{self, columns, row},
    serve::stop_signal,
};

/// The nodes' further reports, in the order of the nodes.
#[derive(Default)]
struct Reports {
    projections: Vec<Option<ProjectionReport>>,
    histories: Vec<Option<v1::GetHistoryResponse>>,
}

const REDRAW: Duration = Duration::from_secs(1);
const NOT_SERVING: u8 = 3;

pub(super) async fn run(args: StatusArgs) -> Result<ExitCode, ClusterError> {
    let client = connect_briefly(args.connect).await?;
    if args.watch {
        return watch(&client, args.output.output).await;
    }
    let (status, reports) = gather(&client).await?;
    show(&status, &reports, args.output.output)?;
    Ok(if status.serving { ExitCode::SUCCESS } else { ExitCode::from(NOT_SERVING) })
}

async fn gather(client: &Client) -> Result<(v1::StatusResponse, Reports), ClusterError> {
    let (status, projections) = client.status_with_projections().await?;
    let histories = history::gather(client, &status.nodes).await;
    Ok((status, Reports { projections, histories }))
}

async fn watch(client: &Client, output: Output) -> Result<ExitCode, ClusterError> {
    let screen = if output == Output::Table { Screen::take()? } else { None };
    let redraw = async {
        loop {
            let status = gather(client).await;
            match (&screen, status) {
                (Some(screen), Ok((status, reports))) => {
                    screen.draw(&fitting(&status, &reports, screen.size().0))?;
                }
                (Some(screen), Err(error)) => screen.draw(&error.report())?,
                (None, Ok((status, reports))) => show(&status, &reports, output)?,
                (None, Err(error)) => output::message(&error.report()),
            }
            sleep(REDRAW).await;
        }
    };
    tokio::select! {
        biased;
        status = stop_signal()? => Ok(status),
        ended = redraw => ended,
    }
}

fn show(status: &v1::StatusResponse, reports: &Reports, output: Output) -> Result<(), ClusterError> {
    output::print(output, &status_json(status, reports), || table(status, reports))
}

fn status_json(status: &v1::StatusResponse, reports: &Reports) -> Json {
    let nodes = status.nodes.iter().zip(reports.projections.iter().copied().chain(std::iter::repeat(None)));
    let mut nodes = Vec::from_iter(nodes.map(node_json));
    nodes
        .iter_mut()
        .zip(&reports.histories)
        .for_each(|(node, report)| node["history"] = history::json(report.as_ref()));
    json!({
        "cluster_id": status.cluster_id,
        "serving": status.serving,
        "degraded": is_degraded(status),
        "leader": status.leader,
        "feature_level": level(status.feature_level),
        "nodes": nodes,
    })
}

fn node_json((node, projection): (&v1::NodeStatus, Option<ProjectionReport>)) -> Json {
    let projection = projection.map(
        |report| json!({ "full_copy": report.mode, "obstacle": report.obstacle.map(NoProjection::reason) }),
    );
    let partition = |row: &v1::PartitionStatus| {
        let mut json = json!({
            "partition": row.partition,
            "role": row.role,
            "term": row.term,
            "commit": row.commit,
            "applied": row.applied,
            "lag": row.lag,
            "digest": row.digest,
            "feature_level": level(row.feature_level),
        });
        if !row.fault.is_empty() {
            json["fault"] = row.fault.as_str().into();
        }
        json
    };
    let bolt = Some(&node.bolt).filter(|address| !address.is_empty());
    json!({
        "id": node.id,
        "address": node.address,
        "bolt": bolt,
        "state": node.state,
        "sick": HealthProblem::sickness_in(&node.warnings),
        "warnings": node.warnings,
        "fsyncs": node.fsyncs,
        "queued": node.queued,
        "refused": node.refused,
        "feature_level": supported_level(node),
        "projection": projection,
        "partitions": node.partitions.iter().map(partition).collect::<Vec<_>>(),
    })
}

fn table(status: &v1::StatusResponse, reports: &Reports) -> String {
    let partitions = by_partition(&status.nodes);
    let mut text = summary(status, reports);
    text.push('\n');
    text.push_str(&columns(&partition_rows(&status.nodes, &partitions)));
    let notes: String = notes(&status.nodes).collect();
    if !notes.is_empty() {
        text.push('\n');
        text.push_str(&notes);
    }
    text
}

/// The status in a limited number of lines: partitions that need attention first, then as many others as fit.
fn fitting(status: &v1::StatusResponse, reports: &Reports, lines: usize) -> String {
    let mut text = summary(status, reports);
    text.extend(notes(&status.nodes));
    text.push('\n');
    // Leaves room for a header and a line about the omitted rows.
    let room = lines.saturating_sub(text.lines().count() + 2).max(1);
    let mut partitions = by_partition(&status.nodes);
    partitions.sort_by_key(|(_, replicas)| !needs_attention(replicas));
    let (shown, rest) = partitions.split_at(partitions.len().min(room));
    text.push_str(&columns(&partition_rows(&status.nodes, shown)));
    if !rest.is_empty() {
        let troubled = rest.iter().filter(|(_, replicas)| needs_attention(replicas)).count();
        let of_them = if troubled == 0 {
            "all with a leader and every replica".to_owned()
        } else {
            format!("{troubled} of them without a leader or a replica")
        };
        text.push_str(&format!("… {} more partitions, {of_them}\n", rest.len()));
    }
    text
}

/// The summary of the cluster and of each node.
fn summary(status: &v1::StatusResponse, reports: &Reports) -> String {
    let serving = match (status.serving, is_degraded(status)) {
        (true, false) => "serving",
        (true, true) => "serving, degraded",
        (false, _) => "NOT serving",
    };
    let leader = if status.leader.is_empty() { "nobody" } else { &status.leader };
    let mut text = format!(
        "cluster {}  {serving}  meta group led by {leader}\n{} partitions, replication factor {}, map epoch {}, feature level {}\n",
        status.cluster_id,
        status.partition_count,
        status.replication_factor,
        status.map_epoch,
        level(status.feature_level),
    );
    for what in &status.waiting_for {
        text.push_str(&format!("  waiting for {what}\n"));
    }
    text.push('\n');
    let mut rows =
        vec![row!["node", "address", "state", "leads", "replicas", "most behind", "fsyncs", "max level"]];
    for node in &status.nodes {
        let is_sick = node.state == "up" && HealthProblem::sickness_in(&node.warnings).is_some();
        let mut cells = row![node.id, node.address, if is_sick { "sick" } else { &node.state }];
        if node.state == "unreachable" {
            // The node's state is unknown.
            cells.extend(row!["-", "-", "-", "-", "-"]);
        } else {
            let leads = node.partitions.iter().filter(|row| row.role == "leader").count();
            let lag = node.partitions.iter().map(|row| row.lag).max().unwrap_or(0);
            let level = supported_level(node).map_or_else(|| "-".to_owned(), |level| level.to_string());
            cells.extend(row![leads, node.partitions.len(), lag, node.fsyncs, level]);
        }
        rows.push(cells);
    }
    text.push_str(&columns(&rows));
    text.extend(projection_lines(&status.nodes, &reports.projections));
    text.extend(history::lines(&status.nodes, &reports.histories));
    let mut open = Vec::new();
    for node in &status.nodes {
        for warning in &node.warnings {
            match warning == OPEN_PEER_CALLS {
                true => open.push(node.id.as_str()),
                false => text.push_str(&format!("warning: {}: {warning}\n", node.id)),
            }
        }
    }
    // It usually holds for all nodes.
    if !open.is_empty() {
        text.push_str(&format!("warning: on {}: {OPEN_PEER_CALLS}\n", open.join(", ")));
    }
    text
}

/// The state of the projection, with one line for all nodes that agree.
fn projection_lines(
    nodes: &[v1::NodeStatus],
    projections: &[Option<ProjectionReport>],
) -> impl Iterator<Item = String> {
    let mut alike = BTreeMap::<_, Vec<&str>>::new();
    for (node, report) in nodes.iter().zip(projections) {
        let source = match *report {
            Some(ProjectionReport { obstacle: Some(obstacle), .. }) => {
                format!("the store ({})", obstacle.reason())
            }
            Some(ProjectionReport { mode, .. }) => format!("a projection (--full-copy is {mode})"),
            None => continue,
        };
        alike.entry(source).or_default().push(&node.id);
    }
    alike.into_iter().map(|(source, nodes)| format!("statements run on {source}: {}\n", nodes.join(", ")))
}

/// Whether a node is out of order or a link is broken.
fn is_degraded(status: &v1::StatusResponse) -> bool {
    status.nodes.iter().any(|node| {
        node.state != "up" || node.warnings.iter().any(|warning| HealthProblem::is_warning(warning))
    })
}

/// A node's reported feature level. A node that reports none has the first.
fn level(reported: u32) -> u32 {
    reported.max(FeatureLevel::FIRST.number())
}

/// The highest feature level that a node supports, if it takes part in the cluster.
fn supported_level(node: &v1::NodeStatus) -> Option<u32> {
    node.meta.as_ref().map(|_| level(node.feature_level))
}

/// A partition and each node's report of its replica, in the order of the nodes.
type Partition<'a> = (u32, Vec<Option<&'a v1::PartitionStatus>>);

fn by_partition(nodes: &[v1::NodeStatus]) -> Vec<Partition<'_>> {
    let mut by_partition: BTreeMap<u32, Vec<Option<&v1::PartitionStatus>>> = BTreeMap::new();
    for (at, node) in nodes.iter().enumerate() {
        for row in &node.partitions {
            by_partition.entry(row.partition).or_insert_with(|| vec![None; nodes.len()])[at] = Some(row);
        }
    }
    by_partition.into_iter().collect()
}

/// Whether a partition has no leader, or an expected replica is unreported or lost.
fn needs_attention(replicas: &[Option<&v1::PartitionStatus>]) -> bool {
    let known = || replicas.iter().flatten();
    let wanted = known().map(|row| row.replicas.len()).max().unwrap_or(0);
    known().count() < wanted
        || known().all(|row| row.role != "leader")
        || known().any(|row| row.role == "faulted")
}

/// One row per partition and one column per node, with the applied index and a prefix of the digest.
fn partition_rows(nodes: &[v1::NodeStatus], partitions: &[Partition<'_>]) -> Vec<Vec<String>> {
    let mut head = row!["partition", "leader", "term", "commit"];
    head.extend(nodes.iter().map(|node| format!("{} applied", node.id)));
    let cells = |replica: &Option<&v1::PartitionStatus>| match replica {
        None => "-".to_owned(),
        Some(row) => {
            let behind = if row.lag > 0 { format!(" -{}", row.lag) } else { String::new() };
            let digest = row.digest.get(..8).unwrap_or(&row.digest);
            format!(
                "{}{behind} {}",
                row.applied,
                if row.role == "faulted" || digest.is_empty() { &row.role } else { digest }
            )
        }
    };
    let rows = partitions.iter().map(|(partition, replicas)| {
        let leader = replicas.iter().position(|row| row.is_some_and(|row| row.role == "leader"));
        let known = || replicas.iter().flatten();
        let mut row = row![
            partition,
            leader.map_or("nobody", |at| nodes[at].id.as_str()),
            known().map(|row| row.term).max().unwrap_or(0),
            known().map(|row| row.commit).max().unwrap_or(0),
        ];
        row.extend(replicas.iter().map(cells));
        row
    });
    std::iter::once(head).chain(rows).collect()
}

/// What needs attention, a line each.
fn notes(nodes: &[v1::NodeStatus]) -> impl Iterator<Item = String> {
    nodes.iter().flat_map(|node| {
        let partitions = node.partitions.iter().map(|row| (format!("partition {}", row.partition), row));
        let groups = node.meta.iter().map(|row| ("the meta group".to_owned(), row)).chain(partitions);
        let faulted = groups.filter(|(_, row)| !row.fault.is_empty());
        let faulted = faulted.map(|(group, row)| format!("faulted: {group} on {}: {}\n", node.id, row.fault));
        let queued = (node.queued > 0)
            .then(|| format!("queued: {} writes on {} are not delivered yet\n", node.queued, node.id));
        let refused = (node.refused > 0)
            .then(|| format!("refused: {} queued writes on {}; see `refused list`\n", node.refused, node.id));
        let fault = (!node.queue_fault.is_empty())
            .then(|| format!("faulted: {} takes no writes to queue: {}\n", node.id, node.queue_fault));
        faulted.chain(fault).chain(queued).chain(refused)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(partition: u32, role: &str, lag: u64) -> v1::PartitionStatus {
        v1::PartitionStatus {
            partition,
            role: role.into(),
            term: 2,
            commit: 9,
            applied: 9 - lag,
            lag,
            digest: "0123456789abcdef".into(),
            ..Default::default()
        }
    }

    fn node(id: &str, partitions: Vec<v1::PartitionStatus>) -> v1::NodeStatus {
        v1::NodeStatus { id: id.into(), partitions, ..Default::default() }
    }

    #[test]
    fn the_table_puts_each_partition_in_one_row() {
        let nodes = [
            node("a", vec![replica(3, "follower", 4)]),
            node("b", vec![replica(3, "leader", 0)]),
            node("c", vec![replica(3, "faulted", 8)]),
            node("d", vec![]),
        ];
        let rows = partition_rows(&nodes, &by_partition(&nodes));
        assert_eq!(rows[1], ["3", "b", "2", "9", "5 -4 01234567", "9 01234567", "1 -8 faulted", "-"]);
    }

    #[test]
    fn healthy_partitions_are_omitted_first() {
        let partitions = |role: &dyn Fn(u32) -> &'static str| {
            (0..64).map(|partition| replica(partition, role(partition), 0)).collect()
        };
        let status = v1::StatusResponse {
            nodes: vec![
                node("a", partitions(&|_| "leader")),
                node("b", partitions(&|partition| if partition == 50 { "faulted" } else { "follower" })),
            ],
            ..Default::default()
        };
        let text = fitting(&status, &Reports::default(), 24);
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 24, "{text}");
        let head = lines.iter().position(|line| line.starts_with("partition")).expect("a head");
        assert!(lines[head + 1].starts_with("50 "), "{text}");
        assert!(lines[head + 2].starts_with("0 "), "{text}");
        assert!(lines[23].ends_with("more partitions, all with a leader and every replica"), "{text}");
        assert_eq!(
            fitting(&status, &Reports::default(), 200).lines().filter(|line| line.starts_with('…')).count(),
            0
        );
    }
}
