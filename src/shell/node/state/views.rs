//! Store views kept at verification markers, for comparing replicas.
//!
//! A view pins old data in the store, so their number and lifetime are limited.

use std::{
    fmt,
    sync::{Arc, Mutex},
};

use kotoba_base::limits::{VERIFY_VIEW_LIFETIME, VIEWS_MAX};
use kotoba_consensus::raft::{GroupId, Index};
use kotoba_graph::{VerifyId, digest};
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::MutexExt as _;
use kotoba_store::graph_store::{ReadView, StoreError};
use tokio::time::Instant;

/// The id of background verification markers. At other markers, members keep a view of their whole state for a while.
pub const BACKGROUND: VerifyId = VerifyId(0);

/// The views that the applier keeps at markers.
pub trait VerifyViews: std::fmt::Debug + Send + Sync + 'static {
    /// A group's state at the marker with this index, or `None` if the marker is not applied yet or its view has expired.
    fn view(&self, group: GroupId, index: Index) -> Option<Arc<dyn VerifyView>>;
}

/// A key and the hash of its value.
pub type HashedRow = (Vec<u8>, Vec<u8>);

/// The state of a group at a marker.
pub trait VerifyView: std::fmt::Debug + Send + Sync + 'static {
    /// The digest of the whole state, read from its rows, and how many rows there are.
    fn digest(&self) -> Result<(String, u64), ClusterError>;
    /// Rows in key order after `after_key`, each as its key and the hash of its value.
    fn rows(&self, after_key: &[u8], limit: usize) -> Result<Vec<HashedRow>, ClusterError>;
}

/// The views of a node.
pub(crate) struct KeptViews<V>(Mutex<Vec<Kept<V>>>);

struct Kept<V> {
    group: GroupId,
    index: Index,
    /// When it was last used.
    since: Instant,
    view: Arc<View<V>>,
}

struct View<V> {
    group: GroupId,
    view: V,
}

impl<V> Default for KeptViews<V> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<V> KeptViews<V> {
    /// Keeps the state of a group at `index`.
    pub(crate) fn keep(&self, group: GroupId, index: Index, view: V) {
        self.expire();
        let mut kept = self.0.locked();
        if kept.len() >= VIEWS_MAX {
            kept.remove(0);
        }
        kept.push(Kept { group, index, since: Instant::now(), view: Arc::new(View { group, view }) });
    }

    /// Drops expired views, even while no verification runs.
    pub(crate) fn expire(&self) {
        let now = Instant::now();
        let mut kept = self.0.locked();
        // The digest of a large partition takes longer than a view's lifetime.
        kept.iter_mut().filter(|kept| Arc::strong_count(&kept.view) > 1).for_each(|kept| kept.since = now);
        kept.retain(|kept| now.duration_since(kept.since) < VERIFY_VIEW_LIFETIME);
    }
}

impl<V: ReadView + Send + Sync + 'static> VerifyViews for KeptViews<V> {
    fn view(&self, group: GroupId, index: Index) -> Option<Arc<dyn VerifyView>> {
        let mut kept = self.0.locked();
        let found = kept.iter_mut().find(|kept| kept.group == group && kept.index == index)?;
        found.since = Instant::now();
        Some(Arc::clone(&found.view) as Arc<dyn VerifyView>)
    }
}

impl<V: ReadView + Send + Sync + 'static> VerifyView for View<V> {
    fn digest(&self) -> Result<(String, u64), ClusterError> {
        match digest::full_digest(&self.view, self.group) {
            Ok((digest, rows)) => Ok((format!("{digest:032x}"), rows)),
            // No other replica has this digest.
            Err(StoreError::Damaged(what)) => Ok((format!("damaged: {what}"), 0)),
            Err(error) => Err(failed(error)),
        }
    }

    fn rows(&self, after_key: &[u8], limit: usize) -> Result<Vec<HashedRow>, ClusterError> {
        let after = (!after_key.is_empty()).then_some(after_key);
        let rows = digest::state_rows(&self.view, self.group, after, limit).map_err(failed)?;
        Ok(rows.into_iter().map(|row| (row.key, row.value_hash.to_vec())).collect())
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
fn failed(error: StoreError) -> ClusterError {
    ClusterError::new(ErrorCode::Internal, error.to_string())
}

impl<V> fmt::Debug for KeptViews<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeptViews")
    }
}

impl<V> fmt::Debug for View<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "View of {}", self.group)
    }
}
