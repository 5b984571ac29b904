//! What a failed attempt means: whether to go on, and what to say when time is up.

use kotoba_db_cluster_proto::v1;
use kotoba_rpc::{
    error::{ClusterError, DISKS_FULL, Effect, ErrorCode, Retry, perhaps_done},
    net::failure::{DeliveryState, from_status, how_far},
    wire::{convert::operation_from_wire, errors::CODE_KEY},
};
use tonic::Status;

/// What a call asks for, which decides what its failure means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// Nothing changes.
    Read,
    /// Something changes.
    Write,
}

impl Purpose {
    /// The error behind a failed call of this kind.
    pub(super) fn failure(self, status: &Status, address: &str) -> ClusterError {
        let error = from_status(status, address);
        let is_sent = how_far(status) == DeliveryState::PerhapsSent;
        if self == Self::Write && is_sent && !status.metadata().contains_key(CODE_KEY) {
            return perhaps_done(error);
        }
        error
    }

    /// The error where no answer came in time.
    pub(super) fn no_answer(self, address: &str) -> ClusterError {
        let code = match self {
            Self::Read => ErrorCode::Unavailable,
            Self::Write => ErrorCode::UnknownOutcome,
        };
        ClusterError::new(code, format!("node {address} did not answer in time"))
    }
}

/// Whether the same request may get another answer from another node or at another time. A node whose
/// certificate is wrong does not speak for the others.
pub(super) fn is_retryable(error: &ClusterError) -> bool {
    error.code().retry() == Retry::Same || is_shut_out(error)
}

/// Whether a node does not let this client in. That says nothing of an earlier attempt, which may have taken effect.
pub(super) fn is_shut_out(error: &ClusterError) -> bool {
    matches!(
        error.code(),
        ErrorCode::Tls
            | ErrorCode::Unauthenticated
            | ErrorCode::PermissionDenied
            | ErrorCode::DatabaseNotFound
    )
}

/// Failed handshakes, without anything else between them, after which every node was asked several times.
fn is_hopeless(handshakes_failed: usize, nodes: usize) -> bool {
    handshakes_failed >= 3 * nodes
}

/// What names a write for ever.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestName<'a> {
    pub(super) client_id: &'a str,
    pub(super) request_id: u64,
}

/// What is known of a write while it is tried again and again.
#[derive(Clone, Debug, Default)]
pub(super) struct Trace {
    maybe_taken: bool,
    handshakes_failed: usize,
    last: Option<ClusterError>,
}

impl Trace {
    /// Notes a failed attempt.
    pub(super) fn note(&mut self, error: ClusterError) {
        self.maybe_taken |= error.code().effect() == Effect::Unknown;
        self.handshakes_failed = if is_shut_out(&error) { self.handshakes_failed + 1 } else { 0 };
        self.last = Some(error);
    }

    /// Whether a failed attempt may have taken effect.
    pub(super) const fn is_in_doubt(&self) -> bool {
        self.maybe_taken
    }

    /// Whether a write is retried after this error. `log_index` is that of the response, or 0.
    ///
    /// Only the partition's session knows what became of an earlier attempt. A node that refuses a retry without asking it, for lack
    /// of memory or quota, must not end the call with "nothing took effect". A request that no node accepts may.
    pub(super) fn needs_retry(
        &self,
        error: &ClusterError,
        log_index: u64,
        operation: impl FnOnce() -> Option<v1::Operation>,
    ) -> bool {
        let code = error.code();
        let is_conclusive = || match code {
            ErrorCode::Usage
            | ErrorCode::MalformedCid
            | ErrorCode::MalformedValue
            | ErrorCode::NotANumber => true,
            ErrorCode::TooLarge => operation()
                .is_some_and(|operation| operation_from_wire(operation).is_err_and(|own| own.code() == code)),
            // These concern all attempts: a queue knows the id, or the edge was written and its end node is gone.
            ErrorCode::RequestReused | ErrorCode::EndpointMissing => true,
            _ => code.effect() == Effect::Unknown,
        };
        is_retryable(error) || (self.maybe_taken && log_index == 0 && !is_conclusive())
    }

    /// Whether trying longer is in vain: no node of so many lets this client in.
    pub(super) fn is_hopeless(&self, nodes: usize) -> bool {
        is_hopeless(self.handshakes_failed, nodes)
    }

    /// What the last attempt failed with.
    pub(super) fn into_last(self) -> Option<ClusterError> {
        self.last
    }

    /// The error of a write whose deadline has passed: *unknown* only where some node may have taken it.
    /// Then it names the request, so that it can be repeated.
    pub(super) fn give_up(&self, after: std::time::Duration, request: &RequestName<'_>) -> ClusterError {
        let seconds = after.as_secs_f64();
        let last = self.last.as_ref().map_or_else(|| "no node answered".into(), ClusterError::what);
        if self.maybe_taken {
            let RequestName { client_id, request_id } = request;
            let what = format!(
                "no answer to request {request_id} of client {client_id} within {seconds:.1} s, the last attempt said: {last}"
            );
            return ClusterError::new(ErrorCode::UnknownOutcome, what);
        }
        match &self.last {
            Some(error @ (ClusterError::NoLeader | ClusterError::Busy(_))) => error.clone(),
            Some(error) if is_shut_out(error) || error.what().contains(DISKS_FULL) => error.clone(),
            _ => {
                let what = format!("no node took the request within {seconds:.1} s: {last}");
                ClusterError::new(ErrorCode::Unavailable, what)
            }
        }
    }
}

/// The error of a change of the cluster whose deadline has passed, which may be asked for again.
pub(super) fn unanswered_change(trace: Trace, after: std::time::Duration) -> ClusterError {
    let error = unanswered_read(trace.last, after);
    if trace.maybe_taken { perhaps_done(error) } else { error }
}

/// The error of a read whose deadline has passed: nothing can have changed.
pub(super) fn unanswered_read(last: Option<ClusterError>, after: std::time::Duration) -> ClusterError {
    if let Some(error) = last.as_ref().filter(|error| is_shut_out(error) || error.code() == ErrorCode::Usage)
    {
        return error.clone();
    }
    let last = last.map_or_else(|| "no node answered".into(), |error| error.what());
    let what = format!("no answer within {:.1} s: {last}", after.as_secs_f64());
    ClusterError::new(ErrorCode::Unavailable, what)
}

#[cfg(test)]
mod tests {
    use std::{io, time::Duration};

    use tonic::{Code, ConnectError};

    use super::*;

    const REQUEST: RequestName<'_> = RequestName { client_id: "c", request_id: 7 };

    #[test]
    fn an_outcome_is_unknown_only_after_an_attempt_that_may_have_taken_effect() {
        let mut trace = Trace::default();
        assert_eq!(trace.give_up(Duration::from_secs(1), &REQUEST).code(), ErrorCode::Unavailable);
        trace.note(ClusterError::new(ErrorCode::Unavailable, "starting"));
        assert_eq!(trace.give_up(Duration::from_secs(1), &REQUEST).code(), ErrorCode::Unavailable);
        trace.note(ClusterError::NoLeader);
        assert_eq!(trace.give_up(Duration::from_secs(1), &REQUEST).code(), ErrorCode::NoLeader);
        trace.note(ClusterError::NetworkError("reset".into()));
        trace.note(ClusterError::NoLeader);
        assert_eq!(trace.give_up(Duration::from_secs(1), &REQUEST).code(), ErrorCode::UnknownOutcome);
        let what = trace.give_up(Duration::from_secs(1), &REQUEST).what();
        assert!(what.starts_with("no answer to request 7 of client c within 1.0 s"), "{what}");
    }

    #[test]
    fn failed_handshakes_with_every_node_end_the_attempts() {
        let tls = || ClusterError::new(ErrorCode::Tls, "node h:1: invalid peer certificate");
        let mut trace = Trace::default();
        for _ in 0..5 {
            trace.note(tls());
        }
        assert!(!trace.is_hopeless(2));
        trace.note(tls());
        assert!(trace.is_hopeless(2));
        assert_eq!(trace.give_up(Duration::from_secs(1), &REQUEST), tls());
        trace.note(ClusterError::new(ErrorCode::Unavailable, "refused"));
        assert!(!trace.is_hopeless(2));
    }

    #[test]
    fn a_refused_connection_has_carried_nothing() {
        let refused = io::Error::from(io::ErrorKind::ConnectionRefused);
        let status = Status::from_error(Box::new(ConnectError(refused.into())));
        assert_eq!(how_far(&status), DeliveryState::NoConnection);
        assert_eq!(from_status(&status, "h:1").code(), ErrorCode::Unavailable);
        let broken = io::Error::new(io::ErrorKind::InvalidData, "invalid peer certificate");
        let status = Status::from_error(Box::new(ConnectError(broken.into())));
        assert_eq!(how_far(&status), DeliveryState::NoSecureConnection);
        assert_eq!(from_status(&status, "h:1").code(), ErrorCode::Tls);
        // What a node says itself tells nothing of the connection.
        assert_eq!(from_status(&Status::cancelled("gone"), "h:1").code(), ErrorCode::UnknownOutcome);
    }

    #[test]
    fn a_write_may_have_happened_unless_a_node_says_that_it_did_not() {
        for code in (1..=16).map(Code::from_i32) {
            let failed = |purpose: Purpose| purpose.failure(&Status::new(code, "from a proxy"), "h:1");
            let error = failed(Purpose::Write);
            assert_eq!(error.code().effect(), Effect::Unknown, "{code:?}: {error}");
            assert!(is_retryable(&error), "{code:?}: {error}");
        }
        let mut refused = Status::not_found("no such node, p3; next: check");
        refused.metadata_mut().insert(CODE_KEY, "KDB-0009".parse().unwrap());
        assert_eq!(Purpose::Write.failure(&refused, "h:1").code(), ErrorCode::NotFound);
        let nobody = io::Error::from(io::ErrorKind::ConnectionRefused);
        let nobody = Status::from_error(Box::new(ConnectError(nobody.into())));
        assert_eq!(Purpose::Write.failure(&nobody, "h:1").code(), ErrorCode::Unavailable);
    }

    #[test]
    fn a_nodes_own_code_wins_over_the_status() {
        let mut status = Status::unavailable("no such node, p3; next: check");
        status.metadata_mut().insert(CODE_KEY, "KDB-0009".parse().unwrap());
        let error = from_status(&status, "h:1");
        assert_eq!(error, ClusterError::NotFound("no such node, p3".into()));
        assert!(!is_retryable(&error));
        let error = from_status(&Status::unavailable("gone"), "h:1");
        assert_eq!(error, ClusterError::NetworkError("node h:1: gone".into()));
        assert!(is_retryable(&error));
    }
}
