//! Raft for one group and for many, as pure state machines. They must not use a clock, randomness, a file, a socket or a thread.
#![cfg_attr(not(feature = "std"), no_std)]
#![forbid(unsafe_code)]

extern crate alloc;
#[macro_use]
extern crate kotoba_base;
#[cfg(all(test, not(feature = "std")))]
extern crate std;

pub mod multiraft;
pub mod raft;
pub mod session;
