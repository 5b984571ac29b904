//! Converts the driver's errors to user-facing ones.

use kotoba_consensus::raft::Refusal;
use kotoba_placement::PartitionId;
use kotoba_rpc::error::{ClusterError, ErrorCode};

use super::RequestError;

pub fn of_request(error: RequestError, partition: PartitionId) -> ClusterError {
    let place = format!("partition {}", partition.0);
    let (code, what) = match error {
        RequestError::Refused(Refusal::NotLeader(_)) => {
            (ErrorCode::NoLeader, format!("this node does not lead {place}"))
        }
        RequestError::Refused(Refusal::Busy(bound)) => {
            (ErrorCode::Busy, format!("{place} has too much work under way ({bound:?})"))
        }
        RequestError::Refused(Refusal::LeadershipLost) | RequestError::OutcomeUnknown => (
            ErrorCode::UnknownOutcome,
            format!("leadership of {place} was lost before the request was decided"),
        ),
        RequestError::Refused(Refusal::Malformed) => {
            (ErrorCode::TooLarge, format!("the operation is too large for the log of {place}"))
        }
        RequestError::Refused(Refusal::Reconfiguration(reason)) => {
            (ErrorCode::Unavailable, format!("the members of {place} cannot be changed now ({reason:?})"))
        }
        RequestError::Refused(Refusal::NoSuccessor) => {
            (ErrorCode::Unavailable, format!("no other node can lead {place} now"))
        }
        RequestError::Refused(Refusal::Faulted) => {
            (ErrorCode::Unavailable, format!("this node's replica of {place} is faulted"))
        }
        RequestError::NotHere => (ErrorCode::Unavailable, format!("this node has no replica of {place}")),
        RequestError::Faulted(reason) => {
            (ErrorCode::Unavailable, format!("this node's replica of {place} is out of service: {reason}"))
        }
        RequestError::Stopping => (ErrorCode::Unavailable, "this node is stopping".to_owned()),
    };
    ClusterError::new(code, what)
}
