//! The feature level that a `backup` client states, so that a node never sends it formats that it would misread.

use kotoba_base::level::FeatureLevel;
use kotoba_error::{ClusterError, ErrorCode};
use tonic::Request;

use super::errors;

/// The metadata key of the highest feature level that the client reads.
const LEVEL_KEY: &str = "kdb-backup-level";

/// A request that states this program's level.
pub fn request<M>(message: M) -> Request<M> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(LEVEL_KEY, FeatureLevel::CURRENT.number().into());
    request
}

/// Refuses a client that cannot read the backups of a cluster at level `needed`.
pub fn check_client<M>(request: &Request<M>, needed: FeatureLevel) -> Result<(), ClusterError> {
    let stated = request.metadata().get(LEVEL_KEY).map_or(Some(0), |text| text.to_str().ok()?.parse().ok());
    let stated =
        stated.ok_or_else(|| errors::malformed(format!("the metadata {LEVEL_KEY} is not a number")))?;
    if stated >= needed.number() {
        return Ok(());
    }
    let what = format!(
        "this backup needs a client that reads feature level {needed}; next: run `backup` with the cluster's version of kotoba-cluster"
    );
    Err(ClusterError::new(ErrorCode::ProtocolVersion, what))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_must_read_the_level_of_the_cluster() {
        let check = |stated: Option<&str>, level| {
            let mut request = Request::new(());
            if let Some(stated) = stated {
                request.metadata_mut().insert(LEVEL_KEY, stated.parse().unwrap());
            }
            check_client(&request, FeatureLevel::common(level)).map_err(|error| error.to_string())
        };
        for (stated, level) in [("10", 10), ("11", 10), ("11", 11), ("999", 11)] {
            assert_eq!(check(Some(stated), level), Ok(()), "{stated} at {level}");
        }
        for (stated, level, refusal) in [
            (None, 10, "level 10"),
            (Some("9"), 10, "level 10"),
            (Some("10"), 11, "level 11"),
            (Some("ten"), 10, "not a number"),
        ] {
            assert!(check(stated, level).unwrap_err().contains(refusal), "{stated:?} at {level}");
        }
        assert!(check_client(&request(()), FeatureLevel::CURRENT).is_ok());
    }
}
