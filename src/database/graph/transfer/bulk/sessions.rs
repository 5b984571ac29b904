//! Merges the sessions that one client has in several partitions.
//!
//! A request that any of them executed must not execute again. So the merged session refuses every id that one of them refuses,
//! and remembers the outcomes above those. An id with two different outcomes is ambiguous, and expires with all below it.

use std::collections::VecDeque;

use kotoba_base::limits::SESSION_OUTCOMES_MAX;
use kotoba_consensus::raft::{GroupId, Index};
use kotoba_store::graph_store::StoreError;

use super::Item;
use crate::state::{
    rows::{self, KEY_PREFIX, OUTCOME, SESSION},
    session::SessionRow,
};

type ClientKey = [u8; 16];

const DAMAGED: StoreError = StoreError::Damaged("a session");

/// A session or an outcome, with a key that sorts a client's sessions before its outcomes, and those by id.
#[derive(Debug)]
pub struct SessionRecord {
    pub key: Vec<u8>,
    pub value: Vec<u8>,
}

impl SessionRecord {
    /// Converts a [`Role::Session`](super::Role) item. The new log begins `gap` entries above the end of the old one, and the session keeps
    /// its idle time.
    ///
    /// # Errors
    /// If the item is damaged.
    pub fn of((key, value): (&[u8], &[u8]), gap: u64) -> Result<Self, StoreError> {
        let (client, id): (&ClientKey, _) = key[KEY_PREFIX..].split_first_chunk().ok_or(DAMAGED)?;
        let value = match (rows::table_of(key), id.len()) {
            (Some(SESSION), 0) => {
                let mut row = SessionRow::decode(value)?;
                row.last_used = Index(row.last_used.0.saturating_add(gap));
                row.encode(|parts| parts.concat())
            }
            (Some(OUTCOME), 8) => value.to_vec(),
            _ => return Err(DAMAGED),
        };
        Ok(Self { key: [client, id].concat(), value })
    }
}

/// One client's session, made from its [`SessionRecord`]s in their order.
#[derive(Debug)]
pub struct MergedSession {
    client: ClientKey,
    row: SessionRow,
    outcomes: VecDeque<(u64, Vec<u8>)>,
}

impl MergedSession {
    /// Begins with a client's first record.
    ///
    /// # Errors
    /// If that is no session.
    pub fn new((key, value): (&[u8], &[u8])) -> Result<Self, StoreError> {
        let client = key.try_into().map_err(|_| DAMAGED)?;
        Ok(Self { client, row: SessionRow::decode(value)?, outcomes: VecDeque::new() })
    }

    /// Merges the next record. Returns false if it is another client's.
    ///
    /// # Errors
    /// If it is damaged.
    pub fn merge(&mut self, (key, value): (&[u8], &[u8])) -> Result<bool, StoreError> {
        let Some(id) = key.strip_prefix(&self.client) else { return Ok(false) };
        if let Ok(id) = id.try_into() {
            self.remember(u64::from_be_bytes(id), value);
        } else {
            let other = SessionRow::decode(value)?;
            self.row.open_from = self.row.open_from.max(other.open_from);
            self.row.last_used = self.row.last_used.max(other.last_used);
        }
        Ok(true)
    }

    /// The session and its outcomes, for a new partition.
    pub fn items(&self, group: GroupId) -> impl Iterator<Item = Item> {
        let mut row = self.row.clone();
        row.outcomes = u32::try_from(self.outcomes.len()).expect("a window is bounded");
        let session =
            Item::plain(rows::key(group, SESSION, &[&self.client]), row.encode(|parts| parts.concat()));
        let outcome = move |(id, outcome): &(u64, Vec<u8>)| {
            Item::plain(rows::key(group, OUTCOME, &[&self.client, &id.to_be_bytes()]), outcome.clone())
        };
        std::iter::once(session).chain(self.outcomes.iter().map(outcome))
    }

    fn remember(&mut self, id: u64, outcome: &[u8]) {
        if id < self.row.open_from {
            return;
        }
        if let Some((_, first)) = self.outcomes.back().filter(|(last, _)| *last == id) {
            // Equal outcomes are copies from an earlier repartitioning. The largest id cannot expire: its first outcome stays,
            // and refuses the other request.
            if let Some(next) = id.checked_add(1).filter(|_| first != outcome) {
                self.row.open_from = next;
                self.outcomes.clear();
            }
            return;
        }
        if self.outcomes.len() == SESSION_OUTCOMES_MAX
            && let Some((smallest, _)) = self.outcomes.pop_front()
        {
            self.row.open_from = smallest + 1;
        }
        self.outcomes.push_back((id, outcome.to_vec()));
    }
}
