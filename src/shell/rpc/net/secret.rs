//! The cluster secret: authenticates calls between nodes where mutual TLS does not.

use std::{fmt, str::FromStr};

use kotoba_error::{ClusterError, ErrorCode};
use tonic::metadata::AsciiMetadataValue;

/// The header that carries the token of a secret.
pub const SECRET_HEADER: &str = "kotoba-cluster-secret";
/// The warning of a node that does not authenticate other nodes in any way.
pub const OPEN_PEER_CALLS: &str = "peer calls are open, so whoever reaches the gRPC port can act as a node: \
                                   members authenticate each other once the cluster has users and feature level 11";
const SECRET_BYTES_MIN: usize = 16;

/// A secret that all nodes of a cluster share. A node that has one refuses peer calls without it.
///
/// It is parsed from a text with one secret on each line, of at least 16 bytes. The first is sent and all are accepted, so that
/// it can be replaced by rolling restarts.
#[derive(Clone, PartialEq, Eq)]
pub struct ClusterSecret {
    /// The tokens that are sent in place of the secrets. Never empty.
    tokens: Vec<blake3::Hash>,
    is_required: bool,
}

impl ClusterSecret {
    /// Also accepts peer calls without any secret: for the first of the two rolling restarts that introduce one.
    #[must_use]
    pub fn permissive(self) -> Self {
        Self { is_required: false, ..self }
    }

    #[doc(hidden)]
    pub fn is_required(&self) -> bool {
        self.is_required
    }

    /// The value of [`SECRET_HEADER`].
    pub(super) fn header(&self) -> AsciiMetadataValue {
        let mut header =
            AsciiMetadataValue::try_from(self.tokens[0].to_hex().as_str()).expect("hex fits into a header");
        header.set_sensitive(true);
        header
    }

    /// Checks a call's [`SECRET_HEADER`]. A wrong one is refused even if none is required, which shows a mistake early.
    #[doc(hidden)]
    pub fn verify(&self, header: Option<&[u8]>) -> Result<(), ClusterError> {
        let what = match header.map(blake3::Hash::from_hex) {
            None if !self.is_required => return Ok(()),
            // `blake3::Hash` compares in constant time.
            Some(Ok(token)) if self.tokens.contains(&token) => return Ok(()),
            None => "only a node may make this call, and the caller has no cluster secret",
            Some(_) => "only a node may make this call, and the caller has another cluster secret",
        };
        Err(ClusterError::new(ErrorCode::ClusterSecret, what))
    }
}

impl FromStr for ClusterSecret {
    type Err = ClusterError;

    fn from_str(text: &str) -> Result<Self, ClusterError> {
        let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
        let secrets = Vec::from_iter(lines.filter(|line| !line.is_empty()));
        if secrets.is_empty() || secrets.iter().any(|secret| secret.len() < SECRET_BYTES_MIN) {
            let what = format!(
                "a cluster secret is a line of at least {SECRET_BYTES_MIN} bytes, as `openssl rand -hex 32` prints one"
            );
            return Err(ClusterError::new(ErrorCode::Configuration, what));
        }
        let token =
            |secret: &str| blake3::derive_key("KotobaDB Cluster peer token", secret.as_bytes()).into();
        Ok(Self { tokens: secrets.into_iter().map(token).collect(), is_required: true })
    }
}

/// Never shows the secret.
impl fmt::Debug for ClusterSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClusterSecret").field("is_required", &self.is_required).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = "the secret so far";
    const NEW: &str = "the secret to come";

    fn secret(lines: &[&str]) -> ClusterSecret {
        lines.join("\r\n").parse().unwrap()
    }

    fn accepts(receiver: &ClusterSecret, sender: &ClusterSecret) -> bool {
        receiver.verify(Some(sender.header().as_bytes())).is_ok()
    }

    #[test]
    fn neighbouring_steps_of_a_rotation_accept_each_other() {
        let steps = [secret(&[OLD]), secret(&[OLD, "", NEW]), secret(&[NEW, OLD]), secret(&[NEW, ""])];
        for pair in steps.windows(2) {
            assert!(accepts(&pair[0], &pair[1]) && accepts(&pair[1], &pair[0]));
        }
        assert!(!accepts(&steps[3], &steps[0]));
    }

    #[test]
    fn a_permissive_node_accepts_a_missing_secret_but_no_wrong_one() {
        let permissive = secret(&[OLD]).permissive();
        assert!(permissive.verify(None).is_ok() && secret(&[OLD]).verify(None).is_err());
        assert!(!accepts(&permissive, &secret(&[NEW])) && permissive.verify(Some(b"")).is_err());
    }

    #[test]
    fn a_missing_or_short_secret_is_refused() {
        for text in ["", " \n", "short", "the secret so far\nshort"] {
            assert_eq!(
                text.parse::<ClusterSecret>().unwrap_err().code(),
                ErrorCode::Configuration,
                "{text:?}"
            );
        }
    }
}
