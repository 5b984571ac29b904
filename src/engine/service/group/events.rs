//! The latest events of a group, in memory. Every replica emits the same ones, so a subscriber can resume at any member.

use alloc::{collections::VecDeque, vec::Vec};

use bytes::Bytes;
use kotoba_host::Index;

use crate::{
    ServiceError,
    protocol::{Cursor, fingerprint},
};

/// The memory that an event takes besides its bytes.
const OVERHEAD_BYTES: usize = 64;
/// A page ends with the first entry that takes it beyond this size.
const PAGE_BYTES: usize = 1 << 20;

#[derive(Debug, Default)]
pub(crate) struct EventLog {
    /// The last entry that has emitted an event which is not here.
    lost_to: Index,
    events: VecDeque<(Index, Bytes)>,
    bytes: usize,
}

impl EventLog {
    pub(super) fn after(lost_to: Index) -> Self {
        Self { lost_to, ..Self::default() }
    }

    /// Adds new events. Older ones make room first, so that a waiting subscriber gets even a batch beyond the limit.
    pub(super) fn extend(&mut self, events: Vec<(Index, Bytes)>, bytes_max: usize) {
        let added: usize = events.iter().map(|(_, event)| event.len() + OVERHEAD_BYTES).sum();
        while let Some((index, event)) =
            self.events.pop_front_if(|_| added > 0 && self.bytes + added > bytes_max)
        {
            (self.lost_to, self.bytes) = (index, self.bytes - event.len() - OVERHEAD_BYTES);
        }
        self.bytes += added;
        self.events.extend(events);
    }

    /// The next events after a cursor, always with all those of an entry.
    pub(crate) fn page(&self, after: Cursor) -> Result<Vec<(Index, &[u8])>, ServiceError> {
        let (index, next) = (after.index, self.events.partition_point(|(at, _)| *at <= after.index));
        if after.fingerprint.is_some() && index > self.lost_to && next < self.events.len() {
            let previous = self.events.range(..next).next_back().filter(|(at, _)| *at == index);
            if previous.map(|(_, event)| fingerprint(event)) != after.fingerprint {
                return Err(ServiceError::Compacted);
            }
        }
        if index < self.lost_to && !mutant!(SubscriptionSkipsLostEvents) {
            return Err(ServiceError::Compacted);
        }
        let (mut page, mut bytes): (Vec<(Index, &[u8])>, _) = (Vec::new(), 0);
        for (at, event) in self.events.range(next..) {
            if bytes >= PAGE_BYTES && page.last().is_some_and(|(last, _)| last != at) {
                break;
            }
            bytes += event.len() + OVERHEAD_BYTES;
            page.push((*at, event));
        }
        Ok(page)
    }
}
