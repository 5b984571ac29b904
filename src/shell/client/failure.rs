//! Retry policy: whether a failed attempt is retried, and which error is reported at the deadline.

use kotoba_db_cluster_proto::v1;
use kotoba_rpc::{
    error::{ClusterError, DISKS_FULL, Effect, ErrorCode, Retry, perhaps_done},
    net::failure::{DeliveryState, delivery_state, from_status},
    wire::{convert::operation_from_wire, errors::CODE_KEY},
};
use tonic::Status;

/// Whether a call has side effects, which determines how its failures are classified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CallKind {
    /// The call changes nothing.
    Read,
    /// The call may change something.
    Write,
}

impl CallKind {
    /// The error behind a failed call of this kind.
    pub(super) fn failure(self, status: &Status, address: &str) -> ClusterError {
        let error = from_status(status, address);
        let is_sent = delivery_state(status) == DeliveryState::MaybeSent;
        if self == Self::Write && is_sent && !status.metadata().contains_key(CODE_KEY) {
            return perhaps_done(error);
        }
        error
    }

    /// The error for an attempt that timed out.
    pub(super) fn timeout_error(self, address: &str) -> ClusterError {
        let code = match self {
            Self::Read => ErrorCode::Unavailable,
            Self::Write => ErrorCode::UnknownOutcome,
        };
        ClusterError::new(code, format!("node {address} did not answer in time"))
    }
}

/// Whether a retry, later or on another node, may succeed. One node's wrong certificate says nothing about the others.
pub(super) fn is_retryable(error: &ClusterError) -> bool {
    error.code().retry() == Retry::Same || is_access_denied(error)
}

/// Whether a node denied access to this client. An earlier attempt may still have taken effect.
pub(super) fn is_access_denied(error: &ClusterError) -> bool {
    matches!(
        error.code(),
        ErrorCode::Tls
            | ErrorCode::Unauthenticated
            | ErrorCode::PermissionDenied
            | ErrorCode::DatabaseNotFound
    )
}

/// The idempotency key of a write.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestName<'a> {
    pub(super) client_id: &'a str,
    pub(super) request_id: u64,
}

/// What a request's failed attempts have shown so far.
#[derive(Clone, Debug, Default)]
pub(super) struct RetryState {
    maybe_applied: bool,
    attempts: usize,
    denials: usize,
    last: Option<ClusterError>,
}

impl RetryState {
    pub(super) fn record_failure(&mut self, error: ClusterError) {
        self.maybe_applied |= error.code().effect() == Effect::Unknown;
        self.attempts += 1;
        self.denials += usize::from(is_access_denied(&error));
        // A node that is down must not hide that the others deny access.
        if is_access_denied(&error) || !self.is_mostly_denied() {
            self.last = Some(error);
        }
    }

    const fn is_mostly_denied(&self) -> bool {
        2 * self.denials >= self.attempts
    }

    /// Whether a failed attempt may have taken effect.
    pub(super) const fn is_in_doubt(&self) -> bool {
        self.maybe_applied
    }

    /// Whether a write is retried after this error. `log_index` is that of the response, or 0.
    ///
    /// Only the partition's session knows the outcome of an earlier attempt. If a node rejects a retry without consulting it, for lack of
    /// memory or quota, the call must not end with "nothing took effect". It may if no node would accept the request.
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
        is_retryable(error) || (self.maybe_applied && log_index == 0 && !is_conclusive())
    }

    /// Whether retrying is pointless, because each of the `nodes` was tried several times, and most attempts were denied.
    pub(super) const fn is_denial_final(&self, nodes: usize) -> bool {
        self.denials >= 3 * nodes && self.is_mostly_denied()
    }

    /// The last denial if most attempts were denied, or else what the last attempt failed with.
    pub(super) fn into_last(self) -> Option<ClusterError> {
        self.last
    }

    /// The error of a write whose deadline has passed. The outcome is *unknown* only if some node may have accepted it. The error then
    /// names the request, so that it can be retried.
    pub(super) fn give_up(&self, after: std::time::Duration, request: &RequestName<'_>) -> ClusterError {
        let seconds = after.as_secs_f64();
        let last = self.last.as_ref().map_or_else(|| "no node answered".into(), ClusterError::what);
        if self.maybe_applied {
            let RequestName { client_id, request_id } = request;
            let what = format!(
                "no answer to request {request_id} of client {client_id} within {seconds:.1} s, the last attempt failed with: {last}"
            );
            return ClusterError::new(ErrorCode::UnknownOutcome, what);
        }
        match &self.last {
            Some(error @ (ClusterError::NoLeader | ClusterError::Busy(_))) => error.clone(),
            Some(error) if is_access_denied(error) || error.what().contains(DISKS_FULL) => error.clone(),
            _ => {
                let what = format!("no node took the request within {seconds:.1} s: {last}");
                ClusterError::new(ErrorCode::Unavailable, what)
            }
        }
    }
}

/// The error of an idempotent cluster change whose deadline has passed.
pub(super) fn write_deadline_error(retry: RetryState, after: std::time::Duration) -> ClusterError {
    let error = read_deadline_error(retry.last, after);
    if retry.maybe_applied { perhaps_done(error) } else { error }
}

/// The error of a read whose deadline has passed: nothing can have changed.
pub(super) fn read_deadline_error(last: Option<ClusterError>, after: std::time::Duration) -> ClusterError {
    if let Some(error) =
        last.as_ref().filter(|error| is_access_denied(error) || error.code() == ErrorCode::Usage)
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
        let mut retry = RetryState::default();
        assert_eq!(retry.give_up(Duration::from_secs(1), &REQUEST).code(), ErrorCode::Unavailable);
        retry.record_failure(ClusterError::new(ErrorCode::Unavailable, "starting"));
        assert_eq!(retry.give_up(Duration::from_secs(1), &REQUEST).code(), ErrorCode::Unavailable);
        retry.record_failure(ClusterError::NoLeader);
        assert_eq!(retry.give_up(Duration::from_secs(1), &REQUEST).code(), ErrorCode::NoLeader);
        retry.record_failure(ClusterError::NetworkError("reset".into()));
        retry.record_failure(ClusterError::NoLeader);
        assert_eq!(retry.give_up(Duration::from_secs(1), &REQUEST).code(), ErrorCode::UnknownOutcome);
        let what = retry.give_up(Duration::from_secs(1), &REQUEST).what();
        assert!(what.starts_with("no answer to request 7 of client c within 1.0 s"), "{what}");
    }

    #[test]
    fn failed_handshakes_with_every_node_end_the_attempts() {
        let tls = || ClusterError::new(ErrorCode::Tls, "node h:1: invalid peer certificate");
        let mut retry = RetryState::default();
        for _ in 0..5 {
            retry.record_failure(tls());
        }
        assert!(!retry.is_denial_final(2));
        retry.record_failure(tls());
        assert!(retry.is_denial_final(2));
        assert_eq!(retry.give_up(Duration::from_secs(1), &REQUEST), tls());
    }

    #[test]
    fn a_denial_is_reported_beside_a_dead_node_but_not_beside_a_failover() {
        let denied = ClusterError::new(ErrorCode::Unauthenticated, "the password is wrong");
        let down = ClusterError::new(ErrorCode::Unavailable, "connection refused");
        for (round, code) in
            [([&denied, &denied, &down], denied.code()), ([&denied, &down, &down], down.code())]
        {
            let mut retry = RetryState::default();
            round.iter().cycle().take(30).for_each(|error| retry.record_failure((*error).clone()));
            assert_eq!(retry.is_denial_final(3), code == denied.code());
            assert_eq!(retry.give_up(Duration::from_secs(1), &REQUEST).code(), code);
        }
    }

    #[test]
    fn a_refused_connection_means_nothing_was_sent() {
        let refused = io::Error::from(io::ErrorKind::ConnectionRefused);
        let status = Status::from_error(Box::new(ConnectError(refused.into())));
        assert_eq!(delivery_state(&status), DeliveryState::NoConnection);
        assert_eq!(from_status(&status, "h:1").code(), ErrorCode::Unavailable);
        let broken = io::Error::new(io::ErrorKind::InvalidData, "invalid peer certificate");
        let status = Status::from_error(Box::new(ConnectError(broken.into())));
        assert_eq!(delivery_state(&status), DeliveryState::NoSecureConnection);
        assert_eq!(from_status(&status, "h:1").code(), ErrorCode::Tls);
        // A status from a node says nothing about the connection.
        assert_eq!(from_status(&Status::cancelled("gone"), "h:1").code(), ErrorCode::UnknownOutcome);
    }

    #[test]
    fn a_write_may_have_happened_unless_a_node_says_that_it_did_not() {
        for code in (1..=16).map(Code::from_i32) {
            let failed = |call_kind: CallKind| call_kind.failure(&Status::new(code, "from a proxy"), "h:1");
            let error = failed(CallKind::Write);
            assert_eq!(error.code().effect(), Effect::Unknown, "{code:?}: {error}");
            assert!(is_retryable(&error), "{code:?}: {error}");
        }
        let mut refused = Status::not_found("no such node, p3; next: check");
        refused.metadata_mut().insert(CODE_KEY, "KDB-0009".parse().unwrap());
        assert_eq!(CallKind::Write.failure(&refused, "h:1").code(), ErrorCode::NotFound);
        let unreachable = io::Error::from(io::ErrorKind::ConnectionRefused);
        let unreachable = Status::from_error(Box::new(ConnectError(unreachable.into())));
        assert_eq!(CallKind::Write.failure(&unreachable, "h:1").code(), ErrorCode::Unavailable);
    }

    #[test]
    fn a_nodes_own_code_wins_over_the_status() {
        // With the code's advice, and with advice of its own.
        for what in ["no such node, p3", "no such node, p3; next: check"] {
            let sent = ClusterError::NotFound(what.into());
            let mut status = Status::unavailable(sent.to_string());
            status.metadata_mut().insert(CODE_KEY, "KDB-0009".parse().unwrap());
            let error = from_status(&status, "h:1");
            assert_eq!(error, sent);
            assert!(!is_retryable(&error));
        }
        let error = from_status(&Status::unavailable("gone"), "h:1");
        assert_eq!(error, ClusterError::NetworkError("node h:1: gone".into()));
        assert!(is_retryable(&error));
    }
}
