//! Graph algorithms over adjacency arrays. It must know nothing of Cypher or storage, and has no clock, file or thread.
//!
//! A result is a function of the graph and the options, whatever the number of threads: other nodes compute it again when they
//! rebuild a named graph. So floats are summed in a fixed order, and `libm` replaces the platform's mathematics.

#![allow(missing_docs, missing_debug_implementations, reason = "not a part of the public API")]
#![forbid(unsafe_code)]

pub mod betweenness;
pub mod community;
pub mod components;
pub mod fast_rp;
mod graph;
mod job;
pub mod knn;
pub mod page_rank;
pub mod shortest_paths;
pub mod similarity;
#[cfg(test)]
mod tests;
pub mod triangles;

pub use self::{
    graph::{Adjacency, Graph, NO_NODE, Node},
    job::{Cancelled, Executor, Job, WorkCounter},
};
