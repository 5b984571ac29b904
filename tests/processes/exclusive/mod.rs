//! Tests that compare times or count elections, which another cluster's load would disturb. Each runs alone. They share a module so that
//! they run back to back, and the machine waits only once for the other clusters to end.

mod consistency;
pub(crate) mod draining;
mod gossip;
mod kill_leader;
mod paused_node;
mod read_terms;
mod sick_node;
pub(crate) mod slow_snapshots;
pub(crate) mod transfers;
