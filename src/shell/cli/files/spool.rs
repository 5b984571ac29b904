//! A list in a temporary file.

use std::{
    fs::File,
    io::{BufReader, BufWriter, Read as _, Seek as _, Write as _},
    marker::PhantomData,
};

use kotoba_rpc::error::ClusterError;
use serde::{Serialize, de::DeserializeOwned};

use super::no_room;

/// Written first, then read as often as wanted.
#[derive(Debug)]
pub(crate) struct Spool<T> {
    file: BufWriter<File>,
    count: u64,
    items: PhantomData<T>,
}

impl<T: Serialize + DeserializeOwned> Spool<T> {
    pub(crate) fn new() -> Result<Self, ClusterError> {
        let file = BufWriter::with_capacity(1 << 16, tempfile::tempfile().map_err(no_room)?);
        Ok(Self { file, count: 0, items: PhantomData })
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn push(&mut self, item: &T) -> Result<(), ClusterError> {
        let bytes = postcard::serialize_with_flavor(item, Vec::with_capacity(256))
            .expect("plain data always encodes");
        self.count += 1;
        self.file
            .write_all(&bytes.len().to_le_bytes())
            .and_then(|()| self.file.write_all(&bytes))
            .map_err(no_room)
    }

    pub(crate) fn read(&mut self) -> Result<impl Iterator<Item = Result<T, ClusterError>>, ClusterError> {
        self.file.rewind().map_err(no_room)?;
        let (mut file, mut bytes) = (BufReader::with_capacity(1 << 16, self.file.get_ref()), Vec::new());
        Ok((0..self.count).map(move |_| {
            let mut length = [0; size_of::<usize>()];
            file.read_exact(&mut length).map_err(no_room)?;
            bytes.resize(usize::from_le_bytes(length), 0);
            file.read_exact(&mut bytes).map_err(no_room)?;
            postcard::from_bytes(&bytes).map_err(no_room)
        }))
    }
}
