//! The order of the steps that [fence](Fence) a snapshot, at a reader's node and at each partition's leader.

use kotoba_consensus::raft::{GroupId, GroupMap, Index};
use kotoba_txn::{Fence, Timestamp};

/// The responses of all leaders to a round of the projection.
pub struct RoundAdmission {
    pub admitted: GroupMap<Index>,
    /// The partitions that have to be read, including those that did not respond.
    pub changed: Vec<GroupId>,
    /// Every leader has accepted the fence.
    pub is_fenced: bool,
}

/// Carries out a reader's steps.
pub trait FenceReader {
    /// How the reader reaches the fence's voters later.
    type Voters;

    /// A fence at the end of the meta group's log.
    fn create(&self) -> impl Future<Output = Option<(Fence, Self::Voters)>>;

    fn timestamp(&self) -> impl Future<Output = Option<Timestamp>>;

    /// Has all leaders run [`admit`], and report whether their partitions have changed from `since` on.
    fn admit(
        &self,
        timestamp: Timestamp,
        since: Timestamp,
        fence: Index,
    ) -> impl Future<Output = RoundAdmission>;
}

/// A round that has tried to fence the graph.
pub struct FencedRound<V> {
    pub timestamp: Timestamp,
    pub admission: RoundAdmission,
    /// While it holds, the round's snapshot is the latest.
    pub fence: Option<(Fence, V)>,
}

/// Tries to fence a graph whose projection is at `since`.
pub async fn begin_round<R: FenceReader>(reader: &R, since: Timestamp) -> Option<FencedRound<R::Voters>> {
    // A leader that is elected after the timestamp was issued must find the fence, and lift it.
    let (fence, voters) = reader.create().await?;
    let timestamp = reader.timestamp().await?;
    let admission = reader.admit(timestamp, since, fence.index()).await;
    // A partition that has changed may have a write above the round's timestamp, from before it accepted the fence.
    let holds =
        admission.is_fenced && (admission.changed.is_empty() || mutant!(FenceIgnoresChangedPartition));
    Some(FencedRound { timestamp, admission, fence: holds.then_some((fence, voters)) })
}

/// Carries out a leader's steps, for the partitions that it leads.
pub trait FenceLeader {
    type Admission;

    /// Holds back writes until the fence is lifted. Returns whether all partitions do.
    fn accept(&self, fence: Index) -> impl Future<Output = bool>;

    fn admit(&self) -> impl Future<Output = Self::Admission>;

    /// Whether a partition has handed its writes over to another layout.
    fn is_sealed(&self) -> bool;
}

/// Admits a reader, and returns whether the partitions are fenced. The admission comes second, so that it covers all earlier writes.
pub async fn admit<L: FenceLeader>(leader: &L, fence: Option<Index>) -> (L::Admission, bool) {
    let is_accepted = match fence {
        Some(fence) => leader.accept(fence).await,
        None => false,
    };
    let admission = leader.admit().await;
    // A fence on a sealed partition would not hold back the writes to the next layout.
    (admission, is_accepted && !leader.is_sealed())
}
