//! Classifies failed gRPC calls: which error occurred, and whether the request may have been delivered.

use std::{error::Error, io};

use kotoba_error::{ClusterError, ErrorCode};
use tonic::{Code, ConnectError, Status};

use crate::wire::errors::CODE_KEY;

/// Converts the status of a failed call to the node at `address`.
pub fn from_status(status: &Status, address: &str) -> ClusterError {
    let code = status.metadata().get(CODE_KEY).and_then(|code| code.to_str().ok());
    if let Some(code) = code {
        return ClusterError::from_wire(code, status.message());
    }
    let what = || format!("node {address}: {}", describe(status));
    match delivery_state(status) {
        DeliveryState::NoConnection => return ClusterError::new(ErrorCode::Unavailable, what()),
        DeliveryState::NoSecureConnection => return ClusterError::new(ErrorCode::Tls, what()),
        DeliveryState::ClosedBeforeSending => {
            let what = format!("node {address} closed the connection before it took the request");
            return ClusterError::new(ErrorCode::Unavailable, what);
        }
        DeliveryState::MaybeSent => {}
    }
    match status.code() {
        Code::InvalidArgument => ClusterError::new(ErrorCode::MalformedValue, what()),
        Code::OutOfRange => ClusterError::new(ErrorCode::TooLarge, what()),
        Code::NotFound => ClusterError::new(ErrorCode::NotFound, what()),
        Code::Unimplemented => ClusterError::new(ErrorCode::ProtocolVersion, what()),
        Code::PermissionDenied | Code::Unauthenticated => ClusterError::new(ErrorCode::Tls, what()),
        Code::ResourceExhausted => ClusterError::new(ErrorCode::Busy, what()),
        Code::FailedPrecondition => ClusterError::new(ErrorCode::Unavailable, what()),
        Code::DeadlineExceeded | Code::Cancelled => ClusterError::new(ErrorCode::UnknownOutcome, what()),
        // A status with a source is local, not from a node: HTTP/2 closed the connection, as it does when a node stops.
        Code::Internal
            if std::error::Error::source(status).is_some() && !mutant!(GracefulCloseReportedInternal) =>
        {
            ClusterError::new(ErrorCode::Network, what())
        }
        Code::Internal | Code::DataLoss => ClusterError::new(ErrorCode::Internal, what()),
        Code::Ok | Code::Unknown | Code::AlreadyExists | Code::Aborted | Code::Unavailable => {
            ClusterError::new(ErrorCode::Network, what())
        }
    }
}

/// How far a request got before it failed without a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryState {
    /// There was no connection to send it on.
    NoConnection,
    /// The peer is reachable, but the TLS handshake failed.
    NoSecureConnection,
    /// The connection closed while the request was still queued.
    ClosedBeforeSending,
    /// The node may have received the request.
    MaybeSent,
}

/// Derives the delivery state from the status's source chain. A status that a node sent has no source.
pub fn delivery_state(status: &Status) -> DeliveryState {
    let causes = || std::iter::successors(status.source(), |&cause| cause.source());
    if causes().any(|cause| cause.is::<ConnectError>()) {
        return if causes().any(is_tls_error) {
            DeliveryState::NoSecureConnection
        } else {
            DeliveryState::NoConnection
        };
    }
    let queued = |cause: &hyper::Error| cause.is_canceled();
    if causes().any(|cause| cause.downcast_ref().is_some_and(queued)) {
        return DeliveryState::ClosedBeforeSending;
    }
    if causes().any(|cause| is_tls_error(cause) && is_certificate_alert(&cause.to_string())) {
        return DeliveryState::NoSecureConnection;
    }
    DeliveryState::MaybeSent
}

/// Whether a TLS alert rejects this side's certificate. With TLS 1.3 the alert may arrive after requests were sent, but the peer has read
/// none of them, because its handshake never completed.
fn is_certificate_alert(alert: &str) -> bool {
    // Alerts that only occur in a handshake (RFC 8446, section 6.2), as rustls spells them.
    let alerts = [
        "AccessDenied",
        "BadCertificate",
        "CertificateExpired",
        "CertificateRequired",
        "CertificateRevoked",
        "CertificateUnknown",
        "DecryptError",
        "UnknownCA",
        "UnsupportedCertificate",
    ];
    alert.contains("received fatal alert") && alerts.iter().any(|name| alert.contains(name))
}

/// Whether a call failed because one side does not accept the other's certificate, or speaks no TLS.
pub fn is_tls_failure(status: &Status) -> bool {
    std::iter::successors(status.source(), |&cause| cause.source()).any(is_tls_error)
}

/// Whether an established connection closed before the response arrived.
pub(crate) fn is_closed(status: &Status) -> bool {
    status.source().is_some() && delivery_state(status) != DeliveryState::NoConnection
}

/// rustls reports its errors as `InvalidData`, which the OS never returns while connecting.
fn is_tls_error(cause: &(dyn Error + 'static)) -> bool {
    cause.downcast_ref().is_some_and(|error: &io::Error| error.kind() == io::ErrorKind::InvalidData)
}

/// The root cause of an error.
pub fn deepest<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    std::iter::successors(Some(error), |&cause| cause.source()).last().unwrap_or(error)
}

/// The status message with its root cause, which is the useful part for a refused connection.
fn describe(status: &Status) -> String {
    match status.source().map(|cause| deepest(cause).to_string()) {
        Some(cause)
            if status.message().is_empty()
                || status.message() == "transport error"
                || status.message() == cause =>
        {
            cause
        }
        Some(cause) if cause.contains("frame with invalid size") => {
            format!("it does not answer in plain gRPC: is this a Bolt port, or does it need TLS? ({cause})")
        }
        Some(cause) => format!("{} ({cause})", status.message()),
        None if status.message().is_empty() => format!("{:?}", status.code()),
        None => status.message().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn an_internal_status_from_the_transport_is_a_network_error() {
        let mut status = Status::internal("h2 protocol error");
        assert_eq!(from_status(&status, "a").code(), ErrorCode::Internal);
        status.set_source(Arc::new(io::Error::other("GOAWAY")));
        assert_eq!(from_status(&status, "a").code(), ErrorCode::Network);
    }
}
