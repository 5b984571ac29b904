//! Classifies the result of a write attempt, and builds the client's response.

use kotoba_consensus::raft::Refusal;
use kotoba_db_cluster_proto::v1::ClientResponse;
use kotoba_graph::{GraphError, Receipt, single::Report, transaction::encode_answer};
use kotoba_placement::PartitionId;
use kotoba_rpc::{
    error::{ClusterError, Effect, ErrorCode, Retry},
    wire::entities::change_to_wire,
};

use super::prepare::Session;
use crate::{
    handle::{Applied, AppliedOutcome, ProposalResult, RequestError, of_request},
    peers::{ForwardError, ForwardResult},
};

/// The result of one attempt of a write.
#[derive(Debug)]
pub(super) enum Attempt {
    /// The write was applied or permanently refused.
    Answered(ClientResponse),
    /// The write should be retried under the same session id.
    Retry {
        failure: ClusterError,
        /// It may still take effect.
        uncertain: bool,
    },
}

impl Attempt {
    /// The driver's queue is full.
    pub(super) fn busy() -> Self {
        Self::not_done(ErrorCode::Busy, "this node's queue of requests is full")
    }

    /// The driver is gone.
    pub(super) fn stopping() -> Self {
        Self::not_done(ErrorCode::Unavailable, "this node is stopping")
    }

    pub(super) fn no_leader(partition: PartitionId) -> Self {
        Self::not_done(ErrorCode::NoLeader, format!("partition {} has no leader at the moment", partition.0))
    }

    pub(super) fn not_done(code: ErrorCode, what: impl Into<String>) -> Self {
        Self::Retry { failure: ClusterError::new(code, what), uncertain: false }
    }
}

/// Classifies the result of a local proposal.
pub(super) fn of_proposal(session: &Session, partition: PartitionId, result: ProposalResult) -> Attempt {
    match result {
        Ok(Applied { outcome: AppliedOutcome::Graph(Err(error @ GraphError::Locked { .. }), _), .. }) => {
            Attempt::Retry { failure: of_graph(&error, partition), uncertain: false }
        }
        Ok(applied) => Attempt::Answered(answer(session, partition, &applied)),
        Err(error) => {
            let uncertain = is_uncertain(&error);
            Attempt::Retry { failure: of_request(error, partition), uncertain }
        }
    }
}

/// Classifies the result of a forwarded write.
pub(super) fn of_forward(session: &Session, partition: PartitionId, result: ForwardResult) -> Attempt {
    let mut response = match result {
        Ok(response) => response,
        Err(error) => return of_forward_error(partition, &error),
    };
    if !response.success && response.transaction.is_empty() {
        let error = ClusterError::from_wire(&response.error_code, &response.error_message);
        if error.code().retry() == Retry::Same {
            let uncertain = error.code().effect() == Effect::Unknown;
            return Attempt::Retry { failure: error, uncertain };
        }
    }
    response.client_id.clone_from(&session.client_id);
    response.request_id = session.request_id;
    Attempt::Answered(response)
}

fn of_forward_error(partition: PartitionId, error: &ForwardError) -> Attempt {
    let what = format!("the leader of partition {} cannot be reached: {error}", partition.0);
    match error {
        ForwardError::Busy => {
            Attempt::Retry { failure: ClusterError::new(ErrorCode::Busy, what), uncertain: false }
        }
        ForwardError::Unavailable => {
            Attempt::Retry { failure: ClusterError::new(ErrorCode::Unavailable, what), uncertain: false }
        }
        ForwardError::Unknown => {
            Attempt::Retry { failure: ClusterError::new(ErrorCode::UnknownOutcome, what), uncertain: true }
        }
    }
}

/// Converts a state machine error to a user-facing one.
fn of_graph(error: &GraphError, partition: PartitionId) -> ClusterError {
    let code = match error {
        GraphError::NotFound { .. } => ErrorCode::NotFound,
        GraphError::Deleted { .. } => ErrorCode::Deleted,
        GraphError::WrongKind { .. } => ErrorCode::WrongKind,
        GraphError::EndpointMissing { .. } | GraphError::EndpointDeleted { .. } => ErrorCode::EndpointMissing,
        GraphError::TooLarge { .. } => ErrorCode::TooLarge,
        GraphError::TooManyClients | GraphError::Locked { .. } | GraphError::Guarded { .. } => {
            ErrorCode::Busy
        }
        GraphError::Constraint => ErrorCode::Constraint,
        GraphError::SessionExpired => ErrorCode::SessionExpired,
        GraphError::RequestReused => ErrorCode::RequestReused,
        GraphError::Malformed => ErrorCode::MalformedValue,
    };
    let text = error.to_string();
    let what = text.split_once("; next: ").map_or(text.as_str(), |(what, _)| what);
    ClusterError::new(code, format!("{what}, in partition {}", partition.0))
}

/// Whether the request may still take effect.
fn is_uncertain(error: &RequestError) -> bool {
    match error {
        RequestError::OutcomeUnknown | RequestError::Refused(Refusal::LeadershipLost) => true,
        RequestError::Refused { .. } | RequestError::NotHere | RequestError::Faulted(_) => false,
        // The entry may be in the log already.
        RequestError::Stopping => true,
    }
}

/// The response to an applied write.
pub(super) fn answer(session: &Session, partition: PartitionId, applied: &Applied) -> ClientResponse {
    let mut response = match &applied.outcome {
        AppliedOutcome::Graph(Ok(receipt), report) => receipt_response(session, receipt, report),
        AppliedOutcome::Graph(Err(error), report) => ClientResponse {
            transaction: report.deferred.clone(),
            ..failed(session, &of_graph(error, partition))
        },
        AppliedOutcome::Transaction(answer) => ClientResponse {
            client_id: session.client_id.clone(),
            request_id: session.request_id,
            success: true,
            transaction: encode_answer(answer),
            ..ClientResponse::default()
        },
        AppliedOutcome::Meta(_) | AppliedOutcome::Verify => {
            let what = format!("partition {} answered an operation like something else", partition.0);
            failed(session, &ClusterError::new(ErrorCode::Internal, what))
        }
    };
    response.partition = partition.0;
    if response.log_index == 0 {
        response.log_index = applied.index.0;
    }
    response
}

fn receipt_response(session: &Session, receipt: &Receipt, report: &Report) -> ClientResponse {
    ClientResponse {
        client_id: session.client_id.clone(),
        request_id: session.request_id,
        success: true,
        result_cid: receipt.cid.to_string(),
        version_cid: receipt.version.to_string(),
        log_index: receipt.index.0,
        change: change_to_wire(report.change).into(),
        number: report.number.0,
        ..ClientResponse::default()
    }
}

/// The response to a failed write.
pub fn failed(session: &Session, error: &ClusterError) -> ClientResponse {
    ClientResponse {
        client_id: session.client_id.clone(),
        request_id: session.request_id,
        success: false,
        error_message: error.to_string(),
        error_code: error.code().to_string(),
        ..ClientResponse::default()
    }
}

/// Whether the response is an error with this code.
pub(super) fn is(response: &ClientResponse, code: ErrorCode) -> bool {
    !response.success && ErrorCode::from_text(&response.error_code) == Some(code)
}

/// Replaces "not found" by an error that says what the CID names instead of a node, and in which partition.
pub(super) fn set_wrong_kind(response: &mut ClientResponse, partition: PartitionId, error: &ClusterError) {
    response.error_code = error.code().to_string();
    response.error_message = error.to_string();
    response.partition = partition.0;
}

/// The error of a write past its deadline: whether it may have taken effect, and why the last attempt failed.
pub(super) fn timed_out(session: &Session, effect: Effect, last: Option<&ClusterError>) -> ClusterError {
    let reason = last.map_or_else(|| "the leader did not answer in time".to_owned(), ClusterError::what);
    match effect {
        Effect::Unknown => {
            let id = session.request_id;
            let what = format!("request {id} was taken, its outcome is not known: {reason}");
            return ClusterError::new(ErrorCode::UnknownOutcome, what);
        }
        Effect::Nothing => {}
    }
    let code = match last.map(ClusterError::code) {
        Some(ErrorCode::NoLeader | ErrorCode::NotLeader) => ErrorCode::NoLeader,
        Some(ErrorCode::Busy) => ErrorCode::Busy,
        _ => ErrorCode::Unavailable,
    };
    ClusterError::new(code, format!("request {} was not carried out in time: {reason}", session.request_id))
}
