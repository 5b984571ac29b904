//! The format of snapshot files. `docs/engine/host.md` has the byte layout.
//!
//! A file is a sequence of blocks with chained checksums: each block is followed by a checksum that is seeded with the previous one. So
//! any block can be verified alone, and the last checksum covers the whole snapshot. That one serves as the [`SnapshotId`], by which a
//! receiver detects mismatched chunks from different senders.

use alloc::{format, string::String, vec::Vec};
use core::ops::Range;

use bytes::{Buf as _, BufMut as _, Bytes};
use kotoba_consensus::raft::{BootEpoch, BuiltSnapshot, GroupId, Index, Position, SnapshotId, Term};
use kotoba_storage::disk::{AppendDisk, DiskError, ReadDisk};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::ClusterId;

const BLOCK_BYTES: usize = 64 << 10;
const CHECKSUM_BYTES: usize = 8;
const FOOTER_BYTES: usize = 56;
const MAGIC: u64 = u64::from_le_bytes(*b"KDBsnap1");
/// A large file is flushed in parts, so that the log's flushes never queue behind all of it.
const BLOCKS_PER_SYNC: u64 = 128;

/// The name of a snapshot file. It is never reused, so a late removal cannot hit a newer file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct FileName {
    pub(crate) group: GroupId,
    pub(crate) boot: BootEpoch,
    pub(crate) serial: u64,
}

impl FileName {
    /// The name while the file is being written.
    pub(crate) fn partial(self) -> String {
        format!("{}-{}-{}.partial", self.group.0, self.boot.0, self.serial)
    }

    /// The name once its contents are durable.
    pub(crate) fn complete(self) -> String {
        format!("{}-{}-{}.snapshot", self.group.0, self.boot.0, self.serial)
    }

    /// Parses a partial or complete name; `None` for other files.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let mut parts = name.split(['-', '.']);
        let mut number = || parts.next()?.parse::<u64>().ok();
        let group = GroupId(number()?.try_into().ok()?);
        let parsed = Self { group, boot: BootEpoch(number()?), serial: number()? };
        (name == parsed.complete() || name == parsed.partial()).then_some(parsed)
    }
}

/// A complete, durable snapshot file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotFile {
    pub(crate) name: FileName,
    /// The last entry that it covers.
    pub position: Position,
    /// Its length without checksums and footer.
    pub(crate) bytes: u64,
    pub(crate) id: SnapshotId,
}

impl SnapshotFile {
    /// Reads a file's footer.
    pub(crate) fn open(disk: &dyn ReadDisk, name: FileName, cluster: ClusterId) -> Result<Self, DiskError> {
        let path = name.complete();
        let offset = disk.length(&path)?.saturating_sub(FOOTER_BYTES as u64);
        let mut footer = [0; FOOTER_BYTES];
        disk.read_at(&path, offset, &mut footer)?;
        let mut fields = &footer[..];
        let position = Position::new(Index(fields.get_u64_le()), Term(fields.get_u64_le()));
        let file = Self { name, position, bytes: fields.get_u64_le(), id: SnapshotId(fields.get_u64_le()) };
        if file.footer(cluster) == footer && (1..offset).contains(&file.bytes) {
            Ok(file)
        } else {
            Err(DiskError::Failed("its footer is damaged, or of another cluster or version".into()))
        }
    }

    /// The undamaged files of a group, for the simulator's checks.
    pub fn all_intact(disk: &dyn ReadDisk, group: GroupId, cluster: ClusterId) -> Vec<Self> {
        let names = disk.list().unwrap_or_default();
        let own = names.iter().filter_map(|name| FileName::parse(name)).filter(|name| name.group == group);
        own.filter_map(|name| Self::open(disk, name, cluster).ok())
            .filter(|file| file.verify(disk).is_ok())
            .collect()
    }

    /// Its name in the directory.
    #[must_use]
    pub fn path(&self) -> String {
        self.name.complete()
    }

    fn footer(&self, cluster: ClusterId) -> Vec<u8> {
        let mut footer = Vec::with_capacity(FOOTER_BYTES);
        for field in [self.position.index.0, self.position.term.0, self.bytes, self.id.0, cluster.0, MAGIC] {
            footer.put_u64_le(field);
        }
        footer.put_u32_le(self.name.group.0);
        footer.put_u32_le(crc32fast::hash(&footer));
        footer
    }

    pub(crate) fn built(&self) -> BuiltSnapshot {
        BuiltSnapshot { id: self.id, index: self.position.index, bytes: self.bytes }
    }

    /// Reads and verifies the block that contains `offset`. Returns the range of `buffer` from `offset` to the block's end.
    pub(super) fn read_from(
        &self,
        disk: &dyn ReadDisk,
        offset: u64,
        buffer: &mut Vec<u8>,
    ) -> Result<Range<usize>, DiskError> {
        if offset >= self.bytes {
            return Err(DiskError::Failed("a read goes past the end of the snapshot".into()));
        }
        let block = offset / BLOCK_BYTES as u64;
        let left = self.bytes - block * BLOCK_BYTES as u64;
        let length = left.min(BLOCK_BYTES as u64) as usize;
        let before = if block == 0 { 0 } else { CHECKSUM_BYTES };
        let at = block * (BLOCK_BYTES + CHECKSUM_BYTES) as u64 - before as u64;
        // Only the first use allocates: the first block has one checksum less than the others.
        let size = before + length + CHECKSUM_BYTES;
        if buffer.len() < size {
            *buffer = alloc::vec![0; size + CHECKSUM_BYTES];
        }
        disk.read_at(&self.name.complete(), at, &mut buffer[..size])?;
        let mut buffer = &buffer[..size];
        let seed = if block == 0 { self.position.index.0 } else { buffer.get_u64_le() };
        let (data, mut trailer) = buffer.split_at(length);
        let checksum = xxh3_64_with_seed(data, seed);
        let is_last = left == length as u64;
        if (checksum != trailer.get_u64_le() || is_last && checksum != self.id.0)
            && !mutant!(SnapshotBlocksNotVerified)
        {
            return Err(DiskError::Failed(format!("wrong checksum in the block at offset {at}")));
        }
        Ok(before + (offset % BLOCK_BYTES as u64) as usize..before + length)
    }

    pub(super) fn read_range(&self, disk: &dyn ReadDisk, range: Range<u64>) -> Result<Bytes, DiskError> {
        let length = (range.end - range.start) as usize;
        let (mut out, mut buffer) = (Vec::with_capacity(length), Vec::new());
        while out.len() < length {
            let block = self
                .read_from(disk, range.start + out.len() as u64, &mut buffer)
                .map(|part| &buffer[part])?;
            out.extend_from_slice(&block[..block.len().min(length - out.len())]);
        }
        Ok(out.into())
    }

    /// Copies the snapshot into the directory of another cluster.
    pub(crate) fn copy(
        &self,
        from: &dyn ReadDisk,
        to: &mut dyn AppendDisk,
        name: FileName,
        cluster: ClusterId,
    ) -> Result<(), DiskError> {
        let (mut writer, mut buffer) = (FileWriter::new(name, self.position), Vec::new());
        while writer.length() < self.bytes {
            let block = self.read_from(from, writer.length(), &mut buffer)?;
            writer.write(to, &buffer[block])?;
        }
        writer.finish(to, cluster, Some(self.id)).map(drop)
    }

    pub(crate) fn verify(&self, disk: &dyn ReadDisk) -> Result<(), DiskError> {
        let mut buffer = Vec::new();
        (0..self.bytes)
            .step_by(BLOCK_BYTES)
            .try_for_each(|offset| self.read_from(disk, offset, &mut buffer).map(drop))
    }
}

/// A snapshot file that is being written.
#[derive(Clone, Debug)]
pub struct FileWriter {
    /// The blocks written so far.
    pub(super) file: SnapshotFile,
    block: Vec<u8>,
}

impl FileWriter {
    pub(crate) fn new(name: FileName, position: Position) -> Self {
        Self {
            file: SnapshotFile { name, position, bytes: 0, id: SnapshotId(position.index.0) },
            block: Vec::new(),
        }
    }

    pub(crate) fn length(&self) -> u64 {
        self.file.bytes + self.block.len() as u64
    }

    pub(super) fn write(&mut self, disk: &mut dyn AppendDisk, mut bytes: &[u8]) -> Result<(), DiskError> {
        while !bytes.is_empty() {
            if self.block.len() == BLOCK_BYTES {
                self.write_block(disk)?;
            }
            let (head, rest) = bytes.split_at(bytes.len().min(BLOCK_BYTES - self.block.len()));
            self.block.extend_from_slice(head);
            bytes = rest;
        }
        Ok(())
    }

    fn write_block(&mut self, disk: &mut dyn AppendDisk) -> Result<(), DiskError> {
        let name = self.file.name.partial();
        if self.file.bytes == 0 {
            disk.create_zeroed(&name, 0)?;
        }
        self.file.id = SnapshotId(xxh3_64_with_seed(&self.block, self.file.id.0));
        self.file.bytes += self.block.len() as u64;
        self.block.put_u64_le(self.file.id.0);
        disk.append(&name, &self.block)?;
        self.block.clear();
        if self.file.bytes.is_multiple_of(BLOCKS_PER_SYNC * BLOCK_BYTES as u64) {
            disk.sync_data(&name)?;
        }
        Ok(())
    }

    /// Makes the file durable under its final name, unless its checksum differs from `expected`.
    pub(super) fn finish(
        mut self,
        disk: &mut dyn AppendDisk,
        cluster: ClusterId,
        expected: Option<SnapshotId>,
    ) -> Result<SnapshotFile, DiskError> {
        self.write_block(disk)?;
        if expected.is_some_and(|id| id != self.file.id) && !mutant!(ReceivedSnapshotNotVerified) {
            return Err(DiskError::Failed("the chunks do not match the snapshot's checksum".into()));
        }
        let name = self.file.name.partial();
        disk.append(&name, &self.file.footer(cluster))?;
        if !mutant!(SnapshotRenamedBeforeFsync) {
            disk.sync_data(&name)?;
        }
        disk.rename(&name, &self.file.name.complete())?;
        if !mutant!(SnapshotDirectoryNotSynced) {
            disk.sync_dir()?;
        }
        Ok(self.file)
    }
}
