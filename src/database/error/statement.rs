//! Errors as Neo4j's drivers know them: they decide by the code whether to run a transaction again.

use super::{ClusterError, ErrorCode, Retry, without_standard_advice};

/// Another transaction was in the way: drivers run theirs again.
pub const CONFLICT: &str = "Neo.TransientError.Transaction.Outdated";
/// Nobody knows whether a transaction has committed: drivers do not repeat it.
pub const UNKNOWN_OUTCOME: &str = "Neo.DatabaseError.Transaction.TransactionCommitFailed";
/// Nothing has changed, and it may work soon: drivers try again.
pub const UNAVAILABLE: &str = "Neo.TransientError.General.DatabaseUnavailable";
/// The node has no snapshot that is recent enough. Drivers try again, and keep the node in their tables.
pub const TOO_STALE: &str = "Neo.TransientError.Transaction.BookmarkTimeout";
/// The words by which a refusal for full disks is told from others with the code [`UNAVAILABLE`].
pub const DISKS_FULL: &str = "are full, and take no new data";
/// Applications create their database after this code.
pub const DATABASE_NOT_FOUND: &str = "Neo.ClientError.Database.DatabaseNotFound";
const QUOTA_EXCEEDED: &str = "Neo.ClientError.Database.QuotaExceeded";
const FORBIDDEN: &str = "Neo.ClientError.Security.Forbidden";
const USERS_REFUSED: &str = "Neo.ClientError.General.InvalidArguments";
/// A snapshot or a cursor is below the horizon.
const EXPIRED: &str = "Neo.ClientError.History.Expired";
const CONSTRAINT: &str = "Neo.ClientError.Schema.ConstraintValidationFailed";

/// What a driver is told of an error.
pub fn statement_code(error: &ClusterError) -> &'static str {
    match error.code() {
        ErrorCode::Conflict => CONFLICT,
        ErrorCode::Constraint => CONSTRAINT,
        ErrorCode::Expired => EXPIRED,
        ErrorCode::DatabaseNotFound => DATABASE_NOT_FOUND,
        ErrorCode::QuotaExceeded => QUOTA_EXCEEDED,
        ErrorCode::UnknownOutcome => UNKNOWN_OUTCOME,
        ErrorCode::Statement | ErrorCode::TooLarge | ErrorCode::MalformedValue => {
            "Neo.ClientError.Statement.ArgumentError"
        }
        ErrorCode::Unauthenticated => "Neo.ClientError.Security.Unauthorized",
        ErrorCode::PermissionDenied => FORBIDDEN,
        ErrorCode::UsersRefused => USERS_REFUSED,
        ErrorCode::EndpointMissing => "Neo.ClientError.Statement.EntityNotFound",
        code if code.retry() == Retry::Same && code != ErrorCode::Internal => UNAVAILABLE,
        _ => "Neo.DatabaseError.General.UnknownError",
    }
}

/// The same backwards: what a statement failed with, for those who know this database's codes.
pub fn of_statement(code: &str, message: &str) -> ClusterError {
    let of_code = match code {
        CONFLICT => ErrorCode::Conflict,
        UNKNOWN_OUTCOME => ErrorCode::UnknownOutcome,
        // Drivers know a node that still has relationships under the same code.
        CONSTRAINT if message.contains("constraint ") => ErrorCode::Constraint,
        EXPIRED => ErrorCode::Expired,
        DATABASE_NOT_FOUND => ErrorCode::DatabaseNotFound,
        QUOTA_EXCEEDED => ErrorCode::QuotaExceeded,
        FORBIDDEN => ErrorCode::PermissionDenied,
        USERS_REFUSED => ErrorCode::UsersRefused,
        UNAVAILABLE if message.contains(DISKS_FULL) => ErrorCode::DiskFull,
        UNAVAILABLE | TOO_STALE => ErrorCode::Unavailable,
        code if code.starts_with("Neo.DatabaseError") && !code.contains(".Schema.") => ErrorCode::Internal,
        _ => ErrorCode::Statement,
    };
    ClusterError::new(of_code, without_standard_advice(message).trim_end_matches('.'))
}
