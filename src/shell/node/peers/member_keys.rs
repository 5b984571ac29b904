//! Authenticates members by their [keys](crate::data_dir::node_key), which a register of the meta group lists.
//!
//! A cluster without users is open to everybody, so proofs are required only once there are users. A joining node's key is registered
//! before the node is admitted, so a node that knows a member knows its key. The founders' keys, and those of an upgraded cluster, are
//! collected when the feature level has risen.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use bytes::Bytes;
use kotoba_placement::{Incarnation, Register, Registers};
use kotoba_rpc::{
    error::{ClusterError, ErrorCode},
    net::channels::Prover,
};
use kotoba_runtime::{MutexExt as _, RwLockExt as _};
use tokio::sync::watch;

use super::Peers;
use crate::data_dir::node_key::PublicKey;

/// The value of [`Register::MemberKeys`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberKeys(pub BTreeMap<Incarnation, PublicKey>);

impl MemberKeys {
    /// # Errors
    /// If the register is damaged.
    pub fn of(registers: &Registers) -> Result<Self, ClusterError> {
        match registers.get(Register::MemberKeys) {
            [] => Ok(Self::default()),
            bytes => postcard::from_bytes(bytes)
                .map(Self)
                .map_err(|_| ClusterError::new(ErrorCode::Internal, "the members' keys cannot be read")),
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(&self.0).expect("plain data always encodes")
    }
}

/// Checks proofs against the registers that this node knows.
#[derive(Debug)]
pub struct Authenticator {
    registers: watch::Receiver<Arc<Registers>>,
    /// The hash of each member's last accepted proof and audience. Comparing these takes constant time.
    accepted: Mutex<BTreeMap<Incarnation, blake3::Hash>>,
}

impl Authenticator {
    pub(crate) fn new(registers: watch::Receiver<Arc<Registers>>) -> Self {
        Self { registers, accepted: Mutex::default() }
    }

    /// Whether members must authenticate.
    pub fn is_enforcing(&self) -> bool {
        !self.registers.borrow().get(Register::Users).is_empty()
    }

    /// # Errors
    /// If authentication is required, and the proof is not this data directory's.
    pub fn verify(&self, sender: Incarnation, audience: &[u8], proof: &[u8]) -> Result<(), ClusterError> {
        if !self.is_enforcing() {
            return Ok(());
        }
        let hash = blake3::keyed_hash(blake3::hash(audience).as_bytes(), proof);
        let mut accepted = self.accepted.lock().unwrap_or_else(PoisonError::into_inner);
        if accepted.get(&sender) == Some(&hash) {
            return Ok(());
        }
        let keys = MemberKeys::of(&self.registers.borrow())?;
        match keys.0.get(&sender) {
            Some(key) if key.accepts(audience, proof) => _ = accepted.insert(sender, hash),
            Some(_) => {
                let what = format!(
                    "the caller lacks the key of data directory {sender}, which is in its file node.key"
                );
                return Err(ClusterError::new(ErrorCode::ClusterSecret, what));
            }
            None => {}
        }
        Ok(())
    }
}

impl Prover for Peers {
    fn proof_for(&self, address: &str) -> Option<Bytes> {
        let members = self.0.members.read_locked();
        // A member that is down may still be registered at the address of one that has moved there.
        let candidates = members.by_peer.values().filter_map(|member| {
            let (stated, proof) = &*member.proof.locked();
            let rank = (stated == address && member.queue.is_connected(), stated == address);
            (stated == address || member.record.address == address).then(|| (rank, proof.clone()))
        });
        let own = &self.0.config.hello;
        let best = candidates.max_by_key(|(rank, _)| *rank).map(|(_, proof)| proof);
        if own.is_at(address) { Some(own.key().sign(&own.challenge().0)) } else { best }
    }
}

/// The authenticator of a cluster without users.
#[cfg(test)]
impl Default for Authenticator {
    fn default() -> Self {
        Self::new(watch::channel(Arc::default()).1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_dir::node_key::NodeKey;

    #[test]
    fn a_proof_is_required_once_there_are_users_and_holds_for_one_sender_and_receiver() {
        let [sender, receiver, third] = [1, 2, 3].map(|byte| Incarnation([byte; 16]));
        let [key, other_key] = [1, 2].map(|byte| NodeKey::of_seed(&[byte; 32]).unwrap());
        let (registers, known) = watch::channel(Arc::<Registers>::default());
        let set = |register, value| registers.send_modify(|all| Arc::make_mut(all).set(register, value));
        let authenticator = Authenticator::new(known);
        let accepts = |proof: &[u8]| authenticator.verify(sender, &receiver.0, proof).is_ok();

        set(Register::MemberKeys, MemberKeys([(sender, key.public())].into()).encode());
        assert!(accepts(&[]));
        set(Register::Users, vec![1]);
        assert!(accepts(&key.sign(&receiver.0)));
        assert!(!accepts(&[]) && !accepts(&key.sign(&third.0)) && !accepts(&other_key.sign(&receiver.0)));
        assert!(authenticator.verify(sender, &third.0, &key.sign(&receiver.0)).is_err());
    }
}
