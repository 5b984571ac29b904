//! Resolves the row locks of other transactions.
//!
//! | module | role |
//! |---|---|
//! | `resolver` | for a reader that meets one |
//! | `cleanup` | after a dead coordinator |

pub(crate) mod cleanup;
pub(crate) mod resolver;
