//! Indexes, constraints and users, which the meta group stores.
//!
//! | module | role |
//! |---|---|
//! | `cache` | the catalogue as this node knows it |
//! | `catalogue` | creates and drops indexes and constraints |
//! | `registers` | compare-and-set in the meta group |

pub(crate) mod cache;
pub(crate) mod catalogue;
pub(crate) mod registers;
