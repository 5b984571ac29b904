//! Cluster configurations: the voters, learners and witnesses of a group.
//!
//! A configuration takes effect when it is appended, and is rolled back if its entry is truncated (Raft thesis, section 4.1). While
//! `outgoing` is not empty the configuration is joint, and every decision needs a majority of both halves (section 4.3).

use alloc::vec::Vec;
use core::fmt;

use kotoba_base::limits::MEMBERS_MAX;

use super::types::{Index, ReplicaId};

/// The members of a group. Each list is sorted and has no duplicates.
#[derive(Clone, PartialEq, Eq, Hash, Default)]
pub struct Configuration {
    /// The voters. In a joint configuration, the new ones (`C_new`).
    pub voters: Vec<ReplicaId>,
    /// The old voters of a joint configuration (`C_old`), and otherwise empty.
    pub outgoing: Vec<ReplicaId>,
    /// Non-voting members, which receive the log. A voter that is being demoted is both here and in `outgoing`.
    pub learners: Vec<ReplicaId>,
    /// Whether the leader leaves the joint configuration automatically once it is committed, as for every [`ConfigurationChange`].
    pub auto_leave: bool,
    /// The members that store no payloads (see the `witness` module). At most half of the voters.
    pub witnesses: Vec<ReplicaId>,
    /// With witnesses, an entry normally commits only once two full replicas hold it. If this is set, one is enough while no other
    /// keeps up. Losing that replica then loses the entries that only it held, and makes the group unavailable.
    pub lone_copy: bool,
}

/// Why a configuration is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ConfigurationError {
    /// The bytes are not an encoded configuration.
    Malformed,
    /// There is no voter.
    NoVoter,
    /// A list is not sorted, or repeats a replica, or a learner also votes.
    NotCanonical,
    /// More than [`MEMBERS_MAX`] members.
    TooMany,
    /// Witnesses are more than half of the voters, or there are fewer than three full voters (one if a lone copy is accepted).
    TooManyWitnesses,
}

impl fmt::Display for ConfigurationError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Malformed => "the bytes are not an encoded configuration",
            Self::NoVoter => "a configuration needs at least one voter",
            Self::NotCanonical => "members must be sorted, distinct, and either voter or learner",
            Self::TooMany => "a group has at most 64 members",
            Self::TooManyWitnesses => {
                "at most half of the voters are witnesses, and three must not be, or one with a lone copy"
            }
        })
    }
}

impl core::error::Error for ConfigurationError {}

impl Configuration {
    /// A configuration of these voters and nothing else.
    ///
    /// # Errors
    /// See [`Configuration::check`].
    pub fn of_voters(voters: impl IntoIterator<Item = ReplicaId>) -> Result<Self, ConfigurationError> {
        let mut voters: Vec<_> = voters.into_iter().collect();
        voters.sort_unstable();
        let configuration = Self { voters, ..Self::default() };
        configuration.check()?;
        Ok(configuration)
    }

    /// Every member once, in ascending order of its id.
    pub fn members(&self) -> Vec<ReplicaId> {
        let mut members: Vec<_> =
            self.voters.iter().chain(&self.outgoing).chain(&self.learners).copied().collect();
        members.sort_unstable();
        members.dedup();
        members
    }

    /// Whether `replica` is a voter in either half.
    #[must_use]
    pub fn is_voter(&self, replica: ReplicaId) -> bool {
        self.voters.binary_search(&replica).is_ok() || self.outgoing.binary_search(&replica).is_ok()
    }

    /// Whether `replica` receives the log.
    #[must_use]
    pub fn is_member(&self, replica: ReplicaId) -> bool {
        self.is_voter(replica) || self.learners.binary_search(&replica).is_ok()
    }

    /// Whether `replica` is a witness.
    #[must_use]
    pub fn is_witness(&self, replica: ReplicaId) -> bool {
        self.witnesses.binary_search(&replica).is_ok()
    }

    /// How many full replicas must hold an entry, in addition to a quorum, if witnesses vote.
    #[must_use]
    pub fn copies_needed(&self) -> usize {
        if self.lone_copy { 1 } else { 2 }
    }

    /// Whether this is a joint configuration (`C_old,new`).
    #[must_use]
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Validates the configuration.
    ///
    /// # Errors
    /// The first rule that is violated.
    pub fn check(&self) -> Result<(), ConfigurationError> {
        let ascending = |list: &[ReplicaId]| list.windows(2).all(|pair| pair[0] < pair[1]);
        if self.voters.is_empty() {
            return Err(ConfigurationError::NoVoter);
        }
        let lists = [&self.voters, &self.outgoing, &self.learners, &self.witnesses];
        let canonical = lists.into_iter().all(|list| ascending(list))
            && self.learners.iter().all(|learner| self.voters.binary_search(learner).is_err())
            && self.witnesses.iter().all(|&witness| self.is_member(witness));
        if !canonical {
            return Err(ConfigurationError::NotCanonical);
        }
        // Count each member once: most outgoing voters remain as voters or learners.
        let listed = |member: &&ReplicaId| {
            self.voters.binary_search(member).is_ok() || self.learners.binary_search(member).is_ok()
        };
        let gone = self.outgoing.iter().filter(|member| !listed(member)).count();
        if self.voters.len() + self.learners.len() + gone > MEMBERS_MAX {
            return Err(ConfigurationError::TooMany);
        }
        let enough = [&self.voters, &self.outgoing].into_iter().all(|half| {
            let witnesses = half.iter().filter(|&&voter| self.is_witness(voter)).count();
            // The group must be able to replace a lost disk, which takes a commit.
            let full = if self.lone_copy { 1 } else { self.copies_needed() + 1 };
            witnesses == 0 || 2 * witnesses <= half.len() && half.len() - witnesses >= full
        });
        if enough { Ok(()) } else { Err(ConfigurationError::TooManyWitnesses) }
    }

    /// Encodes the configuration for the log and the wire: a version byte, then the fields in order (postcard). Without witnesses
    /// and `lone_copy` it uses version 1, which has neither field.
    pub fn encode(&self) -> Vec<u8> {
        let plain = self.witnesses.is_empty() && !self.lone_copy;
        let mut bytes = alloc::vec![if plain { PLAIN } else { WITH_WITNESSES }];
        let members = (&self.voters, &self.outgoing, &self.learners, self.auto_leave);
        bytes.extend(postcard::to_vec(&members).expect("lists of numbers always encode"));
        if !plain {
            let witnesses = (&self.witnesses, self.lone_copy);
            bytes.extend(postcard::to_vec(&witnesses).expect("lists of numbers always encode"));
        }
        bytes
    }

    /// Decodes and validates a configuration.
    ///
    /// # Errors
    /// If the bytes are malformed or the configuration is invalid.
    pub fn decode(bytes: &[u8]) -> Result<Self, ConfigurationError> {
        let malformed = |_| ConfigurationError::Malformed;
        let (&version, body) = bytes.split_first().ok_or(ConfigurationError::Malformed)?;
        let ((voters, outgoing, learners, auto_leave), rest) =
            postcard::take_from_bytes(body).map_err(malformed)?;
        let ((witnesses, lone_copy), rest) = match version {
            PLAIN => ((Vec::new(), false), rest),
            WITH_WITNESSES => postcard::take_from_bytes(rest).map_err(malformed)?,
            _ => return Err(ConfigurationError::Malformed),
        };
        if !rest.is_empty() {
            return Err(ConfigurationError::Malformed);
        }
        let configuration = Self { voters, outgoing, learners, auto_leave, witnesses, lone_copy };
        configuration.check()?;
        Ok(configuration)
    }
}

const PLAIN: u8 = 1;
const WITH_WITNESSES: u8 = 2;

impl fmt::Debug for Configuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.voters)?;
        if self.is_joint() {
            write!(f, " leaving {:?}", self.outgoing)?;
        }
        if !self.learners.is_empty() {
            write!(f, " learners {:?}", self.learners)?;
        }
        if !self.witnesses.is_empty() {
            write!(f, " witnesses {:?}", self.witnesses)?;
        }
        if self.lone_copy {
            f.write_str(" accepting a lone copy")?;
        }
        Ok(())
    }
}

/// A configuration and the index of its log entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ConfigurationEntry {
    /// The entry's index.
    pub index: Index,
    /// The members from that entry on.
    pub configuration: Configuration,
}

/// A membership change. Adding or removing one voter takes one step, because any majorities of the old and the new configuration
/// overlap (Raft thesis, section 4.1). A larger change goes through joint consensus (section 4.3), which the leader leaves
/// automatically.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ConfigurationChange {
    /// Add a non-voting member.
    AddLearner(ReplicaId),
    /// Add a witness as a learner. It votes once it is promoted, and remains a witness for as long as it is a member.
    AddWitness(ReplicaId),
    /// Make a learner that has caught up a voter.
    Promote(ReplicaId),
    /// Remove a voter or learner. A removed leader transfers leadership.
    Remove(ReplicaId),
    /// Set or clear [`Configuration::lone_copy`].
    AcceptLoneCopy(bool),
    /// Replace the members with these, in any order. New voters must have caught up as learners. Existing witnesses remain
    /// witnesses, and new members are full replicas.
    SetMembers {
        /// The new voters.
        voters: Vec<ReplicaId>,
        /// The new learners.
        learners: Vec<ReplicaId>,
    },
}
