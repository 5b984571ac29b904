//! What a failed call says of the connection, and of the error behind it.

use std::{error::Error, io};

use kotoba_error::{ClusterError, ErrorCode};
use tonic::{Code, ConnectError, Status};

use crate::wire::errors::CODE_KEY;

/// The error behind a failed call. `address` is who was asked.
pub fn from_status(status: &Status, address: &str) -> ClusterError {
    let code = status.metadata().get(CODE_KEY).and_then(|code| code.to_str().ok());
    if let Some(code) = code {
        return ClusterError::from_wire(code, status.message());
    }
    let what = || format!("node {address}: {}", describe(status));
    match how_far(status) {
        DeliveryState::NoConnection => return ClusterError::new(ErrorCode::Unavailable, what()),
        DeliveryState::NoSecureConnection => return ClusterError::new(ErrorCode::Tls, what()),
        DeliveryState::ClosedBeforeSending => {
            let what = format!("node {address} closed the connection before it took the request");
            return ClusterError::new(ErrorCode::Unavailable, what);
        }
        DeliveryState::PerhapsSent => {}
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
        // No node has sent a status that has a cause: HTTP/2 has ended the connection, as it does when a node stops.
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

/// How far a request got that failed without an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryState {
    /// There was no connection to send it on.
    NoConnection,
    /// The other side is there, the TLS handshake with it failed.
    NoSecureConnection,
    /// The connection ended with the request still in the queue before it.
    ClosedBeforeSending,
    /// The node may have got it.
    PerhapsSent,
}

/// Reads how far the request got from the errors beneath the status. What a node answered itself has none.
pub fn how_far(status: &Status) -> DeliveryState {
    let causes = || std::iter::successors(status.source(), |&cause| cause.source());
    if causes().any(|cause| cause.is::<ConnectError>()) {
        return if causes().any(broke_off_tls) {
            DeliveryState::NoSecureConnection
        } else {
            DeliveryState::NoConnection
        };
    }
    let queued = |cause: &hyper::Error| cause.is_canceled();
    if causes().any(|cause| cause.downcast_ref().is_some_and(queued)) {
        return DeliveryState::ClosedBeforeSending;
    }
    if causes().any(|cause| broke_off_tls(cause) && is_about_a_certificate(&cause.to_string())) {
        return DeliveryState::NoSecureConnection;
    }
    DeliveryState::PerhapsSent
}

/// Whether a TLS alert refuses this side's certificate. With TLS 1.3 it may come when requests are on
/// their way already; the other side reads none of them, because the handshake never ended there.
fn is_about_a_certificate(alert: &str) -> bool {
    // RFC 8446, section 6.2, in the library's spelling: alerts that only a handshake ends with.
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
pub fn is_about_tls(status: &Status) -> bool {
    std::iter::successors(status.source(), |&cause| cause.source()).any(broke_off_tls)
}

/// Whether a connection was there, and ended before the call had an answer.
pub(crate) fn is_closed(status: &Status) -> bool {
    status.source().is_some() && how_far(status) != DeliveryState::NoConnection
}

/// The TLS library reports what it cannot accept as invalid data; the system never does while connecting.
fn broke_off_tls(cause: &(dyn Error + 'static)) -> bool {
    cause.downcast_ref().is_some_and(|error: &io::Error| error.kind() == io::ErrorKind::InvalidData)
}

/// The innermost reason of an error.
pub fn deepest<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    std::iter::successors(Some(error), |&cause| cause.source()).last().unwrap_or(error)
}

/// The status' message with the reason underneath it, which for a refused connection is the useful part.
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
