//! What an import remembers of each name and each edge: in memory while that is little, then in a file.
#![expect(clippy::disallowed_types, reason = "notes are only looked up")]

use std::collections::HashMap;

use kotoba_rpc::error::ClusterError;
use serde::{Serialize, de::DeserializeOwned};

use super::pages::Pages;
use crate::files::no_room;

/// About so much memory holds the newest notes.
const BYTES: usize = if cfg!(test) { 512 } else { 8 << 20 };

/// Stands for what a note is about.
pub(super) type Subject = [u8; 16];

pub(super) fn subject(bytes: &[u8]) -> Subject {
    *blake3::hash(bytes).as_bytes().first_chunk().expect("a hash has 32 bytes")
}

#[derive(Default)]
pub(super) struct Notes<T> {
    /// Positions in `newest`. Without the values the index mostly stays in the CPU's cache.
    index: HashMap<Subject, u32>,
    newest: Vec<T>,
    older: Option<Pages>,
}

impl<T: Copy + Serialize + DeserializeOwned> Notes<T> {
    pub(super) fn contains(&self, subject: Subject) -> Result<bool, ClusterError> {
        Ok(self.index.contains_key(&subject) || self.get_older(subject)?.is_some())
    }

    pub(super) fn get(&self, subject: Subject) -> Result<Option<T>, ClusterError> {
        match self.index.get(&subject) {
            Some(&position) => Ok(Some(self.newest[position as usize])),
            None => self.get_older(subject),
        }
    }

    fn get_older(&self, subject: Subject) -> Result<Option<T>, ClusterError> {
        let Some(pages) = &self.older else { return Ok(None) };
        let note = pages.get(subject, |bytes| postcard::from_bytes(bytes));
        note.map_err(no_room)?.transpose().map_err(no_room)
    }

    pub(super) fn set(&mut self, subject: Subject, note: T) -> Result<(), ClusterError> {
        let position = *self.index.entry(subject).or_insert(self.newest.len() as u32);
        match self.newest.get_mut(position as usize) {
            Some(earlier) => *earlier = note,
            None => self.newest.push(note),
        }
        // The index is filled as far as it is allocated.
        if self.index.len() * size_of::<(Subject, T)>() < BYTES || self.index.len() < self.index.capacity() {
            return Ok(());
        }
        let pages = match &mut self.older {
            Some(older) => older,
            none => none.insert(Pages::new().map_err(no_room)?),
        };
        let mut index: Vec<_> = self.index.drain().collect();
        index.sort_unstable_by_key(|(subject, _)| u128::from_be_bytes(*subject));
        let encode = |position: u32| {
            postcard::to_allocvec(&self.newest[position as usize]).expect("plain data always encodes")
        };
        pages
            .set(index.into_iter().map(|(subject, position)| (subject, encode(position))))
            .map_err(no_room)?;
        self.newest.clear();
        Ok(())
    }
}
