//! Forwards client writes to another node, and matches the replies to them.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use kotoba_consensus::raft::PeerId;
use kotoba_db_cluster_proto::v1;
use thiserror::Error;
use tokio::sync::mpsc;

use super::queue::{ConnectionId, PeerQueue};

pub(crate) use kotoba_base::limits::FORWARDS_WAITING_MAX;

/// A forward without a reply expires after this time. Its caller has timed out long before.
const FORWARD_LIFETIME: Duration = Duration::from_secs(60);

/// Why a forwarded write has no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ForwardError {
    /// It was not sent: nothing changed, and sending it again is safe.
    #[error("the peer is not connected")]
    Unavailable,
    /// It was not sent, because too many are in flight: nothing changed.
    #[error("too many writes are on their way to the peer")]
    Busy,
    /// It was sent, but the connection broke before the reply: the outcome is unknown. The same session id may be sent again.
    #[error("the connection broke before the answer")]
    Unknown,
}

pub(crate) type ForwardResult = Result<v1::ClientResponse, ForwardError>;

/// Where the reply to a forward is sent. Many forwards share one channel.
#[derive(Debug)]
pub struct ForwardResponder {
    /// The caller's id for the forward.
    pub id: u64,
    /// Receives `(id, answer)`.
    pub to: mpsc::UnboundedSender<(u64, ForwardResult)>,
}

impl ForwardResponder {
    /// Sends the result. The caller may have stopped waiting.
    pub(crate) fn answer(self, result: ForwardResult) {
        let _ = self.to.send((self.id, result));
    }
}

/// Proposes what other nodes forward to this one.
pub(crate) trait ForwardHandler: Send + Sync {
    /// Handles the forwards of one frame. Must not block, and must reply to each forward, in any order.
    fn handle(&self, from: PeerId, forwards: Vec<v1::Forward>, reply: ForwardReplier);
}

/// Replies to the forwards of one connection. Once that is closed, replies are dropped.
#[derive(Clone, Debug)]
pub(crate) struct ForwardReplier {
    pub(super) queue: Arc<PeerQueue>,
    pub(super) connection: ConnectionId,
}

impl ForwardReplier {
    pub(crate) fn reply(&self, id: u64, response: v1::ClientResponse) {
        self.queue.push_reply(self.connection, v1::ForwardReply { id, response: Some(response) });
    }
}

/// Forwards that wait for their replies.
#[derive(Debug, Default)]
pub(super) struct PendingForwards {
    next: u64,
    waiting: BTreeMap<u64, (Instant, ForwardResponder)>,
}

impl PendingForwards {
    /// Assigns an id to a forward, or returns the responder if too many are pending.
    pub(super) fn insert(
        &mut self,
        now: Instant,
        responder: ForwardResponder,
    ) -> Result<u64, ForwardResponder> {
        self.expire(now);
        if self.waiting.len() >= FORWARDS_WAITING_MAX {
            return Err(responder);
        }
        // Ids are unique within a process, and replies to a previous process cannot arrive on this one's connections.
        self.next += 1;
        self.waiting.insert(self.next, (now, responder));
        Ok(self.next)
    }

    /// Takes the responder of a forward, if it is still pending.
    pub(super) fn remove(&mut self, id: u64) -> Option<ForwardResponder> {
        self.waiting.remove(&id).map(|(_, responder)| responder)
    }

    /// Takes all pending responders.
    pub(super) fn drain(&mut self) -> Vec<ForwardResponder> {
        std::mem::take(&mut self.waiting).into_values().map(|(_, responder)| responder).collect()
    }

    fn expire(&mut self, now: Instant) {
        while let Some(entry) = self.waiting.first_entry() {
            if now.duration_since(entry.get().0) < FORWARD_LIFETIME {
                break;
            }
            entry.remove().1.answer(Err(ForwardError::Unknown));
        }
    }
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "deadlines of forwards are by the real clock")]
mod tests {
    use super::*;

    fn shared(id: u64, to: &mpsc::UnboundedSender<(u64, ForwardResult)>) -> ForwardResponder {
        ForwardResponder { id, to: to.clone() }
    }

    #[test]
    fn ids_are_never_reused() {
        let (to, _answers) = mpsc::unbounded_channel();
        let (mut waiting, now) = (PendingForwards::default(), Instant::now());
        let first = waiting.insert(now, shared(1, &to)).expect("there is room");
        assert!(waiting.remove(first).is_some());
        assert!(waiting.remove(first).is_none());
        let second = waiting.insert(now, shared(2, &to)).expect("there is room");
        assert!(second > first);
    }

    #[test]
    fn too_many_are_refused_and_old_ones_given_up() {
        let (to, mut answers) = mpsc::unbounded_channel();
        let (mut waiting, now) = (PendingForwards::default(), Instant::now());
        for id in 0..FORWARDS_WAITING_MAX as u64 {
            waiting.insert(now, shared(id, &to)).expect("there is room");
        }
        assert!(waiting.insert(now, shared(7, &to)).is_err());
        waiting.insert(now + FORWARD_LIFETIME, shared(8, &to)).expect("all others are given up");
        assert_eq!(answers.try_recv().map(|(id, result)| (id, result.is_err())), Ok((0, true)));
        assert_eq!(waiting.drain().len(), 1);
    }
}
