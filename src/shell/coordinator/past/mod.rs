//! Reads of the past. `docs/internals/history.md` has the rules.
//!
//! | module | role |
//! |---|---|
//! | `point_in_time` | timestamps, times, bookmarks and cursors, as users name them |
//! | `retention` | the policy that says how far back a read may go |
//! | `time_travel` | transactions and statements that read the past |

pub mod point_in_time;
pub(crate) mod retention;
mod time_travel;
