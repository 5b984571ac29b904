//! Errors of what a node keeps on disk, as users see them.

use std::io::{self, ErrorKind};

use kotoba_storage::wal::{DiskError, LockError, OpenError, WriteError};

use super::{ClusterError, ErrorCode};

/// The code of what the system says about a file or directory: `other`, unless there is no room, or none for this user.
pub fn unless_full(error: &io::Error, other: ErrorCode) -> ErrorCode {
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => ErrorCode::DiskFull,
        _ => other,
    }
}

impl From<DiskError> for ClusterError {
    fn from(error: DiskError) -> Self {
        let code = match error {
            DiskError::Full => ErrorCode::DiskFull,
            DiskError::NotFound | DiskError::Unreadable { .. } => ErrorCode::DataDirDamaged,
            DiskError::Failed(_) => ErrorCode::DiskFailed,
        };
        Self::new(code, format!("the log: {error}"))
    }
}

impl From<LockError> for ClusterError {
    fn from(error: LockError) -> Self {
        let code = match &error {
            LockError::Held { .. } => ErrorCode::DataDirInUse,
            LockError::Io { error, .. } => unless_full(error, ErrorCode::DataDirUnwritable),
        };
        Self::new(code, error.to_string())
    }
}

impl From<OpenError> for ClusterError {
    fn from(error: OpenError) -> Self {
        let code = match &error {
            OpenError::Disk { error: DiskError::Full, .. } => ErrorCode::DiskFull,
            OpenError::Disk { error: DiskError::Failed(_), .. } => ErrorCode::DiskFailed,
            _ => ErrorCode::DataDirDamaged,
        };
        Self::new(code, error.to_string())
    }
}

impl From<WriteError> for ClusterError {
    fn from(error: WriteError) -> Self {
        let code = match error {
            WriteError::Full => ErrorCode::DiskFull,
            WriteError::Fault(_) => ErrorCode::DiskFailed,
            WriteError::Damaged(_) => ErrorCode::DataDirDamaged,
            WriteError::OutOfOrder { .. } => ErrorCode::Internal,
        };
        Self::new(code, format!("the log: {error}"))
    }
}
