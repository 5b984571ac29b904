//! Errors, with the gRPC codes and the texts by which etcd's clients recognize them.

use kotoba_db_cluster::service::ServiceError;
use serde::{Deserialize, Serialize};
use tonic::{Code, Status};

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// Why the state machine has refused a request. Replies are stored, so new variants go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Error {
    /// This member's storage has failed. Unlike the other errors, it is not the same on every replica.
    Storage(String),
    Malformed,
    EmptyKey,
    KeyNotFound,
    ValueProvided,
    LeaseProvided,
    TooManyOps,
    DuplicateKey,
    InvalidSort,
    Compacted,
    FutureRevision,
    LeaseNotFound,
    LeaseExists,
    TtlTooLarge,
}

impl Error {
    pub(crate) fn unless(self, condition: bool) -> Result<()> {
        if condition { Ok(()) } else { Err(self) }
    }
}

/// Lets `?` pass on redb's errors, and prost's for a damaged row.
impl<E: std::error::Error> From<E> for Error {
    fn from(error: E) -> Self {
        Self::Storage(error.to_string())
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        let (code, text) = match &error {
            Error::Storage(reason) => (Code::Internal, reason.as_str()),
            Error::Malformed => (Code::InvalidArgument, "malformed request"),
            Error::EmptyKey => (Code::InvalidArgument, "key is not provided"),
            Error::KeyNotFound => (Code::InvalidArgument, "key not found"),
            Error::ValueProvided => (Code::InvalidArgument, "value is provided"),
            Error::LeaseProvided => (Code::InvalidArgument, "lease is provided"),
            Error::TooManyOps => (Code::InvalidArgument, "too many operations in txn request"),
            Error::DuplicateKey => (Code::InvalidArgument, "duplicate key given in txn request"),
            Error::InvalidSort => (Code::InvalidArgument, "invalid sort option"),
            Error::Compacted => (Code::OutOfRange, "mvcc: required revision has been compacted"),
            Error::FutureRevision => (Code::OutOfRange, "mvcc: required revision is a future revision"),
            Error::LeaseNotFound => (Code::NotFound, "requested lease not found"),
            Error::LeaseExists => (Code::FailedPrecondition, "lease already exists"),
            Error::TtlTooLarge => (Code::OutOfRange, "too large lease TTL"),
        };
        Self::new(code, format!("etcdserver: {text}"))
    }
}

pub(crate) fn no_leader() -> Status {
    Status::unavailable("etcdserver: no leader")
}

/// etcd's client repeats some writes after `Unavailable`, and all after `DeadlineExceeded` or `Cancelled`. A write that may have been
/// applied therefore gets the code `Unknown`.
pub(crate) fn write_failed(error: ServiceError) -> Status {
    match error {
        ServiceError::Unavailable | ServiceError::NotHere => no_leader(),
        ServiceError::Busy => Status::resource_exhausted("etcdserver: too many requests"),
        ServiceError::Unknown => Status::unknown("etcdserver: request timed out"),
        other => Status::unknown(other.to_string()),
    }
}
