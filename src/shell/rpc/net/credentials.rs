//! Authentication headers of gRPC calls: `authorization`, the member proof and the cluster secret.

use std::fmt;

use data_encoding::BASE64;
use kotoba_placement::database::DatabaseId;
use tonic::{
    Request, Status,
    metadata::AsciiMetadataValue,
    service::{Interceptor, interceptor::InterceptedService},
    transport::Channel,
};

use super::{
    database::{self, DatabaseRef},
    secret::{ClusterSecret, SECRET_HEADER},
};

/// The header's name.
pub const AUTHORIZATION: &str = "authorization";
/// The header with a member's proof of its identity, in Base64.
pub const PROOF_HEADER: &str = "kotoba-member-proof";

/// A user's name and password.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    #[doc(hidden)]
    pub user: String,
    #[doc(hidden)]
    pub password: String,
}

impl Credentials {
    /// Creates credentials for `user`.
    pub fn new(user: impl Into<String>, password: impl Into<String>) -> Self {
        Self { user: user.into(), password: password.into() }
    }

    /// Compares the passwords in constant time, which `==` does not.
    #[doc(hidden)]
    pub fn matches(&self, other: &Self) -> bool {
        self.user == other.user
            && blake3::hash(self.password.as_bytes()) == blake3::hash(other.password.as_bytes())
    }
}

/// Never shows the password.
impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("user", &self.user).finish_non_exhaustive()
    }
}

/// The identity that a call claims.
#[derive(Debug, PartialEq, Eq)]
pub enum Caller {
    /// A user, as in HTTP's scheme `Basic` (RFC 7617).
    User(Credentials),
    /// The member with this data directory.
    Member([u8; 16]),
}

impl Caller {
    /// Parses an `authorization` header.
    pub fn parse(header: &str) -> Option<Self> {
        let (scheme, bytes) = header.split_once(' ')?;
        let bytes = BASE64.decode(bytes.trim().as_bytes()).ok()?;
        if scheme == "Member" {
            return bytes.try_into().ok().map(Self::Member);
        }
        let (user, password) = str::from_utf8(&bytes).ok()?.split_once(':')?;
        scheme.eq_ignore_ascii_case("Basic").then(|| Self::User(Credentials::new(user, password)))
    }

    /// The interceptor that sends this identity.
    pub fn signature(&self) -> Signature {
        let header = match self {
            Self::User(Credentials { user, password }) => {
                format!("Basic {}", BASE64.encode(format!("{user}:{password}").as_bytes()))
            }
            Self::Member(directory) => format!("Member {}", BASE64.encode(directory)),
        };
        let mut header = AsciiMetadataValue::try_from(header).expect("base64 fits into a header");
        header.set_sensitive(true);
        Signature { authorization: Some(header), ..Signature::default() }
    }
}

/// Reads a [`PROOF_HEADER`]. A malformed one is empty.
pub fn parse_proof(header: &[u8]) -> Vec<u8> {
    BASE64.decode(header).unwrap_or_default()
}

/// An interceptor that adds the authentication and database headers to each call. The default adds none.
#[derive(Clone, Debug, Default)]
pub struct Signature {
    authorization: Option<AsciiMetadataValue>,
    secret: Option<AsciiMetadataValue>,
    is_secret_required: bool,
    proof: Option<AsciiMetadataValue>,
    database: Option<AsciiMetadataValue>,
}

impl Signature {
    pub fn with_secret(self, secret: Option<&ClusterSecret>) -> Self {
        let is_secret_required = secret.is_some_and(ClusterSecret::is_required);
        Self { secret: secret.map(ClusterSecret::header), is_secret_required, ..self }
    }

    #[must_use]
    pub(super) fn with_proof(self, proof: &[u8]) -> Self {
        let mut header =
            AsciiMetadataValue::try_from(BASE64.encode(proof)).expect("base64 fits into a header");
        header.set_sensitive(true);
        Self { proof: Some(header), ..self }
    }

    /// Authenticates as a user, and keeps the cluster secret.
    #[must_use]
    pub fn with_user(self, credentials: Credentials) -> Self {
        Self { authorization: Caller::User(credentials).signature().authorization, ..self }
    }

    /// Selects a database. A name that is not a valid header value is replaced by one that no database has.
    #[must_use]
    pub fn with_database(self, database: &DatabaseRef) -> Self {
        let header =
            || database.to_string().try_into().unwrap_or_else(|_| AsciiMetadataValue::from_static("?"));
        Self { database: (*database != DatabaseRef::Id(DatabaseId::DEFAULT)).then(header), ..self }
    }

    /// If peers must have the secret: a signature that every node with any secret refuses.
    pub fn with_wrong_secret(&self) -> Option<Self> {
        self.is_secret_required
            .then(|| Self { secret: Some(AsciiMetadataValue::from_static("none")), ..self.clone() })
    }
}

impl Interceptor for Signature {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        for (name, header) in [
            (AUTHORIZATION, &self.authorization),
            (SECRET_HEADER, &self.secret),
            (PROOF_HEADER, &self.proof),
            (database::HEADER, &self.database),
        ] {
            if let Some(header) = header {
                request.metadata_mut().insert(name, header.clone());
            }
        }
        Ok(request)
    }
}

/// A channel that authenticates its calls.
pub type Signed = InterceptedService<Channel, Signature>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_is_read_as_it_was_written_and_never_shown() {
        for caller in [Caller::User(Credentials::new("ann", "sésame: open")), Caller::Member([7; 16])] {
            let signature = caller.signature();
            let shown = format!("{caller:?} {signature:?}");
            assert!(!shown.contains("open") && !shown.contains("Basic"), "{shown}");
            assert_eq!(Caller::parse(signature.authorization.unwrap().to_str().unwrap()), Some(caller));
        }
        assert_eq!(Caller::parse("basic YTpi"), Some(Caller::User(Credentials::new("a", "b"))));
        for wrong in ["", "Basic", "Basic !", "Bearer YTpi", "Member YTpi"] {
            assert_eq!(Caller::parse(wrong), None, "{wrong}");
        }
    }
}
