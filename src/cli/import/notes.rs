//! What an import remembers of each name and each edge: in memory while that is little, then in sorted tables.
#![expect(clippy::disallowed_types, reason = "notes are only looked up")]

use std::collections::HashMap;

use serde::{Serialize, de::DeserializeOwned};
use tempfile::TempDir;

use crate::{
    cli::files::no_room,
    error::ClusterError,
    storage::graph_store::{Batch, GraphStore as _, ReadView as _, TablesOptions, TablesStore},
};

/// About so much memory holds the newest notes.
const BYTES: usize = if cfg!(test) { 512 } else { 16 << 20 };

/// Stands for what a note is about.
pub(super) type Subject = [u8; 16];

pub(super) fn subject(bytes: &[u8]) -> Subject {
    *blake3::hash(bytes).as_bytes().first_chunk().expect("a hash has 32 bytes")
}

#[derive(Default)]
pub(super) struct Notes<T> {
    newest: HashMap<Subject, T>,
    older: Option<(TablesStore, TempDir)>,
}

impl<T: Copy + Serialize + DeserializeOwned> Notes<T> {
    pub(super) fn get(&self, subject: Subject) -> Result<Option<T>, ClusterError> {
        match (self.newest.get(&subject), &self.older) {
            (None, Some((store, _))) => {
                let row = store.get(&key(subject)).map_err(no_room)?;
                row.map(|row| postcard::from_bytes(&row).map_err(no_room)).transpose()
            }
            (note, _) => Ok(note.copied()),
        }
    }

    pub(super) fn set(&mut self, subject: Subject, note: T) -> Result<(), ClusterError> {
        self.newest.insert(subject, note);
        if self.newest.len() * size_of::<(Subject, T)>() < BYTES {
            return Ok(());
        }
        let (store, _) = match &mut self.older {
            Some(older) => older,
            none => {
                let directory = tempfile::tempdir().map_err(no_room)?;
                let store = TablesStore::open(&directory.path().join("notes"), &TablesOptions::default());
                none.insert((store.map_err(no_room)?, directory))
            }
        };
        let mut notes = self.newest.drain().peekable();
        while notes.peek().is_some() {
            let mut batch = Batch::new();
            for (subject, note) in notes.by_ref().take(4096) {
                batch.put(key(subject), postcard::to_allocvec(&note).expect("plain data always encodes"));
            }
            store.commit(batch).map_err(no_room)?;
        }
        Ok(())
    }
}

/// The store's keys begin with a group and a table.
fn key(subject: Subject) -> Vec<u8> {
    [&[0, 0, 0, 1, 0x18][..], &subject].concat()
}
