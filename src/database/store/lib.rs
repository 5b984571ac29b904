//! The ordered key-value stores that hold the graph's rows, and an external sort. They must not interpret a row.
#![forbid(unsafe_code)]

#[macro_use]
extern crate kotoba_base;

pub mod graph_store;
#[cfg(feature = "node")]
pub mod migrate;
#[cfg_attr(not(feature = "tables"), allow(dead_code, reason = "the tables use the rest"))]
#[doc(hidden)]
pub mod shared_map;
#[cfg(feature = "sort")]
pub mod sort;
#[cfg(feature = "tables")]
#[cfg_attr(not(feature = "node"), allow(dead_code, reason = "the threads use the rest"))]
mod tables;
