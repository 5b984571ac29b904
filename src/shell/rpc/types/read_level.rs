//! Which snapshot a read-only statement gets. `docs/guide/consistency.md` explains the levels.

use std::{fmt, str::FromStr, time::Duration};

use kotoba_error::{ClusterError, ErrorCode};
use kotoba_query::excerpt;

/// How recent a snapshot must be. At every level it is one consistent state of the graph.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadLevel {
    /// It includes everything that was acknowledged. Needs a majority.
    #[default]
    Strong,
    /// It includes the transactions of a [`Bookmark`].
    Session,
    /// Any snapshot that the node can serve locally.
    Eventual,
}

impl fmt::Display for ReadLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Strong => "strong",
            Self::Session => "session",
            Self::Eventual => "eventual",
        })
    }
}

impl FromStr for ReadLevel {
    type Err = ClusterError;

    fn from_str(text: &str) -> Result<Self, ClusterError> {
        let mut levels = [Self::Strong, Self::Session, Self::Eventual].into_iter();
        levels.find(|level| level.to_string().eq_ignore_ascii_case(text)).ok_or_else(|| {
            let what =
                format!("{:?} is no consistency level: use strong, session or eventual", excerpt(text));
            ClusterError::new(ErrorCode::Usage, what)
        })
    }
}

/// Identifies a snapshot on any node of its cluster. A greater bookmark includes a lesser one, and the default includes nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Bookmark(#[doc(hidden)] pub u64);

impl fmt::Display for Bookmark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Bookmark {
    type Err = ClusterError;

    fn from_str(text: &str) -> Result<Self, ClusterError> {
        text.parse().map(Self).map_err(|_| {
            let what = format!("{:?} is no bookmark: use the number that came with a result", excerpt(text));
            ClusterError::new(ErrorCode::Usage, what)
        })
    }
}

/// The snapshot that read-only statements ask for. Statements that write are always strong.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueryOptions {
    /// How recent it must be.
    pub level: ReadLevel,
    /// Its maximum [age](Freshness::age). A bound that cannot be met is a retryable error.
    pub max_staleness: Option<Duration>,
    /// What it includes at [`ReadLevel::Session`].
    pub after: Bookmark,
}

impl QueryOptions {
    /// Reads that include a bookmark.
    #[must_use]
    pub fn session(after: Bookmark) -> Self {
        Self { level: ReadLevel::Session, after, ..Self::default() }
    }

    /// Reads that the node serves locally.
    #[must_use]
    pub fn eventual(max_staleness: Option<Duration>) -> Self {
        Self { level: ReadLevel::Eventual, max_staleness, ..Self::default() }
    }

    /// Overrides the level and the bound in milliseconds, as URLs and metadata give them.
    #[doc(hidden)]
    pub fn with(mut self, level: Option<&str>, max_staleness_ms: Option<&str>) -> Result<Self, ClusterError> {
        self.level = level.map_or(Ok(self.level), str::parse)?;
        if let Some(text) = max_staleness_ms {
            let what =
                || format!("the maximum staleness is {:?}: give whole milliseconds, like 500", excerpt(text));
            let millis = text.parse().map_err(|_| ClusterError::new(ErrorCode::Usage, what()))?;
            self.max_staleness = Some(Duration::from_millis(millis));
        }
        Ok(self)
    }
}

/// Which snapshot a statement has read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Freshness {
    /// The level that it ran at.
    pub level: ReadLevel,
    /// The snapshot includes every commit acknowledged more than this long before its transaction began. `None`: unknown.
    pub age: Option<Duration>,
    /// Covers the statement's reads and writes.
    pub bookmark: Bookmark,
}

impl Default for Freshness {
    fn default() -> Self {
        Self { level: ReadLevel::Strong, age: Some(Duration::ZERO), bookmark: Bookmark::default() }
    }
}

impl Freshness {
    /// The age in milliseconds, rounded up.
    #[doc(hidden)]
    pub fn age_millis(&self) -> Option<u64> {
        self.age.map(|age| u64::try_from(age.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX))
    }
}
