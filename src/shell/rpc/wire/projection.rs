//! Each node's projection in the answer to `Status`. It travels as metadata: the released messages can get no new field.

use serde::{Deserialize, Serialize};
use tonic::{Response, metadata::MetadataValue};

use crate::types::{FullCopy, resources::NoProjection};

/// Has a report for each node of the answer, in their order.
const PROJECTION_KEY: &str = "kdb-projection-bin";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectionReport {
    pub mode: FullCopy,
    pub obstacle: Option<NoProjection>,
}

/// `None` stands for a node that is unreachable, or runs an earlier version.
pub type ProjectionReports = Vec<Option<ProjectionReport>>;

pub fn attach<T>(status: T, reports: &ProjectionReports) -> Response<T> {
    let (mut response, bytes) =
        (Response::new(status), postcard::to_vec(reports).expect("plain data always encodes"));
    response.metadata_mut().insert_bin(PROJECTION_KEY, MetadataValue::from_bytes(&bytes));
    response
}

pub fn reports_in<T>(response: &Response<T>) -> ProjectionReports {
    let bytes = response.metadata().get_bin(PROJECTION_KEY).and_then(|value| value.to_bytes().ok());
    bytes.and_then(|bytes| postcard::from_bytes(&bytes).ok()).unwrap_or_default()
}
