//! The errors of the tables.

use std::{fmt, io};

use rustix::io::Errno;

/// Why rows could not be read or written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Error {
    /// The disk is full, or the quota is exceeded.
    Full { action: &'static str },
    /// The process is out of file descriptors.
    Busy { action: &'static str },
    /// Any other I/O error.
    Io { action: &'static str, cause: String },
    /// The data on disk is corrupt.
    Damaged { action: &'static str, cause: String },
}

impl Error {
    /// Classifies the I/O errors of an action.
    pub(crate) fn of_io(action: &'static str) -> impl Fn(io::Error) -> Self {
        move |error| match (Errno::from_io_error(&error), error.kind()) {
            (Some(Errno::MFILE | Errno::NFILE), _) => Self::Busy { action },
            (_, io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => Self::Full { action },
            (_, io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData | io::ErrorKind::NotFound) => {
                Self::Damaged { action, cause: error.to_string() }
            }
            _ => Self::Io { action, cause: error.to_string() },
        }
    }

    #[cold]
    pub(super) fn damaged(cause: impl Into<String>) -> Self {
        Self::Damaged { action: "read", cause: cause.into() }
    }

    /// Whether a retry may succeed without intervention.
    pub(super) fn is_transient(&self) -> bool {
        matches!(self, Self::Full { .. } | Self::Busy { .. })
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Full { action } => write!(f, "no room on the disk to {action}"),
            Self::Busy { action } => write!(f, "no file descriptor left to {action}"),
            Self::Io { action, cause } | Self::Damaged { action, cause } => {
                write!(f, "failed to {action}: {cause}")
            }
        }
    }
}
