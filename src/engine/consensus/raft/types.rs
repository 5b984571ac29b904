//! Newtypes for the protocol's ids, counters and times.
//!
//! Absence is always an [`Option`], never zero. The log's first index is 1, so that [`Position::ZERO`] precedes every entry.

use core::{fmt, num::NonZeroU32, ops::Add, time::Duration};

use kotoba_base::limits::PROMISE_MAX;
use serde::{Deserialize, Serialize};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident, $inner:ty, $letter:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($letter, "{}"), self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    };
}

number! {
    /// A Raft group. Group 0 is the meta group; partition `p` is group `p + 1`.
    GroupId, u32, "g"
}
number! {
    /// One replica of one group. The meta group assigns ids and never reuses them. A node whose disk was wiped rejoins under new
    /// ids, because it has forgotten its votes and acknowledgements.
    ReplicaId, u64, "r"
}
number! {
    /// One node's data directory, which is what a peer stream connects to. Assigned like a [`ReplicaId`].
    PeerId, u64, "n"
}
number! {
    /// An election term (Raft paper, section 5.1).
    Term, u64, "t"
}
number! {
    /// A log index. The first entry has index 1.
    Index, u64, "i"
}
number! {
    /// The sequence number of a leader's heartbeat broadcast. Replies echo it, which shows that they were sent after that broadcast
    /// (see the `read` module).
    Round, u64, "round "
}
number! {
    /// A handle to payload bytes that the embedder holds. Opaque to the core.
    PayloadId, u64, "payload "
}
number! {
    /// The embedder's id for a read. Opaque to the core.
    ReadId, u64, "read "
}
number! {
    /// A handle to a snapshot that the embedder built and holds.
    SnapshotId, u64, "snapshot "
}
number! {
    /// The incarnation number of a process, which grows with every start on a data directory. Each [`WriteToken`] carries it, so
    /// that a completion from an earlier incarnation is ignored.
    BootEpoch, u64, "boot "
}

impl GroupId {
    /// The meta group: node registry, partition map, cluster settings.
    pub const META: Self = Self(0);
}

impl Index {
    /// Before the first entry.
    pub const ZERO: Self = Self(0);

    /// The index after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// The index before this one, or zero.
    #[must_use]
    pub const fn previous_or_zero(self) -> Self {
        Self(self.0.saturating_sub(1))
    }

    /// The index before this one. Must not be called on [`Index::ZERO`].
    #[must_use]
    pub const fn previous(self) -> Self {
        assert!(self.0 > 0, "there is no index before zero");
        Self(self.0 - 1)
    }
}

impl Term {
    /// The term after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl Round {
    /// The round after this one.
    #[must_use]
    pub(super) const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// An entry's index and term. Two logs that hold the same position are equal up to it (Log
/// Matching, Raft paper section 5.3).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Position {
    /// The entry's index.
    pub index: Index,
    /// The term of the leader that created it.
    pub term: Term,
}

impl Position {
    /// Before the first entry of every log.
    pub const ZERO: Self = Self { index: Index(0), term: Term(0) };

    /// The position of the entry at `index`, created in `term`.
    #[must_use]
    pub const fn new(index: Index, term: Term) -> Self {
        Self { index, term }
    }

    /// Whether a log that ends here is at least as up to date as one that ends at `other`: the
    /// later term wins, then the longer log (Raft paper, section 5.4.1).
    #[must_use]
    pub fn is_up_to_date_with(self, other: Self) -> bool {
        let is_up_to_date = (self.term, self.index) >= (other.term, other.index);
        if mutant!(LogComparedByLengthOnly) {
            return self.index >= other.index;
        }
        if mutant!(LongerLogBeatsLaterTerm) {
            return self.term >= other.term || self.index >= other.index;
        }
        is_up_to_date
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.index.0, self.term)
    }
}

impl fmt::Debug for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A reading of the embedder's monotonic clock, in nanoseconds since an arbitrary origin. It never decreases while the process
/// runs, and is compared only with readings of the same node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Instant(pub u64);

impl Instant {
    /// The time since `earlier`, saturating at zero.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Self(self.0.saturating_add(nanos))
    }
}

impl fmt::Debug for Instant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", Duration::from_nanos(self.0))
    }
}

/// Inclusive bounds on true time, in Unix nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WallInterval {
    /// The lower bound.
    pub earliest: u64,
    /// The upper bound.
    pub latest: u64,
}

/// The time at which an input is handled. The core has no clock of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default)]
pub struct Now {
    /// Drives timeouts.
    pub monotonic: Instant,
    /// Bounded wall time, if the embedder has it. Needed only for reads under an inherited lease.
    pub wall: Option<WallInterval>,
}

/// Converts a monotonic clock's elapsed time, without wall time.
impl From<Duration> for Now {
    fn from(elapsed: Duration) -> Self {
        Self { monotonic: Instant::default() + elapsed, wall: None }
    }
}

/// The duration of a lease promise: how long a voter neither votes nor campaigns, on its own clock (see the `lease` module). Whole
/// milliseconds, from one to [`PROMISE_MAX`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Promise(NonZeroU32);

impl Promise {
    /// A promise of this duration, or `None` if it is out of range.
    #[must_use]
    pub fn from_millis(millis: u32) -> Option<Self> {
        let millis = NonZeroU32::new(millis)?;
        (Duration::from_millis(u64::from(millis.get())) <= PROMISE_MAX).then_some(Self(millis))
    }

    /// The duration in milliseconds.
    #[must_use]
    pub const fn millis(self) -> u32 {
        self.0.get()
    }

    /// The duration.
    #[must_use]
    pub const fn duration(self) -> Duration {
        Duration::from_millis(self.0.get() as u64)
    }
}

impl fmt::Debug for Promise {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.duration())
    }
}

/// What must survive a crash besides the log (Raft paper, figure 2: persistent state).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct HardState {
    /// The latest term this replica has seen (`currentTerm`).
    pub term: Term,
    /// The candidate that got its vote in that term (`votedFor`).
    pub vote: Option<ReplicaId>,
    /// The longest lease promise that may still be in force. After a restart the replica waits this long before it votes or campaigns.
    pub promise: Option<Promise>,
}

/// Identifies one write, which `Persisted` completes.
#[must_use = "a write that is never reported durable stops its replica"]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct WriteToken {
    /// The incarnation that issued the write.
    pub boot: BootEpoch,
    /// The sequence number within that incarnation. A replica's writes are totally ordered.
    pub sequence: u64,
}

impl fmt::Debug for WriteToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "write {}.{}", self.boot.0, self.sequence)
    }
}
