//! Splits packets that exceed the configured limits. The core knows only the total size of a run of entries, so it cannot do that itself.

use alloc::{boxed::Box, vec::Vec};
use core::ops::Range;

use bytes::Bytes;
use kotoba_consensus::{
    multiraft::{GroupMessage, Pulse},
    raft::{Append, Body, EntryRange, Index, Message, Position, TermRuns},
};
use kotoba_storage::wal::{EntryKind, Payload};

use crate::{Config, envelope::Content};

/// The bytes that a packet needs for an entry besides its command, and the most that it needs for a heartbeat.
const ENTRY_HEADER_BYTES: usize = 5;
const HEARTBEAT_BYTES: usize = 96;

type Entries = [(EntryKind, Bytes)];

/// The parts of an oversized packet, in the order in which to send them; `None` if it fits.
pub(crate) fn split(content: &Content, config: &Config) -> Option<Vec<Content>> {
    match content {
        Content::Heartbeats(Pulse { boot, messages }) => {
            let most = config.payload_bytes() / HEARTBEAT_BYTES;
            let part = |part: &[_]| Content::Heartbeats(Pulse { boot: *boot, messages: part.to_vec() });
            (messages.len() > most).then(|| messages.chunks(most).map(part).collect())
        }
        Content::Message(whole, Payload::Entries(entries))
            if fitting(entries.iter(), config) < entries.len() =>
        {
            let Body::Append(append) = &whole.message.body else { return None };
            let mut ranges = Vec::new();
            if append.is_repair_response() {
                // A replica under repair accepts any suffix of what it requested, and then requests the rest.
                ranges.push(entries.len() - fitting(entries.iter().rev(), config)..entries.len());
            }
            while let start = ranges.last().map_or(0, |last| last.end)
                && start < entries.len()
            {
                ranges.push(start..start + fitting(entries[start..].iter(), config));
            }
            let part = |range: Range<usize>| {
                let body = Body::Append(part_of(append, entries, range.clone()));
                let message = GroupMessage { group: whole.group, message: Message { body, ..whole.message } };
                Content::Message(Box::new(message), Payload::Entries(entries[range].to_vec()))
            };
            Some(ranges.into_iter().map(part).collect())
        }
        Content::Message(..) => None,
    }
}

/// How many of these entries fit into one message; at least one.
fn fitting<'a>(entries: impl Iterator<Item = &'a (EntryKind, Bytes)>, config: &Config) -> usize {
    let (mut count, mut bytes) = (0, 0);
    let fits = |(_, command): &&(EntryKind, Bytes)| {
        (count, bytes) = (count + 1, bytes + command.len());
        count as u64 <= config.limits.append_entries
            && bytes as u64 <= config.limits.append_bytes
            && bytes + count * ENTRY_HEADER_BYTES <= config.payload_bytes()
    };
    entries.take_while(fits).count().max(1)
}

/// The append that the leader would have sent for only these of its entries.
fn part_of(whole: &Append, entries: &Entries, range: Range<usize>) -> Append {
    let position = |count: usize| {
        let index = Index(whole.prev.index.0 + count as u64);
        let term = whole.entries.runs.term_at(index).expect("an append names the term of each entry");
        Position::new(index, term)
    };
    let prev = if range.start == 0 { whole.prev } else { position(range.start) };
    let mut runs = TermRuns::default();
    let has_room = (range.start + 1..=range.end).all(|count| runs.push(position(count)));
    assert!(has_room, "a part has no more terms than the whole");
    // The creation time is a lower bound only for the last entry.
    let created = whole.created.filter(|_| range.end == entries.len());
    let bytes = entries[range].iter().map(|(_, command)| command.len() as u64).sum();
    Append { prev, entries: EntryRange { first: prev.index.next(), bytes, runs }, created, ..whole.clone() }
}
