//! A process's storage, with the built-in log or with a [`LogBackend`]. Both are on a `MemDisk`, so they meet the same faults.

use std::ops::RangeInclusive;

use kotoba_db_cluster::{
    host::{
        self, BackendStorage, Bytes, Completion, GroupId, Index, LogBackend, LogChange, LogKey,
        MemLogBackend, StateMachine, Task,
    },
    storage::disk::{AppendDisk as _, Disk as _, DiskError, MemDisk, ReadDisk as _},
};

#[expect(clippy::large_enum_variant, reason = "a process has only one")]
pub(crate) enum Storage {
    BuiltIn(host::Storage<MemDisk>),
    Backend(BackendStorage<FileBackend, MemDisk>),
}

impl Storage {
    pub(crate) fn run<M: StateMachine>(&mut self, task: Task<M>) -> Completion<M> {
        match self {
            Self::BuiltIn(storage) => storage.run(task),
            Self::Backend(storage) => storage.run(task),
        }
    }

    pub(crate) fn disks(&mut self) -> [&mut MemDisk; 2] {
        match self {
            Self::BuiltIn(storage) => [storage.log.writer.disk_mut(), &mut storage.snapshots.disk],
            Self::Backend(storage) => [&mut storage.log.backend_mut().disk, &mut storage.snapshots.disk],
        }
    }

    pub(crate) fn has_log(&self, group: GroupId) -> bool {
        match self {
            Self::BuiltIn(storage) => storage.log.writer.durable(group).is_some(),
            Self::Backend(storage) => {
                let (keys, mut found) =
                    (LogKey::new(group, Index::ZERO)..=LogKey::new(group, Index(u64::MAX)), false);
                storage.log.backend().read(keys, &mut |_, _| found = true).is_ok() && found
            }
        }
    }
}

const FILE: &str = "changes";
const HEADER_BYTES: u64 = 8;

/// One file of all changes. Its header is their length, so a write commits by overwriting one sector.
pub(crate) struct FileBackend {
    disk: MemDisk,
    length: u64,
    values: MemLogBackend,
}

impl FileBackend {
    pub(crate) fn open(mut disk: MemDisk) -> Self {
        if disk.contents(FILE).is_none() {
            disk.put(FILE, 0_u64.to_le_bytes().into());
        }
        let (header, changes) =
            disk.contents(FILE).and_then(<[u8]>::split_first_chunk).expect("it has a header");
        let (length, mut values) = (u64::from_le_bytes(*header), MemLogBackend::new());
        let mut rest = &changes[..length as usize];
        while let Some(change) = decode(&mut rest) {
            values.write(&[change]).expect("memory does not fail");
        }
        Self { disk, length, values }
    }
}

impl LogBackend for FileBackend {
    fn write(&mut self, changes: &[LogChange]) -> Result<(), DiskError> {
        let bytes = changes.iter().map(encode).collect::<Vec<_>>().concat();
        let length = self.length + bytes.len() as u64;
        let missing = (HEADER_BYTES + length).saturating_sub(self.disk.length(FILE)?);
        self.disk.append(FILE, &vec![0; missing as usize])?;
        for (offset, bytes) in [(HEADER_BYTES + self.length, &bytes[..]), (0, &length.to_le_bytes())] {
            self.disk.write_at(FILE, offset, bytes)?;
            self.disk.sync_data(FILE)?;
        }
        self.length = length;
        self.values.write(changes)
    }

    fn read(
        &self,
        keys: RangeInclusive<LogKey>,
        visit: &mut dyn FnMut(LogKey, Bytes),
    ) -> Result<(), DiskError> {
        self.values.read(keys, visit)
    }
}

/// A key, and then a value with its length, or a length of `u32::MAX` and the last key to delete.
fn encode(change: &LogChange) -> Vec<u8> {
    match change {
        LogChange::Put(key, value) => {
            [&key.to_bytes()[..], &(value.len() as u32).to_le_bytes(), value].concat()
        }
        LogChange::DeleteRange(keys) => {
            [&keys.start().to_bytes()[..], &u32::MAX.to_le_bytes(), &keys.end().to_bytes()].concat()
        }
    }
}

fn decode(rest: &mut &[u8]) -> Option<LogChange> {
    let key = |rest: &mut &[u8]| Some(LogKey::from_bytes(rest.split_off(..12)?.try_into().ok()?));
    let first = key(rest)?;
    Some(match u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?) {
        u32::MAX => LogChange::DeleteRange(first..=key(rest)?),
        length => LogChange::Put(first, Bytes::copy_from_slice(rest.split_off(..length as usize)?)),
    })
}
