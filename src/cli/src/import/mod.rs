//! `import`: loads a graph from files, and updates by key what is there.
//!
//! All files are read and checked first (`formats`, `load`), and their names are looked for in the cluster (`matching`), so that
//! nothing is sent of files that are wrong somewhere. Then nodes are written, then edges (`steps`). Each write changes nothing
//! where the cluster has what it says: so the same command goes on where one was stopped, and no file says how far it got.
//!
//! With `--to-backup` the same readers feed `offline`, which needs no cluster. Cypher is run by `script`.

mod args;
mod collisions;
mod duplicates;
mod existing_edges;
mod formats;
#[cfg(feature = "fuzzing")]
pub(super) mod fuzzing;
mod load;
mod matching;
mod notes;
mod offline;
mod pages;
mod parallel;
mod rejects;
mod script;
mod spools;
mod steps;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, process::ExitCode, time::Duration};

use kotoba_client::{Client, no_marks};
use kotoba_graph::{Change, Cid};
use kotoba_query::Map;
use kotoba_rpc::error::ClusterError;
use serde::Serialize;
use serde_json::json;
use tokio::time::{Instant, timeout};

pub(super) use self::{
    args::ImportArgs, formats::cargo_metadata::to_lines as lines_of_cargo_metadata, load::identity_of_node,
};
use self::{
    args::{Missing, Options},
    existing_edges::{Existing, ExistingEdges},
    load::{END_MISSING, Load, Skipped},
    notes::subject,
    spools::Spools,
    steps::{Cluster, Step, Steps},
};
use super::{
    connect::connect,
    files::text::Text,
    output::{self, columns, row},
    progress::Progress,
};

/// Reads of single entities at a time.
const IN_FLIGHT: usize = 64;
const ORACLE_WAIT: Duration = Duration::from_secs(5);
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

/// What an import came to.
#[derive(Debug)]
pub(super) struct Report {
    nodes: Tally,
    edges: Tally,
    pub(super) acknowledged: u64,
    pub(super) seconds: f64,
    /// Of all nodes together, while the import ran.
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
    #[deny(clippy::wildcard_enum_match_arm)]
    fn count(&mut self, change: Change) {
        self.diverged += u64::from(change == Change::ChangedSince);
        match change {
            Change::Created => self.created += 1,
            Change::Changed | Change::Deleted => self.updated += 1,
            Change::Unchanged | Change::ChangedSince => self.unchanged += 1,
            _ => kotoba_base::unknown_variant(),
        }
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
    let report = import(client, &mut load, &options).await?;
    for name in load.sink.names.read()? {
        let (_, name) = name?;
        let cid = load.sink.named.get(subject(name.as_bytes()))?.and_then(|known| known.cid());
        nodes.extend(cid.map(|cid| (name, cid)));
    }
    nodes.sort_unstable();
    Ok((report, nodes))
}

async fn import(client: &Client, load: &mut Load<Spools>, options: &Options) -> Result<Report, ClusterError> {
    let fsyncs_before = fsyncs(client).await?;
    let cluster =
        Cluster { client, partitions: client.partitions().await?, takes_marks: client.takes_marks().await? };
    if load.has_marks && !cluster.takes_marks {
        return Err(no_marks());
    }
    if cluster.takes_marks && !options.dry_run {
        start_oracle(client).await;
    }
    let began = Instant::now();
    let has_matches = matching::find(client, load, cluster.partitions).await?;
    // Otherwise every name is that of a new node.
    if has_matches || load.sink.edges.count() > 0 {
        matching::check(load, options.missing_nodes == Some(Missing::Skip))?;
    }
    if has_matches && !options.merge_labels {
        collisions::check(client, load, cluster.partitions).await?;
    }
    duplicates::warn(client, load, cluster.partitions).await?;
    let mut existing = match has_matches && cluster.takes_marks {
        true => ExistingEdges::find(client, &mut load.sink, cluster.partitions).await?,
        false => None,
    };

    let Load { files, skipped, rejects, sink: Spools { nodes, implied, edges, named, .. }, .. } = load;
    let (files, named, counts) = (&*files, &*named, [nodes.count() + implied.count(), edges.count()]);
    let nodes = nodes.read()?.map(|node| Step::of_node(node?, false, named));
    let mut nodes = nodes
        .chain(implied.read()?.map(|node| Step::of_node(node?, true, named)))
        .filter_map(Result::transpose);
    let mut equal_edges = 0;
    let edge_steps = edges.read()?.map(|edge| {
        let edge = edge?;
        let place = edge.place;
        let existing = match existing.as_mut().map_or(Ok(None), |existing| existing.take(&edge, named))? {
            Some(Existing::Equal) => {
                equal_edges += 1;
                return Ok(None);
            }
            Some(Existing::Keyed(edge)) => Some(edge),
            None => None,
        };
        let why = if edge.marks.edge_key.is_some() && !cluster.takes_marks {
            "edges with a key, or equal to others, need feature level 4"
        } else if let Some(step) = Step::of_edge(&edge, existing, named)? {
            return Ok(Some(step));
        } else {
            END_MISSING
        };
        skipped.entry(why).or_insert_with(|| (0, files.name(place).to_string())).0 += 1;
        if let Some(rejects) = rejects {
            let row = json!({ "edge": edge.name.label, "from": edge.name.from, "to": edge.name.to });
            rejects.add(files, place, why, &row.to_string())?;
            rejects.flush()?;
        }
        Ok(None)
    });
    let mut edge_steps = edge_steps.filter_map(Result::transpose);
    let (mut tallies, mut acknowledged) = ([Tally::default(), Tally::default()], 0);
    let stages: [(&str, Steps<'_>); 2] = [("nodes", &mut nodes), ("edges", &mut edge_steps)];
    for (((what, steps), count), tally) in stages.into_iter().zip(counts).zip(&mut tallies) {
        let progress = Progress::new(what, count);
        if options.dry_run {
            cluster.foresee(steps, progress, tally).await?;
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
    let (seconds, [nodes, mut edges]) = (began.elapsed().as_secs_f64(), tallies);
    edges.unchanged += equal_edges;
    let during =
        |(id, count): (String, u64)| count.saturating_sub(fsyncs_before.get(&id).copied().unwrap_or(0));
    let fsyncs = fsyncs(client).await?.into_iter().map(during).sum();
    Ok(Report { nodes, edges, acknowledged, seconds, fsyncs })
}

/// Until a cluster has issued a timestamp, its single writes all have timestamp 0, and history cannot tell imports apart.
async fn start_oracle(client: &Client) {
    // Release 0.2 has neither the procedure nor history, and writes need no oracle: so no failure matters.
    let _ = timeout(ORACLE_WAIT, client.cypher("CALL db.timestamp()", &Map::new())).await;
}

async fn fsyncs(client: &Client) -> Result<BTreeMap<String, u64>, ClusterError> {
    Ok(client.status().await?.nodes.into_iter().map(|node| (node.id, node.fsyncs)).collect())
}
