//! An in-memory disk with fault injection.
//!
//! The disk tracks written and durable data separately. A simulated crash decides which unflushed sectors and which unflushed
//! directory changes survive.

use alloc::{
    borrow::{Cow, ToOwned},
    collections::{BTreeMap, BTreeSet},
    string::String,
    vec,
    vec::Vec,
};

use kotoba_base::InsertAll as _;

use super::{AppendDisk, Disk, DiskError, ReadDisk};

/// The unit of atomic writes, in bytes.
const SECTOR: usize = 512;

/// An in-memory directory with fault injection.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemDisk {
    files: BTreeMap<u64, File>,
    names: BTreeMap<String, u64>,
    names_durable: BTreeMap<String, u64>,
    /// Directory changes since the last `sync_dir`.
    changes: Vec<NameChange>,
    created: u64,
    operations: u64,
    power_cut_at: Option<u64>,
    capacity: Option<u64>,
    refuse_writes: bool,
    failing_sync: Option<u64>,
    syncs: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct File {
    contents: Vec<u8>,
    unsynced: Versions,
    unreadable: BTreeSet<usize>,
    /// Sectors whose flush failed. Later flushes skip them until they are written again.
    failed_sectors: BTreeSet<usize>,
}

/// Earlier versions of the unflushed sectors: for each, its durable contents, then every later version except the current one.
/// All share one buffer, because the next flush discards most of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Versions {
    /// The sector number of each version in `bytes`.
    sectors: Vec<usize>,
    bytes: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum NameChange {
    Create(String, u64),
    Rename(String, String),
    Remove(String),
}

impl MemDisk {
    /// An empty disk without limits.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// The number of mutating operations so far: writes, flushes, creations, renames and removals.
    #[must_use]
    pub const fn operations(&self) -> u64 {
        self.operations
    }

    /// Cuts the power during the given operation, counted from 0 for the next one. That operation returns an error, but its bytes
    /// may reach the disk.
    pub const fn cut_power_at(&mut self, operation: u64) {
        self.power_cut_at = Some(self.operations + operation);
    }

    /// Fails the file flush that follows `syncs` more flushes. As on real disks, later flushes report success, while the affected
    /// data stays readable but may be lost in a crash.
    pub const fn fail_sync_after(&mut self, syncs: u64) {
        self.failing_sync = Some(self.syncs + syncs);
    }

    /// Limits the total size of all files. `None` removes the limit.
    pub const fn set_capacity(&mut self, bytes: Option<u64>) {
        self.capacity = bytes;
    }

    /// Makes writes to existing files fail with `Full`, as on a copy-on-write file system.
    pub const fn refuse_writes(&mut self, refuse: bool) {
        self.refuse_writes = refuse;
    }

    /// Silently and durably flips one bit of a file.
    pub fn flip_bit(&mut self, name: &str, offset: usize, bit: u32) {
        if let Some(byte) = self.file_mut(name).and_then(|file| file.contents.get_mut(offset)) {
            *byte ^= 1 << (bit % 8);
        }
    }

    /// Makes the sector that contains `offset` unreadable.
    pub fn lose_sector(&mut self, name: &str, offset: usize) {
        if let Some(file) = self.file_mut(name) {
            file.unreadable.insert(offset / SECTOR);
        }
    }

    /// Simulates a silent, durable misdirected write: the first sector is zeroed, and its contents overwrite the second.
    pub fn misdirect(&mut self, (name, offset): (&str, usize), (other, elsewhere): (&str, usize)) {
        let (from, to) = (offset / SECTOR, elsewhere / SECTOR);
        let mut intended = Vec::new();
        if let Some(file) = self.file_mut(name) {
            let sector = sector_of(&mut file.contents, from);
            intended = sector.to_vec();
            sector.fill(0);
        }
        if let Some(file) = self.file_mut(other) {
            let sector = sector_of(&mut file.contents, to);
            let length = sector.len().min(intended.len());
            sector[..length].copy_from_slice(&intended[..length]);
            file.unreadable.remove(&to);
        }
    }

    /// The contents of a file.
    #[must_use]
    pub fn contents(&self, name: &str) -> Option<&[u8]> {
        self.names.get(name).map(|id| self.files[id].contents.as_slice())
    }

    /// Creates or replaces a file, durably.
    pub fn put(&mut self, name: &str, contents: Vec<u8>) {
        self.created += 1;
        self.files.insert(self.created, File { contents, ..File::default() });
        self.names.insert(name.to_owned(), self.created);
        self.names_durable.insert(name.to_owned(), self.created);
    }

    /// Simulates a power loss. `choose(n)` picks from `0..n` which version of each unflushed sector, and how many unflushed
    /// directory changes, survive. 0 always means that nothing unflushed survives.
    #[must_use]
    pub fn crash(mut self, mut choose: impl FnMut(usize) -> usize) -> Self {
        let mut after = Self { created: self.created, capacity: self.capacity, ..Self::default() };
        after.names = self.names_durable;
        let survived = choose(self.changes.len() + 1);
        for change in &self.changes[..survived] {
            change.apply(&mut after.names);
        }
        after.names_durable.clone_from(&after.names);
        for &id in after.names.values() {
            let mut file = self.files.remove(&id).expect("a file has only one name");
            for (sector, versions) in core::mem::take(&mut file.unsynced).by_sector() {
                // The last choice keeps the current contents.
                if let Some(version) = versions.get(choose(versions.len() + 1)) {
                    let room = sector_of(&mut file.contents, sector);
                    let length = room.len();
                    room.copy_from_slice(&version[..length]);
                }
            }
            file.failed_sectors.clear();
            after.files.insert(id, file);
        }
        after
    }

    /// Simulates a process crash without a power loss: unflushed writes stay readable, and may still be lost later.
    #[must_use]
    pub fn process_died(self) -> Self {
        Self { power_cut_at: None, failing_sync: None, refuse_writes: false, ..self }
    }

    fn read(&self, name: &str, offset: u64, length: usize) -> Result<&[u8], DiskError> {
        self.powered()?;
        let file = self.file(name)?;
        let unreadable = DiskError::Unreadable { offset, length: length as u64 };
        let Ok(start) = usize::try_from(offset) else { return Err(unreadable) };
        let end = start.saturating_add(length);
        let Some(bytes) = file.contents.get(start..end) else { return Err(unreadable) };
        if file.unreadable.range(start / SECTOR..end.div_ceil(SECTOR)).next().is_some() {
            return Err(unreadable);
        }
        Ok(bytes)
    }

    fn file(&self, name: &str) -> Result<&File, DiskError> {
        self.names.get(name).map(|id| &self.files[id]).ok_or(DiskError::NotFound)
    }

    fn file_mut(&mut self, name: &str) -> Option<&mut File> {
        self.names.get(name).and_then(|id| self.files.get_mut(id))
    }

    fn powered(&self) -> Result<(), DiskError> {
        if self.power_cut_at.is_some_and(|cut| self.operations > cut) {
            return Err(DiskError::Failed("the power is off".to_owned()));
        }
        Ok(())
    }

    /// Counts an operation. Returns whether the power fails during it.
    fn begin(&mut self) -> Result<bool, DiskError> {
        self.powered()?;
        let cut = self.power_cut_at == Some(self.operations);
        self.operations += 1;
        Ok(cut)
    }

    fn end(cut: bool) -> Result<(), DiskError> {
        if cut { Err(DiskError::Failed("the power failed".to_owned())) } else { Ok(()) }
    }

    fn check_free_space(&self, length: u64) -> Result<(), DiskError> {
        let used = || self.names.values().map(|id| self.files[id].contents.len() as u64).sum::<u64>();
        if self.capacity.is_some_and(|capacity| used() + length > capacity) {
            Err(DiskError::Full)
        } else {
            Ok(())
        }
    }

    fn change_name(&mut self, change: NameChange) {
        change.apply(&mut self.names);
        self.changes.push(change);
    }
}

impl NameChange {
    fn apply(&self, names: &mut BTreeMap<String, u64>) {
        match self {
            Self::Create(name, id) => {
                names.insert(name.clone(), *id);
            }
            Self::Rename(from, to) => {
                if let Some(id) = names.remove(from) {
                    names.insert(to.clone(), id);
                }
            }
            Self::Remove(name) => {
                names.remove(name);
            }
        }
    }
}

/// The bytes of a sector. A file's last sector may be shorter.
fn sector_of(contents: &mut [u8], sector: usize) -> &mut [u8] {
    let start = sector * SECTOR;
    let end = (start + SECTOR).min(contents.len());
    &mut contents[start..end]
}

impl Versions {
    fn push(&mut self, sector: usize, contents: &[u8]) {
        self.sectors.push(sector);
        self.bytes.extend_from_slice(contents);
        self.bytes.resize(self.sectors.len() * SECTOR, 0);
    }

    fn iter(&self) -> impl Iterator<Item = (usize, &[u8])> {
        self.sectors.iter().copied().zip(self.bytes.chunks(SECTOR))
    }

    fn by_sector(&self) -> BTreeMap<usize, Vec<&[u8]>> {
        let mut sectors = BTreeMap::<_, Vec<_>>::new();
        for (sector, contents) in self.iter() {
            sectors.entry(sector).or_default().push(contents);
        }
        sectors
    }

    /// Discards the versions of all sectors except `kept`.
    fn retain(&mut self, kept: &BTreeSet<usize>) {
        let before = if kept.is_empty() { Self::default() } else { self.clone() };
        self.sectors.clear();
        self.bytes.clear();
        for (sector, contents) in before.iter().filter(|(sector, _)| kept.contains(sector)) {
            self.push(sector, contents);
        }
    }
}

impl File {
    fn write(&mut self, offset: usize, bytes: &[u8]) {
        let sectors = offset / SECTOR..(offset + bytes.len()).div_ceil(SECTOR);
        for sector in sectors {
            self.unsynced.push(sector, sector_of(&mut self.contents, sector));
            self.unreadable.remove(&sector);
            self.failed_sectors.remove(&sector);
        }
        self.contents[offset..offset + bytes.len()].copy_from_slice(bytes);
    }
}

impl ReadDisk for MemDisk {
    fn read_at(&self, name: &str, offset: u64, into: &mut [u8]) -> Result<(), DiskError> {
        into.copy_from_slice(self.read(name, offset, into.len())?);
        Ok(())
    }

    fn read_file(&self, name: &str) -> Result<Cow<'_, [u8]>, DiskError> {
        let length = self.file(name)?.contents.len();
        self.read(name, 0, length).map(Cow::Borrowed)
    }

    fn length(&self, name: &str) -> Result<u64, DiskError> {
        self.powered()?;
        Ok(self.file(name)?.contents.len() as u64)
    }

    fn list(&self) -> Result<Vec<String>, DiskError> {
        self.powered()?;
        Ok(self.names.keys().cloned().collect())
    }
}

impl Disk for MemDisk {
    fn create_zeroed(&mut self, name: &str, length: u64) -> Result<(), DiskError> {
        let cut = self.begin()?;
        self.check_free_space(length)?;
        let length = usize::try_from(length).map_err(|_| DiskError::Full)?;
        self.created += 1;
        self.files.insert(self.created, File { contents: vec![0; length], ..File::default() });
        self.change_name(NameChange::Create(name.to_owned(), self.created));
        Self::end(cut)
    }

    fn write_at(&mut self, name: &str, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        let cut = self.begin()?;
        if self.refuse_writes {
            return Err(DiskError::Full);
        }
        let file = self.file_mut(name).ok_or(DiskError::NotFound)?;
        let start = usize::try_from(offset).unwrap_or(usize::MAX);
        if start.saturating_add(bytes.len()) > file.contents.len() {
            return Err(DiskError::Failed("the write reaches behind the file's end".to_owned()));
        }
        file.write(start, bytes);
        Self::end(cut)
    }

    fn sync_data(&mut self, name: &str) -> Result<(), DiskError> {
        Self::end(self.begin()?)?;
        self.syncs += 1;
        let fails = self.failing_sync.is_some_and(|at| self.syncs == at + 1);
        let file = self.file_mut(name).ok_or(DiskError::NotFound)?;
        if fails {
            file.failed_sectors.extend(&file.unsynced.sectors);
            return Err(DiskError::Failed("the flush failed".to_owned()));
        }
        file.unsynced.retain(&file.failed_sectors);
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), DiskError> {
        let cut = self.begin()?;
        self.file(from)?;
        self.change_name(NameChange::Rename(from.to_owned(), to.to_owned()));
        Self::end(cut)
    }

    fn remove(&mut self, name: &str) -> Result<(), DiskError> {
        let cut = self.begin()?;
        if self.names.contains_key(name) {
            self.change_name(NameChange::Remove(name.to_owned()));
        }
        Self::end(cut)
    }

    fn sync_dir(&mut self) -> Result<(), DiskError> {
        Self::end(self.begin()?)?;
        self.changes.clear();
        self.names_durable.clone_from(&self.names);
        let named: BTreeSet<_> = self.names.values().insert_all();
        self.files.retain(|id, _| named.contains(id));
        Ok(())
    }
}

impl AppendDisk for MemDisk {
    fn append(&mut self, name: &str, bytes: &[u8]) -> Result<(), DiskError> {
        let end = self.length(name)?;
        self.check_free_space(bytes.len() as u64)?;
        // As on a real disk, the new length may survive a crash without the new bytes.
        let contents = &mut self.file_mut(name).ok_or(DiskError::NotFound)?.contents;
        contents.resize(contents.len() + bytes.len(), 0);
        self.write_at(name, end, bytes)
    }
}
