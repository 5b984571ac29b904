//! Nodes and clients inside the test's process, through the library's interface.

mod answers;
mod client;
mod members;
mod replication;
mod statements;
mod transactions;
