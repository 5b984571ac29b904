//! The Ed25519 key pair with which a data directory proves to the other members that it is the one they know.
//!
//! A *proof* is a signature of its audience: the receiver's incarnation, or the subject of a request to join. It is of no use
//! at any other member, so whoever takes over one member's address learns nothing that opens the rest.

use std::{
    collections::BTreeMap,
    fmt, io,
    path::Path,
    sync::{Mutex, PoisonError},
};

use bytes::Bytes;
use kotoba_consensus::placement::Incarnation;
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

pub struct NodeKey {
    pair: Ed25519KeyPair,
    /// Every call to a member carries a proof, and signing takes longer than most calls.
    proofs: Mutex<BTreeMap<Incarnation, Bytes>>,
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
        Some(Self { pair: Ed25519KeyPair::from_seed_unchecked(seed).ok()?, proofs: Mutex::default() })
    }

    pub fn public(&self) -> PublicKey {
        PublicKey(self.pair.public_key().as_ref().try_into().expect("an Ed25519 key has 32 bytes"))
    }

    pub fn sign(&self, audience: &[u8]) -> Bytes {
        Bytes::copy_from_slice(self.pair.sign(audience).as_ref())
    }

    /// The proof for a member.
    pub fn proof_for(&self, member: Incarnation) -> Bytes {
        let mut proofs = self.proofs.lock().unwrap_or_else(PoisonError::into_inner);
        proofs.entry(member).or_insert_with(|| self.sign(&member.0)).clone()
    }
}

/// Never shows the private key.
impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("NodeKey").field(&self.public()).finish()
    }
}
