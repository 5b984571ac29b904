//! Indexes, constraints and users, which the meta group stores.
//!
//! | module | role |
//! |---|---|
//! | `cache` | the catalogue as this node knows it |
//! | `catalogue` | creates and drops indexes and constraints |
//! | `control` | the control group's state, also on a node without a replica of it |
//! | `inherited` | the constraints that come with a backup or a branch |
//! | `registers` | compare-and-set in the meta group |

pub(crate) mod cache;
pub(crate) mod catalogue;
pub(crate) mod control;
pub(crate) mod inherited;
pub(crate) mod registers;
