//! The file of a vector index, which is replaced as a whole.
//!
//! It is a sequence of records, each `length u64 · XXH3-64 u64 · bytes`: the header, the chunks, and perhaps the HNSW graph.

use std::{
    fs::File,
    io::{self, BufReader, BufWriter, Read, Write},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{VectorReader, column::Column, hnsw};
use crate::{Checkpoint, IndexDirectory, damaged};

const NAME: &str = "vectors";
const PARTIAL_NAME: &str = "vectors.partial";
/// Seeds the checksums, so that a file in another format is rebuilt.
const FORMAT: u64 = 1;

#[derive(Serialize, Deserialize)]
struct Header {
    checkpoint: Checkpoint,
    /// The dimensions and the count of chunks of each column.
    columns: Vec<(usize, usize)>,
    /// The version of the library that wrote the graph.
    graph: Option<String>,
}

pub(super) fn save(
    directory: &IndexDirectory,
    contents: &VectorReader,
    checkpoint: Checkpoint,
) -> io::Result<()> {
    let partial = directory.path.join(PARTIAL_NAME);
    let write = || {
        let mut file = BufWriter::new(File::create(&partial)?);
        let columns = contents.columns.iter().map(|(dimensions, column)| (*dimensions, column.chunks.len()));
        let graph = contents.graph.as_ref().and(hnsw::version());
        let header = Header { checkpoint, columns: columns.collect(), graph };
        write_record(&mut file, &postcard::to_vec(&header).map_err(damaged)?)?;
        for chunk in contents.columns.values().flat_map(|column| &column.chunks) {
            write_record(&mut file, &postcard::to_vec(chunk).map_err(damaged)?)?;
        }
        contents.graph.iter().try_for_each(|graph| write_record(&mut file, &graph.encode()?))?;
        file.into_inner()?.sync_data()?;
        std::fs::rename(&partial, directory.path.join(NAME))
    };
    // What was written may have filled the disk.
    write().inspect_err(|_| drop(std::fs::remove_file(&partial)))
}

/// Fills empty contents, if there is a file.
pub(super) fn load(
    directory: &IndexDirectory,
    contents: &mut VectorReader,
) -> io::Result<Option<Checkpoint>> {
    let mut file = match File::open(directory.path.join(NAME)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => BufReader::new(file?),
    };
    let header: Header = postcard::from_bytes(&read_record(&mut file)?).map_err(damaged)?;
    for (dimensions, chunks) in header.columns {
        let column = contents.columns.entry(dimensions).or_insert_with(|| Column::new(dimensions));
        for _ in 0..chunks {
            column.chunks.push(Arc::new(postcard::from_bytes(&read_record(&mut file)?).map_err(damaged)?));
        }
        column.is_well_formed().ok_or_else(|| damaged("a column's sizes do not match"))?;
    }
    match contents.graph.as_ref().filter(|_| header.graph == hnsw::version()) {
        Some(graph) => graph.decode(&read_record(&mut file)?)?,
        None => contents.columns.values_mut().for_each(Column::mark_all_unlinked),
    }
    Ok(Some(header.checkpoint))
}

fn write_record(file: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
    file.write_all(&(bytes.len() as u64).to_le_bytes())?;
    file.write_all(&xxh3_64_with_seed(bytes, FORMAT).to_le_bytes())?;
    file.write_all(bytes)
}

fn read_record(file: &mut impl Read) -> io::Result<Vec<u8>> {
    let (mut length, mut checksum, mut bytes) = ([0; 8], [0; 8], Vec::new());
    file.read_exact(&mut length)?;
    file.read_exact(&mut checksum)?;
    file.take(u64::from_le_bytes(length)).read_to_end(&mut bytes)?;
    match xxh3_64_with_seed(&bytes, FORMAT) == u64::from_le_bytes(checksum) {
        true => Ok(bytes),
        false => Err(damaged("a checksum does not match")),
    }
}
