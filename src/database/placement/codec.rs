//! The encoding of the meta group's state (in snapshots and responses to joining nodes) and of its commands (in the log).
//!
//! The format is a version byte, then postcard. Decoding validates: bad bytes from a peer or a disk give an error, never a state that
//! violates its invariants. States of earlier versions can be read ([`version_1`]). Commands have one version, to which new variants
//! are added.

mod version_1;

use alloc::{
    collections::{BTreeMap, BTreeSet},
    string::String,
    vec::Vec,
};
use core::fmt;

use kotoba_base::{
    InsertAll as _,
    limits::{MEMBERS_MAX, PARTITIONS_MAX},
};
use serde::{Serialize, de::DeserializeOwned};
use xxhash_rust::xxh3::xxh3_128;

use super::{
    GroupDescriptor, MEMBERS_REMEMBERED_MAX, MemberStatus, MetaCommand, MetaState, NODES_MAX, NodeId,
    PartitionMap, REPLICATION_FACTOR_MAX, meta::members::is_zone,
};
use crate::tie_breaker::serial;
use kotoba_consensus::raft::GroupId;

const STATE_VERSION: u8 = 2;
/// The same format followed by the zones. Written only if there are any.
const STATE_VERSION_WITH_ZONES: u8 = 3;
const COMMAND_VERSION: u8 = 1;
/// The highest valid value of a counter. Counting never gets here, and a decoded counter cannot overflow when it is incremented.
const COUNTER_MAX: u64 = u64::MAX >> 1;

/// Why a state or command cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeError {
    /// The version byte is unknown or missing.
    Version(Option<u8>),
    /// The bytes do not match that version's format.
    Malformed,
    /// The decoded value violates this invariant.
    Contradiction(&'static str),
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Version(Some(version)) => write!(f, "format version {version} is not known here"),
            Self::Version(None) => f.write_str("there are no bytes"),
            Self::Malformed => f.write_str("the bytes do not match the format"),
            Self::Contradiction(what) => write!(f, "the bytes contradict themselves: {what}"),
        }
    }
}

impl core::error::Error for DecodeError {}

impl MetaState {
    /// Encodes the state. Equal states have equal encodings.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        match self.zones.is_empty() {
            true => encode(STATE_VERSION, self),
            false => encode(STATE_VERSION_WITH_ZONES, &(self, &self.zones)),
        }
    }

    /// Decodes a state.
    ///
    /// # Errors
    /// If the bytes are not a valid state.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let state: Self = match bytes.first() {
            Some(&version_1::VERSION) => decode::<version_1::State>(version_1::VERSION, bytes)?.into(),
            Some(&STATE_VERSION_WITH_ZONES) => {
                let (state, zones): (Self, BTreeMap<_, _>) = decode(STATE_VERSION_WITH_ZONES, bytes)?;
                if zones.is_empty() {
                    return Err(DecodeError::Contradiction("the list of zones is empty"));
                }
                Self { zones, ..state }
            }
            Some(_) | None => decode(STATE_VERSION, bytes)?,
        };
        if [state.next_peer, state.next_replica, state.map.epoch]
            .into_iter()
            .any(|number| number > COUNTER_MAX)
        {
            return Err(DecodeError::Contradiction("a number is out of range"));
        }
        state.check().map_err(DecodeError::Contradiction)?;
        Ok(state)
    }

    /// A hash of the state, for comparing replicas.
    #[must_use]
    pub fn digest(&self) -> u128 {
        xxh3_128(&self.encode())
    }

    /// Checks the invariants of the state, which [`MetaState::apply`] preserves.
    pub(super) fn check(&self) -> Result<(), &'static str> {
        self.check_members()?;
        check_map_shape(&self.map, self.replication_factor)?;
        self.check_replicas()
    }

    fn check_members(&self) -> Result<(), &'static str> {
        let (mut names, mut incarnations) = (BTreeSet::new(), BTreeSet::new());
        if self.members.len() > MEMBERS_REMEMBERED_MAX {
            return Err("more members than are remembered");
        }
        for (peer, member) in &self.members {
            if serial(*peer) == 0 || serial(*peer) >= self.next_peer {
                return Err("a member has a number that was never given out");
            }
            if !member.node.is_valid() || super::meta::check_address(&member.address).is_err() {
                return Err("a member's name or address is not valid");
            }
            if !incarnations.insert(member.incarnation) {
                return Err("two members have the same data directory");
            }
            if member.status == MemberStatus::Active && !names.insert(&member.node) {
                return Err("two active members have the same name");
            }
        }
        if names.is_empty() || names.len() + self.announced.len() > NODES_MAX {
            return Err("no active member, or too many");
        }
        let is_valid_zone = |(node, zone): (&NodeId, &String)| names.contains(node) && is_zone(zone);
        if !self.zones.iter().all(is_valid_zone) {
            return Err("a zone has an invalid name, or belongs to no member");
        }
        if self.voting().next().is_none() {
            return Err("no member's replicas vote");
        }
        for (node, announcement) in &self.announced {
            let valid = node.is_valid() && super::meta::check_address(&announcement.address).is_ok();
            if !valid || names.contains(node) {
                return Err("an announced node's name or address is not valid, or it is a member");
            }
        }
        Ok(())
    }

    fn check_replicas(&self) -> Result<(), &'static str> {
        let mut replicas = BTreeSet::new();
        for group in &self.map.groups {
            let mut peers = BTreeSet::new();
            for place in group.places() {
                if place.replica.0 == 0 || place.replica.0 >= self.next_replica {
                    return Err("a replica has a number that was never given out");
                }
                if !replicas.insert(place.replica) {
                    return Err("two replicas have the same number");
                }
                if !self.members.contains_key(&place.peer) {
                    return Err("a replica lives in no member");
                }
                let is_retired = group.retired.contains(place);
                // A retired replica may share its peer with a successor that is still being added.
                let stays = group.replica_at(place.peer).is_some_and(|at| !group.changing.contains(&at));
                if (!is_retired && !peers.insert(place.peer)) || (is_retired && stays) {
                    return Err("two replicas of a group live in one member");
                }
            }
            self.check_desired(group)?;
        }
        Ok(())
    }

    fn check_desired(&self, group: &GroupDescriptor) -> Result<(), &'static str> {
        let mut desired = group.replicas.iter().chain(&group.learners);
        if desired.any(|place| self.members[&place.peer].status != MemberStatus::Active) {
            return Err("a replica should live in a member that does not count any more");
        }
        let desired = group.desired();
        let changing: BTreeSet<_> = group.changing.iter().insert_all();
        if changing.len() < group.changing.len()
            || !changing.iter().all(|replica| desired.is_member(**replica))
        {
            return Err("a changing replica is not in the map, or is listed twice");
        }
        Ok(())
    }
}

fn check_map_shape(map: &PartitionMap, replication_factor: u32) -> Result<(), &'static str> {
    if !(1..=PARTITIONS_MAX).contains(&map.partition_count) || map.epoch == 0 {
        return Err("the partition count or the epoch is out of range");
    }
    if !(1..=REPLICATION_FACTOR_MAX).contains(&replication_factor) {
        return Err("the replication factor is out of range");
    }
    let is_default = |group: &&GroupDescriptor| super::database::LayoutId::of(group.group).is_genesis();
    // Repartitioning replaces all partitions of the genesis layout.
    let is_replaced = map.groups.get(1).is_some_and(|group| !is_default(&group));
    let partitions = if is_replaced { 0 } else { map.partition_count };
    if map.groups.iter().filter(is_default).count() != partitions as usize + 1 {
        return Err("there is not one group for each partition and the meta group");
    }
    if !map.groups.is_sorted_by(|first, second| first.group < second.group)
        || map.groups[partitions as usize].group != GroupId(partitions)
    {
        return Err("the groups are not in order");
    }
    for group in &map.groups {
        if group.data_voters().next().is_none() || group.replicas.len() + group.learners.len() > MEMBERS_MAX {
            return Err("a group has no replica, or too many");
        }
        if group.retired.len() > MEMBERS_REMEMBERED_MAX || group.changing.len() > MEMBERS_MAX {
            return Err("a group remembers more changes than there can be");
        }
    }
    Ok(())
}

impl MetaCommand {
    /// Encodes the command for the log.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        encode(COMMAND_VERSION, self)
    }

    /// Decodes a command.
    ///
    /// # Errors
    /// If the bytes are not a valid command.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let command: Self = decode(COMMAND_VERSION, bytes)?;
        let members = match &command {
            Self::GroupChanged { members, .. } => members.len(),
            Self::Place { voters, learners, .. } => voters.len() + learners.len(),
            Self::Settled { voters, learners, .. } => voters.len() + learners.len(),
            Self::ReplaceNode { .. }
            | Self::UpdateAddress { .. }
            | Self::AnnounceNode { .. }
            | Self::AddNode { .. }
            | Self::AssignRole { .. }
            | Self::RemoveNode { .. }
            | Self::ReplaceReplica { .. }
            | Self::AssignZone { .. } => 0,
        };
        if members > MEMBERS_MAX {
            return Err(DecodeError::Contradiction("a group with more members than one may have"));
        }
        Ok(command)
    }
}

pub(super) fn encode(version: u8, value: &impl Serialize) -> Vec<u8> {
    postcard::serialize_with_flavor(value, alloc::vec![version])
        .expect("numbers, texts and lists always encode")
}

pub(super) fn decode<T: DeserializeOwned>(version: u8, bytes: &[u8]) -> Result<T, DecodeError> {
    let Some((&found, body)) = bytes.split_first() else {
        return Err(DecodeError::Version(None));
    };
    if found != version {
        return Err(DecodeError::Version(Some(found)));
    }
    postcard::from_bytes_exact(body).map_err(|_| DecodeError::Malformed)
}

#[cfg(test)]
mod tests;
