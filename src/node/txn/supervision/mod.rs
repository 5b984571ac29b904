//! Limits, lists and ends running transactions.
//!
//! | module | role |
//! |---|---|
//! | `activity` | one client transaction's deadline, memory and termination |
//! | `registry` | `SHOW TRANSACTIONS` and `TERMINATE TRANSACTIONS` |
//! | `drain` | waits for commits when the node stops |
//! | `budget` | the node's memory limits |
//! | `reservation` | charges memory against them |

pub(crate) mod activity;
pub(crate) mod budget;
pub(crate) mod drain;
pub(crate) mod registry;
pub(crate) mod reservation;
