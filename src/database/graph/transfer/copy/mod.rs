//! Copies into the partitions of a running cluster, from feature level 10: branches, restores and repartitioning.
//! `docs/internals/databases.md` has the protocol.
//!
//! | module | role |
//! |---|---|
//! | `record` | what is copied, and which target gets it |
//! | `pin` | keeps a source append-only while it is read |
//! | `page` | reads a source |
//! | `load` | writes a target |
//! | `clone` | founds a target with the rows of its source |
//! | `convergence` | throttles the writers of a source |
//! | `sessions` | avoids copying a session's outcomes twice |
//! | `copier` | the order of these steps |

mod clone;
mod convergence;
mod copier;
pub(crate) mod load;
mod page;
pub(crate) mod pin;
mod record;
mod sessions;

use bytes::Bytes;
use kotoba_placement::database::LayoutId;
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

pub use self::{
    clone::{CloneRequest, Cloned, clone_partitions},
    copier::{Copier, Step},
    load::create_target,
    page::{PAGE_BYTES, Page, PageReply, PageRequest, Pass, read_page},
    pin::oldest_pin,
    record::{Entries, Record},
};
use crate::model::command::{self, KIND_COPY};
pub use crate::state::session::SessionCopy;

/// A log entry of a copy. Each is idempotent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyEntry {
    /// Pins a source for a copy, and raises its clock to an issued timestamp.
    Pin(LayoutId, Timestamp),
    /// Removes the pins of the copies below this one. From feature level 11 they cannot pin the partition again.
    Release(LayoutId),
    /// The outcome is `Refused` if the partition is not being loaded, or a record does not fit.
    Load(Vec<Record>),
}

impl CopyEntry {
    pub fn encode(&self) -> Bytes {
        command::prefixed(KIND_COPY, self, &[])
    }
}
