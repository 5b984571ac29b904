//! Allocates timestamps.
//!
//! | module | role |
//! |---|---|
//! | `client` | requests to the oracle |
//! | `oracle` | the oracle on the meta group's leader |
//! | `quorum` | confirms that it leads |
//! | `leader_window` | the latest stable-leader window |

pub(crate) mod client;
pub(crate) mod leader_window;
pub(crate) mod oracle;
mod quorum;
