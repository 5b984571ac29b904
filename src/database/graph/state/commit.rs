//! Commit identities, from feature level 10: which commit and which user a version belongs to.
//!
//! | table | key suffix | value |
//! |---|---|---|
//! | `37` user | XXH3-64 of the name | the name |

use std::{fmt, str::FromStr};

use bytes::Bytes;
use kotoba_consensus::raft::GroupId;
use kotoba_store::graph_store::{ReadView, StoreError};
use kotoba_txn::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{
    model::command::{self, KIND_PREAMBLE},
    state::rows::{self, USER},
};

/// Bits of a serial number that hold the group.
pub(crate) const GROUP_BITS: u32 = 17;

/// The id of a commit, the same on all replicas and after a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CommitId {
    /// The commit timestamp.
    pub timestamp: Timestamp,
    /// Distinguishes commits with the same timestamp. 0: a two-phase commit.
    pub serial: u64,
}

impl CommitId {
    /// The prefix of the text form.
    pub const PREFIX: &str = "commit:";
}

impl fmt::Display for CommitId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", Self::PREFIX, self.timestamp)?;
        if self.serial > 0 { write!(f, ".{:x}", self.serial) } else { Ok(()) }
    }
}

impl FromStr for CommitId {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let text = text.strip_prefix(Self::PREFIX).ok_or(())?;
        let (timestamp, serial) = text.split_once('.').unwrap_or((text, "0"));
        let (timestamp, serial) =
            (timestamp.parse().map_err(drop)?, u64::from_str_radix(serial, 16).map_err(drop)?);
        Ok(Self { timestamp: Timestamp(timestamp), serial })
    }
}

/// What a version stores of its commit, beside the timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Stamp {
    pub(crate) serial: u64,
    /// The key of the user's row. 0: no user.
    pub(crate) user: u64,
}

impl Stamp {
    /// Two varints.
    pub(crate) const BYTES_MAX: usize = 20;

    pub(crate) fn put(self, out: &mut impl bytes::BufMut) {
        let mut room = [0; Self::BYTES_MAX];
        out.put_slice(postcard::to_slice(&self, &mut room).expect("there is room for two varints"));
    }

    pub(crate) fn split(bytes: &[u8]) -> Option<(Self, &[u8])> {
        postcard::take_from_bytes(bytes).ok()
    }

    /// The user's name. Empty: there was no user.
    pub(crate) fn user_name(self, view: &dyn ReadView, group: GroupId) -> Result<String, StoreError> {
        if self.user == 0 {
            return Ok(String::new());
        }
        let name = view.get(&user_key(group, self.user))?.and_then(|row| String::from_utf8(row.into()).ok());
        name.ok_or(StoreError::Damaged("the user of a version"))
    }
}

pub(crate) fn user_key(group: GroupId, user: u64) -> Vec<u8> {
    rows::key(group, USER, &[&user.to_be_bytes()])
}

/// The prefix of an entry that writes versions or intents. A partition below feature level 10 ignores it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Preamble<'a> {
    /// The committing user, or empty.
    pub user: &'a str,
    /// An issued timestamp, to which the clock rises. For a new edge: one that was known before its target was checked.
    pub known: Timestamp,
    /// The transaction commits single writes, so each is a commit of its own, and the partition assigns the ids of new entities.
    pub is_batch: bool,
}

impl<'a> Preamble<'a> {
    /// The entry with this preamble.
    #[must_use]
    pub fn before(self, entry: Bytes) -> Bytes {
        if self == Self::default() { entry } else { command::prefixed(KIND_PREAMBLE, &self, &entry) }
    }

    /// The preamble of an entry, and the rest.
    #[must_use]
    pub fn split(entry: &'a [u8]) -> (Self, &'a [u8]) {
        command::split_prefix(KIND_PREAMBLE, entry).unwrap_or((Self::default(), entry))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_read_from_its_text() {
        for serial in [0, 0x2_0001, u64::MAX] {
            let commit = CommitId { timestamp: Timestamp(77), serial };
            assert_eq!(commit.to_string().parse(), Ok(commit));
        }
        for text in ["77", "commit:", "commit:77.", "commit:77.x", "commit:-1"] {
            assert_eq!(text.parse::<CommitId>(), Err(()), "{text}");
        }
    }
}
