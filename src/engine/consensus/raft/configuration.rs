//! Who the members of a group are.
//!
//! A configuration takes effect when it is appended and is rolled back if its entry is truncated
//! (Raft thesis, section 4.1). The joint half (`outgoing`) is part of the format from the first
//! version; while it is not empty, every decision needs a majority of both halves (section 4.3).

use alloc::vec::Vec;
use core::fmt;

use kotoba_base::limits::MEMBERS_MAX;

use super::types::{Index, ReplicaId};

/// The members of a group, each list sorted and free of repetition.
#[derive(Clone, PartialEq, Eq, Hash, Default)]
pub struct Configuration {
    /// Replicas whose majority decides.
    pub voters: Vec<ReplicaId>,
    /// The voters being left, while a joint change is under way; their majority is needed too.
    pub outgoing: Vec<ReplicaId>,
    /// Replicas that receive the log and decide nothing. A voter that is to become one is among them
    /// while it is being left.
    pub learners: Vec<ReplicaId>,
    /// Whether a leader leaves the joint configuration by itself as soon as it is committed. So it is
    /// with every change that is asked for with [`ConfigurationChange`].
    pub auto_leave: bool,
    /// Those of the members that are witnesses: they hold which entries there are, and not what is in them
    /// (see the `witness` module). At most half of the voters.
    pub witnesses: Vec<ReplicaId>,
    /// Beside witnesses, an entry is committed only when two full replicas hold it. With this, one is enough
    /// while no other keeps up: if that one is lost, so is what it alone held, and the group is stuck.
    pub lone_copy: bool,
}

/// Why bytes or lists do not make a configuration.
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
    /// Witnesses are more than half of the voters, or of those that are none there are fewer than three, or fewer
    /// than one where a lone copy is accepted.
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

    /// Whether `replica` decides anything here.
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

    /// How many full replicas must hold an entry beside a majority, where witnesses vote.
    #[must_use]
    pub fn copies_needed(&self) -> usize {
        if self.lone_copy { 1 } else { 2 }
    }

    /// Whether two halves decide together.
    #[must_use]
    pub fn is_joint(&self) -> bool {
        !self.outgoing.is_empty()
    }

    /// Whether the lists are what they promise to be.
    ///
    /// # Errors
    /// The first promise that is broken.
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
        // Most of those that are being left stay, in one way or another.
        let listed = |member: &&ReplicaId| {
            self.voters.binary_search(member).is_ok() || self.learners.binary_search(member).is_ok()
        };
        let gone = self.outgoing.iter().filter(|member| !listed(member)).count();
        if self.voters.len() + self.learners.len() + gone > MEMBERS_MAX {
            return Err(ConfigurationError::TooMany);
        }
        let enough = [&self.voters, &self.outgoing].into_iter().all(|half| {
            let witnesses = half.iter().filter(|&&voter| self.is_witness(voter)).count();
            // Who loses one disk must be able to replace it, which takes a commit.
            let full = if self.lone_copy { 1 } else { self.copies_needed() + 1 };
            witnesses == 0 || 2 * witnesses <= half.len() && half.len() - witnesses >= full
        });
        if enough { Ok(()) } else { Err(ConfigurationError::TooManyWitnesses) }
    }

    /// The bytes that stand for this configuration in the log and on the wire: a version byte, then the fields in
    /// order (postcard). One without witnesses is of the first version, which had none.
    pub fn encode(&self) -> Vec<u8> {
        let plain = self.witnesses.is_empty() && !self.lone_copy;
        let mut bytes = alloc::vec![if plain { PLAIN } else { WITH_WITNESSES }];
        let members = (&self.voters, &self.outgoing, &self.learners, self.auto_leave);
        bytes.extend(postcard::to_allocvec(&members).expect("lists of numbers always encode"));
        if !plain {
            let witnesses = (&self.witnesses, self.lone_copy);
            bytes.extend(postcard::to_allocvec(&witnesses).expect("lists of numbers always encode"));
        }
        bytes
    }

    /// The configuration that `bytes` stand for.
    ///
    /// # Errors
    /// Where they stand for none.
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

/// A configuration and the entry that brought it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ConfigurationEntry {
    /// Where its entry stands in the log.
    pub index: Index,
    /// The members from that entry on.
    pub configuration: Configuration,
}

/// A change of the members. Where it adds or removes one voter it is one step, because any two
/// majorities of the old and the new configuration share a replica (Raft thesis, section 4.1); where it
/// changes more of them the group goes through a joint configuration, in which the majorities of both
/// decide (section 4.3), and which the leader leaves by itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ConfigurationChange {
    /// Begin sending the log to a new replica.
    AddLearner(ReplicaId),
    /// Begin telling a new witness which entries there are. It votes once it is promoted, like a learner, and is
    /// a witness for as long as it is a member.
    AddWitness(ReplicaId),
    /// Let a learner that has caught up decide.
    Promote(ReplicaId),
    /// Take a voter or learner out. A leader that is taken out hands over.
    Remove(ReplicaId),
    /// Accept that one full replica alone holds what is committed, or do so no more
    /// ([`Configuration::lone_copy`]).
    AcceptLoneCopy(bool),
    /// Have exactly these members, in any order. New voters must have caught up as learners. Witnesses stay
    /// what they are; whoever is new is none.
    SetMembers {
        /// Those who decide.
        voters: Vec<ReplicaId>,
        /// Those who only receive the log.
        learners: Vec<ReplicaId>,
    },
}
