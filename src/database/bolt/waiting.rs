//! The queue of pipelined messages, which arrive while earlier ones are being handled.

use std::collections::VecDeque;

use super::{chunks::Received, tag};

#[derive(Debug, Default)]
pub(super) struct MessageQueue {
    messages: VecDeque<Received>,
    bytes: usize,
    resets: usize,
    /// The number of queued messages that change the client's authentication.
    log_ons: usize,
}

impl MessageQueue {
    pub(super) fn push(&mut self, received: Received) {
        self.bytes += received.len();
        self.resets += usize::from(received.tag() == Some(tag::RESET));
        self.log_ons += usize::from(is_log_on(&received));
        self.messages.push_back(received);
    }

    pub(super) fn pop(&mut self) -> Option<Received> {
        let received = self.messages.pop_front()?;
        self.bytes -= received.len();
        self.resets -= usize::from(received.tag() == Some(tag::RESET));
        self.log_ons -= usize::from(is_log_on(&received));
        Some(received)
    }

    /// Whether a queued RESET may overtake the messages before it. It must not overtake a LOGON: the client would continue as the old user.
    pub(super) fn has_urgent_reset(&self) -> bool {
        self.resets > 0 && self.log_ons == 0
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn has_room(&self, messages_max: usize, bytes_max: usize) -> bool {
        self.messages.len() < messages_max && self.bytes < bytes_max
    }
}

fn is_log_on(received: &Received) -> bool {
    matches!(received.tag(), Some(tag::HELLO | tag::LOGON | tag::LOGOFF))
}
