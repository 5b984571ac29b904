//! Several databases in one cluster. `docs/databases.md` has the protocol.
//!
//! | module | role |
//! |---|---|
//! | `id` | database ids, and the Raft groups that belong to them |
//! | `directory` | the meta group's list of databases, and their life cycle |
//! | `control` | the state machine of a database's control group |

mod control;
mod directory;
mod id;
#[cfg(test)]
mod tests;

pub use control::ControlState;
pub use directory::{
    DEFAULT_NAME, Database, DatabaseCommand, DatabaseRefusal, DatabaseStatus, Directory, DirectoryChange,
    JobStep, SYSTEM_NAME, check_name,
};
pub use id::{DatabaseId, SealEpoch};
