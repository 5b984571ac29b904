//! Opens a node's graph store, and migrates one from an earlier release.
//!
//! Release 0.1 kept the graph in `graph/`. At the first start its rows are copied to `tables/` and `graph/` is deleted. The rows are then
//! converted to the current key order, group by group. After a crash, the next start resumes the migration.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use kotoba_base::level::FeatureLevel;
use kotoba_graph::{self as graph, GraphMachine, cache::CachingStore};
use kotoba_rpc::types::config::StoreTuning;
use kotoba_store::graph_store::{GraphStore, StoreError, TablesOptions, TablesStore};
use tokio::time::Instant;

use super::{LIVING_SHARE, OLD, TABLES};
use crate::data_dir::identity::Identity;

/// How often a migration logs its progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

fn failed(action: &'static str) -> impl Fn(io::Error) -> StoreError {
    move |error| StoreError::Io { action, cause: error.to_string() }
}

/// Opens or creates the graph store of a data directory. A damaged store is set aside and replaced by an empty one: the node's log and the
/// other nodes have its contents.
///
/// # Errors
/// If the directory cannot be used or the disk is full.
pub(crate) fn open(data_dir: &Path, tuning: &StoreTuning) -> Result<TablesStore, StoreError> {
    let (tables, old) = (data_dir.join(TABLES), data_dir.join(OLD));
    let mut options = TablesOptions::default();
    options.cache_bytes = tuning.cache_bytes - tuning.cache_bytes / LIVING_SHARE;
    options.write_buffer_bytes = tuning.write_buffer_bytes;
    options.bloom_bits_per_row = tuning.bloom_bits_per_key as f32;
    options.compaction_threads = tuning.compaction_threads;

    // An older program would find no graph in the new tables, and take it for an empty one.
    let mark = || {
        let marked = Identity::mark(data_dir, FeatureLevel::TABLES_2);
        marked.map_err(|error| StoreError::Io { action: "open", cause: error.to_string() })
    };
    if !TablesStore::exists(&tables)? {
        mark()?;
        if fs::exists(&old).map_err(failed("open"))? {
            match convert(&old, &tables, &options) {
                Err(StoreError::Damaged(_)) => set_aside(&old)?,
                converted => converted?,
            }
        }
    }
    let store = match TablesStore::open_converting(&tables, &options, mark) {
        Err(StoreError::Damaged(_)) => {
            mark()?;
            set_aside(&tables)?;
            TablesStore::open(&tables, &options)?
        }
        opened => opened?,
    };
    match fs::remove_dir_all(&old) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(failed("remove the old store")(error));
        }
        _ => {}
    }
    reorder(&store)?;
    Ok(store)
}

/// Converts the graphs of release 0.1 to the current key order. A damaged one is skipped, and its replica stays out of service until it is
/// replaced.
fn reorder(store: &TablesStore) -> Result<(), StoreError> {
    let mut old = Vec::new();
    for group in store.groups() {
        match graph::migrate::has_legacy_layout(store, group) {
            Ok(true) => old.push(group),
            Ok(false) | Err(StoreError::Damaged(_)) => {}
            Err(error) => return Err(error),
        }
    }
    let (began, mut last_logged) = (Instant::now(), Instant::now());
    for (done, &group) in old.iter().enumerate() {
        if last_logged.elapsed() >= PROGRESS_INTERVAL {
            last_logged = Instant::now();
            tracing::info!("migrating the graph's rows: {done} of {} partitions", old.len());
        }
        match GraphMachine::open(&CachingStore::new(store.clone()), group) {
            Ok(_) | Err(StoreError::Damaged(_)) => {}
            Err(error) => return Err(error),
        }
    }
    if !old.is_empty() {
        store.persist()?;
        tracing::info!("migrated the rows of {} partitions in {:.1?}", old.len(), began.elapsed());
    }
    Ok(())
}

/// Writes the rows of an old store to a new one.
fn convert(old: &Path, tables: &Path, options: &TablesOptions) -> Result<(), StoreError> {
    let began = Instant::now();
    let (about, rows) = kotoba_store::migrate::read_fjall(old)?;
    tracing::info!("converting the graph store to this version's format: about {about} rows");
    let (mut done, mut last_logged) = (0_usize, began);
    let mut rows = rows.inspect(|_| {
        done += 1;
        if done.is_multiple_of(1024) && last_logged.elapsed() >= PROGRESS_INTERVAL {
            last_logged = Instant::now();
            let percent = (done * 100 / about.max(1)).min(99);
            tracing::info!("converting the graph store: {percent} % of about {about} rows");
        }
    });
    TablesStore::import(tables, options, |add| {
        rows.try_for_each(|row| row.and_then(|(key, value)| add(&key, &value)))
    })?;
    tracing::info!("converted the graph store: {done} rows in {:.1?}", began.elapsed());
    Ok(())
}

/// Renames a damaged store, replacing any that was set aside before.
fn set_aside(store: &Path) -> Result<(), StoreError> {
    let kept = PathBuf::from(format!("{}.damaged", store.display()));
    match fs::remove_dir_all(&kept) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed("remove")(error)),
        _ => {}
    }
    fs::rename(store, &kept).map_err(failed("move the damaged store"))?;
    tracing::error!(
        path = %kept.display(),
        "the graph store is damaged: it is kept there, and this node gets its graph from its log and the other nodes"
    );
    Ok(())
}
