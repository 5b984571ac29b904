//! Consistency levels of single reads, session tokens, and staleness.

use std::{collections::BTreeMap, fmt, str::FromStr, time::Duration};

use kotoba_consensus::raft::ReadMode;
use kotoba_error::{ClusterError, ErrorCode};
use kotoba_placement::PartitionId;

use super::Receipt;

/// The consistency level of a read.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub enum Consistency {
    /// Linearizable: includes every write that was acknowledged before the read began.
    #[default]
    Strong,
    /// Read your writes: includes everything the token has seen, from any replica.
    Session(SessionToken),
    /// Reads the node's local state, which may miss committed writes. [`Staleness`] says how old it is.
    Eventual,
}

/// Options of one read.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct ReadOptions {
    /// How fresh the answer must be.
    pub consistency: Consistency,
    /// How a strong read is confirmed.
    pub mode: ReadMode,
    /// Which node serves the read.
    pub place: ReadPlace,
}

impl From<Consistency> for ReadOptions {
    fn from(consistency: Consistency) -> Self {
        Self { consistency, ..Self::default() }
    }
}

/// Which node reads an entity if the contacted node has a replica of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ReadPlace {
    /// The contacted node, which only asks the leader for a read index.
    #[default]
    Here,
    /// The partition's leader, if it is known.
    Leader,
}

/// The highest log index that a client has seen in each partition. A read with the token includes those entries, on any node. Prints as
/// `PARTITION:INDEX,…`.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct SessionToken(BTreeMap<PartitionId, u64>);

impl SessionToken {
    /// Records a write of the client.
    pub fn wrote(&mut self, receipt: &Receipt) {
        self.saw(receipt.partition, receipt.index);
    }

    /// Records the index that a read observed.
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
    /// The result includes every write that was acknowledged longer ago than this. `None`: unknown, because the replica's state has not
    /// been confirmed yet.
    pub age: Option<Duration>,
    /// Operations that are known to be committed and are not included.
    pub entries: u64,
}

impl Staleness {
    /// The staleness of a result that combines two reads.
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

/// The result of a read, and its staleness.
#[derive(Clone, Debug, PartialEq)]
pub struct Answer<T> {
    /// The result.
    pub value: T,
    /// `None` for a strong read.
    pub staleness: Option<Staleness>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_round_trips_and_is_monotonic() {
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
    fn combined_staleness_is_that_of_the_older_read() {
        let of = |age: Option<u64>, entries| Staleness { age: age.map(Duration::from_millis), entries };
        assert_eq!(of(Some(5), 1).and(of(Some(9), 2)), of(Some(9), 3));
        assert_eq!(of(Some(5), 1).and(of(None, 0)), of(None, 1), "what is not known may be anything");
        assert_eq!(of(Some(5), 3).to_string(), "at most 5 ms old, 3 operations behind");
    }
}
