//! Which node holds which replica of which partition.
//!
//! Three questions, three answers, kept strictly apart:
//!
//! 1. *Which partition does a key belong to?* [`partition_of`]: a hash fixed for ever, modulo the
//!    number of partitions. Every node and every client computes it alike.
//! 2. *Where should a partition's replicas be?* [`HashRing`]: consistent hashing with virtual nodes
//!    (Karger et al., 1997). The ring only **proposes**: genesis asks it once, a [`Plan`] asks it
//!    whenever the members have changed, and then evens out the shares.
//! 3. *Where are they?* [`PartitionMap`], kept by the meta group ([`MetaState`]) under an epoch.
//!    The map **decides**; nobody routes by a ring computed at home.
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

/// Nodes of one cluster, and of one ring. Every node is a member of the meta group, and so may be
/// those that it is about to let go of.
pub const NODES_MAX: usize = 56;
/// Virtual nodes one node may have on the ring.
pub const VIRTUAL_NODES_MAX: usize = 4096;
/// Replicas of one partition.
pub const REPLICATION_FACTOR_MAX: u32 = 15;
/// Voters of the meta group. More would only make its quorum slower: the other nodes are its learners.
pub const META_VOTERS_MAX: usize = 7;
/// Partitions that come to, or go from, one node at the same time.
pub const MOVES_PER_NODE_MAX: usize = 4;
/// Bytes of a node id.
pub const NODE_ID_BYTES_MAX: usize = 128;
/// Bytes of a node's address, `HOST:PORT`.
pub const ADDRESS_BYTES_MAX: usize = 300;
/// Members the meta group remembers, those that were replaced included: a replaced data directory
/// must be known for ever, so that it is refused if it turns up again.
pub const MEMBERS_REMEMBERED_MAX: usize = 4096;
