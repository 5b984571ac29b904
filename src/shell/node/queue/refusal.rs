//! Which errors end the delivery of a queued write.

use kotoba_rpc::error::ErrorCode;

/// Whether an error is a permanent refusal of the write, as opposed to a fault of the cluster, after which it is retried.
///
/// [`ErrorCode::retry`] does not decide this: a failed disk also needs a change before a retry helps, but not a change of the
/// write. Each code is listed, because a refusal that is retried blocks its entity for ever.
#[deny(clippy::wildcard_enum_match_arm)]
pub(super) const fn is_refusal(code: ErrorCode) -> bool {
    match code {
        // The write itself is invalid.
        ErrorCode::Usage
        | ErrorCode::MalformedCid
        | ErrorCode::MalformedValue
        | ErrorCode::TooLarge
        | ErrorCode::NotANumber
        | ErrorCode::Statement => true,
        // The replicated state rejects the write.
        ErrorCode::EndpointMissing
        | ErrorCode::Deleted
        | ErrorCode::NotFound
        | ErrorCode::WrongKind
        | ErrorCode::Constraint
        | ErrorCode::ChangedSince
        | ErrorCode::Expired
        | ErrorCode::MembersRefused
        | ErrorCode::UsersRefused => true,
        // The write's session can never admit it.
        ErrorCode::SessionExpired | ErrorCode::RequestReused => true,
        // Transient: the same request can succeed later.
        ErrorCode::UnknownOutcome
        | ErrorCode::NotLeader
        | ErrorCode::NoLeader
        | ErrorCode::Unavailable
        | ErrorCode::Busy
        | ErrorCode::Network
        | ErrorCode::PeersDown
        | ErrorCode::Conflict
        | ErrorCode::NotRunning => false,
        // A quota can be raised, and the write was acknowledged.
        ErrorCode::QuotaExceeded => false,
        // A node or its disk failed. Another replica or a repair delivers the write, which may have been applied already.
        ErrorCode::DataDirInUse
        | ErrorCode::DataDirUnwritable
        | ErrorCode::DataDirDamaged
        | ErrorCode::DiskFull
        | ErrorCode::DiskFailed
        | ErrorCode::File
        | ErrorCode::Backup
        | ErrorCode::Quarantined
        | ErrorCode::StatesDiffer
        | ErrorCode::Internal => false,
        // A node is misconfigured or no longer a member, which affects all writes alike.
        ErrorCode::Configuration
        | ErrorCode::DataDirOfOtherNode
        | ErrorCode::DataDirOfOtherCluster
        | ErrorCode::DataDirVersion
        | ErrorCode::AddressInUse
        | ErrorCode::PeerOfOtherCluster
        | ErrorCode::ProtocolVersion
        | ErrorCode::BootstrapMismatch
        | ErrorCode::NodeIdMismatch
        | ErrorCode::JoinRefused
        | ErrorCode::Superseded
        | ErrorCode::Removed
        | ErrorCode::Tls
        | ErrorCode::Unauthenticated
        | ErrorCode::PermissionDenied
        | ErrorCode::DatabaseNotFound
        | ErrorCode::ClusterSecret => false,
        // `ErrorCode` is non-exhaustive for users. The lint above asks for an arm for each new code.
        _ => false,
    }
}
