//! Indexes, constraints and users, which the meta group stores.
//!
//! | module | role |
//! |---|---|
//! | `cache` | the catalogue as this node knows it |
//! | `catalogue` | creates and drops indexes and constraints |
//! | `draft`, `commit` | the schema changes of a transaction |
//! | `control` | the control group's state, also on a node without a replica of it |
//! | `inherited` | the constraints that come with a backup or a branch |
//! | `registers` | compare-and-set in the meta group |

pub(crate) mod cache;
pub(crate) mod catalogue;
mod commit;
pub(crate) mod control;
pub(crate) mod draft;
pub(crate) mod inherited;
pub(crate) mod registers;
