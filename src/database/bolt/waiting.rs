//! Messages that have arrived while earlier ones are being answered.

use std::collections::VecDeque;

use super::{chunks::Received, tag};

/// What waits, in order.
#[derive(Debug, Default)]
pub(super) struct Waiting {
    messages: VecDeque<Received>,
    bytes: usize,
    resets: usize,
    /// Messages that change who the client is.
    log_ons: usize,
}

impl Waiting {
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

    /// Whether a RESET is here that need not wait for what is before it. A client that logs on anew and then resets the
    /// connection would go on as the old user if its LOGON was ignored.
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
