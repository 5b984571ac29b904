//! `archive`: lists, verifies, expires and restores continuous backups. It needs no cluster.

#[cfg(feature = "archive")]
mod aws;
#[cfg(feature = "archive")]
mod bucket;
#[cfg(feature = "archive")]
mod directory;
#[cfg(feature = "archive")]
mod keys;
mod location;
mod open;
mod restore;
mod settings;
#[cfg(feature = "archive")]
mod store;

use std::{
    process::ExitCode,
    sync::{Mutex, PoisonError},
};

use clap::{Args, Subcommand};
use kotoba_archive::{Catalog, Cutoff, Segment};
use kotoba_placement::{TimeAnchors, database::DatabaseId};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::clock;
use serde_json::json;

use self::location::{ArchivedDatabase, LocationArgs};
pub(crate) use self::settings::ArchiveArgs;
use crate::{
    args::OutputArgs,
    output::{self, columns, row},
    progress::{Count, Progress},
    settings::Span,
};

#[derive(Debug, Subcommand)]
pub(crate) enum ArchiveCommand {
    /// Shows the times to which each database can be restored.
    List(InspectArgs),
    /// Reads every object, and names those that are missing or damaged.
    Verify(InspectArgs),
    /// Deletes old backups. The newest full backup of a database stays, unless that is destroyed.
    Expire(ExpireArgs),
    /// Writes an ordinary backup of one database, for `load` or `restore`.
    Fetch(restore::FetchArgs),
    /// Makes the first node of a new cluster, with all databases or with one as its `neo4j`.
    Restore(Box<restore::RestoreArgs>),
}

#[derive(Debug, Args)]
pub(crate) struct InspectArgs {
    #[command(flatten)]
    location: LocationArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Args)]
pub(crate) struct ExpireArgs {
    #[command(flatten)]
    location: LocationArgs,
    /// How far back restores must reach, such as 30d.
    #[arg(long, value_name = "TIME")]
    keep: Span,
    /// Only counts the objects.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: OutputArgs,
}

pub(crate) async fn run(command: ArchiveCommand) -> Result<ExitCode, ClusterError> {
    match command {
        ArchiveCommand::List(args) => list(args).await,
        ArchiveCommand::Verify(args) => verify(args).await,
        ArchiveCommand::Expire(args) => expire(args).await,
        ArchiveCommand::Fetch(args) => restore::fetch(args).await,
        ArchiveCommand::Restore(args) => Box::pin(restore::run(*args)).await,
    }
    .map(|()| ExitCode::SUCCESS)
}

async fn list(args: InspectArgs) -> Result<(), ClusterError> {
    let (mut rows, mut listed) =
        (vec![row!["cluster", "id", "database", "from", "to", "full backups", "MiB"]], Vec::new());
    for ArchivedDatabase { cluster, name, folder } in args.location.all().await? {
        let (id, catalog) = (folder.database.0, Catalog::read(folder).await?);
        let point = |segment: Segment| (segment.end.0, segment.time().to_string());
        let periods =
            Vec::from_iter(catalog.periods().into_iter().map(|(first, last)| (point(first), point(last))));
        let (count, mib) = (catalog.full_backups().count(), catalog.bytes.div_ceil(1 << 20));
        rows.extend(periods.iter().map(|(from, to)| row![cluster, id, name, from.1, to.1, count, mib]));
        rows.extend(periods.is_empty().then(|| row![cluster, id, name, "-", "-", count, mib]));
        let as_json = |(timestamp, time)| json!({ "timestamp": timestamp, "time": time });
        listed.push(json!({
            "cluster": cluster, "id": id, "database": name, "bytes": catalog.bytes,
            "destroyed": catalog.destroyed().is_some(),
            "periods": Vec::from_iter(periods.into_iter().map(|(from, to)| json!({ "from": as_json(from), "to": as_json(to) }))),
            "full_backups": Vec::from_iter(catalog.full_backups().map(point).map(as_json)),
        }));
    }
    output::print(args.output.output, &listed.into(), || columns(&rows))
}

async fn verify(args: InspectArgs) -> Result<(), ClusterError> {
    let (mut problems, mut segments, progress) = (Vec::new(), 0, counter("objects read"));
    let found = args.location.all().await?;
    for ArchivedDatabase { cluster, folder, .. } in &found {
        let catalog = Catalog::read(folder.clone()).await?;
        segments += catalog.segments.len();
        problems.extend(catalog.verify(&progress).await?);
        if let (None, Ok(metadata)) = (&args.location.database, catalog.latest_metadata().await) {
            let lost = metadata.databases.iter().filter(|(id, ..)| {
                !found.iter().any(|other| (&other.cluster, other.folder.database) == (cluster, *id))
            });
            problems.extend(
                lost.map(|(id, name, _)| {
                    format!("the folder {cluster}/{} of database {name} is missing", id.0)
                }),
            );
        }
    }
    let text =
        || if problems.is_empty() { format!("{segments} segments are whole") } else { problems.join("\n") };
    output::print(args.output.output, &json!({ "segments": segments, "problems": problems }), text)?;
    problems.first().map_or(Ok(()), |first| Err(ClusterError::new(ErrorCode::Backup, first)))
}

async fn expire(args: ExpireArgs) -> Result<(), ClusterError> {
    // The anchors may be encrypted. Without them skipped timestamps count as time, but the wall clock must agree too.
    let cutoff = |issued| {
        Cutoff::new(args.keep.into(), issued, &TimeAnchors::default(), clock::time_of_day().as_secs())
    };
    let mut count = 0;
    for ArchivedDatabase { name, folder, .. } in args.location.all().await? {
        let catalog = Catalog::read(folder).await?;
        let mut whole = None;
        if catalog.destroyed().is_some() {
            let default = catalog.folder.sibling(DatabaseId::DEFAULT).checkpoint().await?;
            whole = default.ok().and_then(|default| catalog.final_expiry(cutoff(default.through)));
        }
        let expiry = whole.unwrap_or_else(|| catalog.expiry(cutoff(catalog.newest())));
        count += expiry.count();
        if !args.dry_run {
            let progress = Progress::new(name, expiry.count() as u64);
            expiry.run(&|| progress.increment()).await?;
        }
    }
    let text = || format!("{count} objects {} deleted", if args.dry_run { "would be" } else { "are" });
    output::print(args.output.output, &json!({ "objects": count, "dry_run": args.dry_run }), text)
}

fn counter(what: &'static str) -> impl Fn() + Sync {
    let count = Mutex::new(Count::new(what));
    move || count.lock().unwrap_or_else(PoisonError::into_inner).increment()
}
