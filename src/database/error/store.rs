//! Errors of the graph store, as users see them.

use kotoba_store::graph_store::StoreError;

use super::{ClusterError, ErrorCode};

impl From<StoreError> for ClusterError {
    fn from(error: StoreError) -> Self {
        let code = match error {
            StoreError::Damaged(_) | StoreError::NoState(_) => ErrorCode::DataDirDamaged,
            StoreError::Io { .. } if error.is_fd_exhaustion() => ErrorCode::Busy,
            StoreError::Io { .. } => ErrorCode::DiskFailed,
            StoreError::Full { .. } => ErrorCode::DiskFull,
            StoreError::Expired { .. } => ErrorCode::Expired,
        };
        Self::new(code, error.to_string())
    }
}
