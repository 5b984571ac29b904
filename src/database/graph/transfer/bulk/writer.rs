//! Writes a snapshot from its items. The bytes equal those of an export of the same contents.

use std::io::{self, Seek, Write};

use bytes::BytesMut;
use kotoba_consensus::raft::{GroupId, Position};

use crate::{
    state::rows::KEY_PREFIX,
    transfer::snapshot::{FRAME_BYTES, OF_CONTENT, SnapshotHeader, put_row},
};

/// The length and checksum before a frame's body.
const FRAME_HEAD_BYTES: usize = 8;

/// A snapshot that is being written.
#[derive(Debug)]
pub struct SnapshotWriter<W> {
    out: W,
    header: SnapshotHeader,
    body: BytesMut,
    items: u64,
}

impl<W: Write + Seek> SnapshotWriter<W> {
    /// Starts a snapshot in an empty file.
    ///
    /// # Errors
    /// If writing fails.
    pub fn new(mut out: W, group: GroupId, position: Position) -> io::Result<Self> {
        let header = SnapshotHeader { group, position, digest: 0 };
        out.write_all(&header.encode(OF_CONTENT))?;
        Ok(Self { out, header, body: BytesMut::new(), items: 0 })
    }

    /// Adds the parts of an [`Item`](super::Item), whose key must be above all earlier ones.
    ///
    /// # Errors
    /// If writing fails.
    pub fn push(&mut self, (key, value): (&[u8], &[u8]), sum: u128) -> io::Result<()> {
        put_row(&mut self.body, &key[KEY_PREFIX - 1..], value);
        self.items += 1;
        self.header.digest = self.header.digest.wrapping_add(sum);
        if FRAME_HEAD_BYTES + self.body.len() >= FRAME_BYTES { self.end_frame() } else { Ok(()) }
    }

    /// Writes the trailer, and the digest into the header.
    ///
    /// # Errors
    /// If writing fails.
    pub fn finish(mut self) -> io::Result<SnapshotHeader> {
        if !self.body.is_empty() {
            self.end_frame()?;
        }
        self.body.extend_from_slice(&self.items.to_le_bytes());
        self.body.extend_from_slice(&self.header.digest.to_le_bytes());
        self.write_body(0)?;
        self.out.rewind()?;
        self.out.write_all(&self.header.encode(OF_CONTENT))?;
        Ok(self.header)
    }

    fn end_frame(&mut self) -> io::Result<()> {
        self.write_body(u32::try_from(self.body.len()).expect("an item is bounded by the size of an entity"))
    }

    fn write_body(&mut self, length: u32) -> io::Result<()> {
        self.out.write_all([length, crc32fast::hash(&self.body)].map(u32::to_le_bytes).as_flattened())?;
        self.out.write_all(&self.body)?;
        self.body.clear();
        Ok(())
    }
}
