//! The Ed25519 key pair with which a data directory authenticates to the other members.
//!
//! A *proof* is the signature of a receiver's [`Challenge`]. It is valid only for that process at that address, so an attacker who listens
//! at the address of a member that is down gets nothing that a running member accepts.

use std::{fmt, io, path::Path};

use bytes::Bytes;
use kotoba_db_cluster_proto::v1;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::{fs, random};
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use serde::{Deserialize, Serialize};

use super::{replace_file, unwritable};

const FILE: &str = "node.key";

/// The public half of a [`NodeKey`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublicKey(pub [u8; 32]);

impl PublicKey {
    pub(crate) fn accepts(&self, audience: &[u8], proof: &[u8]) -> bool {
        UnparsedPublicKey::new(&ED25519, self.0).verify(audience, proof).is_ok()
    }
}

/// The hash of a node's nonce and address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Challenge(pub [u8; 32]);

impl Challenge {
    pub(crate) fn of(hello: &v1::Hello) -> Self {
        Self(blake3::keyed_hash(blake3::hash(&hello.nonce).as_bytes(), hello.address.as_bytes()).into())
    }
}

pub struct NodeKey {
    pair: Ed25519KeyPair,
    /// Unique to this process.
    nonce: [u8; 16],
}

impl NodeKey {
    /// Reads the directory's key, or generates it. It is durable before anybody learns of it.
    ///
    /// # Errors
    /// If the file cannot be read or written, or is damaged.
    pub fn open(dir: &Path) -> Result<Self, ClusterError> {
        let path = dir.join(FILE);
        let seed = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let mut seed = vec![0; 32];
                random::fill(&mut seed)
                    .map_err(io::Error::other)
                    .and_then(|()| replace_file(dir, &path, &seed))
                    .map(|()| seed)
            }
            read => read,
        };
        Self::of_seed(&seed.map_err(|error| unwritable(&path, &error))?).ok_or_else(|| {
            ClusterError::new(ErrorCode::DataDirDamaged, format!("{} is damaged", path.display()))
        })
    }

    pub(crate) fn of_seed(seed: &[u8]) -> Option<Self> {
        let mut nonce = [0; 16];
        random::fill(&mut nonce).ok()?;
        Some(Self { pair: Ed25519KeyPair::from_seed_unchecked(seed).ok()?, nonce })
    }

    pub(crate) fn nonce(&self) -> Bytes {
        Bytes::copy_from_slice(&self.nonce)
    }

    pub fn public(&self) -> PublicKey {
        PublicKey(self.pair.public_key().as_ref().try_into().expect("an Ed25519 key has 32 bytes"))
    }

    pub fn sign(&self, audience: &[u8]) -> Bytes {
        Bytes::copy_from_slice(self.pair.sign(audience).as_ref())
    }
}

/// Never shows the private key.
impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("NodeKey").field(&self.public()).finish()
    }
}
