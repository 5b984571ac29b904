//! Limits, lists and ends running transactions.
//!
//! | module | role |
//! |---|---|
//! | `activity` | one client transaction's deadline, memory and termination |
//! | `registry` | `SHOW TRANSACTIONS` and `TERMINATE TRANSACTIONS` |
//! | `statistics` | `SHOW STATEMENTS` |
//! | `drain` | waits for commits when the node stops |
//! | `budget` | the node's memory limits |
//! | `load` | what transactions hold, for the metrics |

pub mod activity;
pub mod budget;
pub mod drain;
pub mod load;
pub(crate) mod registry;
pub(crate) mod statistics;
