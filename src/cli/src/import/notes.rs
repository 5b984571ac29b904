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
    newest: HashMap<Subject, T>,
    older: Option<Pages>,
}

impl<T: Copy + Serialize + DeserializeOwned> Notes<T> {
    pub(super) fn get(&self, subject: Subject) -> Result<Option<T>, ClusterError> {
        match (self.newest.get(&subject), &self.older) {
            (None, Some(pages)) => {
                let note = pages.get(subject, |bytes| postcard::from_bytes(bytes));
                note.map_err(no_room)?.transpose().map_err(no_room)
            }
            (note, _) => Ok(note.copied()),
        }
    }

    pub(super) fn set(&mut self, subject: Subject, note: T) -> Result<(), ClusterError> {
        self.newest.insert(subject, note);
        // The table is filled as far as it is allocated.
        if self.newest.len() * size_of::<(Subject, T)>() < BYTES || self.newest.len() < self.newest.capacity()
        {
            return Ok(());
        }
        let pages = match &mut self.older {
            Some(older) => older,
            none => none.insert(Pages::new().map_err(no_room)?),
        };
        let mut notes: Vec<_> = self.newest.iter().collect();
        notes.sort_unstable_by_key(|(subject, _)| u128::from_be_bytes(**subject));
        let encode = |note| postcard::to_allocvec(note).expect("plain data always encodes");
        pages.set(notes.into_iter().map(|(subject, note)| (*subject, encode(note)))).map_err(no_room)?;
        self.newest.clear();
        Ok(())
    }
}
