//! Replica placement: which node holds which replica of which partition.
//!
//! Three concerns are kept strictly separate:
//!
//! 1. *Partitioning.* [`partition_of`] maps a key to a partition: a hash that never changes, modulo the number of partitions. Every
//!    node and client computes the same result.
//! 2. *Desired placement.* [`HashRing`] is consistent hashing with virtual nodes (Karger et al., 1997). The ring only **proposes**:
//!    genesis consults it once, and a [`Plan`] consults it after each membership change and then balances the result.
//! 3. *Actual placement.* The meta group ([`MetaState`]) replicates the [`PartitionMap`], versioned by an epoch. The map is
//!    **authoritative**: no node routes by a locally computed ring.
//!
//! Everything here but `manager` is pure: no clock, no randomness, no I/O, fixed iteration order.
#![cfg_attr(not(feature = "std"), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;
#[macro_use]
extern crate kotoba_base;
#[cfg(all(test, not(feature = "std")))]
extern crate std;

#[cfg(feature = "node")]
#[doc(hidden)]
pub mod absence;
mod anchors;
#[doc(hidden)]
pub mod balance;
#[doc(hidden)]
pub mod capacity;
mod codec;
mod command;
#[doc(hidden)]
pub mod database;
mod genesis;
#[cfg(feature = "node")]
#[doc(hidden)]
pub mod gossip;
#[cfg(feature = "node")]
#[doc(hidden)]
pub mod health;
mod ids;
mod map;
mod member;
mod meta;
mod meta_group;
mod plan;
mod registers;
mod ring;
mod step;
mod tie_breaker;

#[cfg(feature = "std")]
pub mod manager;

pub use anchors::{TimeAnchor, TimeAnchors};
pub use codec::DecodeError;
pub use command::{MetaCommand, MetaOutcome, MetaRefusal};
pub use database::GroupIdExt;
pub use genesis::{GenesisError, GenesisMember};
pub use ids::{ClusterId, Incarnation, NodeId, PartitionId};
pub use map::{GroupDescriptor, PartitionMap, ReplicaPlace};
pub use member::{Announcement, Member, MemberRole, MemberStatus};
pub use meta::MetaState;
pub use meta_group::{LevelCommand, LevelRefusal, MetaGroup};
pub use plan::{Outstanding, Plan};
pub use registers::{Register, RegisterChange, Registers};
pub use ring::{HashRing, RingError, partition_of};
#[cfg(any(feature = "node", test))]
#[doc(hidden)]
pub use step::next_step_by_map;
pub use step::{next_step, next_step_towards};
pub use tie_breaker::PeerIdExt;

/// The most nodes in a cluster or on a ring. Every node is a member of the meta group, which may also still contain nodes that are
/// being removed.
pub const NODES_MAX: usize = 56;
/// The most virtual nodes that one node may have on the ring.
pub const VIRTUAL_NODES_MAX: usize = 4096;
/// The most replicas of one partition.
pub const REPLICATION_FACTOR_MAX: u32 = 15;
/// The most voters of the meta group. More would only slow down its quorum, so the other nodes are learners.
pub const META_VOTERS_MAX: usize = 7;
/// The most partitions that move to or from one node at the same time.
pub const MOVES_PER_NODE_MAX: usize = 4;
/// The most bytes in a node id.
pub const NODE_ID_BYTES_MAX: usize = 128;
/// The most bytes in a node's address, `HOST:PORT`.
pub const ADDRESS_BYTES_MAX: usize = 300;
/// The most members that the meta group records, including replaced ones: a replaced data directory must stay known, so that it is
/// rejected if it reappears.
pub const MEMBERS_REMEMBERED_MAX: usize = 4096;
