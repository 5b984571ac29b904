//! Reads the graph store of release 0.1, a fjall database.

use std::{io::ErrorKind, path::Path};

use fjall::{Database, KeyspaceCreateOptions, Readable as _};
use lsm_tree::Slice;

use crate::graph_store::StoreError;

type Row = Result<(Slice, Slice), StoreError>;

/// Returns about how many rows the store has, and all of them in key order.
///
/// # Errors
/// [`StoreError::Damaged`] if the store is corrupt, or another error if it cannot be used.
pub fn read_fjall(directory: &Path) -> Result<(usize, impl Iterator<Item = Row> + use<>), StoreError> {
    let database =
        Database::builder(directory).manual_journal_persist(true).open().map_err(failed("open"))?;
    let keyspace = database.keyspace("graph", KeyspaceCreateOptions::default).map_err(failed("open"))?;
    let rows = database.snapshot().iter(&keyspace).map(move |row| {
        // The database must stay open for as long as its rows are read.
        let _open = &database;
        row.into_inner().map_err(failed("read"))
    });
    Ok((keyspace.approximate_len(), rows))
}

fn failed(action: &'static str) -> impl Fn(fjall::Error) -> StoreError {
    move |error| match &error {
        _ if is_damage(&error) => {
            tracing::error!("the graph store of release 0.1 cannot be read: {error}");
            StoreError::Damaged("in the journal or a table")
        }
        fjall::Error::Io(cause)
            if matches!(cause.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) =>
        {
            StoreError::Full { action }
        }
        _ => StoreError::Io { action, cause: error.to_string() },
    }
}

/// Whether the error indicates corruption on disk.
fn is_damage(error: &fjall::Error) -> bool {
    let of_io =
        |error: &std::io::Error| matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::InvalidData);
    match error {
        fjall::Error::Io(error) | fjall::Error::Storage(lsm_tree::Error::Io(error)) => of_io(error),
        fjall::Error::Storage(_)
        | fjall::Error::JournalRecovery(_)
        | fjall::Error::Decompress(_)
        | fjall::Error::InvalidTrailer
        | fjall::Error::InvalidTag(_)
        | fjall::Error::Unrecoverable => true,
        _ => false,
    }
}
