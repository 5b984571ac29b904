//! Writes sorted runs to new files.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, BufWriter, Write as _},
    mem::take,
    sync::Arc,
};

use super::{
    Error,
    block::{BlockBuilder, put_varint},
    cursor::DisjointTable,
    files::{FileGuard, FileId, Files},
    filter::{self, PAGE_BYTES, Probe},
    frame::{self, Address},
    key::{prefix_of, shared_bytes},
    parity,
    run::{Run, Table},
};

/// A lookup that misses the cache reads and checks one data block.
const BLOCK_BYTES: usize = 4 << 10;
/// A table ends when its index, which is read whole, has this size. That takes about a thousand data blocks.
const INDEX_BYTES: usize = 16 << 10;
/// It also ends at this size, because it is copied whole, or with this many hashes waiting for its filter.
const TABLE_BYTES: u32 = 4 << 20;
const TABLE_ROWS: usize = 1 << 17;
/// A file ends with the table that makes it this large.
pub(super) const FILE_BYTES: u64 = 32 << 20;
const DATA_RESTART_INTERVAL: usize = 16;
const INDEX_RESTART_INTERVAL: usize = 4;
/// After an incompressible block, so many others are stored without trying. Most keys are hashes.
const UNCOMPRESSED_BLOCKS: u32 = 3;
const WRITE_BYTES: usize = 256 << 10;

/// Durable files with the sizes of their tables, which no manifest lists yet. They are deleted unless a version takes them.
pub(super) type NewFiles = BTreeMap<FileId, (Arc<FileGuard>, u64)>;

/// Appends tables to a series of files.
struct Output {
    files: Arc<Files>,
    written: NewFiles,
    open: Option<(FileId, BufWriter<File>)>,
    /// The size of the open file.
    offset: u64,
    parity: parity::Encoder,
}

impl Output {
    /// Returns the place of the next table.
    fn begin_table(&mut self) -> io::Result<(FileId, u64)> {
        if self.offset >= bound!(FILE_BYTES, 2048) {
            self.close()?;
        }
        if let Some((id, _)) = &self.open {
            return Ok((*id, self.offset));
        }
        let id = self.files.allocate_id();
        let file = File::create(self.files.path(id))?;
        self.written.insert(id, (self.files.guard(id), 0));
        self.open = Some((id, BufWriter::with_capacity(WRITE_BYTES, file)));
        Ok((id, 0))
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.offset += bytes.len() as u64;
        self.parity.update(bytes);
        self.open.as_mut().expect("a table has begun").1.write_all(bytes)
    }

    fn close(&mut self) -> io::Result<()> {
        let Some((id, mut file)) = self.open.take() else { return Ok(()) };
        self.written.get_mut(&id).expect("an open file is listed").1 = take(&mut self.offset);
        file.write_all(&take(&mut self.parity).finish())?;
        file.into_inner()?.sync_all()
    }
}

/// Writes one run after another.
pub(super) struct Writer {
    output: Output,
    bloom_bits_per_row: f32,
    run: Run,
    /// The table that is being written, unless `probes` is empty.
    table: Table,
    data: BlockBuilder,
    index: BlockBuilder,
    probes: Vec<Probe>,
    /// Blocks until compression is tried again.
    uncompressed: u32,
    scratch: Vec<u8>,
}

fn failed(error: io::Error) -> Error {
    Error::of_io("write")(error)
}

fn length(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("a table is smaller than 4 GiB")
}

impl Writer {
    pub(super) fn new(files: &Arc<Files>, bloom_bits_per_row: f32) -> Self {
        Self {
            output: Output {
                files: Arc::clone(files),
                written: NewFiles::new(),
                open: None,
                offset: 0,
                parity: parity::Encoder::default(),
            },
            bloom_bits_per_row,
            run: Run::default(),
            table: Table::default(),
            data: BlockBuilder::new(bound!(DATA_RESTART_INTERVAL)),
            index: BlockBuilder::new(bound!(INDEX_RESTART_INTERVAL)),
            probes: Vec::new(),
            uncompressed: 0,
            scratch: Vec::new(),
        }
    }

    /// Adds a row to the current run. Its keys must ascend, and have one family.
    #[inline]
    pub(super) fn add(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), Error> {
        if self.probes.is_empty() || self.data.len() >= bound!(BLOCK_BYTES, 128) {
            self.begin_block(key).map_err(failed)?;
        }
        self.data.add(key, value);
        self.probes.push(Probe::new(key));
        self.run.rows += 1;
        Ok(())
    }

    /// Adds an existing table to the current run, without reading or moving it. [`Self::count_kept_rows`] counts its rows.
    pub(super) fn keep(
        &mut self,
        DisjointTable { table, first_key, end }: &DisjointTable<'_>,
    ) -> Result<(), Error> {
        self.close_table().map_err(failed)?;
        let start = self.start_of_table(first_key).into();
        self.run.tables.push(Table { start, ..(*table).clone() });
        self.run.bounds[1] = prefix_of(end).to_be_bytes();
        Ok(())
    }

    pub(super) const fn count_kept_rows(&mut self, rows: u64) {
        self.run.rows += rows;
    }

    /// The [start](Table::start) of a table that follows no open one.
    fn start_of_table<'k>(&mut self, first_key: &'k [u8]) -> &'k [u8] {
        if !self.run.tables.is_empty() {
            return first_key;
        }
        self.run.bounds[0] = prefix_of(first_key).to_be_bytes();
        &[]
    }

    fn begin_block(&mut self, key: &[u8]) -> io::Result<()> {
        let separator;
        if self.probes.is_empty() {
            separator = self.start_of_table(key);
        } else {
            assert!(self.data.last_key() < key, "the keys of a run ascend");
            separator = &key[..=shared_bytes(self.data.last_key(), key)];
            self.end_block(separator)?;
            if self.index.len() < INDEX_BYTES
                && self.table.data_bytes < bound!(TABLE_BYTES, 512)
                && self.probes.len() < TABLE_ROWS
            {
                return Ok(());
            }
            self.end_table()?;
        }
        let (file, offset) = self.output.begin_table()?;
        let id = self.output.files.allocate_id();
        self.table = Table { id, file, offset, start: separator.into(), ..Table::default() };
        Ok(())
    }

    fn address(&self) -> Address {
        Address { table: self.table.id, offset: (self.output.offset - self.table.offset) as usize }
    }

    /// `separator` is above the block's keys, and not above those of the next.
    fn end_block(&mut self, separator: &[u8]) -> io::Result<()> {
        let (address, may_compress) = (self.address(), self.uncompressed == 0);
        let is_compressed =
            self.data.finish(|block| frame::encode(&mut self.scratch, address, block, may_compress));
        self.uncompressed = if may_compress && !is_compressed {
            UNCOMPRESSED_BLOCKS
        } else {
            self.uncompressed.saturating_sub(1)
        };
        self.output.write(&self.scratch)?;
        let bytes = self.scratch.len();
        self.table.data_bytes = length(address.offset + bytes);
        self.scratch.clear();
        [address.offset, bytes].into_iter().for_each(|number| put_varint(&mut self.scratch, number));
        self.index.add(separator, Some(&self.scratch));
        Ok(())
    }

    fn end_table(&mut self) -> io::Result<()> {
        let address = self.address();
        self.index.finish(|block| frame::encode(&mut self.scratch, address, block, false));
        self.output.write(&self.scratch)?;
        self.table.index_bytes = length(self.scratch.len());
        let filter = filter::build(&self.probes, self.bloom_bits_per_row);
        for page in filter.chunks(PAGE_BYTES) {
            let address = self.address();
            frame::encode(&mut self.scratch, address, page, false);
            self.output.write(&self.scratch)?;
        }
        self.table.filter_bytes = length(filter.len());
        self.probes.clear();
        self.run.tables.push(take(&mut self.table));
        Ok(())
    }

    /// Ends the open table, if there is one, behind its last row.
    fn close_table(&mut self) -> io::Result<()> {
        if self.probes.is_empty() {
            return Ok(());
        }
        self.run.bounds[1] = prefix_of(self.data.last_key()).to_be_bytes();
        self.end_block(&[self.data.last_key(), &[0]].concat())?;
        self.end_table()
    }

    /// Ends the current run. `None`: it has no row.
    pub(super) fn end_run(&mut self, since: u64, overwrites: u64) -> Result<Option<Arc<Run>>, Error> {
        self.close_table().map_err(failed)?;
        if self.run.tables.is_empty() {
            return Ok(None);
        }
        self.uncompressed = 0;
        self.run.tables.shrink_to_fit();
        Ok(Some(Arc::new(Run { since, overwrites, ..take(&mut self.run) })))
    }

    /// Copies a table's bytes between two runs, and returns their new place. Damage beyond repair is copied.
    pub(super) fn copy(&mut self, table: &Table) -> Result<(FileId, u64), Error> {
        let bytes = self.output.files.salvage(table.file, table.offset, table.bytes())?;
        let place = self.output.begin_table().map_err(failed)?;
        self.output.write(&bytes).map_err(failed)?;
        Ok(place)
    }

    /// Makes the files durable.
    pub(super) fn finish(mut self) -> Result<NewFiles, Error> {
        self.output.close().map_err(failed)?;
        Ok(self.output.written)
    }
}
