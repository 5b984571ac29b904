//! Cypher, tested from outside: the `.feature` files below this directory, openCypher's TCK, and random statements.
//! `docs/internals/testing.md` lists the steps of feature files and the environment variables.

#[cfg(feature = "node")]
mod cluster;
mod features;
mod index_options;
mod memory;
mod paging;
mod random;
mod reachability;
#[cfg(feature = "node")]
mod search;
mod statements;
mod tck;
