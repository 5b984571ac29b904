//! A session's request ids, and the watermark below which they are acknowledged to the cluster.

use std::collections::BTreeSet;

use kotoba_base::limits::SESSION_OUTCOMES_MAX;
use kotoba_rpc::error::{ClusterError, ErrorCode};
use kotoba_runtime::random;

/// A random client id of 128 bits.
pub(super) fn random_client_id() -> Result<String, ClusterError> {
    let mut bytes = [0_u8; 16];
    random::fill(&mut bytes).map_err(|error| {
        ClusterError::new(ErrorCode::Internal, format!("the system gives no random numbers: {error}"))
    })?;
    Ok(data_encoding::HEXLOWER.encode(&bytes))
}

/// Tracks the issued and the unanswered ids.
#[derive(Debug)]
pub(super) struct RequestIds {
    next: u64,
    unanswered: BTreeSet<u64>,
    /// The abandoned ids among `unanswered`: their outcomes are unknown, and they may be retried.
    unknown: BTreeSet<u64>,
    /// The first id that the caller skipped. Its outcome is unknown to this session, so nothing from here on is acknowledged.
    skipped: Option<u64>,
}

impl Default for RequestIds {
    fn default() -> Self {
        Self { next: 1, unanswered: BTreeSet::new(), unknown: BTreeSet::new(), skipped: None }
    }
}

impl RequestIds {
    /// A new id.
    fn begin(&mut self) -> u64 {
        let id = self.next;
        self.next += 1;
        self.unanswered.insert(id);
        id
    }

    /// Like [`Self::begin`], unless a request that is still being retried is `span` ids older. A partition remembers only a client's
    /// latest outcomes, so that request would expire.
    pub(super) fn begin_within(&mut self, span: u64) -> Option<u64> {
        // No abandoned request is retried on its own.
        let is_far = |id: &&u64| self.next - **id >= span;
        let is_blocked = self.unanswered.iter().take_while(is_far).any(|id| !self.unknown.contains(id));
        (!is_blocked).then(|| self.begin())
    }

    /// The caller's own id, used before or not.
    pub(super) fn begin_as(&mut self, id: u64) {
        if id > self.next {
            self.skipped.get_or_insert(self.next);
        }
        self.next = self.next.max(id.saturating_add(1));
        self.unknown.remove(&id);
        self.unanswered.insert(id);
    }

    /// The id was answered, or will not be sent again.
    pub(super) fn end(&mut self, id: u64) {
        self.unanswered.remove(&id);
        self.unknown.remove(&id);
    }

    /// Abandons an unanswered id, which may be retried. The session keeps as many as a partition keeps outcomes, since the partition
    /// forgets older ones too.
    pub(super) fn give_up(&mut self, id: u64) {
        self.unknown.insert(id);
        if self.unknown.len() > SESSION_OUTCOMES_MAX
            && let Some(oldest) = self.unknown.pop_first()
        {
            self.unanswered.remove(&oldest);
        }
    }

    /// Every id below this one is complete, so partitions may forget their outcomes.
    pub(super) fn acked_below(&self) -> u64 {
        let floor = self.unanswered.first().copied().unwrap_or(self.next);
        self.skipped.map_or(floor, |skipped| floor.min(skipped))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_ids_wait_for_a_slow_request_but_not_for_an_abandoned_one() {
        let mut ids = RequestIds::default();
        assert_eq!([(); 4].map(|()| ids.begin_within(3)), [Some(1), Some(2), Some(3), None]);
        ids.end(3);
        assert_eq!(ids.begin_within(3), None);
        ids.give_up(1);
        assert_eq!([(); 2].map(|()| ids.begin_within(3)), [Some(4), None]);
    }

    #[test]
    fn acked_below_is_the_oldest_unanswered_id() {
        let mut ids = RequestIds::default();
        assert_eq!(ids.acked_below(), 1);
        let (a, b, c) = (ids.begin(), ids.begin(), ids.begin());
        assert_eq!((a, b, c), (1, 2, 3));
        ids.end(b);
        assert_eq!(ids.acked_below(), 1);
        ids.end(a);
        assert_eq!(ids.acked_below(), 3);
        ids.end(c);
        assert_eq!(ids.acked_below(), 4);
    }

    #[test]
    fn an_abandoned_id_is_not_acknowledged_until_it_is_answered() {
        let mut ids = RequestIds::default();
        let (a, b) = (ids.begin(), ids.begin());
        ids.give_up(a);
        ids.end(b);
        assert_eq!(ids.acked_below(), 1);
        ids.begin_as(a);
        ids.end(a);
        assert_eq!(ids.acked_below(), 3);
        for _ in 0..=SESSION_OUTCOMES_MAX {
            let id = ids.begin();
            ids.give_up(id);
        }
        assert_eq!(ids.acked_below(), 4, "the oldest of too many is let go");
    }

    #[test]
    fn skipped_ids_are_never_acknowledged() {
        let mut ids = RequestIds::default();
        ids.begin_as(7);
        assert_eq!(ids.acked_below(), 1);
        ids.end(7);
        assert_eq!((ids.acked_below(), ids.begin()), (1, 8));
        ids.begin_as(u64::MAX);
        assert_eq!(ids.acked_below(), 1);
    }

    #[test]
    fn client_ids_differ() {
        let (a, b) = (random_client_id().unwrap(), random_client_id().unwrap());
        assert_eq!(a.len(), 32);
        assert_ne!(a, b);
    }
}
