//! Rejoining under the same id after the loss of a disk.
//!
//! Such a replica has forgotten its votes and acknowledgements. It stays silent until the group has committed a new entry without it,
//! whose position becomes its *floor*. A quorum of the others then holds everything that the replica had acknowledged, and refuses every
//! candidate that it had voted for. The floor stands in for the lost term and log until the log has caught up.

use super::{
    replica::Replica,
    role::{Follower, Role},
    types::{Index, Now, Position, Term},
};

impl Replica {
    /// The floor that makes a replica ignore all messages and never campaign.
    pub const SILENT: Position = Position::new(Index(u64::MAX), Term(u64::MAX));

    /// Makes the replica ignore messages of terms before the floor's, and neither campaign nor vote for a log that ends before it.
    /// The embedder stores the floor, and sets it before the first input after each start.
    pub fn set_floor(&mut self, now: Now, floor: Position) {
        self.floor = Some(floor);
        self.follower_reads.restart_ids(floor.index);
        if let Role::Follower(Follower { leader: None, .. }) = self.role {
            self.await_leader(now);
        }
    }

    /// Whether a log that ends at `last` may hold the entry at the floor.
    pub(super) fn reaches_floor(&self, last: Position) -> bool {
        self.floor.is_none_or(|floor| last.is_up_to_date_with(floor))
    }

    /// Leader Completeness: a deposed leader must not count this replica's acknowledgement. Once the replica's own term has reached the
    /// floor's, the usual term rule refuses that leader.
    #[inline]
    pub(super) fn is_below_floor(&self, term: Term) -> bool {
        self.floor.is_some_and(|floor| term.max(self.term()) < floor.term)
    }
}
