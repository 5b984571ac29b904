//! `import --to-backup`: files become a backup without a cluster, in memory that does not grow with them.
//!
//! Names are resolved by sort-merge joins. Nodes are sorted by name, which finds duplicates and gives each name its CID (`nodes`).
//! Edges are sorted by source and joined with the names, then by target (`edges`). The blocks go to a [`BackupWriter`], which sorts
//! them into partitions. The graph is the one that an online import makes in an empty cluster.

mod edges;
mod nodes;
#[cfg(test)]
mod tests;

use std::{
    io,
    path::{Path, PathBuf},
    process::ExitCode,
};

use kotoba_base::level::FeatureLevel;
use kotoba_consensus::raft::{Index, Position, Term};
use kotoba_node::backup::{BackupWriter, MANIFEST, Manifest, Shape, Unfinished};
use kotoba_placement::{Registers, database::PartitionCount};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    types::{config::ClusterConfig, settings::ClusterSettings},
};
use kotoba_store::sort::SortLimits;
use serde_json::json;
use tokio::time::Instant;

use self::{edges::Edges, nodes::Nodes};
use super::{
    Tally,
    args::{ImportArgs, Missing, Options},
    formats,
    load::{END_MISSING, Ends, Load, NewNode, Place, Record, Sink, Skipped, missing_node},
    print_notices, reasons,
};
use crate::{files::at, output, progress::Progress};

const SORT_LIMITS: SortLimits = if cfg!(test) { SortLimits::TINY } else { SortLimits::DEFAULT };
/// Every entity is written by the first entry of a new log.
const POSITION: Position = Position::new(Index(2), Term(1));

pub(super) fn run(args: &ImportArgs, directory: &Path) -> Result<ExitCode, ClusterError> {
    let began = Instant::now();
    let partitions = args.partitions.map_or(PartitionCount::AUTOMATIC, PartitionCount::stated);
    let Report { nodes, edges, skipped, bytes } = import(&args.files, &args.options, directory, partitions)?;
    let partitions = partitions.count;
    let summary = json!({
        "partitions": partitions, "bytes": bytes, "seconds": began.elapsed().as_secs_f64(),
        "created": nodes.created + edges.created, "unchanged": nodes.unchanged + edges.unchanged,
        "skipped": skipped.values().map(|(count, _)| count).sum::<u64>(),
        "nodes": nodes, "edges": edges, "reasons": reasons(&skipped), "dry_run": args.options.dry_run,
    });
    let directory = directory.display();
    output::print(args.output.output, &summary, || {
        let graph = format!("{} nodes and {} edges", nodes.created, edges.created);
        match args.options.dry_run {
            true => graph,
            false => format!("{graph}: {partitions} partitions, {bytes} bytes in {directory}"),
        }
    })?;
    print_notices(&skipped, &args.options);
    if !args.options.dry_run {
        output::message(&format!("restore it:  kotoba-cluster restore {directory} --node-id=… --address=…"));
    }
    Ok(ExitCode::SUCCESS)
}

#[derive(Debug)]
struct Report {
    nodes: Tally,
    edges: Tally,
    skipped: Skipped,
    bytes: u64,
}

fn import(
    paths: &[PathBuf],
    options: &Options,
    directory: &Path,
    PartitionCount { count: partitions, is_automatic }: PartitionCount,
) -> Result<Report, ClusterError> {
    let unfinished = (!options.dry_run).then(|| Unfinished::begin(directory)).transpose()?;
    // Beside the backup, because the usual temporary directory may be small, or in memory.
    let spill_dir = unfinished.as_ref().map_or_else(std::env::temp_dir, |it| it.path().into());
    let sorters = Sorters { nodes: Nodes::new(&spill_dir), edges: Edges::new(&spill_dir) };
    let Load { files, mut skipped, scripts, sink, .. } = formats::read_all(paths, options, sorters)?;
    if let Some((name, _)) = scripts.first() {
        return Err(ClusterError::new(
            ErrorCode::Usage,
            format!("{name} is Cypher, which needs a cluster: leave out --to-backup"),
        ));
    }

    let shape = Shape { partitions, position: POSITION, level: FeatureLevel::CURRENT.partition_format() };
    let mut writer = BackupWriter::new(&spill_dir, shape);
    let (names, nodes) = sink.nodes.write(&files, shape, &mut writer, sink.edges.names_cids())?;
    let (created, dangling) = sink.edges.write(&files, names, shape, &mut writer)?;
    if let Some((place, name)) = &dangling.first {
        if options.missing_nodes != Some(Missing::Skip) {
            let error = at(files.name(*place))(missing_node(name, "the files"));
            let all = format!("{}; edges with a missing end: {}", error.what(), dangling.count);
            return Err(ClusterError::new(error.code(), all));
        }
        skipped.insert(END_MISSING, (dangling.count, files.name(*place).to_string()));
    }
    let mut report = Report { nodes, edges: Tally { created, ..Tally::default() }, skipped, bytes: 0 };
    let Some(unfinished) = unfinished else { return Ok(report) };

    let progress = Progress::new("partitions", partitions.into());
    let written = writer.finish(&|| progress.increment())?;
    // Such edges differ only in whether they name a node by key or by CID.
    report.edges.created -= written.duplicates;
    report.edges.unchanged = written.duplicates;
    report.bytes = written.partitions.iter().map(|partition| partition.bytes).sum();
    let replication_factor = ClusterConfig::default().replication_factor as u32;
    let mut registers = Registers::default();
    ClusterSettings::mark_automatic_partitions(&mut registers, is_automatic);
    Manifest::new(kotoba_node::backup::IMPORTED.to_owned(), replication_factor, written.partitions)
        .with(None, &registers)
        .write(unfinished.path())?;
    unfinished.finish(None, MANIFEST)?;
    Ok(report)
}

/// The sink of an offline import.
struct Sorters {
    nodes: Nodes,
    edges: Edges,
}

impl Sink for Sorters {
    fn node(&mut self, node: NewNode) -> Result<(), ClusterError> {
        self.nodes.push(&node, nodes::Origin::Declared)
    }

    fn may_lack(&mut self, _: Place, name: &str) -> Result<bool, ClusterError> {
        Ok(!self.nodes.is_recent(name))
    }

    fn implied(&mut self, node: NewNode) -> Result<(), ClusterError> {
        self.nodes.push(&node, nodes::Origin::Implied)
    }

    fn edge(&mut self, edge: Record<Ends>) -> Result<(), ClusterError> {
        self.edges.push(&edge)
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
fn unsortable(error: io::Error) -> ClusterError {
    let what = format!(
        "sorting failed (it needs room in the backup's directory, or in TMPDIR for a dry run): {error}"
    );
    ClusterError::new(ErrorCode::File, what)
}

/// Encodes the head of a sorter's record.
fn encode(head: &impl serde::Serialize) -> Vec<u8> {
    postcard::serialize_with_flavor(head, Vec::with_capacity(128)).expect("plain data always encodes")
}

/// The head of a sorter's record, and the bytes behind it.
fn decode<'r, T: serde::Deserialize<'r>>(record: &'r [u8]) -> Result<(T, &'r [u8]), ClusterError> {
    postcard::take_from_bytes(record).map_err(|error| unsortable(io::Error::other(error.to_string())))
}
