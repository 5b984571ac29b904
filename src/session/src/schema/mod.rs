//! Indexes, constraints and users, which the meta group stores.
//!
//! | module | role |
//! |---|---|
//! | `catalogue` | creates and drops indexes and constraints |
//! | `constraints` | checks writes against them |
//! | `registers` | compare-and-set in the meta group |

pub(crate) mod catalogue;
pub(crate) mod constraints;
pub(crate) mod registers;
pub(super) mod violation;
