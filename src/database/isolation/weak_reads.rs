//! Session and eventual reads: the closing rounds that raise a node's [safe timestamp](SafeTimestamp), and which snapshot a reader gets.

use std::time::Duration;

use kotoba_error::ClusterError;
use kotoba_txn::{SafeTimestamp, Timestamp};

/// The age up to which a projection behind the safe timestamp is preferred to it.
const PROJECTION_AGE_MAX: Duration = Duration::from_secs(1);

/// A node's state for weak reads. `I` is a reading of its monotonic clock.
#[derive(Debug)]
pub struct WeakReads<I> {
    pub safe: SafeTimestamp<I>,
    /// The numbers of rounds begun and ended, and whether the last one has failed.
    pub begun: u64,
    pub ended: u64,
    pub has_failed: bool,
    /// The highest snapshot that a reader has had, and the latest round that had begun then.
    served: Timestamp,
    served_in: u64,
}

impl<I> Default for WeakReads<I> {
    fn default() -> Self {
        Self {
            safe: SafeTimestamp::default(),
            begun: 0,
            ended: 0,
            has_failed: false,
            served: Timestamp::ZERO,
            served_in: 0,
        }
    }
}

/// What a reader demands of its snapshot.
#[derive(Clone, Copy, Debug)]
pub struct Demand {
    /// Zero for an eventual read.
    pub bookmark: Timestamp,
    pub max_staleness: Option<Duration>,
}

/// The snapshots that the node's latest projection holds for.
#[derive(Clone, Copy, Debug)]
pub struct ProjectedRange {
    pub from: Timestamp,
    pub through: Timestamp,
    /// It leaves no value to the store.
    pub is_complete: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct Choice {
    pub timestamp: Timestamp,
    /// Replicas serve it without their leaders.
    pub is_closed: bool,
    pub uses_projection: bool,
    pub age: Option<Duration>,
}

impl<I: Copy> WeakReads<I> {
    /// The best snapshot that meets a demand: the projection's, or else the safe timestamp. `age` is the time since a reading.
    pub fn choose(
        &self,
        demand: Demand,
        projection: Option<ProjectedRange>,
        is_isolated: bool,
        age: impl Fn(I) -> Duration,
    ) -> Option<Choice> {
        let (safe, is_cut_off) = (self.safe.get(), is_isolated || self.has_failed);
        let choice = |projection: Option<ProjectedRange>| {
            let (from, through) = projection.map_or((safe, safe), |range| (range.from, range.through));
            let age = self.safe.complete_at(through).map(&age);
            let is_covered = demand.bookmark <= self.safe.coverage(through);
            let is_recent = demand.max_staleness.is_none_or(|bound| age.is_some_and(|age| age <= bound));
            let (is_closed, uses_projection) = (from <= safe, projection.is_some());
            let timestamp = if is_closed { through.min(safe) } else { through };
            (timestamp > Timestamp::ZERO && is_covered && is_recent).then_some(Choice {
                timestamp,
                is_closed,
                uses_projection,
                age,
            })
        };
        // No snapshot has an age before a round covers it, and the round's entries may be applied before it reaches the projection.
        let was_served_in_round = self.begun > self.ended && self.served_in == self.begun;
        let is_usable = |choice: &Choice| match projection {
            // A round is advancing this projection, and waiting for it would mean waiting for the leaders.
            Some(range) if range.through < safe => {
                !is_cut_off
                    && range.through >= self.served
                    && choice.age.map_or(was_served_in_round, |age| age < PROJECTION_AGE_MAX)
            }
            // If the projection is ahead of the safe timestamp, only the leaders can serve the data that it lacks.
            Some(range) => choice.is_closed || !is_cut_off || range.is_complete,
            None => true,
        };
        choice(projection).filter(is_usable).or_else(|| choice(None))
    }

    pub fn on_served(&mut self, timestamp: Timestamp) {
        (self.served, self.served_in) = (self.served.max(timestamp), self.begun);
    }
}

/// Carries out the steps of one closing round.
pub trait ClosingRound {
    type Reading: Copy;

    fn now(&self) -> Self::Reading;

    fn update<T>(&self, change: impl FnOnce(&mut SafeTimestamp<Self::Reading>) -> T) -> T;

    fn timestamp(&self) -> impl Future<Output = Result<Timestamp, ClusterError>>;

    /// Admits a reader to all partitions, and counts those with an intent or a version from `since` on. `None`: it is not worth asking.
    fn count_changed(&self, since: Timestamp, timestamp: Timestamp) -> impl Future<Output = Option<usize>>;

    /// Raises the clocks of all partitions.
    fn advance(&self, timestamp: Timestamp) -> impl Future<Output = Result<(), ClusterError>>;
}

/// Runs a round. `advanced` is the timestamp to which the last one has raised all clocks. Returns the new one, or `None` if nothing was
/// written since, so that the earlier snapshot is still the latest.
pub async fn close(
    round: &impl ClosingRound,
    advanced: Timestamp,
) -> Result<Option<Timestamp>, ClusterError> {
    let (began, timestamp) = (round.now(), round.timestamp().await?);
    let since = round.update(|safe| {
        safe.on_round(timestamp, began);
        advanced.max(safe.get())
    });
    if since > Timestamp::ZERO
        && let Some(changed) = round.count_changed(since, timestamp).await
        && round.update(|safe| safe.on_admitted(since, timestamp, changed))
    {
        return Ok(None);
    }
    round.advance(timestamp).await.map(|()| Some(timestamp))
}
