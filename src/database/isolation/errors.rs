//! Conversions between the cluster's errors and the failures of statements.

use kotoba_error::{ClusterError, ErrorCode, of_statement, statement_code};
use kotoba_query::{Error, Failure};

/// The error for a conflict with another transaction.
pub fn conflict() -> ClusterError {
    let what = "another transaction has changed what this one has read, or wants to change the same";
    ClusterError::new(ErrorCode::Conflict, what)
}

/// Converts an error to the failure that a driver gets.
#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
pub fn failure(error: ClusterError) -> Failure {
    Failure { code: statement_code(&error), message: error.to_string() }
}

/// The failure of a read, where only memory can be exceeded.
pub fn read_failure(error: ClusterError) -> Failure {
    match error.code() {
        ErrorCode::TooLarge => Failure { code: Error::MEMORY, message: error.what().to_string() },
        _ => failure(error),
    }
}

/// Converts a failure for code that returns [`ClusterError`].
pub fn cluster_error(failure: Failure) -> ClusterError {
    match failure.code {
        Error::MEMORY => ClusterError::new(ErrorCode::TooLarge, failure.message),
        code => of_statement(code, &failure.message),
    }
}
