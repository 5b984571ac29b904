//! [`Subscription`]: a group's events, fetched by long polling from any member.

use core::fmt;
use std::collections::VecDeque;

use bytes::Bytes;
use kotoba_host::{Index, Response};

use super::Client;
use crate::{
    ServiceError,
    application::Application,
    protocol::{Call, Cursor, fingerprint},
    serialized::decode,
};

/// A group's events in order, each once and without gaps, across failovers.
pub struct Subscription<M> {
    client: Client<M>,
    /// The last entry whose events were fetched.
    after: Cursor,
    fetched: VecDeque<(Index, Bytes)>,
}

impl<M: Application> Subscription<M> {
    pub(super) fn new(client: Client<M>, index: Index) -> Self {
        Self { client, after: Cursor { index, fingerprint: None }, fetched: VecDeque::new() }
    }

    /// Waits for the next event, which comes with the index of its entry. Dropping the future loses nothing.
    ///
    /// # Errors
    /// `Compacted` if no member that responds still has the event, or the group has another history: read the state, and subscribe from that read's index. `BadReply`
    /// for an event that this program cannot decode, which is then skipped. After any other error, call it again.
    pub async fn next(&mut self) -> Result<Response<M::Event>, ServiceError> {
        loop {
            if let Some((index, event)) = self.fetched.pop_front() {
                return decode(&event).map(|value| Response { index, value }).map_err(ServiceError::BadReply);
            }
            let page = self
                .client
                .shared
                .request(Call::EventsAfter(self.after), self.client.deadline())
                .await?
                .value;
            let events: Vec<(Index, &[u8])> = postcard::from_bytes(&page)
                .map_err(|_| ServiceError::Refused("the events are malformed".into()))?;
            self.after = events.last().map_or(self.after, |&(index, event)| Cursor {
                index,
                fingerprint: Some(fingerprint(event)),
            });
            self.fetched.extend(events.into_iter().map(|(index, event)| (index, page.slice_ref(event))));
        }
    }
}

impl<M> fmt::Debug for Subscription<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").field("after", &self.after).finish_non_exhaustive()
    }
}
