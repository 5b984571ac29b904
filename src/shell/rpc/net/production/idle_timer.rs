//! The idle timeout: closes connections on which nothing arrives.
//!
//! An HTTP/2 peer answers pings, so it never times out. The timeout catches connections that never start, that stall in a handshake or a
//! request, and abandoned HTTP/1 connections. It also covers members, which send their own pings: this node's pings would be slow to detect
//! a dead member in the crowd.

use std::{pin::Pin, task::Context, time::Duration};

use tokio::time::{Sleep, sleep};

/// A connection is closed after this many consecutive checks without a byte.
const IDLE_CHECKS_MAX: u32 = 3;
/// Ping rounds between checks of a client, which is silent while it awaits a response (HTTP/1) or the next ping (HTTP/2).
const CLIENT_ROUNDS_PER_CHECK: u32 = 50;
/// The HTTP/2 connection preface.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Who sent the first request of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeerKind {
    Client,
    Member,
}

/// Counts checks instead of time, so that reads need no clock and a pause of this process does not count against the peer.
pub(super) struct IdleTimer {
    round: Duration,
    idle_checks: u32,
    /// The part of the preface that is still expected. `None` after a mismatch.
    preface: Option<&'static [u8]>,
    timer: Pin<Box<Sleep>>,
}

impl IdleTimer {
    /// `round` is the time in which a ping is sent and answered.
    pub(super) fn new(round: Duration) -> Self {
        Self { round, idle_checks: 0, preface: Some(PREFACE), timer: Box::pin(sleep(round)) }
    }

    pub(super) fn on_read(&mut self, bytes: &[u8]) {
        self.idle_checks = 0;
        self.preface = self.preface.and_then(|rest| rest.strip_prefix(&bytes[..bytes.len().min(rest.len())]));
    }

    /// If this returns false, the task is woken for the next check.
    pub(super) fn has_expired(&mut self, context: &mut Context<'_>, peer_kind: Option<PeerKind>) -> bool {
        while self.timer.as_mut().poll(context).is_ready() {
            self.idle_checks += 1;
            if self.idle_checks >= IDLE_CHECKS_MAX {
                return true;
            }
            let is_client =
                peer_kind.map_or(self.preface == Some(b""), |peer_kind| peer_kind == PeerKind::Client);
            self.timer.set(sleep(self.round.saturating_mul(if is_client {
                CLIENT_ROUNDS_PER_CHECK
            } else {
                1
            })));
        }
        false
    }
}
