//! `load`: a new database of a running cluster, with the graph, history and schema of a backup.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use bytes::Bytes;
use clap::Args;
use kotoba_base::limits::DATABASE_PARTITIONS_MAX;
use kotoba_client::{Client, v1};
use kotoba_graph::copy::Record;
use kotoba_node::{
    backup::{Backup, Manifest, unwritable},
    reads::remote::blocking,
};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use serde_json::json;
use tokio::runtime::Handle;

use crate::{
    args::{ConnectArgs, OutputArgs},
    connect::connect,
    output,
    progress::{Count, Progress},
    restore::manifest_at,
};

#[derive(Debug, Args)]
pub(super) struct LoadArgs {
    /// The directory that `backup` or `import --to-backup` wrote.
    #[arg(value_name = "DIRECTORY")]
    backup: PathBuf,
    /// The new database. An interrupted load is completed by running it again.
    name: String,
    /// Its partitions. By default those of the backup.
    #[arg(long, value_name = "N")]
    partitions: Option<u32>,
    /// Loads the graph as it was then: a time such as 2026-12-01T09:00Z, a timestamp or a bookmark.
    #[arg(long, value_name = "WHEN")]
    as_of: Option<String>,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) async fn run(args: LoadArgs) -> Result<ExitCode, ClusterError> {
    if args.connect.database.is_some() {
        return Err(ClusterError::new(
            ErrorCode::Usage,
            "load takes no --database: the new database's name follows the directory",
        ));
    }
    let manifest = manifest_at(&args.backup, args.as_of)?.with_partitions_option(args.partitions);
    let partitions = args.partitions.unwrap_or(DATABASE_PARTITIONS_MAX.min(manifest.partitions.len() as u32));
    let (client, name) = (connect(args.connect).await?, args.name.clone());
    let versions = blocking(move || send(&client, &args.backup, &manifest, name, partitions)).await?;
    let summary = json!({ "database": args.name, "partitions": partitions, "versions": versions });
    output::print(args.output.output, &summary, || {
        format!("database {} is online: {versions} versions in {partitions} partitions", args.name)
    })?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the number of versions. It blocks.
fn send(
    client: &Client,
    dir: &Path,
    manifest: &Manifest,
    name: String,
    partitions: u32,
) -> Result<usize, ClusterError> {
    let checking = Progress::new("check", manifest.partitions.len() as u64);
    let (increment, runtime) = (|| checking.increment(), Handle::current());
    let backup = Backup::check(dir, manifest, &increment)?;
    let control = &Bytes::from(backup.control()?.encode());
    let begin = &v1::BeginLoadRequest {
        name,
        partitions,
        fingerprint: backup.fingerprint(),
        last_index: backup.last_index(),
    };
    let layout = runtime
        .block_on(client.call_load(|mut service| async move { service.begin_load(begin.clone()).await }))?
        .layout;

    let scratch = crate::files::private::temporary_directory(".load", &std::env::temp_dir())
        .map_err(|error| unwritable(&std::env::temp_dir(), &error))?;
    let (mut counter, mut versions) = (Count::new("versions loaded"), 0);
    backup.send_records(scratch.path(), &mut |records| {
        let count = records.iter().filter(|record| matches!(record, Record::Version { .. })).count();
        let write = &v1::WriteLoadRequest {
            layout,
            records: postcard::to_vec(&records).expect("plain data always encodes").into(),
        };
        runtime.block_on(
            client.call_load(|mut service| async move { service.write_load(write.clone()).await }),
        )?;
        counter.add(count);
        versions += count;
        Ok(())
    })?;
    let finish = &v1::FinishLoadRequest { layout, control: control.clone() };
    runtime
        .block_on(client.call_load(|mut service| async move { service.finish_load(finish.clone()).await }))?;
    backup.erasure_notice().iter().for_each(|notice| output::message(notice));
    Ok(versions)
}
