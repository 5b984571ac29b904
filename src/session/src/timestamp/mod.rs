//! Allocates timestamps.
//!
//! | module | role |
//! |---|---|
//! | `oracle` | the oracle on the meta group's leader, and requests to it |
//! | `leader_window` | the latest stable-leader window |
//! | `learner` | keeps a learner's partition clocks level |

pub(crate) mod leader_window;
pub(crate) mod learner;
pub(crate) mod oracle;
