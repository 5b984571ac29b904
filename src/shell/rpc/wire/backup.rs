//! How a `backup` client states the formats that it reads. It uses metadata: the released request types can get no new field.

use kotoba_base::level::FeatureLevel;
use kotoba_error::{ClusterError, ErrorCode};
use tonic::Request;

use super::errors;

/// The metadata key of the highest feature level that the client reads.
const LEVEL_KEY: &str = "kdb-backup-level";

/// A request that states a level. Released nodes ignore that.
pub fn request<M>(message: M, readable: FeatureLevel) -> Request<M> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(LEVEL_KEY, readable.number().into());
    request
}

/// The highest level that both sides know; `None` if the client states none.
pub fn stated_level<M>(request: &Request<M>) -> Result<Option<FeatureLevel>, ClusterError> {
    let Some(stated) = request.metadata().get(LEVEL_KEY) else { return Ok(None) };
    let number = stated.to_str().ok().and_then(|number| number.parse().ok());
    let number =
        number.ok_or_else(|| errors::malformed(format!("the metadata {LEVEL_KEY} is not a number")))?;
    Ok(Some(FeatureLevel::common(number)))
}

/// Tells a client that the data needs a program which reads the level `needed`.
pub fn refusal(reason: &str, needed: FeatureLevel) -> ClusterError {
    let version = if needed <= FeatureLevel::RELEASE_0_2 {
        "0.2.0".to_owned()
    } else {
        format!("with feature level {needed}")
    };
    let what = format!(
        "this backup needs kotoba-cluster {version} or later: {reason}, which the client's backup format cannot hold"
    );
    ClusterError::new(ErrorCode::ProtocolVersion, what)
}
