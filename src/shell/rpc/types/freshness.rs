//! How fresh an answer must be, what that may rest on, and how old it is.

use std::{collections::BTreeMap, fmt, str::FromStr, time::Duration};

use kotoba_consensus::raft::ReadMode;
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_placement::PartitionId;

use super::Receipt;

/// How fresh an answer must be.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub enum Consistency {
    /// Linearizable: includes everything that was acknowledged before the question.
    #[default]
    Strong,
    /// Read your writes: includes everything the token has seen, from any replica.
    Session(SessionToken),
    /// Whatever the asked node has. It may not have heard of what exists; [`Staleness`] says how old that is.
    Eventual,
}

/// How a question is to be answered. Each question may choose anew.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct ReadOptions {
    /// How fresh the answer must be.
    pub consistency: Consistency,
    /// What a strong answer may rest on.
    pub mode: ReadMode,
    /// Who reads the entity.
    pub place: ReadPlace,
}

impl From<Consistency> for ReadOptions {
    fn from(consistency: Consistency) -> Self {
        Self { consistency, ..Self::default() }
    }
}

/// Who reads an entity that has a replica on the asked node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ReadPlace {
    /// The asked node. Its leader is only asked for an index.
    #[default]
    Here,
    /// The node that leads the partition, where one is known to.
    Leader,
}

/// What a client has seen: an index for each partition's log. A read with it includes all of that,
/// whichever node answers. Prints as `PARTITION:INDEX,…`.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct SessionToken(BTreeMap<PartitionId, u64>);

impl SessionToken {
    /// Remembers an operation of the client.
    pub fn wrote(&mut self, receipt: &Receipt) {
        self.saw(receipt.partition, receipt.index);
    }

    /// Remembers what an answer included.
    pub fn saw(&mut self, partition: PartitionId, index: u64) {
        let known = self.0.entry(partition).or_default();
        *known = index.max(*known);
    }

    /// The index of a partition's log that answers must include.
    #[must_use]
    pub fn index(&self, partition: PartitionId) -> u64 {
        self.0.get(&partition).copied().unwrap_or_default()
    }

    /// Every partition that was seen, and its index.
    pub fn iter(&self) -> impl Iterator<Item = (PartitionId, u64)> {
        self.0.iter().map(|(&partition, &index)| (partition, index))
    }
}

impl fmt::Display for SessionToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, (partition, index)) in self.iter().enumerate() {
            let comma = if place > 0 { "," } else { "" };
            write!(f, "{comma}{}:{index}", partition.0)?;
        }
        Ok(())
    }
}

impl FromStr for SessionToken {
    type Err = ClusterError;

    fn from_str(text: &str) -> Result<Self, ClusterError> {
        let mut token = Self::default();
        for part in text.split(',').filter(|part| !part.is_empty()) {
            let seen = part.split_once(':').and_then(|(partition, index)| {
                Some((PartitionId(partition.parse().ok()?), index.parse().ok()?))
            });
            let malformed = || format!("{part:?} is no PARTITION:INDEX as receipts tell them");
            let (partition, index) = seen.ok_or_else(|| ClusterError::new(ErrorCode::Usage, malformed()))?;
            token.saw(partition, index);
        }
        Ok(token)
    }
}

/// How old an answer may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Staleness {
    /// It includes everything that was acknowledged longer ago than this. `None` where that is not known: nobody
    /// has confirmed the state it was read from yet.
    pub age: Option<Duration>,
    /// Operations that are known to be committed and are not included.
    pub entries: u64,
}

impl Staleness {
    /// That of an answer made from two.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        let age = self.age.zip(other.age).map(|(one, another)| one.max(another));
        Self { age, entries: self.entries.saturating_add(other.entries) }
    }
}

impl fmt::Display for Staleness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.age {
            Some(age) => write!(f, "at most {} ms old", age.as_millis())?,
            None => f.write_str("of unknown age")?,
        }
        write!(f, ", {} operations behind", self.entries)
    }
}

/// An answer, and how old it may be.
#[derive(Clone, Debug, PartialEq)]
pub struct Answer<T> {
    /// What was asked for.
    pub value: T,
    /// `None` for a strong answer, which was the latest when it was asked for.
    pub staleness: Option<Staleness>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_comes_back_from_its_text_and_never_forgets() {
        let mut token = SessionToken::default();
        assert_eq!(token.to_string().parse(), Ok(token.clone()));
        token.saw(PartitionId(5), 2);
        token.saw(PartitionId(3), 17);
        token.saw(PartitionId(3), 4);
        assert_eq!(token.to_string(), "3:17,5:2");
        assert_eq!(token.to_string().parse(), Ok(token.clone()));
        assert_eq!((token.index(PartitionId(3)), token.index(PartitionId(4))), (17, 0));
        for nonsense in ["3", "3:", ":4", "a:b", "3:4;5:6", "-1:2"] {
            let error = nonsense.parse::<SessionToken>().expect_err(nonsense);
            assert_eq!(error.code(), ErrorCode::Usage);
        }
    }

    #[test]
    fn an_answer_of_two_is_as_old_as_the_older_one() {
        let of = |age: Option<u64>, entries| Staleness { age: age.map(Duration::from_millis), entries };
        assert_eq!(of(Some(5), 1).and(of(Some(9), 2)), of(Some(9), 3));
        assert_eq!(of(Some(5), 1).and(of(None, 0)), of(None, 1), "what is not known may be anything");
        assert_eq!(of(Some(5), 3).to_string(), "at most 5 ms old, 3 operations behind");
    }
}
