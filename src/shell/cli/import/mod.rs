//! `import`: loads a graph from files, and upserts by key.
//!
//! All files are parsed and validated first (`formats`, `load`), and their names are resolved in the cluster (`matching`), so invalid input
//! writes nothing. Then nodes are written, then edges (`steps`). Each write is idempotent, so repeating the command resumes an interrupted
//! import without a checkpoint file.
//!
//! With `--to-backup` the same readers feed `offline`, which needs no cluster. Cypher is run by `script`.

mod args;
mod batches;
mod collisions;
mod duplicates;
mod edge_spool;
mod existing_edges;
mod formats;
#[cfg(feature = "fuzzing")]
pub(super) mod fuzzing;
mod load;
mod matching;
mod offline;
mod pages;
mod parallel;
mod rejects;
mod retyped_edges;
mod script;
mod spill_map;
mod spools;
mod steps;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, process::ExitCode, time::Duration};

use kotoba_client::Client;
use kotoba_graph::{Change, Cid};
use kotoba_query::Map;
use kotoba_rpc::{error::ClusterError, net::database::repartitioned};
use kotoba_store::sort::Sorter;
use serde::Serialize;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

pub(super) use self::{
    args::ImportArgs, formats::cargo_metadata::to_lines as lines_of_cargo_metadata, load::identity_of_node,
};
use self::{
    args::{Missing, Options},
    existing_edges::{Existing, ExistingEdges},
    load::{END_MISSING, Ends, Files, Load, Sink as _, Skipped},
    rejects::Rejects,
    spill_map::key_hash,
    spools::Spools,
    steps::{Cluster, Step, Steps},
};
use super::{
    connect::connect,
    files::{no_room, text::Text},
    output::{self, columns, row},
    progress::Progress,
};

/// Reads of single entities at a time.
const IN_FLIGHT: usize = 64;
const ORACLE_WAIT: Duration = Duration::from_secs(5);
/// Not all nodes learn of a repartitioning at the same moment.
const SWITCH_PAUSE: Duration = Duration::from_millis(100);
pub(super) const GO_ON: &str = "what is written stays, and the same command resumes behind it";

pub(super) async fn run(args: ImportArgs) -> Result<ExitCode, ClusterError> {
    if let Some(directory) = &args.to_backup {
        return offline::run(&args, directory);
    }
    let mut load = formats::read_all(&args.files, &args.options, Spools::new()?)?;
    if !load.scripts.is_empty() {
        return script::run(args.connect, &load.scripts, &args.options, args.output.output).await;
    }
    let client = connect(args.connect).await?;
    let report = import(&client, &mut load, &args.options).await?;
    let Report { nodes, edges, acknowledged, seconds, fsyncs } = report;
    let per_second = if seconds > 0.0 { acknowledged as f64 / seconds } else { 0.0 };
    let (operations, skipped) =
        (nodes.all() + edges.all(), load.skipped.values().map(|(count, _)| count).sum::<u64>());
    let (created, updated, unchanged) =
        (nodes.created + edges.created, nodes.updated + edges.updated, nodes.unchanged + edges.unchanged);
    let json = json!({
        "operations": operations, "acknowledged": acknowledged, "seconds": seconds, "per_second": per_second, "fsyncs": fsyncs,
        "created": created, "updated": updated, "unchanged": unchanged, "skipped": skipped,
        "nodes": nodes, "edges": edges, "reasons": reasons(&load.skipped), "dry_run": args.options.dry_run,
        "notices": load.notices,
    });
    output::print(args.output.output, &json, || {
        let (seconds, per_second) = (format!("{seconds:.2}"), format!("{per_second:.0}"));
        columns(&[
            row![
                "operations",
                "acknowledged",
                "seconds",
                "per second",
                "fsyncs",
                "created",
                "updated",
                "unchanged",
                "skipped"
            ],
            row![operations, acknowledged, seconds, per_second, fsyncs, created, updated, unchanged, skipped],
        ])
    })?;
    print_notices(&load.skipped, &args.options);
    if edges.diverged > 0 {
        let why =
            "were changed after their import and keep those changes: only an edge with a key is updated";
        output::message(&format!("{} edges {why}", edges.diverged));
    }
    Ok(ExitCode::SUCCESS)
}

fn reasons(skipped: &Skipped) -> Vec<serde_json::Value> {
    skipped
        .iter()
        .map(|(why, (count, first))| json!({ "why": why, "count": count, "first": first }))
        .collect()
}

fn print_notices(skipped: &Skipped, options: &Options) {
    for (why, (count, first)) in skipped {
        output::message(&format!("{count} skipped: {why} (first at {first})"));
    }
    if options.dry_run {
        output::message("a dry run: nothing was written");
    }
}

/// The result of an import.
#[derive(Debug)]
pub(super) struct Report {
    nodes: Tally,
    edges: Tally,
    pub(super) acknowledged: u64,
    pub(super) seconds: f64,
    /// The flushes of all nodes during the import.
    pub(super) fsyncs: u64,
}

#[derive(Debug, Default, Serialize)]
struct Tally {
    created: u64,
    updated: u64,
    unchanged: u64,
    /// Of the unchanged, those that were created like this and have other properties now.
    #[serde(skip)]
    diverged: u64,
}

impl Tally {
    fn count(&mut self, change: Change) {
        self.diverged += u64::from(change == Change::ChangedSince);
        match change {
            Change::Created => self.created += 1,
            Change::Changed | Change::Deleted => self.updated += 1,
            Change::Unchanged | Change::ChangedSince => self.unchanged += 1,
        }
    }

    fn add(&mut self, other: &Self) {
        self.created += other.created;
        self.updated += other.updated;
        self.unchanged += other.unchanged;
        self.diverged += other.diverged;
    }

    fn all(&self) -> u64 {
        self.created + self.updated + self.unchanged
    }
}

/// Loads the graph whose lines are given as text. Returns its nodes too, by key.
pub(super) async fn import_text(
    client: &Client,
    text: &str,
) -> Result<(Report, Vec<(String, Cid)>), ClusterError> {
    let (mut load, options, mut nodes) = (Load::new(Spools::new()?), Options::default(), Vec::new());
    load.begin("the graph".to_owned());
    formats::json::read(&Text::of(&mut text.as_bytes())?, &options, &mut load)?;
    load.sink.flush()?;
    let report = import(client, &mut load, &options).await?;
    for name in load.sink.names.read()? {
        let (_, name) = name?;
        let cid = load.sink.named.get(key_hash(name.as_bytes()))?.and_then(|known| known.cid());
        nodes.extend(cid.map(|cid| (name, cid)));
    }
    nodes.sort_unstable();
    Ok((report, nodes))
}

async fn import(client: &Client, load: &mut Load<Spools>, options: &Options) -> Result<Report, ClusterError> {
    let fsyncs_before = fsyncs(client).await?;
    let mut cluster = Cluster {
        client: client.clone(),
        partitions: client.partitions().await?,
        takes_batches: !options.dry_run && start_oracle(client).await,
    };
    let began = Instant::now();
    let mut existing = compare_in_one_layout(&mut cluster, load, options).await?;

    let Load { files, skipped, rejects, sink: Spools { nodes, implied, edges, named, .. }, .. } = load;
    let (files, named, counts) = (&*files, &*named, [nodes.count() + implied.count(), edges.count()]);
    let nodes = nodes.read()?.map(|node| Step::of_node(node?, false, named));
    let mut nodes = nodes
        .chain(implied.read()?.map(|node| Step::of_node(node?, true, named)))
        .filter_map(Result::transpose);
    let (mut equal_edges, mut left_out) = (0, edge_spool::sorter());
    let edge_steps = spools::with_ends(edges.read()?, named).map(|edge| {
        let (edge, ends) = edge?;

        let existing = match existing.as_mut().map_or(Ok(None), |existing| existing.take(&edge, named))? {
            Some(Existing::Equal) => {
                equal_edges += 1;
                return Ok(None);
            }
            Some(Existing::Keyed(edge)) => Some(edge),
            None => None,
        };
        let step = Step::of_edge(&edge, existing, ends)?;
        if step.is_none() {
            let record = postcard::to_vec(&(edge.place, edge.name)).map_err(no_room)?;
            left_out.push(&[&edge.place.sort_key()], &[&record]).map_err(no_room)?;
        }
        Ok(step)
    });
    let mut edge_steps = edge_steps.filter_map(Result::transpose);
    let (mut tallies, mut acknowledged) = ([Tally::default(), Tally::default()], 0);
    let stages: [(&str, Steps<'_>); 2] = [("nodes", &mut nodes), ("edges", &mut edge_steps)];
    for (((what, steps), count), tally) in stages.into_iter().zip(counts).zip(&mut tallies) {
        let progress = Progress::new(what, count);
        if options.dry_run {
            cluster.dry_run(steps, progress, tally).await?;
            continue;
        }
        let sent = cluster.send(steps, progress, files, tally).await;
        acknowledged += tally.all();
        if let Err(error) = sent {
            let all = counts[0] + counts[1];
            let what =
                format!("{}; {acknowledged} of {all} operations are acknowledged: {GO_ON}", error.what());
            return Err(ClusterError::new(error.code(), what));
        }
    }
    drop(edge_steps);
    report_left_out(left_out, files, skipped, rejects.as_mut())?;
    let (seconds, [nodes, mut edges]) = (began.elapsed().as_secs_f64(), tallies);
    edges.unchanged += equal_edges;
    let during =
        |(id, count): (String, u64)| count.saturating_sub(fsyncs_before.get(&id).copied().unwrap_or(0));
    let fsyncs = fsyncs(client).await?.into_iter().map(during).sum();
    Ok(Report { nodes, edges, acknowledged, seconds, fsyncs })
}

/// Repeats [`compare`] if the database is repartitioned meanwhile. Writes outlast that, but scans of partitions do not.
async fn compare_in_one_layout(
    cluster: &mut Cluster,
    load: &mut Load<Spools>,
    options: &Options,
) -> Result<Option<ExistingEdges>, ClusterError> {
    loop {
        match compare(cluster, load, options).await {
            Err(error) if error.what().contains(&*repartitioned().what()) => {
                sleep(SWITCH_PAUSE).await;
                cluster.client = cluster.client.in_current_layout().await?;
                cluster.partitions = cluster.client.partitions().await?;
            }
            compared => return compared,
        }
    }
}

/// Finds what the cluster has of the files, and refuses what would merge or duplicate nodes.
async fn compare(
    Cluster { client, partitions, .. }: &Cluster,
    load: &mut Load<Spools>,
    options: &Options,
) -> Result<Option<ExistingEdges>, ClusterError> {
    let has_matches = matching::find(client, load, *partitions).await?;
    // Otherwise every name is that of a new node.
    if has_matches || load.sink.edges.count() > 0 {
        matching::check(load, options.missing_nodes == Some(Missing::Skip))?;
    }
    if has_matches && !options.merge_labels {
        collisions::check(client, load, *partitions).await?;
    }
    if load.has_marks && !options.allow_duplicates {
        duplicates::check(client, load, *partitions).await?;
        if has_matches {
            retyped_edges::check(client, load).await?;
        }
    }
    match has_matches {
        true => ExistingEdges::find(client, &mut load.sink, *partitions).await,
        false => Ok(None),
    }
}

/// Counts and lists the edges that were not sent, in the order of the files.
fn report_left_out(
    edges: Sorter,
    files: &Files,
    skipped: &mut Skipped,
    mut rejects: Option<&mut Rejects>,
) -> Result<(), ClusterError> {
    let mut edges = edges.finish().map_err(no_room)?;
    while let Some((_, record)) = edges.peek() {
        let (place, Ends { label, from, to }) = postcard::from_bytes(record).map_err(no_room)?;
        skipped.entry(END_MISSING).or_insert_with(|| (0, files.name(place).to_string())).0 += 1;
        if let Some(rejects) = &mut rejects {
            rejects.add(
                files,
                place,
                END_MISSING,
                &json!({ "edge": label, "from": from, "to": to }).to_string(),
            )?;
        }
        edges.advance().map_err(no_room)?;
    }
    rejects.map_or(Ok(()), Rejects::flush)
}

/// Until a cluster has issued a timestamp, its single writes all have timestamp 0, and history cannot tell imports apart.
/// Returns whether the oracle answers.
async fn start_oracle(client: &Client) -> bool {
    // Without it the import uses single writes, which need no oracle.
    matches!(timeout(ORACLE_WAIT, client.cypher("CALL db.timestamp()", &Map::new())).await, Ok(Ok(_)))
}

async fn fsyncs(client: &Client) -> Result<BTreeMap<String, u64>, ClusterError> {
    Ok(client.status().await?.nodes.into_iter().map(|node| (node.id, node.fsyncs)).collect())
}
