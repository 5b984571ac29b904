//! Opens a node's graph store, and converts what release 0.1 left in its place.
//!
//! That release kept the graph in `graph/`. Its rows are written to `tables/` once, at the first start, and `graph/` goes; then
//! they are brought into today's order, group by group. Whatever ends the program on the way, the next start goes on.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use kotoba_base::level::FeatureLevel;
use kotoba_graph::{self as graph, GraphMachine, watch::CachingStore};
use kotoba_rpc::types::config::StoreTuning;
use kotoba_store::graph_store::{FjallStore, GraphStore, StoreError, TablesOptions, TablesStore};
use tokio::time::Instant;

use super::{LIVING_SHARE, OLD, TABLES};
use crate::data_dir::identity::Identity;

/// How often a conversion says how far it is.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

fn failed(action: &'static str) -> impl Fn(io::Error) -> StoreError {
    move |error| StoreError::Io { action, cause: error.to_string() }
}

/// Opens the graph store of a data directory, or begins it. Where it is damaged it is kept beside an empty one: the node's
/// log and the other nodes have what was in it.
///
/// # Errors
/// Where the directory cannot be used or has no room.
pub(crate) fn open(data_dir: &Path, tuning: &StoreTuning) -> Result<TablesStore, StoreError> {
    let (tables, old) = (data_dir.join(TABLES), data_dir.join(OLD));
    let mut options = TablesOptions::default();
    options.cache_bytes = tuning.cache_bytes - tuning.cache_bytes / LIVING_SHARE;
    options.write_buffer_bytes = tuning.write_buffer_bytes;
    options.bloom_bits_per_row = tuning.bloom_bits_per_key as f32;
    options.compaction_threads = tuning.compaction_threads;

    if !TablesStore::exists(&tables)? {
        // An older program would find no graph here, and take it for an empty one.
        let marked = Identity::mark(data_dir, FeatureLevel::CONTENTS);
        marked.map_err(|error| StoreError::Io { action: "open", cause: error.to_string() })?;
        if fs::exists(&old).map_err(failed("open"))? {
            match convert(&old, &tables, &options) {
                Err(StoreError::Damaged(_)) => set_aside(&old)?,
                converted => converted?,
            }
        }
    }
    let store = match TablesStore::open(&tables, &options) {
        Err(StoreError::Damaged(_)) => {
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

/// Brings the graphs that release 0.1 wrote into today's order. A damaged one stays as it is, and its replica
/// out of service until it is replaced.
fn reorder(store: &TablesStore) -> Result<(), StoreError> {
    let mut old = Vec::new();
    for group in store.groups() {
        match graph::is_of_old_release(store, group) {
            Ok(true) => old.push(group),
            Ok(false) | Err(StoreError::Damaged(_)) => {}
            Err(error) => return Err(error),
        }
    }
    let (began, mut told) = (Instant::now(), Instant::now());
    for (done, &group) in old.iter().enumerate() {
        if told.elapsed() >= PROGRESS_INTERVAL {
            told = Instant::now();
            tracing::info!(
                "bringing the graph into this version's order: {done} of {} partitions",
                old.len()
            );
        }
        match GraphMachine::open(&CachingStore::new(store.clone()), group) {
            Ok(_) | Err(StoreError::Damaged(_)) => {}
            Err(error) => return Err(error),
        }
    }
    if !old.is_empty() {
        store.persist()?;
        tracing::info!(
            "brought {} partitions into this version's order in {:.1?}",
            old.len(),
            began.elapsed()
        );
    }
    Ok(())
}

/// Writes the rows of an old store to a new one.
fn convert(old: &Path, tables: &Path, options: &TablesOptions) -> Result<(), StoreError> {
    let began = Instant::now();
    let (about, rows) = FjallStore::open_sound(old)?.into_rows();
    tracing::info!("converting the graph store to this version's format: about {about} rows");
    let (mut done, mut told) = (0_usize, began);
    let rows = rows.inspect(|_| {
        done += 1;
        if done.is_multiple_of(1024) && told.elapsed() >= PROGRESS_INTERVAL {
            told = Instant::now();
            let percent = (done * 100 / about.max(1)).min(99);
            tracing::info!("converting the graph store: {percent} % of about {about} rows");
        }
    });
    TablesStore::import(tables, options, rows)?;
    tracing::info!("converted the graph store: {done} rows in {:.1?}", began.elapsed());
    Ok(())
}

/// Keeps a damaged store under another name, in the place of one that was kept before.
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
